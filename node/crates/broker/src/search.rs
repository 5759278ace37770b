//! Finds stored messages: the retained ones for a new subscription, or those that a subscriber has missed.
//!
//! A [`Walk`] follows the patterns through the tree, and skips the branches that cannot match. A [`Merge`] then reads the
//! containers that it has found in the order in which their messages were stored. Both work in bounded steps, because a
//! replica applies no log entry while a view exists.

mod merge;
mod source;
mod sweep;
mod walk;

pub use merge::Merge;
pub use source::Source;
pub use sweep::{Levels, RangeSummary, Summaries};
pub use walk::Walk;

use crate::{Position, Slots};
use banyan_model::{Path, Timestamp, envelope, record::Instance};
use banyan_proto::v1;

/// The messages that a search returns.
#[derive(Clone, Debug)]
pub struct Query {
    /// The slots to search.
    pub slots: Slots,
    /// The patterns, each with the position after which its messages start.
    pub patterns: Vec<(String, Position)>,
    /// The last order. It does not apply to an instance without an exact order, whose time may be ahead of its shard.
    pub until: u64,
    /// True to return only retained messages.
    pub is_retained: bool,
    /// Orders up to this time may be ahead of their instances, because the shard's time was set back.
    pub ahead_until: Option<Timestamp>,
}

impl Query {
    /// Returns the order after which a pattern's messages start in a container.
    fn position(&self, pattern: usize, container: &Path) -> u64 {
        self.patterns[pattern].1.at(container.slot())
    }

    /// Returns true if no instance that was stored by `time` has an order above `order`.
    fn precedes(&self, time: Timestamp, order: u64) -> bool {
        time.0.max(self.ahead_until.map_or(i64::MIN, |until| until.0)) < envelope::time_of(order).0 - 1
    }

    fn is_too_new(&self, order: u64) -> bool {
        order > self.until && envelope::is_exact(order)
    }
}

/// Converts an instance to the form in which edges receive it. `now` is the shard's time.
pub fn message(address: String, instance: Instance, now: Timestamp) -> v1::TopicMessage {
    let order = envelope::order(&instance);
    let stored = envelope::time_of(order).min(instance.creation_time.max(instance.last_modified_time));
    let envelope = envelope::of(&instance).cloned();
    v1::TopicMessage {
        address,
        sequence: instance.sequence,
        order,
        payload: instance.content.bytes,
        is_retained: instance.is_retained,
        content_type: instance.content.content_type.filter(|_| envelope.is_none()),
        envelope,
        age_ms: u64::try_from(now.0.saturating_sub(stored.0)).unwrap_or(0),
    }
}
