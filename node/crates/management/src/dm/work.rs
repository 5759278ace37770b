//! The work of a session: reading the device's description, changing its nodes, and sending it the commands that
//! applications started.
//!
//! A command is a node that the device executes. The mapping names the node; if it names several, the first one that
//! the device has is used. The device reports the result of a long-running command in an alert whose correlator is the
//! command's key.
//!
//! The URL of new software is a child of the command's node. The command is executed only after the device has accepted
//! the URL, because it would otherwise install from an empty or outdated one.

use super::{
    edits::Edits,
    message::Item,
    session::{Command, CommandId, Operation, Report},
};
use crate::{
    common::{self, CommandEnd, CommandKind, DeviceId, Fault},
    cwmp::SessionPlan,
    edit::{Change, Outcome, is_secret},
    location::Position,
    mapping::{Mapping, Object},
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// Status codes that indicate success, also in the alert that an `Exec` causes. Any other code is a failure.
const SUCCESSES: std::ops::Range<u16> = 200..300;
/// The device has only started the command.
const BEGUN: u16 = 202;
const NOT_FOUND: u16 = 404;
/// The device has no such node, or cannot execute it.
const NO_NODE: [u16; 3] = [NOT_FOUND, 405, 406];
/// Child of the command's node that holds the software URL.
const ADDRESS: &str = "PkgURL";
/// Minutes after which a command's outcome counts as unknown. The `minutes` argument overrides this, up to one week.
const USUAL_MINUTES: u64 = 60;
const MINUTES_MAX: u64 = 7 * 24 * 60;

/// The work of one session.
#[derive(Debug)]
pub struct Work {
    mapping: Arc<Mapping>,
    /// The device's values, keyed by node URI.
    values: BTreeMap<String, Item>,
    /// Nodes to read.
    questions: Vec<String>,
    /// Nodes whose leaves are read as well.
    objects: Vec<String>,
    edits: Edits,
    /// Changes whose nodes are set only if they have other values.
    ensured: Vec<Change>,
    waiting: VecDeque<common::Command>,
    /// Commands from earlier sessions whose result the device has not reported.
    earlier_commands: Vec<common::Command>,
    running: Option<RunningCommand>,
    outcomes: Vec<Outcome>,
    /// Commands that did not fit into the last message.
    unsent: Vec<Command>,
    /// Id of the latest SyncML command.
    last: u64,
    /// Start of the session, as Unix time in seconds.
    now: u64,
}

#[derive(Debug)]
struct RunningCommand {
    command: common::Command,
    /// Nodes that have not been tried.
    nodes: VecDeque<String>,
    progress: Progress,
}

/// Progress of a command at one of its nodes.
#[derive(Debug)]
enum Progress {
    /// The next node is to be tried.
    NextNode,
    /// This node is to be executed.
    Ready(String),
    /// The device has no node for the software URL yet.
    NoAddress(String),
    /// The device has not yet responded to this operation for the command at this node.
    Sent(CommandId, Operation, String),
}

/// The next step of a session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NextStep {
    /// Send these commands. An empty list means that the session can end.
    Send(Vec<Command>),
    /// Record that the command or new object with this key is being sent, then call [`Work::recorded`].
    Record(String),
}

impl Work {
    /// Creates the work for a plan. `now` is the Unix time in seconds.
    pub fn new(plan: SessionPlan, now: u64) -> Work {
        let mut waiting = VecDeque::new();
        let mut earlier_commands = Vec::new();
        let mut outcomes = Vec::new();
        for command in plan.commands {
            let end = match &command.send_record {
                None if command.is_cancelled => Some("cancelled before it was sent"),
                None => None,
                // A new session implies that the device has restarted.
                Some(_) if matches!(command.kind, CommandKind::Reboot | CommandKind::Reset) => Some(""),
                // The device may report the result in this session.
                Some(_) => {
                    earlier_commands.push(command);
                    continue;
                }
            };
            match end {
                Some(text) => outcomes.push(end_of(&command, (!text.is_empty()).then_some(("9002", text)))),
                None => waiting.push_back(command),
            }
        }
        let mut questions: Vec<String> = plan.mapping.nodes().cloned().collect();
        questions.extend(plan.objects.iter().cloned());
        let (edits, unchanged) = Edits::new(plan.changes, plan.additions);
        outcomes.extend(unchanged);
        Work {
            mapping: plan.mapping,
            values: BTreeMap::new(),
            questions,
            objects: plan.objects,
            edits,
            ensured: Vec::new(),
            waiting,
            earlier_commands,
            running: None,
            outcomes,
            unsent: Vec::new(),
            last: 0,
            now,
        }
    }

