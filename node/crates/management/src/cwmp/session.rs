//! The server side of a session, as a state machine that consumes a message and returns the response.
//!
//! ```text
//! Inform -> InformResponse       the device reports finished commands ... responses
//! empty request -> the first RPC ... empty response
//! ```
//!
//! RPCs are sent in this order: the applications' changes and commands, then the queries for the device's description,
//! and finally a reboot ([`plan`]). A command is recorded as sent before it is sent ([`Step::Record`]).
//!
//! The session requests only parameters that the device has listed, and reduces the batch size after a failure. An
//! unknown name or too many names can fail the whole request, produce an empty response, or crash the device's client.
//! Some devices list everything below a path, not only the next level.

mod findings;
mod plan;

pub use findings::{ObjectReport, TableReport};

use super::{
    command::end_by_completion,
    message::{Envelope, Event, Inform, Message, Parameter},
    request,
};
use crate::{
    common::{Command, CommandEnd, DeviceId, Fault},
    edit::{Addition, Change, Outcome},
    location::Position,
    mapping::{LOCATION, Mapping, Object},
};
use findings::Findings;
use std::{
    collections::{BTreeSet, VecDeque},
    mem,
    ops::Bound,
    sync::Arc,
};

/// Maximum number of device-initiated messages in one session. A device that sends more is stuck in a loop.
const MESSAGES_MAX: u32 = 256;
/// Maximum number of description queries in one session. Changes and commands do not count.
const DESCRIPTIONS_MAX: u32 = 2_000;
/// Roots of the TR-181 and TR-098 data models.
const ROOTS: [&str; 2] = ["Device.", "InternetGatewayDevice."];
/// The object that every device has.
const DEVICE_INFO: &str = "DeviceInfo.";
/// Fault code for a name that the device does not know.
pub const UNKNOWN_NAME: &str = "9005";
/// Maximum number of parameters in one request.
pub const NAMES_MAX: usize = 32;

/// A session from its Inform to its end.
#[derive(Debug)]
pub struct Session {
    device: DeviceId,
    version: char,
    mapping: Arc<Mapping>,
    events: Vec<Event>,
    /// Start of the session, as Unix time in seconds.
    now: u64,
    /// The work to enqueue once the device has sent all its own requests.
    plan: Option<SessionPlan>,
    findings: Findings,
    /// Maximum number of parameters in the next request.
    names_max: usize,
    questions: VecDeque<PendingRpc>,
    /// Queries for the device's description, which are sent after the other RPCs.
    descriptions: VecDeque<PendingRpc>,
    /// True while a description query is outstanding.
    is_describing: bool,
    /// Number of description queries sent.
    description_count: u32,
    /// The reboot or reset, which is sent last.
    restart: Option<Command>,
    /// True if the device is transferring a file or changing its software, which a reboot would abort.
    is_busy: bool,
    /// True if the device has started a transfer in this session.
    is_transferring: bool,
    /// The outstanding RPC.
    open_question: Option<PendingRpc>,
    /// Commands that have been sent but have not finished.
    sent_commands: Vec<Command>,
    outcomes: Vec<Outcome>,
    /// True if the device has responded to the request for active notification.
    is_notifying: bool,
    /// True if the device has accepted a reboot or a reset.
    has_restarted: bool,
    /// True if the device repeats a session that has failed.
    is_retry: bool,
    messages: u32,
}

