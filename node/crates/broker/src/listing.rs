//! Lists the persistent sessions that are offline, for the operator (docs/decisions/0144).
//!
//! Each of them has exactly one timer, so the index of timers finds them without a search of the tree.

use crate::records::{self, CLIENT, PROGRESS, SUBSCRIPTION, TIMERS};
use banyan_model::{
    Path, Scl, TreeView,
    key::{Key, Range},
};
use banyan_proto::v1;
use prost::Message;
use std::ops::ControlFlow;

/// Maximum number of rows in a page.
pub const ROWS_MAX: u32 = 1_000;
/// Size at which a page is full.
pub const PAGE_BYTES: usize = 1 << 20;
/// Size of the filters at which the list of a client's subscriptions ends.
const FILTER_BYTES_MAX: usize = 64 << 10;
/// Number of waiting messages at which counting stops.
pub const COUNTED_MAX: u64 = 10_000;
/// Number of timers that one step examines.
const TIMERS_MAX: usize = 500;

/// Returns as many of a client's subscriptions as a response may have.
pub fn subscriptions(all: impl IntoIterator<Item = v1::ListedSubscription>) -> Vec<v1::ListedSubscription> {
    let mut bytes = 0;
    let fits = |one: &v1::ListedSubscription| {
        let has_room = bytes < FILTER_BYTES_MAX;
        bytes += one.filter.len();
        has_room
    };
    all.into_iter().take_while(fits).collect()
}

/// Returns the name of the application or the scl that a path is in, or an empty string.
pub fn owner(path: &Path) -> &str {
    match path.segments() {
        [collection, name, ..] if collection == "applications" || collection == "scls" => name,
        _ => "",
    }
}

/// Some sessions, and the key from which to continue.
pub type SessionsStep = (Vec<v1::OfflineSession>, Option<Vec<u8>>);

/// Returns the matching sessions among the next timers after the key `after`.
///
/// # Errors
/// The state cannot be read.
pub fn offline_sessions<V: TreeView>(
    view: &V,
    scl: &Scl,
    query: &v1::OfflineSessionQuery,
    after: &[u8],
) -> Result<SessionsStep, V::Error> {
    let selector = query.selector.clone().unwrap_or_default();
    let mut range = Range::broker_index(TIMERS, 0);
    range.from = range.from.max([after, &[0]].concat());
    let mut timers = Vec::new();
    if range.from < range.to {
        records::scan(view, &range, false, |key, timer: v1::MqttTimer| {
            timers.push((key.to_vec(), timer));
            if timers.len() < TIMERS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
    }
    let next = timers.get(TIMERS_MAX - 1).map(|(key, _)| key.clone());
    let mut sessions = Vec::new();
    let mut bytes = 0;
    for (key, timer) in timers.into_iter().filter(|(_, timer)| timer.suffix == CLIENT) {
        let path = Path::from(timer.path.unwrap_or_default());
        let client_id = client_id(path.name().unwrap_or_default());
        let is_selected = (selector.client_id.is_empty() || selector.client_id == client_id)
            && (selector.device.is_empty() || selector.device == owner(&path))
            && (selector.session.is_empty() || selector.session == scl.address(&path));
        let record = if is_selected { records::client(view, &path)? } else { None };
        // A timer may outlive its session, whose name may be in use again.
        let is_current = |record: &v1::MqttClientRecord| {
            let due_ms = if record.will.is_some() { record.will_due_ms } else { record.expires_at_ms };
            record.id.is_none() && record.session != 0 && due_ms == timer.at_ms
        };
        let Some(record) = record.filter(is_current) else { continue };
        let mut listed = Vec::new();
        records::scan(view, &Range::broker(&path, SUBSCRIPTION), false, |_, one: v1::MqttSubscription| {
            listed.push(v1::ListedSubscription { filter: one.filter, qos: one.qos });
            ControlFlow::Continue(())
        })?;
        listed.sort_by(|one, other| one.filter.cmp(&other.filter));
        let progress: Option<v1::MqttProgress> = records::get(view, &Key::broker(&path, PROGRESS))?;
        let session = v1::OfflineSession {
            key: key.clone().into(),
            client_id,
            owner: owner(&path).to_owned(),
            session: Some(path.into()),
            disconnected_ms: record
                .expires_at_ms
                .saturating_sub_unsigned(record.expiry_seconds.saturating_mul(1_000)),
            expires_ms: record.expires_at_ms,
            subscription_count: listed.len() as u64,
            subscriptions: if query.with_details { subscriptions(listed) } else { Vec::new() },
            in_flight: progress.map_or(0, |progress| progress.in_flight.len() as u64),
        };
        bytes += session.encoded_len();
        sessions.push(session);
        if bytes >= PAGE_BYTES || sessions.len() >= query.limit as usize {
            return Ok((sessions, Some(key)));
        }
    }
    Ok((sessions, next))
}

/// Returns the client ID in the name of a session's container. A name that ends in a hash has only its first 64 bytes.
fn client_id(name: &str) -> String {
    let escaped = name.rsplit_once("%-").map_or(name, |(prefix, _)| prefix);
    escaped.replace("%2F", "/").replace("%25", "%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_id_is_restored_from_the_name_of_its_session() {
        let names = ["plug", "a%2Fb", "50%25-off", "%252F", "plug%-00ff"];
        assert_eq!(names.map(client_id), ["plug", "a/b", "50%-off", "%2F", "plug"]);
    }
}
