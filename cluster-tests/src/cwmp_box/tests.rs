use std::collections::VecDeque;

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;

use super::login::{challenge, is_admitted};
use super::*;
use crate::body::{element, elements};
use crate::fake::Server;
use crate::file_server::FileServer;
use crate::http::Connection;

const NONCE: &str = "n1";
const WITHIN: Duration = Duration::from_secs(10);

/// A management server that sends scripted RPCs and records every request.
struct Acs {
    server: Server,
    record: Arc<Mutex<Record>>,
}

#[derive(Default)]
struct Record {
    questions: VecDeque<String>,
    /// Headers and bodies of the authenticated requests.
    requests: Vec<(HeaderMap, String)>,
    /// Number of requests without valid credentials.
    refused: usize,
    /// True since the first Inform.
    informed: bool,
    /// Leaves messages of this name without a response.
    ignored: &'static str,
}

impl Acs {
    async fn start() -> Acs {
        let record = Arc::new(Mutex::new(Record::default()));
        let shared = Arc::clone(&record);
        let server = Server::start(move |request| respond(request, Arc::clone(&shared))).await;
        Acs { server, record }
    }

    fn device(&self, habits: Quirks) -> CwmpBox {
        CwmpBox::new(Config { edge: self.server.authority.clone(), habits, ..Config::default() })
    }

    /// Queues an RPC for the next session, given as its name, a space, and its arguments.
    fn ask(&self, question: &str) {
        let (name, arguments) = question.split_once(' ').unwrap_or((question, ""));
        self.record.lock().questions.push_back(envelope(name, arguments));
    }

    /// Returns the bodies of all requests since the last call.
    fn received(&self) -> Vec<String> {
        self.record.lock().requests.drain(..).map(|(_, body)| body).collect()
    }

    /// Returns the events and their keys in all Informs since the last call.
    fn events(&self) -> Vec<String> {
        let informs = self.received().into_iter().filter(|body| body.contains(":Inform>"));
        let events = informs.map(|inform| {
            let event = |event: &str| {
                let [code, key] = ["EventCode", "CommandKey"].map(|name| element(event, name).unwrap());
                format!("{code} {key}").trim().to_owned()
            };
            elements(&inform, "EventStruct").map(event).collect::<Vec<_>>().join(", ")
        });
        events.collect()
    }
}

/// Writes a message with different namespace prefixes than the device uses.
fn envelope(name: &str, content: &str) -> String {
    format!(
        "<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" xmlns:c=\"urn:dslforum-org:cwmp-1-0\" \
         xmlns:i=\"http://www.w3.org/2001/XMLSchema-instance\"><s:Header><c:ID>7</c:ID></s:Header>\
         <s:Body><c:{name}>{content}</c:{name}></s:Body></s:Envelope>"
    )
}

async fn respond(request: Request<Incoming>, record: Arc<Mutex<Record>>) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let body = String::from_utf8(body.collect().await.unwrap().to_bytes().to_vec()).unwrap();
    let account = Account { user: "box".to_owned(), password: "open sesame".to_owned() };
    let login = head.headers.get(header::AUTHORIZATION).map_or("", |login| login.to_str().unwrap());
    let mut record = record.lock();
    let mut response = Response::new(Full::default());
    let is_inform = element(&body, "Inform").is_some();
    let is_digest = |path| is_admitted(login, "POST", path, NONCE, &account, Quirks::default());
    let has_login = login == account.basic() || is_digest("/") || is_digest("");
    let goes_on = login.is_empty() && record.informed && !is_inform;
    if !has_login && !goes_on {
        record.refused += 1;
        *response.status_mut() = StatusCode::UNAUTHORIZED;
        let challenge = challenge(NONCE, Quirks::default()).parse().unwrap();
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        return response;
    }
    let own = ["Inform", "TransferComplete", "DUStateChangeComplete", "Kicked"];
    let own = own.into_iter().find(|name| element(&body, name).is_some());
    let reply = match own {
        Some(name) if name == record.ignored => None,
        Some(name) => {
            let id = element(&body, "ID").map_or("", str::trim);
            let content = if name == "Inform" { "<MaxEnvelopes>1</MaxEnvelopes>" } else { "" };
            Some(envelope(&format!("{name}Response"), content).replace(">7<", &format!(">{id}<")))
        }
        None if record.informed => record.questions.pop_front(),
        None => None,
    };
    match reply {
        Some(reply) => *response.body_mut() = Full::from(reply),
        None => *response.status_mut() = StatusCode::NO_CONTENT,
    }
    response.headers_mut().insert(header::SET_COOKIE, "session=1; Path=/".parse().unwrap());
    record.informed |= is_inform;
    record.requests.push((head.headers, body));
    response
}

