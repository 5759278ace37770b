//! Restores a resource with everything below it into the running cluster (docs/decisions/0101).
//!
//! The leader of the resource's shard rebuilds the earlier shard in a scratch store. It then walks the resource twice: first
//! to count and to find conflicts, and then to propose what the running shard lacks. The record of a deleted device follows.

mod device;
mod merge;
mod walk;

use super::{
    Backups, Cause, on_own_thread,
    replay::{apply_log, original_scl},
};
use crate::subtree::{RebuiltShard, ShardError, ShardHandle};
use banyan_backup::{ArchiveError, Place, RestorePoint};
use banyan_model::{
    Body, Operation, Path, ResourceType, ResponsePrimitive, StatusCode, SubtreeRoot, Timestamp, Value,
    onem2m::{address, extra},
    path::Slot,
    placement::{Shard, ShardId},
    record::Resource,
    tables::Category,
};
use banyan_proto::{
    release::{Feature, LaterFeature},
    v1,
};
use banyan_storage::Store;
use prost::Message;
use std::{
    fs, io,
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;
use walk::Walk;

/// Timeout for requests to other shards.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Disk space for rebuilding a shard, relative to its snapshot: the file, and the state.
const SPACE_FACTOR: u64 = 4;
/// The name of the last step.
const WRITING: &str = "writing";

/// Reason why a resource was not, or not completely, restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResourceError {
    /// Repeat the request at the shard's leader.
    #[error("the shard is unavailable")]
    Unavailable(#[from] ShardError),
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    Failed(#[from] Cause),
}

fn failed(error: impl Into<Cause>) -> ResourceError {
    ResourceError::Failed(error.into())
}

fn accepted(response: ResponsePrimitive) -> Result<(), ResourceError> {
    if response.status == StatusCode::Ok { Ok(()) } else { Err(rejected(response)) }
}

fn rejected(response: ResponsePrimitive) -> ResourceError {
    ResourceError::Rejected(format!("{} {}", banyan_codec::status_name(response.status), response.info))
}

/// The entries of a restore can contain the records of every feature up to `restore`.
fn allows_restore(enabled: &[v1::Feature]) -> bool {
    Feature::ALL.iter().all(|feature| *feature == Feature::LinkIndexComplete || feature.is_in(enabled))
        && LaterFeature::ALL.iter().all(|feature| *feature > LaterFeature::Restore || feature.is_in(enabled))
}

/// One request in progress.
struct Job<'a> {
    backups: &'a Backups,
    request: v1::RestoreRequest,
    path: Path,
    shard: ShardHandle,
    progress: watch::Sender<v1::RestoreProgress>,
}

/// A shard as it was at the chosen time.
struct Earlier<'a> {
    shard: RebuiltShard,
    slots: RangeInclusive<u64>,
    point: RestorePoint,
    _scratch: Scratch<'a>,
}

/// Closes and deletes the scratch store when it is dropped.
struct Scratch<'a>(Store, &'a Backups);

impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.close() {
            tracing::debug!(%error, "failed to close the scratch store of a restore");
        }
        self.1.remove_scratch();
    }
}

impl Backups {
    /// Executes a request. Dropping the future stops the restore, and the same request continues it.
    pub(crate) async fn restore_resource(
        self: Arc<Self>,
        request: v1::RestoreRequest,
        actor: v1::Actor,
        progress: watch::Sender<v1::RestoreProgress>,
    ) -> Result<v1::RestoreReport, ResourceError> {
        let path = request.path.clone().map(Path::from).unwrap_or_default();
        if !path.is_sound() || path.subtree() == SubtreeRoot::SclBase {
            let why = "name an application, an SCL, a container, a group or an accessRight, or a resource below one";
            return Err(ResourceError::Rejected(why.to_owned()));
        }
        let shard = self.node.shards.owner(&path).ok_or(ShardError::NotLeader { leader: None })?;
        let group = shard.group();
        group.confirm_leadership().await.map_err(ShardError::from)?;
        if !self
            .node
            .directory
            .views()
            .borrow()
            .as_ref()
            .is_some_and(|view| allows_restore(&view.state.features))
        {
            let why = "the upgrade to release 0.4.0 is not finished; see `banyan ctl feature list`";
            return Err(ResourceError::Rejected(why.to_owned()));
        }
        if !allows_restore(&group.features()) {
            // The shard is about to record the cluster's features.
            return Err(ShardError::NotLeader { leader: None }.into());
        }
        on_own_thread(Box::pin(async move {
            let job = Job { backups: &self, request, path, shard, progress };
            job.report("finding the backup", 0, 0);
            let _permit = self.scratch_permit.acquire().await.map_err(failed)?;
            job.run(actor).await
        }))
        .await
    }

    pub(super) fn remove_scratch(&self) {
        if let Err(error) = fs::remove_dir_all(&self.node.scratch)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "failed to delete the scratch directory of a restore");
        }
    }
}