/// The work for a device in one session.
#[derive(Clone, Debug, Default)]
pub struct SessionPlan {
    /// The parameters that applications read.
    pub mapping: Arc<Mapping>,
    /// Unfinished commands, in order.
    pub commands: Vec<Command>,
    /// Parameter changes.
    pub changes: Vec<Change>,
    /// New objects.
    pub additions: Vec<Addition>,
    /// True if the session queries the device's description.
    pub describe: bool,
    /// Paths of additional objects whose parameters are read.
    pub objects: Vec<String>,
    /// Additional parameters to read, by full name or relative to the root.
    pub parameters: Vec<String>,
    /// Parameters whose changes the device must report immediately, if it has them.
    pub notifications: Vec<String>,
    /// Maximum number of parameters in one request, if known for this device.
    pub names_max: Option<usize>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum PendingRpc {
    /// Lists the names directly below a path, then reads the selected values.
    Names(String, Selection),
    Values(Vec<String>),
    Set(Change),
    /// Sets those of the parameters that have other values.
    Ensure(Change),
    Delete(Change),
    Add(Addition),
    /// Sets the parameters of an object that was added.
    Fill(Addition, String),
    /// Makes the device report changes of these parameters immediately.
    Notify(Vec<String>),
    Cancel(Command),
    /// Checks whether a transfer is still in progress. If not, the command finishes with this result.
    Transfers(Command, CommandEnd),
    /// Checks whether a download has reached the device. Only if it has no transfer, the command finishes with this result.
    Delivery(Command, CommandEnd),
    Order(Command),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Selection {
    /// All parameters in the mapping.
    Mapped,
    All,
    These(Vec<String>),
    /// No value, but the numbers of the objects in a table.
    Instances,
}

/// The action to take in response to a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Send this message.
    Send(String),
    /// Record that the command or new object with this key is being sent, then call [`Session::recorded`].
    Record(String),
    /// Close the session with an empty response.
    End,
}

impl Session {
    /// Starts a session and returns the response to its Inform. `now` is the Unix time in seconds.
    pub fn begin(envelope: &Envelope, inform: &Inform, plan: SessionPlan, now: u64) -> (Session, String) {
        let [new, old] = ROOTS;
        let is_old = inform.parameters.iter().any(|parameter| parameter.name.starts_with(old));
        let root = if is_old { old } else { new };
        let mut session = Session {
            device: inform.device.clone(),
            version: envelope.version,
            mapping: Arc::clone(&plan.mapping),
            events: inform.events.clone(),
            now,
            plan: None,
            findings: Findings::new(root, &inform.parameters),
            names_max: plan.names_max.unwrap_or(NAMES_MAX).clamp(1, NAMES_MAX),
            questions: VecDeque::new(),
            descriptions: VecDeque::new(),
            is_describing: false,
            description_count: 0,
            restart: None,
            is_busy: false,
            is_transferring: false,
            open_question: None,
            sent_commands: Vec::new(),
            outcomes: Vec::new(),
            is_notifying: false,
            has_restarted: false,
            is_retry: false,
            messages: 0,
        };
        session.plan = Some(session.settle_by_inform(plan));
        (session, envelope.answer())
    }

    /// Processes the device's next message; `None` stands for a request without a body.
    pub fn step(&mut self, message: Option<&Envelope>) -> Step {
        let Some(envelope) = message else {
            // Some devices respond to an unknown RPC with an empty message.
            return self.handle_missing_response("9000", "the device sent an empty response");
        };
        match &envelope.message {
            Message::Complete(_) | Message::Inform(_) | Message::Other(_) => {
                self.messages += 1;
                if self.messages > MESSAGES_MAX {
                    return Step::End;
                }
                if let Message::Complete(completion) = &envelope.message
                    && let Some(end) = end_by_completion(&self.sent_commands, completion)
                {
                    self.sent_commands.retain(|command| command.key != end.key);
                    self.outcomes.push(Outcome::Ended(end));
                }
                Step::Send(envelope.answer())
            }
            answer => self.handle_response(answer),
        }
    }

    /// Continues after a response that is unreadable for the reason `why`.
    pub fn skip(&mut self, why: &str) -> Step {
        self.handle_missing_response("9004", why)
    }

    fn handle_missing_response(&mut self, code: &str, text: &str) -> Step {
        self.handle_response(&Message::Fault(Fault { code: code.to_owned(), text: text.to_owned() }))
    }