    /// Processes the report in a device's message.
    pub fn take(&mut self, report: &Report) {
        let responses = report.answers.iter().flat_map(|answer| &answer.items);
        for item in report.device_info.iter().chain(responses) {
            self.values.insert(item.uri.clone(), item.clone());
            if item.format == "node" && self.objects.contains(&item.uri) {
                let leaves = item.data.split('/').filter(|name| !name.is_empty());
                self.questions.extend(leaves.map(|name| format!("{}/{name}", item.uri)));
            }
        }
        for alert in report.alerts.iter().filter(|alert| !alert.correlator.is_empty()) {
            let code = alert.item.data.trim();
            let is_success = code.parse().is_ok_and(|code: u16| SUCCESSES.contains(&code));
            let fault = (!is_success).then(|| fault(code, "the device reports a failure"));
            self.earlier_commands.retain(|command| command.key != alert.correlator);
            let end = CommandEnd { key: alert.correlator.clone(), fault, results: Vec::new() };
            self.outcomes.push(Outcome::Ended(end));
        }
        for answer in &report.answers {
            self.edits.handle_response(answer.id, answer.status.unwrap_or_default());
        }
        self.outcomes.extend(self.edits.take_outcomes());
        let Some(RunningCommand { command, nodes, progress }) = &mut self.running else { return };
        let Progress::Sent(id, operation, node) = progress else { return };
        let Some(answer) = report.answers.iter().find(|answer| answer.id == *id) else { return };
        let operation = *operation;
        let node = std::mem::take(node);
        let status = answer.status.unwrap_or_default();
        let end = match (operation, status) {
            (Operation::Replace | Operation::Add, status) if SUCCESSES.contains(&status) => {
                *progress = Progress::Ready(node);
                return;
            }
            (Operation::Replace, NOT_FOUND) => {
                *progress = Progress::NoAddress(node);
                return;
            }
            // The command has not run, so another node can be tried.
            (Operation::Exec | Operation::Add, status) if NO_NODE.contains(&status) && !nodes.is_empty() => {
                *progress = Progress::NextNode;
                return;
            }
            (Operation::Exec, BEGUN) => None,
            (Operation::Exec, status) if SUCCESSES.contains(&status) => Some(None),
            (Operation::Exec, 0) => {
                Some(Some(("9002", "outcome unknown: the device did not respond".to_owned())))
            }
            (Operation::Exec, status) => Some(Some(("9001", format!("the device returned {status}")))),
            (_, status) => {
                let text = format!("not executed: the device returned {status} for {node}/{ADDRESS}");
                Some(Some(("9001", text)))
            }
        };
        if let Some(end) = end {
            let end = end.as_ref().map(|(code, text)| (*code, text.as_str()));
            self.outcomes.push(end_of(command, end));
        }
        self.running = None;
    }

    /// Returns the results since the last call. Store them before the device gets its next message.
    pub fn take_outcomes(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
    }

    /// Requeues the commands that did not fit into the last message, to be sent next.
    pub fn put_back(&mut self, unsent: Vec<Command>) {
        self.unsent = unsent;
    }

    /// Returns true once the device has been asked for all nodes of its description.
    pub fn is_described(&self) -> bool {
        self.unsent.is_empty() && self.questions.iter().all(|node| self.values.contains_key(node))
    }

    /// Reads the nodes of each change, and sets those that have other values.
    pub fn ensure(&mut self, changes: Vec<Change>) {
        self.questions
            .extend(changes.iter().flat_map(|change| &change.parameters).map(|(node, _)| node.clone()));
        self.ensured.extend(changes);
    }

    pub(crate) fn add_command(&mut self, command: common::Command) {
        self.waiting.push_back(command);
    }

