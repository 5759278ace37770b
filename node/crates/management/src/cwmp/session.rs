//! A session from the server's side, as a state machine: it takes a message and returns the answer.
//!
//! ```text
//! Inform -> InformResponse       the device reports what has ended ... answers
//! nothing -> the first question ... nothing
//! ```
//!
//! The order of the questions: changes and commands of applications, then what the device is, and at last a restart ([`plan`]).
//! A command is recorded as sent before it goes out ([`Step::Record`]).
//!
//! The session asks only for parameters that the device has listed, and for fewer at once after a failure: an unknown name, or
//! too many, fail the whole question, empty its answer or end the device's client. Some devices list everything below a path, not
//! only the next level.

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

/// Messages in one session that a device sends by itself; more of them come from a device in a loop.
const MESSAGES_MAX: u32 = 256;
/// Most questions in one session about what the device is. Changes and commands do not count.
const DESCRIPTIONS_MAX: u32 = 2_000;
/// Roots of the data models of TR-181 and TR-098.
const ROOTS: [&str; 2] = ["Device.", "InternetGatewayDevice."];
/// The object that every device has.
const DEVICE_INFO: &str = "DeviceInfo.";
/// Code of the fault for a name that the device does not know.
pub const UNKNOWN_NAME: &str = "9005";
/// Most parameters in one question.
pub const NAMES_MAX: usize = 32;

/// A session from its Inform to its end.
#[derive(Debug)]
pub struct Session {
    device: DeviceId,
    version: char,
    mapping: Arc<Mapping>,
    events: Vec<Event>,
    /// Seconds since 1970 at its beginning.
    now: u64,
    /// Questions and commands for the time when the device has nothing more to say.
    plan: Option<SessionPlan>,
    findings: Findings,
    /// Most parameters in the next question.
    names_max: usize,
    questions: VecDeque<Question>,
    /// Questions about what the device is, which come after the others.
    descriptions: VecDeque<Question>,
    /// True while such a question is open.
    is_describing: bool,
    /// Number of such questions.
    description_count: u32,
    /// The restart, which comes last.
    restart: Option<Command>,
    /// True if the device transfers a file or changes its software, which a restart would end.
    is_busy: bool,
    /// The question that the device has not answered yet.
    open_question: Option<Question>,
    /// Commands that have been sent and have not ended.
    sent_commands: Vec<Command>,
    outcomes: Vec<Outcome>,
    /// True if the device has answered the wish to be told of changes.
    is_notifying: bool,
    messages: u32,
}

