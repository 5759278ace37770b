//! Wake-up failures, which edges report in the list of rejected devices, without a source address.

use crate::{
    CtlError, NodeArguments,
    edges::{connected, time},
};
use banyan_client::edges;
use banyan_proto::v1::RefusedDevice;
use serde::Serialize;

/// Reports truncate device IDs to this many characters.
const ID_MAX: usize = 64;

/// The latest failure to wake a device.
#[derive(Serialize, Debug)]
pub(super) struct WakeFailure {
    pub(super) at: String,
    pub(super) why: String,
}

/// Returns true if the list entry is a wake-up failure.
pub(super) fn is_failure(listed: &RefusedDevice) -> bool {
    edges::WakeFailure::read(listed).is_some()
}

/// Returns the latest wake-up failure that any edge reports for the device.
pub(super) async fn latest_failure(scl: &str, node: &NodeArguments) -> Result<Option<WakeFailure>, CtlError> {
    let (edges, _) = connected(node).await?;
    let listed = edges.into_iter().filter_map(|edge| edge.report).flat_map(|report| report.refused_devices);
    Ok(latest(scl, listed))
}

fn latest(scl: &str, listed: impl Iterator<Item = RefusedDevice>) -> Option<WakeFailure> {
    let id: String = scl.chars().take(ID_MAX).collect();
    let failures = listed.filter_map(|listed| edges::WakeFailure::read(&listed));
    let failures = failures.filter(|failure| failure.device == id);
    let latest = failures.max_by_key(|failure| failure.at_ms)?;
    Some(WakeFailure { at: time(latest.at_ms), why: latest.why })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_wake_failure_of_a_device_is_returned() {
        let listed = |oui: &str, serial: &str, source: &str, at_ms, why: &str| RefusedDevice {
            oui: oui.to_owned(),
            serial_number: serial.to_owned(),
            source: source.to_owned(),
            at_ms,
            why: why.to_owned(),
            ..RefusedDevice::default()
        };
        let list = [
            listed("wake", "a", "0.0.0.0", 1_000, "offline"),
            listed("wake", "a", "0.0.0.0", 2_900, "busy"),
            listed("wake", "b", "0.0.0.0", 3_000, "another device"),
            listed("wake", "a", "192.0.2.1", 3_000, "a stranger that says so"),
            listed("", "a", "192.0.2.1", 3_000, "unknown user"),
        ];
        let failure = latest("a", list.clone().into_iter()).expect("a failure");
        assert_eq!((failure.at.as_str(), failure.why.as_str()), ("1970-01-01T00:00:02Z", "busy"));
        assert!(latest("c", list.into_iter()).is_none());
    }
}