    /// Returns the next step.
    pub fn next_step(&mut self) -> NextStep {
        if !self.unsent.is_empty() {
            return NextStep::Send(std::mem::take(&mut self.unsent));
        }
        let questions = std::mem::take(&mut self.questions);
        let questions: Vec<Command> = questions
            .iter()
            .filter(|node| !self.values.contains_key(*node))
            .map(|node| command(&mut self.last, Operation::Get, Item::of(node, ""), ""))
            .collect();
        if !questions.is_empty() {
            return NextStep::Send(questions);
        }
        for mut change in std::mem::take(&mut self.ensured) {
            change.parameters.retain(|(node, value)| is_secret(node) || self.value(node) != Some(value));
            if change.parameters.is_empty() {
                self.outcomes.push(Outcome::Changed(change.number, Ok(())));
            } else {
                self.edits.add(change);
            }
        }
        if let Some(key) = self.edits.to_record() {
            return NextStep::Record(key);
        }
        let edits = self.edits.next(&self.values, &mut self.last);
        if !edits.is_empty() {
            return NextStep::Send(edits);
        }
        if self.running.is_some() {
            return NextStep::Send(self.execute());
        }
        while let Some(command) = self.waiting.pop_front() {
            let nodes: VecDeque<String> = self.mapping.commands(command.kind.cmd_type()).collect();
            if nodes.is_empty() {
                let text = "no OMA DM node is known for this command; specify one in devices.mapping";
                self.outcomes.push(end_of(&command, Some(("9000", text))));
                continue;
            }
            if let Some(fault) = command.fault() {
                self.outcomes.push(end_of(&command, Some((&fault.code, &fault.text))));
                continue;
            }
            let key = command.key.clone();
            self.running = Some(RunningCommand { command, nodes, progress: Progress::NextNode });
            return NextStep::Record(key);
        }
        self.end_overdue();
        NextStep::Send(Vec::new())
    }

    /// Completes the commands that have timed out. This runs last, after the device has sent all its reports.
    fn end_overdue(&mut self) {
        let now = self.now;
        let is_overdue = |command: &common::Command| {
            let minutes = command.argument("minutes").parse().unwrap_or(USUAL_MINUTES).min(MINUTES_MAX);
            command.send_record.as_ref().is_some_and(|send_record| now > send_record.at + 60 * minutes)
        };
        let (overdue, earlier_commands) =
            std::mem::take(&mut self.earlier_commands).into_iter().partition(is_overdue);
        self.earlier_commands = earlier_commands;
        let overdue: Vec<common::Command> = overdue;
        let text = "outcome unknown: the device did not report it in time";
        self.outcomes.extend(overdue.iter().map(|command| end_of(command, Some(("9002", text)))));
    }

    /// Returns the commands for the key that [`NextStep::Record`] named, or skips them if they could not be recorded.
    pub fn recorded(&mut self, is_recorded: bool) -> NextStep {
        if self.edits.to_record().is_some() {
            self.edits.handle_record(is_recorded);
            return self.next_step();
        }
        if !is_recorded {
            self.running = None;
            return self.next_step();
        }
        NextStep::Send(self.execute())
    }

    /// Takes the next step of the running command.
    fn execute(&mut self) -> Vec<Command> {
        let Some(RunningCommand { command: running, nodes, progress }) = &mut self.running else {
            return Vec::new();
        };
        let (operation, node) = match std::mem::replace(progress, Progress::NextNode) {
            Progress::NextNode => match nodes.pop_front() {
                Some(node) if running.kind == CommandKind::Download => (Operation::Replace, node),
                Some(node) => (Operation::Exec, node),
                None => return Vec::new(),
            },
            Progress::NoAddress(node) => (Operation::Add, node),
            Progress::Ready(node) => (Operation::Exec, node),
            sent @ Progress::Sent(..) => {
                *progress = sent;
                return Vec::new();
            }
        };
        let (item, correlator) = match operation {
            Operation::Exec => (Item::of(&node, ""), running.key.as_str()),
            _ => (Item::of(&format!("{node}/{ADDRESS}"), running.argument("url")), ""),
        };
        let command = command(&mut self.last, operation, item, correlator);
        *progress = Progress::Sent(command.id, operation, node);
        vec![command]
    }