/// Everything that the server wants of a device in one session.
#[derive(Clone, Debug, Default)]
pub struct SessionPlan {
    /// The parameters that applications read.
    pub mapping: Arc<Mapping>,
    /// Commands that have not ended, in their order.
    pub commands: Vec<Command>,
    /// Changes of parameters.
    pub changes: Vec<Change>,
    /// New objects.
    pub additions: Vec<Addition>,
    /// True if the device shall tell what it is.
    pub describe: bool,
    /// Paths of objects whose parameters are wanted, too.
    pub objects: Vec<String>,
    /// Names of further parameters that are wanted, complete or below the root.
    pub parameters: Vec<String>,
    /// Names of parameters whose changes the device shall report at once, if it has them.
    pub notifications: Vec<String>,
    /// Most parameters in one question, if it is known for this device.
    pub names_max: Option<usize>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Question {
    /// The names directly below a path, and then the values of those that are wanted.
    Names(String, Selection),
    Values(Vec<String>),
    Set(Change),
    Delete(Change),
    Add(Addition),
    /// Sets the parameters of an object that was added.
    Fill(Addition, String),
    /// The device shall report changes of these parameters at once.
    Notify(Vec<String>),
    Cancel(Command),
    /// The question if a transfer is still under way. If it is not, it ends like this.
    Transfers(Command, CommandEnd),
    Order(Command),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Selection {
    /// All that the mapping has.
    Mapped,
    All,
    These(Vec<String>),
}

/// The reaction to a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// The server's message.
    Send(String),
    /// The command or the new object with this name is next: record that it is sent, then call [`Session::recorded`].
    Record(String),
    /// The session has ended: an answer without a body.
    End,
}

impl Session {
    /// Begins a session and returns the answer to its Inform. `now`: seconds since 1970.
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
            open_question: None,
            sent_commands: Vec::new(),
            outcomes: Vec::new(),
            is_notifying: false,
            messages: 0,
        };
        session.plan = Some(session.settle_by_inform(plan));
        (session, envelope.answer())
    }

    /// Takes the next message of the device; `None`: a request without a body.
    pub fn step(&mut self, message: Option<&Envelope>) -> Step {
        let Some(envelope) = message else {
            // Some devices answer a question that they do not know with nothing.
            return self.handle_missing_answer("9000", "answered with nothing");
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
            answer => self.handle_answer(answer),
        }
    }

    /// Goes on after an answer that cannot be read, and why.
    pub fn skip(&mut self, why: &str) -> Step {
        self.handle_missing_answer("9004", why)
    }

    fn handle_missing_answer(&mut self, code: &str, text: &str) -> Step {
        self.handle_answer(&Message::Fault(Fault { code: code.to_owned(), text: text.to_owned() }))
    }

    /// Takes the answer to the question that is open, and asks the next one.
    fn handle_answer(&mut self, answer: &Message) -> Step {
        let question = self.open_question.take();
        let is_restarting = matches!(&question, Some(Question::Order(command)) if command.kind.restarts());
        match question {
            Some(Question::Names(path, selection)) => self.names(&path, &selection, answer),
            Some(Question::Values(names)) => self.values(names, answer),
            Some(Question::Set(change)) => {
                let result = self.keep_if_accepted(&change.parameters, answer);
                self.outcomes.push(Outcome::Changed(change.number, result));
            }
            Some(Question::Delete(change)) => {
                let result = match answer {
                    // It is gone already.
                    Message::Fault(fault) if fault.code != UNKNOWN_NAME => Err(fault.clone()),
                    _ => Ok(()),
                };
                self.outcomes.push(Outcome::Changed(change.number, result));
            }
            Some(Question::Add(addition)) => self.handle_added_object(addition, answer),
            Some(Question::Fill(Addition { key, parameters, .. }, object)) => {
                if let Err(fault) = self.keep_if_accepted(&in_object(&object, &parameters), answer) {
                    self.outcomes.push(Outcome::Added { key, object, fault: Some(fault) });
                }
            }
            Some(Question::Notify(_)) => self.is_notifying = true,
            Some(Question::Cancel(command)) => {
                if let Message::Done(_) = answer {
                    let fault = Fault { code: "9001".to_owned(), text: "cancelled".to_owned() };
                    self.sent_commands.retain(|sent_command| sent_command.key != command.key);
                    self.outcomes.push(Outcome::Ended(command.end(Some(fault), Vec::new())));
                }
            }
            Some(Question::Transfers(command, end)) => match answer {
                Message::Done(response) if response.transfers.contains(&command.key) => {
                    self.sent_commands.push(command)
                }
                _ => self.outcomes.push(Outcome::Ended(end)),
            },
            Some(Question::Order(command)) => {
                let end = match answer {
                    Message::Fault(fault) => Some(command.end(Some(fault.clone()), Vec::new())),
                    Message::Done(response) => command.end_by_response(response),
                    _ => None,
                };
                self.is_busy |= end.is_none() && command.kind.reports();
                self.outcomes.extend(end.map(Outcome::Ended));
            }
            None => {}
        }
        if is_restarting && !matches!(answer, Message::Fault(_)) {
            return Step::End;
        }
        self.next()
    }

    /// Keeps new values if the device has accepted them.
    fn keep_if_accepted(&mut self, parameters: &[(String, String)], answer: &Message) -> Result<(), Fault> {
        if let Message::Fault(fault) = answer {
            return Err(fault.clone());
        }
        self.findings.add_accepted(self.findings.to_parameters(parameters).unwrap_or_default());
        Ok(())
    }

    /// Takes the number of a new object, whose parameters are set next.
    fn handle_added_object(&mut self, addition: Addition, answer: &Message) {
        let key = addition.key.clone();
        let (object, fault) = match answer {
            Message::Done(response) if !response.instance.is_empty() => {
                (format!("{}{}.", addition.place, response.instance), None)
            }
            Message::Fault(fault) => (String::new(), Some(fault.clone())),
            _ => {
                let text = "the device did not tell the number of the new object".to_owned();
                (String::new(), Some(Fault { code: "9002".to_owned(), text }))
            }
        };
        if fault.is_none() && !addition.parameters.is_empty() {
            self.questions.push_front(Question::Fill(addition, object.clone()));
            self.questions.push_front(Question::Names(object.clone(), Selection::All));
        }
        self.outcomes.push(Outcome::Added { key, object, fault });
    }

    /// Puts a question before the others of its kind.
    fn ask_next(&mut self, question: Question) {
        let questions = if self.is_describing { &mut self.descriptions } else { &mut self.questions };
        questions.push_front(question);
    }

    /// Asks for the values of wanted parameters, and for the names below objects with such parameters.
    fn names(&mut self, path: &str, selection: &Selection, answer: &Message) {
        let Message::Names(names) = answer else {
            if path == self.findings.root {
                // Some devices list no whole data model.
                let device_info = format!("{path}{DEVICE_INFO}");
                self.ask_next(Question::Names(device_info, Selection::Mapped));
            }
            if let (Selection::All, Message::Fault(fault)) = (selection, answer) {
                self.findings.add_object(path, Some(fault.clone()));
            }
            return;
        };
        // Some devices list the path itself, too.
        let below = names.iter().filter(|name| name.len() > path.len() && name.starts_with(path));
        let (objects, parameters): (Vec<String>, Vec<String>) = match selection {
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
        self.ask_next(Question::Values(parameters));
        for path in objects {
            self.ask_next(Question::Names(path, Selection::Mapped));
        }
    }

    /// Keeps values, and asks again for those that did not come, with fewer at once.
    fn values(&mut self, names: Vec<String>, answer: &Message) {
        let parameters: &[Parameter] = match answer {
            Message::Values(values) => values,
            _ => &[],
        };
        let is_missing = |name: &String| !parameters.iter().any(|parameter| parameter.name == *name);
        let missing: Vec<String> = names.iter().filter(|name| is_missing(name)).cloned().collect();
        self.findings.add(parameters);
        if !missing.is_empty() && names.len() > 1 {
            self.names_max = (names.len() / 2).max(1);
            self.ask_next(Question::Values(missing));
        }
    }

    /// Returns the next question.
    fn pop(&mut self) -> Option<Question> {
        if let Some(question) = self.questions.pop_front() {
            self.is_describing = false;
            return Some(question);
        }
        if self.description_count >= DESCRIPTIONS_MAX {
            for question in mem::take(&mut self.descriptions) {
                if let Question::Values(names) = question {
                    self.findings.forget_objects_of(&names);
                }
            }
        }
        self.is_describing = true;
        self.descriptions.pop_front().or_else(|| {
            self.is_describing = false;
            self.restart.take().filter(|_| !self.is_busy).map(Question::Order)
        })
    }

    fn next(&mut self) -> Step {
        if let Some(plan) = self.plan.take() {
            self.enqueue(plan);
        }
        loop {
            let Some(question) = self.pop() else { return Step::End };
            let text = match question {
                Question::Names(ref path, _) => request::get_names(self.version, path),
                Question::Values(mut names) => {
                    if names.is_empty() {
                        continue;
                    }
                    let rest = names.split_off(names.len().min(self.names_max));
                    self.ask_next(Question::Values(rest));
                    let text = request::get_values(self.version, &names);
                    return self.send(Question::Values(names), text);
                }
                Question::Set(ref change) => match self.findings.to_parameters(&change.parameters) {
                    Ok(parameters) => request::set_values(self.version, &parameters),
                    Err(fault) => {
                        self.outcomes.push(Outcome::Changed(change.number, Err(fault)));
                        continue;
                    }
                },
                Question::Fill(ref addition, ref object) => {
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
                Question::Notify(mut names) => {
                    names
                        .retain(|name| self.findings.to_parameters(&[(name.clone(), String::new())]).is_ok());
                    if names.is_empty() {
                        continue;
                    }
                    let text = request::notify(self.version, &names);
                    return self.send(Question::Notify(names), text);
                }
                Question::Delete(ref change) => {
                    request::delete_object(self.version, change.deleted.as_deref().unwrap_or_default())
                }
                Question::Cancel(ref command) => request::cancel(self.version, command),
                Question::Transfers(..) => request::get_transfers(self.version),
                Question::Order(Command { ref key, .. }) | Question::Add(Addition { ref key, .. }) => {
                    let key = key.clone();
                    self.questions.push_front(question);
                    return Step::Record(key);
                }
            };
            return self.send(question, text);
        }
    }

    fn send(&mut self, question: Question, text: String) -> Step {
        self.description_count += u32::from(self.is_describing);
        self.open_question = Some(question);
        Step::Send(text)
    }

    /// Sends what [`Step::Record`] named, or leaves it out if it could not be recorded as sent.
    pub fn recorded(&mut self, is_recorded: bool) -> Step {
        match self.questions.pop_front() {
            Some(Question::Order(command)) if is_recorded => {
                let text = request::order(self.version, &command);
                self.send(Question::Order(command), text)
            }
            Some(Question::Add(addition)) if is_recorded => {
                let text = request::add_object(self.version, &addition.place);
                self.send(Question::Add(addition), text)
            }
            _ => self.next(),
        }
    }

    /// Returns the results since the last call. Store them before the device gets its next answer.
    pub fn take_outcomes(&mut self) -> Vec<Outcome> {
        mem::take(&mut self.outcomes)
    }

    /// Returns the number of parameters in the question that is open; `None` if it is another question. A device that never
    /// answers may have got too many.
    pub fn unanswered(&self) -> Option<usize> {
        match &self.open_question {
            Some(Question::Values(names)) => Some(names.len()),
            _ => None,
        }
    }

    /// Returns true while the device owes an answer.
    pub fn is_asking(&self) -> bool {
        self.open_question.is_some()
    }

    /// Returns the device, as it states itself.
    pub fn device(&self) -> &DeviceId {
        &self.device
    }

    /// Returns true if the device has been asked to report changes, whatever it has answered.
    pub fn is_notifying(&self) -> bool {
        self.is_notifying
    }

    /// Returns the version of the device's software, as far as it has said.
    pub fn software(&self) -> &str {
        self.value("DeviceInfo.SoftwareVersion").unwrap_or_default()
    }

    /// Returns the newest value of a parameter below the root.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.findings.value(name)
    }

    /// Returns the parameters directly below an object that the device has told, without its path. They may not be all.
    pub fn parameters_of(&self, object: &str) -> Vec<(String, String)> {
        self.findings.parameters_of(object)
    }

    /// Returns a wanted object; `None` if the device was not asked for all of it.
    pub fn object(&self, path: &str) -> Option<ObjectReport> {
        self.findings.object(path)
    }

    /// Returns the tables that the device has listed, as far as management objects show what is in them.
    pub fn tables(&self) -> &[TableReport] {
        self.findings.tables()
    }

    /// Returns the newest position that the device has told.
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

    /// Returns what the device has said of itself so far, as management objects.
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