/// Sends one RPC to a device in a new session, and returns the response without its envelope.
async fn answer_to(acs: &Acs, device: &CwmpBox, question: &str) -> String {
    acs.received();
    acs.ask(question);
    device.session(["2 PERIODIC"]).await.unwrap();
    let response = acs.received().pop().unwrap();
    assert_eq!(element(&response, "ID"), Some("7"), "{response}");
    let name = question.split(' ').next().unwrap();
    let content = element(&response, &format!("{name}Response"));
    content.or_else(|| element(&response, "detail")).unwrap_or_else(|| panic!("{response}")).to_owned()
}

/// Arguments of a SetParameterValues.
fn set(values: &[(&str, &str, &str)]) -> String {
    let value = |(name, kind, value): &(&str, &str, &str)| {
        format!(
            "<ParameterValueStruct><Name>{name}</Name><Value i:type=\"x:{kind}\">{value}</Value></ParameterValueStruct>"
        )
    };
    let values: String = values.iter().map(value).collect();
    format!("SetParameterValues <ParameterList>{values}</ParameterList><ParameterKey>k1</ParameterKey>")
}

fn download(key: &str, url: &str, delay: u32) -> String {
    format!(
        "Download <CommandKey>{key}</CommandKey><FileType>1 Firmware Upgrade Image</FileType><URL>{url}</URL>\
         <Username>u</Username><Password>p</Password><FileSize>0</FileSize><TargetFileName/>\
         <DelaySeconds>{delay}</DelaySeconds><SuccessURL/><FailureURL/>"
    )
}

fn names(names: &[&str]) -> String {
    let names: String = names.iter().map(|name| format!("<string>{name}</string>")).collect();
    format!("<ParameterNames>{names}</ParameterNames>")
}

#[tokio::test]
async fn a_device_responds_to_parameter_rpcs() {
    let acs = Acs::start().await;
    let device = acs.device(Quirks::default());
    let all = ["Device.DeviceInfo.MemoryStatus.", "Device.DeviceInfo.ModelName"];
    let attributes = "SetParameterAttributes <ParameterList><SetParameterAttributesStruct>\
        <Name>Device.DeviceInfo.</Name><NotificationChange>1</NotificationChange>\
        <Notification>2</Notification><AccessListChange>0</AccessListChange><AccessList/></SetParameterAttributesStruct></ParameterList>";
    let row = "<ObjectName>Device.NAT.PortMapping.1.</ObjectName><ParameterKey>k2</ParameterKey>";
    let table = row.replace("1.<", "<");
    let checks = [
        ("GetRPCMethods".to_owned(), "<string>Reboot</string>"),
        (
            "GetParameterNames <ParameterPath>Device.</ParameterPath><NextLevel>1</NextLevel>".to_owned(),
            "<Name>Device.DeviceInfo.</Name><Writable>false</Writable>",
        ),
        (
            format!("GetParameterValues {}", names(&all)),
            "Free</Name><Value xsi:type=\"xsd:unsignedInt\">32768<",
        ),
        (format!("GetParameterValues {}", names(&["Device.Nothing"])), "<FaultCode>9005</FaultCode>"),
        (attributes.to_owned(), ""),
        (format!("GetParameterAttributes {}", names(&all[1..])), "<Notification>2</Notification>"),
        (format!("AddObject {table}"), "<InstanceNumber>1</InstanceNumber><Status>0</Status>"),
        (set(&[("Device.NAT.PortMapping.1.Enable", "boolean", "true")]), "<Status>0</Status>"),
        (format!("DeleteObject {row}"), "<Status>0</Status>"),
        (format!("DeleteObject {row}"), "<FaultCode>9005</FaultCode>"),
        ("Reboot".to_owned(), "<FaultCode>9003</FaultCode>"),
        ("SetVouchers".to_owned(), "<FaultCode>9000</FaultCode>"),
    ];
    for (question, expected) in checks {
        let response = answer_to(&acs, &device, &question).await;
        assert!(response.contains(expected), "{question}: {response}");
    }
    let set = Effect::Set("Device.NAT.PortMapping.1.Enable".to_owned(), "true".to_owned());
    let row = "Device.NAT.PortMapping.1.".to_owned();
    assert_eq!(device.effects(), [Effect::Added(row.clone()), set, Effect::Deleted(row)]);
    assert_eq!(device.value("Device.ManagementServer.ParameterKey").as_deref(), Some("k2"));
}

