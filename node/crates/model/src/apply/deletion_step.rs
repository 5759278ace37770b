//! Deletes a large tree, or evicts many instances, in log entries of bounded size (docs/decisions/0114).
//!
//! Invariants: the steps see the hidden records; a tree's resources and instances stay intact until everything that the
//! deletion owes has been queued; a deletion inside a deleted tree finishes first; nothing is created in a deleted tree.

use super::{
    Journal, Outcome, delete,
    deletion_budget::{scan_within, step_weight},
    instances, reply,
    writer::CommandContext,
};
use crate::{
    Path, Refusal, RequestId, ResponsePrimitive, Scl, StatusCode, Timestamp, TreeView,
    deletion::{self, DeletedTree},
    key::{Key, Range},
    record::Record,
};

/// Lets later entries leave large deletions to [`apply_step`]. The caller's view must then hide deleted trees.
pub fn enable_steps(journal: &mut Journal) {
    journal.deletes_in_steps = true;
}

/// Continues a deletion at or below a path, on a view that hides nothing. Responds with NOT_FOUND if there is none.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply_step<V: TreeView>(
    view: &V,
    scl: &Scl,
    at: Timestamp,
    (path, records_max): (&Path, usize),
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    let Some(path) = deletion::last_marked(view, &deletion::markers(path))? else {
        return Ok(super::unchanged(Refusal::not_found().into()));
    };
    let marker = deletion::marker(&path);
    let entity;
    let mut writer = CommandContext::new(view, scl, at, journal);
    match view.get(&marker)? {
        Some(Record::Pointer(below)) => {
            instances::continue_eviction(
                &mut writer,
                &path.parent().unwrap_or_default(),
                below,
                records_max,
            )?;
        }
        record => {
            let tree =
                record.and_then(DeletedTree::from_record).ok_or_else(|| view.corrupt(&marker.bytes))?;
            entity = tree.entity.clone();
            writer.entity = entity.as_ref();
            writer.hops = tree.hops;
            continue_deletion(&mut writer, &path, tree, records_max)?;
        }
    }
    reply::finish(writer, RequestId::default(), ResponsePrimitive::status(StatusCode::Ok), journal)
}

/// What a pass does with each record.
enum Pass {
    Retire,
    Erase,
}

/// Markers store a position in this list. The broker's records go early, because that closes the clients' connections.
fn passes(root: &Path) -> impl Iterator<Item = (Pass, Range)> + use<> {
    let Key { space, bytes } = Key::resource(root);
    let own = deletion::single_key(space, &bytes);
    let below = Range::subtree(root);
    let [resources, ..] = below.clone();
    [(Pass::Retire, own.clone()), (Pass::Erase, Range::broker_subtree(root)), (Pass::Retire, resources)]
        .into_iter()
        .chain(below.into_iter().chain([own]).map(|range| (Pass::Erase, range)))
}

fn continue_deletion<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    root: &Path,
    mut tree: DeletedTree,
    mut budget: usize,
) -> Result<(), V::Error> {
    for (pass, mut range) in passes(root).skip(tree.pass.into()) {
        range.from = range.from.max(std::mem::take(&mut tree.cursor));
        let mut records = Vec::new();
        let next = scan_within(&writer.staged, &range, &mut budget, step_weight, |key, record| {
            records.push((key, record));
            Ok(())
        })?;
        for (key, record) in records {
            match (&pass, record) {
                (Pass::Retire, Record::Resource(resource)) => delete::retire(writer, &resource, tree.at)?,
                (Pass::Retire, _) => return Err(writer.staged.corrupt(&key.bytes)),
                (Pass::Erase, Record::Resource(resource)) => writer.delete_resource(&resource),
                (Pass::Erase, record) => {
                    for key in delete::keys_of(&writer.staged, key, &record)? {
                        writer.staged.delete(key);
                    }
                }
            }
        }
        if let Some(cursor) = next {
            writer.staged.put(deletion::marker(root), DeletedTree { cursor, ..tree }.to_record());
            return Ok(());
        }
        tree.pass += 1;
    }
    writer.staged.delete(deletion::marker(root));
    Ok(())
}
