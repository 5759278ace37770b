//! `banyan ctl client` and `/m2m/mqtt` list, show, disconnect and trace the MQTT clients of all edges (docs/live-clients.md).

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use banyan_testkit::{mqtt::connect_packet, skip::has_program, wait::eventually};
use cluster_tests::fault::{self, Signal};
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Installation, Options, TIMEOUT, Tunnel};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::failover::{ctl_json, error_of};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const SECRET: &str = "sixteen-byte-key";
/// The flags of a CONNECT with a user name and a password.
const CLEAN: u8 = 0xc2;
const PERSISTENT: u8 = 0xc0;

struct Site {
    installation: Installation,
    tunnels: [Tunnel; 2],
}

impl Site {
    /// Starts a cluster with the MQTT devices `plug` and `lamp`.
    async fn start() -> Site {
        let mut installation = Installation::init(Options::default()).await;
        installation.start_cluster().await;
        let devices =
            format!("name,protocol,user,password\nplug,mqtt,plug,{SECRET}\nlamp,mqtt,lamp-login,{SECRET}");
        fs::write(installation.path("devices.csv"), devices).expect("the directory is writable");
        installation.ctl("device import devices.csv");
        let [first, second] = [0, 1].map(|edge| Tunnel::open(&installation.edges[edge], 8883));
        let tunnels = [first.await, second.await];
        Site { installation, tunnels }
    }

    async fn connect(&self, edge: usize, client_id: &str, user: &str, flags: u8) -> Connection {
        let stream = TcpStream::connect(self.tunnels[edge].address).await.expect("the tunnel is open");
        let connect = connect_packet(&[4, flags, 1, 44], &[client_id, user, SECRET]);
        Connection::start(stream, &connect).await.expect("the login is accepted")
    }

    /// Waits until a command succeeds with a result that meets a condition. A change of a leader can make it incomplete.
    async fn until(&self, command: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        eventually(TIMEOUT, async || {
            let output = self.installation.try_banyan(&format!("ctl {command} -o json"));
            let result = serde_json::from_slice(&output.stdout).ok();
            result
                .filter(|result| output.status.success() && is_wanted(result))
                .ok_or_else(|| format!("{output:?}"))
        })
        .await
    }

    /// Returns the client IDs of all pages of a listing, in alphabetical order.
    async fn paged(&self, command: &str, rows: &str) -> Vec<String> {
        let mut ids = Vec::new();
        let mut after = String::new();
        for _ in 0..20 {
            let page = self.until(&format!("{command} --limit 2 {after}"), |_| true).await;
            assert!(page[rows].as_array().expect("a list").len() <= 2, "{page}");
            ids.extend(texts(&page[rows], "client_id"));
            let Some(next) = page["next"].as_str() else {
                ids.sort();
                return ids;
            };
            after = format!("--after {next}");
        }
        panic!("the listing does not end: {ids:?}");
    }

    async fn gauge(&self, name: &str) -> f64 {
        let mut sum = 0.0;
        for service in self.installation.edges.iter().chain(&self.installation.nodes) {
            sum += service.metrics().await.sum(name).unwrap_or(0.0);
        }
        sum
    }

    fn mosquitto(&self, program: &str, arguments: &str) -> Command {
        let edge = &self.installation.edges[1];
        let mut command = Command::new(program);
        command.args(["-h", &edge.host, "-p", "8883", "--cafile"]).arg(edge.ca());
        command.args(arguments.split_whitespace()).kill_on_drop(true);
        command
    }
}

fn texts(rows: &Value, field: &str) -> Vec<String> {
    rows.as_array()
        .expect("a list")
        .iter()
        .map(|row| row[field].as_str().expect("a string").to_owned())
        .collect()
}

#[test]
#[ignore = "gate"]
fn clients_are_listed_shown_and_disconnected_at_every_edge() {
    beside(LIMIT, || async {
        let site = Site::start().await;
        list_and_disconnect(&site).await;
        backlog_and_offline_sessions(&site).await;
        shared_subscriptions(&site).await;
    });
}

