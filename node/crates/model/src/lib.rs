//! The pure core: the behavior of the ETSI M2M resource tree, without I/O, clock, randomness or async.
//!
//! The layers, in reading order. Each uses only those above it, which `tests/layers.rs` checks:
//!
//! - `vocabulary`: the standard's basic types: resource types, values, paths, requests and responses
//! - `stored`: the records of a tree, their keys, and the view through which they are read
//! - `rules`: the standard's rules, one topic per module: groups, announcements, notifications, routes
//! - `decide`: the steps from a request to its log entry: `admit`, `access`, `validate`, `command`
//! - `apply`: the changes that a log entry makes
//! - `query`: the responses to RETRIEVE and discovery
//! - `placement`: the shards, their replicas and the nodes that host them
//!
//! The modules of the first four layers are re-exported at the crate root, for example `crate::path`. The public
//! lists are released and do not grow (docs/style.md).

mod vocabulary;
pub use vocabulary::{
    command_values, contact, entity, onem2m_request, path, primitive, readings, security, status, tables,
    time, trace, uri, value,
};
use vocabulary::{deferred_path, percent, reason, remote_entity};

mod stored;
use stored::{deletion, outbox_body};
pub use stored::{
    envelope, key, late, late_group, memory, name_index, record, restored, tombstone, tree, view, waiting,
};

mod rules;
pub use rules::{
    aggregation, announce, apoc, channel, conditions, deferred, dependent, execute, filter, forwarded, group,
    holds, index, links, onem2m, outbox, partial, repetition, represent, route, saf,
};
use rules::{binding, device_link, space, uplink};

mod decide;
pub use decide::{access, admit, command, validate};

pub mod apply;

pub mod query;

pub mod placement;

#[doc(hidden)]
pub mod internal;

#[cfg(test)]
mod fixture;
mod renamed;

pub use command::{Command, Execution, Operation};
pub use entity::{Entity, Scl};
pub use path::{Path, SubtreeRoot};
pub use primitive::{Body, RequestId, RequestPrimitive, ResponsePrimitive};
pub use status::{Refusal, StatusCode};
pub use tables::{Method, ResourceType};
pub use time::{LogTime, Timestamp};
pub use trace::Trace;
pub use uri::Uri;
pub use value::{Content, Representation, Value};
pub use view::TreeView;
