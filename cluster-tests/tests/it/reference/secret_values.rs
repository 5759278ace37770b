//! A secret value reaches its device, and appears nowhere else (docs/decisions/0145).
//!
//! Each search also looks for a value that is no secret, and must find it. Otherwise compression could hide a leak.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use banyan_testkit::{skip::has_program, wait::eventually};
use cluster_tests::binaries;
use cluster_tests::cwmp_box::{self, CwmpBox, Kind, Parameter, Quirks};
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Client, Installation, Options, TIMEOUT, Tunnel};
use flate2::read::DeflateDecoder;
use memchr::memmem;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

use super::failover::ctl_json;
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const LOGIN: &str = "sixteen-byte-key";
/// Every secret value starts with this text.
const SECRET: &str = "hushQ7xZ";
const CONTROL: &str = "openK3wY";
const PPP: &str = "Device.PPP.Interface.1.";
const DESIRED: &str = "containers/desired/contentInstances/latest/content";

fn secret(name: &str) -> String {
    format!("{SECRET}-{name}")
}

/// Imports a device of each kind, and gives it secrets in all the ways that there are.
async fn configure(site: &Installation) {
    let lines = [("box", "tr069"), ("plug", "mqtt"), ("valve", "coap"), ("app", "http")]
        .map(|(name, protocol)| format!("{name},{protocol},{LOGIN},{}\n", secret(name)));
    fs::write(site.path("devices.csv"), format!("name,protocol,password,Mot de passe\n{}", lines.concat()))
        .expect("the directory is writable");
    fs::write(site.path("broker.txt"), secret("broker") + "\n").expect("the directory is writable");
    for (state, preset_state) in [("added", "created"), ("unchanged", "unchanged")] {
        assert_eq!(ctl_json(site, "device import devices.csv --column motdepasse=secret:own")[state], 4);
        let put = format!("preset put all note={CONTROL} own={{secret:own}} --secret-file broker=broker.txt");
        assert_eq!(ctl_json(site, &put)["state"], preset_state);
    }
    let values = json!({
        format!("{PPP}Username"): CONTROL, format!("{PPP}X_Code"): "{secret:own}",
        format!("{PPP}X_Pin"): {"$secret": secret("pin")}, format!("{PPP}X_Token"): secret("named"),
    });
    // The second edge has the current release in all tests.
    site.administrator()
        .at(&site.edges[1])
        .put("/m2m/presets/ppp", json!({ "values": values }))
        .await
        .expect(201);
    site.ctl(&format!("device set app --secret broker={}", secret("override")));
}

/// Returns the TR-069 device's trace, and the device with its tunnel.
async fn check_tr069(site: &Installation) -> (String, CwmpBox, Tunnel) {
    let mirror = json!({"mgmtObj": {"id": "ppp", "moID": "ppp", "originalMO": PPP}});
    site.administrator().post("/m2m/scls/box/mgmtObjs", mirror).await.expect(201);
    let tunnel = Tunnel::open(&site.edges[0], 7547).await;
    let names = ["Username", "X_Code", "X_Pin", "X_Token"].map(|name| format!("{PPP}{name}"));
    let device = CwmpBox::new(cwmp_box::Config {
        edge: tunnel.address.to_string(),
        serial: "box".to_owned(),
        user: "box".to_owned(),
        password: LOGIN.to_owned(),
        parameters: names.iter().map(|name| (name.clone(), Parameter::writable(Kind::Text, ""))).collect(),
        habits: Quirks { downloads_fail: true, ..Quirks::default() },
        ..cwmp_box::Config::default()
    });
    let mut trace = Command::from(site.command("ctl device trace box"));
    let mut trace = trace.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("the binary runs");
    let mut output = trace.stdout.take().expect("the output is piped");
    let mut text = String::new();
    let sessions = eventually(TIMEOUT, async || {
        // A reset makes the session set all values, and read the mirrored object.
        device.session(["0 BOOTSTRAP"]).await.map_err(|error| error.to_string())?;
        trace
            .try_wait()
            .expect("the process is a child")
            .ok_or_else(|| "the trace is not complete".to_owned())
    });
    let (status, _) = tokio::join!(sessions, tokio::io::AsyncReadExt::read_to_string(&mut output, &mut text));
    assert!(status.success());
    device.session(["1 BOOT"]).await.expect("a session");
    let expected = [CONTROL.to_owned(), secret("box"), secret("pin"), secret("named")];
    assert_eq!(names.map(|name| device.value(&name).expect("a parameter")), expected);
    (text, device, tunnel)
}