    /// Processes the response to the outstanding RPC, and returns the next step.
    fn handle_response(&mut self, reply: &Message) -> Step {
        let question = self.open_question.take();
        let is_restarting = matches!(&question, Some(PendingRpc::Order(command)) if command.kind.restarts());
        match question {
            Some(PendingRpc::Names(path, selection)) => self.names(&path, &selection, reply),
            Some(PendingRpc::Values(names)) => self.values(names, reply),
            Some(PendingRpc::Set(change) | PendingRpc::Ensure(change)) => {
                let result = self.keep_if_accepted(&change.parameters, reply);
                self.outcomes.push(Outcome::Changed(change.number, result));
            }
            Some(PendingRpc::Delete(change)) => {
                let result = match reply {
                    // An unknown name means that the object is already deleted.
                    Message::Fault(fault) if fault.code != UNKNOWN_NAME => Err(fault.clone()),
                    _ => Ok(()),
                };
                self.outcomes.push(Outcome::Changed(change.number, result));
            }
            Some(PendingRpc::Add(addition)) => self.handle_added_object(addition, reply),
            Some(PendingRpc::Fill(Addition { key, parameters, .. }, object)) => {
                if let Err(fault) = self.keep_if_accepted(&in_object(&object, &parameters), reply) {
                    self.outcomes.push(Outcome::Added { key, object, fault: Some(fault) });
                }
            }
            Some(PendingRpc::Notify(_)) => self.is_notifying = true,
            Some(PendingRpc::Cancel(command)) => {
                if let Message::Done(_) = reply {
                    let fault = Fault { code: "9001".to_owned(), text: "cancelled".to_owned() };
                    self.sent_commands.retain(|sent_command| sent_command.key != command.key);
                    self.outcomes.push(Outcome::Ended(command.end(Some(fault), Vec::new())));
                }
            }
            Some(PendingRpc::Transfers(command, end)) => match reply {
                Message::Done(response) if response.transfers.contains(&command.key) => {
                    self.sent_commands.push(command)
                }
                _ => self.outcomes.push(Outcome::Ended(end)),
            },
            Some(PendingRpc::Delivery(command, end)) => match reply {
                Message::Done(response) if response.transfers.is_empty() => {
                    self.outcomes.push(Outcome::Ended(end))
                }
                _ => self.sent_commands.push(command),
            },
            Some(PendingRpc::Order(command)) => {
                let end = match reply {
                    Message::Fault(fault) => Some(command.end(Some(fault.clone()), Vec::new())),
                    Message::Done(response) => command.end_by_response(response),
                    _ => None,
                };
                if end.is_none() && command.kind.reports() {
                    self.is_busy = true;
                    self.is_transferring |= command.kind.transfers();
                }
                self.outcomes.extend(end.map(Outcome::Ended));
            }
            None => {}
        }
        if is_restarting && !matches!(reply, Message::Fault(_)) {
            self.has_restarted = true;
            return Step::End;
        }
        self.next()
    }

    /// Keeps new values if the device has accepted them.
    fn keep_if_accepted(&mut self, parameters: &[(String, String)], response: &Message) -> Result<(), Fault> {
        if let Message::Fault(fault) = response {
            return Err(fault.clone());
        }
        self.findings.add_accepted(self.findings.to_parameters(parameters).unwrap_or_default());
        Ok(())
    }

    /// Processes the instance number of a new object, and queues setting its parameters.
    fn handle_added_object(&mut self, addition: Addition, reply: &Message) {
        let key = addition.key.clone();
        let (object, fault) = match reply {
            Message::Done(response) if !response.instance.is_empty() => {
                (format!("{}{}.", addition.place, response.instance), None)
            }
            Message::Fault(fault) => (String::new(), Some(fault.clone())),
            _ => {
                let text = "the device did not return the instance number of the new object".to_owned();
                (String::new(), Some(Fault { code: "9002".to_owned(), text }))
            }
        };
        if fault.is_none() && !addition.parameters.is_empty() {
            self.questions.push_front(PendingRpc::Fill(addition, object.clone()));
            self.questions.push_front(PendingRpc::Names(object.clone(), Selection::All));
        }
        self.outcomes.push(Outcome::Added { key, object, fault });
    }

    /// Puts an RPC at the front of the queue that the outstanding RPC came from.
    fn enqueue_front(&mut self, question: PendingRpc) {
        let questions = if self.is_describing { &mut self.descriptions } else { &mut self.questions };
        questions.push_front(question);
    }

