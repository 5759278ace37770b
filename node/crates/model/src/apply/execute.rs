//! EXECUTE (docs/standard/procedures.md 19): creates or cancels an execInstance, or starts an action.

use super::{
    Answer, create,
    subscription::{self, ResourceChange, event},
    writer::CommandContext,
};
use crate::{
    Entity, Execution, Path, Refusal, ResourceType, ResponsePrimitive, StatusCode, TreeView, Value,
    execute::action_status,
    primitive::{Body, NotifyMedia},
    record::Resource,
    value::Struct,
};

pub(super) fn execute<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entity: &Entity,
    execution: &Execution,
) -> Answer<V> {
    match execution {
        Execution::Command { path, representation } => {
            // The execInstance has the accessRightID of its mgmtCmd.
            let mut instance = representation.clone();
            let command = path.parent().and_then(|collection| collection.parent()).unwrap_or_default();
            if let Some(command) = writer.tree().resource(&command)? {
                crate::binding::inherit(&mut instance, &command.representation);
            }
            let response = create::create(writer, entity, path, &instance, NotifyMedia::default())?;
            // The command has only started; an issuer that wants the result subscribes to the execInstance.
            Ok(response.map(|response| ResponsePrimitive { status: StatusCode::Accepted, ..response }))
        }
        Execution::Cancel { path } => cancel(writer, path),
        Execution::Action { path, attribute } => begin(writer, path, attribute),
    }
}

/// Cancels a running execInstance; a finished one cannot be canceled.
fn cancel<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path) -> Answer<V> {
    let mut instance = match writer.tree().resource(path)? {
        Some(found) if found.representation.resource_type == ResourceType::ExecInstance => found,
        _ => return Ok(Err(Refusal::not_found())),
    };
    match instance.representation.text("execStatus") {
        Some("FINISHED") => {
            return Ok(Err(Refusal::new(
                StatusCode::Forbidden,
                "execStatus: a FINISHED execInstance cannot be canceled",
            )));
        }
        Some("CANCELLING") => {}
        _ => {
            instance.representation.set("execStatus", Value::Text("CANCELLING".into()));
            write(writer, &mut instance)?;
        }
    }
    Ok(Ok(writer.response_with(StatusCode::Ok, &instance)))
}

/// Starts an action. The parent resource reports the action, with a progress of 0.
fn begin<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path, attribute: &'static str) -> Answer<V> {
    if writer.tree().resource(path)?.is_none() {
        return Ok(Err(Refusal::not_found()));
    }
    let parent = path.parent().unwrap_or_default();
    let Some(mut reporting) = writer.tree().resource(&parent)? else { return Ok(Err(Refusal::not_found())) };
    let Some(status) = action_status(reporting.representation.resource_type) else {
        return Ok(Err(Refusal::attribute(
            attribute,
            "the parent resource has no status attribute for this action",
        )));
    };
    let action = Value::Text(writer.scl.address(&path.child(attribute)));
    let running =
        Struct { name: "ActionStatus", fields: vec![("action", action), ("progress", Value::Long(0))] };
    let before = reporting.representation.clone();
    reporting.representation.set(status.field.name, Value::Struct(running));
    write(writer, &mut reporting)?;
    event::part_updated(writer, &before, &reporting)?;
    let response = writer.response_with(StatusCode::Ok, &reporting);
    Ok(Ok(ResponsePrimitive { body: Body::None, ..response }))
}

fn write<V: TreeView>(writer: &mut CommandContext<'_, V>, resource: &mut Resource) -> Result<(), V::Error> {
    writer.touch(resource);
    writer.put_resource(resource.clone())?;
    subscription::notify(writer, &resource.path, ResourceChange::Changed)
}
