//! Clients that half-close after the request: `nc -N`, `socat`, `shutdown(SHUT_WR)`.

use crate::bench::{Bench, RawResponse, read_to_end, scl, wire};
use banyan_http::{
    Binding, Config, Handler, Server,
    handler::{Exchange, SentCallback},
    identity::OpenMode,
    sending_ended, serve,
};
use banyan_model::{Body, RequestPrimitive, ResponsePrimitive, StatusCode};
use banyan_net::Peer;
use bytes::Bytes;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Notify,
    time::{Instant, sleep},
};

const POST: &str = "POST /m2m/containers/c/contentInstances HTTP/1.1\r\nHost: h\r\nFrom: a\r\nContent-Type: text/plain\r\n\
     Content-Length: 4\r\n\r\n21.5";

/// Sends a request, half-closes the connection and returns the response.
pub(crate) async fn ask(
    mut stream: impl AsyncReadExt + AsyncWriteExt + Unpin,
    request: &[u8],
) -> RawResponse {
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    RawResponse::read(read_to_end(&mut stream).await)
}

#[tokio::test]
async fn every_request_of_a_half_closed_client_gets_a_response() {
    let bench = Bench::open().await;
    for _ in 0..20 {
        let socket = TcpStream::connect(bench.address).await.unwrap();
        assert_eq!(ask(socket, POST.as_bytes()).await.status, 201);
    }
    assert_eq!(bench.fake.seen.lock().unwrap().len(), 20);
    // A slow response, with and without a line ending after the request.
    for rest in ["", "\r\n", "\n"] {
        let socket = TcpStream::connect(bench.address).await.unwrap();
        let request = format!("GET /m2m/groups/slow HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\r\n{rest}");
        let asked = tokio::spawn(async move { ask(socket, request.as_bytes()).await });
        sleep(Duration::from_millis(100)).await;
        bench.fake.gate.0.add_permits(1);
        assert_eq!(asked.await.unwrap().status, 200, "{rest:?}");
    }
    // Pipelined requests.
    let mut socket = TcpStream::connect(bench.address).await.unwrap();
    socket.write_all(POST.repeat(3).as_bytes()).await.unwrap();
    socket.shutdown().await.unwrap();
    let responses = String::from_utf8(read_to_end(&mut socket).await).unwrap();
    assert_eq!(responses.matches("HTTP/1.1 201").count(), 3, "{responses}");
}

#[tokio::test]
async fn a_truncated_body_is_rejected_with_a_reason() {
    let bench = Bench::open().await;
    let socket = TcpStream::connect(bench.address).await.unwrap();
    let response = ask(socket, POST.strip_suffix("5").unwrap().as_bytes()).await;
    assert_eq!(response.status, 400);
    assert!(response.body.contains("body: truncated or malformed"), "{response:?}");
}

/// Waits for an event like a long poll, and requests confirmation that its response was sent.
#[derive(Clone, Default)]
struct PollHandler {
    came: Arc<Notify>,
    taken: Arc<AtomicBool>,
    ended: Arc<AtomicBool>,
}

impl Handler for PollHandler {
    async fn handle(&self, _: RequestPrimitive) -> ResponsePrimitive {
        ResponsePrimitive::status(StatusCode::Ok)
    }

    async fn exchange(&self, _: RequestPrimitive, _: &Peer) -> Exchange {
        tokio::select! {
            () = self.came.notified() => {}
            () = sending_ended(Duration::from_millis(300)) => {
                self.ended.store(true, Ordering::SeqCst);
                return ResponsePrimitive::status(StatusCode::RequestTimeout).into();
            }
        }
        let taken = Arc::clone(&self.taken);
        let body = Body::Raw { content_type: "text/plain".to_owned(), bytes: Bytes::from_static(b"message") };
        let response = ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) };
        let handed = SentCallback::new(move || taken.store(true, Ordering::SeqCst));
        Exchange { response, handed: Some(handed), rest: None }
    }
}

async fn waiting() -> (PollHandler, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let handler = PollHandler::default();
    let binding = Arc::new(Binding::new(Config::new(scl()), OpenMode { scl: scl() }, handler.clone()));
    tokio::spawn(serve(listener, Server::default(), binding, std::future::pending()));
    (handler, address)
}

#[tokio::test]
async fn a_poll_does_not_wait_long_for_a_client_that_may_be_gone() {
    banyan_testkit::clock::use_stepped();
    let (handler, address) = waiting().await;
    let poll = wire("GET /m2m/x HTTP/1.1\nHost: h\nFrom: a");
    let began = Instant::now();
    assert_eq!(ask(TcpStream::connect(address).await.unwrap(), &poll).await.status, 408);
    assert!(began.elapsed() < Duration::from_secs(5));
    // The poll keeps waiting for a client that has not half-closed.
    let mut patient = TcpStream::connect(address).await.unwrap();
    patient.write_all(&poll).await.unwrap();
    sleep(Duration::from_millis(800)).await;
    handler.came.notify_one();
    assert_eq!(RawResponse::read(read_to_end(&mut patient).await).body, "message");
    assert!(handler.taken.load(Ordering::SeqCst));
}

#[tokio::test]
async fn a_message_is_confirmed_only_if_the_client_is_still_connected() {
    banyan_testkit::clock::use_accelerated(2);
    for is_there in [true, false] {
        let (handler, address) = waiting().await;
        let mut socket = TcpStream::connect(address).await.unwrap();
        socket.write_all(&wire("GET /m2m/x HTTP/1.1\nHost: h\nFrom: a")).await.unwrap();
        socket.shutdown().await.unwrap();
        if is_there {
            sleep(Duration::from_millis(100)).await;
            handler.came.notify_one();
            assert_eq!(RawResponse::read(read_to_end(&mut socket).await).body, "message");
        } else {
            // To the server, a full close looks the same as a half-close.
            drop(socket);
            sleep(Duration::from_millis(100)).await;
            handler.came.notify_one();
            sleep(Duration::from_millis(2_500)).await;
        }
        assert!(!handler.ended.load(Ordering::SeqCst), "the message came in time");
        assert_eq!(handler.taken.load(Ordering::SeqCst), is_there);
    }
}

#[tokio::test]
async fn a_reset_cancels_a_poll_immediately() {
    banyan_testkit::clock::use_stepped();
    let (handler, address) = waiting().await;
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(&wire("GET /m2m/x HTTP/1.1\nHost: h\nFrom: a")).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    socket.set_zero_linger().unwrap();
    drop(socket);
    sleep(Duration::from_millis(100)).await;
    // No poll is waiting any more, so the next poll gets the message.
    handler.came.notify_one();
    let mut next = TcpStream::connect(address).await.unwrap();
    next.write_all(&wire("GET /m2m/x HTTP/1.1\nHost: h\nFrom: a")).await.unwrap();
    assert_eq!(RawResponse::read(read_to_end(&mut next).await).body, "message");
}
