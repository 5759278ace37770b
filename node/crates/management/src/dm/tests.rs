//! Complete sessions with a mock device, golden messages, and cross-checks against the libwbxml tools.

mod device;
mod encoding;

use super::{
    Account, Command, CommandId, Item, Operation, Reply, Request, Scheme, Session, UnsentReason,
    element::Element, notification, secret,
};
use crate::login::Nonces;
use device::{Device, XML, read, summary};
use std::mem::take;

const NOW: u64 = 1_000_000;

fn account() -> Account {
    Account {
        device_secret: secret("gw1", "sesame"),
        server_id: "banyan".to_owned(),
        server_password: "letmein".to_owned(),
        next_nonce: String::new(),
        weakest: Scheme::Md5,
    }
}

/// Reads commands such as `Replace ./A=1`, numbered from 1.
fn commands(text: &str) -> Vec<Command> {
    let command = |(number, line): (usize, &str)| {
        let (operation, rest) = line.trim().split_once(' ').unwrap();
        let (uri, data) = rest.split_once('=').unwrap_or((rest, ""));
        let operation = match operation {
            "Get" => Operation::Get,
            "Replace" => Operation::Replace,
            "Add" => Operation::Add,
            "Delete" => Operation::Delete,
            _ => Operation::Exec,
        };
        let correlator =
            if operation == Operation::Exec { format!("c{}", number + 1) } else { String::new() };
        let item = Item { uri: uri.to_owned(), data: data.to_owned(), ..Item::default() };
        Command { id: CommandId(number as u64 + 1), operation, item, correlator }
    };
    text.lines().enumerate().map(command).collect()
}

/// Runs a session and returns a log of what the server sent and received. Unsent commands are passed again.
fn play(mut device: Device, account: Account, commands: &[Command]) -> (String, Device) {
    let nonces = Nonces::new(b"key");
    let mut lines = Vec::new();
    let mut session = None;
    let mut commands = commands.to_vec();
    let mut parts = device.begin();
    for now in NOW..NOW + 100 {
        let (body, hmac) = device.write(take(&mut parts));
        let request = Request::read(device.media_type, hmac.as_deref(), &body).unwrap();
        let report = match &mut session {
            None => {
                let (begun, report) = Session::begin(account.clone(), request, &nonces, now);
                session = Some(begun);
                report
            }
            Some(session) => {
                assert!(session.expects(&request));
                session.receive(request, &nonces, now)
            }
        };
        for alert in report.alerts {
            lines.push(format!("{} of {}: {}", alert.item.media_type, alert.correlator, alert.item.data));
        }
        for response in report.answers {
            let values = response.items.iter().map(|item| match item.data.len() {
                0..50 => format!(" {}", item.data),
                length => format!(" {length} bytes"),
            });
            let status = response.status.map_or("none".to_owned(), |status| status.to_string());
            lines.push(format!("answer {}: {status}{}", response.id.0, values.collect::<String>()));
        }
        let session = session.as_mut().unwrap();
        let reply = session.reply(commands.clone());
        commands.retain(|command| reply.unsent.contains(&(command.id, UnsentReason::Later)));
        lines.push(summary(&reply));
        assert!(reply.body.len() <= device.message_max, "{} bytes", reply.body.len());
        if reply.is_last || device.is_done() {
            lines.extend(
                session.end().iter().map(|response| format!("left {}: {:?}", response.id.0, response.status)),
            );
            break;
        }
        parts = device.answer(&reply);
    }
    (lines.join("\n"), device)
}

/// Runs a session in both encodings and compares its log.
#[track_caller]
fn check(device: impl Fn() -> Device, text: &str, expected: &str) {
    let expected = expected.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    for media_type in ["application/vnd.syncml.dm+xml", "application/vnd.syncml.dm+wbxml"] {
        let device = Device { media_type, ..device() };
        assert_eq!(play(device, account(), &commands(text)).0, expected, "{media_type}");
    }
}

#[test]
fn both_sides_authenticate_and_the_commands_are_repeated() {
    check(
        || Device { scheme: Some(Scheme::Basic), ..Device::default() },
        "Get ./DevInfo/Man
         Replace ./Missing=1
         Exec ./Locked
         Exec ./FwUpdate",
        "SyncHdr=401 Alert=401 Replace=401 Final
         SyncHdr=212 Alert=200 Replace=200 Get Replace Exec Exec Final
         SyncHdr=200 Get Replace Exec Exec Final
         answer 1: 200 ACME
         answer 2: 404
         answer 3: 425
         answer 4: 202
         SyncHdr=200 Final",
    );
}