    /// Queues requests for the values of the selected parameters, and for the names below objects that contain such
    /// parameters.
    fn names(&mut self, path: &str, selection: &Selection, response: &Message) {
        let Message::Names(names) = response else {
            if path == self.findings.root {
                // Some devices cannot list the root of their data model.
                let device_info = format!("{path}{DEVICE_INFO}");
                self.enqueue_front(PendingRpc::Names(device_info, Selection::Mapped));
            }
            if let (Selection::All, Message::Fault(fault)) = (selection, response) {
                self.findings.add_object(path, Some(fault.clone()));
            }
            return;
        };
        // Some devices list the path itself, too.
        let below = names.iter().filter(|name| name.len() > path.len() && name.starts_with(path));
        let (objects, parameters): (Vec<String>, Vec<String>) = match selection {
            Selection::Instances => return self.findings.add_instances(path, Some(names)),
            Selection::These(wanted) => {
                (Vec::new(), names.iter().filter(|name| wanted.contains(name)).cloned().collect())
            }
            Selection::All => {
                self.findings.add_object(path, None);
                (Vec::new(), below.filter(|name| !name[path.len()..].contains('.')).cloned().collect())
            }
            Selection::Mapped => {
                let listed: BTreeSet<&str> = names.iter().map(String::as_str).collect();
                let root = self.findings.root;
                let mapping = &self.mapping;
                let leads = |name: &str| mapping.leads(name.strip_prefix(root).unwrap_or_default());
                let is_listed = |object: &str| {
                    let after = (Bound::Excluded(object), Bound::Unbounded);
                    listed.range::<str, _>(after).next().is_some_and(|next| next.starts_with(object))
                };
                let tables = mapping.tables().into_iter().map(|table| format!("{root}{table}"));
                let is_complete =
                    |table: &String| table == path || table.starts_with(path) && is_listed(table);
                for table in tables.filter(is_complete) {
                    self.findings.add_table(&table, names);
                }
                below
                    .filter(|name| leads(name) && !(name.ends_with('.') && is_listed(name)))
                    .cloned()
                    .partition(|name| name.ends_with('.'))
            }
        };
        self.enqueue_front(PendingRpc::Values(parameters));
        for path in objects {
            self.enqueue_front(PendingRpc::Names(path, Selection::Mapped));
        }
    }

    /// Stores values, and requests the missing ones again in smaller batches.
    fn values(&mut self, names: Vec<String>, response: &Message) {
        let parameters: &[Parameter] = match response {
            Message::Values(values) => values,
            _ => &[],
        };
        let is_missing = |name: &String| !parameters.iter().any(|parameter| parameter.name == *name);
        let missing: Vec<String> = names.iter().filter(|name| is_missing(name)).cloned().collect();
        self.findings.add(parameters);
        if !missing.is_empty() && names.len() > 1 {
            self.names_max = (names.len() / 2).max(1);
            self.enqueue_front(PendingRpc::Values(missing));
        }
    }

    /// Returns the next RPC.
    fn pop(&mut self) -> Option<PendingRpc> {
        if let Some(question) = self.questions.pop_front() {
            self.is_describing = false;
            return Some(question);
        }
        if self.description_count >= DESCRIPTIONS_MAX {
            for question in mem::take(&mut self.descriptions) {
                if let PendingRpc::Values(names) = question {
                    self.findings.forget_objects_of(&names);
                }
            }
        }
        self.is_describing = true;
        self.descriptions.pop_front().or_else(|| {
            self.is_describing = false;
            self.restart.take().filter(|_| !self.is_busy).map(PendingRpc::Order)
        })
    }

    fn next(&mut self) -> Step {
        if let Some(plan) = self.plan.take() {
            self.enqueue(plan);
        }
        loop {
            let Some(question) = self.pop() else { return Step::End };
            let text = match question {
                PendingRpc::Names(ref path, _) => request::get_names(self.version, path),
                PendingRpc::Values(mut names) => {
                    if names.is_empty() {
                        continue;
                    }
                    let rest = names.split_off(names.len().min(self.names_max));
                    self.enqueue_front(PendingRpc::Values(rest));
                    let text = request::get_values(self.version, &names);
                    return self.send(PendingRpc::Values(names), text);
                }
                PendingRpc::Set(ref change) => match self.findings.to_parameters(&change.parameters) {
                    Ok(parameters) => request::set_values(self.version, &parameters),
                    Err(fault) => {
                        self.outcomes.push(Outcome::Changed(change.number, Err(fault)));
                        continue;
                    }
                },
                PendingRpc::Ensure(mut change) => {
                    change.parameters.retain(|(name, value)| !self.findings.has_value(name, value));
                    if change.parameters.is_empty() {
                        self.outcomes.push(Outcome::Changed(change.number, Ok(())));
                    } else {
                        self.questions.push_front(PendingRpc::Set(change));
                    }
                    continue;
                }
                PendingRpc::Fill(ref addition, ref object) => {
                    match self.findings.to_parameters(&in_object(object, &addition.parameters)) {
                        Ok(parameters) => request::set_values(self.version, &parameters),
                        Err(fault) => {
                            let key = addition.key.clone();
                            let object = object.clone();
                            self.outcomes.push(Outcome::Added { key, object, fault: Some(fault) });
                            continue;
                        }
                    }
                }
                PendingRpc::Notify(mut names) => {
                    names
                        .retain(|name| self.findings.to_parameters(&[(name.clone(), String::new())]).is_ok());
                    if names.is_empty() {
                        continue;
                    }
                    let text = request::notify(self.version, &names);
                    return self.send(PendingRpc::Notify(names), text);
                }
                PendingRpc::Delete(ref change) => {
                    request::delete_object(self.version, change.deleted.as_deref().unwrap_or_default())
                }
                PendingRpc::Cancel(ref command) => request::cancel(self.version, command),
                PendingRpc::Transfers(..) | PendingRpc::Delivery(..) => request::get_transfers(self.version),
                PendingRpc::Order(Command { ref key, .. }) | PendingRpc::Add(Addition { ref key, .. }) => {
                    let key = key.clone();
                    self.questions.push_front(question);
                    return Step::Record(key);
                }
            };
            return self.send(question, text);
        }
    }