async fn list_and_disconnect(site: &Site) {
    let operator = site.installation.administrator();
    let mut clients = Vec::new();
    for (number, id) in ["a", "b", "c", "d/1"].into_iter().enumerate() {
        clients.push(site.connect(number % 2, id, "plug", CLEAN).await);
    }
    let mut namesake = site.connect(1, "a", "lamp-login", CLEAN).await;
    namesake.subscribe("cmnd/#", QoS::AtLeastOnce).await.expect("the subscription is granted");
    assert_eq!(site.paged("client list", "clients").await, ["a", "a", "b", "c", "d/1"]);
    assert_eq!(site.gauge("banyan_edge_mqtt_sessions").await, 5.0);
    assert_eq!(site.gauge("banyan_edge_mqtt_subscriptions").await, 1.0);
    // These two clients are at the same edge, and belong to the same application.
    for number in [0, 2] {
        clients[number].subscribe("cmnd/#", QoS::AtLeastOnce).await.expect("the subscription is granted");
    }
    assert_eq!(site.gauge("banyan_edge_mqtt_topic_filters").await, 2.0);

    let listed = operator.get("/m2m/mqtt/clients?device=lamp&details=true").await.expect(200).json();
    let [lamp] = &listed["clients"].as_array().expect("a list")[..] else { panic!("{listed}") };
    let fields =
        ["client_id", "user", "device", "version", "keep_alive_seconds", "persistent", "subscriptions"];
    let expected = json!(["a", "lamp-login", "lamp", "3.1.1", 300, false, [{"filter": "cmnd/#", "qos": 1}]]);
    assert_eq!(json!(fields.map(|field| &lamp[field])), expected);
    assert!(lamp["address"].as_str().expect("a string").starts_with("127."), "{lamp}");
    for query in
        ["clients?limit=1001", "clients?after=x", "clients?device=", "sessions?after=!", "clients?id=a"]
    {
        operator.get(&format!("/m2m/mqtt/{query}")).await.expect(400);
    }

    operator.post("/m2m/mqtt/disconnect", "").await.expect(400);
    operator.post("/m2m/mqtt/disconnect?client-id=a", "").await.expect(409);
    operator.post("/m2m/mqtt/disconnect?client-id=none", "").await.expect(404);
    site.installation.application("stranger").post("/m2m/mqtt/disconnect?client-id=b", "").await.expect(403);
    assert_eq!(ctl_json(&site.installation, "client disconnect a --device lamp")["disconnected"], true);
    namesake.receive().await.expect_err("the edge closes the connection");
    operator.post("/m2m/mqtt/disconnect?client-id=d%2F1", "").await.expect(200);
    clients.pop().expect("a client").receive().await.expect_err("the edge closes the connection");
    for client in &mut clients {
        client.ping().await.expect("the other clients stay connected");
    }
    site.connect(0, "a", "lamp-login", CLEAN).await.ping().await.expect("the credential stays valid");
    for (device, client_id) in [("lamp", "a"), ("plug", "d/1")] {
        let record = &ctl_json(&site.installation, &format!("audit --device {device}"))["records"][0];
        assert_eq!(json!([record["action"], record["target"]]), json!(["client disconnect", client_id]));
    }
    site.until("device show lamp", |lamp| {
        lamp["history"].to_string().contains("an operator has disconnected")
    })
    .await;
    assert_eq!(site.gauge("banyan_edge_mqtt_subscriptions").await, 2.0);
    assert_eq!(site.gauge("banyan_edge_mqtt_topic_filters").await, 1.0);
}

async fn backlog_and_offline_sessions(site: &Site) {
    for id in ["s1", "s2", "s3", "s/4", "slow"] {
        site.connect(0, id, "plug", PERSISTENT)
            .await
            .subscribe("cmnd/#", QoS::AtLeastOnce)
            .await
            .expect("the subscription is granted");
    }
    site.until("client list --offline", |page| page["sessions"].as_array().expect("a list").len() == 5).await;
    assert_eq!(site.paged("client list --offline", "sessions").await, ["s/4", "s1", "s2", "s3", "slow"]);
    let offline = site.until("client show slow", |_| true).await;
    assert_eq!(offline["sessions"][0]["subscriptions"], json!([{"filter": "cmnd/#", "qos": 1}]), "{offline}");

    let mut publisher = site.connect(1, "publisher", "plug", CLEAN).await;
    for _ in 0..130 {
        publisher.publish("cmnd/power", "on", QoS::AtLeastOnce).await.expect("the message is stored");
    }
    // The client acknowledges nothing, so the messages beyond its window stay in the container.
    let mut slow = site.connect(1, "slow", "plug", PERSISTENT).await;
    let shown = site.until("client show slow", |shown| shown["clients"][0]["in_flight"] == 100).await;
    let client = &shown["clients"][0];
    assert_eq!(json!([client["backlog"], client["backlog_exact"], shown["sessions"]]), json!([30, true, []]));

    for (id, was_connected) in [("slow", true), ("s/4", false)] {
        let done = site.until(&format!("client disconnect {id} --delete-session"), |_| true).await;
        assert_eq!(json!([done["disconnected"], done["session_deleted"]]), json!([was_connected, true]));
    }
    while timeout(TIMEOUT, slow.receive()).await.expect("the edge closes the connection").is_ok() {}
    assert_eq!(site.paged("client list --offline", "sessions").await, ["s1", "s2", "s3"]);
    assert!(!site.connect(0, "slow", "plug", PERSISTENT).await.has_session);
    assert!(site.installation.ctl("audit").contains("subcontainers/slow"));
    assert!(error_of(&site.installation, "ctl client show s/4").contains("no offline session matches"));
}