#[test]
fn sides_that_know_their_nonces_need_no_challenge() {
    let device =
        Device { scheme: Some(Scheme::Md5), nonce: Nonces::new(b"key").make(NOW), ..Device::default() };
    let account = Account { next_nonce: "bm9uY2UgMA==".to_owned(), ..account() };
    let expected = ["SyncHdr=212 Alert=200 Replace=200 Get Final", "answer 1: 200 ACME", "SyncHdr=200 Final"];
    assert_eq!(play(device, account, &commands("Get ./DevInfo/Man")).0, expected.join("\n"));
}

#[test]
fn a_device_may_demand_any_scheme() {
    for (scheme, weakest) in
        [(Scheme::Basic, Scheme::Basic), (Scheme::Md5, Scheme::Md5), (Scheme::Hmac, Scheme::Hmac)]
    {
        let device = Device { scheme: Some(scheme), demand: scheme, ..Device::default() };
        let account = Account { weakest, ..account() };
        let (lines, device) = play(device, account, &commands("Exec ./FwUpdate\nGet ./DevInfo/Mod"));
        assert!(lines.contains("answer 1: 202\nanswer 2: 200 M5"), "{scheme:?}: {lines}");
        assert_eq!(device.executed, ["./FwUpdate c1"], "{scheme:?}");
    }
}

#[test]
fn the_password_is_not_sent_to_a_device_that_demands_a_weaker_scheme() {
    check(
        || Device { scheme: None, demand: Scheme::Basic, ..Device::default() },
        "Get ./DevInfo/Man",
        "SyncHdr=407 Alert=407 Replace=407 Final
         SyncHdr=212 Alert=200 Replace=200 Get Final
         SyncHdr=200 Get Final
         answer 1: 401
         SyncHdr=200 Final",
    );
}

#[test]
fn a_wrong_password_is_never_accepted() {
    for scheme in [Scheme::Basic, Scheme::Md5, Scheme::Hmac] {
        let device = Device { scheme: Some(scheme), password: "Sesame", ..Device::default() };
        let (lines, device) =
            play(device, Account { weakest: scheme, ..account() }, &commands("Get ./DevInfo/Man"));
        let refused = "SyncHdr=401 Alert=401 Replace=401 Final";
        assert_eq!(lines.lines().collect::<Vec<_>>(), [refused; 3], "{scheme:?}");
        assert!(device.is_done());
    }
}

#[test]
fn a_failed_login_has_a_reason_as_soon_as_that_is_certain() {
    let nonces = Nonces::new(b"key");
    for (scheme, password, reasons) in [
        (None, "sesame", [None, Some((2, "the device sends no password"))]),
        (Some(Scheme::Md5), "Sesame", [None, Some((2, "wrong password"))]),
        (Some(Scheme::Basic), "Sesame", [Some((1, "wrong password")), Some((2, "wrong password"))]),
        (
            Some(Scheme::Basic),
            "sesame",
            [None, Some((2, "the device sends its password in plain text, which requires TLS"))],
        ),
    ] {
        let mut device = Device { scheme, password, ..Device::default() };
        let mut message = || {
            let (body, _) = device.write(vec![Element::leaf("Final", "")]);
            Request::read(XML, None, &body).unwrap()
        };
        let (mut session, _) = Session::begin(account(), message(), &nonces, NOW);
        let first = session.failed_logins();
        session.reply(Vec::new());
        session.receive(message(), &nonces, NOW);
        assert_eq!([first, session.failed_logins()], reasons, "{scheme:?} {password}");
    }
    assert_eq!(begin_session(&mut Device::default()).0.failed_logins(), None);
}

#[test]
fn results_may_omit_the_message_reference() {
    let mut device = Device::default();
    let (mut session, nonces) = begin_session(&mut device);
    let sent = read(&session.reply(commands("Get ./DevInfo/Man")));
    let get = sent.at("SyncBody/Get/CmdID").expect("a command").content.clone();
    let part = |name, parts: &[Element]| {
        let of = [Element::leaf("CmdRef", get.clone())];
        Element::branch(name, [&of, parts].concat())
    };
    let value = Element::branch("Item", [Element::leaf("Data", "ACME")]);
    let of_first = [Element::leaf("MsgRef", "1"), Element::leaf("Data", "200")];
    let parts = vec![part("Status", &of_first), part("Results", &[value]), Element::leaf("Final", "")];
    let (body, _) = device.write(parts);
    let report = session.receive(Request::read(XML, None, &body).unwrap(), &nonces, NOW);
    let items: Vec<&str> = report.answers[0].items.iter().map(|item| item.data.as_str()).collect();
    assert_eq!(items, ["ACME"]);
}

