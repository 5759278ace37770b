//! The history of a device: its connections, rejections and command results (docs/decisions/0143).
//!
//! Events with the same cause and detail are merged. Each kind of event has its own limit, so that failed logins, which anyone
//! can cause, displace nothing else.

use crate::{records, values};
use banyan_model::{Path, TreeView, key::Range};
use banyan_proto::v1::{DeviceEvent, DeviceEventCause as Cause, DeviceRecord};
use std::{cmp::Reverse, ops::ControlFlow};

/// The key under which a search finds the kind of a device's current [`problem`].
pub const PROBLEM: &str = "history:problem";
/// The label, and its value, of the devices whose connection events are published.
const PUBLISHING_LABEL: (&str, &str) = ("banyan.events", "connections");
/// Maximum number of events of one kind.
const EVENTS_OF_KIND_MAX: usize = 4;
/// Maximum length of a detail in bytes.
const DETAIL_BYTES_MAX: usize = 240;
/// Time for which an event counts as a device's problem.
const PROBLEM_MS: i64 = 24 * 3_600_000;
/// Time after an event within which a contact may be the one that has caused it.
const SAME_CONTACT_MS: i64 = 60_000;

/// The group of causes that an event belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum EventKind {
    Connected,
    Disconnected,
    ConnectionLost,
    LoginRejected,
    MessageRejected,
    CommandSucceeded,
    CommandFailed,
    WakeFailed,
    /// A cause from a later release.
    Other,
}

impl EventKind {
    /// The kinds that need attention.
    pub const PROBLEMS: [EventKind; 5] = [
        EventKind::ConnectionLost,
        EventKind::LoginRejected,
        EventKind::MessageRejected,
        EventKind::CommandFailed,
        EventKind::WakeFailed,
    ];

    /// Returns the kind of an event.
    pub fn of(event: &DeviceEvent) -> EventKind {
        meaning(event.cause()).kind
    }

    /// Returns the name under which the kind is shown and selected.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Connected => "connected",
            EventKind::Disconnected => "disconnected",
            EventKind::ConnectionLost => "connection-lost",
            EventKind::LoginRejected => "login-rejected",
            EventKind::MessageRejected => "message-rejected",
            EventKind::CommandSucceeded => "command-succeeded",
            EventKind::CommandFailed => "command-failed",
            EventKind::WakeFailed => "wake-failed",
            EventKind::Other => "other",
        }
    }

    /// Returns true for the start or the end of a connection, a session or a registration.
    pub fn is_connection(self) -> bool {
        matches!(self, EventKind::Connected | EventKind::Disconnected | EventKind::ConnectionLost)
    }
}

/// The texts for a cause. They are not stored, so a later release can improve them.
struct Meaning {
    kind: EventKind,
    /// Empty if the detail says everything.
    summary: &'static str,
    /// Empty if nothing needs to be done.
    remedy: &'static str,
}

fn meaning(cause: Cause) -> Meaning {
    let (kind, summary, remedy) = match cause {
        Cause::Unspecified => (EventKind::Other, "", ""),
        Cause::Connected => (EventKind::Connected, "", ""),
        Cause::Disconnected => (EventKind::Disconnected, "the device has disconnected", ""),
        Cause::ClosedByEdge => (EventKind::Disconnected, "the edge has closed the connection", ""),
        Cause::EdgeStopped => (EventKind::Disconnected, "the edge has stopped", ""),
        Cause::ConnectionLost => (
            EventKind::ConnectionLost,
            "the connection has ended without a normal DISCONNECT",
            "check the device's power and network, and the idle timeout of each load balancer",
        ),
        Cause::KeepAliveTimeout => (
            EventKind::ConnectionLost,
            "keep-alive timeout",
            "check the device's power and network; its keep-alive must be shorter than the idle timeout of each NAT",
        ),
        Cause::TakenOver => (EventKind::Disconnected, "another connection has taken over the client ID", ""),
        Cause::EdgeLost => (
            EventKind::ConnectionLost,
            "the edge has stopped responding",
            "check the edges with `banyan ctl edges`",
        ),
        Cause::RegistrationExpired => (
            EventKind::ConnectionLost,
            "the registration has expired",
            "check the device's power and network; it must send an update within its lifetime",
        ),
        Cause::WrongSecret => (
            EventKind::LoginRejected,
            "wrong password or key",
            "correct the secret on the device, or store the device's own with `banyan ctl device rotate NAME --secret-file FILE`",
        ),
        Cause::Blocked => (
            EventKind::LoginRejected,
            "the device is blocked",
            "to accept it, run `banyan ctl device unblock NAME`",
        ),
        Cause::LoginRejected => (
            EventKind::LoginRejected,
            "",
            "compare the device's credentials and server settings with its record",
        ),
        Cause::InvalidMessage => (
            EventKind::MessageRejected,
            "invalid message",
            "correct the device's firmware or settings; for an LwM2M value, also check the object's definition",
        ),
        Cause::InvalidReport => (
            EventKind::MessageRejected,
            "ignored a message on `reported`",
            "the device must publish one JSON object; `banyan get` shows the message in its container `reported`",
        ),
        Cause::RequestRejected => {
            (EventKind::MessageRejected, "", "correct the device's request, or its permissions and limits")
        }
        Cause::CommandSucceeded => (EventKind::CommandSucceeded, "", ""),
        Cause::CommandFailed => (
            EventKind::CommandFailed,
            "",
            "remove the cause of the fault, and repeat the command with `banyan ctl device run NAME`",
        ),
        Cause::WakeFailed => (
            EventKind::WakeFailed,
            "",
            "check the wake address and `egress.reach`; until then, commands wait for the device's next session",
        ),
    };
    Meaning { kind, summary, remedy }
}

