//! The removal of an scl deletes everything that its SCL has stored here, even if the SCL has only deregistered or missed
//! a refresh. The leader therefore logs and audits each removal with what it deleted (docs/standard/procedures.md 2.4).

use super::audit::Companion;
use crate::subtree::{
    ShardError, ShardHandle,
    state::view::{View, ViewError},
};
use banyan_model::{
    Command, Entity, Operation, Path, RequestId, ResourceType, Scl, StatusCode, TreeView,
    key::{Key, Range},
    primitive::Conditions,
    record::{Record, Resource},
    represent,
    tree::Tree,
};
use banyan_proto::convert;
use bytes::Bytes;
use futures_util::future::try_join_all;
use std::{fmt, ops::ControlFlow};

/// The number of expiry index entries that are checked in one step.
const DUE_MAX: usize = 1_024;

/// The number of expired scls that are removed in one step. After a network outage, a whole fleet expires together.
const REMOVALS_MAX: usize = 16;

/// The number of containers that are counted. No entry is applied meanwhile.
const COUNTED_MAX: u64 = 4_096;

/// A removal that is about to be proposed.
#[derive(Default)]
pub(super) struct SclRemoval {
    pub(super) path: Path,
    /// The requestingEntity; `None` if the scl has expired.
    pub(super) entity: Option<String>,
    resources: u64,
    containers: u64,
    instances: u64,
    bytes: u64,
    /// True if the scl has further containers.
    is_partial: bool,
}

impl SclRemoval {
    /// Returns `None` unless the command deletes an scl.
    pub(super) fn of(
        view: &View<'_>,
        scl: &Scl,
        command: &Command,
    ) -> Result<Option<Box<SclRemoval>>, ViewError> {
        let operation = match &command.operation {
            Operation::NamingMembers(operation) => operation,
            operation => operation,
        };
        let Operation::Delete { path, .. } = operation else { return Ok(None) };
        if scl_at(&Tree::new(view, scl), path)?.is_none() {
            return Ok(None);
        }
        Ok(Some(Box::new(SclRemoval::count(view, path, Some(command.entity.0.clone()))?)))
    }

    /// Counts the contents of an scl, without reading its instances.
    fn count(view: &View<'_>, path: &Path, entity: Option<String>) -> Result<SclRemoval, ViewError> {
        let mut removal = SclRemoval { path: path.clone(), entity, ..SclRemoval::default() };
        if let Some(Record::Pointer(with_root)) = view.get(&Key::resources(&path.subtree()))? {
            removal.resources = with_root.saturating_sub(1);
        }
        let [_, containers, ..] = Range::subtree(path);
        view.scan(&containers, false, &mut |_, record| {
            if removal.containers == COUNTED_MAX {
                removal.is_partial = true;
                return ControlFlow::Break(());
            }
            if let Record::Instances(state) = record {
                removal.containers += 1;
                removal.instances += state.count;
                removal.bytes += state.bytes;
            }
            ControlFlow::Continue(())
        })?;
        Ok(removal)
    }

    /// Logs the removal if this response confirms it.
    pub(super) fn log(&self, response: &Bytes) {
        if !convert::response_from_bytes(response.clone())
            .is_ok_and(|response| response.status == StatusCode::Ok)
        {
            return;
        }
        let SclRemoval { resources, containers, instances, bytes, .. } = self;
        let scl = self.path.name();
        let by = self.entity.as_deref().unwrap_or("expirationTime");
        if *instances > 0 || self.is_partial {
            let partial = self.is_partial.then_some(true);
            tracing::warn!(
                scl,
                by,
                resources,
                containers,
                instances,
                bytes,
                partial,
                "scl removed with its data"
            );
        } else {
            tracing::info!(scl, by, resources, containers, "scl removed");
        }
    }
}

impl fmt::Display for SclRemoval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SclRemoval { resources, containers, instances, bytes, .. } = self;
        let partial = if self.is_partial { " partial=true" } else { "" };
        write!(
            f,
            "resources={resources} containers={containers} instances={instances} bytes={bytes}{partial}"
        )
    }
}

impl ShardHandle {
    /// Takes one step toward removing what has expired. `Expire` would delete an scl without a record, so it is proposed
    /// only once no scl is due at its timestamp. `checked` is the key up to which the expiry index has no scl.
    pub(in crate::subtree) async fn expire(&self, checked: &mut Option<Vec<u8>>) -> Result<(), ShardError> {
        let shard = &self.inner;
        let at = shard.signals.stamp();
        let mut range = Range::due_until(at);
        if let Some(checked) = checked {
            range.from = [checked.as_slice(), &[0]].concat().min(range.to.clone());
        }
        let mut due = Vec::new();
        let mut last = None;
        let expired = shard.read(|view| {
            view.scan(&range, false, &mut |key, record| {
                if let Record::Due { path } = record {
                    due.push((Key::due_time(key), path));
                    last = Some(key.to_vec());
                }
                if due.len() < DUE_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            let mut expired = Vec::new();
            for (time, path) in &due {
                if expired.len() == REMOVALS_MAX {
                    break;
                }
                if let Some(scl) = scl_at(&Tree::new(view, &shard.scl), path)?
                    && scl.representation.datetime("expirationTime") == *time
                {
                    expired.push((SclRemoval::count(view, path, None)?, represent::etag(&scl)));
                }
            }
            Ok(expired)
        })?;
        let command = |operation| Command {
            id: RequestId::default(),
            at,
            entity: Entity(shard.scl.base.clone()),
            operation: shard.with_members_named(operation),
            hops: 0,
            trace: None,
        };
        if expired.is_empty() {
            *checked = last.or(checked.take());
            if due.len() < DUE_MAX {
                self.propose(convert::command_into_bytes(command(Operation::Expire))).await?;
            }
            return Ok(());
        }
        let removals = expired.into_iter().map(|(removal, etag)| async move {
            // A refresh may be ahead in the log.
            let conditions = Conditions { if_match: vec![etag], ..Conditions::default() };
            let command = command(Operation::Delete { path: removal.path.clone(), conditions });
            let entry = match Companion::without_actor(shard) {
                Some(companion) => companion.entry(shard, command, Some(&removal)),
                None => convert::command_into_bytes(command),
            };
            self.propose(entry).await.map(|response| removal.log(&response))
        });
        try_join_all(removals).await.map(drop)
    }
}

fn scl_at(tree: &Tree<'_, View<'_>>, path: &Path) -> Result<Option<Resource>, ViewError> {
    if !matches!(path.segments(), [collection, _] if collection == "scls") {
        return Ok(None);
    }
    Ok(tree.resource(path)?.filter(|found| found.representation.resource_type == ResourceType::Scl))
}