#[test]
fn large_values_are_chunked_in_both_directions() {
    let long = |c: char| format!("{c} <").repeat(10_000);
    let device = || {
        let mut device = Device { message_max: 16_000, ..Device::default() };
        device.tree.insert("./Log".to_owned(), long('ä'));
        device.tree.insert("./Script".to_owned(), String::new());
        device
    };
    for media_type in ["application/vnd.syncml+xml", "application/vnd.syncml+wbxml"] {
        let commands = format!("Get ./Log\nReplace ./Script={}\nGet ./DevInfo/Man", long('b'));
        let (lines, device) = play(Device { media_type, ..device() }, account(), &self::commands(&commands));
        let responses: Vec<_> = lines.lines().filter(|line| line.starts_with("answer")).collect();
        assert_eq!(responses, ["answer 1: 200 40000 bytes", "answer 2: 200", "answer 3: 200 ACME"]);
        assert!(lines.contains("SyncHdr=200 Results=213 Alert\n"), "{lines}");
        assert_eq!(device.tree["./Script"], long('b'));
    }
    check(
        || Device { object_max: 10, ..device() },
        "Replace ./Script=12345678901",
        "SyncHdr=407 Alert=407 Replace=407 Final
         SyncHdr=212 Alert=200 Replace=200 Final",
    );
}

#[test]
fn a_session_that_the_device_aborts_completes_its_commands() {
    check(
        || Device { aborts: true, ..Device::default() },
        "Exec ./FwUpdate",
        "SyncHdr=407 Alert=407 Replace=407 Final
         SyncHdr=212 Alert=200 Replace=200 Exec Final
         SyncHdr=200 Exec Final
         answer 1: none
         SyncHdr=200 Alert=200 Final",
    );
}

#[test]
fn a_generic_alert_reports_the_result_of_a_command() {
    check(
        || Device { result: Some("200"), ..Device::default() },
        "Get ./DevInfo/Mod",
        "SyncHdr=407 Alert=407 Replace=407 Alert=407 Final
         urn:oma:mo:oma-fumo:1.0 of c7: 200
         SyncHdr=212 Alert=200 Replace=200 Alert=200 Get Final
         SyncHdr=200 Get Final
         answer 1: 200 M5
         SyncHdr=200 Final",
    );
}

/// Starts a session with a device that knows its nonce.
fn begin_session(device: &mut Device) -> (Session, Nonces) {
    let nonces = Nonces::new(b"key");
    device.nonce = nonces.make(NOW);
    device.scheme = Some(Scheme::Md5);
    let parts = device.begin();
    let (body, _) = device.write(parts);
    let request = Request::read(XML, None, &body).unwrap();
    let (session, report) = Session::begin(account(), request, &nonces, NOW + 299);
    let info: Vec<_> =
        report.device_info.iter().map(|item| (item.uri.as_str(), item.data.as_str())).collect();
    assert_eq!(info, [("./DevInfo/Man", "ACME"), ("./DevInfo/Mod", "M5")]);
    (session, nonces)
}

#[test]
fn a_repeated_message_gets_the_same_reply_and_no_new_commands() {
    let mut device = Device::default();
    let (mut session, nonces) = begin_session(&mut device);
    let first = session.reply(commands("Exec ./FwUpdate"));
    let parts = device.begin();
    device.message = 0;
    let (body, _) = device.write(parts);
    let again = Request::read(XML, None, &body).unwrap();
    assert!(session.expects(&again));
    assert!(session.receive(again, &nonces, NOW).device_info.is_empty());
    let unsent = vec![(CommandId(1), UnsentReason::Later)];
    assert_eq!(session.reply(commands("Exec ./Reboot")), Reply { unsent, ..first });
    let left = session.end();
    assert_eq!((left.len(), left[0].status), (1, None), "it may have run");

    device.message = 0;
    let (body, _) = device.write(Vec::new());
    assert!(!session.expects(&Request::read(XML, None, &body).unwrap()), "a new session");
}

