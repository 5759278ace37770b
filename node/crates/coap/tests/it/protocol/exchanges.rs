//! Requests to a peer, and its notifications, over a loopback socket.

use banyan_coap::protocol::{
    Answer, Block, Code, Kind, Limits, Link, LinkError, Message, Request, Server, Service, TransferLimits,
    UNPROVED_BYTES_MAX, option,
};
use banyan_net::Budget;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use std::{sync::Arc, time::Duration};
use tokio::{
    join,
    net::UdpSocket,
    sync::{mpsc, oneshot},
    time::timeout,
};

const TIMEOUT: Duration = Duration::from_secs(20);
const LIMITS: TransferLimits = TransferLimits { block_bytes: 64, answer_bytes_max: 1_024, timeout: TIMEOUT };

/// A message that has reached the service, which waits for the test to accept it.
struct Call {
    message: Message,
    link: Link,
    accept: oneshot::Sender<()>,
}

struct Mock(mpsc::Sender<Call>);

impl Service for Mock {
    fn call<'a>(&'a self, request: Request, link: &'a Link) -> BoxFuture<'a, Option<Answer>> {
        Box::pin(async move {
            self.notified(request.message, link).await.then(|| Message::new(Code::CHANGED).into())
        })
    }

    fn needs_silence(&self, _: &Message) -> bool {
        true
    }

    fn needs_order(&self, _: &Message) -> bool {
        true
    }

    fn notified<'a>(&'a self, message: Message, link: &'a Link) -> BoxFuture<'a, bool> {
        let (accept, accepted) = oneshot::channel();
        let call = Call { message, link: link.clone(), accept };
        Box::pin(async move { self.0.send(call).await.is_ok() && accepted.await.is_ok() })
    }
}

struct Peer {
    socket: UdpSocket,
    calls: mpsc::Receiver<Call>,
}

impl Peer {
    /// Returns a peer that has sent one request and received a four-byte response, and the server's link to it.
    async fn new() -> (Peer, Link) {
        let listener = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.connect(listener.local_addr().unwrap()).await.unwrap();
        let (sender, calls) = mpsc::channel(1_000);
        let limits = Limits {
            block_bytes: 512,
            body_bytes_max: 1_024,
            in_flight_max: 1_000,
            source_messages_per_second: 0,
        };
        let server = Server::new(Arc::new(Mock(sender)), limits, Budget::new(1_024), Arc::default());
        tokio::spawn(async move { server.serve_udp(&listener).await });
        let mut peer = Peer { socket, calls };
        peer.send(&Message::new(Code::POST)).await;
        let call = peer.call().await;
        call.accept.send(()).unwrap();
        assert_eq!(peer.receive().await.code, Code::CHANGED);
        (peer, call.link.with_ack_timeout(TIMEOUT))
    }

    async fn call(&mut self) -> Call {
        timeout(TIMEOUT, self.calls.recv()).await.unwrap().unwrap()
    }

    async fn send(&self, message: &Message) {
        self.socket.send(&message.to_datagram()).await.unwrap();
    }

    async fn receive(&self) -> Message {
        let mut buffer = [0; 2_048];
        let length = timeout(TIMEOUT, self.socket.recv(&mut buffer)).await.unwrap().unwrap();
        Message::from_datagram(Bytes::copy_from_slice(&buffer[..length])).unwrap()
    }

    /// Returns what the server sends before it replies to a ping.
    async fn drain(&self) -> Vec<Message> {
        self.send(&message(Kind::Confirmable, Code::EMPTY, u16::MAX, b"")).await;
        let mut messages = Vec::new();
        loop {
            match self.receive().await {
                Message { kind: Kind::Reset, id: u16::MAX, .. } => return messages,
                other => messages.push(other),
            }
        }
    }

    /// Receives a request and responds with `code`. Returns the request.
    async fn serve(&self, code: Code) -> Message {
        let request = self.receive().await;
        self.send(&reply(&request, code)).await;
        request
    }
}

fn message(kind: Kind, code: Code, id: u16, token: &[u8]) -> Message {
    let mut message = Message::new(code);
    message.kind = kind;
    message.id = id;
    message.token = Bytes::copy_from_slice(token);
    message
}

