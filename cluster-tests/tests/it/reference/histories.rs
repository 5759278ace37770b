//! `banyan ctl device show` names the cause and the remedy for a failing device of any protocol (docs/decisions/0143).

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use banyan_coap::protocol::{Code, option};
use banyan_testkit::{mqtt::connect_packet, skip::has_program, wait::eventually};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::coap;
use cluster_tests::cwmp_box::{self, CwmpBox};
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Client, Installation, Options, TIMEOUT, Tunnel};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::failover::ctl_json;
use super::forwarding::wait_for_status;
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const SECRET: &str = "sixteen-byte-key";
const WRONG: &str = "another-16-bytes";
/// A new cluster moves some leaders after 10 s, which loses the events that they have not stored.
pub(super) const LEADERS_SETTLED_AFTER: Duration = Duration::from_secs(20);
/// A leader stores a new event after 15 s.
const STORED_AFTER: Duration = Duration::from_secs(20);
/// Each device with its protocol, its problem, and a part of the cause.
const CASES: [(&str, &str, &str, &str); 13] = [
    ("box-password", "tr069", "login-rejected", "wrong password"),
    ("box-inform", "tr069", "message-rejected", "invalid message"),
    ("meter-key", "lwm2m", "login-rejected", "wrong password or key"),
    ("meter-payload", "lwm2m", "message-rejected", "value not stored"),
    ("valve-key", "coap", "login-rejected", "wrong password or key"),
    ("valve-request", "coap", "message-rejected", "POST /m2m/applications: 4.00"),
    ("plug-password", "mqtt", "login-rejected", "wrong password"),
    ("plug-blocked", "mqtt", "login-rejected", "the device is blocked"),
    ("plug-json", "mqtt", "message-rejected", "invalid JSON at line 1"),
    ("plug-topic", "mqtt", "message-rejected", "(topic $apps/other/x)"),
    ("plug-silent", "mqtt", "connection-lost", "keep-alive timeout"),
    ("app-password", "http", "login-rejected", "wrong password"),
    ("app-request", "http", "message-rejected", "POST /m2m/applications: 400"),
];

/// Starts a cluster with these devices, each with its protocol.
async fn start(devices: impl IntoIterator<Item = (&'static str, &'static str)>) -> Installation {
    let mut site = Installation::init(Options::default()).await;
    site.start_cluster().await;
    let lines: Vec<String> =
        devices.into_iter().map(|(name, protocol)| format!("{name},{protocol},{SECRET}")).collect();
    fs::write(site.path("devices.csv"), format!("name,protocol,password\n{}", lines.join("\n")))
        .expect("the directory is writable");
    site.ctl("device import devices.csv");
    sleep(LEADERS_SETTLED_AFTER).await;
    site
}

/// Runs a client until it ends or, since a wrong DTLS key gets no response, for a few seconds.
async fn run(program: &str, arguments: &str) {
    let mut command = Command::new(program);
    command.args(arguments.split_whitespace()).kill_on_drop(true);
    if let Ok(output) = timeout(Duration::from_secs(8), command.output()).await {
        output.expect("the client runs");
    }
}

async fn publish(site: &Installation, user: &str, password: &str, message: &str) {
    let edge = &site.edges[1];
    let server = format!("-h {} -p 8883 --cafile {}", edge.host, edge.ca().display());
    run("mosquitto_pub", &format!("{server} -u {user} -P {password} -i {user} -q 1 {message}")).await;
}

async fn fail_over_mqtt(site: &Installation) {
    site.ctl("device block plug-blocked");
    publish(site, "plug-password", WRONG, "-t data -m 1").await;
    publish(site, "plug-blocked", SECRET, "-t data -m 1").await;
    publish(site, "plug-json", SECRET, "-t reported -m {interval:60}").await;
    publish(site, "plug-topic", SECRET, "-t $apps/other/x -m 1").await;
    let tunnel = Tunnel::open(&site.edges[0], 8883).await;
    let with_keep_alive = connect_packet(&[4, 0xc2, 0, 1], &["plug-silent", "plug-silent", SECRET]);
    let stream = TcpStream::connect(tunnel.address).await.expect("the tunnel is open");
    let mut silent = Connection::start(stream, &with_keep_alive).await.expect("the login is accepted");
    silent.receive().await.expect_err("the edge closes the connection");
}

