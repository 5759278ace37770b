//! A real gateway and its NSCL. The gateway registers, is readable through the NSCL, writes to the NSCL, survives an
//! NSCL failover and its own restart, and deregisters.

use std::path::Path;
use std::time::{Duration, Instant};

use banyan_proto::v1::{ProvisionedKey, RevokeKeys, keys_question};
use banyan_testkit::{certificates::Factory, wait::eventually};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config, free_ports, is_ready};
use cluster_tests::device::{Device, Reply};
use cluster_tests::fault::Signal;
use cluster_tests::metrics::Metrics;
use cluster_tests::process::Process;
use cluster_tests::subscriber::contents;

use crate::gateway_support::{
    NODE, WITHIN, common_settings, import_node, key_settings, register, root_key, secure_settings,
    share_container, start_process, wait_online,
};
use crate::support::{alone, beside, cluster, expect};

/// Short enough for refreshes during the test, and long enough for a failover on a busy machine. An expired
/// m2mPoc is recreated, but is briefly missing.
const LIFETIME_MS: u64 = 24_000;
const ID: &str = "gw-42";
const URI: &str = "http://gw-42.example.com";
const METER: &str = "/m2m/applications/meter";
const READER: &str = "/m2m/applications/reader";
const OWN: &str = "/m2m/scls/gw-42";

/// How the NSCL reaches the gateway.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Poc,
    Polling,
}

struct Gateway {
    dia: String,
    admin: Option<String>,
    process: Process,
}

impl Gateway {
    /// Starts a gateway that listens on `address`. Reusing the directory restarts the same gateway.
    fn start(dir: &Path, address: &str, nscl: &Cluster, reach: Reach) -> Gateway {
        let text = Gateway::settings(ID, dir, address, nscl, reach);
        Gateway::start_with(dir, address, &text)
    }

    /// Returns settings for a plaintext uplink to the edges' general listeners.
    fn settings(id: &str, dir: &Path, address: &str, nscl: &Cluster, reach: Reach) -> String {
        let edges = nscl.edges();
        // An address without a listener.
        let closed_address = "127.0.0.1:1";
        let reach = match reach {
            Reach::Poc => format!("reach.poc = \"http://{address}\""),
            Reach::Polling => "reach.polling = true".to_owned(),
        };
        let common = common_settings(id, dir, address, nscl);
        format!(
            "{reach}\nregistration.lifetime_ms = {LIFETIME_MS}\n{common}plaintext = true\n\
             edges = [\"{closed_address}\", \"{}\", \"{}\"]\n",
            edges[0], edges[1],
        )
    }

    /// Starts a gateway with a root key, behind NAT.
    fn start_by_key(dir: &Path, address: &str, nscl: &Cluster) -> Gateway {
        Gateway::start_secure(dir, address, nscl, "", &key_settings(dir))
    }

    /// Starts a gateway with a device certificate, with which it bootstraps a root key.
    fn start_by_certificate(dir: &Path, address: &str, nscl: &Cluster, factory: &Factory) -> Gateway {
        // The MSBF's certificate contains names and no addresses.
        let msbf = nscl.mid(0).bootstrap.replace("127.0.0.1", "localhost");
        let device = format!(
            "[device]\ncertificate = {:?}\nkey = {:?}\ntrusted = {:?}\n",
            factory.path("device.pem"),
            factory.path("device.key"),
            factory.path("ca.pem"),
        );
        Gateway::start_secure(dir, address, nscl, &format!("bootstrap = {msbf:?}\n"), &device)
    }

    fn start_secure(dir: &Path, address: &str, nscl: &Cluster, of_nscl: &str, by: &str) -> Gateway {
        let admin = free_ports(1)[0];
        let secure = secure_settings(ID, dir, address, nscl);
        let text = format!(
            "registration.lifetime_ms = {LIFETIME_MS}\nadmin = \"127.0.0.1:{admin}\"\n{secure}{of_nscl}{by}"
        );
        let mut gateway = Gateway::start_with(dir, address, &text);
        gateway.admin = Some(format!("127.0.0.1:{admin}"));
        gateway
    }