fn reply(request: &Message, code: Code) -> Message {
    let kind = if code == Code::EMPTY { Kind::Reset } else { Kind::Acknowledgement };
    let mut reply = message(kind, code, request.id, &request.token);
    if let Some(block) = Block::of(request, option::BLOCK1) {
        block.write(option::BLOCK1, &mut reply);
    }
    reply
}

fn observe(code: Code, number: u16) -> Message {
    let mut message = message(Kind::Confirmable, code, number, b"known");
    message.set_number(option::OBSERVE, number.into());
    message
}

fn with_payload(code: Code, length: usize) -> Message {
    Message::diagnostic(code, "x".repeat(length))
}

#[tokio::test]
async fn all_requests_to_an_unverified_source_share_one_limit() {
    let (peer, link) = Peer::new().await;
    for length in [10, 0, 500, 30, 0, 0] {
        let link = link.with_ack_timeout(Duration::from_millis(1));
        assert_eq!(link.request(with_payload(Code::PUT, length), TIMEOUT).await, Err(LinkError::Silent));
    }
    let bytes: usize = peer.drain().await.iter().map(|message| message.to_datagram().len()).sum();
    assert_eq!(4 + bytes, UNPROVED_BYTES_MAX);
}

#[tokio::test]
async fn an_unverified_peer_is_reached_after_losses_have_used_up_the_limit() {
    let (peer, link) = Peer::new().await;
    let link = link.with_ack_timeout(Duration::from_millis(200));
    let (response, ()) = join!(link.request(with_payload(Code::PUT, 80), TIMEOUT), async {
        let lost = peer.receive().await;
        assert_eq!(peer.serve(Code::EMPTY).await.code, Code::EMPTY);
        while peer.receive().await != lost {}
        peer.send(&reply(&lost, Code::CHANGED)).await;
    });
    assert_eq!(response.unwrap().code, Code::CHANGED);
}

#[tokio::test]
async fn only_a_random_token_verifies_an_address() {
    for (request, next) in [(Message::new(Code::GET), Code::PUT), (observe(Code::GET, 0), Code::EMPTY)] {
        let (peer, link) = Peer::new().await;
        join!(link.exchange(request, LIMITS), peer.serve(Code::CONTENT)).0.unwrap();
        tokio::spawn(async move { link.request(with_payload(Code::PUT, 500), TIMEOUT).await });
        assert_eq!(peer.receive().await.code, next);
    }
}

#[tokio::test]
async fn an_upload_resumes_with_one_token_and_ignores_late_duplicates() {
    let (peer, link) = Peer::new().await;
    let mut offset = 96;
    let (response, ()) = join!(link.upload_from(with_payload(Code::PUT, 180), &mut offset, LIMITS), async {
        let first = peer.serve(Code::CONTINUE).await;
        assert_eq!(Block::of(&first, option::BLOCK1), Some(Block { offset: 96, size: 32, has_more: true }));
        let second = peer.receive().await;
        assert_eq!(second.token, first.token);
        let mut duplicate = reply(&first, Code::CONTINUE);
        peer.send(&duplicate).await;
        duplicate.kind = Kind::NonConfirmable;
        peer.send(&duplicate).await;
        peer.send(&reply(&second, Code::SERVICE_UNAVAILABLE)).await;
    });
    assert_eq!((response.unwrap().code, offset), (Code::SERVICE_UNAVAILABLE, 128));
    let (response, last) =
        join!(link.upload_from(with_payload(Code::PUT, 180), &mut offset, LIMITS), peer.serve(Code::CHANGED));
    assert_eq!((response.unwrap().code, last.payload.len(), offset), (Code::CHANGED, 52, 180));
}

#[tokio::test]
async fn a_request_is_repeated_once_for_an_echo_challenge() {
    let (peer, link) = Peer::new().await;
    let (response, ()) = join!(link.exchange(Message::new(Code::PUT), LIMITS), async {
        for expected in ["", "nonce"] {
            let request = peer.receive().await;
            assert_eq!(request.texts(option::ECHO).concat(), expected);
            let mut challenge = reply(&request, Code::UNAUTHORIZED);
            challenge.add(option::ECHO, "nonce");
            peer.send(&challenge).await;
        }
    });
    assert_eq!(response.unwrap().code, Code::UNAUTHORIZED);
}

