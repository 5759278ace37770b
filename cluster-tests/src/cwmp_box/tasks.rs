//! Tasks that a device executes after the session: reboots, transfers and software changes.

use std::sync::Arc;
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock;
use rand::RngExt;
use roxmltree::Node;
use tokio::time::{Instant, timeout};

use super::edge_connection::split_url;
use super::login::Account;
use super::message::{child, code, escape, fault_fields, kind, text};
use super::{CwmpBox, Effect, Event, State};
use crate::http::Connection;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const TRANSFER_WITHIN: Duration = Duration::from_secs(60);
const UUID_CHARACTERS: usize = 36;
/// Table of the software that is installed.
const UNITS: &str = "SoftwareModules.DeploymentUnit.";

/// Work for after the session.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) work: Work,
    pub(super) command_key: String,
    pub(super) due: Instant,
}

#[derive(Debug)]
pub(super) enum Work {
    Reboot,
    Reset,
    /// Only sends an Inform.
    Inform,
    Transfer(Transfer),
    ChangeUnits(Vec<UnitChange>),
}

/// A file to download or upload.
#[derive(Debug)]
pub(super) struct Transfer {
    /// The event that reports the transfer's completion, with the CommandKey.
    event: &'static str,
    pub(super) file_type: String,
    url: String,
    account: Account,
}

impl Transfer {
    pub(super) fn new(
        event: &'static str,
        file_type: &str,
        url: &str,
        user: &str,
        password: &str,
    ) -> Transfer {
        let account = Account { user: user.to_owned(), password: password.to_owned() };
        Transfer { event, file_type: file_type.to_owned(), url: url.to_owned(), account }
    }

    pub(super) fn is_upload(&self) -> bool {
        self.event == "M Upload"
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Install,
    Update,
    Uninstall,
}

/// A change to a deployment unit, which is the standard's term for installed software.
#[derive(Debug)]
pub(super) struct UnitChange {
    operation: Operation,
    uuid: String,
    url: String,
    account: Account,
}

impl UnitChange {
    /// Reads an element `Operations`; `None` if its type is unknown.
    pub(super) fn read(element: Node<'_, '_>) -> Option<UnitChange> {
        let operation = match kind(element) {
            "InstallOpStruct" => Operation::Install,
            "UpdateOpStruct" => Operation::Update,
            "UninstallOpStruct" => Operation::Uninstall,
            _ => return None,
        };
        // An element may be absent, but not empty.
        let is_uuid = |uuid: Node<'_, '_>| uuid.text().is_some_and(|uuid| uuid.len() == UUID_CHARACTERS);
        if child(element, "UUID").is_some_and(|uuid| !is_uuid(uuid)) {
            return None;
        }
        let field = |name: &str| text(element, name).to_owned();
        let account = Account { user: field("Username"), password: field("Password") };
        Some(UnitChange { operation, uuid: field("UUID"), url: field("URL"), account })
    }
}

impl CwmpBox {
    /// Executes the tasks that are due. Returns the events for the next Inform.
    pub async fn act(&self) -> Vec<Event> {
        let mut events = Vec::new();
        loop {
            let task = self.state.lock().due_task();
            let Some(Task { work, command_key: key, .. }) = task else { return events };
            let new = match work {
                Work::Reboot => {
                    self.state.lock().effects.push(Effect::Rebooted);
                    vec!["1 BOOT".into(), Event::new("M Reboot", &key)]
                }
                Work::Reset => {
                    self.state.lock().reset();
                    vec!["0 BOOTSTRAP".into(), "1 BOOT".into()]
                }
                Work::Inform => vec!["3 SCHEDULED".into(), Event::new("M ScheduleInform", &key)],
                Work::Transfer(transfer) => self.transfer(&transfer, &key).await,
                Work::ChangeUnits(changes) => self.change_units(&changes, &key).await,
            };
            for event in new {
                if !events.contains(&event) {
                    events.push(event);
                }
            }
        }
    }

