//! Synchronizes the commands of a device session with the execInstances in the tree.
//!
//! A command is marked STARTED in the tree before it is sent, with a conditional update that only one session can win.
//! Two sessions therefore never send the same command, regardless of failures.

use banyan_client::{Client, RequestError};
use banyan_management::common::{Command, CommandEnd, CommandKind, SendRecord};
use banyan_model::{
    Body, Entity, Method, Operation, Path, Representation, RequestPrimitive, ResourceType, StatusCode,
    Timestamp, Value, command_values, execute, primitive::Conditions, query::OpenCommand,
};
use banyan_registry::{
    campaign::{attempt, condition},
    masking::SecretMask,
    secret_values::explicit,
    values,
};
use tokio::time::Instant;

/// Names of the results that are written when a command is sent.
const SENT_TIME: &str = "sentTime";
const SOFTWARE: &str = "softwareVersion";

/// Maximum attempts to record the completion of a command that is being modified concurrently.
const ATTEMPTS_MAX: usize = 5;

/// Converts open commands to the type that sessions use. Commands of an unknown type are skipped, and so is an unsent command of a
/// campaign that must first be checked against what the device reports in this session.
pub(crate) fn of_session(open: &[OpenCommand]) -> Vec<Command> {
    open.iter()
        .filter(|open| !attempt::needs_check(&open.path, &open.representation) && !is_conditional(open))
        .filter_map(command)
        .collect()
}

/// Returns true for an unsent command that is bound to a firmware version.
pub(crate) fn is_conditional(open: &OpenCommand) -> bool {
    condition::required_firmware(&open.representation).is_some()
}

/// Finishes a conditional command because its device runs this version, unless it was finished or canceled in the meantime.
pub(crate) async fn withdraw(
    client: &Client,
    open: &mut OpenCommand,
    firmware: &str,
    deadline: Instant,
) -> Result<(), RequestError> {
    write(client, open, "FINISHED", condition::withdrawal(firmware), deadline).await.map(drop)
}

/// Adds a command that a campaign wants this session to send.
pub(crate) fn add(open: &mut Vec<OpenCommand>, new: OpenCommand) -> Option<Command> {
    open.retain(|known| known.path != new.path);
    let command = command(&new);
    open.push(new);
    command
}

fn command(open: &OpenCommand) -> Option<Command> {
    let results = pairs(open.representation.get("execResult"));
    let result =
        |name| results.iter().find(|(result_name, _)| result_name == name).map(|(_, value)| value.as_str());
    let sent_at = result(SENT_TIME).and_then(Timestamp::parse);
    let mut arguments = pairs(open.representation.get("execReqArgs"));
    arguments.retain(|(name, _)| name != execute::ACTION);
    Some(Command {
        key: name(&open.path).to_owned(),
        kind: CommandKind::of(&open.cmd_type)?,
        arguments,
        send_record: sent_at.map(|at| SendRecord {
            at: u64::try_from(at.0 / 1_000).unwrap_or_default(),
            software: result(SOFTWARE).unwrap_or_default().to_owned(),
        }),
        is_cancelled: open.representation.text("execStatus") == Some("CANCELLING"),
    })
}

/// Returns the name of the mgmtCmd that an open command is an execution of.
pub(crate) fn name_of(open: &[OpenCommand], key: &str) -> Option<String> {
    let command = open.iter().find(|open| name(&open.path) == key)?.path.parent()?.parent()?;
    command.name().map(str::to_owned)
}

/// Masks the secret arguments of an open command that its fault quotes.
pub(crate) fn mask_fault(open: &[OpenCommand], end: &mut CommandEnd) {
    let command = open.iter().find(|open| name(&open.path) == end.key);
    let Some((command, fault)) = command.zip(end.fault.as_mut()) else { return };
    let secrets: Vec<_> = pairs(command.representation.get("execReqArgs"))
        .into_iter()
        .filter(|(name, _)| values::is_secret(name))
        .map(|(name, text)| explicit(values::value(name, text)))
        .collect();
    fault.text = SecretMask::of(secrets.iter()).apply(&fault.text);
}

/// Records that a command is being sent. Returns false if it must not be sent: another session claimed it, it was
/// canceled, or the cluster rejected the update.
pub(crate) async fn start(
    client: &Client,
    open: &mut OpenCommand,
    now: Timestamp,
    software: &str,
    deadline: Instant,
) -> Result<bool, RequestError> {
    let results = vec![(SENT_TIME, now.to_string()), (SOFTWARE, software.to_owned())];
    write(client, open, "STARTED", results, deadline).await
}

/// Returns a result that [`record_progress`] has stored.
pub(crate) fn progress<'a>(open: &'a OpenCommand, wanted: &str) -> Option<&'a str> {
    command_values::pairs(open.representation.get("execResult"))
        .find(|(name, _)| *name == wanted)
        .map(|(_, value)| value)
}

