//! The storage quota of a subtree.
//!
//! Only a measurement causes a rejection, because a write may replace or evict as much as it adds. The bytes written
//! decide when to measure again. A small subtree is measured before the write, and a large one in the background.

use super::{
    growth::Growth,
    usage::{INSTANCE_BYTES, Measurement},
};
use crate::subtree::{
    ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_model::{Refusal, SubtreeRoot, internal::Reason, path::Slot};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// The delay after a measurement, as a multiple of its duration.
const DELAY_FACTOR: u32 = 10;
/// A subtree is measured at the latest when one in this many bytes of its quota was written.
const WRITTEN_SHARE: u64 = 100;
/// How much [`Growth::Control`] may add to a subtree that has reached its quota.
const CONTROL_BYTES_MAX: u64 = 16 << 20;
/// Time after which the measurement of a subtree that is far from its quota is discarded.
const LIFETIME: Duration = Duration::from_secs(600);

/// The leader's measurements of the subtrees that were written recently or are near their quota.
#[derive(Default)]
pub(crate) struct QuotaLedger(Mutex<HashMap<Slot, Account>>);

struct Account {
    bytes: u64,
    /// Bytes admitted since the last measurement started.
    written: u64,
    /// The size at which the subtree was first found at or above its quota.
    exceeded_at: Option<u64>,
    /// The earliest time for the next measurement; `None` while one is running.
    next: Option<Instant>,
}

impl Account {
    fn unmeasured(now: Instant) -> Account {
        Account { bytes: 0, written: u64::MAX, exceeded_at: None, next: Some(now) }
    }

    /// Returns true if the caller must now measure the subtree.
    fn try_start(&mut self, now: Instant) -> bool {
        let is_started = self.next.take_if(|next| *next <= now).is_some();
        if is_started {
            self.written = 0;
        }
        is_started
    }

    fn is_outdated(&self, quota: u64) -> bool {
        self.written >= quota.saturating_sub(self.bytes).min(quota / WRITTEN_SHARE)
    }

    fn admits(&self, growth: Growth) -> bool {
        self.exceeded_at
            .is_none_or(|first| growth == Growth::Control && self.bytes < first + CONTROL_BYTES_MAX)
    }
}

impl QuotaLedger {
    /// Discards all measurements, because another leader accepts the writes.
    pub(crate) fn clear(&self) {
        *self.0.lock() = HashMap::new();
    }

    fn with_account<T>(&self, slot: Slot, now: Instant, work: impl FnOnce(&mut Account) -> T) -> T {
        work(self.0.lock().entry(slot).or_insert_with(|| Account::unmeasured(now)))
    }

    fn record(&self, slot: Slot, bytes: u64, quota: u64, started: Instant) {
        if let Some(account) = self.0.lock().get_mut(&slot) {
            account.bytes = bytes;
            account.exceeded_at = (bytes >= quota).then_some(account.exceeded_at.unwrap_or(bytes));
            account.next = Some(Instant::now() + started.elapsed() * DELAY_FACTOR);
        }
    }
}

/// Counts a write against its subtree's quota, or returns its rejection.
pub(super) fn charge(
    shard: &Arc<Inner>,
    view: &View<'_>,
    slot: Slot,
    growth: Growth,
    bytes: u64,
) -> Result<Option<Refusal>, ViewError> {
    // All clients share the subtree of sclBase.
    let quota = shard.limits.subtree_bytes_max.get().filter(|_| slot != SubtreeRoot::SclBase.slot());
    let Some(&quota) = quota else { return Ok(None) };
    let now = Instant::now();
    if shard.quotas.with_account(slot, now, |account| account.is_outdated(quota) && account.try_start(now)) {
        let mut measurement = Measurement::new(slot);
        if measurement.step(view)? {
            shard.quotas.record(slot, measurement.bytes, quota, now);
        } else {
            let shard = shard.clone();
            crate::task::spawn(async move { finish(&shard, slot, measurement, quota).await });
        }
    }
    Ok(shard.quotas.with_account(slot, now, |account| {
        if account.admits(growth) {
            account.written = account.written.saturating_add(bytes + INSTANCE_BYTES);
            return None;
        }
        shard.limits.rejections.quota.inc();
        Some(Reason::StorageQuota.with(format_args!(
            "this application or device stores {} bytes, and policy.subtree_bytes_max is {quota}; delete data",
            account.bytes
        )))
    }))
}

async fn finish(shard: &Inner, slot: Slot, measurement: Measurement, quota: u64) {
    let started = Instant::now();
    match measurement.finish(shard).await {
        Ok(measurement) => shard.quotas.record(slot, measurement.bytes, quota, started),
        // The replica no longer leads. If it leads again, the next write starts another measurement.
        Err(_) => _ = shard.quotas.0.lock().remove(&slot),
    }
}

/// Measures the subtrees that may be near their quota again, so that the metric follows their last writes and their
/// deletions. Discards the old measurements of the others.
pub(crate) fn sweep(shard: &Arc<Inner>) {
    let Some(&quota) = shard.limits.subtree_bytes_max.get() else { return };
    let now = Instant::now();
    let mut due = Vec::new();
    shard.quotas.0.lock().retain(|slot, account| {
        if account.bytes.saturating_add(account.written) >= quota / 4 * 3 {
            due.push(*slot);
            return true;
        }
        account.next.is_none_or(|next| now < next + LIFETIME)
    });
    let shard = shard.clone();
    crate::task::spawn(async move {
        for slot in due {
            let is_started =
                shard.quotas.0.lock().get_mut(&slot).is_some_and(|account| account.try_start(now));
            if is_started {
                finish(&shard, slot, Measurement::new(slot), quota).await;
            }
        }
    });
}

impl ShardHandle {
    /// Returns the size of the largest subtree that this replica has measured for its quota.
    pub(crate) fn largest_measured_bytes(&self) -> u64 {
        self.inner.quotas.0.lock().values().map(|account| account.bytes).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_writes_have_a_limited_allowance_above_the_quota() {
        let ledger = QuotaLedger::default();
        let now = Instant::now();
        assert!(
            ledger.with_account(Slot(1), now, |account| account.try_start(now) && !account.try_start(now))
        );
        for (bytes, expected) in [
            (999, [true, true]),
            (1 << 30, [false, true]),
            ((1 << 30) + CONTROL_BYTES_MAX, [false, false]),
            (1_000, [false, true]),
            (0, [true, true]),
        ] {
            ledger.record(Slot(1), bytes, 1_000, now);
            let admits = |growth| ledger.with_account(Slot(1), now, |account| account.admits(growth));
            assert_eq!([Growth::Data, Growth::Control].map(admits), expected, "{bytes}");
        }
    }
}
