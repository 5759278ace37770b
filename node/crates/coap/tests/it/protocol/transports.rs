//! UDP and DTLS over loopback sockets, with OpenSSL as the client.

mod mobility;
mod revocations;

use banyan_coap::protocol::{
    Answer, Code, DtlsListener, KeyFuture, Limits, Link, Message, PskLookup, PskOwner, Request, Server,
    Service,
};
use banyan_net::Budget;
use futures_util::future::{BoxFuture, ready};
use openssl::ssl::{ErrorCode, Ssl, SslContext, SslMethod, SslOptions, SslStream};
use std::{
    io::{self, Read, Write},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{net::UdpSocket, time::timeout};

const SUITES: [&str; 4] =
    ["PSK-AES128-CCM8", "PSK-AES128-CCM", "PSK-AES128-GCM-SHA256", "PSK-AES128-CBC-SHA256"];
const PING: [u8; 4] = [0x40, 0, 0, 7];
const RESET: [u8; 4] = [0x70, 0, 0, 7];
const HELLO_VERIFY_REQUEST: u8 = 3;
const RESPONSE_BYTES: usize = 500;

/// Accepts every identity with one key, and gives every request the same response.
struct Mock;

impl Service for Mock {
    fn call<'a>(&'a self, _: Request, _: &'a Link) -> BoxFuture<'a, Option<Answer>> {
        let mut response = Message::new(Code::CONTENT);
        response.payload = vec![0; RESPONSE_BYTES].into();
        Box::pin(ready(Some(response.into())))
    }

    fn needs_silence(&self, _: &Message) -> bool {
        false
    }

    fn notified<'a>(&'a self, _: Message, _: &'a Link) -> BoxFuture<'a, bool> {
        Box::pin(ready(false))
    }
}

impl PskLookup for Mock {
    fn find<'a>(&'a self, identity: &'a [u8], _: SocketAddr) -> KeyFuture<'a> {
        let key = b"sesame".to_vec().into();
        Box::pin(ready(Ok(Some(PskOwner {
            identity: identity.to_vec(),
            key,
            entity: String::new(),
            origin: None,
        }))))
    }

    fn refused(&self, _: &[u8], _: SocketAddr, why: &str) {
        panic!("a handshake failed: {why}");
    }
}

fn server() -> Arc<Server> {
    let limits =
        Limits { block_bytes: 512, body_bytes_max: 1_024, in_flight_max: 16, source_messages_per_second: 0 };
    Server::new(Arc::new(Mock), limits, Budget::new(1_024), Arc::default())
}

/// Starts a listener and returns its port.
async fn listen(address: &str, is_secure: bool) -> u16 {
    let socket = Arc::new(UdpSocket::bind((address, 0)).await.unwrap());
    let port = socket.local_addr().unwrap().port();
    let server = server();
    if is_secure {
        let listener = DtlsListener::new(socket, Arc::new(Mock), 2_000, 0, Default::default()).unwrap();
        tokio::spawn(async move { listener.serve(&server).await });
    } else {
        tokio::spawn(async move { server.serve_udp(&socket).await });
    }
    tokio::task::yield_now().await;
    port
}

/// Returns a socket that receives only what comes from this address.
async fn connect(address: &str, port: u16) -> UdpSocket {
    let socket =
        UdpSocket::bind(if address.contains(':') { "[::1]:0" } else { "127.0.0.1:0" }).await.unwrap();
    socket.connect((address, port)).await.unwrap();
    socket
}

async fn receive(socket: &UdpSocket) -> Vec<u8> {
    let mut buffer = vec![0; 2_048];
    let length =
        timeout(Duration::from_secs(10), socket.recv(&mut buffer)).await.expect("a datagram").unwrap();
    buffer.truncate(length);
    buffer
}

#[derive(Default)]
struct Wire {
    input: Option<Vec<u8>>,
    output: Vec<Vec<u8>>,
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.input.take().ok_or(io::ErrorKind::WouldBlock)?.as_slice().read(buffer)
    }
}

