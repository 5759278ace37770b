//! `banyan ctl backup`: copies the state of every shard and the key group into a directory or an object store while the
//! cluster is online.
//!
//! Each group's leader copies the group at its own log index. Each shard's copy is consistent, and the copies differ in
//! age by up to the duration of the backup. Nodes copy in parallel, each one group at a time. The backup contains every
//! write that was acknowledged before it started. The metadata group is not copied: the manifest has the metadata that
//! a new cluster needs.

use crate::{CtlError, NodeArguments, TIMEOUT, members::Members, output::Output, progress::Progress, table};
use banyan_backup::{About, Draft, Part, Place, Settings, Slots};
use banyan_model::Timestamp;
use banyan_program::{clock, output::note};
use banyan_proto::v1::{
    BackupRecord, CopyRequest, CopyStart, DirectoryState, admin_client::AdminClient,
    backup_client::BackupClient, copy_piece::Kind,
};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    future::ready,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tonic::{Code, Status, Streaming, transport::Channel};

/// How long a group may have no leader, or a leader that is busy with another copy, before the backup fails.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before querying the members for the leader again.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of nodes that copy concurrently.
const COPIES_MAX: usize = 16;
/// Maximum number of retries of an interrupted copy.
const TRIES: u32 = 3;

/// Creates a backup.
pub(crate) async fn run(place: Place, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let mut draft = Draft::begin(place).await?;
    let start = now();
    let mut members = Members::find(node).await?;
    let directory = members.directory().ok_or_else(|| CtlError::NotFounded(node.node.clone()))?;
    let settings = Settings::from(directory.settings.clone().unwrap_or_default());
    let shards = directory.shards.iter().map(|shard| {
        let slots = Slots { first_slot: shard.first_slot, last_slot: shard.last_slot };
        Job::new(shard.shard, Some(slots), format!("shard-{}.snapshot", shard.shard))
    });
    let keys = directory.keys.iter().map(|keys| Job::new(keys.shard, None, "keys.snapshot".to_owned()));
    let parts = copy_all(shards.chain(keys).collect(), &draft, &mut members, directory.cluster).await?;
    draft.include(parts);
    // The manifest takes each shard's slots from the shard map, so the map must not have changed while the files were
    // written.
    members.ask().await;
    let after = members.directory().ok_or_else(|| CtlError::Timeout(node.node.clone()))?;
    if slots(&after) != slots(&directory) || after.cluster != directory.cluster {
        return Err(CtlError::ShardsChanged);
    }
    let about = About::new(directory.cluster, env!("CARGO_PKG_VERSION"), start, settings);
    let manifest = draft.finish(about, now()).await?;
    record(&members, start).await;
    output.print(&manifest, || table::backup(&manifest))
}

/// Reports a completed backup to the members, whose metrics have its time. One member is enough for the alert.
async fn record(members: &Members<'_>, start: Timestamp) {
    let requests = members.answers.iter().filter_map(|status| status.node.as_ref()).map(|member| async {
        let record = BackupRecord { begun_ms: start.0 };
        let request = async |channel| BackupClient::new(channel).record_backup(record).await;
        members.at(&member.address).call_with_timeout(TIMEOUT, request).await
    });
    if let Some([error, ..]) =
        join_all(requests).await.into_iter().map(Result::err).collect::<Option<Vec<_>>>().as_deref()
    {
        note(format_args!("the backup is complete, but no member's metrics show it: {error}"));
    }
}

fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}

fn slots(directory: &DirectoryState) -> Vec<(u64, u64, u64)> {
    directory.shards.iter().map(|shard| (shard.shard, shard.first_slot, shard.last_slot)).collect()
}

/// A group to copy.
struct Job {
    group: u64,
    slots: Option<Slots>,
    file: String,
    /// Time since which no member has been able to copy the group.
    refused_since: Option<Instant>,
    copies_broken: u32,
}

impl Job {
    fn new(group: u64, slots: Option<Slots>, file: String) -> Job {
        Job { group, slots, file, refused_since: None, copies_broken: 0 }
    }

