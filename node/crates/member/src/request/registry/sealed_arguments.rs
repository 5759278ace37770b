//! Encrypts the secret arguments of campaigns and commands, such as the password of a download (docs/campaigns.md).
//!
//! A campaign's argument is sealed for the campaign's creator before it enters the log, and sealed again for each device in the device's
//! execInstance. Only an edge receives the plain text. Whoever copies a sealed text into another campaign or command gains nothing.

use super::Failure;
use crate::{
    request::{OpenRequest, RequestRouter},
    security::DeviceSecrets,
    subtree::ShardError,
};
use banyan_model::{
    Body, Method, Operation, Path, RequestPrimitive, StatusCode, Value, command_values,
    internal::argument_texts,
    primitive::Conditions,
    query::{DeviceState, OpenCommand},
};
use banyan_proto::{release::LaterFeature, v1};
use banyan_registry::{
    Protocol,
    campaign::{SEALED_PREFIX, attempt, elements, is_plain_secret, plain_secret},
    device, records, values,
};
use data_encoding::BASE64URL_NOPAD;
use std::time::Instant;

const ARGUMENTS: &str = "execReqArgs";

/// Returns true if one of these arguments is sealed.
pub(crate) fn has_sealed(arguments: &[(String, String)]) -> bool {
    arguments.iter().any(|(name, text)| is_sealed(name, text))
}

/// Returns true if a command of a device has a sealed argument.
pub(in crate::request) fn has_sealed_arguments(state: &DeviceState) -> bool {
    state.commands.iter().any(is_sealed_command)
}

fn is_sealed_command(command: &OpenCommand) -> bool {
    command_values::pairs(command.representation.get(ARGUMENTS)).any(|(name, text)| is_sealed(name, text))
}

fn is_sealed(name: &str, text: &str) -> bool {
    text.starts_with(SEALED_PREFIX) && values::is_secret(name)
}

/// Returns true if a request writes a campaign, or executes a command of an scl, with a secret argument in plain text.
fn has_plain_secret(request: &RequestPrimitive) -> bool {
    match (&request.body, request.target.segments()) {
        (Body::Representation(body), _) => body.elements().iter().any(|one| plain_secret(one).is_some()),
        // An update sets the defaults of a mgmtCmd, which applications read back.
        (Body::Attribute { name, value }, [scls, _, objects, ..]) if request.method != Method::Update => {
            [name, scls, objects] == [ARGUMENTS, "scls", "mgmtObjs"]
                && command_values::pairs(Some(value)).any(|(name, text)| is_plain_secret(name, text))
        }
        _ => false,
    }
}

/// Returns true if an edge sends the commands below the scl at a path. A gateway executes only the commands in its own tree.
pub(crate) fn is_served_by_edge(scl: &Path, record: &v1::DeviceRecord) -> bool {
    !record.is_deleted
        && Protocol::stored(&record.protocol).is_managed()
        && device::path(record) == *scl
        && (record.contact_ms != 0 || device::has_credentials(record))
}

/// Returns the name of the scl that a command is for, if an edge sends its commands.
fn managed_device(open: &OpenRequest) -> Result<Option<String>, ShardError> {
    let scl = open.request.target.subtree().path();
    let Some(name) = device::name_at(&scl) else { return Ok(None) };
    let record = open.shard.peek_records(|view| records::device(view, name))?;
    Ok(record.filter(|record| is_served_by_edge(&scl, record)).map(|record| record.name))
}

// No device has a name with a slash, so neither of these can open a device's credential.
fn for_campaign(creator: &str) -> String {
    format!("campaign/{creator}")
}

fn for_device(device: &str) -> String {
    format!("command/{device}")
}

fn seal(secrets: &DeviceSecrets, owner: &str, text: &str) -> Result<String, Failure> {
    let sealed =
        secrets.seal(owner, &v1::DeviceSecret { password: text.to_owned(), ..Default::default() })?;
    Ok(format!("{SEALED_PREFIX}{}", BASE64URL_NOPAD.encode(&sealed.sealed)))
}

fn open(secrets: &DeviceSecrets, owner: &str, name: &str, text: &str) -> Result<String, Failure> {
    let bytes = BASE64URL_NOPAD.decode(text.trim_start_matches(SEALED_PREFIX).as_bytes()).unwrap_or_default();
    let sealed = v1::SealedSecret { sealed: bytes.into(), ..Default::default() };
    if !secrets.can_open(owner, &sealed) {
        return Err(Failure::Rejected(format!(
            "{name}: the value was encrypted for another campaign or device, or with another data key; pass the plain value"
        )));
    }
    Ok(secrets.open(owner, sealed)?.secret.unwrap_or_default().password)
}

/// Replaces all sealed arguments of a command, or none.
fn open_arguments(secrets: &DeviceSecrets, command: &mut OpenCommand) -> Result<(), Failure> {
    let arguments = command.representation.get(ARGUMENTS).cloned();
    let (Some(device), Some(mut arguments)) = (command.path.segments().get(1), arguments) else {
        return Ok(());
    };
    for (name, text) in argument_texts(&mut arguments).filter(|(name, text)| is_sealed(name, text)) {
        *text = open(secrets, &for_device(device), &name, text)?;
    }
    command.representation.set(ARGUMENTS, arguments);
    Ok(())
}