    fn send(&mut self, question: PendingRpc, text: String) -> Step {
        self.description_count += u32::from(self.is_describing);
        self.open_question = Some(question);
        Step::Send(text)
    }

    /// Sends the RPC that [`Step::Record`] named, or skips it if it could not be recorded as sent.
    pub fn recorded(&mut self, is_recorded: bool) -> Step {
        match self.questions.pop_front() {
            Some(PendingRpc::Order(command)) if is_recorded => {
                let text = request::order(self.version, &command);
                self.send(PendingRpc::Order(command), text)
            }
            Some(PendingRpc::Add(addition)) if is_recorded => {
                let text = request::add_object(self.version, &addition.place);
                self.send(PendingRpc::Add(addition), text)
            }
            _ => self.next(),
        }
    }

    /// Returns the results since the last call. Store them before sending the device the next message.
    pub fn take_outcomes(&mut self) -> Vec<Outcome> {
        mem::take(&mut self.outcomes)
    }

    /// Returns the number of parameters in the outstanding request for values; `None` if there is no such request. A
    /// device that never responds may have received too many.
    pub fn unanswered(&self) -> Option<usize> {
        match &self.open_question {
            Some(PendingRpc::Values(names)) => Some(names.len()),
            _ => None,
        }
    }

    /// Returns true while an RPC is outstanding.
    pub fn is_asking(&self) -> bool {
        self.open_question.is_some()
    }

    /// Returns the identity that the device claims.
    pub fn device(&self) -> &DeviceId {
        &self.device
    }

    /// Returns true if the device has responded to the request for active notification, even with a fault.
    pub fn is_notifying(&self) -> bool {
        self.is_notifying
    }

    /// Returns the device's software version; empty if it has not been reported.
    pub fn software(&self) -> &str {
        self.value("DeviceInfo.SoftwareVersion").unwrap_or_default()
    }

    /// Returns the newest value of a parameter below the root.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.findings.value(name)
    }

    /// Returns the reported parameters directly below an object, without its path. The list may be incomplete.
    pub fn parameters_of(&self, object: &str) -> Vec<(String, String)> {
        self.findings.parameters_of(object)
    }

    /// Returns a requested object; `None` if it was not read completely.
    pub fn object(&self, path: &str) -> Option<ObjectReport> {
        self.findings.object(path)
    }

    /// Returns the mapped tables that the device has listed.
    pub fn tables(&self) -> &[TableReport] {
        self.findings.tables()
    }

    /// Returns the newest position that the device has reported.
    pub fn position(&self) -> Option<Position> {
        let document = |(name, value): (&str, &str)| {
            let place = name.strip_prefix(LOCATION)?.strip_suffix("DataObject")?;
            let time = self.value(&format!("{LOCATION}{place}AcquiredTime")).unwrap_or_default();
            Position::read(value, time)
        };
        let positions = self.findings.below_root().filter_map(document);
        let newest = positions.max_by(|one, other| one.time.cmp(&other.time));
        newest.or_else(|| self.mapping.position(|name| self.value(name)))
    }

    /// Returns the device's description so far, as management objects.
    pub fn objects(&self) -> Vec<Object> {
        let values = self.findings.below_root().map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.mapping.objects(self.findings.root, &self.device, &values.collect())
    }
}

/// Returns parameters of an object with their full names.
fn in_object(object: &str, parameters: &[(String, String)]) -> Vec<(String, String)> {
    parameters.iter().map(|(name, value)| (format!("{object}{name}"), value.clone())).collect()
}

#[cfg(test)]
mod tests;