/// The device gets the password of the campaign's download, and then that of a command.
async fn check_transfers(site: &Installation, device: &CwmpBox) {
    until_campaign(site, "running").await;
    // A device gets one transfer at a time.
    device.session(device.act().await).await.expect("a session");
    let arguments = format!("url=http://files.invalid/{CONTROL} password={}", secret("upload"));
    site.ctl(&format!("device run box upload {arguments} --no-wait"));
    device.session(["2 PERIODIC"]).await.expect("a session");
    assert_eq!(device.transfer_passwords(), [secret("download"), secret("upload")]);
}

async fn run(program: &str, arguments: &str) -> String {
    let output = Command::new(program).args(arguments.split_whitespace()).kill_on_drop(true).output();
    let output = timeout(TIMEOUT, output).await.expect("the client exits").expect("the client runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn document(device: &str, broker: &str) -> Value {
    json!({"note": CONTROL, "own": secret(device), "broker": secret(broker)})
}

async fn until_in_sync(site: &Installation, device: &str) {
    eventually(TIMEOUT, async || match ctl_json(site, &format!("device show {device}")) {
        shown
            if shown["desired"]
                .as_array()
                .expect("a list")
                .iter()
                .all(|source| source["state"] == "in-sync") =>
        {
            Ok(())
        }
        shown => Err(shown.to_string()),
    })
    .await;
}

/// Waits until the only device of the campaign has this state.
async fn until_campaign(site: &Installation, state: &str) {
    eventually(TIMEOUT, async || match ctl_json(site, "campaign show update") {
        shown if shown[state] == 1 => Ok(()),
        shown => Err(shown.to_string()),
    })
    .await;
}

async fn until_app_has_secrets(site: &Installation, when: &str) {
    let app = Client::with_password(&site.edges[1], "app", LOGIN);
    eventually(TIMEOUT, async || match app.get(&format!("/m2m/applications/app/{DESIRED}")).await {
        reply if reply.status == 200 && reply.json() == document("app", "override") => Ok(()),
        reply => Err(format!("{when}: {}", reply.text())),
    })
    .await;
}

/// Each application receives its document, and reports it back.
async fn check_applications(site: &Installation) {
    let edge = &site.edges[1];
    let login = format!("-h {} -p 8883 --cafile {} -u plug -P {LOGIN}", edge.host, edge.ca().display());
    let received = run("mosquitto_sub", &format!("{login} -t desired -q 1 -C 1")).await;
    assert_eq!(serde_json::from_str::<Value>(&received).expect("JSON"), document("plug", "broker"));
    run("mosquitto_pub", &format!("{login} -t reported -q 1 -m {received}")).await;
    run("mosquitto_pub", &format!("{login} -t reported -q 1 -m broker={}", secret("broker"))).await;
    until_in_sync(site, "plug").await;

    let get = format!("-u valve -k {LOGIN} -m get coaps://{}/m2m/applications/valve/{DESIRED}", edge.host);
    eventually(TIMEOUT, async || match run("coap-client-openssl", &get).await {
        text if serde_json::from_str::<Value>(&text).ok() == Some(document("valve", "broker")) => Ok(()),
        text => Err(text),
    })
    .await;

    until_app_has_secrets(site, "after the import").await;
    let app = Client::with_password(edge, "app", LOGIN);
    let containers = "/m2m/applications/app/containers";
    app.post(containers, json!({"container": {"id": "reported"}})).await.expect(201);
    let reported = format!("{containers}/reported/contentInstances");
    app.post(&reported, document("app", "override")).await.expect(201);
    until_in_sync(site, "app").await;
    // The rejection quotes the name of the member.
    let rejected = app.post(containers, json!({"container": {secret("app"): 1}})).await.expect(400);
    assert!(rejected.text().contains(SECRET), "{}", rejected.text());
    eventually(TIMEOUT, async || match site.ctl("device show app") {
        text if text.contains("400") => Ok(()),
        text => Err(text),
    })
    .await;
}

/// A read-only user of the second edge's console.
struct Viewer {
    client: Device,
    cookie: String,
}

impl Viewer {
    const ACCOUNT: &str =
        "\n[[people]]\nname = \"viewer\"\npassword = \"viewer-password\"\nread_only = true\n";

    async fn sign_in(site: &Installation) -> Viewer {
        let mut client = Device::new([site.edges[1].settings()["admin"].as_str().expect("an address")], "");
        let body = br#"{"name": "viewer", "password": "viewer-password"}"#;
        let reply = client
            .request("POST", "/console/api/session", &[("x-console", "1")], body)
            .await
            .expect("a response");
        let cookie = reply
            .expect(200)
            .header("set-cookie")
            .expect("a cookie")
            .split(';')
            .next()
            .expect("a cookie")
            .to_owned();
        Viewer { client, cookie }
    }

    async fn get(&mut self, path: &str, from: &str) -> String {
        let headers =
            [("x-console", "1"), ("cookie", &self.cookie), ("from", from), ("accept", "application/json")];
        let reply =
            self.client.request("GET", &format!("/console/{path}"), &headers, b"").await.expect("a response");
        reply.expect(200).text().to_owned()
    }
}

#[track_caller]
fn check(place: &str, bytes: &[u8], control: &str) {
    let found = memmem::find(bytes, SECRET.as_bytes());
    let context =
        found.map(|at| String::from_utf8_lossy(&bytes[at.saturating_sub(200)..bytes.len().min(at + 100)]));
    assert_eq!(context, None, "a secret is in {place}");
    assert!(
        memmem::find(bytes, control.as_bytes()).is_some(),
        "the search does not find {control} in {place}"
    );
}

/// Sends each kind of request that has a secret while the console records requests.
async fn check_recorder(site: &Installation, viewer: &mut Viewer) {
    let mut read = async || {
        let of_application = viewer.get("api/requests?below=/m2m/applications/app/containers/", "").await;
        of_application + &viewer.get("api/requests?below=/m2m/presets", "").await
    };
    // The first read starts the recording.
    read().await;
    let edge = &site.edges[1];
    let app = Client::with_password(edge, "app", LOGIN);
    let received = app.get(&format!("/m2m/applications/app/{DESIRED}")).await.expect(200).json();
    app.post("/m2m/applications/app/containers/reported/contentInstances", received).await.expect(201);
    let preset = json!({ "where": ["name=nobody"], "values": { "pin": { "$secret": secret("recorded") } } });
    site.administrator().at(edge).put("/m2m/presets/unused", preset).await.expect(201);
    let recorded = read().await;
    for request in ["/m2m/presets/unused", "/desired/", "/reported/"] {
        check("the recorded requests", recorded.as_bytes(), request);
    }
}

/// Returns the bytes of all files below a directory, each followed by its compressed blocks in their original form.
fn contents(directory: &Path) -> Vec<u8> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            all.extend(contents(&path));
            continue;
        }
        let bytes = fs::read(&path).expect("a file");
        all.extend(&bytes);
        // A block has its length in four bytes, and then a raw deflate stream.
        for at in memchr::memchr_iter(0, &bytes).filter(|at| bytes.len() > at + 5) {
            let length = u32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
            let mut block = Vec::new();
            if length >= 32
                && DeflateDecoder::new(&bytes[at + 4..]).take(length.into()).read_to_end(&mut block).is_ok()
            {
                all.extend(block);
            }
        }
    }
    all
}

