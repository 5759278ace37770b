//! A gateway keeps its root key and its connection key through faults that say nothing about them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use banyan_proto::v1::{ImportKeys, ProvisionedKey, keys_question};
use banyan_testkit::{certificates::Factory, skip, wait::eventually};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config, free_ports};
use cluster_tests::device::Device;
use cluster_tests::disk::Disk;
use cluster_tests::process::Process;
use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::support::{beside, cluster, waiting};

const LIMIT: Duration = Duration::from_secs(240);
const WITHIN: Duration = Duration::from_secs(60);
const NODE: [u8; 16] = [0x42; 16];
/// More failed handshakes than the rejections after which a gateway replaces its root key.
const FAILURES: usize = 4;

/// A TCP load balancer. Without a backend, it accepts connections and closes them.
struct LoadBalancer {
    address: String,
    /// Each value that is sent ends all connections.
    has_backend: watch::Sender<bool>,
    accepted: Arc<AtomicUsize>,
}

impl LoadBalancer {
    async fn start(backend: String) -> LoadBalancer {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let (has_backend, state) = watch::channel(true);
        let accepted = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&accepted);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::SeqCst);
                tokio::spawn(relay(client, backend.clone(), state.clone()));
            }
        });
        LoadBalancer { address, has_backend, accepted }
    }
}

async fn relay(
    mut client: TcpStream,
    backend: String,
    mut has_backend: watch::Receiver<bool>,
) -> std::io::Result<()> {
    if !*has_backend.borrow_and_update() {
        client.shutdown().await?;
        // Unread bytes would turn the close into a reset.
        return copy(&mut client, &mut sink()).await.map(drop);
    }
    client.set_zero_linger()?;
    let mut server = TcpStream::connect(backend).await?;
    tokio::select! {
        copied = copy_bidirectional(&mut client, &mut server) => copied.map(drop),
        _ = has_backend.changed() => Ok(()),
    }
}

/// A gateway that bootstraps its root key, and reaches its NSCL through a load balancer.
struct Site {
    gateway: Process,
    listen: String,
    admin: String,
    balancer: LoadBalancer,
    nscl: Cluster,
    _factory: Factory,
}

impl Site {
    /// `clock` controls the gateway's wall clock.
    async fn start(clock: Option<&Disk>) -> Site {
        let factory = Factory::new();
        factory.issue_device("device", 2, &NODE);
        let nscl = cluster(Config { keys: true, devices: Some(factory.folder()), ..Config::single() }).await;
        let name = ProvisionedKey {
            node: NODE.to_vec().into(),
            scl_id: Some("gw".to_owned()),
            ..ProvisionedKey::default()
        };
        nscl.keys(keys_question::Kind::Import(ImportKeys { keys: vec![name], source: "test".to_owned() }))
            .await;
        let balancer = LoadBalancer::start(nscl.mid(0).psk.clone()).await;
        let ports = free_ports(2);
        let [listen, admin] = [0, 1].map(|at| format!("127.0.0.1:{}", ports[at]));
        let settings = format!(
            "data = {:?}\nlisten = {listen:?}\nadmin = {admin:?}\nscl_id = \"gw\"\n\
             public_uri = \"http://gw.example.com\"\nopen = true\nreach.polling = true\n\
             [nscl]\nbase = \"http://{}/m2m\"\nscl_id = \"nscl\"\nedges = [{:?}]\nbootstrap = {:?}\n\
             [device]\ncertificate = {:?}\nkey = {:?}\ntrusted = {:?}\n",
            nscl.folder().join("gateway"),
            nscl.edges()[0],
            balancer.address,
            nscl.mid(0).bootstrap.replace("127.0.0.1", "localhost"),
            factory.path("device.pem"),
            factory.path("device.key"),
            factory.path("ca.pem"),
        );
        let file = nscl.folder().join("gateway.toml");
        std::fs::write(&file, settings).expect("the directory can be written");
        let mut command = binaries::banyan();
        command.args(["gateway", "--config"]).arg(file).env("RUST_LOG", "info");
        command.envs(clock.into_iter().flat_map(Disk::environment));
        let gateway = Process::start("gateway", command, nscl.folder()).expect("the process starts");
        Site { gateway, listen, admin, balancer, nscl, _factory: factory }
    }

