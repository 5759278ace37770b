//! Changes that applications request on a device, and their outcomes. TR-069 and OMA DM share these types.

use crate::common::{CommandEnd, Fault};

/// New parameter values, or the deletion of an object.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Change {
    /// A number that the caller chooses and the outcome echoes.
    pub number: u64,
    /// Names and values. For TR-069, names are either full or relative to the root, and the values are set atomically.
    pub parameters: Vec<(String, String)>,
    /// An object to delete.
    pub deleted: Option<String>,
}

/// A new object in a device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Addition {
    /// The caller's key for the object, a path. OMA DM uses its last segment as the node name.
    pub key: String,
    /// The parent object.
    pub place: String,
    /// Names and values of its parameters.
    pub parameters: Vec<(String, String)>,
}

/// Returns true if a parameter with this name holds a secret that must not be exposed.
pub fn is_secret(name: &str) -> bool {
    ["Password", "Passphrase", "Secret", "PreSharedKey", "WEPKey"].iter().any(|word| name.ends_with(word))
}

/// The result of a command, change or addition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A command has finished.
    Ended(CommandEnd),
    /// A change was applied or rejected.
    Changed(u64, Result<(), Fault>),
    /// An object was added or rejected.
    Added {
        /// The key of the [`Addition`].
        key: String,
        /// The object's path on the device; empty if it was not created.
        object: String,
        /// The reason why the object was not added or its parameters were not set.
        fault: Option<Fault>,
    },
}
