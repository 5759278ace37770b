//! The metadata leader reads the archive back, and the other nodes fetch its result (docs/decisions/0133).

use super::{Backups, Cause, Config};
use crate::{
    clock,
    directory::{KEYS_GROUP, View},
};
use banyan_backup::{
    Archive, ArchiveError,
    internal::{Findings, Monitor, key_id, needed_keys, record_key},
};
use banyan_model::Timestamp;
use banyan_program::error_chain::with_causes;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, failover_client::FailoverClient},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// Maximum number of objects or groups that a problem names.
const NAMED_MAX: usize = 3;
/// Minimum number of checks between two requests for new snapshots, so that a store that damages every object is not flooded.
const CHECKS_PER_REPAIR: u32 = 5;
/// Number of check intervals without a result from which that is a problem itself.
const CHECKS_MISSED_MAX: u32 = 4;
/// Minimum time for which a group or a check may make no progress, however short the intervals are.
const PATIENCE_MIN: Duration = Duration::from_secs(15);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// What the metadata leader keeps between its checks.
struct Checker {
    monitor: Monitor,
    /// The latest time that the archive has of each group, and since when that has not changed.
    progress: BTreeMap<u64, (Option<i64>, Instant)>,
    /// When new snapshots were last requested, by this node's timer and by the cluster's time.
    repaired: Option<(Instant, i64)>,
}

impl Config {
    fn check_interval(&self) -> Duration {
        (self.interval * 6).clamp(Duration::from_secs(1), Duration::from_secs(120))
    }
}

impl Backups {
    /// Returns the newest check that this node knows; `None` if it does not ship.
    pub(crate) fn last_check(&self) -> Option<v1::ArchiveCheck> {
        let config = self.config.as_ref()?;
        let (mut check, received) = self.checks.borrow().clone()?;
        // Until then, the metadata leader may have a release that does not check.
        let is_upgraded = self
            .node
            .directory
            .views()
            .borrow()
            .as_ref()
            .is_some_and(|view| LaterFeature::ReadOnly.is_in(&view.state.features));
        if is_upgraded && received.elapsed() > PATIENCE_MIN.max(config.check_interval() * CHECKS_MISSED_MAX) {
            check.problems.push(format!(
                "the archive has not been read back for {} s: check the store, and `backup.log` on the metadata leader",
                received.elapsed().as_secs()
            ));
        }
        Some(check)
    }

    pub(super) async fn check_archive(self: Arc<Self>, config: Config, archive: Archive) {
        self.adopt_check(v1::ArchiveCheck { archive: archive.place().to_string(), ..Default::default() });
        let mut checker = None;
        let mut recorded_key = None;
        loop {
            if let Err(error) = self.record_key(&archive, &mut recorded_key).await {
                tracing::warn!(error, "failed to record the key-encryption key in the archive; will retry");
                self.counters.failures.fetch_add(1, Ordering::Relaxed);
            }
            let mut pause = config.check_interval();
            if let Some(view) = self.node.directory.view_as_leader() {
                let checker = checker.get_or_insert_with(|| Checker {
                    monitor: Monitor::new(archive.clone(), clock::now().0),
                    progress: BTreeMap::new(),
                    repaired: None,
                });
                let check = self.check(checker, &config, &archive, &view).await;
                if check.until_ms == 0 && check.problems.is_empty() {
                    pause = pause.min(config.interval);
                }
                self.adopt_check(check);
            } else {
                checker = None;
                pause = pause.min(config.interval);
                match timeout(PEER_TIMEOUT, self.fetch_check()).await.unwrap_or_else(|late| Err(late.into()))
                {
                    Ok(check) if check.checked_ms != 0 => self.adopt_check(check),
                    Ok(_) => {}
                    Err(error) => tracing::debug!(error, "failed to fetch the last check of the archive"),
                }
            }
            tokio::select! {
                () = sleep(pause) => {}
                () = self.check_wanted.notified() => {}
            }
        }
    }

    /// Stores a check. The shipping loop then repairs what it has found.
    fn adopt_check(&self, check: v1::ArchiveCheck) {
        self.checks.send_if_modified(|known| {
            let is_new = known.as_ref().is_none_or(|(known, _)| known.checked_ms != check.checked_ms);
            if is_new {
                *known = Some((check, Instant::now()));
            }
            is_new
        });
    }

    /// Returns true if the last check has asked for a replacement of this snapshot.
    pub(super) fn is_broken(&self, group: u64, snapshot: &v1::ArchivedSnapshot) -> bool {
        let chain = v1::BrokenChain { group, taken_ms: snapshot.taken_ms };
        self.checks.borrow().as_ref().is_some_and(|(check, _)| check.broken.contains(&chain))
    }

    /// Returns the time of the newest segment that the last check has found to be missing or damaged.
    pub(super) fn fault_ms(&self) -> Option<i64> {
        self.checks.borrow().as_ref().map(|(check, _)| check.fault_ms).filter(|time| *time != 0)
    }

    async fn fetch_check(&self) -> Result<v1::ArchiveCheck, Cause> {
        let directory = &self.node.directory;
        let leader = directory.group().and_then(|group| group.leader()).ok_or("no leader is known")?;
        let channel = banyan_client::connect(&directory.address_of(leader), self.node.tls.as_ref()).await?;
        Ok(FailoverClient::new(channel).last_check(v1::LastCheckRequest {}).await?.into_inner())
    }

