//! Tracks a firmware update through object 5.
//!
//! Devices skip states, so only the latest state, the latest result and a change of the firmware version are evaluated.

use super::{Entry, Value, objects::integer};

/// Descriptions of the Update Result codes, starting at 2.
const FAILURES: [&str; 8] = [
    "not enough flash memory",
    "out of memory",
    "the connection was lost during the download",
    "the package fails its integrity check",
    "unsupported package type",
    "invalid URI",
    "the update has failed",
    "unsupported protocol",
];
/// The URI schemes, indexed by their Protocol Support value.
const SCHEMES: [&str; 4] = ["coap", "coaps", "http", "https"];

/// The stage of an update.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The update is in progress, or the device has not reported a state yet.
    Running,
    /// The package is downloaded, and the server must trigger its installation.
    Downloaded,
    /// The new firmware is running.
    Done,
    /// The device reports a failure, with its Update Result.
    Failed(i64, &'static str),
}

/// Evaluates the values of `/5/0`. `has_new_version` means that the firmware version has changed since the update
/// started.
pub fn progress(entries: &[Entry], has_new_version: bool) -> Progress {
    match (integer(entries, 3), integer(entries, 5)) {
        (_, Some(result @ 2..)) => {
            let text = usize::try_from(result - 2).ok().and_then(|index| FAILURES.get(index));
            Progress::Failed(result, text.unwrap_or(&"the update has failed"))
        }
        _ if has_new_version => Progress::Done,
        (Some(2), _) => Progress::Downloaded,
        (Some(0), Some(1)) => Progress::Done,
        _ => Progress::Running,
    }
}

/// Returns true if the device cannot download a package from this URL itself, so the server must push it.
pub fn needs_push(entries: &[Entry], url: &str) -> bool {
    let protocols: Vec<&Value> = entries
        .iter()
        .filter(|entry| entry.path.ids().get(2) == Some(&8))
        .map(|entry| &entry.value)
        .collect();
    let scheme = url.split(':').next().unwrap_or_default();
    let number =
        (0..).zip(SCHEMES).find(|(_, known)| known.eq_ignore_ascii_case(scheme)).map(|(number, _)| number);
    let lacks_scheme =
        !protocols.is_empty() && number.is_none_or(|number| !protocols.contains(&&Value::Integer(number)));
    match integer(entries, 9) {
        Some(1) => true,
        Some(2) => lacks_scheme,
        _ => false,
    }
}
