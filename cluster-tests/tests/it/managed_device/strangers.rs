//! A device belongs to one scl: no other client can impersonate, see, wake or manage it.

use std::time::{Duration, Instant};

use banyan_testkit::certificates::Factory;
use cluster_tests::body;
use cluster_tests::certificates::tls_client;
use cluster_tests::cluster::{Cluster, Config, free_ports};
use cluster_tests::cwmp_box::{self, CwmpBox, Quirks, SessionError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Edge, TIMEOUT, execute, outcome, registered, sessions, start_for_device};
use crate::support::{beside, cluster, expect, waiting};

#[test]
fn another_operators_gateway_cannot_manage_a_device() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a", "b"]).await;
        let mut owner = registered(&cluster, "a").await;
        let mut other = registered(&cluster, "b").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");

        // The device is invisible to the other gateway.
        let mgmt_objs = "/m2m/scls/a/mgmtObjs";
        for object in ["deviceInfo", "reboot", "reboot/execInstances"] {
            expect(object, 404, other.retrieve(&format!("{mgmt_objs}/{object}")).await);
        }
        let reboot = format!("{mgmt_objs}/reboot/execEnable");
        expect("a restart", 404, other.request("POST", &reboot, &[], b"").await);
        let trigger = body::scl("a", "http://b.example.com/m2m");
        expect("its address", 404, other.update("/m2m/scls/a", &trigger).await);

        // The other gateway's device claims this device's serial number.
        let command = execute(&mut owner, &format!("{mgmt_objs}/reboot"), &[]).await;
        let impostor = CwmpBox::new(cwmp_box::Config { serial: "a".to_owned(), ..edge.device("b") });
        let rpcs = impostor.session(["1 BOOT"]).await.expect("a session");
        assert!(!rpcs.iter().any(|name| name == "Reboot"), "{rpcs:?}");
        let stranger = cwmp_box::Config { password: "guessed".to_owned(), ..edge.device("a") };
        assert!(matches!(CwmpBox::new(stranger).session(["1 BOOT"]).await, Err(SessionError::Refused(401))));
        assert_eq!(outcome(&mut owner, &command).await.0, "INITIATED");
        expect("the impostor's own", 200, other.retrieve("/m2m/scls/b/mgmtObjs/deviceInfo").await);
    });
}

#[test]
fn a_report_that_the_cluster_rejects_is_not_acknowledged() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a"]).await;
        let device = CwmpBox::new(edge.device("a"));
        let without_scl = device.session(["1 BOOT"]).await;
        assert!(matches!(without_scl, Err(SessionError::Refused(500))), "{without_scl:?}");

        let mut owner = registered(&cluster, "a").await;
        sessions(&device, "1 BOOT").await.expect("a session");
        expect("its report", 200, owner.retrieve("/m2m/scls/a/mgmtObjs/deviceInfo").await);
    });
}

#[test]
#[ignore = "gate"]
fn a_device_authenticates_with_its_certificate() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let mut edge = Edge::start(&cluster, &["b"]).await;
        let mut application = registered(&cluster, "a").await;
        let factory = Factory::new();
        for (name, serial) in [("00D09E-S1", 1), ("00D09E-S2", 2)] {
            factory.issue(name, serial, |_| {});
        }
        let [certificate, key, ca] = ["edge.pem", "edge.key", "ca.pem"].map(|name| factory.path(name));
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        edge.restart_with(&format!(
            "devices.listen_tls = {address:?}\n[tls]\ncertificate = {certificate:?}\nkey = {key:?}\nclient_ca = {ca:?}\n\
             [[credentials]]\ncertificate = \"00D09E-S1\"\nentity = \"/m2m/scls/a\"\n"
        ))
        .await;

        let inform = "<Envelope><Body><Inform><DeviceId><SerialNumber>b</SerialNumber></DeviceId><Event><EventStruct><EventCode>\
            1 BOOT</EventCode></EventStruct></Event></Inform></Body></Envelope>";
        let (refused, _) = post(&address, &factory, "00D09E-S2", "", inform).await;
        assert_eq!(refused, 401, "its certificate is not listed");
        let (mut status, mut response) = post(&address, &factory, "00D09E-S1", "", inform).await;
        assert!(status == 200 && response.contains("InformResponse"), "{response}");
        let cookie = response.lines().find_map(|line| line.strip_prefix("Set-Cookie: ")).expect("a cookie");
        let cookie = format!("cookie: {cookie}\r\n");
        // The device supports no methods, so the edge soon runs out of requests.
        while status == 200 {
            (status, response) = post(&address, &factory, "00D09E-S1", &cookie, "").await;
        }
        assert_eq!(status, 204, "{response}");
        expect("its deviceInfo", 200, application.retrieve("/m2m/scls/a/mgmtObjs/deviceInfo").await);

        cluster.ctl(&["device", "remove", "a"], 0).await.expect("it is removed");
        let until = Instant::now() + TIMEOUT;
        while post(&address, &factory, "00D09E-S1", "", inform).await.0 != 401 {
            assert!(Instant::now() < until, "the certificate of a removed device is still accepted");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        listed(&cluster, |list| list.contains("the device was removed")).await;
    });
}