#[tokio::test]
async fn values_are_set_together_or_not_at_all() {
    let acs = Acs::start().await;
    let device = acs.device(Quirks::default());
    let interval = "Device.ManagementServer.PeriodicInformInterval";
    let wrong = set(&[
        (interval, "unsignedInt", "60"),
        ("Device.DeviceInfo.SerialNumber", "string", "S2"),
        ("Device.ManagementServer.PeriodicInformEnable", "boolean", "yes"),
        ("Device.ManagementServer.Username", "int", "1"),
        ("Device.Nothing", "string", ""),
    ]);
    let fault = answer_to(&acs, &device, &wrong).await;
    assert_eq!(elements(&fault, "FaultCode").collect::<Vec<_>>(), ["9003", "9008", "9007", "9006", "9005"]);
    assert_eq!((device.effects(), device.value(interval).as_deref()), (Vec::new(), Some("3600")));
    answer_to(&acs, &device, &set(&[(interval, "unsignedInt", "60")])).await;
    assert_eq!(device.effects(), [Effect::Set(interval.to_owned(), "60".to_owned())]);
}

#[tokio::test]
async fn a_device_executes_commands_after_the_session() {
    let acs = Acs::start().await;
    let device = acs.device(Quirks::default());
    acs.ask("Reboot <CommandKey>r1</CommandKey>");
    acs.ask("ScheduleInform <DelaySeconds>0</DelaySeconds><CommandKey>i1</CommandKey>");
    acs.ask("ScheduleInform <DelaySeconds>600</DelaySeconds><CommandKey>i2</CommandKey>");
    assert_eq!(device.session(["2 PERIODIC"]).await.unwrap(), ["Reboot", "ScheduleInform", "ScheduleInform"]);
    assert_eq!(device.effects(), []);
    let events = device.act().await;
    assert_eq!(device.act().await, [], "everything is done once");
    device.session(events).await.unwrap();
    answer_to(&acs, &device, &set(&[("Device.DeviceInfo.ProvisioningCode", "string", "x")])).await;
    acs.ask("FactoryReset");
    device.session(["2 PERIODIC"]).await.unwrap();
    device.session(device.act().await).await.unwrap();
    assert_eq!(device.value("Device.DeviceInfo.ProvisioningCode").as_deref(), Some(""));
    assert_eq!(device.effects().first(), Some(&Effect::Rebooted));
    assert_eq!(device.effects().last(), Some(&Effect::Reset));
    assert_eq!(acs.events(), ["2 PERIODIC", "0 BOOTSTRAP, 1 BOOT"]);
}

#[tokio::test]
async fn events_and_reports_are_resent_until_the_edge_acknowledges_them() {
    let acs = Acs::start().await;
    let files = FileServer::start().await;
    files.protect("u", "p");
    files.put("/firmware", "2.0\nbinary");
    let device = acs.device(Quirks::default());
    let url = files.url("/firmware");
    acs.ask(&download("d1", &url, 0));
    device.session(["2 PERIODIC"]).await.unwrap();
    acs.received();
    acs.record.lock().ignored = "TransferComplete";
    let events = device.act().await;
    assert!(device.session(events).await.is_err());
    acs.record.lock().ignored = "";
    device.session(["2 PERIODIC"]).await.unwrap();
    device.session(["2 PERIODIC"]).await.unwrap();
    let received = acs.received();
    let complete: Vec<_> = received.iter().filter_map(|body| element(body, "TransferComplete")).collect();
    assert_eq!(complete.len(), 2, "one without a response, and one with it");
    assert!(complete[0].contains("<CommandKey>d1</CommandKey><FaultStruct><FaultCode>0<"), "{}", complete[0]);
    let retried = received.iter().find(|body| body.contains("<RetryCount>1</RetryCount>")).unwrap();
    for text in ["1 BOOT", "7 TRANSFER COMPLETE", "M Download", "2 PERIODIC", ">2.0</Value>"] {
        assert!(retried.contains(text), "{text}: {retried}");
    }
    assert_eq!(
        (device.effects(), files.fetch_count("/firmware")),
        (vec![Effect::Downloaded(url), Effect::Rebooted], 1)
    );
}