#[tokio::test]
async fn only_a_fetch_repeats_its_payload_for_each_block_of_the_response() {
    for (code, lengths) in [(Code::FETCH, [9, 9]), (Code::POST, [9, 0])] {
        let (peer, link) = Peer::new().await;
        let (response, ()) = join!(link.exchange(with_payload(code, 9), LIMITS), async {
            for (offset, length) in [0, 16].into_iter().zip(lengths) {
                let request = peer.receive().await;
                assert_eq!(request.payload.len(), length);
                let mut whole = reply(&request, Code::CONTENT);
                whole.payload = vec![7; 20].into();
                peer.send(&Block { offset, size: 16, has_more: false }.cut(&whole)).await;
            }
        });
        assert_eq!(response.unwrap().payload, vec![7; 20]);
    }
}

#[tokio::test]
async fn only_the_service_acknowledges_a_notification_during_an_observe_request() {
    // A notification shows that an observation exists, but not that it has been cancelled.
    for (action, kind) in [(0, Kind::Confirmable), (1, Kind::Acknowledgement)] {
        let (mut peer, link) = Peer::new().await;
        let (response, ()) = join!(link.exchange(observe(Code::GET, action), LIMITS), async {
            let request = peer.receive().await;
            peer.send(&observe(Code::CONTENT, 7)).await;
            let call = peer.call().await;
            assert_eq!(peer.drain().await, []);
            call.accept.send(()).unwrap();
            assert_eq!(peer.receive().await, message(Kind::Acknowledgement, Code::EMPTY, 7, b""));
            peer.send(&reply(&request, Code::CONTENT)).await;
        });
        assert_eq!(response.unwrap().kind, kind);
    }
}

#[tokio::test]
async fn a_notification_is_reset_by_the_service_or_for_a_critical_option() {
    let (mut peer, _) = Peer::new().await;
    peer.send(&observe(Code::CONTENT, 7)).await;
    let call = peer.call().await;
    call.link.reset(&call.message);
    let mut unknown = observe(Code::CONTENT, 8);
    unknown.add(2_049, "?");
    peer.send(&unknown).await;
    assert_eq!(peer.drain().await, [7, 8].map(|id| message(Kind::Reset, Code::EMPTY, id, b"")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_burst_is_handled_in_arrival_order_up_to_the_limit_of_the_queue() {
    let (mut peer, link) = Peer::new().await;
    for id in 1..=510 {
        peer.send(&observe(if id % 3 == 0 { Code::POST } else { Code::CONTENT }, id)).await;
        assert_eq!(peer.drain().await, []);
    }
    // Responses bypass the queue.
    join!(link.exchange(Message::new(Code::GET), LIMITS), peer.serve(Code::CONTENT)).0.unwrap();
    for id in 1..=500 {
        let call = peer.call().await;
        assert_eq!((call.message.id, peer.calls.len()), (id, 0));
    }
    peer.send(&observe(Code::CONTENT, 510)).await;
    assert_eq!(peer.call().await.message.id, 510);
}

#[tokio::test]
async fn one_source_leaves_capacity_to_the_others() {
    let (mut peer, _) = Peer::new().await;
    let server = peer.socket.peer_addr().unwrap();
    // The sockets stay open, so that each one has another port.
    let mut sockets = Vec::new();
    for (address, count) in
        [("127.0.0.1:0", 400), ("127.0.0.1:0", 400), ("127.0.0.1:0", 400), ("127.0.0.2:0", 1)]
    {
        sockets.push(std::mem::replace(&mut peer.socket, UdpSocket::bind(address).await.unwrap()));
        peer.socket.connect(server).await.unwrap();
        for id in 0..count {
            peer.send(&message(Kind::Confirmable, Code::POST, id, b"")).await;
            peer.drain().await;
        }
    }
    let mut pending = Vec::<Call>::new();
    while pending.last().is_none_or(|call| call.link.address() != peer.socket.local_addr().unwrap()) {
        pending.push(peer.call().await);
    }
}