/// Posts a message with this certificate; returns the status and the response.
async fn post(address: &str, factory: &Factory, name: &str, headers: &str, body: &str) -> (u16, String) {
    let client = tls_client(factory, name, factory);
    let socket = TcpStream::connect(address).await.expect("the edge listens");
    let name = "localhost".try_into().expect("a name");
    let mut stream = TlsConnector::from(client).connect(name, socket).await.expect("a channel");
    let length = body.len();
    let head =
        format!("POST / HTTP/1.1\r\nhost: n\r\nconnection: close\r\n{headers}content-length: {length}");
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.expect("it is sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("a response");
    (response.get(9..12).and_then(|status| status.parse().ok()).expect("a status"), response)
}

#[test]
#[ignore = "gate"]
fn a_device_is_added_without_restarting_the_edge() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a"]).await;
        registered(&cluster, "b").await;
        let device = CwmpBox::new(edge.device("b"));
        assert!(matches!(device.session(["1 BOOT"]).await, Err(SessionError::Refused(401))));
        listed(&cluster, |list| list.contains("unknown user") && list.contains(" b ")).await;
        edge.write_credentials(&["b"]);
        let until = Instant::now() + TIMEOUT;
        while device.session(["1 BOOT"]).await.is_err() {
            assert!(Instant::now() < until, "it is still refused");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        listed(&cluster, |list| !list.contains("unknown user")).await;
    });
}

#[test]
#[ignore = "gate"]
fn a_device_that_cannot_authenticate_is_logged_and_listed() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a", "b"]).await;
        registered(&cluster, "b").await;
        let device = |user, habits| CwmpBox::new(cwmp_box::Config { habits, ..edge.device(user) });
        let new = device("a", Quirks { stops_at_challenge: true, ..Quirks::default() });
        assert!(matches!(new.session(["0 BOOTSTRAP"]).await, Err(SessionError::Refused(401))));
        let nameless = device("b", Quirks { no_cookie: true, login_once: true, ..Quirks::default() });
        assert!(matches!(nameless.session(["0 BOOTSTRAP"]).await, Err(SessionError::Refused(401))));
        listed(&cluster, |list| list.contains("does not authenticate") && list.contains("devices.direct"))
            .await;
        let log = edge.process.as_ref().expect("it runs").log();
        let messages = ["device rejected", "rejected a device", "device authentication failed"];
        assert_eq!(messages.map(|message| log.matches(message).count()), [2, 0, 0], "{log}");
        registered(&cluster, "a").await;
        device("a", Quirks::default()).session(["0 BOOTSTRAP"]).await.expect("it has got its password");
        listed(&cluster, |list| !list.contains("does not authenticate")).await;
    });
}

#[test]
fn without_a_proxy_a_device_can_be_identified_by_its_connection() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, mut edge, mut application) = start_for_device("a").await;
        edge.restart_with("devices.direct = true\n").await;
        let habits = Quirks { no_cookie: true, login_once: true, ..Quirks::default() };
        let device = CwmpBox::new(cwmp_box::Config { habits, ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("a session");
        expect("it", 200, application.retrieve("/m2m/scls/a/mgmtObjs/deviceInfo").await);
    });
}

/// Waits until the list of rejected devices satisfies `is_so`.
pub(super) async fn listed(cluster: &Cluster, is_so: impl Fn(&str) -> bool) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let list = cluster.ctl(&["device", "rejected"], 0).await.expect("a list");
        if is_so(&list) {
            return;
        }
        assert!(Instant::now() < until, "{list}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
