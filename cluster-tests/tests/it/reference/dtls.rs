//! One DTLS session continues across stopped, killed and frozen edges, but not after a block or a restore (docs/dtls.md).

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use banyan_coap::protocol::{Code, Kind, Message, TEXT, option};
use banyan_testkit::wait::eventually;
use cluster_tests::coap::request;
use cluster_tests::dtls::Session;
use cluster_tests::fault::{self, Signal};
use cluster_tests::reference::{Installation, Options, Service, TIMEOUT};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::forwarding::{DATA, METER, wait_for_readings};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(300);
const KEY: &str = "sixteen-byte-key";
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// A device that never starts a second handshake.
struct Meter {
    socket: UdpSocket,
    session: Session,
    id: u16,
    /// All records that it has sent.
    sent: Vec<Vec<u8>>,
}

impl Meter {
    async fn connect(name: &str, edge: &Service) -> Meter {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        let mut session = Session::new(name, KEY.as_bytes());
        session.connect(&socket, address(edge)).await;
        Meter { socket, session, id: 0, sent: Vec::new() }
    }

    async fn send(&mut self, message: &Message, edge: SocketAddr) {
        let record = self.session.seal(&message.to_datagram());
        self.socket.send_to(&record, edge).await.expect("the edge has a route");
        self.sent.push(record);
    }

    /// Sends a message once, and returns the reply. Responds to pings meanwhile.
    async fn exchange(&mut self, message: &Message, edge: &Service, within: Duration) -> Option<Message> {
        self.send(message, address(edge)).await;
        let reply = async {
            let mut buffer = [0; 2_048];
            loop {
                let (length, source) = self.socket.recv_from(&mut buffer).await.expect("the socket is open");
                let Some(bytes) = self.session.open(&buffer[..length]) else { continue };
                let received = Message::from_datagram(bytes.into()).expect("an edge sends CoAP");
                if received.kind == Kind::Confirmable {
                    let mut reply = Message::new(Code::EMPTY);
                    reply.kind =
                        if received.code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
                    reply.id = received.id;
                    self.send(&reply, source).await;
                }
                if received.token == message.token {
                    return received;
                }
            }
        };
        timeout(within, reply).await.ok()
    }

    fn message(&mut self, code: Code, target: &str) -> Message {
        self.id += 1;
        let mut message = request(code, target);
        message.id = self.id;
        message.token = self.id.to_be_bytes().to_vec().into();
        message
    }

    /// Repeats a read until the edge responds.
    async fn reach(&mut self, edge: &Service) {
        let read = self.message(Code::GET, "/.well-known/core");
        eventually(TIMEOUT, async || self.exchange(&read, edge, ACK_TIMEOUT).await.ok_or("no response"))
            .await;
    }

    /// Sends a value once, in a non-confirmable message, so that no layer above DTLS would recognize its replay at another edge.
    async fn report(&mut self, value: u32, edge: &Service) {
        let mut message = self.message(Code::POST, &format!("{DATA}/contentInstances"));
        message.kind = Kind::NonConfirmable;
        message.set_number(option::CONTENT_FORMAT, TEXT);
        message.payload = value.to_string().into();
        let response = self.exchange(&message, edge, TIMEOUT).await.expect("the edge responds");
        assert_eq!(response.code, Code::CREATED, "{response:?}");
    }

    async fn replay(&self, edge: &Service) {
        for record in &self.sent {
            self.socket.send_to(record, address(edge)).await.expect("the edge has a route");
        }
    }

    /// Sends reads until the edge counts an event, and checks that none has a response.
    async fn expect_silence(&mut self, edge: &Service, event: &str) {
        let read = self.message(Code::GET, "/.well-known/core");
        eventually(TIMEOUT, async || {
            assert!(self.exchange(&read, edge, ACK_TIMEOUT).await.is_none(), "the session is still in use");
            (events(edge, event).await > 0.0).then_some(()).ok_or(event)
        })
        .await;
    }
}

fn address(edge: &Service) -> SocketAddr {
    format!("{}:5684", edge.host).parse().expect("an address")
}

async fn events(edge: &Service, event: &str) -> f64 {
    edge.metrics().await.by_label("banyan_edge_coap_dtls_events_total", "event")[event]
}