async fn fail_over_dtls(site: &Installation) {
    let host = &site.edges[1].host;
    let clients =
        [("meter-key", WRONG), ("valve-key", WRONG), ("valve-request", SECRET)].map(|(user, key)| {
            format!("-u {user} -k {key} -m post -t json -e {{ coaps://{host}/m2m/applications")
        });
    futures_util::future::join_all(clients.iter().map(|arguments| run("coap-client-openssl", arguments)))
        .await;

    let edge = SocketAddr::new(host.parse().expect("an IP address"), 5684);
    let mut meter = coap::Client::dtls(Ipv4Addr::LOCALHOST.into(), edge, "meter-payload", SECRET.as_bytes())
        .await
        .expect("a session");
    let mut register = coap::request(Code::POST, "/rd?ep=meter-payload&lt=3600&lwm2m=1.1");
    register.payload = "</1/0>,</3303/0>".into();
    assert_eq!(meter.send(register).await.expect("a response").code, Code::CREATED);
    let mut send = coap::request(Code::POST, "/dp");
    send.set_number(option::CONTENT_FORMAT, 110);
    send.payload = "[{".into();
    assert_eq!(meter.send(send).await.expect("a response").code, Code::BAD_REQUEST);
}

async fn fail_over_http(site: &Installation) {
    let tunnel = Tunnel::open(&site.edges[0], 7547).await;
    router(&tunnel, "box-password", WRONG).session(["1 BOOT"]).await.expect_err("the password is wrong");
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("box-inform:{SECRET}")));
    let headers = [("authorization", login.as_str()), ("content-type", "text/xml")];
    let mut device = Device::new([&tunnel.address.to_string()], "");
    assert_eq!(
        device.request("POST", "/", &headers, b"<Envelope><Body><Inform>").await.expect("a response").status,
        400
    );

    Client::with_password(&site.edges[0], "app-password", WRONG).get("/m2m").await.expect(401);
    let application = Client::with_password(&site.edges[0], "app-request", SECRET);
    application
        .request("POST", "/m2m/applications", &[("content-type", "application/json")], "{")
        .await
        .expect(400);
}

fn router(tunnel: &Tunnel, name: &str, password: &str) -> CwmpBox {
    CwmpBox::new(cwmp_box::Config {
        edge: tunnel.address.to_string(),
        serial: name.to_owned(),
        user: name.to_owned(),
        password: password.to_owned(),
        ..cwmp_box::Config::default()
    })
}

/// Waits until `device show` returns a device that meets a condition.
async fn until_shown(site: &Installation, name: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    eventually(TIMEOUT, async || {
        let output = site.try_banyan(&format!("ctl device show {name} -o json"));
        let device = serde_json::from_slice(&output.stdout)
            .ok()
            .filter(|device| output.status.success() && is_wanted(device));
        device.ok_or_else(|| format!("{output:?}"))
    })
    .await
}

async fn check_problems(site: &Installation) {
    for (name, _, event, cause) in CASES {
        let is_named = |one: &Value| {
            one["event"] == event && one["cause"].as_str().is_some_and(|text| text.contains(cause))
        };
        let device = until_shown(site, name, |device| is_named(&device["problems"][0])).await;
        let remedy = device["problems"][0]["remedy"].as_str().expect("a remedy");
        let text = site.ctl(&format!("device show {name}"));
        assert!(!remedy.is_empty() && text.contains(cause) && text.contains(remedy), "{text}");
        assert!(!text.contains(SECRET) && !text.contains(WRONG), "{text}");
    }
}

