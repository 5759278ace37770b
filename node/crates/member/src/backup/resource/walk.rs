//! Compares an earlier state of a resource with the running shard, and packs what is missing into log entries.

use super::{ResourceError, failed};
use crate::{
    clock,
    subtree::{RebuiltShard, ShardHandle},
};
use banyan_model::{
    Path, ResourceType, Timestamp, TreeView, Value,
    key::Range,
    record::{Record, Resource},
    restored::ResourceCopy,
    tables::Category,
};
use banyan_proto::{convert::record_to_bytes, v1};
use prost::Message;
use std::ops::ControlFlow;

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
    /// Containers with the sequence below which their instances are missing. They follow all resources, so that clients can
    /// resume early.
    containers: Vec<(Path, u64)>,
    pub(super) report: v1::RestoreReport,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        earlier: &'a RebuiltShard,
        running: Option<&'a ShardHandle>,
        root: Resource,
    ) -> Walk<'a> {
        Walk { earlier, running, resources: vec![root], containers: Vec::new(), report: Default::default() }
    }

    /// Returns the next entry; `None` if nothing else is missing.
    pub(super) async fn next_entry(&mut self) -> Result<Option<v1::RestoreEntry>, ResourceError> {
        tokio::task::yield_now().await;
        let mut entry = v1::RestoreEntry::default();
        let mut bytes = 0;
        while bytes < ENTRY_BYTES {
            if let Some(resource) = self.resources.pop() {
                let missing = self.visit(resource).await?;
                bytes += missing.as_ref().map_or(0, Message::encoded_len);
                entry.resources.extend(missing);
            } else if let Some((container, below)) = self.containers.pop() {
                let page = self.page(container, below, ENTRY_BYTES - bytes)?;
                bytes += page.encoded_len();
                entry.instances.push(page);
            } else {
                break;
            }
        }
        Ok((bytes > 0).then_some(entry))
    }

    async fn visit(&mut self, resource: Resource) -> Result<Option<v1::RestoredResource>, ResourceError> {
        let path = resource.path.clone();
        if is_transient(&resource) {
            self.report.skipped += 1;
            return Ok(None);
        }
        let mut copy = self.earlier.read(|tree| ResourceCopy::read(tree, resource)).map_err(failed)?;
        if let Some(running) = self.running {
            running.group().wake().await;
            if let Some(existing) = running.resource(&path)? {
                if !copy.is_of(&existing) {
                    return Err(ResourceError::Rejected(format!(
                        "{} was created again since; save its new data, then delete it or use --replace",
                        running.scl().address(&path)
                    )));
                }
                self.report.kept += 1;
                self.containers.extend(running.restore_progress(&path)?.map(|below| (path, below)));
                return self.descend(&copy).map(|()| None);
            }
        }
        let now = clock::now();
        let representation = &mut copy.resource.representation;
        if representation.datetime("expirationTime").is_some_and(|at| at <= now) {
            let of = representation.resource_type;
            if !of.is_container() && !matches!(of, ResourceType::Application | ResourceType::Scl) {
                self.report.skipped += 1;
                return Ok(None);
            }
            representation.set("expirationTime", Value::Datetime(Timestamp(now.0 + EXTENSION_MS)));
            self.report.extended += 1;
        }
        self.report.resources += 1;
        self.containers
            .extend(copy.instances().filter(|state| state.count > 1).map(|state| (path, state.latest)));
        self.descend(&copy)?;
        let (records, retained) = copy.into_records();
        records.iter().for_each(|record| self.count(record));
        Ok(Some(v1::RestoredResource {
            records: records.iter().map(record_to_bytes).collect(),
            retained: retained.as_ref().map(record_to_bytes).unwrap_or_default(),
        }))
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

    fn page(
        &mut self,
        container: Path,
        below: u64,
        bytes_max: usize,
    ) -> Result<v1::RestoredInstances, ResourceError> {
        let mut page = v1::RestoredInstances {
            container: Some((&container).into()),
            instances: Vec::new(),
            is_last: true,
        };
        let mut bytes = 0;
        let earlier = self.earlier;
        let mut visit = |_: &[u8], record: Record| match &record {
            Record::Instance(instance) if bytes >= bytes_max => {
                page.is_last = false;
                self.containers.push((container.clone(), instance.sequence + 1));
                ControlFlow::Break(())
            }
            _ => {
                self.count(&record);
                let encoded = record_to_bytes(&record);
                bytes += encoded.len();
                page.instances.push(encoded);
                ControlFlow::Continue(())
            }
        };
        earlier
            .read(|tree| tree.view.scan(&Range::instances(&container, 0, below), true, &mut visit))
            .map_err(failed)?;
        Ok(page)
    }

    fn count(&mut self, record: &Record) {
        if let Record::Instance(instance) = record {
            self.report.instances += 1;
            self.report.content_bytes += instance.content_size;
        }
    }
}

/// Returns true for MQTT sessions, whose connections and positions are gone, and for commands that may have run since.
fn is_transient(resource: &Resource) -> bool {
    let representation = &resource.representation;
    resource.path.segments().iter().any(|segment| segment == banyan_broker::records::SESSIONS)
        || representation.resource_type == ResourceType::ExecInstance
            && representation.text("execStatus") != Some("FINISHED")
}
