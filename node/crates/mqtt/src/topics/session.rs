//! The container of a session. Its name is stored, so the rules must never change.

use super::escape::Position;
use aws_lc_rs::digest::{SHA256, digest};
use banyan_model::{Path, path::SEGMENT_BYTES_MAX};

/// The container with the sessions of an owner. No topic maps to it.
const SESSIONS: &str = "$mqtt";
/// Length of the readable prefix of a hashed name.
const PREFIX_BYTES_MAX: usize = 64;

/// Returns the container of a session below `home`. `guest` identifies the client's entity if that is not `home`.
pub(super) fn container(home: &Path, guest: Option<&str>, client_id: &str) -> Path {
    let below = ["containers", SESSIONS, "subcontainers"].map(str::to_owned);
    Path::from_segments([home.segments(), &below, &[name(guest, client_id)]].concat())
}

/// Returns the `guest` for a member of a space. A device that is added again after its deletion has another `incarnation`,
/// and therefore resumes none of the earlier sessions. No name contains a slash.
pub(super) fn member(name: &str, incarnation: i64) -> String {
    if incarnation == 0 { name.to_owned() } else { format!("{name}/{incarnation}") }
}

fn name(guest: Option<&str>, client_id: &str) -> String {
    // This is the name that 0.3.0 chose. Each `%` in it is followed by `2`, so it never equals a hashed name.
    let mut name = client_id.replace('%', "%25").replace('/', "%2F");
    let is_creatable = name.len() <= SEGMENT_BYTES_MAX
        && !name.contains(char::is_control)
        && !Position::Subcontainer.forbids(&name);
    if guest.is_none() && is_creatable {
        return name;
    }
    name.retain(|character| !character.is_control());
    name.truncate(name.floor_char_boundary(PREFIX_BYTES_MAX));
    name.push_str("%-");
    // The hash is cryptographic, because a client that found a collision could take over the session of another login.
    let guest = guest.unwrap_or_default();
    let hash = digest(&SHA256, format!("{}:{guest}{client_id}", guest.len()).as_bytes());
    name.extend(hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")));
    name
}