    /// Records the data key if this node leads the key group. Does not wake the group.
    async fn record_key(&self, archive: &Archive, recorded: &mut Option<v1::DataKey>) -> Result<(), Cause> {
        if self.node.keys.group().is_some_and(|group| group.leadership().borrow().ready)
            && let Some(key) = self.node.keys.stored_data_key()?
            && recorded.as_ref() != Some(&key)
        {
            record_key(archive, &key).await?;
            *recorded = Some(key);
        }
        Ok(())
    }

    async fn check(
        &self,
        checker: &mut Checker,
        config: &Config,
        archive: &Archive,
        view: &View,
    ) -> v1::ArchiveCheck {
        let before = self.checks.borrow().as_ref().map(|(check, _)| check.clone()).unwrap_or_default();
        let mut check = self.try_check(checker, config, archive, view).await.unwrap_or_else(|error| {
            tracing::warn!(error = &error as &dyn Error, "failed to read the archive back; will retry");
            self.counters.failures.fetch_add(1, Ordering::Relaxed);
            let problems = vec![format!("cannot read the archive: {}", with_causes(&error))];
            v1::ArchiveCheck { problems, ..before.clone() }
        });
        for problem in check.problems.iter().filter(|problem| !before.problems.contains(problem)) {
            tracing::warn!(problem, "the current time cannot be restored");
        }
        check.checked_ms = clock::now().0;
        check
    }

    async fn try_check(
        &self,
        checker: &mut Checker,
        config: &Config,
        archive: &Archive,
        view: &View,
    ) -> Result<v1::ArchiveCheck, ArchiveError> {
        let groups: BTreeSet<u64> = view.placed().map(|shard| shard.id.0).collect();
        let findings = checker.monitor.check(&groups, clock::now().0, config.check_interval()).await?;
        let key = |key: v1::DataKey| v1::ArchiveKey {
            id: key_id(&key.kek),
            since_ms: key.made_ms,
            is_missing: !self.node.keys.can_unwrap(&key),
        };
        let keys = needed_keys(archive).await?.into_iter().map(key).collect();
        let damage = (!findings.faults.is_empty()).then(|| {
            let faults = first_of(findings.faults.iter().map(ToString::to_string).collect(), "; ");
            format!("{faults}; the nodes repair the archive, but `banyan ctl verify` shows a gap")
        });
        let stalled = checker.stalled(&groups, &findings, PATIENCE_MIN.max(config.interval * 12));
        let stalled = (!stalled.is_empty()).then(|| {
            let groups = first_of(stalled, ", ");
            format!("the archive receives nothing from {groups}; unless new snapshots are being uploaded, check that every node \
                 can write to the same store")
        });
        Ok(v1::ArchiveCheck {
            archive: archive.place().to_string(),
            checked_ms: 0,
            until_ms: findings.until_ms.unwrap_or_default(),
            problems: damage.into_iter().chain(stalled).collect(),
            keys,
            broken: checker.repairs(&findings, config.check_interval() * CHECKS_PER_REPAIR),
            fault_ms: findings.fault_ms.unwrap_or_default(),
        })
    }
}

impl Checker {
    /// Describes the groups that have made no progress for a while. It uses no clock, which may jump.
    fn stalled(&mut self, groups: &BTreeSet<u64>, findings: &Findings, patience: Duration) -> Vec<String> {
        let progress = |group: &u64| {
            let shipped_ms = findings.shipped_ms.get(group).copied();
            let unchanged = self.progress.get(group).filter(|(known, _)| *known == shipped_ms);
            (*group, unchanged.copied().unwrap_or((shipped_ms, Instant::now())))
        };
        self.progress = groups.iter().map(progress).collect();
        let stalled = self.progress.iter().filter(|(_, (_, since))| since.elapsed() > patience);
        let describe = |(group, (shipped_ms, _)): (&u64, &(Option<i64>, Instant))| {
            let name =
                if *group == KEYS_GROUP { "the key group".to_owned() } else { format!("shard {group}") };
            shipped_ms.map_or(name.clone(), |time| format!("{name} since {}", Timestamp(time)))
        };
        stalled.map(describe).collect()
    }

    /// Returns the snapshots to replace. Those that an earlier repair has produced have to wait.
    fn repairs(&mut self, findings: &Findings, pause: Duration) -> Vec<v1::BrokenChain> {
        if !findings.broken.is_empty() && self.repaired.is_none_or(|(at, _)| at.elapsed() > pause) {
            self.repaired = Some((Instant::now(), clock::now().0));
        }
        let due = findings
            .broken
            .iter()
            .filter(|(_, taken_ms)| self.repaired.is_some_and(|(_, ms)| **taken_ms <= ms));
        due.map(|(group, taken_ms)| v1::BrokenChain { group: *group, taken_ms: *taken_ms }).collect()
    }
}

/// Joins the first few items, and counts the others.
fn first_of(mut items: Vec<String>, separator: &str) -> String {
    let others = items.split_off(items.len().min(NAMED_MAX)).len();
    items.extend((others > 0).then(|| format!("and {others} more")));
    items.join(separator)
}
