//! Compares an earlier state of a resource with the running shard, and packs what is missing into log entries.

use super::{
    ResourceError, failed,
    merge::{Merge, has_evicted, older_instances},
};
use crate::{
    clock,
    subtree::{RebuiltShard, ShardHandle},
};
use banyan_model::{
    Path, ResourceType, Timestamp, Value,
    internal::merging::{LIMITS, Room, amended, may_merge},
    record::{Instance, InstancesState, Record, Resource},
    restored::ResourceCopy,
    tables::Category,
};
use banyan_proto::{convert::record_to_bytes, release::LaterFeature, v1};
use prost::Message;

/// Size of a log entry, which delays the other writes of its shard for a few milliseconds.
const ENTRY_BYTES: usize = 128 << 10;
/// The lifetime of an application, SCL or container that has expired since, so that its owner can renew it.
const EXTENSION_MS: i64 = 86_400_000;

pub(super) struct Walk<'a> {
    earlier: &'a RebuiltShard,
    /// `None` if the running shard counts as empty.
    running: Option<&'a ShardHandle>,
    /// Resources that are still to be visited; the last one is next.
    resources: Vec<Resource>,
    /// The instances follow all resources, so that clients can resume early.
    refills: Vec<Refill>,
    merges: Vec<Merge>,
    pub(super) report: v1::RestoreReport,
}

