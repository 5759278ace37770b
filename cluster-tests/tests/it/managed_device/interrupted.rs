//! A firmware update while parts of the cluster die: the file is fetched once, and the command finishes once.

use std::sync::Arc;
use std::time::Duration;

use cluster_tests::cwmp_box::{CwmpBox, Effect};
use cluster_tests::file_server::FileServer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use super::{ended, execute, fault_code, sessions, start_for_device, start_replicated};
use crate::support::beside;

const DOWNLOAD: &str = "/m2m/scls/a/mgmtObjs/download";

#[test]
fn a_download_survives_a_leader_crash_before_the_device_reports() {
    beside(Duration::from_secs(120), || async {
        let (mut cluster, edge, mut application) = start_replicated("a").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        let url = files.url("/firmware");
        let command = execute(&mut application, DOWNLOAD, &[("url", &url)]).await;
        let rpcs = device.session(["2 PERIODIC"]).await.expect("a session");
        assert!(rpcs.iter().any(|name| name == "Download"), "{rpcs:?}");

        let leader = cluster.leader("/m2m/scls/a").await;
        cluster.kill_node(leader);
        // The device repeats its report until the new leader has stored the result.
        let mut events = device.act().await;
        while let Err(error) = device.session(events.drain(..)).await {
            eprintln!("the device tries again: {error}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        assert_eq!(fault_code(&ended(&mut application, &command).await), "0");
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!((files.fetch_count("/firmware"), downloads(&device)), (1, 1));
    });
}

#[test]
fn a_download_survives_an_edge_crash_while_the_device_responds() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, mut edge, mut application) = start_for_device("a").await;
        let relay = Relay::start(&edge.devices, "<cwmp:Download>").await;
        let device =
            CwmpBox::new(cluster_tests::cwmp_box::Config { edge: relay.address.clone(), ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("a session");
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        let url = files.url("/firmware");
        let command = execute(&mut application, DOWNLOAD, &[("url", &url)]).await;
        let (session, ()) = tokio::join!(device.session(["2 PERIODIC"]), async {
            relay.passed.notified().await;
            edge.kill();
        });
        assert!(session.is_err(), "its answer did not arrive");
        edge.run().await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &command).await), "0");
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!((files.fetch_count("/firmware"), downloads(&device)), (1, 1));
    });
}

fn downloads(device: &CwmpBox) -> usize {
    device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
}

/// A TCP relay between a device and an edge. Once the edge has sent a given text, the relay stops forwarding the
/// device's data on that connection.
struct Relay {
    address: String,
    passed: Arc<Notify>,
}

impl Relay {
    async fn start(edge: &str, text: &'static str) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let passed = Arc::new(Notify::new());
        let edge = edge.to_owned();
        let signal = Arc::clone(&passed);
        tokio::spawn(async move {
            while let Ok((device, _)) = listener.accept().await {
                if let Ok(edge) = TcpStream::connect(&edge).await {
                    tokio::spawn(relay(device, edge, text, Arc::clone(&signal)));
                }
            }
        });
        Relay { address, passed }
    }
}

async fn relay(mut device: TcpStream, mut edge: TcpStream, text: &str, signal: Arc<Notify>) {
    let mut from_device = vec![0; 65_536];
    let mut from_edge = vec![0; 65_536];
    let mut is_cut = false;
    loop {
        tokio::select! {
            read = device.read(&mut from_device), if !is_cut => match read {
                Ok(octets) if octets > 0 => if edge.write_all(&from_device[..octets]).await.is_err() { return },
                _ => return,
            },
            read = edge.read(&mut from_edge) => match read {
                Ok(octets) if octets > 0 => {
                    if device.write_all(&from_edge[..octets]).await.is_err() { return }
                    if String::from_utf8_lossy(&from_edge[..octets]).contains(text) {
                        is_cut = true;
                        signal.notify_one();
                    }
                }
                _ => return,
            },
        }
    }
}