async fn shared_subscriptions(site: &Site) {
    let mut worker = site.connect(0, "worker", "lamp-login", CLEAN).await;
    worker.subscribe("$share/pool/jobs", QoS::AtLeastOnce).await.expect("the subscription is granted");
    let mut publisher = site.connect(1, "publisher", "lamp-login", CLEAN).await;
    publisher.subscribe("$share/idle/none", QoS::AtLeastOnce).await.expect("the subscription is granted");
    for _ in 0..120 {
        publisher.publish("jobs", "1", QoS::AtLeastOnce).await.expect("the message is stored");
    }
    let first =
        site.until("client shared --limit 1", |page| page["groups"][0]["filter"] == "$share/idle/none").await;
    let second = format!("client shared --after {}", first["next"].as_str().expect("a string"));
    let page = site.until(&second, |page| page["groups"][0]["backlog"] == 20).await;
    let [group] = &page["groups"].as_array().expect("a list")[..] else { panic!("{page}") };
    assert_eq!(group["members"], json!([{"client_id": "worker", "in_flight": 100}]));
    assert!(group["lag_ms"].as_u64() > Some(0) && group["backlog_exact"] == true, "{group}");
    assert!(site.gauge("banyan_mqtt_shared_subscription_lag_seconds").await > 0.0);

    // A change of the leader sends messages again.
    let acknowledging = async {
        loop {
            let message = worker.receive().await.expect("a message arrives");
            worker.acknowledge(&message).await.expect("the connection is open");
        }
    };
    let is_idle = |page: &Value| page["groups"][0]["lag_ms"] == 0 && page["groups"][0]["backlog"] == 0;
    tokio::select! {
        () = acknowledging => {}
        _ = site.until(&second, is_idle) => {}
    }
}

/// A trace that `banyan ctl` prints.
struct Trace {
    _process: Child,
    lines: Lines<BufReader<ChildStdout>>,
    text: String,
}

impl Trace {
    async fn start(site: &Site, command: &str) -> Trace {
        let mut command = Command::from(site.installation.command(&format!("ctl {command}")));
        let mut process = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the binary starts");
        let mut notes = BufReader::new(process.stderr.as_mut().expect("the output is piped")).lines();
        let first = notes.next_line().await.expect("the output is readable").unwrap_or_default();
        assert!(first.starts_with("tracing"), "{first}");
        let lines = BufReader::new(process.stdout.take().expect("the output is piped")).lines();
        Trace { _process: process, lines, text: String::new() }
    }

    /// Reads until each of these texts has appeared, in this order.
    async fn expect(&mut self, texts: &[&str]) {
        for text in texts {
            loop {
                let line = timeout(TIMEOUT, self.lines.next_line())
                    .await
                    .ok()
                    .and_then(|line| line.expect("the output is readable"));
                let line = line.unwrap_or_else(|| panic!("{text} is missing in\n{}", self.text));
                self.text += &format!("{line}\n");
                if line.contains(text) {
                    break;
                }
            }
        }
    }
}