#[tokio::test]
async fn a_failed_transfer_reports_its_fault_code() {
    let acs = Acs::start().await;
    let files = FileServer::start().await;
    files.protect("u", "secret");
    let device = acs.device(Quirks::default());
    let upload = format!(
        "Upload <CommandKey>u1</CommandKey><FileType>2 Vendor Log File</FileType><URL>{}</URL><Username>u</Username>\
         <Password>secret</Password><DelaySeconds>0</DelaySeconds>",
        files.url("/log")
    );
    for (question, fault) in [
        (download("d1", &files.url("/none"), 0), "9012"),
        (download("d2", "ftp://127.0.0.1/none", 0), "9013"),
        (upload, "0"),
    ] {
        answer_to(&acs, &device, &question).await;
        device.session(device.act().await).await.unwrap();
        let code = acs.received().iter().find_map(|body| element(body, "FaultCode").map(str::to_owned));
        assert_eq!(code.as_deref(), Some(fault), "{question}");
    }
    assert_eq!(device.effects(), [Effect::Uploaded(files.url("/log"))]);
    assert!(files.file("/log").is_some());
}

#[tokio::test]
async fn a_delayed_transfer_is_queued_and_can_be_canceled() {
    let acs = Acs::start().await;
    let device = acs.device(Quirks::default());
    answer_to(&acs, &device, &download("d1", "http://127.0.0.1:1/", 600)).await;
    assert_eq!(device.act().await, []);
    let queued = answer_to(&acs, &device, "GetAllQueuedTransfers").await;
    assert!(queued.contains("<CommandKey>d1</CommandKey><State>1</State><IsDownload>true<"), "{queued}");
    let cancel = "CancelTransfer <CommandKey>d1</CommandKey>";
    assert_eq!(answer_to(&acs, &device, cancel).await, "");
    assert!(answer_to(&acs, &device, cancel).await.contains("9021"));
}

#[tokio::test]
async fn software_is_installed_updated_and_removed() {
    let acs = Acs::start().await;
    let files = FileServer::start().await;
    let device = acs.device(Quirks::default());
    let url = files.url("/app");
    let id = "12345678-1234-1234-1234-123456789abc";
    let version = "Device.SoftwareModules.DeploymentUnit.1.Version";
    let steps = [
        ("Install", "1.0", Some("1.0"), Effect::Installed(url.clone())),
        ("Update", "1.1", Some("1.1"), Effect::Updated(id.to_owned())),
        ("Uninstall", "", None, Effect::Uninstalled(id.to_owned())),
    ];
    for (operation, file, expected, effect) in steps {
        files.put("/app", file);
        let question = format!(
            "ChangeDUState <Operations i:type=\"c:{operation}OpStruct\"><UUID>{id}</UUID><URL>{url}</URL></Operations>\
             <CommandKey>c1</CommandKey>"
        );
        answer_to(&acs, &device, &question).await;
        device.session(device.act().await).await.unwrap();
        assert_eq!(device.value(version).as_deref(), expected);
        assert_eq!(device.effects().last(), Some(&effect));
        let received = acs.received();
        let report = received.iter().find_map(|body| element(body, "DUStateChangeComplete")).unwrap();
        assert!(
            report.contains("<FaultCode>0</FaultCode>") && report.ends_with("<CommandKey>c1</CommandKey>"),
            "{report}"
        );
    }
}

