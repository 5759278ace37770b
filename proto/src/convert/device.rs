//! The state that the tree holds for a session with a managed device.

use super::{ConversionError, required};
use crate::v1;
use banyan_model::query::{DeviceState, NewObject, OpenCommand, ParameterChange, WantedObject};

impl From<DeviceState> for v1::DeviceState {
    fn from(state: DeviceState) -> v1::DeviceState {
        let DeviceState { commands, trigger_address, objects, changes, additions } = state;
        let command = |command: OpenCommand| v1::OpenCommand {
            path: Some((&command.path).into()),
            cmd_type: command.cmd_type,
            representation: Some((&command.representation).into()),
            etag: command.etag,
        };
        let object = |WantedObject { path, original, is_filled }| v1::WantedObject {
            path: Some((&path).into()),
            original,
            is_filled,
        };
        let named_value = |(name, value)| v1::NamedValue { name, value };
        let change = |ParameterChange { number, parameters, deleted, is_traced }| v1::ParameterChange {
            number,
            parameters: parameters.into_iter().map(named_value).collect(),
            deleted,
            is_traced,
        };
        let addition = |NewObject { path, place, parameters }| v1::NewObject {
            path: Some((&path).into()),
            place,
            parameters: parameters.into_iter().map(named_value).collect(),
        };
        v1::DeviceState {
            commands: commands.into_iter().map(command).collect(),
            trigger_address,
            objects: objects.into_iter().map(object).collect(),
            changes: changes.into_iter().map(change).collect(),
            additions: additions.into_iter().map(addition).collect(),
        }
    }
}

impl TryFrom<v1::DeviceState> for DeviceState {
    type Error = ConversionError;

    fn try_from(state: v1::DeviceState) -> Result<DeviceState, ConversionError> {
        let v1::DeviceState { commands, trigger_address, objects, changes, additions } = state;
        let command = |command: v1::OpenCommand| -> Result<OpenCommand, ConversionError> {
            Ok(OpenCommand {
                path: required("path", command.path)?.into(),
                cmd_type: command.cmd_type,
                representation: required("representation", command.representation)?.try_into()?,
                etag: command.etag,
            })
        };
        let object = |object: v1::WantedObject| -> Result<WantedObject, ConversionError> {
            let v1::WantedObject { path, original, is_filled } = object;
            Ok(WantedObject { path: required("path", path)?.into(), original, is_filled })
        };
        let pairs = |values: Vec<v1::NamedValue>| {
            values.into_iter().map(|named| (named.name, named.value)).collect::<Vec<_>>()
        };
        let change = |change: v1::ParameterChange| ParameterChange {
            number: change.number,
            parameters: pairs(change.parameters),
            deleted: change.deleted,
            is_traced: change.is_traced,
        };
        let addition = |addition: v1::NewObject| -> Result<NewObject, ConversionError> {
            let v1::NewObject { path, place, parameters } = addition;
            Ok(NewObject { path: required("path", path)?.into(), place, parameters: pairs(parameters) })
        };
        Ok(DeviceState {
            commands: commands.into_iter().map(command).collect::<Result<_, _>>()?,
            trigger_address,
            objects: objects.into_iter().map(object).collect::<Result<_, _>>()?,
            changes: changes.into_iter().map(change).collect(),
            additions: additions.into_iter().map(addition).collect::<Result<_, _>>()?,
        })
    }
}