    /// Records a failed attempt.
    ///
    /// # Errors
    /// The error is permanent, or the retries are exhausted.
    fn failed(&mut self, error: CtlError) -> Result<(), CtlError> {
        if is_transient(&error) {
            let since = *self.refused_since.get_or_insert_with(Instant::now);
            return if since.elapsed() > LEADER_TIMEOUT { Err(error) } else { Ok(()) };
        }
        if !matches!(error, CtlError::Broken { .. }) || self.copies_broken >= TRIES {
            return Err(error);
        }
        note(format_args!("{error}; retrying"));
        self.refused_since = None;
        self.copies_broken += 1;
        Ok(())
    }
}

/// Jobs that have not started.
#[derive(Default)]
struct Queues {
    /// Jobs by leader address; no queue is empty.
    by_leader: BTreeMap<String, VecDeque<Job>>,
    leaderless: Vec<Job>,
}

impl Queues {
    fn new(jobs: impl IntoIterator<Item = Job>, leaders: &HashMap<u64, &str>) -> Queues {
        let mut queues = Queues::default();
        for job in jobs {
            match leaders.get(&job.group) {
                Some(leader) => queues.by_leader.entry((*leader).to_owned()).or_default().push_back(job),
                None => queues.leaderless.push(job),
            }
        }
        queues
    }

    fn is_empty(&self) -> bool {
        self.by_leader.is_empty() && self.leaderless.is_empty()
    }

    /// Takes a job from the idle node with the longest queue, so that all nodes finish at about the same time.
    fn take(&mut self, busy: &BTreeSet<String>) -> Option<(String, Job)> {
        let free = self.by_leader.iter_mut().filter(|(leader, _)| !busy.contains(*leader));
        let (leader, queue) = free.max_by_key(|(_, queue)| queue.len())?;
        let leader = leader.clone();
        let job = queue.pop_front()?;
        if queue.is_empty() {
            self.by_leader.remove(&leader);
        }
        Some((leader, job))
    }

    fn into_jobs(self) -> impl Iterator<Item = Job> {
        self.by_leader.into_values().flatten().chain(self.leaderless)
    }
}

/// Copies groups from their leaders into files, one group per node at a time, because a node serves only one copy at a
/// time. Returns the parts in job order.
async fn copy_all(
    jobs: Vec<Job>,
    draft: &Draft,
    members: &mut Members<'_>,
    cluster: u64,
) -> Result<Vec<Part>, CtlError> {
    let order: HashMap<u64, usize> = jobs.iter().enumerate().map(|(at, job)| (job.group, at)).collect();
    let progress = RefCell::new(Progress::of_bytes(format!("copying {} groups", jobs.len()), 0));
    let (stop, stopped) = watch::channel(false);
    let mut waiting = Queues::new(jobs, &members.leaders());
    let mut parts = Vec::new();
    let mut busy = BTreeSet::new();
    let mut copies = FuturesUnordered::new();
    while !waiting.is_empty() || !copies.is_empty() {
        while copies.len() < COPIES_MAX
            && let Some((address, job)) = waiting.take(&busy)
        {
            let leader = members.at(&address);
            busy.insert(address);
            copies.push(async {
                let outcome = copy(&leader, &job, draft, &progress, cluster, stopped.clone()).await;
                (leader, job, outcome)
            });
        }
        let Some((leader, mut job, outcome)) = copies.next().await else {
            // All remaining groups are leaderless.
            waiting.leaderless.iter_mut().try_for_each(|job| job.failed(CtlError::NoLeader(job.group)))?;
            sleep(PAUSE).await;
            members.ask().await;
            waiting = Queues::new(waiting.into_jobs(), &members.leaders());
            continue;
        };
        busy.remove(&leader.node);
        match outcome {
            Ok(part) => parts.push(part),
            Err(error) => {
                if let Err(error) = job.failed(error) {
                    // Stop the other copies and wait for them, so that they discard their partial files.
                    stop.send_replace(true);
                    copies.for_each(|_| ready(())).await;
                    return Err(error);
                }
                sleep(PAUSE).await;
                members.ask().await;
                waiting = Queues::new(waiting.into_jobs().chain([job]), &members.leaders());
            }
        }
    }
    parts.sort_by_key(|part| order.get(&part.group).copied());
    Ok(parts)
}