#[test]
#[ignore = "extended: gateways"]
fn a_secret_reaches_its_devices_and_appears_nowhere_else() {
    if !has_program("mosquitto_pub", "mosquitto-clients")
        || !has_program("coap-client-openssl", "libcoap3-bin")
    {
        return;
    }
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        let people = site.edges[1].file("edge.people.toml");
        fs::write(&people, fs::read_to_string(&people).unwrap() + Viewer::ACCOUNT).unwrap();
        site.start_cluster().await;
        let mut viewer = Viewer::sign_in(&site).await;
        configure(&site).await;
        let arguments = format!("url=http://files.invalid/{CONTROL} password={}", secret("download"));
        site.ctl(&format!("campaign start update --where name=box --command download {arguments}"));
        until_campaign(&site, "pending").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (trace, device, _tunnel) = check_tr069(&site).await;
        check("the trace", trace.as_bytes(), CONTROL);
        check_transfers(&site, &device).await;
        check_applications(&site).await;
        check_recorder(&site, &mut viewer).await;

        for path in [
            "presets",
            "presets/ppp",
            "devices/box",
            "devices/plug",
            "devices/app",
            "audit",
            "scls/box/mgmtObjs/ppp",
            "scls/mgmtObjs/update",
        ] {
            check(path, viewer.get(&format!("scl/m2m/{path}"), "/m2m").await.as_bytes(), CONTROL);
        }
        for device in ["/m2m/applications/plug", "/m2m/applications/app"] {
            for path in [DESIRED, "containers/desired/readings", "containers/reported/readings"] {
                for from in ["/m2m", device] {
                    check(path, viewer.get(&format!("scl{device}/{path}"), from).await.as_bytes(), CONTROL);
                }
            }
        }
        let administrator =
            site.administrator().get(&format!("/m2m/applications/plug/{DESIRED}")).await.expect(200);
        check("the administrator's response", &administrator.body, CONTROL);
        for command in ["preset list", "preset show ppp", "device show box", "device show app", "audit"] {
            check(command, site.ctl(command).as_bytes(), CONTROL);
        }
        check("the list", site.ctl("device list -o csv").as_bytes(), "valve");

        site.ctl("backup full");
        check("the backup", &contents(&site.path("full")), CONTROL);
        site.stop_cluster(Signal::Terminate).await;
        check("the continuous backup", &contents(&site.path("archive")), CONTROL);
        for node in &site.nodes {
            let data = node.file(node.settings()["data"].as_str().unwrap());
            check("a data directory", &contents(&data), CONTROL);
        }
        let logs: String = site.cluster_services().map(|service| service.log()).collect();
        check("the logs", logs.as_bytes(), "scls/box");

        for node in &site.nodes {
            fs::write(node.file("kek-2"), "7b".repeat(32)).unwrap();
            fs::set_permissions(node.file("kek-2"), fs::metadata(node.file("kek")).unwrap().permissions())
                .unwrap();
            node.edit_settings(|settings| {
                let keys = settings["keys"].as_table_mut().unwrap();
                let old =
                    keys.insert("kek".to_owned(), node.file("kek-2").display().to_string().into()).unwrap();
                keys.insert("kek_old".to_owned(), vec![old].into());
            });
        }
        site.start_cluster().await;
        until_app_has_secrets(&site, "after a new key-encryption key").await;
        site.stop_cluster(Signal::Terminate).await;

        let restore = format!("restore = {:?}\nrestore_read_only = true", site.path("full"));
        let mut copy = site.init_copy(&restore).await;
        copy.start_cluster().await;
        until_app_has_secrets(&copy, "after a restore").await;
    });
}