/// Creates one occurrence of an event. `source` is the client's IP address, or empty.
pub fn event(cause: Cause, detail: &str, source: String, at_ms: i64) -> DeviceEvent {
    let detail = detail.trim().chars().take(DETAIL_BYTES_MAX).map(|c| if c.is_control() { ' ' } else { c });
    let mut detail: String = detail.collect();
    detail.truncate(detail.floor_char_boundary(DETAIL_BYTES_MAX));
    DeviceEvent {
        cause: cause.into(),
        detail,
        source,
        edge: String::new(),
        first_ms: at_ms,
        last_ms: at_ms,
        count: 1,
    }
}

/// Adds an event to a list that has the newest one first. Returns true if the list had no such event.
pub fn add(events: &mut Vec<DeviceEvent>, mut new: DeviceEvent) -> bool {
    let known = events.iter().position(|known| known.cause == new.cause && known.detail == new.detail);
    if let Some(known) = known.map(|at| events.remove(at)) {
        let first_ms = known.first_ms.min(new.first_ms);
        let count = known.count.saturating_add(new.count);
        new = DeviceEvent { first_ms, count, ..if known.last_ms > new.last_ms { known } else { new } };
    }
    let kind = EventKind::of(&new);
    events.insert(0, new);
    events.sort_by_key(|event| Reverse(event.last_ms));
    let mut same_kind = 0;
    events.retain(|event| {
        same_kind += usize::from(EventKind::of(event) == kind);
        EventKind::of(event) != kind || same_kind <= EVENTS_OF_KIND_MAX
    });
    known.is_none()
}

/// Returns the memory that events use, in bytes.
pub fn size(events: &[DeviceEvent]) -> usize {
    events.iter().map(|one| size_of_val(one) + one.detail.len() + one.source.len() + one.edge.len()).sum()
}

/// Returns true if a device's resource is an application, and not an scl.
pub fn is_application(device: &Path) -> bool {
    device.segments().first().is_some_and(|collection| collection == "applications")
}

/// Returns true if a device's connection events are published.
pub fn is_published(record: &DeviceRecord) -> bool {
    values::get(&record.labels, PUBLISHING_LABEL.0) == Some(PUBLISHING_LABEL.1)
}

/// Some devices, and the key from which to continue.
pub type DevicesStep = (Vec<DeviceRecord>, Option<Vec<u8>>);