impl Job<'_> {
    fn report(&self, step: &str, done: u64, total: u64) {
        self.progress.send_replace(v1::RestoreProgress {
            step: step.to_owned(),
            done,
            total,
            report: None,
            is_writing: step == WRITING,
        });
    }

    async fn run(&self, actor: v1::Actor) -> Result<v1::RestoreReport, ResourceError> {
        let mut earlier = self.load(self.request.until_ms.map(Timestamp), self.path.slot()).await?;
        let time = earlier.point.snapshots().manifest().about.begun.clone();
        let audit = v1::AuditRecord {
            actor: Some(actor),
            action: "restore".to_owned(),
            target: self.shard.scl().address(&self.path),
            detail: format!("from {time}"),
            id: rand::random(),
            ..Default::default()
        };
        let mut report = self.copy(&earlier.shard, &time, audit.clone()).await?;
        if let Some(name) = self.deleted_device(Timestamp::parse(&time)).await? {
            // The record of an application is usually in another shard.
            let slot = banyan_registry::device::slot(name);
            if !earlier.slots.contains(&slot.0) {
                let until = earlier.point.until();
                drop(earlier);
                earlier = self.load(until, slot).await?;
            }
            self.restore_device(&earlier.shard, name, audit, &mut report).await?;
        }
        Ok(report)
    }

    /// Rebuilds the shard that had a slot, in the scratch directory.
    async fn load(&self, until: Option<Timestamp>, slot: Slot) -> Result<Earlier<'_>, ResourceError> {
        let point = self.open(until, slot).await?;
        let config = banyan_storage::Config { overlay_bytes_max: 32 << 20, ..Default::default() };
        let scratch = Scratch(Store::open(&self.backups.node.scratch, config).map_err(failed)?, self.backups);
        banyan_storage::internal::enable_compact_records(&scratch.0).map_err(failed)?;
        match self.rebuild(&scratch.0, &point, slot).await {
            Ok((shard, slots)) => Ok(Earlier { shard, slots, point, _scratch: scratch }),
            // The check also reports the times that a damaged archive can still restore.
            Err(error) => Err(point.check().await.map_or_else(failed, |()| error.into())),
        }
    }

    async fn open(&self, until: Option<Timestamp>, slot: Slot) -> Result<RestorePoint, ResourceError> {
        let slot = Some(slot.0);
        let opened = match (self.request.from.as_str(), self.backups.archive()) {
            ("", Some(archive)) => archive.point(until, slot).await,
            ("", None) => {
                Err(ArchiveError::Rejected("`backup.log` is not set; name a backup with --from".to_owned()))
            }
            (from, _) => {
                let place = Place::at(from.as_ref()).map_err(failed)?;
                RestorePoint::open(place, Some(self.backups.node.directory.cluster()), until, slot).await
            }
        };
        let point = opened.map_err(failed)?;
        let settings = &point.snapshots().manifest().about.settings;
        let scl = self.shard.scl();
        if (&settings.scl_id, &settings.scl_base) != (&scl.id, &scl.base) {
            let why = format!("the backup is of another SCL: {} at {}", settings.scl_id, settings.scl_base);
            return Err(ResourceError::Rejected(why));
        }
        Ok(point)
    }

    /// Returns the shard with its slots.
    async fn rebuild(
        &self,
        scratch: &Store,
        point: &RestorePoint,
        slot: Slot,
    ) -> Result<(RebuiltShard, RangeInclusive<u64>), Cause> {
        let node = &self.backups.node;
        let manifest = point.snapshots().manifest();
        let mut shards = manifest.parts.iter().filter_map(|part| Some((part, part.slots?)));
        let (part, slots) = shards
            .find(|(_, slots)| (slots.first_slot..=slots.last_slot).contains(&slot.0))
            .ok_or("the backup lacks the shard of the resource")?;
        let needed = SPACE_FACTOR * part.bytes;
        let check_room = |bytes| -> Result<(), Cause> {
            let why =
                || format!("the node needs {} MiB of free space above its reserve", needed.div_ceil(1 << 20));
            if node.store.room().has(bytes) { Ok(()) } else { Err(why().into()) }
        };
        check_room(needed)?;
        self.report("loading the snapshot", 0, 0);
        let shard =
            Shard::founded(ShardId(part.group), Slot(slots.first_slot), Slot(slots.last_slot), Vec::new());
        let earlier = node.shards.rebuild(scratch, &shard, original_scl(point));
        let replay = earlier.replay(part.index)?;
        replay.install(point.snapshots().fetch_checked(part, &scratch.snapshot_dir()).await?.path())?;
        apply_log(replay, point, part, |done, total| {
            self.report("replaying the log", done, total);
            check_room(part.bytes / SPACE_FACTOR)
        })
        .await?;
        earlier.detach()?;
        Ok((earlier, slots.first_slot..=slots.last_slot))
    }

    async fn copy(
        &self,
        earlier: &RebuiltShard,
        time: &str,
        mut audit: v1::AuditRecord,
    ) -> Result<v1::RestoreReport, ResourceError> {
        let Job { path, shard, request, .. } = self;
        let address = shard.scl().address(path);
        let mut root = match earlier.read(|tree| tree.resource(path)).map_err(failed)? {
            Some(root) if root.representation.resource_type.def().category != Category::Collection => root,
            Some(_) => {
                return Err(ResourceError::Rejected(format!(
                    "{address} is a collection; restore its parent"
                )));
            }
            None => {
                return Err(ResourceError::Rejected(format!(
                    "{address} did not exist at {time}; choose another time"
                )));
            }
        };
        shard.group().wake().await;
        let parent = path.parent().unwrap_or_default();
        if !parent.holds_subtrees() && shard.resource(&parent)?.is_none() {
            return Err(ResourceError::Rejected(format!(
                "the parent of {address} no longer exists; restore the parent"
            )));
        }
        let exists = shard.resource(path)?.is_some();
        let replaced = exists && request.replace;
        let mut count = Walk::new(earlier, (!replaced).then_some(shard), root.clone());
        while count.next_entry().await?.is_some() {}
        if count.report.resources + count.report.kept + count.report.merged == 0 {
            let why = format!(
                "{address} has expired, or is an MQTT session or an unfinished command; create it again"
            );
            return Err(ResourceError::Rejected(why));
        }
        let is_created = !exists || replaced;
        if is_created {
            self.register_link(&root).await?;
        }
        if request.dry_run {
            return Ok(v1::RestoreReport { replaced, ..count.report });
        }
        shard.check_disk_space().map_err(|full| rejected(full.into()))?;
        if replaced {
            accepted(
                shard
                    .operate(Operation::Delete { path: path.clone(), conditions: Default::default() })
                    .await?,
            )?;
        }
        shard.finish_deletions(path).await?;
        if is_created {
            self.reserve_name(&mut root).await?;
        }
        if replaced {
            audit.detail = format!("replaced by the state at {time}");
        }
        let report = self.write(Walk::new(earlier, Some(shard), root), &count.report, audit).await?;
        Ok(v1::RestoreReport { replaced, ..report })
    }

    /// Proposes the entries of a walk, and returns what they have restored.
    async fn write(
        &self,
        mut walk: Walk<'_>,
        expected: &v1::RestoreReport,
        audit: v1::AuditRecord,
    ) -> Result<v1::RestoreReport, ResourceError> {
        let size = |report: &v1::RestoreReport| report.resources + report.instances;
        let mut audit = Some(audit);
        let mut before = (0, 0);
        while let Some(entry) = walk.next_entry().await? {
            self.report(WRITING, size(&walk.report), size(expected));
            let entry = v1::RestoreEntry { renews_names: audit.is_some(), audit: audit.take(), ..entry };
            let report = &mut walk.report;
            if entry.renumbering.is_some() {
                let mut step: v1::Renumbering = self.propose(entry).await?;
                while step.below > Some(0) {
                    step = self
                        .propose(v1::RestoreEntry { renumbering: Some(step), ..Default::default() })
                        .await?;
                }
            } else if entry.merged.is_empty() {
                self.propose::<v1::RestoreReport>(entry).await?;
            } else {
                // Clients may have taken the room since the entry was made.
                let done: v1::RestoreReport = self.propose(entry).await?;
                (report.instances, report.content_bytes) =
                    (before.0 + done.instances, before.1 + done.content_bytes);
                report.above_limits += done.above_limits;
                report.displaced += done.displaced;
            }
            before = (report.instances, report.content_bytes);
        }
        Ok(walk.report)
    }

    /// Applies an entry, and returns the message in its response.
    async fn propose<M: Message + Default>(&self, entry: v1::RestoreEntry) -> Result<M, ResourceError> {
        let response = self.shard.restore(entry).await?;
        match response.body {
            _ if response.status != StatusCode::Ok => Err(rejected(response)),
            Body::Raw { bytes, .. } => M::decode(bytes).map_err(failed),
            _ => Ok(M::default()),
        }
    }

    /// Adds an SCL to the link index, unless another SCL has taken its link.
    async fn register_link(&self, root: &Resource) -> Result<(), ResourceError> {
        let (ResourceType::Scl, Some(link), Some(id)) =
            (root.representation.resource_type, root.representation.text("link"), root.path.name())
        else {
            return Ok(());
        };
        let client = &self.backups.node.client;
        let deadline = (Instant::now() + TIMEOUT).into();
        if let Some(other) =
            client.overlapping(link, deadline).await.map_err(failed)?.iter().find(|other| other.id != id)
        {
            return Err(ResourceError::Rejected(format!(
                "the SCL {} now has the link {link}; delete it first",
                other.id
            )));
        }
        if self.request.dry_run {
            Ok(())
        } else {
            client.enter_link(link, id, deadline).await.map_err(failed)
        }
    }

    /// Reserves the oneM2M name of a child of CSEBase. The token is new, because the old one may still be being released.
    async fn reserve_name(&self, root: &mut Resource) -> Result<(), ResourceError> {
        if root.representation.get(extra::CLAIM).is_none() {
            return Ok(());
        }
        let token: u64 = rand::random();
        root.representation.set(extra::CLAIM, Value::Long(token.cast_signed()));
        let name = address::name(&root.path, &root.representation);
        self.backups
            .node
            .router
            .claim(name, &root.path, token, Instant::now() + TIMEOUT)
            .await
            .map_err(rejected)
    }
}
