//! Code shared by TR-069, OMA DM and LwM2M.
//!
//! `login` and `registry` identify devices, and `sessions` holds the open sessions. `commands` and `results` connect a
//! session to the commands in the tree; `writer`, `stored` and `typed` store what a device reports. `wake`, `located`
//! and `hooks` run the jobs that nodes assign to the edge, `presets` applies desired values, and `trace` records
//! messages for an operator.

pub(crate) mod commands;
pub(crate) mod hooks;
pub(crate) mod located;
pub(crate) mod login;
pub(crate) mod presets;
pub(crate) mod registry;
pub(crate) mod results;
pub(crate) mod sessions;
pub(crate) mod stored;
pub(crate) mod trace;
pub(crate) mod typed;
pub(crate) mod wake;
pub(crate) mod writer;

use banyan_http::Response;
use banyan_management::edit::{Addition, Change};
use banyan_model::query::{DeviceState, NewObject, ParameterChange};
use banyan_program::clock;
use bytes::Bytes;
use http::{StatusCode, header};

/// Retry-After for a session that cannot start, in seconds.
const RETRY_AFTER: u32 = 30;
/// The `Change::number` reserved for setting a device's connection request credentials.
pub(crate) const CREDENTIALS: u64 = 0;
/// The `Change::number` reserved for giving a device its new password.
pub(crate) const NEW_PASSWORD: u64 = u64::MAX;
/// Prefix of the address of a device behind NAT, as stored in the tree.
pub(crate) const DATAGRAM_SCHEME: &str = "udp://";

/// Returns the pending changes that applications requested.
pub(crate) fn changes(state: &DeviceState) -> impl Iterator<Item = Change> {
    state.changes.iter().map(|ParameterChange { number, parameters, deleted, .. }| Change {
        number: *number,
        parameters: parameters.clone(),
        deleted: deleted.clone(),
    })
}

/// Returns the objects that applications want the device to add.
pub(crate) fn additions(state: &DeviceState) -> Vec<Addition> {
    let addition = |NewObject { path, place, parameters }: &NewObject| Addition {
        key: path.to_string(),
        place: place.clone(),
        parameters: parameters.clone(),
    };
    state.additions.iter().map(addition).collect()
}

/// Returns the Unix time in seconds.
pub(crate) fn now() -> u64 {
    clock::since_1970().as_secs()
}

pub(crate) fn plain(status: StatusCode, text: &str) -> Response {
    let mut response = Response::new(Bytes::copy_from_slice(text.as_bytes()).into());
    *response.status_mut() = status;
    response
}

/// Rejects a session that cannot start now.
pub(crate) fn try_later(why: &str) -> Response {
    let mut response = plain(StatusCode::SERVICE_UNAVAILABLE, why);
    response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER.into());
    response
}