#[tokio::test]
async fn changes_are_reported_only_if_notification_is_enabled() {
    let acs = Acs::start().await;
    let name = "Device.DeviceInfo.MemoryStatus.Free";
    let mut free = Parameter::read_only(Kind::UnsignedInt, "9");
    free.notification = 1;
    let edge = acs.server.authority.clone();
    let device =
        CwmpBox::new(Config { edge, parameters: vec![(name.to_owned(), free)], ..Config::default() });
    device.change(name, "8");
    device.change("Device.DeviceInfo.ModelName", "M6");
    device.session(["2 PERIODIC"]).await.unwrap();
    let inform = acs.received().remove(0);
    assert!(inform.contains("4 VALUE CHANGE") && inform.contains(name) && !inform.contains("M6"), "{inform}");
    device.session(["2 PERIODIC"]).await.unwrap();
    assert_eq!(acs.events(), ["2 PERIODIC"]);
}

/// Runs a session with one RPC on a device with these quirks, and returns the authenticated requests.
async fn session_with(
    habits: Quirks,
    question: &str,
) -> (Result<Vec<String>, SessionError>, Vec<(HeaderMap, String)>) {
    let acs = Acs::start().await;
    let device = acs.device(habits);
    acs.ask(question);
    let result = device.session(["2 PERIODIC"]).await;
    let requests = std::mem::take(&mut acs.record.lock().requests);
    (result, requests)
}

#[tokio::test]
async fn http_quirks_affect_the_requests() {
    let on = Quirks::default();
    // The quirk, the header, and its value in the request that carries the RPC response (`None`: the header is absent).
    let checks = [
        (on, "cookie", Some("session=1")),
        (Quirks { no_cookie: true, ..on }, "cookie", None),
        (Quirks { cookie_with_attributes: true, ..on }, "cookie", Some("session=1; Path=/")),
        (Quirks { cookie_among_others: true, ..on }, "cookie", Some("SERVERID=e1; session=1")),
        (Quirks { old_cookie: true, ..on }, "cookie", Some("$Version=\"1\"; session=\"1\"; $Path=\"/\"")),
        (Quirks { latin: true, ..on }, "content-type", Some("ISO-8859-1")),
        (on, "authorization", Some("nc=00000003")),
        (Quirks { login_once: true, ..on }, "authorization", None),
        (Quirks { constant_nc: true, ..on }, "authorization", Some("nc=00000001")),
        (Quirks { empty_uri: true, ..on }, "authorization", Some("uri=\"\"")),
        (Quirks { basic: true, ..on }, "authorization", Some("Basic ")),
        (Quirks { digest_without_qop: true, ..on }, "authorization", Some("Digest nonce=")),
        (Quirks { chunks: true, ..on }, "transfer-encoding", Some("chunked")),
        (Quirks { new_connection_after_challenge: true, ..on }, "authorization", Some("nc=00000003")),
        (Quirks { empty_request_first: true, ..on }, "authorization", Some("nc=00000004")),
    ];
    for (habits, name, expected) in checks {
        let (result, requests) = session_with(habits, "GetRPCMethods").await;
        assert_eq!(result.unwrap(), ["GetRPCMethods"], "{habits:?}");
        let value = requests.last().unwrap().0.get(name).map(|value| value.to_str().unwrap());
        match expected {
            Some(expected) => {
                assert!(value.is_some_and(|value| value.contains(expected)), "{habits:?}: {value:?}")
            }
            None => assert_eq!(value, None, "{habits:?}"),
        }
    }
}

