//! Expire: removes expired data, with a bounded number of changes per command (docs/standard/procedures.md 1.8, 5.2
//! step 7).

use super::{
    Answer, Effect, deferred, delete,
    deletion_budget::INLINE_RECORDS_MAX,
    instances::{self, Limits},
    reply, series, subscription,
    subscription::ResourceChange,
    tombstone,
    writer::{CommandContext, DETECTION, SubscriptionTarget},
};
use crate::{
    Path, ResourceType, ResponsePrimitive, StatusCode, Timestamp, TreeView,
    key::{Key, Range},
    onem2m::address,
    primitive::Conditions,
    record::Record,
};
use std::ops::ControlFlow;

/// The work of one command. Replicas must agree on it.
#[derive(Clone, Copy)]
struct Budget {
    /// Maximum number of expiry index entries that the command reads.
    due_max: usize,
    /// Number of changes after which the command starts no further deletion.
    changes_max: usize,
}

/// A request may have to wait for a whole command, and each entry of the index leads to several scattered records.
const BUDGET: Budget = Budget { due_max: 16, changes_max: INLINE_RECORDS_MAX };
/// The budget until the feature `stepped-deletion` is enabled.
const BUDGET_OF_0_4: Budget = Budget { due_max: 256, changes_max: 4096 };

/// Deletes expired resources, evicts old instances and expires idle sessions. `Effect::Due` gives the time of the next
/// `Expire`, which is due immediately if work remains.
pub(super) fn expire<V: TreeView>(writer: &mut CommandContext<'_, V>) -> Answer<V> {
    // No originator causes an expiration.
    writer.entity = None;
    let budget = if writer.journal.deletes_in_steps { BUDGET } else { BUDGET_OF_0_4 };
    let mut due = Vec::new();
    let mut corrupt = None;
    writer.staged.scan(&Range::due_until(writer.at), false, &mut |key, record| {
        match (Key::due_time(key), record) {
            (Some(at), Record::Due { path }) => due.push((at, path)),
            _ => corrupt = Some(writer.staged.corrupt(key)),
        }
        if corrupt.is_none() && due.len() < budget.due_max {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    for (at, path) in due {
        if writer.change_count() >= budget.changes_max {
            break;
        }
        // Skip a resource that this command has already deleted together with an ancestor.
        if writer.staged.get(&Key::due(at, &path))?.is_some() {
            expire_one(writer, at, &path, budget)?;
            // A large tree is hidden only from the next command on.
            if writer.staged.has(&crate::deletion::marker(&path))? {
                break;
            }
        }
    }
    reply::expiry::expire(writer, budget.changes_max)?;
    if let Some(next) = next_due(&writer.staged)? {
        writer.effect(Effect::Due(next));
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Returns when the next `Expire` is needed in this shard; a new leader sets its timer to it.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn next_due<V: TreeView>(view: &V) -> Result<Option<Timestamp>, V::Error> {
    let mut next = None;
    view.scan(&Range::due_until(Timestamp(i64::MAX)), false, &mut |key, _| {
        next = Key::due_time(key);
        ControlFlow::Break(())
    })?;
    Ok(next.into_iter().chain(reply::expiry::next_due(view)?).min())
}

fn expire_one<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    at: Timestamp,
    path: &Path,
    budget: Budget,
) -> Result<(), V::Error> {
    if crate::deferred::is_place(path) {
        return deferred::forget(writer, at, path);
    }
    if let Some(parent) = path.parent().filter(|_| path.name() == Some(DETECTION))
        && series::detect(writer, &parent, at)?
    {
        return Ok(());
    }
    match writer.subscription_target(path)? {
        Some(SubscriptionTarget::Instances { container, mut state }) => {
            let Some(resource) = writer.tree().resource(&container)? else {
                writer.staged.delete(Key::due(at, path));
                return Ok(());
            };
            let limits = Limits::of(&resource.representation);
            let most = budget.changes_max.saturating_sub(writer.change_count()).max(1);
            if instances::evict_some(writer, &container, &mut state, &limits, most)?.count > 0 {
                writer.journal.change(&mut state, writer.at);
                writer.put_instances(&container, state.clone());
                subscription::notify(writer, path, ResourceChange::Changed)?;
            }
            let after = instances::due(writer, &container, &state, &limits)?;
            instances::reschedule_expiry(writer, &container, Some(at), after);
            Ok(())
        }
        Some(SubscriptionTarget::Resource(resource))
            if resource.representation.datetime("expirationTime") == Some(at) =>
        {
            if resource.representation.resource_type == ResourceType::Subscription {
                subscription::end(writer, &resource, Some(StatusCode::Expired))
            } else {
                delete::remove(writer, &resource)
            }
        }
        _ => {
            writer.staged.delete(Key::due(at, path));
            // Only an instance with its own expiration time has an index entry, which is deleted with the instance.
            if let Some((container, id)) = address::in_container(path) {
                delete::delete_instance(writer, &container, id, &Conditions::default())?.ok();
            }
            tombstone::expire(writer, path)
        }
    }
}
