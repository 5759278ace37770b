//! Responses to the edge's remote procedure calls (RPCs).

use std::sync::Arc;
use std::time::Duration;

use roxmltree::Node;
use tokio::time::Instant;

use super::data_model::{Parameter, is_path};
use super::message::{Fault, Message, array, child, code, escape, kind, text};
use super::tasks::{Task, Transfer, UnitChange, Work};
use super::{Effect, State};

/// The methods that a device supports.
const METHODS: [&str; 17] = [
    "GetRPCMethods",
    "GetParameterNames",
    "GetParameterValues",
    "SetParameterValues",
    "GetParameterAttributes",
    "SetParameterAttributes",
    "AddObject",
    "DeleteObject",
    "Reboot",
    "FactoryReset",
    "Download",
    "Upload",
    "ScheduleInform",
    "ScheduleDownload",
    "ChangeDUState",
    "GetAllQueuedTransfers",
    "CancelTransfer",
];
/// Maximum length of CommandKey and ParameterKey.
const KEY_CHARACTERS_MAX: usize = 32;
/// The response for a transfer that starts after the session.
const NOT_YET: &str = "<Status>1</Status><StartTime>0001-01-01T00:00:00Z</StartTime>\
                       <CompleteTime>0001-01-01T00:00:00Z</CompleteTime>";

/// A reaction to an RPC other than its normal response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    Fault(Fault),
    /// An empty request, as if there had been no RPC.
    EmptyRequest,
    HangUp,
}

impl From<u16> for Refusal {
    fn from(code: u16) -> Refusal {
        Refusal::Fault(Fault { code, parameters: Vec::new() })
    }
}

const INVALID: u16 = code::INVALID_ARGUMENTS;

/// Returns the texts of arguments, all of which the schema requires.
fn arguments<'a, const N: usize>(call: Node<'a, 'a>, names: [&str; N]) -> Result<[&'a str; N], Refusal> {
    let mut texts = [""; N];
    for (text, name) in texts.iter_mut().zip(names) {
        *text = child(call, name).ok_or(INVALID)?.text().unwrap_or_default();
        if name.ends_with("Key") && text.chars().count() > KEY_CHARACTERS_MAX {
            return Err(INVALID.into());
        }
    }
    Ok(texts)
}

/// Returns the elements of an array.
fn items<'a>(call: Node<'a, 'a>, array: &str) -> Result<Vec<Node<'a, 'a>>, Refusal> {
    let array = child(call, array).ok_or(INVALID)?;
    Ok(array.children().filter(|item| item.is_element()).collect())
}

fn boolean(text: &str) -> Result<bool, Refusal> {
    match text {
        "1" | "true" => Ok(true),
        "0" | "false" => Ok(false),
        _ => Err(INVALID.into()),
    }
}

fn seconds(text: &str) -> Result<Duration, Refusal> {
    Ok(Duration::from_secs(text.parse::<u32>().map_err(|_| INVALID)?.into()))
}

impl State {
    /// Returns the content of the response to an RPC.
    ///
    /// # Errors
    /// The device returns a fault, sends an empty request, or disconnects.
    pub(super) fn answer(&mut self, call: &Message<'_>) -> Result<String, Refusal> {
        if self.lost_rpc.take_if(|lost| *lost == call.name).is_some() {
            return Err(Refusal::HangUp);
        }
        let element = call.element;
        match call.name {
            "GetRPCMethods" => {
                let methods = METHODS.map(|name| format!("<string>{name}</string>"));
                Ok(array("MethodList", "xsd:string", &methods))
            }
            "GetParameterNames" => self.names(element),
            "GetParameterValues" => self.values(element),
            "SetParameterValues" => self.set_values(element),
            "GetParameterAttributes" => self.attributes(element),
            "SetParameterAttributes" => self.set_attributes(element),
            "AddObject" => {
                let [table, key] = arguments(element, ["ObjectName", "ParameterKey"])?;
                let row = Arc::make_mut(&mut self.model).add_row(table).ok_or(code::INVALID_NAME)?;
                self.effects.push(Effect::Added(format!("{table}{row}.")));
                self.set("ManagementServer.ParameterKey", key);
                Ok(format!("<InstanceNumber>{row}</InstanceNumber><Status>0</Status>"))
            }
            "DeleteObject" => {
                let [row, key] = arguments(element, ["ObjectName", "ParameterKey"])?;
                if !Arc::make_mut(&mut self.model).delete_row(row) {
                    return Err(code::INVALID_NAME.into());
                }
                self.effects.push(Effect::Deleted(row.to_owned()));
                self.set("ManagementServer.ParameterKey", key);
                Ok("<Status>0</Status>".to_owned())
            }
            "Reboot" => {
                let [key] = arguments(element, ["CommandKey"])?;
                Ok(self.add_task(Work::Reboot, key, Duration::ZERO))
            }
            "FactoryReset" => Ok(self.add_task(Work::Reset, "", Duration::ZERO)),
            "ScheduleInform" => {
                let [delay, key] = arguments(element, ["DelaySeconds", "CommandKey"])?;
                Ok(self.add_task(Work::Inform, key, seconds(delay)?))
            }
            "Download" | "Upload" | "ScheduleDownload" => self.transfer(call),
            "ChangeDUState" => {
                let changes = element.children().filter(|change| change.has_tag_name("Operations"));
                let changes: Option<Vec<UnitChange>> = changes.map(UnitChange::read).collect();
                let changes = changes.filter(|changes| !changes.is_empty()).ok_or(INVALID)?;
                Ok(self.add_task(Work::ChangeUnits(changes), text(element, "CommandKey"), Duration::ZERO))
            }
            "GetAllQueuedTransfers" => Ok(self.queued_transfers()),
            "CancelTransfer" => {
                let [key] = arguments(element, ["CommandKey"])?;
                let is_it = |task: &Task| task.command_key == key && matches!(task.work, Work::Transfer(_));
                let at = self.tasks.iter().position(is_it).ok_or(code::NO_SUCH_TRANSFER)?;
                self.tasks.remove(at);
                Ok(String::new())
            }
            _ if self.habits.empty_request_for_unknown_rpc => Err(Refusal::EmptyRequest),
            _ => Err(code::UNKNOWN_METHOD.into()),
        }
    }

