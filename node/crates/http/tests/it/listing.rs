//! Listings that are written page by page.

use crate::bench::{read_to_end, scl};
use banyan_codec::{Expect, Format, Limits, decode};
use banyan_http::{
    Binding, Config, Handler, Server, ServerConfig,
    handler::{Exchange, ListingError, Page, Pages},
    identity::OpenMode,
    serve,
};
use banyan_model::{
    Body, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Value,
    primitive::ListPlace, value::NamedReference,
};
use banyan_net::Peer;
use banyan_testkit::http::{Chunk, find, parse_chunk};
use futures_util::stream;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

const LIST: &str = "containerCollection";

/// A collection with this many pages.
#[derive(Clone)]
struct Long {
    pages: usize,
    entries: usize,
    /// The page at which the listing fails.
    broken_at: Option<usize>,
    pause: Duration,
    /// Number of pages that were requested.
    asked: Arc<AtomicUsize>,
}

impl Long {
    fn of(pages: usize, entries: usize) -> Long {
        Long { pages, entries, broken_at: None, pause: Duration::ZERO, asked: Arc::default() }
    }

    fn entries(&self, page: usize) -> Vec<NamedReference> {
        let name = |n| format!("c{page:05}-{n:05}");
        let entry = |n| NamedReference { id: name(n), uri: format!("/m2m/containers/{}", name(n)) };
        (0..self.entries).map(entry).collect()
    }

    fn all(&self) -> Vec<NamedReference> {
        (0..=self.pages).flat_map(|page| self.entries(page)).collect()
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }
}

impl Handler for Long {
    async fn handle(&self, _: RequestPrimitive) -> ResponsePrimitive {
        let mut whole = Representation::new(ResourceType::Containers);
        whole.set(LIST, Value::References(self.entries(0)));
        whole.set("subscriptionsReference", Value::Text("/m2m/containers/subscriptions".to_owned()));
        ResponsePrimitive {
            body: Body::Representation(whole),
            etag: Some("v7".to_owned()),
            next: Some(ListPlace { list: LIST.to_owned(), after: None }),
            ..ResponsePrimitive::status(StatusCode::Ok)
        }
    }

    async fn exchange(&self, request: RequestPrimitive, _: &Peer) -> Exchange {
        let response = self.handle(request.clone()).await;
        if request.target.name() == Some("endless") {
            return response.into();
        }
        let pages = stream::unfold((self.clone(), 1), |(long, page)| async move {
            if page > long.pages {
                return None;
            }
            long.asked.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(long.pause).await;
            let entries = match long.broken_at {
                Some(at) if at == page => Err(ListingError("the leader is gone".to_owned())),
                _ => Ok(Page { list: LIST.to_owned(), entries: long.entries(page) }),
            };
            Some((entries, (long, page + 1)))
        });
        Exchange { response, handed: None, rest: Some(Pages::new(pages)) }
    }
}

async fn start(long: &Long, config: ServerConfig) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let binding = Arc::new(Binding::new(Config::new(scl()), OpenMode { scl: scl() }, long.clone()));
    tokio::spawn(serve(listener, Server { config, ..Server::default() }, binding, std::future::pending()));
    address
}

/// Returns the head and the raw body, with its chunks.
async fn get(address: SocketAddr, target: &str, format: Format) -> (String, Vec<u8>) {
    let mut socket = begin(address, target, format).await;
    let response = read_to_end(&mut socket).await;
    let at = find(&response, b"\r\n\r\n").unwrap();
    (String::from_utf8_lossy(&response[..at]).to_ascii_lowercase(), response[at + 4..].to_vec())
}

async fn begin(address: SocketAddr, target: &str, format: Format) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    let accept = format.media_type();
    let head = format!(
        "GET /m2m/{target} HTTP/1.1\r\nHost: h\r\nFrom: /m2m\r\nAccept: {accept}\r\nConnection: close\r\n\r\n"
    );
    socket.write_all(head.as_bytes()).await.unwrap();
    socket
}