#[test]
#[ignore = "extended: previous-release"]
fn secrets_wait_for_the_upgrade_and_an_edge_of_release_0_4_0_sends_no_wrong_value() {
    let Some(released) = binaries::released("0.4.0") else { return };
    beside(LIMIT, || async {
        let mut site =
            Installation::init(Options { cluster_binaries: Some(released), ..Options::default() }).await;
        site.start_cluster().await;
        site.ctl("preset put old apikey=plain");
        let rejected = site.try_banyan(&format!("ctl preset put new --secret broker={SECRET}"));
        assert!(String::from_utf8_lossy(&rejected.stderr).contains("finish the upgrade"), "{rejected:?}");
        for service in site.nodes.iter_mut().chain(&mut site.edges[1..]) {
            service.binaries = binaries::build().clone();
            service.restart(Signal::Terminate).await;
        }
        eventually(TIMEOUT, async || match site.try_banyan("ctl feature enable fleet-operations") {
            output if output.status.success() => Ok(()),
            output => Err(format!("{output:?}")),
        })
        .await;
        configure(&site).await;

        check_tr069(&site).await;
        let mut complete = document("plug", "broker");
        complete["apikey"] = json!("plain");
        let incomplete = json!({"note": CONTROL, "apikey": "plain", "$secrets": ["broker", "own"]});
        for (edge, expected) in site.edges.iter().zip([incomplete, complete]) {
            let tunnel = Tunnel::open(edge, 8883).await;
            let mut plug = Connection::log_in(&tunnel.address.to_string(), "plug", LOGIN).await.unwrap();
            plug.subscribe("desired", QoS::AtLeastOnce).await.unwrap();
            let message = timeout(TIMEOUT, plug.receive()).await.expect("the document arrives").unwrap();
            assert_eq!(serde_json::from_str::<Value>(&message.payload).unwrap(), expected);
        }
    });
}