/// Starts the cluster, with the devices `meter` and `other` and the meter's container.
async fn start(site: &mut Installation) {
    site.start_cluster().await;
    fs::write(site.path("devices.csv"), format!("name,password\nmeter,{KEY}\nother,{KEY}\n"))
        .expect("the directory is writable");
    site.ctl("device import devices.csv --protocol coap");
    let mut meter = Meter::connect("meter", &site.edges[0]).await;
    for (collection, body) in [
        ("/m2m/applications", r#"{"application":{"appId":"meter"}}"#),
        (&format!("{METER}/containers"), r#"{"container":{"id":"data"}}"#),
    ] {
        let mut create = meter.message(Code::POST, collection);
        create.set_number(option::CONTENT_FORMAT, 50);
        create.payload = body.into();
        let response = meter.exchange(&create, &site.edges[0], TIMEOUT).await.expect("the edge responds");
        assert_eq!(response.code, Code::CREATED, "{response:?}");
    }
}

/// Returns a meter whose session is stored: an edge accepts so many records only after it has renewed the lease.
async fn stored_meter(name: &str, edge: &Service) -> Meter {
    let mut meter = Meter::connect(name, edge).await;
    for _ in 0..20 {
        meter.reach(edge).await;
    }
    meter
}

#[test]
#[ignore = "gate"]
fn a_session_outlives_its_edges_and_no_replay_takes_effect() {
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        start(&mut site).await;
        let mut meter = stored_meter("meter", &site.edges[0]).await;
        meter.report(1, &site.edges[0]).await;

        site.edges[0].restart(Signal::Terminate).await;
        meter.replay(&site.edges[1]).await;
        meter.report(2, &site.edges[1]).await;

        site.edges[1].restart(Signal::Kill).await;
        meter.replay(&site.edges[0]).await;
        meter.socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        meter.reach(&site.edges[0]).await;
        meter.report(3, &site.edges[0]).await;

        let frozen = site.edges[0].pid().unwrap();
        fault::send(frozen, Signal::Stop).unwrap();
        meter.reach(&site.edges[1]).await;
        meter.report(4, &site.edges[1]).await;
        fault::send(frozen, Signal::Continue).unwrap();
        meter.replay(&site.edges[0]).await;
        meter.reach(&site.edges[0]).await;
        meter.report(5, &site.edges[0]).await;
        meter.replay(&site.edges[1]).await;
        meter.reach(&site.edges[1]).await;

        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        meter.replay(&site.edges[0]).await;
        meter.reach(&site.edges[0]).await;
        meter.report(6, &site.edges[0]).await;
        wait_for_readings(&site.administrator(), DATA, &[1, 2, 3, 4, 5, 6]).await;
        assert!(meter.session.nonces.check().unwrap() > 20);
        assert!(meter.session.nonces.with_planted_repetition().check().is_err());
    });
}

#[test]
#[ignore = "gate"]
fn an_evicted_session_continues_unless_its_device_is_blocked_or_the_cluster_is_restored() {
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        site.edges[0].edit_settings(|settings| settings["coap"]["sessions_max"] = 1.into());
        start(&mut site).await;
        let mut other = stored_meter("other", &site.edges[0]).await;
        let mut meter = stored_meter("meter", &site.edges[0]).await;
        other.reach(&site.edges[0]).await;
        meter.reach(&site.edges[0]).await;
        meter.report(1, &site.edges[0]).await;
        assert_eq!(site.edges[0].metrics().await.sum("banyan_edge_coap_sessions"), Some(1.0));

        site.edges[0].stop(Signal::Kill).await;
        site.ctl("device block other");
        other.expect_silence(&site.edges[1], "rejected").await;

        site.ctl("backup full");
        let mut copy =
            site.init_copy(&format!("restore = {:?}\nrestore_read_only = true", site.path("full"))).await;
        meter.reach(&site.edges[1]).await;
        drop(site.edges.drain(..).chain(site.nodes.drain(..)).collect::<Vec<_>>());
        copy.start_cluster().await;
        meter.expect_silence(&copy.edges[0], "unmatched").await;
        // A read-only cluster does not limit a new session, which it cannot store.
        let mut reader = Meter::connect("meter", &copy.edges[0]).await;
        for _ in 0..40 {
            reader.reach(&copy.edges[0]).await;
        }
    });
}
