//! Applies a command together with the targets of the references that it stores (docs/decisions/0132).

use super::{Journal, Outcome, repeated, reply, run, writer::CommandContext};
use crate::{Command, Scl, Timestamp, TreeView, binding::BoundTarget};

/// Like [`apply_with`](super::apply_with), and binds the references that the command writes to these targets.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply_bound<V: TreeView>(
    view: &V,
    scl: &Scl,
    at: Timestamp,
    (command, targets): (&Command, &[BoundTarget]),
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    if let Some(outcome) = repeated(view, command.id)? {
        return Ok(outcome);
    }
    let mut writer = CommandContext::of_command(view, scl, at, command, journal);
    writer.targets = targets;
    let response = match run(&mut writer, &command.entity, &command.operation)? {
        Ok(response) => response,
        Err(refusal) => {
            writer = CommandContext::of_command(view, scl, at, command, journal);
            refusal.into()
        }
    };
    reply::finish(writer, command.id, response, journal)
}