#[test]
#[ignore = "extended: gateways"]
fn the_cause_of_each_failure_is_shown_and_survives_a_restart() {
    if !has_program("mosquitto_pub", "mosquitto-clients")
        || !has_program("coap-client-openssl", "libcoap3-bin")
    {
        return;
    }
    beside(LIMIT, || async {
        let mut site = start(
            CASES.map(|(name, protocol, ..)| (name, protocol)).into_iter().chain([("healthy", "mqtt")]),
        )
        .await;
        publish(&site, "healthy", SECRET, "-t data -m 1").await;
        tokio::join!(fail_over_mqtt(&site), fail_over_dtls(&site), fail_over_http(&site));
        check_problems(&site).await;
        assert_eq!(
            ctl_json(&site, "device list --failing")["devices"].as_array().unwrap().len(),
            CASES.len()
        );

        sleep(STORED_AFTER).await;
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        check_problems(&site).await;
        publish(&site, "plug-password", SECRET, "-t data -m 1").await;
        until_shown(&site, "plug-password", |device| device["problems"] == json!([])).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn repeated_failures_and_unknown_clients_cause_no_write_per_attempt() {
    const ATTEMPTS: usize = 200;
    beside(LIMIT, || async {
        let site = start([("plug", "mqtt")]).await;
        let tunnel = Tunnel::open(&site.edges[0], 8883).await;
        let address = tunnel.address.to_string();
        let stored = async || site.nodes[0].metrics().await.sum("banyan_log_batch_entries_sum").unwrap();
        let before = stored().await;
        for attempt in 0..ATTEMPTS {
            for user in ["plug", &format!("unknown-{attempt}")] {
                Connection::log_in(&address, user, WRONG).await.unwrap_err();
            }
        }
        let count = |device: &Value| {
            device["history"]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| one["count"].as_u64().unwrap())
                .sum::<u64>()
        };
        until_shown(&site, "plug", |device| count(device) == ATTEMPTS as u64).await;
        let written = stored().await - before;
        assert!(written < 50.0, "{} attempts wrote {written} entries", 2 * ATTEMPTS);
        assert_eq!(site.edges[0].metrics().await.sum("banyan_edge_mqtt_logins_rejected_total"), Some(400.0));
        let listed = &ctl_json(&site, "device rejected")["strangers"][0];
        assert_eq!((&listed["user"], &listed["why"]), (&json!("plug"), &json!("wrong password or key")));
    });
}

#[test]
#[ignore = "extended: gateways"]
fn applications_receive_the_connection_events_of_labeled_devices() {
    beside(LIMIT, || async {
        let mut site = start([("plug", "mqtt"), ("quiet", "mqtt"), ("box", "tr069")]).await;
        site.ctl("device label --where name!=quiet banyan.events=connections");
        let tunnels = [Tunnel::open(&site.edges[0], 8883).await, Tunnel::open(&site.edges[1], 8883).await];
        let [first, second] = tunnels.each_ref().map(|tunnel| tunnel.address.to_string());
        let token = fs::read_to_string(site.edges[0].file("token")).unwrap();
        let mut subscriber = Connection::log_in(&first, "operator", token.trim()).await.unwrap();
        subscriber.subscribe("+/connection", QoS::AtLeastOnce).await.unwrap();
        let mut next = async || {
            let message = timeout(TIMEOUT, subscriber.receive()).await.expect("an event arrives").unwrap();
            subscriber.acknowledge(&message).await.unwrap();
            let event: Value = serde_json::from_str(&message.payload).unwrap();
            format!("{} {} {}", message.topic, event["event"], event["online"])
        };

        let _quiet = Connection::log_in(&second, "quiet", SECRET).await.unwrap();
        let plug = Connection::log_in(&second, "plug", SECRET).await.unwrap();
        assert_eq!(next().await, r#"plug/connection "connected" true"#);
        drop(plug);
        assert_eq!(next().await, r#"plug/connection "connection-lost" false"#);
        let _plug = Connection::log_in(&second, "plug", SECRET).await.unwrap();
        assert_eq!(next().await, r#"plug/connection "connected" true"#);
        site.edges[1].stop(Signal::Kill).await;
        assert_eq!(next().await, r#"plug/connection "connection-lost" false"#);

        let tunnel = Tunnel::open(&site.edges[0], 7547).await;
        router(&tunnel, "box", SECRET).session(["0 BOOTSTRAP"]).await.unwrap();
        let latest = "/m2m/scls/box/containers/connection/contentInstances/latest/content";
        wait_for_status(&site.administrator(), latest, 200).await;
        assert_eq!(site.administrator().get(latest).await.json()["event"], "connected");
        site.application("stranger").get(latest).await.expect(404);
    });
}