#[test]
fn a_command_without_a_status_is_not_repeated() {
    let mut device = Device::default();
    let (mut session, nonces) = begin_session(&mut device);
    session.reply(commands("Exec ./FwUpdate"));
    let refusal = [Element::leaf("CmdRef", "0"), Element::leaf("Data", "401")];
    let (body, _) = device.write(vec![Element::branch("Status", refusal), Element::leaf("Final", "")]);
    let report = session.receive(Request::read(XML, None, &body).unwrap(), &nonces, NOW);
    assert_eq!((report.answers.len(), report.answers[0].status), (1, None));
    assert_eq!(summary(&session.reply(Vec::new())), "SyncHdr=200 Final");
}

#[test]
fn a_device_that_has_not_finished_gets_no_commands() {
    let mut device = Device::default();
    let (mut session, nonces) = begin_session(&mut device);
    session.reply(commands("Get ./DevInfo/Man"));
    let (body, _) = device.write(Vec::new());
    let report = session.receive(Request::read(XML, None, &body).unwrap(), &nonces, NOW);
    assert!(report.answers.is_empty());
    let reply = session.reply(commands("Exec ./FwUpdate"));
    assert_eq!((summary(&reply).as_str(), reply.is_last), ("SyncHdr=200 Alert", false));
    assert_eq!(reply.unsent, [(CommandId(1), UnsentReason::Later)]);
}

/// Sends the session an alert with one chunk of a value, and returns the reply.
fn reply_to_part(
    session: &mut Session,
    device: &mut Device,
    nonces: &Nonces,
    fields: &[(&str, &str)],
) -> Reply {
    let fields: Vec<_> = fields.iter().map(|(name, text)| Element::leaf(name, text)).collect();
    let size = Element::branch("Meta", [Element::leaf("Size", "6")]);
    let item = Element::branch("Item", [vec![size], fields].concat());
    let (body, _) = device.write(vec![Element::branch("Alert", [Element::leaf("Data", "1226"), item])]);
    let report = session.receive(Request::read(XML, None, &body).unwrap(), nonces, NOW);
    assert!(report.alerts.iter().all(|alert| alert.item.data == "ab c d"), "{report:?}");
    session.reply(Vec::new())
}

#[test]
fn a_chunked_value_must_match_its_declared_size() {
    let mut device = Device::default();
    let (mut session, nonces) = begin_session(&mut device);
    let mut reply =
        |fields: &[(&str, &str)]| summary(&reply_to_part(&mut session, &mut device, &nonces, fields));
    for (end, status) in [("c d", 200), ("c", 424)] {
        assert_eq!(reply(&[("Data", "ab "), ("MoreData", "")]), "SyncHdr=200 Alert=213 Alert");
        assert_eq!(reply(&[("Data", end)]), format!("SyncHdr=200 Alert={status} Alert"));
    }
}

#[test]
fn the_session_of_a_looping_device_is_aborted() {
    for data in ["", &"x".repeat(100_000)] {
        let mut device = Device::default();
        let (mut session, nonces) = begin_session(&mut device);
        let mut reply =
            || reply_to_part(&mut session, &mut device, &nonces, &[("Data", data), ("MoreData", "")]);
        let last = (0..1_100).map(|_| reply()).find(|reply| reply.is_last).unwrap();
        assert_eq!(summary(&last), "SyncHdr=200 Alert=213 Alert Final");
    }
}

#[test]
fn a_notification_has_the_digest_the_session_and_the_server() {
    let bytes = notification(&Account { next_nonce: "bjE=".to_owned(), ..account() }, 0x1234);
    // Computed by an independent implementation.
    let expected = "7fde6f41153e03bf8a925334d199db1902d800000012340662616e79616e";
    assert_eq!(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>(), expected);
}

#[test]
fn a_reply_matches_the_golden_files() {
    let (mut session, _) = begin_session(&mut Device::default());
    let reply = session.reply(commands("Get ./DevDetail/FwV\nReplace ./A=<&>\nExec ./FwUpdate"));
    let golden = include_str!("golden/reply.xml").replace('\n', "");
    assert_eq!(String::from_utf8(reply.body.clone()).unwrap(), golden);
    assert_eq!(super::wbxml::write(&read(&reply)), include_bytes!("golden/reply.wbxml"));
}
