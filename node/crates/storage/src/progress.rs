//! Progress records with which the two engines cross-check each other.
//!
//! Both engines mistake a corrupt record near the end of their data for a write that a power cut left unfinished, and
//! continue from before it. Acknowledged data would then be lost without an error. Each engine therefore records the
//! progress of the other, and a data directory whose log or state is behind that record is rejected.
//!
//! The log writer counts its batches, and the state writer its rounds (one write and sync of all pending changes). A
//! round that wrote something records the number of the last batch on disk; a batch records the number of the last
//! round on disk. Neither waits for the other, so the very last batch and round are not recorded yet: a batch is
//! recorded within [`crate::Config::write_behind`], a round with the next batch, and both when the store is closed.
//!
//! Invariant: recorded progress of the other engine is already on its disk.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use crate::GroupId;
use crate::engine::{EngineError, LogEngine, LogWrite, StateEngine};

/// Keys in the log, under the node's own group; 8 bytes big-endian each.
const BATCHES: &str = "/batches";
const ROUNDS: &str = "/rounds";
/// Key in the state: rounds, then batches, 8 bytes big-endian each. No group uses this key.
pub(crate) const KEY: &[u8] = b"\xff/witness";

pub(crate) struct EngineProgress {
    node: GroupId,
    /// Number of log batches on disk.
    batches: AtomicU64,
    /// Number of state rounds on disk.
    rounds: AtomicU64,
    /// The last batch recorded in the state.
    batches_recorded: AtomicU64,
    /// The last round recorded in the log.
    rounds_recorded: AtomicU64,
    /// True if the state was written outside of a round; the next round must count it.
    written_aside: AtomicBool,
}

impl EngineProgress {
    /// Reads the records of both engines; the inner `Err` names the one that has lost data. `node` is the node's own
    /// group.
    pub(crate) fn read(
        node: GroupId,
        log: &dyn LogEngine,
        state: &dyn StateEngine,
    ) -> Result<Result<EngineProgress, String>, EngineError> {
        let mut batches = 0;
        let mut rounds_recorded = 0;
        for (key, value) in log.values(node) {
            match key.as_str() {
                BATCHES => batches = number(&value)?,
                ROUNDS => rounds_recorded = number(&value)?,
                _ => {}
            }
        }
        let (rounds, batches_recorded) = match state.get(KEY)? {
            None => (0, 0),
            Some(value) => {
                let (rounds, batches) =
                    value.split_at_checked(8).ok_or("the progress record is too short")?;
                (number(rounds)?, number(batches)?)
            }
        };
        if batches < batches_recorded {
            return Ok(Err(format!("the log ends at batch {batches}, expected {batches_recorded}")));
        }
        if rounds < rounds_recorded {
            return Ok(Err(format!("the state ends at round {rounds}, expected {rounds_recorded}")));
        }
        Ok(Ok(EngineProgress {
            node,
            batches: batches.into(),
            rounds: rounds.into(),
            batches_recorded: batches_recorded.into(),
            rounds_recorded: rounds_recorded.into(),
            written_aside: AtomicBool::new(false),
        }))
    }

    /// Returns the record for the log's next batch; pass it to [`EngineProgress::batch_synced`] when the batch is on disk.
    /// Only for the log writer.
    pub(crate) fn of_batch(&self) -> (Vec<LogWrite>, Batch) {
        let batch = Batch {
            number: self.batches.load(Ordering::Acquire) + 1,
            rounds: self.rounds.load(Ordering::Acquire),
        };
        let put = |key: &str, value: u64| LogWrite::Put {
            group: self.node,
            key: key.to_owned(),
            value: Bytes::copy_from_slice(&value.to_be_bytes()),
        };
        let mut writes = vec![put(BATCHES, batch.number)];
        if batch.rounds > self.rounds_recorded.load(Ordering::Relaxed) {
            writes.push(put(ROUNDS, batch.rounds));
        }
        (writes, batch)
    }

    pub(crate) fn batch_synced(&self, batch: &Batch) {
        self.batches.store(batch.number, Ordering::Release);
        self.rounds_recorded.store(batch.rounds, Ordering::Relaxed);
    }

    /// Returns true if a round is needed although nothing was applied.
    pub(crate) fn is_due(&self) -> bool {
        self.written_aside.load(Ordering::Acquire)
            || self.batches.load(Ordering::Acquire) > self.batches_recorded.load(Ordering::Relaxed)
    }

    /// Records that the state was written outside of a round: the next round counts it.
    pub(crate) fn written_aside(&self) {
        self.written_aside.store(true, Ordering::Release);
    }

    /// Returns the record of a round, which belongs in the round's last batch; pass the round to
    /// [`EngineProgress::round_synced`] when it is on disk. `wrote` is true if the round has other changes. Only for
    /// the state writer.
    pub(crate) fn of_round(&self, wrote: bool) -> (Bytes, Round) {
        let wrote = self.written_aside.swap(false, Ordering::AcqRel) || wrote;
        let round = Round {
            number: self.rounds.load(Ordering::Relaxed) + u64::from(wrote),
            batches: self.batches.load(Ordering::Acquire),
        };
        (Bytes::from([round.number, round.batches].map(u64::to_be_bytes).concat()), round)
    }

    pub(crate) fn round_synced(&self, round: &Round) {
        self.batches_recorded.store(round.batches, Ordering::Relaxed);
        self.rounds.store(round.number, Ordering::Release);
    }

    /// Returns true if the log has not recorded the last round yet.
    pub(crate) fn has_unrecorded_round(&self) -> bool {
        self.rounds.load(Ordering::Acquire) > self.rounds_recorded.load(Ordering::Relaxed)
    }
}

/// A log batch in progress.
pub(crate) struct Batch {
    number: u64,
    rounds: u64,
}

/// A state round in progress.
pub(crate) struct Round {
    number: u64,
    batches: u64,
}

fn number(bytes: &[u8]) -> Result<u64, EngineError> {
    Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| "a progress counter is not 8 bytes long")?))
}