    async fn transfer(&self, transfer: &Transfer, key: &str) -> Vec<Event> {
        let habits = self.habits;
        let start = now();
        let url = transfer.url.clone();
        let result = match transfer.is_upload() {
            true => exchange(&url, &transfer.account, Some("log of the device\n")).await,
            false if habits.downloads_fail => Err(code::DOWNLOAD_FAILED),
            false => exchange(&url, &transfer.account, None).await,
        };
        let mut events = Vec::new();
        let mut state = self.state.lock();
        let fault = result.as_ref().err().copied().unwrap_or_default();
        match result {
            Err(_) => {}
            Ok(_) if transfer.is_upload() => state.effects.push(Effect::Uploaded(url)),
            Ok(file) => {
                state.effects.push(Effect::Downloaded(url));
                if transfer.file_type.starts_with("1 ") {
                    state.set("DeviceInfo.SoftwareVersion", &first_line(&file));
                    state.effects.push(Effect::Rebooted);
                    events.push("1 BOOT".into());
                }
            }
        }
        if habits.no_transfer_complete {
            return events;
        }
        let (reported_key, start, end) = if habits.empty_transfer_complete {
            (String::new(), String::new(), String::new())
        } else {
            (habits.key(key), start, now())
        };
        let fault = fault_fields(fault);
        let content = format!(
            "<CommandKey>{reported_key}</CommandKey><FaultStruct>{fault}</FaultStruct>\
             <StartTime>{start}</StartTime><CompleteTime>{end}</CompleteTime>"
        );
        state.reports.push(("TransferComplete".to_owned(), content));
        if !habits.no_transfer_events {
            events.extend(["7 TRANSFER COMPLETE".into(), Event::new(transfer.event, key)]);
        }
        events
    }

    async fn change_units(&self, changes: &[UnitChange], key: &str) -> Vec<Event> {
        let mut content = String::new();
        for change in changes {
            let start = now();
            let file = match change.operation {
                Operation::Uninstall => Ok(Vec::new()),
                _ => exchange(&change.url, &change.account, None).await,
            };
            let mut state = self.state.lock();
            let result = file.and_then(|file| state.change_unit(change, &first_line(&file)));
            let fault = fault_fields(result.as_ref().err().copied().unwrap_or_default());
            let unit = result.unwrap_or_else(|_| Unit { uuid: change.uuid.clone(), ..Unit::default() });
            let Unit { row, uuid, version, status } = unit;
            content.push_str(&format!(
                "<Results><UUID>{}</UUID><DeploymentUnitRef>{row}</DeploymentUnitRef><Version>{}</Version>\
                 <CurrentState>{status}</CurrentState><Resolved>{}</Resolved><ExecutionUnitRefList/>\
                 <StartTime>{start}</StartTime><CompleteTime>{}</CompleteTime><Fault>{fault}</Fault></Results>",
                escape(&uuid),
                escape(&version),
                self.habits.boolean(status != FAILED),
                now()
            ));
        }
        content.push_str(&format!("<CommandKey>{}</CommandKey>", self.habits.key(key)));
        self.state.lock().reports.push(("DUStateChangeComplete".to_owned(), content));
        vec!["11 DU STATE CHANGE COMPLETE".into(), Event::new("M ChangeDUState", key)]
    }
}

const FAILED: &str = "Failed";

/// A deployment unit after a change.
struct Unit {
    /// The unit's row in the table, without the trailing dot.
    row: String,
    uuid: String,
    version: String,
    status: &'static str,
}

impl Default for Unit {
    fn default() -> Unit {
        Unit { row: String::new(), uuid: String::new(), version: String::new(), status: FAILED }
    }
}

impl State {
    fn due_task(&mut self) -> Option<Task> {
        let now = Instant::now();
        let restarts = |task: &Task| task.due <= now && matches!(task.work, Work::Reboot | Work::Reset);
        if self.habits.restart_ends_transfers && self.tasks.iter().any(restarts) {
            self.tasks.retain(|task| !matches!(task.work, Work::Transfer(_)));
        }
        let at = self.tasks.iter().position(|task| task.due <= now)?;
        Some(self.tasks.remove(at))
    }