/// A container that was missing, and is filled from its newest instance to the oldest.
struct Refill {
    container: Path,
    /// The sequence below which instances are missing, and their number.
    below: u64,
    left: u64,
    room: Room,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        earlier: &'a RebuiltShard,
        running: Option<&'a ShardHandle>,
        root: Resource,
    ) -> Walk<'a> {
        Walk {
            earlier,
            running,
            resources: vec![root],
            refills: Vec::new(),
            merges: Vec::new(),
            report: Default::default(),
        }
    }

    /// Returns the next entry; `None` if nothing else is missing.
    pub(super) async fn next_entry(&mut self) -> Result<Option<v1::RestoreEntry>, ResourceError> {
        tokio::task::yield_now().await;
        let mut entry = v1::RestoreEntry::default();
        let mut bytes = 0;
        while bytes < ENTRY_BYTES {
            if let Some(resource) = self.resources.pop() {
                bytes += self.visit(resource, &mut entry).await?;
            } else if let Some(refill) = self.refills.pop() {
                let page = self.page(refill, ENTRY_BYTES - bytes)?;
                bytes += page.encoded_len();
                entry.instances.push(page);
            } else {
                break;
            }
        }
        if bytes > 0 {
            return Ok(Some(entry));
        }
        // A merge compares with the running shard, so each of its entries must be applied before the next one is made.
        while let Some((merge, running)) = self.merges.last_mut().zip(self.running) {
            running.group().wake().await;
            let entry = merge.next_entry((self.earlier, running), ENTRY_BYTES, &mut self.report)?;
            self.merges.pop_if(|merge| merge.is_done());
            if entry.is_some() {
                return Ok(entry);
            }
            tokio::task::yield_now().await;
        }
        Ok(None)
    }

    /// Adds what a resource lacks to an entry, and returns its size.
    async fn visit(
        &mut self,
        resource: Resource,
        entry: &mut v1::RestoreEntry,
    ) -> Result<usize, ResourceError> {
        let path = resource.path.clone();
        if is_transient(&resource) {
            self.report.skipped += 1;
            return Ok(0);
        }
        let mut copy = self.earlier.read(|tree| ResourceCopy::read(tree, resource)).map_err(failed)?;
        if let Some(running) = self.running {
            running.group().wake().await;
            if let Some(existing) = running.resource(&path)? {
                self.descend(&copy)?;
                return self.compare(running, copy, &existing, entry);
            }
        }
        let now = clock::now();
        let representation = &mut copy.resource.representation;
        if representation.datetime("expirationTime").is_some_and(|at| at <= now) {
            let of = representation.resource_type;
            if !of.is_container() && !matches!(of, ResourceType::Application | ResourceType::Scl) {
                self.report.skipped += 1;
                return Ok(0);
            }
            representation.set("expirationTime", Value::Datetime(Timestamp(now.0 + EXTENSION_MS)));
            self.report.extended += 1;
        }
        self.report.resources += 1;
        self.descend(&copy)?;
        let mut room = Room::new(&copy.resource.representation, InstancesState::default(), now);
        let older = copy.instances().map(|state| (state.latest, state.count.saturating_sub(1)));
        let (records, retained) = copy.into_records();
        for record in &records {
            match record {
                Record::Instance(newest) if room.take(newest) => self.count(newest),
                Record::Instance(_) => self.report.above_limits += 1,
                _ => {}
            }
        }
        if let Some((below, left @ 1..)) = older {
            self.refills.push(Refill { container: path, below, left, room });
        }
        let missing = v1::RestoredResource {
            records: records.iter().map(record_to_bytes).collect(),
            retained: retained.as_ref().map(record_to_bytes).unwrap_or_default(),
        };
        let bytes = missing.encoded_len();
        entry.resources.push(missing);
        Ok(bytes)
    }

    /// Like [`Walk::visit`], for a resource that exists.
    fn compare(
        &mut self,
        running: &ShardHandle,
        copy: ResourceCopy,
        existing: &Resource,
        entry: &mut v1::RestoreEntry,
    ) -> Result<usize, ResourceError> {
        let path = &existing.path;
        let can_merge = running.group().uses_later(LaterFeature::MergingRestore);
        let is_same = copy.is_of(existing);
        let is_allowed = is_same || (can_merge && may_merge(running.scl(), &copy.resource, existing));
        if !is_allowed {
            let by = if can_merge { format!(" by {}", existing.creator) } else { String::new() };
            return Err(ResourceError::Rejected(format!(
                "{} was created again since{by}; save its new data, then delete it or use --replace",
                running.scl().address(path)
            )));
        }
        *(if is_same { &mut self.report.kept } else { &mut self.report.merged }) += 1;
        let now = clock::now();
        if let Some(below) = running.restore_progress(path)?.filter(|_| is_same) {
            // An interrupted restore continues. The shard applies the limits.
            let room = Room::new(&existing.representation, InstancesState::default(), now);
            let left = count_below(self.earlier, path, below)?;
            self.refills.push(Refill { container: path.clone(), below, left, room });
            return Ok(0);
        }
        if !can_merge {
            return Ok(0);
        }
        let mut attributes = amended(&copy.resource, existing, now);
        if is_same && attributes != existing.representation && !has_evicted((self.earlier, running), path)? {
            attributes = existing.representation.clone();
        }
        let is_amended = attributes != existing.representation;
        let has_new_limit = |name: &&str| attributes.get(name) != existing.representation.get(name);
        self.report.raised_limits += u64::from(LIMITS.iter().any(has_new_limit));
        if let Some(state) = copy.instances().filter(|state| state.count > 0) {
            self.merges.push(Merge::new(path.clone(), attributes, state.next));
        }
        let mut bytes = 0;
        if is_amended {
            // The collections of a resource have their own accessRightID.
            let records =
                copy.into_records().0.into_iter().filter(|record| matches!(record, Record::Resource(_)));
            for record in records.map(|record| record_to_bytes(&record)) {
                bytes += record.len();
                entry.amended.push(record);
            }
        }
        Ok(bytes)
    }

    /// Queues the named children. Access rights come first, so that they govern the others from the start, and subscriptions
    /// last, so that they do not report the restore.
    fn descend(&mut self, copy: &ResourceCopy) -> Result<(), ResourceError> {
        let mut children = Vec::new();
        for parent in copy.parents() {
            children.extend(self.earlier.read(|tree| tree.children(parent)).map_err(failed)?);
        }
        children.retain(|child| child.representation.resource_type.def().category != Category::Collection);
        children.sort_by_key(|child| {
            let of = child.representation.resource_type;
            (of == ResourceType::AccessRight, of != ResourceType::Subscription)
        });
        self.resources.extend(children);
        Ok(())
    }

    /// Returns the next older instances of a container that was missing.
    fn page(&mut self, mut refill: Refill, bytes_max: usize) -> Result<v1::RestoredInstances, ResourceError> {
        let older = older_instances(self.earlier, &refill.container, refill.below, bytes_max)?;
        let mut page =
            v1::RestoredInstances { container: Some((&refill.container).into()), ..Default::default() };
        for instance in older {
            if !refill.room.take(&instance) {
                break;
            }
            (refill.below, refill.left) = (instance.sequence, refill.left.saturating_sub(1));
            self.count(&instance);
            page.instances.push(record_to_bytes(&Record::Instance(instance)));
        }
        page.is_last = page.instances.is_empty() || refill.left == 0;
        if page.is_last {
            self.report.above_limits += refill.left;
        } else {
            self.refills.push(refill);
        }
        Ok(page)
    }

    fn count(&mut self, instance: &Instance) {
        self.report.instances += 1;
        self.report.content_bytes += instance.content_size;
    }
}

/// Returns the number of a container's instances below a sequence.
fn count_below(earlier: &RebuiltShard, container: &Path, mut below: u64) -> Result<u64, ResourceError> {
    let mut count = 0;
    loop {
        let page = older_instances(earlier, container, below, ENTRY_BYTES)?;
        let Some(oldest) = page.last() else { return Ok(count) };
        (count, below) = (count + page.len() as u64, oldest.sequence);
    }
}

/// Returns true for MQTT sessions, whose connections and positions are gone, and for commands that may have run since.
fn is_transient(resource: &Resource) -> bool {
    let representation = &resource.representation;
    resource.path.segments().iter().any(|segment| segment == banyan_broker::records::SESSIONS)
        || representation.resource_type == ResourceType::ExecInstance
            && representation.text("execStatus") != Some("FINISHED")
}
