//! The replicated part of the MQTT broker, as pure functions without I/O (docs/decisions/0090).
//!
//! - [`address`]: containers and filters in the form that edges and nodes exchange
//! - [`Position`]: how far a subscriber has got in every slot
//! - [`Trie`]: finds the patterns that match an address
//! - [`apply`]: the changes that a batch of messages and session operations makes
//! - [`listing`]: the offline sessions, and the limits of the operator's listings
//! - [`queue`]: the messages that outlast the limits of their container
//! - [`records`]: the stored sessions, and the indexes that a leader reads
//! - [`remote_copies`]: the last known state of accessRights on other SCLs
//! - [`Reserve`]: shares the end of a space's resource quota among its members
//! - [`search`]: finds and orders stored messages
//!
//! The stored records are the protobuf messages themselves. This crate is internal, and not covered by the compatibility
//! promise.

pub mod address;
pub mod apply;
pub mod listing;
mod position;
pub mod queue;
pub mod records;
pub mod remote_copies;
mod reserve;
pub mod search;
mod trie;

#[cfg(test)]
mod tests;

pub use position::{Position, Slots};
pub use reserve::Reserve;
pub use trie::Trie;

use banyan_proto::v1::broker_operation::Kind;

/// Maximum number of operations in a batch.
pub const OPERATIONS_MAX: usize = 256;
/// Size in bytes at which a batch is full.
const BATCH_BYTES: usize = 512 << 10;

/// Returns how many of the first operations form the next batch: at least one, if there is one.
pub fn batch_length<'a>(operations: impl Iterator<Item = &'a Kind>) -> usize {
    let mut bytes = 0;
    let fitting = operations.take(OPERATIONS_MAX).take_while(|operation| {
        let has_room = bytes < BATCH_BYTES;
        bytes += operation.encoded_len();
        has_room
    });
    fitting.count()
}
