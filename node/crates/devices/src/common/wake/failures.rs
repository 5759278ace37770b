//! Recent failures to wake devices, which `banyan ctl device show` displays.
//!
//! The failures are kept in the edge's memory and reach the nodes in its report, as entries in the list of rejected
//! devices. Such an entry has [`NO_OUI`] as its OUI, the scl id as its serial number, and no source.

use super::WakeError;
use banyan_edge_core::metrics::RejectedDevices;
use banyan_management::common::DeviceId;
use banyan_model::Path;
use banyan_program::error_chain::with_causes;
use http::StatusCode;
use std::net::{Ipv4Addr, SocketAddr};

/// Marks an entry as a wake failure. No manufacturer has this OUI, and `banyan ctl` recognizes it.
const NO_OUI: &str = "wake";
/// Maximum number of failures in the list, which holds 100 entries and is mainly for rejected devices.
const FAILURES_MAX: usize = 30;

/// Records why a device could not be woken, or clears the entry on success. Returns true if the reason is new.
pub(super) fn record(
    strangers: &RejectedDevices,
    device: &Path,
    response: &Result<StatusCode, WakeError>,
) -> bool {
    let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let id =
        |scl: &str| DeviceId { oui: NO_OUI.to_owned(), serial_number: scl.to_owned(), ..DeviceId::default() };
    let scl = device.name().unwrap_or_default();
    let mut failures = strangers.list();
    failures.retain(|failure| failure.oui == NO_OUI);
    strangers.remove(&id(scl), nowhere);
    let Some(why) = reason(response) else { return false };
    let index = failures.iter().position(|failure| failure.serial_number == scl);
    let previous = index.map(|index| failures.swap_remove(index));
    if failures.len() >= FAILURES_MAX
        && let Some(oldest) = failures.iter().min_by_key(|failure| failure.at_ms)
    {
        strangers.remove(&id(&oldest.serial_number), nowhere);
    }
    strangers.add(&id(scl), "", nowhere, &why);
    previous.is_none_or(|previous| previous.why != why)
}

/// Returns why a connection request has failed; `None` if it has succeeded.
pub(super) fn reason(response: &Result<StatusCode, WakeError>) -> Option<String> {
    match response {
        Ok(status) if status.is_success() => None,
        Ok(StatusCode::UNAUTHORIZED) => Some("the device rejected the credentials".to_owned()),
        Ok(status) => Some(format!("the device responded with status {status}")),
        Err(error) => Some(with_causes(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_failures_are_listed_until_the_device_is_woken() {
        let strangers = RejectedDevices::default();
        let scl = |id: usize| Path::scl_base().child("scls").child(id.to_string());
        let reasons = || strangers.list().into_iter().map(|failure| failure.why).collect::<Vec<_>>();
        assert!(record(&strangers, &scl(1), &Err(WakeError::NoPort)));
        assert!(record(&strangers, &scl(1), &Ok(StatusCode::UNAUTHORIZED)));
        assert!(!record(&strangers, &scl(1), &Ok(StatusCode::UNAUTHORIZED)), "the reason is not new");
        assert_eq!(reasons(), ["the device rejected the credentials"]);
        record(&strangers, &scl(1), &Ok(StatusCode::OK));
        assert!(reasons().is_empty());
        let stranger = DeviceId { serial_number: "s".to_owned(), ..DeviceId::default() };
        strangers.add(&stranger, "", SocketAddr::from(([192, 0, 2, 1], 7)), "unknown user");
        let busy = Ok(StatusCode::SERVICE_UNAVAILABLE);
        assert!((0..200).all(|id| record(&strangers, &scl(id), &busy)));
        let reasons = reasons();
        assert_eq!(reasons.len(), FAILURES_MAX + 1);
        assert!(reasons.iter().any(|why| why == "unknown user"), "{reasons:?}");
    }
}
