//! Applies a batch of the device registry, after the commands that create the scls of its new devices (docs/decisions/0147).

use super::{
    replica::stage,
    view::{StagedView, ViewError},
};
use banyan_model::{
    RequestId, Scl, StatusCode, Timestamp,
    announce::scl_path,
    apply::{Effect, Journal, Outcome, repeated},
    internal::binding::apply_bound,
    tree::Tree,
};
use banyan_proto::{
    convert::{self, ConversionError},
    internal::binding::split_targets,
    v1::{self, registry_operation::Kind},
};
use banyan_registry::apply::{self, Place, rejection};
use std::mem;

#[derive(Debug, thiserror::Error)]
pub(super) enum EntryError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Command(#[from] ConversionError),
}

/// Applies an entry. Some of its changes may be staged already, and are then not in the outcome.
pub(super) fn apply(
    staged: &mut StagedView<'_>,
    scl: &Scl,
    at: Timestamp,
    entry: v1::RegistryEntry,
    journal: &mut Journal,
) -> Result<Outcome, EntryError> {
    let v1::RegistryEntry { session, sequence, acked_below, batch, .. } = entry;
    let id = RequestId { session, sequence, acked_below };
    let mut batch = batch.unwrap_or_default();
    if let Some(outcome) = repeated(&*staged, id)? {
        return Ok(outcome);
    }
    let below = staged.below();
    let place = Place { scl, at, owns: &|slot| below.answers_for(slot) };
    let mut effects = Vec::new();
    for operation in &mut batch.operations {
        effects.extend(create_scl(staged, place, operation, journal)?);
    }
    let mut outcome = apply::apply(&*staged, place, id, batch, journal)?;
    // An scl has a record even if its operation was rejected.
    for effect in &effects {
        if let Effect::SubtreeChanged(path) = effect {
            stage(staged, mem::take(&mut outcome.changes));
            outcome.changes =
                apply::follow(&*staged, place, (path.slot(), Some(path)), None, journal)?.changes;
        }
    }
    outcome.effects.extend(effects);
    Ok(outcome)
}

/// Applies the command of an operation, if it has one. Replaces the operation with a rejection if the scl does not exist then.
fn create_scl(
    staged: &mut StagedView<'_>,
    place: Place<'_>,
    v1::RegistryOperation { name, kind }: &mut v1::RegistryOperation,
    journal: &mut Journal,
) -> Result<Vec<Effect>, EntryError> {
    let Some(Kind::Put(put)) = kind else { return Ok(Vec::new()) };
    if put.scl_command.is_empty() {
        return Ok(Vec::new());
    }
    let path = scl_path(name);
    if !(place.owns)(path.slot()) {
        return Ok(Vec::new());
    }
    let (command, targets) = split_targets(mem::take(&mut put.scl_command))?;
    let command = convert::command_from_bytes(command)?;
    let Outcome { response, changes, effects, .. } =
        apply_bound(&*staged, place.scl, place.at, (&command, &targets), journal)?;
    stage(staged, changes);
    if response.status == StatusCode::Created {
        put.created_scl = true;
    } else if Tree::new(&*staged, place.scl).resource(&path)?.is_none() {
        *kind = Some(Kind::Decided(rejection(format!("cannot create the scl: {}", response.info))));
    }
    Ok(effects)
}