/// Returns true if a retry may succeed, because the leader may have changed or become idle.
fn is_transient(error: &CtlError) -> bool {
    match error {
        CtlError::NoLeader(_) | CtlError::Transport { .. } | CtlError::Unanswered { .. } => true,
        CtlError::Refused { status, .. } => {
            matches!(status.code(), Code::FailedPrecondition | Code::Unavailable)
        }
        _ => false,
    }
}

/// Copies a group from a node.
async fn copy(
    from: &NodeArguments,
    job: &Job,
    draft: &Draft,
    progress: &RefCell<Progress>,
    cluster: u64,
    mut stopped: watch::Receiver<bool>,
) -> Result<Part, CtlError> {
    let &Job { group, slots, ref file, .. } = job;
    // No timeout: a large shard takes minutes to snapshot before its first byte arrives. Connection keepalives detect a
    // lost node.
    let mut admin = AdminClient::new(from.connect().await?);
    let mut pieces = asked(&mut admin, group).await.map_err(|status| from.refused(status))?;
    let broken_copy = |why: &str| CtlError::Broken { group, node: from.node.clone(), why: why.to_owned() };
    let first = pieces.message().await.map_err(|status| broken_copy(status.message()))?;
    let start = match first.ok_or_else(|| broken_copy("the response was empty"))?.kind {
        Some(Kind::Start(start)) => start,
        _ => return Err(from.unexpected()),
    };
    if start.cluster != cluster {
        return Err(CtlError::ShardsChanged);
    }
    let mut out = draft.file(file, start.bytes).await?;
    progress.borrow_mut().extend(start.bytes);
    let filled = async {
        while let Some(piece) = pieces.message().await.map_err(|status| broken_copy(status.message()))? {
            let Some(Kind::Data(data)) = piece.kind else { return Err(from.unexpected()) };
            progress.borrow_mut().advance(data.len() as u64);
            out.write(data).await?;
        }
        let part = out.written();
        if (part.bytes, part.crc32()) == (start.bytes, start.crc32) {
            Ok(())
        } else {
            Err(broken_copy(&format!(
                "size or checksum mismatch after {} of {} bytes",
                part.bytes, start.bytes
            )))
        }
    };
    let filled = tokio::select! {
        filled = filled => filled,
        _ = stopped.wait_for(|stopped| *stopped) => Err(broken_copy("canceled because another copy failed")),
    };
    if let Err(error) = filled {
        out.give_up().await;
        return Err(error);
    }
    let CopyStart { term, index, .. } = start;
    let part = Part { group, slots, term, index, file: file.clone(), bytes: 0, sha256: String::new() };
    Ok(out.complete(part).await?)
}

async fn asked(
    admin: &mut AdminClient<Channel>,
    group: u64,
) -> Result<Streaming<banyan_proto::v1::CopyPiece>, Status> {
    Ok(admin.copy(CopyRequest { group, own_replica: false }).await?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test would take hours if every waiting job were scanned after each copy.
    #[test]
    fn nodes_copy_in_parallel_and_one_group_at_a_time() {
        let nodes = ["a:7000", "b:7000", "c:7000"];
        let leaders: HashMap<u64, &str> = (1..=99_999).zip(nodes.into_iter().cycle()).collect();
        let jobs = (1..=100_000).map(|group| Job::new(group, None, String::new()));
        let mut queues = Queues::new(jobs, &leaders);
        let mut copied = BTreeSet::new();
        for _ in 0..33_333 {
            let mut busy = BTreeSet::new();
            while let Some((leader, job)) = queues.take(&busy) {
                assert_eq!(leader, leaders[&job.group]);
                assert!(busy.insert(leader) && copied.insert(job.group));
            }
            assert_eq!(busy.len(), nodes.len());
        }
        assert!(!queues.is_empty(), "a group without a leader still waits");
        assert_eq!(queues.into_jobs().map(|job| job.group).collect::<Vec<_>>(), [100_000]);
    }
}
