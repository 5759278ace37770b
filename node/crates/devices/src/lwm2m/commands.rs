//! Runs the commands that are queued in the tree. A command succeeds only with evidence from the device, and one that
//! is not idempotent is never sent twice (decision 54).

use super::{
    operations::Operation,
    requester::{Reply, SessionError, accepted, invalid, unknown_outcome},
    session::Lwm2mSession,
};
use crate::common::{commands, now};
use banyan_management::{
    common::{Command, CommandEnd, CommandKind, Fault},
    edit::Outcome,
};
use banyan_model::{command_values, execute::ACTION, query::OpenCommand};

/// Timeout in minutes for a sent command, unless its `minutes` argument overrides it.
const MINUTES: u64 = 60;

/// The results of a successful command, by name.
pub(super) type Results = Vec<(&'static str, String)>;

/// The arguments of a command that have not been used yet.
pub(super) struct Arguments(pub(super) Vec<(String, String)>);

impl Arguments {
    /// Removes an argument, and returns its value unless that is empty.
    pub(super) fn take(&mut self, wanted: &str) -> Option<String> {
        let (_, value) = self.0.extract_if(.., |(name, _)| name == wanted).last()?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Fails if an argument with a value has not been used.
    pub(super) fn reject_rest(&self) -> Result<(), Fault> {
        match self.0.iter().find(|(_, value)| !value.is_empty()) {
            Some((name, _)) => {
                Err(invalid(format!("{name}: not an argument of this command for LwM2M devices; remove it")))
            }
            None => Ok(()),
        }
    }
}

impl Lwm2mSession<'_> {
    /// Sends the pending commands, and checks the running ones.
    pub(super) async fn run_commands(&mut self, of_campaigns: Vec<OpenCommand>) -> Result<(), SessionError> {
        let mut is_updating = false;
        let mut all = commands::of_session(&self.state.commands);
        all.extend(
            of_campaigns.into_iter().filter_map(|command| commands::add(&mut self.state.commands, command)),
        );
        for command in all {
            let is_new = command.send_record.is_none();
            let reply = match command.kind {
                _ if is_new && command.is_cancelled => Err(invalid("cancelled before it was sent")),
                _ if is_new && let Err(fault) = check_arguments(&command) => Err(fault),
                CommandKind::Download if is_new && is_updating => continue,
                CommandKind::Download => Box::pin(self.update_firmware(&command)).await?,
                _ => Box::pin(self.run_operation(&command, is_updating)).await?,
            };
            match reply.transpose() {
                Some(result) => self.finish(&command, result).await?,
                None => is_updating |= command.kind == CommandKind::Download,
            }
        }
        Ok(())
    }

    /// Returns the stored form of a command, unless another session has finished it.
    pub(super) fn open_command(&mut self, command: &Command) -> Result<&mut OpenCommand, SessionError> {
        self.state
            .commands
            .iter_mut()
            .find(|open| open.path.name() == Some(&command.key))
            .ok_or(SessionError::Interrupted)
    }

    /// Returns `None` if the command stays open.
    async fn run_operation(&mut self, command: &Command, is_updating: bool) -> Reply<Option<Results>> {
        let operation = accepted!(operation(command.kind, self.open_command(command)?));
        match &command.send_record {
            // An Execute may abort the running update.
            None if is_updating && matches!(operation, Operation::Execute(..)) => return Ok(Ok(None)),
            None if !self.record_start(&command.key).await? => return Ok(Ok(None)),
            None => {}
            Some(_) if command.is_cancelled => {
                return Ok(Err(unknown_outcome("cancelled after it was sent")));
            }
            Some(_) if operation.is_repeatable() => {}
            Some(sent) if self.may_be_in_flight(sent.at) => return Ok(Ok(None)),
            Some(_) => return Ok(Err(unknown_outcome("the edge that sent the request stored no response"))),
        }
        let error = match self.operate(&operation).await {
            Ok(reply) => return Ok(reply.map(Some)),
            Err(error) => error,
        };
        if operation.is_restart() && self.device.record().id != self.record.id {
            // Some devices restart before they respond.
            self.finish(command, Ok(Vec::new())).await?;
        } else if !operation.is_repeatable()
            || command.send_record.as_ref().is_some_and(|sent| is_overdue(command, sent.at))
        {
            self.finish(command, Err(unknown_outcome(&error.to_string()))).await?;
        }
        Err(error)
    }

    /// Returns true if another edge may still be waiting for the response to a request from this time.
    pub(super) fn may_be_in_flight(&self, sent_at: u64) -> bool {
        let is_recent = now().saturating_sub(sent_at) <= self.requester.limits().timeout.as_secs();
        self.device.contact.lock().needs.is_unchecked |= is_recent;
        is_recent
    }

    async fn finish(
        &mut self,
        command: &Command,
        result: Result<Results, Fault>,
    ) -> Result<(), SessionError> {
        let fault = result.as_ref().err().cloned();
        self.store(Outcome::Ended(CommandEnd {
            key: command.key.clone(),
            fault,
            results: result.unwrap_or_default(),
        }))
        .await
    }
}

/// Checks the arguments that are not part of an [`Operation`].
fn check_arguments(command: &Command) -> Result<(), Fault> {
    let mut arguments = Arguments(command.arguments.clone());
    if let Some(text) = arguments.take("minutes").filter(|text| text.parse::<u64>().is_err()) {
        return Err(invalid(format!("minutes: {text:?} is not a whole number")));
    }
    if command.kind != CommandKind::Download {
        return Ok(());
    }
    // A campaign for devices of several protocols may name TR-069's file type for firmware.
    let is_used = |name: &str, value: &str| {
        matches!(name, "url" | "method" | "version") || name == "fileType" && value.starts_with('1')
    };
    arguments.0.retain(|(name, value)| !is_used(name, value));
    arguments.reject_rest()
}

fn operation(kind: CommandKind, open: &OpenCommand) -> Result<Operation, Fault> {
    // The stored arguments are not trimmed, so that written text stays unchanged.
    let pairs = command_values::pairs(open.representation.get("execReqArgs"))
        .filter(|(name, _)| ![ACTION, "minutes"].contains(name));
    let arguments = Arguments(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
    match kind {
        CommandKind::Reboot => Operation::execute("/3/0/4", arguments),
        CommandKind::Reset => Operation::execute("/3/0/5", arguments),
        CommandKind::ScheduleInform => Operation::execute("/1/0/8", arguments),
        // `<mgmtCmd>/execInstances/<instance>`
        _ => Operation::parse(open.path.segments().iter().nth_back(2).map_or("", String::as_str), arguments),
    }
}

pub(super) fn argument<'a>(command: &'a Command, wanted: &str) -> Option<&'a str> {
    let value =
        command.arguments.iter().rev().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    value.filter(|value| !value.is_empty())
}

/// Returns true if the command's timeout has passed since a time in seconds.
pub(super) fn is_overdue(command: &Command, since: u64) -> bool {
    let minutes = argument(command, "minutes").and_then(|minutes| minutes.parse().ok()).unwrap_or(MINUTES);
    now().saturating_sub(since) / 60 >= minutes
}