#[tokio::test]
async fn message_quirks_affect_the_responses() {
    let on = Quirks::default();
    let one = format!("GetParameterValues {}", names(&["Device.DeviceInfo.ProvisioningCode"]));
    let unknown = format!("GetParameterValues {}", names(&["Device.DeviceInfo.ModelName", "Device.Nothing"]));
    let enable = "Device.ManagementServer.PeriodicInformEnable";
    let boolean = format!("GetParameterValues {}", names(&[enable]));
    let below = "GetParameterNames <ParameterPath>Device.</ParameterPath><NextLevel>1</NextLevel>".to_owned();
    let checks = [
        (Quirks { lists_everything: true, ..on }, &below, "<Name>Device.DeviceInfo.ModelName</Name>"),
        (Quirks { odd_prefixes: true, ..on }, &one, "<c_w-mp:GetParameterValuesResponse>"),
        (Quirks { no_namespaces: true, ..on }, &one, "<soap-env:Envelope><soap-env:Header>"),
        (Quirks { no_id: true, ..on }, &one, "cwmp-1-2\"><soap-env:Body>"),
        (Quirks { spaces_in_keys: true, ..on }, &one, "<Name> Device.DeviceInfo.ProvisioningCode </Name>"),
        (Quirks { no_empty_values: true, ..on }, &one, "ProvisioningCode</Name></ParameterValueStruct>"),
        (Quirks { nameless_types: true, ..on }, &one, "<Value xsi:type=\"xsd:\">"),
        (Quirks { control_characters: true, ..on }, &one, "\u{1}</Value>"),
        (Quirks { numeric_booleans: true, ..on }, &boolean, ">1</Value>"),
        (Quirks { numeric_booleans: true, ..on }, &set(&[(enable, "boolean", "true")]), ">9007<"),
        (Quirks { empty_list_for_unknown_name: true, ..on }, &unknown, "ParameterValueStruct[0]"),
        (Quirks { names_max: 1, ..on }, &unknown, ">9002<"),
        (Quirks { names_max: 2, ..on }, &unknown, ">9005<"),
    ];
    for (habits, question, expected) in checks {
        let (result, requests) = session_with(habits, question).await;
        assert!(result.is_ok(), "{habits:?}: {result:?}");
        assert!(requests.last().unwrap().1.contains(expected), "{habits:?}: {requests:?}");
    }
    let empty = Quirks { empty_request_for_unknown_rpc: true, ..on };
    assert_eq!(session_with(empty, "SetVouchers").await.1.last().unwrap().1, "");
    for habits in [
        Quirks { hangs_up_at_unknown_name: true, ..on },
        Quirks { names_max: 1, hangs_up_above_names_max: true, ..on },
    ] {
        let (result, _) = session_with(habits, &unknown).await;
        assert!(matches!(result, Err(SessionError::HungUp)), "{habits:?}: {result:?}");
    }
}

#[tokio::test]
async fn session_quirks_affect_the_message_sequence() {
    let on = Quirks::default();
    let reboot = "Reboot <CommandKey>r1</CommandKey>";
    // The quirk, the RPCs that the device handles in one session, and the number of its Informs in two sessions.
    let checks: [(Quirks, &[&str], usize); 4] = [
        (on, &["Reboot", "GetRPCMethods"], 2),
        (Quirks { restarts_at_once: true, ..on }, &["Reboot"], 2),
        (Quirks { old_nonce: true, ..on }, &["Reboot", "GetRPCMethods"], 2),
        // The first RPC is lost with the first Inform.
        (Quirks { second_inform: true, ..on }, &["GetRPCMethods"], 3),
    ];
    for (habits, answered, informs) in checks {
        let acs = Acs::start().await;
        let device = acs.device(habits);
        acs.ask(reboot);
        acs.ask("GetRPCMethods");
        assert_eq!(device.session(["2 PERIODIC"]).await.unwrap(), answered, "{habits:?}");
        device.session(["2 PERIODIC"]).await.unwrap();
        assert_eq!(acs.events().len(), informs, "{habits:?}");
        let refused = if habits.old_nonce { 1 } else { informs };
        assert_eq!(
            acs.record.lock().refused,
            refused,
            "{habits:?}: each connection has a challenge of its own"
        );
    }
}