/// Joins the chunks; `None` if the last one is missing.
fn whole(mut chunks: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let Chunk { start, length, end } = parse_chunk(chunks).unwrap()?;
        if length == 0 {
            return Some(body);
        }
        body.extend_from_slice(&chunks[start..start + length]);
        chunks = &chunks[end..];
    }
}

#[tokio::test]
async fn a_long_listing_is_one_document_in_chunks() {
    let long = Long::of(50, 20);
    let address = start(&long, ServerConfig::default()).await;
    for format in [Format::Xml, Format::Json] {
        let (head, body) = get(address, "containers", format).await;
        let tag = format!("etag: {}", banyan_codec::entity_tag("v7", Some(format)));
        assert!(head.starts_with("http/1.1 200") && head.contains(&tag), "{head}");
        assert!(head.contains("transfer-encoding: chunked") && !head.contains("content-length"), "{head}");
        assert!(head.contains(&format!("content-type: {}", format.media_type())), "{head}");
        let body = whole(&body).expect("a whole body");
        let read = decode(format, &body, &Limits::default(), Expect::Any);
        let Body::Representation(read) = read else { panic!("{}", String::from_utf8_lossy(&body)) };
        assert_eq!(read.get(LIST), Some(&Value::References(long.all())));
        assert_eq!(read.text("subscriptionsReference"), Some("/m2m/containers/subscriptions"));
    }
}

#[tokio::test]
async fn an_aborted_listing_never_looks_complete() {
    let long = Long { broken_at: Some(3), ..Long::of(10, 20) };
    let address = start(&long, ServerConfig::default()).await;
    for format in [Format::Xml, Format::Json] {
        let (head, body) = get(address, "containers", format).await;
        assert!(head.starts_with("http/1.1 200"), "{head}");
        let text = String::from_utf8_lossy(&body).into_owned();
        assert!(text.contains("c00002-00019") && !text.contains("c00003-"), "{text}");
        assert_eq!(whole(&body), None, "the last chunk must not come");
        assert!(!text.contains("subscriptionsReference") && !text.contains("\r\n0\r\n"), "{text}");
    }
    // A handler that announces more pages and provides none causes an error.
    let (head, _) = get(address, "endless", Format::Xml).await;
    assert!(head.starts_with("http/1.1 500"), "{head}");
}

#[tokio::test]
async fn pages_are_fetched_on_demand_and_a_stalled_reader_is_disconnected() {
    banyan_testkit::clock::use_accelerated(4);
    // 1 GiB in pages of about 100 KB.
    let long = Long::of(10_000, 1_000);
    let config = ServerConfig { idle_timeout: Duration::from_millis(1_500), ..ServerConfig::default() };
    let address = start(&long, config).await;
    let mut socket = begin(address, "containers", Format::Xml).await;
    let mut some = vec![0; 1 << 20];
    socket.read_exact(&mut some).await.unwrap();
    let settled = async {
        let mut before = 0;
        while long.asked() == 0 || long.asked() != before {
            before = long.asked();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), settled)
        .await
        .expect("page requests stop when the reader stalls");
    // The content of the kernel's buffers, and one page.
    assert!(long.asked() < 200, "{} pages for a reader who stopped", long.asked());
    let broken = async {
        while socket.read(&mut some).await.is_ok_and(|length| length > 0) {
            // Drains the buffered data until the connection closes.
        }
    };
    // Longer than the idle timeout and the time for which a closing connection lingers.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let asked = long.asked();
    tokio::time::timeout(Duration::from_secs(20), broken).await.expect("the connection was closed");
    assert_eq!(long.asked(), asked, "no page is fetched for a closed connection");
}

#[tokio::test]
async fn a_listing_that_takes_longer_than_a_connection_may_idle_is_not_cut_off() {
    banyan_testkit::clock::use_stepped();
    let long = Long { pause: Duration::from_millis(150), ..Long::of(10, 20) };
    let config = ServerConfig { idle_timeout: Duration::from_millis(500), ..ServerConfig::default() };
    let address = start(&long, config).await;
    let (_, body) = get(address, "containers", Format::Json).await;
    assert!(whole(&body).is_some());
    assert_eq!(long.asked(), 10);
}
