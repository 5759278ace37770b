use super::*;
use crate::{
    common::{CommandKind, SendRecord},
    cwmp::{Completion, DeviceResponse},
    document::Element,
};

const NOW: u64 = 1_000_000;

fn envelope(message: Message) -> Envelope {
    Envelope { id: "1".to_owned(), version: '0', message }
}

fn parameter(name: &str, value: &str, kind: &str) -> Parameter {
    Parameter { name: name.to_owned(), value: value.to_owned(), kind: kind.to_owned() }
}

fn pair(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn command(key: &str, kind: CommandKind) -> Command {
    let arguments: &[(&str, &str)] = match kind {
        CommandKind::Download | CommandKind::Upload => &[("url", "http://files/1")],
        CommandKind::ScheduleInform => &[("delaySeconds", "60")],
        _ => &[],
    };
    let arguments = arguments.iter().map(|(name, value)| pair(name, value)).collect();
    Command { key: key.to_owned(), kind, arguments, send_record: None, is_cancelled: false }
}

fn sent(key: &str, kind: CommandKind, ago: u64) -> Command {
    let sent = Some(SendRecord { at: NOW - ago, software: "1.0".to_owned() });
    Command { send_record: sent, ..command(key, kind) }
}

fn inform(root: &str, software: &str, events: &[(&str, &str)]) -> Inform {
    let event = |(code, key): &(&str, &str)| Event { code: (*code).to_owned(), key: (*key).to_owned() };
    Inform {
        device: DeviceId { manufacturer: "ACME".to_owned(), ..DeviceId::default() },
        events: events.iter().map(event).collect(),
        parameters: vec![parameter(&format!("{root}DeviceInfo.SoftwareVersion"), software, "string")],
    }
}

fn begin_session(events: &[(&str, &str)], plan: SessionPlan) -> Session {
    let inform = inform("Device.", "1.0", events);
    Session::begin(&envelope(Message::Inform(inform.clone())), &inform, plan, NOW).0
}

/// Returns the name of the message that a step sends, with its texts; empty at the end.
fn sends(step: &Step) -> (String, Vec<String>) {
    fn texts(element: &Element, into: &mut Vec<String>) {
        into.extend((!element.text.is_empty()).then(|| element.text.clone()));
        element.children.iter().for_each(|child| texts(child, into));
    }
    match step {
        Step::Send(text) => {
            let read = Element::read(text).unwrap();
            let message = &read.child("Body").unwrap().children[0];
            let mut found = Vec::new();
            texts(message, &mut found);
            (message.name.clone(), found)
        }
        Step::Record(key) => (format!("record {key}"), Vec::new()),
        Step::End => Default::default(),
    }
}

/// A mock device that responds to RPCs from its data model.
struct Device {
    parameters: Vec<Parameter>,
    /// Maximum number of names that the device accepts in one request.
    most: usize,
    /// Lists this name but does not know it.
    broken: &'static str,
    /// Responds to an unknown name with an empty list instead of a fault.
    is_silent: bool,
    /// Lists everything below a path, not only the next level.
    lists_all: bool,
    asked: Vec<String>,
}

impl Device {
    fn new(parameters: Vec<Parameter>) -> Device {
        let most = usize::MAX;
        let asked = Vec::new();
        Device { parameters, most, broken: "", is_silent: false, lists_all: false, asked }
    }

    fn answer(&mut self, step: &Step) -> Option<Message> {
        let (name, texts) = sends(step);
        self.asked.push(name.clone());
        let fault = |code: &str| Message::Fault(Fault { code: code.to_owned(), text: "no".to_owned() });
        Some(match name.as_str() {
            "" => return None,
            "GetParameterNames" => {
                let path = &texts[0];
                assert!(path.ends_with('.') && path.len() > 1, "the root is never asked for: {path:?}");
                if self.lists_all {
                    let names = self.parameters.iter().flat_map(|known| {
                        known
                            .name
                            .match_indices('.')
                            .map(|(dot, _)| &known.name[..=dot])
                            .chain([known.name.as_str()])
                    });
                    let below: BTreeSet<&str> = names.filter(|name| name.starts_with(path)).collect();
                    return Some(Message::Names(below.into_iter().map(str::to_owned).collect()));
                }
                let below = self.parameters.iter().filter_map(|known| known.name.strip_prefix(path.as_str()));
                let mut names: Vec<String> = below
                    .map(|rest| format!("{path}{}", rest.split_inclusive('.').next().unwrap_or_default()))
                    .collect();
                names.dedup();
                Message::Names(names)
            }
            "GetParameterValues" if texts.len() > self.most => fault("9002"),
            "GetParameterValues" => {
                let is_known = |known: &&Parameter, name: &str| known.name == name && name != self.broken;
                let known =
                    |name: &String| self.parameters.iter().find(|known| is_known(known, name)).cloned();
                let values: Vec<_> = texts.iter().filter_map(known).collect();
                match values.len() == texts.len() {
                    true => Message::Values(values),
                    false if self.is_silent => Message::Values(Vec::new()),
                    false => fault("9005"),
                }
            }
            _ => Message::Done(DeviceResponse { is_begun: true, ..DeviceResponse::default() }),
        })
    }

    /// Runs the session to its end. Recording a command always succeeds.
    fn play(&mut self, session: &mut Session) {
        let mut step = session.step(None);
        loop {
            step = match (&step, self.answer(&step)) {
                (Step::Record(_), _) => session.recorded(true),
                (_, None) => return,
                (_, Some(message)) => session.step(Some(&envelope(message))),
            };
        }
    }
}

#[test]
fn only_names_that_the_device_has_are_requested() {
    for root in ["Device.", "InternetGatewayDevice."] {
        let inform = inform(root, "1.0", &[]);
        let plan = SessionPlan { describe: true, ..SessionPlan::default() };
        let begin = envelope(Message::Inform(inform.clone()));
        let (mut session, _) = Session::begin(&begin, &inform, plan, NOW);
        let of = |name: &str, value: &str| parameter(&format!("{root}DeviceInfo.{name}"), value, "string");
        let mut device =
            Device::new(vec![of("ModelName", "M5"), of("UpTime", "7"), of("MemoryStatus.Total", "512")]);
        device.play(&mut session);
        let names = "GetParameterNames";
        let values = "GetParameterValues";
        assert_eq!(device.asked, [names, names, names, values, values, ""]);
        let values = ["DeviceInfo.ModelName", "DeviceInfo.MemoryStatus.Total", "DeviceInfo.UpTime"];
        assert_eq!(values.map(|name| session.value(name)), [Some("M5"), Some("512"), None]);
        let kinds: Vec<String> = session.objects().into_iter().map(|object| object.kind).collect();
        assert_eq!(kinds, ["etsiDeviceInfo", "etsiMemory", "fwInstance"]);
    }
}

#[test]
fn one_unknown_name_among_32_does_not_hide_the_others() {
    for is_silent in [false, true] {
        let known: Vec<Parameter> =
            (0..32).map(|n| parameter(&format!("Device.X.P{n}"), &n.to_string(), "int")).collect();
        let parameters = (0..32).map(|n| pair(&format!("X.P{n}"), "0")).collect();
        let plan = SessionPlan {
            changes: vec![Change { number: 1, parameters, deleted: None }],
            ..SessionPlan::default()
        };
        let mut session = begin_session(&[], plan);
        let mut device = Device { is_silent, broken: "Device.X.P0", ..Device::new(known) };
        device.play(&mut session);
        assert_eq!((session.value("X.P1"), session.value("X.P31")), (Some("1"), Some("31")));
        let outcomes = session.take_outcomes();
        let [Outcome::Changed(1, Err(fault))] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert_eq!((fault.code.as_str(), &fault.text[..11]), ("9005", "Device.X.P0"));
    }
}

#[test]
fn a_device_that_accepts_five_names_per_request_gets_no_more() {
    let known: Vec<Parameter> =
        (0..32).map(|n| parameter(&format!("Device.X.P{n}"), "v", "string")).collect();
    let parameters = (0..32).map(|n| pair(&format!("X.P{n}"), "w")).collect();
    let plan = SessionPlan {
        changes: vec![Change { number: 1, parameters, deleted: None }],
        ..SessionPlan::default()
    };
    let mut session = begin_session(&[], plan.clone());
    let mut device = Device { most: 5, ..Device::new(known) };
    device.play(&mut session);
    assert_eq!(session.take_outcomes(), [Outcome::Changed(1, Ok(()))]);
    // A device that does not respond at all gets fewer names in the next session.
    let mut session = begin_session(&[], plan);
    let names = device.answer(&session.step(None)).map(envelope);
    session.step(names.as_ref());
    assert_eq!(session.unanswered(), Some(32));
}

#[test]
fn a_device_that_does_not_understand_an_rpc_gets_the_next_one() {
    let plan = SessionPlan {
        describe: true,
        commands: vec![command("r", CommandKind::Reboot)],
        ..SessionPlan::default()
    };
    let fault = Message::Fault(Fault { code: "9000".to_owned(), text: String::new() });
    for answer in [None, Some(envelope(fault))] {
        let mut session = begin_session(&[], plan.clone());
        assert_eq!(sends(&session.step(None)).0, "GetParameterNames");
        assert_eq!(
            sends(&session.step(answer.as_ref())).1[0],
            "Device.DeviceInfo.",
            "it lists no whole data model"
        );
        assert_eq!(session.step(answer.as_ref()), Step::Record("r".to_owned()));
        assert_eq!(session.objects()[0].attributes[0].1, "ACME");
        // An empty response to a command counts as a fault.
        assert_eq!(sends(&session.recorded(true)), ("Reboot".to_owned(), vec!["r".to_owned()]));
        assert_eq!(session.step(None), Step::End);
        let outcomes = session.take_outcomes();
        assert!(
            matches!(&outcomes[..], [Outcome::Ended(CommandEnd { fault: Some(fault), .. })] if fault.code == "9000")
        );
    }
}

#[test]
fn a_restart_comes_last_and_ends_the_session() {
    let commands = [
        ("a", CommandKind::Reboot),
        ("b", CommandKind::Reset),
        ("c", CommandKind::Download),
        ("d", CommandKind::Upload),
        ("e", CommandKind::ScheduleInform),
    ];
    let commands = commands.map(|(key, kind)| command(key, kind)).to_vec();
    let asked = |commands: &[Command]| {
        let plan = SessionPlan { commands: commands.to_vec(), describe: true, ..SessionPlan::default() };
        let mut session = begin_session(&[], plan);
        let mut device = Device::new(Vec::new());
        device.play(&mut session);
        assert_eq!(session.take_outcomes(), [], "all have only begun");
        device.asked
    };
    let last = ["GetParameterNames", "record a", "Reboot", ""];
    assert_eq!(
        asked(&[&commands[..2], &commands[4..]].concat()),
        [&["record e", "ScheduleInform"], &last[..]].concat()
    );
    // One transfer at a time, and no restart that would end it.
    let expected = ["record c", "Download", "record e", "ScheduleInform", "GetParameterNames", ""];
    assert_eq!(asked(&commands), expected);
}

#[test]
fn a_restart_waits_for_a_transfer_that_has_just_started() {
    for (ago, events, is_sent) in [
        (1, [("6 CONNECTION REQUEST", "")], false),
        (1, [("1 BOOT", "")], true),
        (601, [("2 PERIODIC", "")], true),
    ] {
        let commands = vec![sent("d", CommandKind::Download, ago), command("r", CommandKind::Reset)];
        let mut session = begin_session(&events, SessionPlan { commands, ..SessionPlan::default() });
        let expected = if is_sent { Step::Record("r".to_owned()) } else { Step::End };
        assert_eq!(session.step(None), expected, "{ago} {events:?}");
    }
}

#[test]
fn a_command_that_could_not_be_recorded_is_not_sent() {
    let commands = vec![command("a", CommandKind::Download), command("b", CommandKind::Reboot)];
    let mut session = begin_session(&[], SessionPlan { commands, ..SessionPlan::default() });
    assert_eq!(session.step(None), Step::Record("a".to_owned()));
    assert_eq!(session.recorded(false), Step::Record("b".to_owned()));
    assert_eq!(session.recorded(false), Step::End);
}

#[test]
fn a_command_that_was_sent_is_never_sent_again() {
    let kinds = [
        CommandKind::Reboot,
        CommandKind::Reset,
        CommandKind::Download,
        CommandKind::Upload,
        CommandKind::ChangeSoftware,
    ];
    for ago in [1, 100_000] {
        let commands = kinds.map(|kind| sent("k", kind, ago)).to_vec();
        let mut session =
            begin_session(&[("2 PERIODIC", "")], SessionPlan { commands, ..SessionPlan::default() });
        let mut step = session.step(None);
        while step != Step::End {
            assert_eq!(sends(&step).0, "GetAllQueuedTransfers", "it is only asked for");
            step = session.step(None);
        }
        let ended = session.take_outcomes();
        assert_eq!(ended.len(), if ago == 1 { 0 } else { kinds.len() });
        for outcome in ended {
            let Outcome::Ended(CommandEnd { fault: Some(fault), .. }) = outcome else {
                panic!("{outcome:?}")
            };
            assert!(fault.text.starts_with("outcome unknown"), "{fault:?}");
        }
    }
}

#[test]
fn the_next_inform_shows_the_end_of_a_restart() {
    for (kind, events, is_over) in [
        (CommandKind::Reboot, [("1 BOOT", ""), ("M Reboot", "k")], true),
        (CommandKind::Reboot, [("1 BOOT", ""), ("2 PERIODIC", "")], true),
        (CommandKind::Reboot, [("6 CONNECTION REQUEST", ""), ("2 PERIODIC", "")], false),
        (CommandKind::Reset, [("0 BOOTSTRAP", ""), ("1 BOOT", "")], true),
        (CommandKind::Reset, [("1 BOOT", ""), ("M Reboot", "other")], false),
        (CommandKind::ScheduleInform, [("3 SCHEDULED", ""), ("M ScheduleInform", "k")], true),
    ] {
        let mut session = begin_session(
            &events,
            SessionPlan { commands: vec![sent("k", kind, 5)], ..SessionPlan::default() },
        );
        let ended = Outcome::Ended(CommandEnd { key: "k".to_owned(), fault: None, results: Vec::new() });
        let expected = if is_over { vec![ended] } else { Vec::new() };
        assert_eq!(session.take_outcomes(), expected, "{kind:?} {events:?}");
    }
}

#[test]
fn transfer_completion_is_detected_with_a_key_without_a_key_and_without_a_message() {
    let complete = |key: &str, fault: Option<&str>| {
        let fault = fault.map(|code| Fault { code: code.to_owned(), text: "no".to_owned() });
        let name = "TransferComplete".to_owned();
        let start = "0001-01-01T00:00:00Z".to_owned();
        let complete = "2026-12-22T10:00:00Z".to_owned();
        envelope(Message::Complete(Completion { name, key: key.to_owned(), fault, start, complete }))
    };
    let plan =
        |ago| SessionPlan { commands: vec![sent("k", CommandKind::Download, ago)], ..SessionPlan::default() };
    for (key, fault) in [("k", None), ("", None), ("k", Some("9010"))] {
        // The command has timed out, but the device announces the message.
        let mut session = begin_session(&[("7 TRANSFER COMPLETE", "")], plan(10_000));
        assert_eq!(session.take_outcomes(), []);
        let response = session.step(Some(&complete(key, fault)));
        assert_eq!(sends(&response).0, "TransferCompleteResponse");
        let outcomes = session.take_outcomes();
        let [Outcome::Ended(ended)] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert_eq!(ended.fault.as_ref().map(|fault| fault.code.as_str()), fault);
        assert_eq!(ended.results, [("completeTime", "2026-12-22T10:00:00Z".to_owned())]);
        // The device repeats the message if it missed the response.
        session.step(Some(&complete(key, fault)));
        assert_eq!(session.take_outcomes(), []);
    }
    let mut session = begin_session(&[], plan(10));
    session.step(Some(&complete("other", None)));
    assert_eq!(session.take_outcomes(), [], "a transfer of somebody else's");

    let inform = inform("Device.", "2.0", &[]);
    let begin = envelope(Message::Inform(inform.clone()));
    let (mut session, _) = Session::begin(&begin, &inform, plan(10_000), NOW);
    assert_eq!(session.take_outcomes(), [], "it may still report the end");
    session.step(None);
    let outcomes = session.take_outcomes();
    let [Outcome::Ended(CommandEnd { fault: None, results, .. })] = &outcomes[..] else {
        panic!("{outcomes:?}")
    };
    assert_eq!(results, &[("decidedBy", "softwareVersion: 1.0 became 2.0".to_owned())]);
}

#[test]
fn a_failed_transfer_unblocks_the_next_one() {
    let commands = vec![sent("a", CommandKind::Download, 5), command("b", CommandKind::Upload)];
    let plan = SessionPlan { commands, describe: true, ..SessionPlan::default() };
    let mut session = begin_session(&[], plan);
    assert_eq!(sends(&session.step(None)).0, "GetParameterNames", "queries are not blocked");
    session.step(None);
    assert_eq!(session.step(None), Step::End, "its end is not known yet");
    // Once another session has stored its result, the transfer is no longer among the commands.
    let mut session = begin_session(
        &[],
        SessionPlan { commands: vec![command("b", CommandKind::Upload)], ..SessionPlan::default() },
    );
    assert_eq!(session.step(None), Step::Record("b".to_owned()));
}

#[test]
fn a_cancelled_command_is_not_sent_or_its_transfer_is_cancelled() {
    let cancelled = |command: Command| Command { is_cancelled: true, ..command };
    let commands =
        vec![cancelled(command("a", CommandKind::Reboot)), cancelled(sent("b", CommandKind::Download, 5))];
    for answer in [
        Message::Done(DeviceResponse::default()),
        Message::Fault(Fault { code: "9021".into(), text: "now".into() }),
    ] {
        let mut session =
            begin_session(&[], SessionPlan { commands: commands.clone(), ..SessionPlan::default() });
        assert_eq!(sends(&session.step(None)), ("CancelTransfer".to_owned(), vec!["b".to_owned()]));
        let is_cancelled = matches!(answer, Message::Done(_));
        assert_eq!(session.step(Some(&envelope(answer))), Step::End);
        let ended: Vec<String> = session
            .take_outcomes()
            .into_iter()
            .map(|outcome| match outcome {
                Outcome::Ended(CommandEnd { key, fault: Some(fault), .. }) => {
                    format!("{key}: {}", fault.text)
                }
                other => panic!("{other:?}"),
            })
            .collect();
        let all = ["a: cancelled before it was sent", "b: cancelled"];
        assert_eq!(ended, all[..if is_cancelled { 2 } else { 1 }]);
    }
}

#[test]
fn a_wrong_argument_ends_a_command_before_it_is_sent() {
    let with = |kind, arguments: &[(&str, &str)]| {
        let arguments = arguments.iter().map(|(name, value)| pair(name, value)).collect();
        Command { arguments, ..command("k", kind) }
    };
    let long = "x".repeat(257);
    for (command, expected) in [
        (with(CommandKind::Download, &[]), "url: missing"),
        (with(CommandKind::Download, &[("url", &long)]), "url: more than 256 characters"),
        (
            with(CommandKind::Download, &[("url", "u"), ("fileSize", "big")]),
            "fileSize: \"big\" is not a valid number",
        ),
        (with(CommandKind::Reboot, &[("when", "now")]), "when: unknown argument"),
        (with(CommandKind::ChangeSoftware, &[("operation", "install")]), "operation: \"install\" is neither"),
    ] {
        let mut session =
            begin_session(&[], SessionPlan { commands: vec![command], ..SessionPlan::default() });
        let outcomes = session.take_outcomes();
        let [Outcome::Ended(CommandEnd { fault: Some(fault), .. })] = &outcomes[..] else {
            panic!("{outcomes:?}")
        };
        assert!(fault.code == "9003" && fault.text.starts_with(expected), "{fault:?}");
        assert_eq!(session.step(None), Step::End);
    }
}

#[test]
fn values_are_written_in_the_format_of_the_device() {
    let known = vec![
        parameter("Device.A", "1", "boolean"),
        parameter("Device.B", "false", "boolean"),
        parameter("Device.C", "7", "unsignedInt"),
    ];
    let parameters = vec![pair("A", "false"), pair("B", "true"), pair("C", "9")];
    let mut session = begin_session(
        &[],
        SessionPlan {
            changes: vec![Change { number: 4, parameters, deleted: None }],
            ..SessionPlan::default()
        },
    );
    let mut device = Device::new(known);
    let names = device.answer(&session.step(None)).map(envelope);
    let values = device.answer(&session.step(names.as_ref())).map(envelope);
    let Step::Send(text) = session.step(values.as_ref()) else { panic!("ended") };
    for expected in ["xsd:boolean\">0<", "xsd:boolean\">true<", "xsd:unsignedInt\">9<"] {
        assert!(text.contains(expected), "{text}");
    }
    let fault = Fault { code: "9003".to_owned(), text: "Device.A: 9008 no; Device.C: 9007 no".to_owned() };
    session.step(Some(&envelope(Message::Fault(fault.clone()))));
    assert_eq!(session.take_outcomes(), [Outcome::Changed(4, Err(fault))]);
}

#[test]
fn every_request_of_a_device_gets_a_response_named_after_it() {
    let mut session = begin_session(&[], SessionPlan::default());
    for name in ["AutonomousTransferComplete", "RequestDownload", "Kicked", "X_ACME_Hello", "GetRPCMethods"] {
        let step = session.step(Some(&envelope(Message::Other(name.to_owned()))));
        assert_eq!(sends(&step).0, format!("{name}Response"));
    }
}

#[test]
fn the_session_of_a_looping_device_is_closed() {
    let mut session = begin_session(&[], SessionPlan::default());
    let again = envelope(Message::Other("Kicked".to_owned()));
    let steps = (0..1_000).take_while(|_| session.step(Some(&again)) != Step::End).count();
    assert_eq!(steps, MESSAGES_MAX as usize);
}

#[test]
fn a_new_object_is_recorded_before_it_is_added_and_filled_after_it() {
    let addition = Addition {
        key: "/m/p".to_owned(),
        place: "Device.NAT.PortMapping.".to_owned(),
        parameters: vec![pair("Enable", "true")],
    };
    let row = parameter("Device.NAT.PortMapping.3.Enable", "0", "boolean");
    let added = DeviceResponse { instance: "3".to_owned(), ..DeviceResponse::default() };
    let mut session =
        begin_session(&[], SessionPlan { additions: vec![addition.clone()], ..SessionPlan::default() });
    assert_eq!(session.step(None), Step::Record("/m/p".to_owned()));
    assert_eq!(
        sends(&session.recorded(true)),
        ("AddObject".to_owned(), vec!["Device.NAT.PortMapping.".to_owned()])
    );
    assert_eq!(sends(&session.step(Some(&envelope(Message::Done(added))))).0, "GetParameterNames");
    let object = "Device.NAT.PortMapping.3.".to_owned();
    let outcome = Outcome::Added { key: "/m/p".to_owned(), object, fault: None };
    assert_eq!(session.take_outcomes(), [outcome], "it is known before the object has its values");
    session.step(Some(&envelope(Message::Names(vec![row.name.clone()]))));
    let set = session.step(Some(&envelope(Message::Values(vec![row]))));
    let expected = vec!["Device.NAT.PortMapping.3.Enable".to_owned(), "1".to_owned()];
    assert_eq!(sends(&set), ("SetParameterValues".to_owned(), expected));
    assert_eq!(session.step(Some(&envelope(Message::Done(DeviceResponse::default())))), Step::End);
    assert_eq!(session.take_outcomes(), []);

    let mut session = begin_session(&[], SessionPlan { additions: vec![addition], ..SessionPlan::default() });
    session.step(None);
    session.recorded(true);
    let full = Message::Fault(Fault { code: "9004".to_owned(), text: "full".to_owned() });
    assert_eq!(session.step(Some(&envelope(full))), Step::End);
    let outcomes = session.take_outcomes();
    assert!(matches!(&outcomes[..], [Outcome::Added { object, fault: Some(fault), .. }]
            if object.is_empty() && fault.code == "9004"));
}

#[test]
fn an_object_that_is_gone_need_not_be_deleted() {
    for (code, is_done) in [("9005", true), ("9001", false)] {
        let deleted = Some("Device.NAT.PortMapping.3.".to_owned());
        let changes = vec![Change { number: 1, parameters: Vec::new(), deleted }];
        let mut session = begin_session(&[], SessionPlan { changes, ..SessionPlan::default() });
        assert_eq!(sends(&session.step(None)).0, "DeleteObject");
        let fault = Message::Fault(Fault { code: code.to_owned(), text: String::new() });
        session.step(Some(&envelope(fault)));
        let outcomes = session.take_outcomes();
        assert!(
            matches!(&outcomes[..], [Outcome::Changed(1, result)] if result.is_ok() == is_done),
            "{code}"
        );
    }
}

#[test]
fn a_transfer_that_takes_long_is_waited_for() {
    let plan = || {
        let commands = vec![sent("k", CommandKind::Download, 100_000), command("u", CommandKind::Upload)];
        SessionPlan { commands, ..SessionPlan::default() }
    };
    let answer = |transfers: &[&str]| {
        let transfers = transfers.iter().map(|key| (*key).to_owned()).collect();
        envelope(Message::Done(DeviceResponse { transfers, ..DeviceResponse::default() }))
    };
    for (transfers, is_under_way) in [(&["k"][..], true), (&[], false)] {
        let mut session = begin_session(&[("2 PERIODIC", "")], plan());
        assert_eq!(sends(&session.step(None)).0, "GetAllQueuedTransfers");
        assert_eq!(session.step(Some(&answer(transfers))), Step::End, "one transfer at a time");
        assert_eq!(session.take_outcomes().is_empty(), is_under_way);
    }
}

#[test]
fn a_firmware_download_counts_as_undelivered_only_with_proof() {
    let begin = |command: Command, event: &str, retries: u32| {
        let plan = SessionPlan { commands: vec![command], ..SessionPlan::default() };
        let mut session = begin_session(&[(event, "")], plan);
        let inform =
            format!("<Envelope><Body><Inform><RetryCount>{retries}</RetryCount></Inform></Body></Envelope>");
        session.read_retry_count(&inform);
        session
    };
    let download = || sent("k", CommandKind::Download, 5);
    let queued = |keys: &[&str]| {
        let transfers = keys.iter().map(|key| (*key).to_owned()).collect();
        Message::Done(DeviceResponse { transfers, ..DeviceResponse::default() })
    };
    let unsupported = Message::Fault(Fault { code: "9000".to_owned(), text: String::new() });
    for (response, is_undelivered) in
        [(queued(&[]), true), (queued(&["k"]), false), (queued(&[""]), false), (unsupported, false)]
    {
        let mut session = begin(download(), "2 PERIODIC", 1);
        assert_eq!(sends(&session.step(None)).0, "GetAllQueuedTransfers");
        assert_eq!(session.step(Some(&envelope(response))), Step::End);
        let results: Vec<_> = session
            .take_outcomes()
            .into_iter()
            .map(|outcome| match outcome {
                Outcome::Ended(CommandEnd { fault: Some(_), results, .. }) => results,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(results, Vec::from_iter(is_undelivered.then(|| vec![("delivered", "false".to_owned())])));
    }

    let mut configuration = download();
    configuration.arguments.push(pair("fileType", "3 Vendor Configuration File"));
    let before_an_update = Some(SendRecord { at: NOW - 5, software: "0.9".to_owned() });
    for (command, event, retries) in [
        (download(), "2 PERIODIC", 0),
        (download(), "1 BOOT", 1),
        (download(), "7 TRANSFER COMPLETE", 1),
        (configuration, "2 PERIODIC", 1),
        (sent("k", CommandKind::Upload, 5), "2 PERIODIC", 1),
        (Command { send_record: before_an_update, ..download() }, "2 PERIODIC", 1),
    ] {
        let mut session = begin(command.clone(), event, retries);
        assert_eq!((session.step(None), session.take_outcomes()), (Step::End, vec![]), "{command:?} {event}");
    }
}

#[test]
fn a_success_that_is_reported_late_still_counts() {
    let completed = |name: &str| {
        let completion = Completion { name: name.to_owned(), key: "k".to_owned(), ..Completion::default() };
        envelope(Message::Complete(completion))
    };
    for (kind, events, message) in [
        (
            CommandKind::ChangeSoftware,
            [("11 DU STATE CHANGE COMPLETE", ""), ("M ChangeDUState", "k")],
            "DUStateChangeComplete",
        ),
        (CommandKind::Download, [("2 PERIODIC", ""), ("M Download", "k")], "TransferComplete"),
    ] {
        let commands = vec![sent("k", kind, 100_000)];
        let mut session = begin_session(&events, SessionPlan { commands, ..SessionPlan::default() });
        assert_eq!(session.take_outcomes(), [], "{kind:?}");
        session.step(Some(&completed(message)));
        let outcomes = session.take_outcomes();
        assert!(matches!(&outcomes[..], [Outcome::Ended(CommandEnd { fault: None, .. })]), "{outcomes:?}");
        assert_eq!(session.step(None), Step::End);
        assert_eq!(session.take_outcomes(), []);
    }
}

#[test]
fn a_command_can_have_a_longer_timeout() {
    for (minutes, ago, is_over) in [("60", 3_601, true), ("120", 3_601, false), ("120", 7_201, true)] {
        let mut command = sent("k", CommandKind::ChangeSoftware, ago);
        command.arguments.push(pair("minutes", minutes));
        let mut session =
            begin_session(&[], SessionPlan { commands: vec![command], ..SessionPlan::default() });
        assert_eq!(session.step(None), Step::End);
        assert_eq!(session.take_outcomes().len(), usize::from(is_over), "{minutes} minutes, after {ago} s");
    }
    let arguments = vec![pair("minutes", "0")];
    let command = Command { arguments, ..command("k", CommandKind::Reboot) };
    let mut session = begin_session(&[], SessionPlan { commands: vec![command], ..SessionPlan::default() });
    assert_eq!(session.take_outcomes().len(), 1, "no time at all");
}

#[test]
fn changes_and_commands_come_before_hundreds_of_objects() {
    let interval = parameter("Device.ManagementServer.PeriodicInformInterval", "300", "unsignedInt");
    let objects: Vec<String> = (0..1_500).map(|n| format!("Device.X.{n}.")).collect();
    let rows = objects.iter().map(|object| parameter(&format!("{object}Value"), "1", "int"));
    let mut device = Device::new(rows.chain([interval.clone()]).collect());
    let plan = SessionPlan {
        changes: vec![Change {
            number: 1,
            parameters: vec![(interval.name, "60".to_owned())],
            deleted: None,
        }],
        commands: vec![command("i", CommandKind::ScheduleInform), command("r", CommandKind::Reboot)],
        objects: objects.clone(),
        ..SessionPlan::default()
    };
    let mut session = begin_session(&[("1 BOOT", "")], plan);
    device.play(&mut session);
    let at = |name: &str| device.asked.iter().position(|asked| asked == name);
    assert_eq!((at("SetParameterValues"), at("ScheduleInform")), (Some(2), Some(4)));
    assert_eq!(at("Reboot"), Some(device.asked.len() - 2), "the restart comes all the same");
    let known = objects.iter().filter(|object| session.object(object).is_some()).count();
    assert_eq!(known, DESCRIPTIONS_MAX as usize / 2, "the others come in another session");
}

#[test]
fn only_requested_objects_count_as_complete() {
    let object = "Device.DeviceInfo.";
    let model = parameter("Device.DeviceInfo.ModelName", "M5", "string");
    let software = parameter("Device.DeviceInfo.SoftwareVersion", "1.0", "string");
    let mut session = begin_session(&[("2 PERIODIC", "")], SessionPlan::default());
    assert_eq!(session.step(None), Step::End);
    assert_eq!(session.object(object), None, "the Inform has told only one parameter");

    let change = Change { number: 1, parameters: vec![pair("DeviceInfo.ModelName", "M6")], deleted: None };
    let plan = SessionPlan { changes: vec![change], ..SessionPlan::default() };
    let mut session = begin_session(&[], plan.clone());
    let mut device = Device::new(vec![model.clone(), software]);
    device.play(&mut session);
    assert_eq!(session.value("DeviceInfo.ModelName"), Some("M6"), "the device has accepted it");
    assert_eq!(session.object(object), None);

    device.parameters[0].value = "M6".to_owned();
    let mut session = begin_session(&[], SessionPlan { objects: vec![object.to_owned()], ..plan });
    device.play(&mut session);
    let parameters = vec![pair("ModelName", "M6"), pair("SoftwareVersion", "1.0")];
    assert_eq!(session.object(object), Some(ObjectReport { parameters, fault: None }));
}

#[test]
fn an_object_that_cannot_be_read_has_a_fault() {
    let objects = ["Device.NAT.PortMapping.1.", "Device.NAT.PortMapping.[cpe-1]."].map(str::to_owned);
    let mut session = begin_session(&[], SessionPlan { objects: objects.to_vec(), ..SessionPlan::default() });
    assert_eq!(sends(&session.step(None)).1[0], objects[0]);
    let gone = Fault { code: "9005".to_owned(), text: "no".to_owned() };
    assert_eq!(
        session.step(Some(&envelope(Message::Fault(gone.clone())))),
        Step::End,
        "no alias is asked for"
    );
    assert_eq!(session.object(&objects[0]).unwrap().fault, Some(gone));
    assert!(session.object(&objects[1]).unwrap().fault.unwrap().text.contains("aliases"));

    let log = parameter("Device.Log.Text", &"x".repeat(100_000), "string");
    let mut device = Device::new(vec![log, parameter("Device.Log.Enable", "1", "boolean")]);
    let mut session =
        begin_session(&[], SessionPlan { objects: vec!["Device.Log.".to_owned()], ..SessionPlan::default() });
    device.play(&mut session);
    let report = session.object("Device.Log.").unwrap();
    assert_eq!(report.parameters, [pair("Enable", "1")]);
    assert!(report.fault.unwrap().text.contains("64 KiB"));
}

#[test]
fn a_device_that_lists_everything_is_queried_once() {
    let known = ["DeviceInfo.ModelName", "DeviceInfo.MemoryStatus.Total", "WiFi.Radio.1.Enable", "X.Y"];
    let known = known.map(|name| parameter(&format!("Device.{name}"), "1", "string"));
    let mut device = Device { lists_all: true, ..Device::new(known.to_vec()) };
    let objects = vec!["Device.DeviceInfo.".to_owned()];
    let mut session = begin_session(&[], SessionPlan { describe: true, objects, ..SessionPlan::default() });
    device.play(&mut session);
    let names = "GetParameterNames";
    let values = "GetParameterValues";
    assert_eq!(device.asked, [names, values, names, values, ""]);
    assert_eq!(session.value("WiFi.Radio.1.Enable"), Some("1"));
    let parameters = session.object("Device.DeviceInfo.").unwrap().parameters;
    assert_eq!(parameters, [pair("ModelName", "1"), pair("SoftwareVersion", "1.0")]);
}

#[test]
fn an_oversized_response_is_requested_again_in_parts() {
    let names = ["Device.X.Log", "Device.X.On"].map(str::to_owned);
    let objects = vec!["Device.X.".to_owned()];
    let mut session = begin_session(
        &[],
        SessionPlan { objects, commands: vec![command("r", CommandKind::Reboot)], ..SessionPlan::default() },
    );
    session.step(None);
    let both = session.step(Some(&envelope(Message::Names(names.to_vec()))));
    assert_eq!(sends(&both).1, names);
    assert_eq!(sends(&session.skip("too long")).1, names[..1]);
    assert_eq!(sends(&session.skip("too long")).1, names[1..]);
    let on = envelope(Message::Values(vec![parameter(&names[1], "1", "boolean")]));
    assert_eq!(session.step(Some(&on)), Step::Record("r".to_owned()), "the command goes out all the same");
    assert_eq!(session.object("Device.X.").unwrap().parameters, [pair("On", "1")]);
}

#[test]
fn notification_is_enabled_only_for_parameters_that_the_device_has() {
    let address = "ManagementServer.UDPConnectionRequestAddress".to_owned();
    let plan = SessionPlan {
        parameters: vec![address.clone()],
        notifications: vec![address.clone()],
        ..SessionPlan::default()
    };
    for (known, is_asked) in
        [(vec![parameter(&format!("Device.{address}"), "", "string")], true), (vec![], false)]
    {
        let mut session = begin_session(&[], plan.clone());
        let mut device = Device::new(known);
        device.play(&mut session);
        assert_eq!(device.asked.iter().any(|name| name == "SetParameterAttributes"), is_asked);
        assert_eq!(session.is_notifying(), is_asked);
    }
}

#[test]
fn messages_conform_to_the_schemas() {
    let parameters = vec![pair("Config", "AQI="), pair("Odd", "x")];
    let change = Change { number: 1, parameters, deleted: None };
    let mut session = begin_session(&[], SessionPlan { changes: vec![change], ..SessionPlan::default() });
    let known = [parameter("Device.Config", "", "base64"), parameter("Device.Odd", "", "a\" b=\"")];
    session.step(None);
    session.step(Some(&envelope(Message::Names(known.iter().map(|known| known.name.clone()).collect()))));
    let Step::Send(text) = session.step(Some(&envelope(Message::Values(known.to_vec())))) else {
        panic!("ended")
    };
    assert!(text.contains("<Value xsi:type=\"soap-enc:base64\">AQI=<"), "{text}");
    assert!(text.contains("<Value xsi:type=\"xsd:string\">x<"), "{text}");

    let arguments = vec![pair("operation", "Update"), pair("url", "http://files/app")];
    let commands = vec![Command { arguments, ..command("k", CommandKind::ChangeSoftware) }];
    let mut session = begin_session(&[], SessionPlan { commands, ..SessionPlan::default() });
    session.step(None);
    let Step::Send(text) = session.recorded(true) else { panic!("ended") };
    assert!(
        text.contains(
            "<Operations xsi:type=\"cwmp:UpdateOpStruct\"><URL>http://files/app</URL></Operations>"
        ),
        "{text}"
    );
}

#[test]
fn the_objects_in_a_table_are_known_once_it_is_listed() {
    for lists_all in [false, true] {
        let known = ["WiFi.Radio.1.Enable", "WiFi.Radio.3.Enable", "DeviceInfo.UpTime"];
        let known = known.map(|name| parameter(&format!("Device.{name}"), "1", "boolean"));
        let mut device = Device { lists_all, ..Device::new(known.to_vec()) };
        let mut session = begin_session(&[], SessionPlan { describe: true, ..SessionPlan::default() });
        device.play(&mut session);
        let [table] = session.tables() else { panic!("{:?}", session.tables()) };
        let instances = ["WiFi.Radio.1", "WiFi.Radio.3"].map(str::to_owned);
        assert_eq!((table.path.as_str(), &table.instances), ("WiFi.Radio.", &instances.into()));
    }
}

#[test]
fn passwords_read_as_empty() {
    let known =
        ["ConnectionRequestPassword", "URL"].map(|name| parameter(&format!("Device.M.{name}"), "x", ""));
    let mut device = Device::new(known.to_vec());
    let mut session =
        begin_session(&[], SessionPlan { objects: vec!["Device.M.".to_owned()], ..SessionPlan::default() });
    device.play(&mut session);
    let parameters = vec![pair("ConnectionRequestPassword", ""), pair("URL", "x")];
    assert_eq!(session.object("Device.M.").unwrap().parameters, parameters);
}
