//! announceTo: the SCLs at which a resource is to be announced, and the content of its announcements
//! (docs/standard/procedures.md 10; TS 102 921 10.3.2.8).
//!
//! The announcement targets (`wish`) are the stored attribute: addresses of local scl resources (`/m2m/scls/gw1`),
//! resolved before the command is logged (`validate::announcement`). The existing announcements are in an
//! [`AnnouncementRecord`] next to the resource. `apply` creates the record together with the targets, and it outlives
//! the resource until the last announcement is deleted. An outbox entry signals that the targets and the record differ.
//! The dispatcher calls [`plan`](fn@plan) to compute the difference, sends the requests, and logs the results. A new
//! leader resumes where the previous one stopped: every step is idempotent, and a CREATE whose response was lost is
//! recognized by its CONFLICT.
//!
//! Invariants: a record names an SCL from before the first CREATE is sent to it until the announcement is known to be
//! deleted; a resource has at most one such outbox entry.

pub use crate::renamed::announce::*;

mod plan;
mod response;

pub use crate::record::{Announcement, AnnouncementRecord, LiveAnnouncement};
pub use plan::{Action, AnnouncementPlan, Step, absolute, plan};
pub use response::{Verdict, is_doubtful, judge, verify};

use crate::{
    Path, Representation, ResourceType, Scl, Value,
    value::{NamedReference, Struct},
};
use xxhash_rust::xxh3::xxh3_64;

/// Name of the attribute.
pub const ANNOUNCE_TO: &str = "announceTo";
/// Maximum number of SCLs that one resource may be announced to.
pub const SCLS_MAX: usize = 100;

/// The result of an announcement request to one SCL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AnnouncementOutcome {
    /// The announcement exists with this content.
    Stands(LiveAnnouncement),
    /// The announcement does not exist.
    Gone,
    /// The SCL rejected the announcement and is removed from sclList. The dispatcher then looks for an announcement
    /// that an earlier attempt may have created.
    Refused,
    /// The announcement could not be deleted: the SCL stays in sclList, or is added again.
    Kept,
}

/// Returns the ids of the SCLs where this resource is to be announced.
pub fn wish(scl: &Scl, resource: &Representation) -> Vec<String> {
    match resource.get(ANNOUNCE_TO) {
        Some(Value::Struct(to)) if resource.resource_type.def().announceable && is_activated(to) => {
            scls(to).filter_map(|address| scl_id(scl, address)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the value of `activated`; true if it is absent.
pub fn is_activated(to: &Struct) -> bool {
    to.get("activated") != Some(&Value::Bool(false))
}

/// Returns the entries of sclList.
pub fn scls(to: &Struct) -> impl Iterator<Item = &str> {
    match to.get("sclList") {
        Some(Value::List(list)) => list.as_slice(),
        _ => &[],
    }
    .iter()
    .map(String::as_str)
}

/// Returns the path of a local scl resource.
pub fn scl_path(id: &str) -> Path {
    Path::scl_base().child("scls").child(id)
}

/// Returns the id of the scl resource at an address of this SCL.
pub fn scl_id(scl: &Scl, address: &str) -> Option<String> {
    match scl.local_path(address)?.segments() {
        [scls, id] if scls == "scls" => Some(id.clone()),
        _ => None,
    }
}

/// A lookup needed to validate a write; the resource may be in another subtree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubtreeLookup<'a> {
    /// The resource at a path.
    At(&'a Path),
    /// The SCLs that are registered with this `link`: see [`registered`].
    Linked(&'a str),
    /// The SCLs whose `link` is equal to, above or below this URI: see [`registered`].
    Overlapping(&'a str),
    /// All registered SCLs: see [`registered`].
    Registered,
}

/// Wraps the result of a lookup of registered SCLs: each with its id and, unlike in a representation, its `link`.
pub fn registered(mut scls: Vec<NamedReference>) -> Representation {
    scls.sort_by(|a, b| a.id.cmp(&b.id));
    let mut collection = Representation::new(ResourceType::Scls);
    collection.set("sclCollection", Value::References(scls));
    collection
}

/// Returns the SCLs from a representation made by [`registered`].
pub fn registered_in(collection: &Representation) -> &[NamedReference] {
    match collection.get("sclCollection") {
        Some(Value::References(scls)) => scls,
        _ => &[],
    }
}

/// Returns a hash of an announcement's content, except `link`, which never changes. If a later release computes a
/// different hash, the only cost is one UPDATE.
pub fn digest(resource: &Representation) -> u64 {
    let mut bytes = Vec::new();
    let mut put = |part: &str| {
        bytes.extend_from_slice(&part.len().to_be_bytes());
        bytes.extend_from_slice(part.as_bytes());
    };
    if let Some(Value::List(strings)) = resource.get("searchStrings") {
        strings.iter().for_each(|string| put(string));
    }
    put("\0");
    put(resource.text("accessRightID").unwrap_or("\0"));
    put(&resource.datetime("expirationTime").map_or(String::new(), |at| at.0.to_string()));
    // 0 means "unknown".
    xxh3_64(&bytes).max(1)
}
