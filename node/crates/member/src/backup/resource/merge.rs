//! Finds the instances that a container lacks although it exists (docs/decisions/0135).

use super::{ResourceError, failed};
use crate::{
    clock,
    subtree::{RebuiltShard, ShardHandle, encode_renumbering},
};
use banyan_model::{
    Path, Representation, TreeView,
    internal::merging::{Room, Standing, first_renumbering, standing},
    key::Range,
    record::{Instance, Record},
    tree::Tree,
};
use banyan_proto::{convert::record_to_bytes, v1};
use std::ops::ControlFlow;

/// Number of instances that are compared while the shard applies no entry.
const COMPARED_MAX: usize = 256;

/// The comparison of one container, from its newest instance to the oldest.
pub(super) struct Merge {
    container: Path,
    /// The attributes that the container has once it is amended.
    attributes: Representation,
    /// The sequence below which instances are still to be compared; 0 at the end.
    below: u64,
    /// `None` until the first page.
    room: Option<Room>,
    has_checked_numbers: bool,
}

impl Merge {
    pub(super) fn new(container: Path, attributes: Representation, below: u64) -> Merge {
        Merge { container, attributes, below, room: None, has_checked_numbers: false }
    }

    pub(super) fn is_done(&self) -> bool {
        self.below == 0
    }

    /// Compares the next instances, and counts them in `report`. Returns the entry that inserts the missing ones, or that must
    /// precede it.
    pub(super) fn next_entry(
        &mut self,
        (earlier, running): (&RebuiltShard, &ShardHandle),
        bytes_max: usize,
        report: &mut v1::RestoreReport,
    ) -> Result<Option<v1::RestoreEntry>, ResourceError> {
        let container = &self.container;
        let page = older_instances(earlier, container, self.below, bytes_max)?;
        let (state, standings, renumbering) = running.read_records(container.slot(), |view| {
            let tree = Tree::new(view, running.scl());
            let standings: Vec<Standing> =
                page.iter().map(|instance| standing(&tree, container, instance)).collect::<Result<_, _>>()?;
            let older = standings.iter().position(|standing| *standing == Standing::Older);
            let renumbering = match older.filter(|_| !self.has_checked_numbers) {
                Some(at) => {
                    let first_queued = banyan_broker::queue::first_sequence(view, container)?;
                    first_renumbering(&tree, container, &page[at], first_queued)?.map(|step| (at, step))
                }
                None => None,
            };
            Ok((tree.instances(container)?.unwrap_or_default(), standings, renumbering))
        })?;
        let room = self.room.get_or_insert_with(|| Room::new(&self.attributes, state, clock::now()));
        let mut missing = Vec::new();
        let mut entry = None;
        self.below = page.last().map_or(0, |oldest| oldest.sequence);
        for (at, (instance, standing)) in page.into_iter().zip(standings).enumerate() {
            if let Some((_, step)) = renumbering.filter(|(first, _)| *first == at && room.has(&instance)) {
                // The renumbering is an entry of its own, after the newer instances and before this one.
                self.below = instance.sequence + 1;
                if missing.is_empty() {
                    self.has_checked_numbers = true;
                    report.renumbered += u64::from(step.offset > 0);
                    let renumbering = Some(encode_renumbering(container, step));
                    entry = Some(v1::RestoreEntry { renumbering, ..Default::default() });
                }
                break;
            }
            match standing {
                Standing::Present => {}
                Standing::Displaced => report.displaced += 1,
                Standing::Older | Standing::Vacant if room.take(&instance) => {
                    report.instances += 1;
                    report.content_bytes += instance.content_size;
                    missing.push(record_to_bytes(&Record::Instance(instance)));
                }
                Standing::Older | Standing::Vacant => report.above_limits += 1,
            }
        }
        if missing.is_empty() {
            return Ok(entry);
        }
        let page =
            v1::RestoredInstances { container: Some(container.into()), instances: missing, is_last: false };
        Ok(Some(v1::RestoreEntry { merged: vec![page], ..Default::default() }))
    }
}

/// Returns true if a container lacks the oldest instance that it had.
pub(super) fn has_evicted(
    (earlier, running): (&RebuiltShard, &ShardHandle),
    container: &Path,
) -> Result<bool, ResourceError> {
    let oldest = earlier.read(|tree| tree.next_instance(container, 0, u64::MAX)).map_err(failed)?;
    let Some(oldest) = oldest else { return Ok(false) };
    let found = running.read_records(container.slot(), |view| {
        standing(&Tree::new(view, running.scl()), container, &oldest)
    })?;
    Ok(found == Standing::Older)
}

/// Returns the next instances below a sequence, the newest first.
pub(super) fn older_instances(
    earlier: &RebuiltShard,
    container: &Path,
    below: u64,
    bytes_max: usize,
) -> Result<Vec<Instance>, ResourceError> {
    let mut page = Vec::new();
    let mut bytes = 0;
    let mut corrupt = None;
    earlier
        .read(|tree| {
            tree.view.scan(&Range::instances(container, 0, below), true, &mut |key, record| {
                let Record::Instance(instance) = record else {
                    corrupt = Some(tree.view.corrupt(key));
                    return ControlFlow::Break(());
                };
                bytes += instance.content.bytes.len();
                page.push(instance);
                if page.len() < COMPARED_MAX && bytes < bytes_max {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            corrupt.map_or(Ok(()), Err)
        })
        .map_err(failed)?;
    Ok(page)
}