    /// Schedules a task for after the session. Returns the content of the response, which is empty.
    fn add_task(&mut self, work: Work, command_key: &str, delay: Duration) -> String {
        self.tasks.push(Task { work, command_key: command_key.to_owned(), due: Instant::now() + delay });
        String::new()
    }

    fn names(&self, call: Node<'_, '_>) -> Result<String, Refusal> {
        let [path, next_level] = arguments(call, ["ParameterPath", "NextLevel"])?;
        let next_level = boolean(next_level)?;
        if path.is_empty() && self.habits.no_empty_path {
            return Err(code::INVALID_NAME.into());
        }
        if next_level && !is_path(path) {
            return Err(INVALID.into());
        }
        let next_level = next_level && !self.habits.lists_everything;
        let names = self.model.names(path, next_level).ok_or(code::INVALID_NAME)?;
        let info = |(name, is_writable): (&str, bool)| {
            format!(
                "<ParameterInfoStruct><Name>{}</Name><Writable>{}</Writable></ParameterInfoStruct>",
                self.habits.key(name),
                self.habits.boolean(is_writable)
            )
        };
        let names: Vec<String> = names.into_iter().map(info).collect();
        Ok(array("ParameterList", "cwmp:ParameterInfoStruct", &names))
    }

    /// Rejects requests with too many names.
    fn check_count(&self, names: usize) -> Result<(), Refusal> {
        match self.habits.names_max {
            0 => Ok(()),
            max if names <= max => Ok(()),
            _ if self.habits.hangs_up_above_names_max => Err(Refusal::HangUp),
            _ => Err(code::TOO_MANY.into()),
        }
    }

    /// Returns the parameters that a list of names and paths selects.
    fn selected(&self, call: Node<'_, '_>) -> Result<Vec<(&str, &Parameter)>, Refusal> {
        let names = items(call, "ParameterNames")?;
        self.check_count(names.len())?;
        let mut selected = Vec::new();
        for name in names {
            match self.model.select(name.text().unwrap_or_default()) {
                Some(found) => selected.extend(found),
                None if self.habits.hangs_up_at_unknown_name => return Err(Refusal::HangUp),
                None if self.habits.empty_list_for_unknown_name => return Ok(Vec::new()),
                None => return Err(code::INVALID_NAME.into()),
            }
        }
        Ok(selected)
    }

    fn values(&self, call: Node<'_, '_>) -> Result<String, Refusal> {
        let values = self.selected(call)?;
        let values: Vec<String> =
            values.iter().map(|(name, parameter)| self.habits.value(name, parameter)).collect();
        Ok(array("ParameterList", "cwmp:ParameterValueStruct", &values))
    }