impl Write for Wire {
    fn write(&mut self, datagram: &[u8]) -> io::Result<usize> {
        self.output.push(datagram.to_vec());
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Device {
    socket: UdpSocket,
    stream: SslStream<Wire>,
}

impl Device {
    fn new(socket: UdpSocket, suites: &str, mtu: u32) -> Device {
        let mut context = SslContext::builder(SslMethod::dtls()).unwrap();
        context.set_security_level(0);
        context.set_cipher_list(suites).unwrap();
        context.set_options(SslOptions::NO_QUERY_MTU);
        context.set_psk_client_callback(|_, _, identity, key| {
            identity[..17].copy_from_slice(format!("{:016x}\0", rand::random::<u64>()).as_bytes());
            key[..6].copy_from_slice(b"sesame");
            Ok(6)
        });
        let mut ssl = Ssl::new(&context.build()).unwrap();
        ssl.set_mtu(mtu).unwrap();
        Device { socket, stream: SslStream::new(ssl, Wire::default()).unwrap() }
    }

    async fn connected(address: &str, port: u16, suite: &str) -> Device {
        let mut device = Device::new(connect(address, port).await, suite, 1_200);
        device.finish_handshake().await;
        device
    }

    /// Returns true if the handshake is complete.
    fn step(&mut self) -> bool {
        self.stream
            .connect()
            .inspect_err(|error| assert_eq!(error.code(), ErrorCode::WANT_READ, "{error}"))
            .is_ok()
    }

    /// Sends what the client has written, and hands it the next datagram. Returns both.
    async fn round_trip(&mut self) -> (Vec<Vec<u8>>, Vec<u8>) {
        let sent = std::mem::take(&mut self.stream.get_mut().output);
        for datagram in &sent {
            self.socket.send(datagram).await.unwrap();
        }
        let received = receive(&self.socket).await;
        self.stream.get_mut().input = Some(received.clone());
        (sent, received)
    }

    async fn finish_handshake(&mut self) {
        for _ in 0..16 {
            if self.step() {
                return;
            }
            self.round_trip().await;
        }
        panic!("the handshake makes no progress");
    }

    async fn ping(&mut self) {
        self.stream.ssl_write(&PING).unwrap();
        self.round_trip().await;
        let mut response = [0; 4];
        self.stream.ssl_read(&mut response).expect("the session is open");
        assert_eq!(response, RESET);
    }
}

fn record(content_type: u8, version: u8, sequence: u16, body: &[u8]) -> Vec<u8> {
    let length = u16::try_from(body.len()).unwrap();
    [
        &[content_type, 0xfe, version, 0, 1, 0, 0, 0, 0][..],
        &sequence.to_be_bytes(),
        &length.to_be_bytes(),
        body,
    ]
    .concat()
}

#[tokio::test]
async fn invalid_records_never_end_a_session() {
    let port = listen("127.0.0.1", true).await;
    let neighbor = connect("127.0.0.1", port).await;
    for suite in SUITES {
        let mut device = Device::connected("127.0.0.1", port, suite).await;
        for (round, length) in (0..).zip((0..=80).chain([16_704, 16_705, 18_000])) {
            let sequence = round + 9;
            let short = record(23, 0xfd, sequence, b"abc");
            let mut body = short.clone();
            body.resize(length, 0);
            let mut datagrams = Vec::from([20, 21, 22, 23].map(|kind| record(kind, 0xfd, sequence, &body)));
            datagrams.push(record(23, 0xff, sequence, &body));
            datagrams.push([record(23, 0xfd, sequence, &[0; 64]), short].concat());
            for datagram in datagrams {
                neighbor.send(&datagram).await.unwrap();
                device.socket.send(&datagram).await.unwrap();
                tokio::task::yield_now().await;
            }
            device.ping().await;
        }
    }
}

#[tokio::test]
async fn a_new_port_of_one_device_does_not_end_the_sessions_of_its_neighbors() {
    let port = listen("127.0.0.1", true).await;
    let mut devices = Vec::new();
    for suite in SUITES {
        devices.push(Device::connected("127.0.0.1", port, suite).await);
    }
    for device in &mut devices {
        device.socket = connect("127.0.0.1", port).await;
        device.ping().await;
    }
}

#[tokio::test]
async fn a_fragmented_client_hello_starts_a_session() {
    let port = listen("127.0.0.1", true).await;
    let mut device = Device::new(connect("127.0.0.1", port).await, "ALL", 256);
    device.step();
    assert!(device.round_trip().await.0.len() > 1, "the ClientHello has several fragments");
    device.finish_handshake().await;
    device.ping().await;
}

#[tokio::test]
async fn a_handshake_survives_new_ports_after_the_cookie() {
    let port = listen("127.0.0.1", true).await;
    let mut device = Device::new(connect("127.0.0.1", port).await, "ALL", 256);
    for round in 0..4 {
        let keeps_port = round == 3;
        if !keeps_port {
            device.socket = connect("127.0.0.1", port).await;
        }
        device.step();
        let (sent, received) = device.round_trip().await;
        assert_eq!(received[13] == HELLO_VERIFY_REQUEST, !keeps_port);
        assert_eq!(
            received[5..11],
            sent[0][5..11],
            "the response has the sequence number of the ClientHello"
        );
    }
    device.finish_handshake().await;
    device.ping().await;
}

#[tokio::test]
async fn a_wildcard_listener_responds_from_the_address_of_the_request() {
    for (wildcard, address) in [("0.0.0.0", "127.0.0.2"), ("::", "127.0.0.2"), ("::", "::1")] {
        let socket = connect(address, listen(wildcard, false).await).await;
        socket.send(&PING).await.unwrap();
        assert_eq!(receive(&socket).await, RESET);
        Device::connected(address, listen(wildcard, true).await, SUITES[0]).await.ping().await;
    }
}
