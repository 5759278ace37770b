//! Changes that applications want in a device, and what became of them. They are the same in both protocols.

use crate::common::{CommandEnd, Fault};

/// New values of parameters, or the end of an object.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Change {
    /// A number of the caller's, which the outcome repeats.
    pub number: u64,
    /// Names with values. Those of TR-069 are complete or below the root, and set together or not at all.
    pub parameters: Vec<(String, String)>,
    /// An object to delete.
    pub deleted: Option<String>,
}

/// A new object in a device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Addition {
    /// The caller's name for it, a path. OMA DM gives the object its last segment as its name.
    pub key: String,
    /// The object in which it shall be.
    pub place: String,
    /// Names and values of its parameters.
    pub parameters: Vec<(String, String)>,
}

/// Returns true for the name of a parameter with a password in it, which nobody shall read.
pub fn is_secret(name: &str) -> bool {
    ["Password", "Passphrase", "Secret", "PreSharedKey", "WEPKey"].iter().any(|word| name.ends_with(word))
}

/// The result of a wish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A command has ended.
    Ended(CommandEnd),
    /// A change was made, or refused.
    Changed(u64, Result<(), Fault>),
    /// An object was added, or refused.
    Added {
        /// The name of the [`Addition`].
        key: String,
        /// The object; empty if there is none.
        object: String,
        /// Why it was not added, or why its parameters were not set.
        fault: Option<Fault>,
    },
}