    /// Sets all values or none.
    fn set_values(&mut self, call: Node<'_, '_>) -> Result<String, Refusal> {
        let [_, key] = arguments(call, ["ParameterList", "ParameterKey"])?;
        let mut values: Vec<(&str, &str, &str)> = Vec::new();
        for item in items(call, "ParameterList")? {
            let [name, value] = arguments(item, ["Name", "Value"])?;
            if values.iter().any(|(known, ..)| *known == name) {
                return Err(INVALID.into());
            }
            values.push((name, value, child(item, "Value").map_or("", kind)));
        }
        self.check_count(values.len())?;
        let refusal = |(name, value, kind): &(&str, &str, &str)| {
            let code = self.model.refusal(name, kind, value, self.habits)?;
            Some(((*name).to_owned(), code))
        };
        let parameters: Vec<_> = values.iter().filter_map(refusal).collect();
        if !parameters.is_empty() {
            return Err(Refusal::Fault(Fault { code: INVALID, parameters }));
        }
        let model = Arc::make_mut(&mut self.model);
        for (name, value, _) in values {
            if let Some(parameter) = model.get_mut(name) {
                value.clone_into(&mut parameter.value);
                self.effects.push(Effect::Set(name.to_owned(), value.to_owned()));
            }
        }
        self.set("ManagementServer.ParameterKey", key);
        Ok("<Status>0</Status>".to_owned())
    }

    fn attributes(&self, call: Node<'_, '_>) -> Result<String, Refusal> {
        let attributes = |(name, parameter): (&str, &Parameter)| {
            format!(
                "<ParameterAttributeStruct><Name>{}</Name><Notification>{}</Notification>{}</ParameterAttributeStruct>",
                self.habits.key(name),
                parameter.notification,
                array("AccessList", "xsd:string", &[])
            )
        };
        let attributes: Vec<String> = self.selected(call)?.into_iter().map(attributes).collect();
        Ok(array("ParameterList", "cwmp:ParameterAttributeStruct", &attributes))
    }

    /// Sets all attributes or none.
    fn set_attributes(&mut self, call: Node<'_, '_>) -> Result<String, Refusal> {
        let mut notifications: Vec<(String, u8)> = Vec::new();
        for item in items(call, "ParameterList")? {
            let names = ["Name", "NotificationChange", "Notification", "AccessListChange", "AccessList"];
            let [name, changes, notification, ..] = arguments(item, names)?;
            let notification = notification.parse().ok().filter(|value| *value <= 2).ok_or(INVALID)?;
            let parameters = self.model.select(name).ok_or(code::INVALID_NAME)?;
            if boolean(changes)? {
                notifications.extend(parameters.into_iter().map(|(name, _)| (name.to_owned(), notification)));
            }
        }
        let model = Arc::make_mut(&mut self.model);
        for (name, notification) in notifications {
            if let Some(parameter) = model.get_mut(&name) {
                parameter.notification = notification;
            }
        }
        Ok(String::new())
    }

    fn transfer(&mut self, call: &Message<'_>) -> Result<String, Refusal> {
        let names = ["CommandKey", "FileType", "URL", "Username", "Password"];
        let [key, file_type, url, user, password] = arguments(call.element, names)?;
        let (delay, event) = match call.name {
            "ScheduleDownload" => {
                arguments(call.element, ["FileSize", "TargetFileName"])?;
                let windows = items(call.element, "TimeWindowList")?;
                let window = *windows.first().ok_or(INVALID)?;
                let names = ["WindowStart", "WindowEnd", "WindowMode", "UserMessage", "MaxRetries"];
                (arguments(window, names)?[0], "M ScheduleDownload")
            }
            "Download" => {
                let names = ["DelaySeconds", "FileSize", "TargetFileName", "SuccessURL", "FailureURL"];
                (arguments(call.element, names)?[0], "M Download")
            }
            _ => (arguments(call.element, ["DelaySeconds"])?[0], "M Upload"),
        };
        self.transfer_passwords.push(password.to_owned());
        let transfer = Transfer::new(event, file_type, url, user, password);
        self.add_task(Work::Transfer(transfer), key, seconds(delay)?);
        Ok(if call.name == "ScheduleDownload" { String::new() } else { NOT_YET.to_owned() })
    }

    fn queued_transfers(&self) -> String {
        let transfer = |task: &Task| {
            let Work::Transfer(transfer) = &task.work else { return None };
            Some(format!(
                "<AllQueuedTransferStruct><CommandKey>{}</CommandKey><State>1</State><IsDownload>{}</IsDownload>\
                 <FileType>{}</FileType><FileSize>0</FileSize><TargetFileName/></AllQueuedTransferStruct>",
                self.habits.key(&task.command_key),
                self.habits.boolean(!transfer.is_upload()),
                escape(&transfer.file_type),
            ))
        };
        let transfers: Vec<String> = self.tasks.iter().filter_map(transfer).collect();
        array("TransferList", "cwmp:AllQueuedTransferStruct", &transfers)
    }
}