#[tokio::test]
async fn transfer_quirks_affect_the_reports() {
    let on = Quirks::default();
    let files = FileServer::start().await;
    files.put("/firmware", "2.0");
    let checks = [
        (on, "1 BOOT, 7 TRANSFER COMPLETE, M Download d1", Some("<CommandKey>d1</CommandKey>")),
        (Quirks { no_transfer_complete: true, ..on }, "1 BOOT", None),
        (Quirks { no_transfer_events: true, ..on }, "1 BOOT", Some("<CommandKey>d1</CommandKey>")),
        (
            Quirks { empty_transfer_complete: true, ..on },
            "1 BOOT, 7 TRANSFER COMPLETE, M Download d1",
            Some("<CommandKey></CommandKey>"),
        ),
        (
            Quirks { downloads_fail: true, ..on },
            "7 TRANSFER COMPLETE, M Download d1",
            Some("<FaultCode>9010"),
        ),
    ];
    for (habits, events, expected) in checks {
        let acs = Acs::start().await;
        let device = acs.device(habits);
        answer_to(&acs, &device, &download("d1", &files.url("/firmware"), 0)).await;
        device.session(device.act().await).await.unwrap();
        let requests: Vec<String> = acs.record.lock().requests.iter().map(|(_, body)| body.clone()).collect();
        let report = requests.iter().find_map(|body| element(body, "TransferComplete"));
        assert_eq!(
            (acs.events(), report.is_some()),
            (vec![events.to_owned()], expected.is_some()),
            "{habits:?}"
        );
        assert!(report.is_none_or(|report| report.contains(expected.unwrap())), "{habits:?}: {report:?}");
    }
}

/// Sends a connection request; returns the status, and the challenge if there is one.
async fn call(url: &str, login: &str) -> (u16, Option<Challenge>) {
    let (authority, path) = edge_connection::split_url(url).unwrap();
    let mut connection = Connection::open(&authority, WITHIN).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {authority}\r\nauthorization: {login}\r\n\r\n");
    let response = connection.send(request.as_bytes(), false).await.unwrap();
    (response.status, response.header("www-authenticate").and_then(Challenge::read))
}

#[tokio::test]
async fn a_connection_request_makes_a_running_device_start_a_session() {
    let on = Quirks::default();
    // A caller that sends only the fields that the challenge requires works with all of these quirks.
    for habits in [
        on,
        Quirks { challenge_without_qop: true, ..on },
        Quirks { challenge_with_opaque: true, challenge_without_commas: true, ..on },
        Quirks { basic_challenge: true, ..on },
        Quirks { short_cnonce: true, ..on },
    ] {
        let acs = Acs::start().await;
        let device = acs.device(habits);
        let account = Account { user: "acs".to_owned(), password: "come".to_owned() };
        device.change("Device.ManagementServer.ConnectionRequestUsername", &account.user);
        device.change("Device.ManagementServer.ConnectionRequestPassword", &account.password);
        let calls = async {
            let events = acs_events(&acs, 1).await;
            assert_eq!(events, ["0 BOOTSTRAP, 1 BOOT"]);
            let url = device.value("Device.ManagementServer.ConnectionRequestURL").unwrap();
            let (_, path) = edge_connection::split_url(&url).unwrap();
            let challenge = loop {
                match call(&url, "").await {
                    // The first session is about to end.
                    (503, _) => tokio::time::sleep(POLL).await,
                    (status, challenge) => break (status == 401).then_some(challenge).flatten().unwrap(),
                }
            };
            let login = challenge.answer(&account, "GET", &path, 1, on);
            assert_eq!(call(&url, &login).await.0, 200, "{habits:?}");
            assert_eq!(acs_events(&acs, 1).await, ["6 CONNECTION REQUEST"]);
        };
        tokio::select! {
            () = device.run() => {}
            done = tokio::time::timeout(WITHIN, calls) => done.unwrap(),
        }
    }
}

/// Waits for Informs and returns their events.
async fn acs_events(acs: &Acs, count: usize) -> Vec<String> {
    let mut events = Vec::new();
    while events.len() < count {
        tokio::time::sleep(POLL).await;
        events.extend(acs.events());
    }
    events
}

#[tokio::test]
async fn a_running_device_informs_periodically_and_after_a_restart() {
    let acs = Acs::start().await;
    let device = acs.device(Quirks::default());
    device.change("Device.ManagementServer.PeriodicInformInterval", "1");
    acs.ask("Reboot <CommandKey>r1</CommandKey>");
    tokio::select! {
        () = device.run() => {}
        events = acs_events(&acs, 3) => {
            assert_eq!(events, ["0 BOOTSTRAP, 1 BOOT", "1 BOOT, M Reboot r1", "2 PERIODIC"]);
        }
    }
    assert_eq!(device.effects(), [Effect::Rebooted]);
}