    /// Returns the device's software version; empty if it has not been reported.
    pub fn software(&self) -> &str {
        self.value("./DevDetail/SwV").unwrap_or_default()
    }

    fn value(&self, node: &str) -> Option<&str> {
        self.values.get(node).map(|item| item.data.as_str())
    }

    /// Returns the device's description so far, as management objects.
    pub fn objects(&self) -> Vec<Object> {
        let values = self.values.iter().map(|(node, item)| (node.clone(), item.data.clone())).collect();
        self.mapping.objects("", &DeviceId::default(), &values)
    }

    /// Returns the values of the leaves directly below a node, without the node's URI.
    pub fn parameters_of(&self, object: &str) -> Vec<(String, String)> {
        let below =
            self.values.iter().filter(|(_, item)| item.format != "node").filter_map(|(node, item)| {
                let name = node.strip_prefix(object)?.strip_prefix('/')?;
                (!name.contains('/')).then(|| (name.to_owned(), item.data.clone()))
            });
        below.collect()
    }

    /// Returns the position that the device has reported.
    pub fn position(&self) -> Option<Position> {
        self.mapping.position(|node| self.value(node))
    }
}

/// Returns a command with the next number.
pub(super) fn command(last: &mut u64, operation: Operation, item: Item, correlator: &str) -> Command {
    *last += 1;
    Command { id: CommandId(*last), operation, item, correlator: correlator.to_owned() }
}

fn fault(code: &str, text: &str) -> Fault {
    Fault { code: code.to_owned(), text: text.to_owned() }
}

