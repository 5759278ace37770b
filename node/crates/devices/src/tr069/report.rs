//! Collects what a session writes to the tree: the device's connection request address, its description, and the
//! objects that applications requested.
//!
//! An object is written only if all of it was read. The parameters in the Inform and those read for a change are a
//! subset, which would replace the rest.

use super::{CONNECTION_REQUESTS, PUBLIC_ADDRESS};
use crate::common::{
    DATAGRAM_SCHEME,
    presets::remove_secrets,
    sessions::OpenSession,
    writer::{DeviceReport, ObjectUpdate, SessionReport},
};
use banyan_management::cwmp::{ObjectReport, Session, UNKNOWN_NAME};
use banyan_model::query::{DeviceState, WantedObject};
use banyan_registry::masking::SecretMask;
use http::Uri;

/// URI schemes of addresses that an operator assigned to a device. These addresses are never overwritten.
const OPERATOR_SCHEMES: [&str; 2] = ["tel:", "sms:"];

/// Returns the objects to read from a device, starting with those that have no parameters yet or that applications are
/// changing. A session may end early, so the remaining objects start at a random position each time.
pub(super) fn objects_to_read(state: &DeviceState, describes: bool) -> Vec<String> {
    let is_urgent = |object: &&WantedObject| !object.is_filled || !changes_in(object, state).is_empty();
    let (mut objects, mut others): (Vec<_>, Vec<_>) = state.objects.iter().partition(is_urgent);
    if describes && !others.is_empty() {
        let first = rand::random::<u32>() as usize % others.len();
        others.rotate_left(first);
        objects.append(&mut others);
    }
    objects.into_iter().map(|object| object.original.clone()).collect()
}

/// Returns the report of a finished session. `takes_datagrams` means that a device behind NAT can be woken at its
/// public address. If the device's `secrets` are unknown, the next session reads the objects again.
pub(super) fn of_session(
    open: OpenSession,
    takes_datagrams: bool,
    secrets: Option<&SecretMask>,
) -> SessionReport {
    let OpenSession { device, session, state, describes, .. } = open;
    let is_scl = device.segments().len() == 2;
    let url = session.value(&format!("{CONNECTION_REQUESTS}URL"));
    let public_address = session.value(PUBLIC_ADDRESS).filter(|_| takes_datagrams);
    let address = trigger_address(url, public_address, state.trigger_address.as_deref());
    let objects = state.objects.iter().filter_map(|object| {
        let mut report = report(&session, object)?;
        remove_secrets(&mut report.parameters, &object.original, secrets?);
        Some(ObjectUpdate { object: object.clone(), report, changed_values: changes_in(object, &state) })
    });
    let tables = if describes { session.tables().to_vec() } else { Vec::new() };
    let statement = DeviceReport {
        trigger_address: address.filter(|_| is_scl),
        objects: if describes { session.objects() } else { Vec::new() },
        position: session.position(),
        parameters: Vec::new(),
        described_software: (describes && (secrets.is_some() || state.objects.is_empty()))
            .then(|| session.software().to_owned()),
        device,
    };
    SessionReport { objects: objects.collect(), tables, statement }
}

/// Returns the new content of an object in the tree; `None` to keep the current content.
fn report(session: &Session, object: &WantedObject) -> Option<ObjectReport> {
    let report = session.object(&object.original);
    // A transient fault does not mean that the device lacks the object.
    let is_certain = |report: &ObjectReport| {
        report.fault.as_ref().is_none_or(|fault| fault.code == UNKNOWN_NAME || !report.parameters.is_empty())
    };
    match report {
        Some(report) if is_certain(&report) || !object.is_filled => Some(report),
        // Partial content is better than none.
        None if !object.is_filled => {
            let parameters = session.parameters_of(&object.original);
            (!parameters.is_empty()).then_some(ObjectReport { parameters, fault: None })
        }
        _ => None,
    }
}

/// Returns the parameters of an object that applications changed in this session. The applications' requests write them
/// first.
fn changes_in(object: &WantedObject, state: &DeviceState) -> Vec<(String, String)> {
    let changes = state.changes.iter().flat_map(|change| &change.parameters);
    let values = changes.filter_map(|(name, value)| {
        let name = name.strip_prefix(&object.original).filter(|name| !name.contains('.'))?;
        Some((name.to_owned(), value.clone()))
    });
    values.collect()
}

/// Returns a device's new connection request address; `None` if it is unchanged. `url` is for HTTP and `public_address`
/// for UDP. The device is behind NAT if their hosts differ.
fn trigger_address(
    url: Option<&str>,
    public_address: Option<&str>,
    stored_address: Option<&str>,
) -> Option<String> {
    if stored_address
        .is_some_and(|address| OPERATOR_SCHEMES.iter().any(|scheme| address.trim().starts_with(scheme)))
    {
        return None;
    }
    let url = url.filter(|url| !url.is_empty());
    let host = |uri: &str| uri.parse::<Uri>().ok()?.host().map(str::to_owned);
    let address = match public_address {
        Some(public_address) if !public_address.is_empty() => {
            let datagram_address = format!("{DATAGRAM_SCHEME}{public_address}");
            let is_behind_nat = url.is_none_or(|url| host(url) != host(&datagram_address));
            if is_behind_nat { datagram_address } else { url?.to_owned() }
        }
        // This session did not query the public address.
        None if stored_address.is_some_and(|address| address.starts_with(DATAGRAM_SCHEME)) => return None,
        _ => url?.to_owned(),
    };
    (stored_address != Some(&address)).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Path, query::ParameterChange};

    #[test]
    fn a_device_behind_nat_is_woken_at_its_public_address() {
        let (inside, datagrams) = ("http://10.0.0.2:7547/x", "udp://198.51.100.1:4660");
        for (url, public_address, stored_address, expected) in [
            (Some(inside), None, None, Some(inside)),
            (Some(inside), None, Some(inside), None),
            (Some(inside), Some("198.51.100.1:4660"), Some(inside), Some(datagrams)),
            (None, Some("198.51.100.1:4660"), None, Some(datagrams)),
            (Some(inside), None, Some(datagrams), None),
            (Some(inside), Some(""), Some(datagrams), Some(inside)),
            (Some(inside), Some("10.0.0.2:3478"), Some(datagrams), Some(inside)),
            (Some(""), Some(""), None, None),
            (Some(inside), None, Some("tel:+15550100"), None),
        ] {
            let address = trigger_address(url, public_address, stored_address);
            assert_eq!(address.as_deref(), expected, "{url:?} {public_address:?} {stored_address:?}");
        }
    }

    #[test]
    fn new_and_changed_objects_are_read_first() {
        let object = |original: &str, is_filled| WantedObject {
            path: Path::default(),
            original: original.to_owned(),
            is_filled,
        };
        let change = ParameterChange {
            parameters: vec![("Device.C.X".to_owned(), "1".to_owned())],
            ..ParameterChange::default()
        };
        let objects = ["Device.A.", "Device.B.", "Device.C.", "Device.D."];
        let state = DeviceState {
            objects: objects.map(|name| object(name, name != "Device.D.")).to_vec(),
            changes: vec![change],
            ..DeviceState::default()
        };
        assert_eq!(objects_to_read(&state, false), ["Device.C.", "Device.D."]);
        let all = objects_to_read(&state, true);
        assert_eq!((all.len(), &all[..2]), (4, &["Device.C.".to_owned(), "Device.D.".to_owned()][..]));
    }
}