/// Returns those of the next `count` devices after a key whose connection events are published.
///
/// # Errors
/// The state cannot be read.
pub fn published_devices<V: TreeView>(
    view: &V,
    after: &[u8],
    mut count: usize,
) -> Result<DevicesStep, V::Error> {
    let mut range = Range::registry(records::DEVICES, None);
    range.from = range.from.max([after, &[0]].concat());
    let mut devices = Vec::new();
    let mut next = None;
    records::scan(view, &range, false, |key, record: DeviceRecord| {
        devices.extend((!record.is_deleted && is_published(&record)).then_some(record));
        count = count.saturating_sub(1);
        next = (count == 0).then(|| key.to_vec());
        if next.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok((devices, next))
}

/// Returns the events that need attention, the newest first: the failures of the last day, except those that a later success has
/// resolved. `contact_ms` is the time of the device's last authenticated contact.
pub fn problems(events: &[DeviceEvent], contact_ms: i64, now_ms: i64) -> impl Iterator<Item = &DeviceEvent> {
    let connected_ms =
        events.iter().find(|event| event.cause() == Cause::Connected).map_or(0, |event| event.last_ms);
    let has_returned = move |event: &DeviceEvent| contact_ms - event.last_ms > SAME_CONTACT_MS;
    let is_resolved = move |event: &DeviceEvent| match EventKind::of(event) {
        EventKind::LoginRejected => contact_ms.max(connected_ms) > event.last_ms,
        EventKind::ConnectionLost => connected_ms >= event.last_ms || has_returned(event),
        EventKind::CommandFailed => events.iter().any(|later| {
            later.cause() == Cause::CommandSucceeded
                && later.last_ms > event.last_ms
                && event.detail.split(": ").next() == Some(&later.detail)
        }),
        kind => !EventKind::PROBLEMS.contains(&kind),
    };
    // A device that has not come back stays a problem, however long ago it has failed.
    let is_current = move |event: &DeviceEvent| now_ms - event.last_ms < PROBLEM_MS || !has_returned(event);
    events.iter().filter(move |event| is_current(event) && !is_resolved(event))
}

/// Returns the newest of the [`problems`].
pub fn problem(events: &[DeviceEvent], contact_ms: i64, now_ms: i64) -> Option<&DeviceEvent> {
    problems(events, contact_ms, now_ms).next()
}

/// Returns what has happened.
pub fn cause(event: &DeviceEvent) -> String {
    let parts = [meaning(event.cause()).summary, &event.detail];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

/// Returns what the operator can do about an event of a device; empty if nothing needs to be done.
pub fn remedy(event: &DeviceEvent, device: &str) -> String {
    // An operator may copy the command into a shell.
    let is_plain =
        !device.starts_with('-') && device.chars().all(|c| c.is_alphanumeric() || "-_.:".contains(c));
    meaning(event.cause()).remedy.replace("NAME", if is_plain { device } else { "NAME" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(events: &[(Cause, &str, i64)]) -> Vec<DeviceEvent> {
        let mut all = Vec::new();
        for (cause, detail, at_ms) in events {
            add(&mut all, event(*cause, detail, format!("192.0.2.{at_ms}"), *at_ms));
        }
        all
    }

    #[test]
    fn repeats_are_merged_in_any_order() {
        let [merged] = history(&[5, 9, 2].map(|at_ms| (Cause::WrongSecret, "", at_ms))).try_into().unwrap();
        assert_eq!((merged.count, merged.first_ms, merged.last_ms, &*merged.source), (3, 2, 9, "192.0.2.9"));
    }

    #[test]
    fn a_flood_of_one_kind_displaces_no_other() {
        let mut events = history(&[(Cause::CommandFailed, "download: 9010", 1)]);
        for number in 2..200 {
            add(
                &mut events,
                event(Cause::LoginRejected, &format!("{number}\n{}", "é".repeat(999)), String::new(), number),
            );
        }
        assert_eq!(events.iter().map(|event| event.last_ms).collect::<Vec<_>>(), [199, 198, 197, 196, 1]);
        assert!(events[0].detail.starts_with("199 é") && events[0].detail.len() <= DETAIL_BYTES_MAX);
    }

    #[test]
    fn a_problem_ends_with_a_success_or_after_a_day_with_contacts() {
        let week = 7 * PROBLEM_MS;
        for (events, contact_ms, now_ms, expected) in [
            (&[(Cause::WrongSecret, "", 5)][..], 0, week, Some("login-rejected")),
            (&[(Cause::WrongSecret, "", 5)], 6, 7, None),
            (&[(Cause::Connected, "", 1), (Cause::KeepAliveTimeout, "", 5)], 5, 7, Some("connection-lost")),
            (&[(Cause::KeepAliveTimeout, "", 5), (Cause::Connected, "", 6)], 7, 7, None),
            (&[(Cause::InvalidMessage, "", 5), (Cause::Connected, "", 6)], 6, 7, Some("message-rejected")),
            (&[(Cause::InvalidMessage, "", 5)], week, week, None),
            (
                &[(Cause::CommandFailed, "a: 1", 5), (Cause::CommandSucceeded, "b", 6)],
                6,
                7,
                Some("command-failed"),
            ),
            (&[(Cause::CommandFailed, "a: 1", 5), (Cause::CommandSucceeded, "a", 6)], 6, 7, None),
        ] {
            let history = history(events);
            let found = problem(&history, contact_ms, now_ms).map(|event| EventKind::of(event).name());
            assert_eq!(found, expected, "{events:?}");
        }
    }
}