    fn start_with(dir: &Path, address: &str, text: &str) -> Gateway {
        let process = start_process(binaries::banyan(), dir, text);
        Gateway { dia: address.to_owned(), admin: None, process }
    }

    fn device(&self, from: &str) -> Device {
        Device::new([self.dia.clone()], from)
    }
}

/// Retrieves a resource or raw content.
async fn read(device: &mut Device, path: &str) -> Result<Reply, cluster_tests::http::Error> {
    device.request("GET", path, &[("accept", "application/xml, */*;q=0.5")], b"").await
}

/// Reads until the response satisfies the condition.
async fn until(
    gateway: &Gateway,
    mut device: Device,
    path: &str,
    what: &str,
    is_so: impl Fn(&Reply) -> bool,
) -> Reply {
    let attempt = async || match read(&mut device, path).await {
        Ok(reply) if is_so(&reply) => Ok(reply),
        last => Err(format!("{path}: {what}, but {last:?}\n{}", gateway.process.log())),
    };
    eventually(WITHIN, attempt).await
}

/// Waits until the gateway is registered and reachable: its scl exists at the NSCL, and the NSCL's at the gateway.
async fn registered(gateway: &Gateway, nscl: &Cluster) {
    let scl = wait_online(&gateway.process, ID, nscl).await;
    assert_eq!(body::element(scl.text(), "link"), Some(format!("{URI}/m2m").as_str()));
    let is_there = |reply: &Reply| reply.status == 200;
    // An scl without onlineStatus counts as online, and requests go to its link.
    let way = format!("{OWN}/m2mPocs/mid");
    until(gateway, nscl.device(OWN), &way, "the NSCL has its point of contact", is_there).await;
    let local =
        until(gateway, gateway.device("/m2m"), "/m2m/scls/nscl", "the reverse resource is there", is_there)
            .await;
    assert_eq!(body::element(local.text(), "link"), Some(format!("http://{}/m2m", nscl.edges()[0]).as_str()));
}

/// Registers the meter, a device application, with a container that the reader, a network application, may read.
async fn prepare(gateway: &Gateway, nscl: &Cluster) {
    let mut meter = register(gateway.device(METER)).await;
    let application = expect("the meter", 200, meter.retrieve(METER).await);
    assert_eq!(body::element(application.text(), "referencePoint"), Some("DIA_REFERENCE_POINT"));
    let reader = format!("http://{}{READER}", nscl.edges()[0]);
    share_container(&mut meter, "data", &["READ"], &[&reader]).await;

    let mut reader = register(nscl.device(READER)).await;
    share_container(&mut reader, "inbox", &["CREATE"], &[&format!("{URI}{METER}")]).await;
}

/// The meter stores a value, which the reader reads through the NSCL. The meter then writes to the reader through its
/// gateway.
async fn both_ways(gateway: &Gateway, nscl: &Cluster, value: &str) {
    let mut meter = gateway.device(METER);
    let instance = body::content_instance(None, value);
    let measured = meter.create(&format!("{METER}/containers/data/contentInstances"), &instance).await;
    expect("measure", 201, measured);
    for path in [
        format!("/{ID}{}/containers/data/contentInstances/latest/content", METER.trim_start_matches("/m2m")),
        format!("{URI}{METER}/containers/data/contentInstances/latest/content"),
    ] {
        let is_read = |reply: &Reply| reply.status == 200 && reply.text() == value;
        until(gateway, nscl.device(READER), &path, "it is read through the NSCL", is_read).await;
    }
    let stranger = nscl.device("/m2m/applications/stranger");
    let path = format!("/{ID}{}/containers/data", METER.trim_start_matches("/m2m"));
    let is_refused = |reply: &Reply| {
        assert_ne!(reply.status, 200, "a stranger reads");
        reply.status == 404
    };
    until(gateway, stranger, &path, "a stranger is refused by the gateway", is_refused).await;

    let inbox =
        format!("{}{READER}/containers/inbox/contentInstances", format_args!("http://{}", nscl.edges()[0]));
    expect("write through the gateway", 201, meter.create(&inbox, &instance).await);
    let mut reader = nscl.device(READER);
    let latest = format!("{READER}/containers/inbox/contentInstances/latest/content");
    let read = expect("read what the meter wrote", 200, read(&mut reader, &latest).await);
    assert_eq!(read.text(), value);
}