#[test]
#[ignore = "gate"]
fn a_trace_shows_the_packets_of_mosquitto_clients_without_secrets() {
    if !has_program("mosquitto_pub", "mosquitto-clients") {
        return;
    }
    beside(LIMIT, || async {
        let site = Site::start().await;
        let run = async |program, arguments: &str| site.mosquitto(program, arguments).output().await.unwrap();
        let login = format!("-u lamp-login -P {SECRET}");
        let mut early = site.connect(0, "early", "lamp-login", CLEAN).await;
        let mut other = site.connect(0, "other", "plug", CLEAN).await;
        site.installation.ctl("device set lamp wifi=hidden-desired");

        let mut trace = Trace::start(&site, "device trace lamp").await;
        other.publish("unrelated", "1", QoS::AtLeastOnce).await.unwrap();
        early.publish("tele/power", "21.5", QoS::AtLeastOnce).await.unwrap();
        trace
            .expect(&[r#"in     PUBLISH "tele/power" qos=1 id=1 bytes=4 payload=21.5"#, "out    PUBACK id=1"])
            .await;

        run("mosquitto_pub", "-u lamp-login -P hidden-wrong -V 5 -t a -m 1").await;
        trace
            .expect(&[r#"user="lamp-login" password=***"#, "the device has another password", "code=0x86"])
            .await;
        run("mosquitto_pub", &format!(r#"{login} -q 2 -t reported -m {{"wifi":"hidden-reported"}}"#)).await;
        trace
            .expect(&["CONNECT version=3.1.1", "CONNACK", "payload=***", "PUBREC", "PUBREL", "PUBCOMP"])
            .await;
        trace.expect(&["DISCONNECT", "closed: the device has disconnected"]).await;
        let received = run("mosquitto_sub", &format!("{login} -V 5 -t desired -C 1 -W 60")).await;
        assert!(String::from_utf8_lossy(&received.stdout).contains("hidden-desired"), "{received:?}");
        trace
            .expect(&[r#"SUBSCRIBE id=1 "desired""#, "SUBACK", r#"out    PUBLISH "desired""#, "DISCONNECT"])
            .await;
        run("mosquitto_pub", &format!("{login} -q 1 -t $apps/plug/x -m 1")).await;
        trace.expect(&[r#"(topic "$apps/plug/x")"#]).await;
        for absent in [SECRET, "hidden", "unrelated"] {
            assert!(!trace.text.contains(absent), "{}", trace.text);
        }

        let token = fs::read_to_string(site.installation.edges[0].file("token")).unwrap();
        let mut trace = Trace::start(&site, "client trace admin").await;
        let operator = format!("-i admin -u {} -V 5 -W 60 -C 1", token.trim());
        run("mosquitto_sub", &format!("{operator} -t +/desired")).await;
        run("mosquitto_sub", &format!("{operator} -t $SYS/brokers/+/clients/+/connected")).await;
        trace
            .expect(&[
                "user=***",
                r#"PUBLISH "lamp/desired""#,
                "code=0x8f reason=\"topic filter: EMQX's client events",
            ])
            .await;
        assert!(!trace.text.contains(token.trim()) && !trace.text.contains("hidden"), "{}", trace.text);

        let operator = site.installation.administrator();
        let pinging = async {
            for _ in 0..600 {
                early.ping().await.unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let traced = tokio::select! {
            () = pinging => panic!("the trace does not end at its limit"),
            reply = operator.post("/m2m/mqtt/trace?client-id=early&limit=2&seconds=60", "") => reply.expect(200).json(),
        };
        assert_eq!(texts(&traced["packets"], "text"), ["PINGREQ", "PINGRESP"]);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn an_edge_or_a_node_that_does_not_respond_is_reported() {
    beside(LIMIT, || async {
        let mut site = Site::start().await;
        let _clients =
            [site.connect(0, "a", "plug", PERSISTENT).await, site.connect(1, "b", "plug", CLEAN).await];
        site.until("client list", |page| page["clients"].as_array().unwrap().len() == 2).await;
        let incomplete = |site: &Site, failed: &str| {
            let output = site.installation.try_banyan("ctl client list -o json");
            let page = serde_json::Deserializer::from_slice(&output.stdout)
                .into_iter::<Value>()
                .next()
                .unwrap()
                .unwrap();
            assert_eq!(output.status.code(), Some(3), "{output:?}");
            assert!(page["unresponsive"][0].as_str().unwrap().starts_with(failed), "{page}");
            texts(&page["clients"], "client_id")
        };

        let frozen = site.installation.edges[1].pid().unwrap();
        fault::send(frozen, Signal::Stop).unwrap();
        assert_eq!(incomplete(&site, "edge "), ["a"]);
        site.installation.edges[1].stop(Signal::Kill).await;
        assert_eq!(incomplete(&site, "edge "), ["a"]);
        site.until("client list", |page| page["unresponsive"] == json!([])).await;

        site.installation.nodes[2].stop(Signal::Kill).await;
        assert_eq!(incomplete(&site, "node "), ["a"]);
        let error = error_of(&site.installation, "ctl client disconnect a --delete-session");
        let session = "/m2m/applications/plug/containers/$mqtt/subcontainers/a";
        assert!(error.contains("further sessions may match") && error.contains(session), "{error}");
        let done =
            site.until(&format!("client disconnect --session {session} --delete-session"), |_| true).await;
        assert_eq!(done["session_deleted"], true);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_topic_connection_is_corrected_after_a_new_leader_has_missed_the_disconnect() {
    beside(LIMIT, || async {
        let mut site = Site::start().await;
        site.installation.ctl("device label plug banyan.events=connections");
        let operator = site.installation.administrator();
        let until_online = async |expected: bool| {
            eventually(TIMEOUT, async || {
                let latest = operator
                    .get("/m2m/applications/plug/containers/connection/contentInstances/latest/content")
                    .await;
                let is_expected = latest.status == 200 && latest.json()["online"] == expected;
                is_expected.then_some(()).ok_or_else(|| latest.text().to_owned())
            })
            .await;
        };
        let _plug = site.connect(0, "a", "plug", CLEAN).await;
        until_online(true).await;
        site.installation.stop_cluster(Signal::Kill).await;
        site.installation.start_cluster().await;
        until_online(false).await;
    });
}
