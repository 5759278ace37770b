//! EXECUTE: determines the action, the name of the execInstance and its arguments.

use super::{Write, quota};
use crate::{
    Body, Execution, Operation, Path, Refusal, Representation, ResourceType, StatusCode, Value,
    admit::Target,
    command_values,
    execute::{IF_FIRMWARE, is_device_command},
    value::Struct,
};

const ARGUMENTS: &str = "execReqArgs";

impl Write<'_> {
    pub(super) fn execute(&self, body: Body, target: &Target) -> Result<Operation, Refusal> {
        let execution = match target {
            Target::Resource { path, resource_type: ResourceType::MgmtCmd }
            | Target::Attribute { path, resource_type: ResourceType::MgmtCmd, .. } => {
                self.command(path, arguments(body)?)?
            }
            Target::Attribute { path, resource_type, attribute, .. } => {
                if arguments(body)?.is_some() {
                    return Err(Refusal::attribute(ARGUMENTS, "only a mgmtCmd takes arguments"));
                }
                match resource_type {
                    ResourceType::ExecInstance => Execution::Cancel { path: path.clone() },
                    _ => Execution::Action { path: path.clone(), attribute },
                }
            }
            // `admit` rejects all other targets.
            _ => return Err(Refusal::new(StatusCode::MethodNotAllowed, "this resource cannot be executed")),
        };
        Ok(Operation::Execute(execution))
    }

    fn command(&self, path: &Path, sent: Option<Struct>) -> Result<Execution, Refusal> {
        quota::resources(self.policy, self.stored.resources)?;
        let command = self.stored.representation.as_ref().ok_or_else(Refusal::not_found)?;
        let defaults = match command.get(ARGUMENTS) {
            Some(Value::Struct(defaults)) => Some(defaults),
            _ => None,
        };
        let mut arguments = override_arguments(defaults, sent).map(Value::Struct);
        let firmware = arguments.as_mut().and_then(|arguments| command_values::take(arguments, IF_FIRMWARE));
        if firmware.is_some() && !is_device_command(path) {
            let why = format!("{IF_FIRMWARE} is checked only for the command of a managed device; remove it");
            return Err(Refusal::attribute(ARGUMENTS, why));
        }
        let path = path.child("execInstances").child(self.generated_name());
        let mut representation = Representation::new(ResourceType::ExecInstance);
        if let Some(at) = self.expiration(None)? {
            representation.set("expirationTime", Value::Datetime(at));
        }
        if let Some(right) = command.text("accessRightID") {
            representation.set("accessRightID", Value::Text(right.to_owned()));
        }
        representation.set("execStatus", Value::Text("INITIATED".into()));
        let condition = firmware.map(|firmware| (IF_FIRMWARE.to_owned(), firmware));
        representation.set("execResult", command_values::results(condition));
        let cancel = self.scl.address(&path.child("execDisable"));
        representation.set("execDisable", Value::Text(cancel));
        if let Some(arguments) = arguments {
            representation.set(ARGUMENTS, arguments);
        }
        quota::lists(self.policy, &representation)?;
        Ok(Execution::Command { path, representation })
    }
}

/// Returns the arguments in the body.
fn arguments(body: Body) -> Result<Option<Struct>, Refusal> {
    match body {
        Body::None => Ok(None),
        Body::Attribute { name, value: Value::Struct(arguments) } if name == ARGUMENTS => Ok(Some(arguments)),
        Body::Malformed(refusal) => Err(refusal),
        _ => Err(Refusal::attribute(ARGUMENTS, "the body must consist of this element or be empty")),
    }
}

/// Returns the command's arguments; those given in the request replace arguments of the same name.
fn override_arguments(defaults: Option<&Struct>, request_arguments: Option<Struct>) -> Option<Struct> {
    let Some(mut arguments) = request_arguments else { return defaults.cloned() };
    let name_of = |argument: &Value| match argument {
        Value::Struct(argument) => argument.get("name").cloned(),
        _ => None,
    };
    let names: Vec<_> = arguments.fields.iter().map(|(_, argument)| name_of(argument)).collect();
    let remaining = defaults.into_iter().flat_map(|defaults| &defaults.fields);
    let remaining = remaining.filter(|(_, argument)| !names.contains(&name_of(argument))).cloned();
    arguments.fields = remaining.chain(std::mem::take(&mut arguments.fields)).collect();
    Some(arguments)
}