/// Stores how far a command has come, and marks it as sent if it is new. Returns false if another session or a
/// cancellation has changed the command.
pub(crate) async fn record_progress(
    client: &Client,
    open: &mut OpenCommand,
    now: Timestamp,
    software: &str,
    mut results: Vec<(&'static str, String)>,
    deadline: Instant,
) -> Result<bool, RequestError> {
    let sent_time = progress(open, SENT_TIME).map_or_else(|| now.to_string(), str::to_owned);
    results.extend([(SENT_TIME, sent_time), (SOFTWARE, software.to_owned())]);
    write(client, open, "STARTED", results, deadline).await
}

/// Records the completion of a command. Does nothing if the command has already finished or was deleted.
pub(crate) async fn end(
    client: &Client,
    mgmt_objs: &Path,
    open: &mut Vec<OpenCommand>,
    command_end: &CommandEnd,
    deadline: Instant,
) -> Result<(), RequestError> {
    for _ in 0..ATTEMPTS_MAX {
        let Some(index) = open.iter().position(|open| name(&open.path) == command_end.key) else {
            return Ok(());
        };
        let old_results = pairs(open[index].representation.get("execResult"));
        let sent_time =
            old_results.into_iter().find(|(name, _)| name == SENT_TIME).map(|(_, time)| (SENT_TIME, time));
        let (code, text) =
            command_end.fault.as_ref().map_or(("0", ""), |fault| (fault.code.as_str(), fault.text.as_str()));
        let mut results = vec![("faultCode", code.to_owned()), ("faultString", text.to_owned())];
        results.extend(sent_time.into_iter().chain(command_end.results.iter().cloned()));
        if write(client, &mut open[index], "FINISHED", results, deadline).await? {
            let command = open.remove(index);
            return end_action(client, &command, command_end.fault.is_none(), deadline).await;
        }
        // The command was canceled, or another session has recorded its completion.
        *open = client.device(mgmt_objs, deadline).await?.commands;
    }
    Err(RequestError::Refused(format!(
        "failed to finish command {}: too many concurrent updates",
        command_end.key
    )))
}

/// Writes the result of a command to the status of the action that started it.
async fn end_action(
    client: &Client,
    command: &OpenCommand,
    is_success: bool,
    deadline: Instant,
) -> Result<(), RequestError> {
    let arguments = pairs(command.representation.get("execReqArgs"));
    let Some((_, action)) = arguments.into_iter().find(|(name, _)| name == execute::ACTION) else {
        return Ok(());
    };
    let scl = client.map().borrow().as_ref().map(|map| map.scl.clone());
    let Some((scl, path)) = scl.and_then(|scl| scl.local_path(&action).map(|path| (scl, path))) else {
        return Ok(());
    };
    // `<reporting>/<actions>/<action>`
    let reporting = path.parent().and_then(|actions| actions.parent()).unwrap_or_default();
    let retrieve = RequestPrimitive::new(Method::Retrieve, reporting.clone(), Entity(scl.base));
    let Body::Representation(stored) = client.submit(retrieve, deadline).await?.body else { return Ok(()) };
    let Some(representation) = execute::action_ended(&stored, &action, is_success) else { return Ok(()) };
    let operation =
        Operation::Update { path: reporting.clone(), representation, conditions: Conditions::default() };
    client.operate(&reporting.subtree(), &operation, deadline).await.map(drop)
}

/// Updates an execInstance if its ETag still matches. Returns false otherwise.
async fn write(
    client: &Client,
    open: &mut OpenCommand,
    status: &str,
    results: Vec<(&'static str, String)>,
    deadline: Instant,
) -> Result<bool, RequestError> {
    let mut representation = Representation::new(ResourceType::ExecInstance);
    representation.set("execStatus", Value::Text(status.to_owned()));
    representation.set(
        "execResult",
        command_values::results(results.into_iter().map(|(name, value)| (name.to_owned(), value))),
    );
    let conditions = Conditions { if_match: vec![open.etag.clone()], ..Conditions::default() };
    let operation =
        Operation::Update { path: open.path.clone(), representation: representation.clone(), conditions };
    let response = client.operate(&open.path.subtree(), &operation, deadline).await?;
    if response.status != StatusCode::Ok {
        return Ok(false);
    }
    for (name, value) in representation.attributes {
        open.representation.set(name, value);
    }
    open.etag = response.etag.unwrap_or_default();
    Ok(true)
}

fn name(path: &Path) -> &str {
    path.name().unwrap_or_default()
}

/// Returns the names and values in execReqArgs or execResult.
fn pairs(list: Option<&Value>) -> Vec<(String, String)> {
    command_values::pairs(list).map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_management::common::Fault;

    #[test]
    fn a_fault_does_not_quote_the_password_of_its_command() {
        let arguments = [("username", "operator"), ("password", " correct-horse ")];
        let mut representation = Representation::new(ResourceType::ExecInstance);
        let arguments = arguments.map(|(name, text)| (name.to_owned(), text.to_owned()));
        representation.set("execReqArgs", command_values::arguments(arguments));
        let path = Path::parse("scls/box/mgmtObjs/download/execInstances/e1").unwrap();
        let open = OpenCommand { path, cmd_type: "DOWNLOAD".to_owned(), representation, etag: String::new() };
        let fault = Fault { code: "9012".to_owned(), text: "operator:correct-horse was rejected".to_owned() };
        let mut end = CommandEnd { key: "e1".to_owned(), fault: Some(fault), results: Vec::new() };
        mask_fault(&[open], &mut end);
        assert_eq!(end.fault.unwrap().text, "operator:*** was rejected");
    }
}
