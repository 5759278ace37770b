//! The cluster's mode and the state of its archive, as edges and operators see them (docs/decisions/0133 and 0134).

use crate::{Client, cluster::number};
use banyan_model::Timestamp;
use banyan_proto::v1::{self, ClusterMode};
use serde::Serialize;

/// Where the cluster's data comes from, and whether it can change.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The ID of the cluster; 0 until the client has a map.
    pub cluster: u64,
    /// The mode.
    pub mode: ClusterMode,
    /// The backup from which the cluster has started.
    pub restored: Option<v1::Restored>,
}

/// Returns the history according to the client's newest map.
pub fn history(client: &Client) -> History {
    client.state().history.read().clone()
}

/// Returns true if the client's cluster rejects writes.
pub fn is_read_only(client: &Client) -> bool {
    read_only_reason(client.state().history.read().mode).is_some()
}

/// Returns true if another cluster has replaced the client's.
pub fn is_fenced(client: &Client) -> bool {
    client.state().history.read().mode == ClusterMode::Fenced
}

/// Returns the reason for rejecting writes in a mode; `None` if they are accepted.
pub fn read_only_reason(mode: ClusterMode) -> Option<&'static str> {
    match mode {
        ClusterMode::Active | ClusterMode::Fencing => None,
        ClusterMode::Restored => Some("the cluster is a read-only copy until it is promoted"),
        ClusterMode::Demoted => Some("the cluster is read-only for a move to another cluster"),
        ClusterMode::Fenced => Some("the cluster is read-only because another cluster has replaced it"),
    }
}

/// What `banyan ctl status` and the console show about disaster recovery.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FailoverStatus {
    /// `active`, `restored`, `demoted` or `fenced`.
    pub mode: &'static str,
    /// Absent without a continuous backup.
    pub backup: Option<BackupStatus>,
    /// Everything that needs attention, with the remedy.
    #[serde(rename = "recovery_problems")]
    pub problems: Vec<String>,
}

/// The result of reading the archive back.
#[derive(Clone, Debug, Serialize)]
pub struct BackupStatus {
    /// The location.
    pub archive: String,
    /// The latest time that is known to be restorable.
    pub restorable_until: Option<String>,
    /// The time of the check; absent before the first one.
    pub checked: Option<String>,
    /// The key-encryption keys that the restorable times need, the oldest first.
    pub keys: Vec<NeededKey>,
}

/// A key-encryption key that restores need.
#[derive(Clone, Debug, Serialize)]
pub struct NeededKey {
    /// Its ID.
    pub id: String,
    /// The first time that needs it.
    pub since: String,
    /// True if the nodes do not have it.
    pub missing: bool,
}

impl FailoverStatus {
    /// Combines the metadata with the newest check that any node has.
    pub fn of(state: Option<&v1::DirectoryState>, statuses: &[v1::NodeStatus]) -> FailoverStatus {
        let (mode, problem) = match state.map(v1::DirectoryState::mode).unwrap_or_default() {
            ClusterMode::Active => ("active", None),
            ClusterMode::Fencing => {
                let old =
                    state.and_then(|state| state.restored.as_ref()).map_or(0, |restored| restored.cluster);
                (
                    "active",
                    Some(format!(
                        "cluster {} is not fenced, because its archive is unreachable; keep it stopped",
                        number(old)
                    )),
                )
            }
            ClusterMode::Restored => (
                "restored",
                Some(
                    "the cluster is a read-only copy; unless this is a rehearsal, run `banyan ctl promote`"
                        .to_owned(),
                ),
            ),
            ClusterMode::Demoted => (
                "demoted",
                Some("the cluster is read-only for a move; `banyan ctl promote` cancels the move".to_owned()),
            ),
            ClusterMode::Fenced => (
                "fenced",
                Some(
                    "another cluster has replaced this one, which is permanently read-only; stop it"
                        .to_owned(),
                ),
            ),
        };
        let checks = statuses.iter().filter_map(|status| status.archive.as_ref());
        let check = checks.max_by_key(|check| (check.checked_ms, check.problems.len()));
        let mut problems = Vec::from_iter(problem);
        if let Some(check) = check {
            problems.extend(check.problems.iter().map(|problem| format!("backup: {problem}")));
            let ends = check.keys.iter().skip(1).map(|next| time(next.since_ms)).chain([None]);
            problems
                .extend(check.keys.iter().zip(ends).filter(|(key, _)| key.is_missing).map(|(key, end)| {
                let times = end.map_or("the latest time".to_owned(), |end| format!("a time before {end}"));
                format!(
                    "backup: a restore to {times} needs the key-encryption key {}; add it to `keys.kek_old`",
                    key.id
                )
            }));
        }
        FailoverStatus { mode, backup: check.map(BackupStatus::of), problems }
    }
}

impl BackupStatus {
    fn of(check: &v1::ArchiveCheck) -> BackupStatus {
        let key = |key: &v1::ArchiveKey| NeededKey {
            id: key.id.clone(),
            since: Timestamp(key.since_ms).to_string(),
            missing: key.is_missing,
        };
        BackupStatus {
            archive: check.archive.clone(),
            restorable_until: time(check.until_ms),
            checked: time(check.checked_ms),
            keys: check.keys.iter().map(key).collect(),
        }
    }
}

fn time(ms: i64) -> Option<String> {
    (ms != 0).then(|| Timestamp(ms).to_string())
}