impl RequestRouter {
    /// Seals the secret arguments in a write to a campaign or in the execution of a command, and then calls `write`.
    pub(in crate::request) fn seal_arguments(
        &self,
        mut open: OpenRequest,
        write: fn(&RequestRouter, OpenRequest),
    ) {
        if !has_plain_secret(&open.request)
            || !self.has_registry()
            || !open.shard.group().uses_later(LaterFeature::FleetOperations)
        {
            return write(self, open);
        }
        let router = self.clone();
        crate::task::spawn(async move {
            let sealed = match open.request.body {
                Body::Representation(_) => router.seal_in_campaign(&mut open).await,
                _ => router.seal_in_command(&mut open).await,
            };
            match sealed {
                Ok(()) => write(&router, open),
                // Campaigns and commands have always worked without `keys.kek`.
                Err(Failure::Rejected(why)) => {
                    tracing::warn!(target = %open.request.target, why, "secret arguments are stored without encryption");
                    write(&router, open);
                }
                Err(failure) => open.ticket.answer(failure.encode(open.responsible)),
            }
        });
    }

    async fn seal_in_command(&self, open: &mut OpenRequest) -> Result<(), Failure> {
        let Some(device) = managed_device(open)? else { return Ok(()) };
        let secrets = self.device_secrets(open.deadline).await?;
        let Body::Attribute { value, .. } = &mut open.request.body else { return Ok(()) };
        for (_, text) in argument_texts(value).filter(|(name, text)| is_plain_secret(name, text)) {
            *text = seal(secrets, &for_device(&device), text)?;
        }
        Ok(())
    }

    async fn seal_in_campaign(&self, open: &mut OpenRequest) -> Result<(), Failure> {
        let secrets = self.device_secrets(open.deadline).await?;
        let request = &mut open.request;
        let stored =
            if request.method == Method::Update { open.shard.resource(&request.target)? } else { None };
        let owner =
            for_campaign(stored.as_ref().map_or(&request.requesting_entity.0, |stored| &stored.creator));
        let Body::Representation(body) = &mut request.body else { return Ok(()) };
        let Some(Value::Any(mut all)) = body.get(elements::ATTRIBUTE).cloned() else { return Ok(()) };
        for element in &mut all.children {
            if let Some((name, text)) = plain_secret(element) {
                element.text = format!("{name}={}", seal(secrets, &owner, text)?);
            }
        }
        body.set(elements::ATTRIBUTE, Value::Any(all));
        Ok(())
    }

    /// Returns the arguments of a campaign for an execInstance: sealed for a device, or in plain text for any other reader.
    pub(crate) async fn reseal(
        &self,
        arguments: &[(String, String)],
        creator: &str,
        device: Option<&str>,
        deadline: Instant,
    ) -> Result<Vec<(String, String)>, Failure> {
        let mut arguments = arguments.to_vec();
        for (name, text) in &mut arguments {
            if is_sealed(name, text) {
                let secrets = self.device_secrets(deadline).await?;
                let plain = open(secrets, &for_campaign(creator), name, text)?;
                *text = match device {
                    Some(device) => seal(secrets, &for_device(device), &plain)?,
                    None => plain,
                };
            }
        }
        Ok(arguments)
    }

    /// Opens the arguments of commands for an edge. An unsent command is left out if they cannot be opened: it waits while the data
    /// key is unavailable, which the operator can repair, and fails otherwise.
    pub(in crate::request) async fn open_commands(&self, commands: &mut Vec<OpenCommand>, deadline: Instant) {
        for mut command in std::mem::take(commands) {
            if !is_sealed_command(&command) {
                commands.push(command);
                continue;
            }
            let is_unsent = command.representation.text("execStatus") == Some("INITIATED");
            match self.device_secrets(deadline).await.map(|secrets| open_arguments(secrets, &mut command)) {
                Ok(Err(failure)) if is_unsent => self.fail_unsent(command, &failure).await,
                Err(error) if is_unsent => {
                    tracing::warn!(command = %command.path, %error, "held back a command: the data key is unavailable");
                }
                _ => commands.push(command),
            }
        }
    }

    /// Finishes a command with a fault. If that fails, the device's next session tries again.
    async fn fail_unsent(&self, command: OpenCommand, why: &Failure) {
        let OpenCommand { path, etag, .. } = command;
        let representation = attempt::unsent(&format!("not sent: cannot decrypt its arguments: {why}"), None);
        let conditions = Conditions { if_match: vec![etag], ..Conditions::default() };
        let operation = Operation::Update { path: path.clone(), representation, conditions };
        let status = self.operate_own(&path, operation).await.map(|response| response.status);
        if status != Some(StatusCode::Ok) {
            tracing::warn!(command = %path, ?status, "failed to store the fault of a command");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_is_not_served_by_an_edge_even_if_an_application_has_its_name() {
        let record = |protocol: Protocol, contact_ms| v1::DeviceRecord {
            name: "site".to_owned(),
            protocol: protocol.name().to_owned(),
            contact_ms,
            ..Default::default()
        };
        let scl = Protocol::Tr069.path("site");
        assert!(is_served_by_edge(&scl, &record(Protocol::Tr069, 1)));
        assert!(!is_served_by_edge(&scl, &record(Protocol::Mqtt, 1)));
        // The registry lists a gateway without a contact and without a credential.
        assert!(!is_served_by_edge(&scl, &record(Protocol::OmaDm, 0)));
        assert!(!is_served_by_edge(&Protocol::Mqtt.path("site"), &record(Protocol::Tr069, 1)));
    }
}