    /// Returns true if a request through the gateway reaches the NSCL.
    async fn is_connected(&self) -> bool {
        let reply = Device::new([self.listen.clone()], "/m2m").retrieve("/nscl/scls/gw").await;
        reply.is_ok_and(|reply| reply.status == 200)
    }

    /// Waits until the gateway is connected, and checks that it still uses its first keys.
    async fn expect_first_keys(&self) {
        eventually(WITHIN, async || {
            self.is_connected().await.then_some(()).ok_or_else(|| self.gateway.log())
        })
        .await;
        let log = self.gateway.log();
        let events = ["root key bootstrapped", "service connection set up", "key was rejected"];
        assert_eq!(events.map(|event| log.matches(event).count()), [1, 1, 0], "{events:?}\n{log}");
    }

    /// Sends requests until several handshakes have failed.
    async fn fail_handshakes(&self) {
        let accepted = || self.balancer.accepted.load(Ordering::SeqCst);
        let enough = accepted() + FAILURES;
        eventually(WITHIN, async || {
            let has_failed = !self.is_connected().await && accepted() >= enough;
            has_failed.then_some(()).ok_or_else(|| self.gateway.log())
        })
        .await;
    }
}

#[test]
fn a_load_balancer_without_backends_is_unreachable_and_costs_no_key() {
    beside(LIMIT, || async {
        let site = Site::start(None).await;
        // Without a connection key, the gateway tries its root key.
        site.balancer.has_backend.send_replace(false);
        eventually(WITHIN, async || {
            match Device::new([site.admin.clone()], "/m2m").retrieve("/readyz").await {
                Ok(reply) if reply.text().contains("the NSCL is unreachable") => Ok(()),
                other => Err(format!("{:?}", other.map(|reply| reply.text().to_owned()))),
            }
        })
        .await;
        site.balancer.has_backend.send_replace(true);
        site.expect_first_keys().await;

        site.balancer.has_backend.send_replace(false);
        site.fail_handshakes().await;
        site.balancer.has_backend.send_replace(true);
        site.expect_first_keys().await;
    });
}

#[test]
#[ignore = "gate"]
fn an_edge_without_a_cluster_map_rejects_no_key() {
    waiting(LIMIT, || async {
        let mut site = Site::start(None).await;
        site.expect_first_keys().await;
        site.nscl.kill_all();
        site.nscl.start_all();
        site.nscl.kill_node(0);
        eventually(WITHIN, async || {
            TcpStream::connect(&site.nscl.mid(0).psk).await.map_err(|error| error.to_string())
        })
        .await;
        site.fail_handshakes().await;
        site.nscl.start_node(0);
        site.expect_first_keys().await;
        assert!(site.nscl.edge_log(0).contains("key lookup failed"));
    });
}

#[test]
#[ignore = "gate"]
fn a_wrong_or_jumping_clock_at_the_gateway_expires_no_key() {
    const DAY_S: i64 = 86_400;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let clock = match Disk::new("clock", &dir.path().join("unused"), dir.path()) {
        Ok(clock) => clock,
        Err(why) => return skip::report("cc", why),
    };
    beside(LIMIT, || async {
        clock.set_clock_ahead(2 * DAY_S);
        let site = Site::start(Some(&clock)).await;
        site.expect_first_keys().await;
        // A connection key lasts a day, and a root key ten years.
        for days in [-7, 4_000] {
            site.balancer.has_backend.send_replace(false);
            site.fail_handshakes().await;
            clock.set_clock_ahead(days * DAY_S);
            site.balancer.has_backend.send_replace(true);
            site.expect_first_keys().await;
        }
    });
}
