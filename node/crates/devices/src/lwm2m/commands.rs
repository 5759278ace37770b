//! LwM2M commands: executing a resource, and updating the firmware.
//!
//! The edge keeps no state for an update. Each session reads the device's object 5 and takes the next step based on it.

use super::session::{Lwm2mSession, Reply, SessionError, invalid};
use crate::common::{commands, now};
use banyan_coap::protocol::{Code, Message, TEXT, option};
use banyan_management::{
    common::{Command, CommandEnd, CommandKind, Fault},
    edit::Outcome,
    lwm2m::{
        Entry, ResourcePath, Value,
        firmware::{self, Progress},
        objects,
    },
};
use banyan_net::Share;
use banyan_program::error_chain::with_causes;
use bytes::Bytes;
use std::time::Duration;
use tracing::warn;

/// Maximum size of a package that the edge relays.
const PACKAGE_BYTES_MAX: usize = 16 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout in minutes for a sent command, unless its `minutes` argument overrides it.
const MINUTES: u64 = 60;

/// The result of a command; `None` while it is running.
type CommandResult = Option<Result<(), Fault>>;

impl Lwm2mSession<'_> {
    /// Sends the pending commands and checks the running ones. `has_registered` means that the device has just started.
    pub(super) async fn run_commands(&mut self, has_registered: bool) -> Result<(), SessionError> {
        let mut is_updating = false;
        for command in commands::of_session(&self.state.commands) {
            let is_download = command.kind == CommandKind::Download;
            let end = match &command.send_record {
                None if command.is_cancelled => Some(Err(invalid("cancelled before it was sent".to_owned()))),
                // A reboot or a second update would abort the running update.
                None if is_updating => None,
                None if is_download => self.begin_update(&command).await?,
                None => self.execute(&command).await?,
                Some(_) if is_download => self.follow_update(&command).await?,
                // The response was lost, or the device rebooted before sending it.
                Some(_) if has_registered && argument(&command, "resource").is_none() => Some(Ok(())),
                Some(_) => None,
            };
            match end.or_else(|| overdue(&command)) {
                Some(result) => {
                    let end = CommandEnd { key: command.key, fault: result.err(), results: Vec::new() };
                    self.store(Outcome::Ended(end)).await?;
                }
                None => is_updating |= is_download,
            }
        }
        Ok(())
    }

    async fn execute(&mut self, command: &Command) -> Result<CommandResult, SessionError> {
        let usual = match command.kind {
            CommandKind::Reboot => "/3/0/4",
            CommandKind::Reset => "/3/0/5",
            CommandKind::ScheduleInform => "/1/0/8",
            _ => return Ok(Some(Err(invalid("this command is not supported for LwM2M devices".to_owned())))),
        };
        let resource = argument(command, "resource").unwrap_or(usual);
        let Some(path) = ResourcePath::parse(resource).filter(|path| path.ids().len() == 3) else {
            return Ok(Some(Err(invalid(format!("resource: {resource:?} is not a path like {usual}")))));
        };
        if !self.record_start(&command.key, "").await? {
            return Ok(None);
        }
        let mut request = Message::new(Code::POST);
        if let Some(arguments) = argument(command, "arguments") {
            request.set_number(option::CONTENT_FORMAT, TEXT);
            request.payload = arguments.to_owned().into();
        }
        Ok(Some(self.request(request, &path).await?.map(drop)))
    }

    async fn begin_update(&mut self, command: &Command) -> Result<CommandResult, SessionError> {
        let Some(url) = argument(command, "url") else {
            return Ok(Some(Err(invalid("url: missing".to_owned()))));
        };
        let entries = match self.read_update().await? {
            Ok(entries) => entries,
            Err(fault) => return Ok(Some(Err(fault))),
        };
        // Holds the package's reservation in the edge's memory budget.
        let mut share = Share::default();
        let (resource, value) = if firmware::needs_push(&entries, url) {
            match self.fetch(url, &mut share).await? {
                Ok(package) => (0, Value::Opaque(package)),
                Err(fault) => return Ok(Some(Err(fault))),
            }
        } else {
            (1, Value::Text(url.to_owned()))
        };
        let version = self.firmware_version().await?;
        // Blocks and results of an earlier attempt would be mistaken for those of this one.
        if [3, 5].iter().any(|resource| objects::integer(&entries, *resource).is_some_and(|value| value != 0))
            && let Err(Fault { code, text }) = self.clear_update().await?
        {
            return Ok(Some(Err(Fault {
                code,
                text: format!("failed to clear the previous firmware update: {text}"),
            })));
        }
        self.observe(&update(&[3]), None).await?;
        if !self.record_start(&command.key, &version).await? {
            return Ok(None);
        }
        if let Err(fault) = self.write(&update(&[resource]), &value).await? {
            return Ok(Some(Err(fault)));
        }
        self.advance_update(command, false).await
    }

    /// Reads the Firmware Update object, falling back to single resources if the device rejects reading the whole
    /// instance.
    async fn read_update(&mut self) -> Reply<Vec<Entry>> {
        if let Ok(entries) = self.read(&update(&[])).await? {
            return Ok(Ok(entries));
        }
        let mut entries = Vec::new();
        for (resource, is_needed) in [(3, true), (5, true), (8, false), (9, false)] {
            match self.read(&update(&[resource])).await? {
                Ok(values) => entries.extend(values),
                Err(fault) if is_needed => return Ok(Err(fault)),
                Err(_) => {}
            }
        }
        Ok(Ok(entries))
    }

    /// Resets an update by writing an empty URI, or an empty package if the device rejects the URI.
    async fn clear_update(&mut self) -> Reply<Message> {
        match self.write(&update(&[1]), &Value::Text(String::new())).await? {
            Ok(response) => Ok(Ok(response)),
            Err(_) => self.write(&update(&[0]), &Value::Opaque(vec![0])).await,
        }
    }

    async fn follow_update(&mut self, command: &Command) -> Result<CommandResult, SessionError> {
        if command.is_cancelled {
            let result = self.clear_update().await?;
            return Ok(Some(result.and_then(|_| Err(invalid("cancelled".to_owned())))));
        }
        let before = command.send_record.as_ref().map_or("", |record| &record.software);
        let version = self.firmware_version().await?;
        self.advance_update(command, !before.is_empty() && !version.is_empty() && version != before).await
    }

    async fn advance_update(
        &mut self,
        command: &Command,
        has_new_version: bool,
    ) -> Result<CommandResult, SessionError> {
        let entries = match self.read_update().await? {
            Ok(entries) => entries,
            Err(_) if has_new_version => return Ok(Some(Ok(()))),
            // A device may reject reads while it is installing.
            Err(Fault { code, text }) => {
                warn!(device = %self.device.path, code, why = text, "failed to read the state of a firmware update");
                return Ok(is_overdue(command)
                    .then(|| Err(Fault { code, text: format!("outcome unknown: {text}") })));
            }
        };
        Ok(match firmware::progress(&entries, has_new_version) {
            Progress::Running => None,
            Progress::Downloaded => {
                self.request(Message::new(Code::POST), &update(&[2])).await?.err().map(Err)
            }
            Progress::Done => Some(Ok(())),
            Progress::Failed(result, text) => {
                Some(Err(Fault { code: result.to_string(), text: text.to_owned() }))
            }
        })
    }

    async fn firmware_version(&mut self) -> Result<String, SessionError> {
        let entries = self.read(&ResourcePath::of(&[3, 0, 3])).await?.unwrap_or_default();
        Ok(objects::text(&entries, 3).unwrap_or_default())
    }

    /// Downloads a package for a device. The command stays pending while the edge's memory budget is exhausted.
    async fn fetch(&self, url: &str, share: &mut Share) -> Reply<Vec<u8>> {
        let fetch = async {
            let request = http::Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
            let response =
                self.server.files.open(request, FETCH_TIMEOUT).await.map_err(|error| with_causes(&error))?;
            if !response.status().is_success() {
                return Err(format!("HTTP status {}", response.status()));
            }
            let mut body = response.into_body();
            let mut package = Vec::new();
            while let Some(part) = body.next().await.map_err(|error| with_causes(&error))? {
                if package.len() + part.len() > PACKAGE_BYTES_MAX {
                    return Err(format!("the package is larger than {PACKAGE_BYTES_MAX} bytes"));
                }
                // Reserve twice the size, because the package is copied when it is sent.
                if let Err(refusal) = self.server.budget.grow(share, 2 * (package.len() + part.len())) {
                    return Ok(Err(SessionError::Tree(refusal.info)));
                }
                package.extend_from_slice(&part);
            }
            Ok(Ok(package))
        };
        match tokio::time::timeout(FETCH_TIMEOUT, fetch).await.unwrap_or_else(|_| Err("timed out".to_owned()))
        {
            Ok(package) => package.map(Ok),
            Err(why) => Ok(Err(invalid(format!("url: the edge failed to download the package: {why}")))),
        }
    }
}

/// Returns a path within the Firmware Update object.
pub(super) fn update(below: &[u16]) -> ResourcePath {
    ResourcePath::of(&[&[5, 0], below].concat())
}

fn argument<'a>(command: &'a Command, wanted: &str) -> Option<&'a str> {
    let value =
        command.arguments.iter().rev().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    value.filter(|value| !value.is_empty())
}

fn is_overdue(command: &Command) -> bool {
    let minutes = argument(command, "minutes").and_then(|minutes| minutes.parse().ok()).unwrap_or(MINUTES);
    command.send_record.as_ref().is_some_and(|record| now().saturating_sub(record.at) / 60 >= minutes)
}

fn overdue(command: &Command) -> CommandResult {
    let text = "outcome unknown: the device did not report it in time".to_owned();
    is_overdue(command).then(|| Err(Fault { code: "9002".to_owned(), text }))
}