async fn life(reach: Reach) {
    let mut nscl = cluster(Config::default()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut gateway = Gateway::start(dir.path(), &address, &nscl, reach);
    registered(&gateway, &nscl).await;
    prepare(&gateway, &nscl).await;
    both_ways(&gateway, &nscl, "one").await;

    // Announcements use the same uplink.
    let announced = format!(
        "<m2m:container xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"public\"><m2m:announceTo>\
         <m2m:activated>true</m2m:activated><m2m:sclList><reference>http://{}/m2m</reference></m2m:sclList>\
         </m2m:announceTo></m2m:container>",
        nscl.edges()[0]
    );
    let mut scl = gateway.device("/m2m");
    expect("announce", 201, scl.create("/m2m/containers", &announced).await);
    let is_there = |reply: &Reply| reply.status == 200;
    until(&gateway, nscl.device(OWN), &format!("{OWN}/containers/publicAnnc"), "it is announced", is_there)
        .await;

    // Kill the leader of the scl's shard. The registration survives and is refreshed.
    let lease = format!("{OWN}/m2mPocs/mid");
    let before = expect("read the lease", 200, nscl.device(OWN).retrieve(&lease).await);
    let expires = |reply: &Reply| body::element(reply.text(), "expirationTime").map(str::to_owned);
    let leader = nscl.leader(OWN).await;
    nscl.kill_node(leader);
    let refreshed = |reply: &Reply| reply.status == 200 && expires(reply) > expires(&before);
    until(&gateway, nscl.device(OWN), &lease, "it is refreshed", refreshed).await;
    both_ways(&gateway, &nscl, "two").await;
    nscl.start_node(leader);
    nscl.wait_node(leader).await;

    // After a kill and a restart, the gateway recovers its registration and its tree.
    gateway.process.kill().expect("a child can be killed");
    let settings = Gateway::settings(ID, dir.path(), &address, &nscl, reach);
    gateway = Gateway::start_with(
        dir.path(),
        &address,
        &format!("registration.deregister_on_stop = true\n{settings}"),
    );
    registered(&gateway, &nscl).await;
    until(&gateway, gateway.device(METER), METER, "its tree is there", |reply| reply.status == 200).await;
    both_ways(&gateway, &nscl, "three").await;

    // The gateway registers again if the NSCL has lost its registration.
    let mut scl = nscl.device(OWN);
    let deleted = scl.delete(OWN).await.expect("a response").status;
    assert!(matches!(deleted, 200 | 204), "{deleted}");
    registered(&gateway, &nscl).await;
    both_ways(&gateway, &nscl, "four").await;
    let announcement = format!("{OWN}/containers/publicAnnc");
    until(&gateway, nscl.device(OWN), &announcement, "it is announced again", is_there).await;

    gateway.process.signal(Signal::Terminate).expect("a running child takes a signal");
    let ended = gateway.process.wait(WITHIN).expect("the gateway exits on SIGTERM");
    assert!(ended.success(), "{}", gateway.process.log());
    let mut scl = nscl.device(OWN);
    expect("the gateway has deregistered", 404, scl.retrieve(OWN).await);
}

#[test]
#[ignore = "extended: gateways"]
fn a_directly_reachable_gateway_registers_survives_failures_and_deregisters() {
    beside(Duration::from_secs(300), || life(Reach::Poc));
}

#[test]
#[ignore = "extended: gateways"]
fn a_gateway_behind_nat_registers_survives_failures_and_deregisters() {
    beside(Duration::from_secs(300), || life(Reach::Polling));
}

/// A device application requests a resource at another gateway, whose address only the NSCL knows.
async fn to_another() {
    let nscl = cluster(Config::default()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let start = |id: &str, reach| {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let dir = dir.path().join(id);
        std::fs::create_dir(&dir).expect("the directory can be written");
        Gateway::start_with(&dir, &address, &Gateway::settings(id, &dir, &address, &nscl, reach))
    };
    let gateway = start(ID, Reach::Poc);
    let other = start("gw-43", Reach::Polling);
    registered(&gateway, &nscl).await;
    let is_there = |reply: &Reply| reply.status == 200;
    let scl = "/m2m/scls/gw-43";
    let way = "/m2m/scls/gw-43/m2mPocs/mid";
    until(&other, nscl.device(scl), way, "it is registered with a point of contact", is_there).await;

    let lamp = "/m2m/applications/lamp";
    let mut owner = register(other.device(lamp)).await;
    share_container(&mut owner, "on", &["READ", "CREATE"], &[&format!("{URI}{METER}")]).await;

    let mut meter = register(gateway.device(METER)).await;
    // Small devices omit the port. The gateway must not treat such a Host as a remote address and forward it to the
    // NSCL.
    let portless = format!("GET {METER} HTTP/1.1\r\nHost: 127.0.0.1\r\nFrom: {METER}\r\n\r\n");
    expect("a Host without its port", 200, meter.raw(portless.as_bytes(), false).await);
    for (value, path) in [
        ("yes", "http://gw-43.example.com/m2m/applications/lamp/containers/on/contentInstances"),
        ("no", "/gw-43/applications/lamp/containers/on/contentInstances"),
    ] {
        let reply = meter.create(path, &body::content_instance(None, value)).await;
        expect("write at the other gateway", 201, reply);
        let latest = format!("{path}/latest/content");
        let read = expect("read at the other gateway", 200, read(&mut meter, &latest).await);
        assert_eq!(read.text(), value);
    }
    // A store-and-forward request takes the same route.
    let headers = [
        ("content-type", "application/xml"),
        ("X-etsi-correlationID", "later"),
        ("X-etsi-rcat", "3"),
        ("X-etsi-trpdt", "PT1M"),
    ];
    let path = "/gw-43/applications/lamp/containers/on/contentInstances";
    let start = Instant::now();
    loop {
        let instance = body::content_instance(None, "later");
        let reply = meter.request("POST", path, &headers, instance.as_bytes()).await.expect("a response");
        if reply.status == 201 {
            break;
        }
        assert!(reply.status == 202 && start.elapsed() < WITHIN, "{} {}", reply.status, reply.text());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let stored =
        expect("instances", 200, owner.retrieve(&format!("{lamp}/containers/on/contentInstances")).await);
    assert_eq!(contents(stored.text()), ["yes", "no", "later"]);
    let nobody = read(&mut meter, "/gw-44/applications/lamp").await;
    expect("nobody has it", 404, nobody);
    let nobody = read(&mut meter, "http://gw-44.example.com/m2m/applications/lamp").await;
    expect("nobody has it", 404, nobody);
}

#[test]
fn a_gateway_forwards_requests_for_unknown_scls_to_its_nscl() {
    beside(Duration::from_secs(300), to_another);
}

/// Returns the number of open mId sessions at the second edge.
async fn sessions(nscl: &Cluster) -> f64 {
    let metrics = Metrics::read(&nscl.edge_admins()[1]).await.expect("the edge runs");
    let connections = metrics.by_label("banyan_edge_connections", "listener");
    connections.get("mid.listen_psk").copied().unwrap_or_default()
}

async fn by_key() {
    let mut nscl = cluster(Config { keys: true, ..Config::default() }).await;
    import_node(&nscl, ID, root_key()).await;

    let dir = tempfile::tempdir().expect("a temporary directory");
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let gateway = Gateway::start_by_key(dir.path(), &address, &nscl);
    registered(&gateway, &nscl).await;
    prepare(&gateway, &nscl).await;
    both_ways(&gateway, &nscl, "one").await;

    // The other edge knows the same keys, so the gateway continues there.
    nscl.kill_edge(0);
    let authority = nscl.edges()[0].clone();
    let through = |from: &str| Device::new([nscl.edges()[1].clone()], from);
    let mut meter = gateway.device(METER);
    let measured = meter
        .create(&format!("{METER}/containers/data/contentInstances"), &body::content_instance(None, "two"))
        .await;
    expect("measure", 201, measured);
    let path = format!("/{ID}/applications/meter/containers/data/contentInstances/latest/content");
    let is_read = |reply: &Reply| reply.status == 200 && reply.text() == "two";
    until(&gateway, through(READER), &path, "it is read through the other edge", is_read).await;
    let inbox = format!("http://{authority}{READER}/containers/inbox/contentInstances");
    let reply = meter.create(&inbox, &body::content_instance(None, "three")).await;
    expect("write through the other edge", 201, reply);
    assert!(sessions(&nscl).await > 0.0, "{}", gateway.process.log());
    let admin = gateway.admin.clone().expect("it has one");
    assert!(is_ready(&admin).await, "{}", gateway.process.log());

    // Revoking the root key disconnects the gateway immediately and permanently.
    let revoke = RevokeKeys { node: NODE.to_vec().into(), index: Some(1), source: "test".to_owned() };
    nscl.keys(keys_question::Kind::Revoke(revoke)).await;
    let revoked = Instant::now();
    while sessions(&nscl).await > 0.0 {
        assert!(revoked.elapsed() < Duration::from_secs(1), "sessions are still open after a second");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    while is_ready(&admin).await {
        // The registration lifetime is longer than this timeout, so expiry cannot be the cause.
        assert!(revoked.elapsed() < WITHIN / 6, "it is ready without a key\n{}", gateway.process.log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    println!("not ready {:?} after the revocation", revoked.elapsed());
    assert!(sessions(&nscl).await == 0.0, "a new session with a revoked key");
}

#[test]
#[ignore = "gate"]
fn a_gateway_authenticates_with_its_root_key_and_is_disconnected_on_revocation() {
    alone(Duration::from_secs(300), by_key);
}

/// Returns the number of accepted bootstraps in the audit logs.
fn bootstraps(nscl: &Cluster) -> usize {
    let is_one = |line: &&str| line.contains("\"what\":\"bootstrap\"") && line.contains("accepted");
    let of = |node: usize| {
        let log = std::fs::read_to_string(nscl.data(node).join("audit.jsonl")).unwrap_or_default();
        log.lines().filter(is_one).count()
    };
    (0..3).map(of).sum()
}

async fn by_certificate() {
    let factory = Factory::new();
    factory.issue_device("device", 2, &NODE);
    let config = Config { keys: true, devices: Some(factory.folder()), ..Config::default() };
    let nscl = cluster(config).await;
    // Only the M2M node's name is imported; it has no key yet.
    import_node(&nscl, ID, ProvisionedKey::default()).await;

    let dir = tempfile::tempdir().expect("a temporary directory");
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut gateway = Gateway::start_by_certificate(dir.path(), &address, &nscl, &factory);
    registered(&gateway, &nscl).await;
    prepare(&gateway, &nscl).await;
    both_ways(&gateway, &nscl, "one").await;

    // The gateway keeps its bootstrapped key.
    gateway.process.kill().expect("a child can be killed");
    gateway = Gateway::start_by_certificate(dir.path(), &address, &nscl, &factory);
    registered(&gateway, &nscl).await;
    both_ways(&gateway, &nscl, "two").await;
    assert_eq!(bootstraps(&nscl), 1);

    // A revoked root key is replaced by a new one.
    let revoke = RevokeKeys { node: NODE.to_vec().into(), index: Some(1), source: "test".to_owned() };
    nscl.keys(keys_question::Kind::Revoke(revoke)).await;
    let start = Instant::now();
    let attempt = async || match bootstraps(&nscl) {
        2.. => Ok(()),
        _ => Err(format!("no other key\n{}", gateway.process.log())),
    };
    eventually(WITHIN, attempt).await;
    both_ways(&gateway, &nscl, "three").await;
    println!("the gateway resumed with another key {:?} after the revocation of the first", start.elapsed());
}

#[test]
#[ignore = "extended: gateways"]
fn a_gateway_bootstraps_a_root_key_with_its_certificate_and_again_after_revocation() {
    beside(Duration::from_secs(300), by_certificate);
}

#[test]
#[ignore = "gate"]
fn a_gateway_is_managed_from_its_nscl() {
    beside(Duration::from_secs(120), || async {
        let nscl = cluster(Config::default()).await;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let program = dir.path().join("manage");
        let record = dir.path().join("said");
        let script = format!(
            "#!/bin/sh\necho \"$@\" >> {}\ncase \"$2\" in *missing) echo 'no such firmware' >&2; exit 3;; esac\n",
            record.display()
        );
        std::fs::write(&program, script).expect("the directory can be written");
        let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(&program, executable).expect("its mode can be set");
        let settings = Gateway::settings(ID, dir.path(), &address, &nscl, Reach::Polling);
        let settings = format!("management_program = \"{}\"\n{settings}", program.display());
        let gateway = Gateway::start_with(dir.path(), &address, &settings);
        registered(&gateway, &nscl).await;

        let mgmt_objs = format!("/{ID}/scls/mgmtObjs");
        let described = format!("{mgmt_objs}/deviceInfo");
        let is_there = |reply: &Reply| body::element(reply.text(), "deviceLabel") == Some(ID);
        until(&gateway, nscl.device("/m2m"), &described, "its deviceInfo", is_there).await;
        // The gateway publishes its deviceInfo before its commands.
        let download = format!("{mgmt_objs}/download");
        until(&gateway, nscl.device("/m2m"), &download, "its commands", |reply| reply.status == 200).await;
        let by_application =
            nscl.device(READER).request("POST", &format!("{download}/execEnable"), &[], b"").await;
        expect("a network application executes a command", 404, by_application);
        let mut operator = nscl.device("/m2m");
        for (file, code) in [("2.0", "0"), ("missing", "9002")] {
            let arguments = format!(
                "<m2m:execReqArgs xmlns:m2m=\"http://uri.etsi.org/m2m\"><execReqArg><name>url</name><value>http://files/{file}</value>\
                 </execReqArg></m2m:execReqArgs>"
            );
            let headers = [("content-type", "application/xml")];
            let execute = format!("{download}/execEnable");
            let started = operator.request("POST", &execute, &headers, arguments.as_bytes()).await;
            let started = expect("execute", 202, started);
            let instance = started.header("location").expect("an address");
            let instance = instance.rsplit('/').next().expect("a name");
            let instance = format!("{download}/execInstances/{instance}");
            let has_ended = |reply: &Reply| {
                let values: Vec<&str> = body::elements(reply.text(), "value").collect();
                reply.text().contains("FINISHED") && values.contains(&code)
            };
            until(&gateway, nscl.device("/m2m"), &instance, "the end of the command", has_ended).await;
        }
        let record = std::fs::read_to_string(record).expect("the program ran");
        let log = gateway.process.log();
        assert_eq!(record, "DOWNLOAD url=http://files/2.0\nDOWNLOAD url=http://files/missing\n", "{log}");
    });
}
