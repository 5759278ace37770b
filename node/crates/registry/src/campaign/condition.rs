//! Binds a queued command to the firmware that its device ran when a campaign with a list of devices chose it.
//!
//! The campaign passes the version as an argument, which the execInstance stores among its results. An edge sends such a command
//! only after the device has reported that version in the same session, and withdraws it if the device reports another. A device
//! without a version has the empty one.

use super::attempt::execution_result;
use banyan_model::{Representation, internal::IF_FIRMWARE};

/// The name of the result that has the version because of which a command was withdrawn.
const CHANGED_TO: &str = "firmwareChangedTo";

/// Returns the argument that binds a command to a version.
pub fn argument(firmware: String) -> (String, String) {
    (IF_FIRMWARE.to_owned(), firmware)
}

/// Returns the version that the device must run, if an execInstance is unsent and has this condition.
pub fn required_firmware(instance: &Representation) -> Option<&str> {
    execution_result(instance, IF_FIRMWARE).filter(|_| instance.text("execStatus") == Some("INITIATED"))
}

/// Returns the results of a command that is withdrawn because its device runs this version.
pub fn withdrawal(firmware: &str) -> Vec<(&'static str, String)> {
    vec![
        ("faultCode", "9001".to_owned()),
        ("faultString", "not sent: the device's firmware changed after the command was queued".to_owned()),
        (CHANGED_TO, firmware.to_owned()),
    ]
}

/// Returns the version because of which an execInstance was withdrawn.
pub fn changed_firmware(instance: &Representation) -> Option<&str> {
    execution_result(instance, CHANGED_TO)
}