fn end_of(command: &common::Command, end: Option<(&str, &str)>) -> Outcome {
    let fault = end.map(|(code, text)| fault(code, text));
    Outcome::Ended(CommandEnd { key: command.key.clone(), fault, results: Vec::new() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dm::session::{Alert, Answer};

    fn command(key: &str, kind: CommandKind) -> common::Command {
        let arguments = match kind {
            CommandKind::Download => vec![("url".to_owned(), "http://files/1".to_owned())],
            _ => Vec::new(),
        };
        common::Command { key: key.to_owned(), kind, arguments, send_record: None, is_cancelled: false }
    }

    fn work(commands: Vec<common::Command>) -> Work {
        let mut work = Work::new(SessionPlan { commands, ..SessionPlan::default() }, 1_000_000);
        assert!(matches!(work.next_step(), NextStep::Send(questions) if questions.len() == 7));
        work
    }

    fn sent(next: NextStep) -> Vec<Command> {
        match next {
            NextStep::Send(commands) => commands,
            NextStep::Record(key) => panic!("record {key}"),
        }
    }

    /// Returns the fault codes of the finished commands.
    fn ended(work: &mut Work) -> Vec<Option<String>> {
        let code = |outcome| match outcome {
            Outcome::Ended(end) => end.fault.map(|fault| fault.code),
            other => panic!("{other:?}"),
        };
        work.take_outcomes().into_iter().map(code).collect()
    }

    fn answer(exec: &Command, status: u16) -> Report {
        let response = Answer { id: exec.id, status: Some(status), items: Vec::new() };
        Report { answers: vec![response], ..Report::default() }
    }

    #[test]
    fn a_command_is_executed_at_the_first_node_that_the_device_has() {
        let mut work = work(vec![command("k", CommandKind::Reset)]);
        assert_eq!(work.next_step(), NextStep::Record("k".to_owned()));
        let first = sent(work.recorded(true));
        assert_eq!((first.len(), first[0].item.uri.as_str()), (1, "./LAWMO/Operations/FactoryReset"));
        work.take(&answer(&first[0], 404));
        assert_eq!(work.take_outcomes(), []);
        let second = sent(work.next_step());
        assert_eq!(second[0].item.uri, "./Vendor/MSFT/RemoteWipe/doWipe");
        work.take(&answer(&second[0], 200));
        assert_eq!(ended(&mut work), [None]);
        assert_eq!(sent(work.next_step()), []);
    }

    #[test]
    fn the_result_of_a_download_arrives_in_an_alert() {
        let mut work = work(vec![command("k", CommandKind::Download)]);
        work.next_step();
        let address = sent(work.recorded(true));
        let [address] = &address[..] else { panic!("{address:?}") };
        assert_eq!(address.item, Item::of("./FUMO/DownloadAndUpdate/PkgURL", "http://files/1"));
        work.take(&answer(address, 200));
        let exec = sent(work.next_step());
        assert_eq!((exec.len(), exec[0].operation, exec[0].correlator.as_str()), (1, Operation::Exec, "k"));
        work.take(&answer(&exec[0], 202));
        assert_eq!(work.take_outcomes(), [], "it has only begun");
        for (data, code) in [("200", None), ("410", Some("410"))] {
            work.take(&alert("k", data));
            assert_eq!(ended(&mut work), [code.map(str::to_owned)]);
        }
    }

    fn alert(correlator: &str, data: &str) -> Report {
        let item = Item { data: data.to_owned(), ..Item::default() };
        Report { alerts: vec![Alert { correlator: correlator.to_owned(), item }], ..Report::default() }
    }

    #[test]
    fn a_download_starts_only_after_its_url_is_accepted() {
        for (statuses, expected) in [
            (&[200, 200][..], "Replace Exec"),
            (&[404, 200, 200], "Replace Add Exec"),
            (&[425], "Replace 9001"),
            (&[0], "Replace 9001"),
            (&[404, 425], "Replace Add 9001"),
        ] {
            let mut work = work(vec![command("k", CommandKind::Download)]);
            work.next_step();
            let mut commands = sent(work.recorded(true));
            let mut seen = Vec::new();
            for status in statuses {
                let [command] = &commands[..] else { panic!("{seen:?} {commands:?}") };
                seen.push(format!("{:?}", command.operation));
                work.take(&answer(command, *status));
                commands = sent(work.next_step());
            }
            assert_eq!(commands, []);
            seen.extend(ended(&mut work).into_iter().flatten());
            assert_eq!(seen.join(" "), expected, "{statuses:?}");
        }
    }

    #[test]
    fn a_late_report_counts_and_a_missing_one_times_out() {
        let began = |minutes_ago: u64, minutes: Option<&str>| {
            let sent = common::SendRecord { at: 1_000_000 - 60 * minutes_ago, software: String::new() };
            let arguments = minutes.map(|minutes| ("minutes".to_owned(), minutes.to_owned()));
            common::Command {
                send_record: Some(sent),
                arguments: arguments.into_iter().collect(),
                ..command("k", CommandKind::Download)
            }
        };
        let mut reported = work(vec![began(61, None)]);
        assert_eq!(reported.take_outcomes(), [], "the device may still tell how it ended");
        reported.take(&alert("k", "200"));
        assert_eq!(sent(reported.next_step()), []);
        assert_eq!(ended(&mut reported), [None]);
        for (minutes_ago, minutes, is_over) in
            [(61, None, true), (59, None, false), (61, Some("120"), false), (121, Some("120"), true)]
        {
            let mut silent = work(vec![began(minutes_ago, minutes)]);
            assert_eq!(sent(silent.next_step()), []);
            let expected = if is_over { vec![Some("9002".to_owned())] } else { Vec::new() };
            assert_eq!(ended(&mut silent), expected, "{minutes_ago} {minutes:?}");
        }
    }

    #[test]
    fn a_command_without_a_node_fails() {
        let mut work = work(vec![command("k", CommandKind::Upload)]);
        assert_eq!(sent(work.next_step()), []);
        assert_eq!(ended(&mut work), [Some("9000".to_owned())]);
    }

    #[test]
    fn a_device_is_described_by_its_nodes() {
        let mut work = work(Vec::new());
        let item =
            |uri: &str, data: &str| Item { uri: uri.to_owned(), data: data.to_owned(), ..Item::default() };
        let device_info = vec![item("./DevInfo/Man", "ACME"), item("./DevDetail/FwV", "2.1")];
        work.take(&Report { device_info, ..Report::default() });
        let objects = work.objects();
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(objects[0].attributes, [pair("manufacturer", "ACME"), pair("firmwareVersion", "2.1")]);
        assert_eq!(objects.len(), 1);
    }
}