    /// Restores the factory settings, except for the firmware version and the connection request URL.
    fn reset(&mut self) {
        let values = ["DeviceInfo.SoftwareVersion", "ManagementServer.ConnectionRequestURL"];
        let values = values.map(|name| (name, self.get(name)));
        self.model = Arc::clone(&self.factory);
        for (name, value) in values {
            self.set(name, &value);
        }
        self.effects.push(Effect::Reset);
    }

    /// Changes the table of deployment units.
    fn change_unit(&mut self, change: &UnitChange, version: &str) -> Result<Unit, u16> {
        let table = format!("{}{UNITS}", self.root);
        let model = Arc::make_mut(&mut self.model);
        if change.operation == Operation::Install {
            let row = model.add_row(&table).ok_or(code::UNKNOWN_UNIT)?;
            let uuid = if change.uuid.is_empty() { random_uuid() } else { change.uuid.clone() };
            let values = [("UUID", uuid.as_str()), ("URL", &change.url), ("Version", version)];
            for (name, value) in values {
                self.set(&format!("{UNITS}{row}.{name}"), value);
            }
            self.effects.push(Effect::Installed(change.url.clone()));
            return Ok(Unit {
                row: format!("{table}{row}"),
                uuid,
                version: version.to_owned(),
                status: "Installed",
            });
        }
        let units = model.select(&table).unwrap_or_default();
        // An update without a UUID is for the software from this URL.
        let (key, value) = match change.uuid.as_str() {
            "" => (".URL", &change.url),
            uuid => (".UUID", &uuid.to_owned()),
        };
        let is_it =
            |(name, parameter): &&(&str, &super::Parameter)| name.ends_with(key) && parameter.value == *value;
        let row = units.iter().find(is_it).and_then(|(name, _)| name.strip_suffix(key));
        let row = row.ok_or(code::UNKNOWN_UNIT)?.to_owned();
        let (status, effect) = match change.operation {
            Operation::Uninstall => {
                model.delete_row(&format!("{row}."));
                ("Uninstalled", Effect::Uninstalled(change.uuid.clone()))
            }
            _ => {
                if let Some(parameter) = model.get_mut(&format!("{row}.Version")) {
                    version.clone_into(&mut parameter.value);
                }
                ("Installed", Effect::Updated(change.uuid.clone()))
            }
        };
        self.effects.push(effect);
        Ok(Unit { row, uuid: change.uuid.clone(), version: version.to_owned(), status })
    }
}

/// Returns the device's current time.
pub(super) fn now() -> String {
    Timestamp(clock::now_ms() / 1_000 * 1_000).to_string()
}

fn first_line(file: &[u8]) -> String {
    let line = file.split(|byte| *byte == b'\n').next().unwrap_or_default();
    String::from_utf8_lossy(line).trim().to_owned()
}

fn random_uuid() -> String {
    let digits = format!("{:032x}", rand::rng().random::<u128>());
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

/// Downloads or uploads a file.
///
/// # Errors
/// The fault code.
async fn exchange(url: &str, account: &Account, file: Option<&str>) -> Result<Vec<u8>, u16> {
    let (authority, path) = split_url(url).ok_or(code::UNKNOWN_PROTOCOL)?;
    let login = if account.user.is_empty() {
        String::new()
    } else {
        format!("authorization: {}\r\n", account.basic())
    };
    let (method, body) = file.map_or(("GET", ""), |file| ("PUT", file));
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {authority}\r\n{login}content-length: {}\r\n\r\n{body}",
        body.len()
    );
    let fault = if file.is_some() { code::UPLOAD_FAILED } else { code::DOWNLOAD_FAILED };
    let connection = Connection::open(&authority, CONNECT_WITHIN).await;
    let mut connection = connection.map_err(|_| code::NO_FILE_SERVER)?;
    let response = timeout(TRANSFER_WITHIN, connection.send(request.as_bytes(), false)).await;
    let response = response.map_err(|_| fault)?.map_err(|_| fault)?;
    match response.status {
        200..300 => Ok(response.body.to_vec()),
        401 | 403 => Err(code::WRONG_LOGIN),
        404 => Err(code::NO_FILE),
        _ => Err(fault),
    }
}
