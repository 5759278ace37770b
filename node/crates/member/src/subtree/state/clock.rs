//! The newest time, the last order and the name epoch of a shard. They only increase, also across splits and merges,
//! except that a repair sets the time back.

use super::view::{ViewError, newest_key};
use banyan_model::{Timestamp, envelope::order_at, placement::ShardId, restored::NameEpoch};
use banyan_storage::{Batch, ReadView};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Clock {
    /// The time of the newest applied entry.
    pub(crate) newest: Timestamp,
    /// See [`Journal::order`](banyan_model::apply::Journal::order). Without it, the clock is stored as in release 0.3.0.
    pub(crate) order: Option<u64>,
    /// Stored only after a restore; the order is then 0 if there is none.
    pub(crate) names: NameEpoch,
    /// The latest time from which the shard was set back. Its orders have continued from there.
    pub(crate) set_back_from: Option<Timestamp>,
}

impl Clock {
    /// The clock of a shard that has applied no entry.
    pub(crate) const START: Clock = Clock {
        newest: Timestamp(i64::MIN),
        order: None,
        names: NameEpoch::from_bytes([0; 8]),
        set_back_from: None,
    };

    pub(crate) fn read(shard: ShardId, state: &ReadView<'_>) -> Result<Clock, ViewError> {
        let key = newest_key(shard);
        let Some(bytes) = state.get(&key)? else { return Ok(Clock::START) };
        let time = |bytes: &[u8; 8]| Timestamp(i64::from_be_bytes(*bytes));
        match bytes.as_chunks() {
            ([newest], []) => Ok(Clock { newest: time(newest), ..Clock::START }),
            ([newest, order], []) => {
                Ok(Clock { newest: time(newest), order: Some(u64::from_be_bytes(*order)), ..Clock::START })
            }
            ([newest, order, names, rest @ ..], []) if rest.len() <= 1 => Ok(Clock {
                newest: time(newest),
                order: Some(u64::from_be_bytes(*order)).filter(|order| *order != 0),
                names: NameEpoch::from_bytes(*names),
                set_back_from: rest.first().map(time),
            }),
            _ => Err(ViewError::Corrupt { key }),
        }
    }

    pub(crate) fn write(self, shard: ShardId, batch: &mut Batch) {
        let mut bytes = Vec::with_capacity(if self.order.is_some() { 16 } else { 8 });
        bytes.extend(self.newest.0.to_be_bytes());
        bytes.extend(self.order.into_iter().flat_map(u64::to_be_bytes));
        if self.names != Clock::START.names || self.set_back_from.is_some() {
            bytes.resize(16, 0);
            bytes.extend(self.names.to_bytes());
            bytes.extend(self.set_back_from.into_iter().flat_map(|time| time.0.to_be_bytes()));
        }
        batch.put(newest_key(shard), bytes.into(), false);
    }

    /// Returns the clock of a shard that continues two others.
    pub(crate) fn merged(self, other: Clock) -> Clock {
        // Subscribers of a shard without orders may have a position at the end of its newest millisecond.
        let reached = |clock: Clock| {
            clock.order.unwrap_or_else(|| order_at(Timestamp(clock.newest.0.saturating_add(1))))
        };
        let order = self.order.or(other.order).map(|_| reached(self).max(reached(other)));
        Clock {
            newest: self.newest.max(other.newest),
            order,
            names: self.names.max(other.names),
            set_back_from: self.set_back_from.max(other.set_back_from),
        }
    }
}
