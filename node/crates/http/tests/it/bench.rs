//! A server with a fake tree behind it, and `check`, which hides the HTTP details from the tests.

use banyan_codec::readings::stored;
use banyan_http::{
    Binding, Config, Handler, Server,
    handler::{
        LineStream, Lines, ListingError, LiveSelection, LiveStream, NextLines, SelectedLines, Selection,
    },
    identity::{Identity, OpenMode},
    serve,
};
use banyan_model::{
    Body, Content, Method, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, Scl,
    StatusCode, Timestamp, Value, readings::MeasuredSpan, value::ContentForm,
};
use banyan_testkit::http::{headers, status_of};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, oneshot},
    task::JoinHandle,
};

/// The SCL of the tests; every authority refers to it.
pub(crate) fn scl() -> Scl {
    Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: banyan_model::Timestamp(0),
    }
}

/// A tree that responds according to the last segment of the target and records the requests.
#[derive(Clone, Default)]
pub(crate) struct Fake {
    pub(crate) seen: Arc<Mutex<Vec<RequestPrimitive>>>,
    /// Requests for `slow` wait until a permit is added.
    pub(crate) gate: Arc<Gate>,
    /// Has one extra reference for each open live stream.
    pub(crate) open_streams: Arc<()>,
}

pub(crate) struct Gate(pub(crate) Semaphore);

impl Default for Gate {
    fn default() -> Gate {
        Gate(Semaphore::new(0))
    }
}

impl Handler for Fake {
    async fn handle(&self, request: RequestPrimitive) -> ResponsePrimitive {
        self.seen.lock().unwrap().push(request.clone());
        let name = request.target.name().unwrap_or_default();
        if name == "slow" {
            self.gate.0.acquire().await.unwrap().forget();
        }
        if let Body::Malformed(refusal) = request.body {
            return refusal.into();
        }
        if let Err(refusal) = request.filter {
            return refusal.into();
        }
        let status = ResponsePrimitive::status;
        match (name, request.method) {
            ("denied", _) => status(StatusCode::PermissionDenied),
            ("forbidden", _) => status(StatusCode::Forbidden),
            ("hidden", _) => banyan_model::Refusal::not_found().into(),
            ("conflict", _) => {
                ResponsePrimitive { info: "name: taken".to_owned(), ..status(StatusCode::Conflict) }
            }
            ("busy", _) => {
                ResponsePrimitive { retry_after_ms: Some(1_500), ..status(StatusCode::ServiceUnavailable) }
            }
            ("wrong", _) => ResponsePrimitive {
                allow: vec![Method::Retrieve, Method::Create, Method::Execute, Method::Delete],
                ..status(StatusCode::MethodNotAllowed)
            },
            ("later", _) => status(StatusCode::Accepted),
            ("same", _) => {
                ResponsePrimitive { etag: Some("v7".to_owned()), ..status(StatusCode::NotModified) }
            }
            ("changed", _) => status(StatusCode::PreconditionFailed),
            ("odd", _) => ResponsePrimitive { etag: Some("a\nb".to_owned()), ..status(StatusCode::Ok) },
            ("content", _) => ResponsePrimitive {
                body: Body::Raw {
                    content_type: "image/png".to_owned(),
                    bytes: Bytes::from_static(b"\x89PNG"),
                },
                ..status(StatusCode::Ok)
            },
            ("textContent", _) => ResponsePrimitive {
                body: Body::Raw {
                    content_type: "text/plain\r\nX: y".to_owned(),
                    bytes: Bytes::from_static(b"hi"),
                },
                ..status(StatusCode::Ok)
            },
            ("expirationTime", Method::Retrieve) => ResponsePrimitive {
                body: Body::Attribute {
                    name: "expirationTime".to_owned(),
                    value: Value::Datetime(Timestamp(1_370_001_720_000)),
                },
                ..status(StatusCode::Ok)
            },
            ("readings", Method::Create) => ResponsePrimitive {
                resource_uri: Some("/m2m/containers/c/contentInstances/ci-1".to_owned()),
                body: Body::Representation(instance()),
                ..status(StatusCode::Created)
            },
            (_, Method::Create) => ResponsePrimitive {
                resource_uri: Some(format!("/m2m{}/new%20one", request.target)),
                body: Body::Representation(application()),
                ..status(StatusCode::Created)
            },
            (_, Method::Retrieve) => ResponsePrimitive {
                body: Body::Representation(application()),
                etag: Some("v7".to_owned()),
                last_modified: Some(Timestamp(1_370_001_720_123)),
                ..status(StatusCode::Ok)
            },
            _ => status(StatusCode::Ok),
        }
    }

    async fn readings(
        &self,
        request: RequestPrimitive,
        selection: Selection,
    ) -> Result<SelectedLines, ResponsePrimitive> {
        let container = request.target.segments()[1].clone();
        self.seen.lock().unwrap().push(request.clone());
        if let Err(refusal) = request.filter {
            return Err(refusal.into());
        }
        let content = br#"[{"time":"2026-12-23T12:00:00Z","name":"power","value":21.50,"unit":"kW"}]"#;
        let part = || {
            let moment = MeasuredSpan::at(Timestamp(1_798_027_200_000));
            stored(Some("application/json"), content, moment.first, Some(moment))
        };
        let rest = match &*container {
            "long" => vec![Ok(Lines::Readings(Vec::new())), Ok(Lines::Readings(part()))],
            "broken" => vec![Err(ListingError("the leader is gone".to_owned()))],
            _ => Vec::new(),
        };
        let later = async |part| {
            tokio::time::sleep(Duration::from_millis(50)).await;
            part
        };
        let next = selection.limit.map(|_| NextLines {
            since: Some(Timestamp(1_798_028_100_000)),
            until: selection.until,
            newest: selection.newest,
            skip: 2,
        });
        let rest = (!rest.is_empty()).then(|| LineStream::new(stream::iter(rest).then(later)));
        Ok(SelectedLines { first: vec![Lines::Readings(part())], rest, next })
    }

    async fn watch(
        &self,
        request: RequestPrimitive,
        selection: LiveSelection,
    ) -> Result<LiveStream, ResponsePrimitive> {
        crate::live::watch(self, &request, &selection).await
    }
}

pub(crate) fn instance() -> Representation {
    let mut instance = Representation::new(ResourceType::ContentInstance);
    instance.set("creationTime", Value::Datetime(Timestamp(1_370_001_720_000)));
    instance
}

fn application() -> Representation {
    let mut application = Representation::new(ResourceType::Application);
    application.set("appId", Value::Text("meterReader".to_owned()));
    application.set("expirationTime", Value::Datetime(Timestamp(1_370_001_720_000)));
    application
}

/// A running server, which stops on request or with the test's runtime.
pub(crate) struct Bench {
    pub(crate) address: SocketAddr,
    pub(crate) fake: Fake,
    pub(crate) stop: Option<oneshot::Sender<()>>,
    pub(crate) served: JoinHandle<()>,
}

impl Bench {
    pub(crate) async fn open() -> Bench {
        Bench::start(Server::default(), Config::new(scl()), OpenMode { scl: scl() }).await
    }

    pub(crate) async fn start<I: Identity>(server: Server, config: Config, identity: I) -> Bench {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let fake = Fake::default();
        let binding = Arc::new(Binding::new(config, identity, fake.clone()));
        let (stop, stopped) = oneshot::channel::<()>();
        let served = tokio::spawn(serve(listener, server, binding, async move {
            let _ = stopped.await;
        }));
        Bench { address, fake, stop: Some(stop), served }
    }

    /// Sends `request` (lines; a body follows an empty line and gets its Content-Length) and compares the response with
    /// `expected`, line by line:
    /// - `200` the status,
    /// - `name: value` a header of the response, `!name` one that must be absent,
    /// - `| text` text that the body contains; `|` alone: the body is empty,
    /// - `> text` the primitive that the tree received (see `summary`); `>` alone: none.
    pub(crate) async fn check(&self, request: &str, expected: &str) {
        self.fake.seen.lock().unwrap().clear();
        let response = RawResponse::read(self.raw(&wire(request)).await);
        let seen = self.fake.seen.lock().unwrap().first().map(summary).unwrap_or_default();
        let about =
            format!("request:\n{request}\nexpected:\n{expected}\nanswer:\n{response:?}\nseen: {seen}");
        let mut lines = expected.lines().map(str::trim);
        assert_eq!(response.status.to_string(), lines.next().unwrap(), "status; {about}");
        for line in lines {
            if let Some(text) = line.strip_prefix('|') {
                let text = text.trim();
                let fits =
                    if text.is_empty() { response.body.is_empty() } else { response.body.contains(text) };
                assert!(fits, "body, {line}; {about}");
            } else if let Some(text) = line.strip_prefix('>') {
                assert_eq!(seen, text.trim(), "primitive; {about}");
            } else if let Some(name) = line.strip_prefix('!') {
                assert_eq!(response.header(name), None, "header {name}; {about}");
            } else {
                let (name, value) = line.split_once(": ").unwrap();
                assert_eq!(response.header(name).as_deref(), Some(value), "header {name}; {about}");
            }
        }
    }

    /// Sends bytes and reads until the server closes.
    pub(crate) async fn raw(&self, bytes: &[u8]) -> Vec<u8> {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        socket.write_all(bytes).await.unwrap();
        read_to_end(&mut socket).await
    }
}

pub(crate) async fn read_to_end(socket: &mut (impl AsyncReadExt + Unpin)) -> Vec<u8> {
    let mut response = Vec::new();
    // A reset after the response also counts as EOF: the server did not read the whole body.
    let read = tokio::time::timeout(Duration::from_secs(20), socket.read_to_end(&mut response)).await;
    assert!(read.is_ok(), "the server did not close: {}", String::from_utf8_lossy(&response));
    response
}

/// Adds `Connection: close` and, with a body, `Content-Length`.
pub(crate) fn wire(request: &str) -> Vec<u8> {
    let (head, body) = request.split_once("\n\n").unwrap_or((request, ""));
    let mut lines: Vec<String> = head.lines().map(|line| line.trim().to_owned()).collect();
    lines.push("Connection: close".to_owned());
    if !body.is_empty() {
        lines.push(format!("Content-Length: {}", body.len()));
    }
    format!("{}\r\n\r\n{body}", lines.join("\r\n")).into_bytes()
}

#[derive(Debug)]
pub(crate) struct RawResponse {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

impl RawResponse {
    pub(crate) fn read(bytes: Vec<u8>) -> RawResponse {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        RawResponse { status: status_of(head), head: head.to_owned(), body: body.to_owned() }
    }

    pub(crate) fn header(&self, name: &str) -> Option<String> {
        headers(self.head.as_bytes()).find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, v)| v.to_owned())
    }
}

/// `Create /applications by /m2m/applications/a: application appId=a [json]`
fn summary(request: &RequestPrimitive) -> String {
    let body = match &request.body {
        Body::None => "no body".to_owned(),
        Body::Representation(representation) => {
            let shown =
                representation.attributes.iter().map(|(name, value)| format!(" {name}={}", show(value)));
            format!("{}{}", representation.resource_type.name(), shown.collect::<String>())
        }
        Body::Attribute { name, value } => format!("attribute {name}={}", show(value)),
        Body::Message(message) => format!("message {}", message.name),
        Body::Raw { content_type, bytes } => format!("raw {content_type} {}", String::from_utf8_lossy(bytes)),
        Body::Readings(page) => format!("readings of {} instances", page.instances.len()),
        Body::Malformed(refusal) => format!("malformed {:?}", refusal.status),
    };
    let target = &request.target;
    let line = format!("{:?} {target} by {}: {body}", request.method, request.requesting_entity.0);
    line.trim_end().to_owned()
}

fn show(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Datetime(at) => at.to_string(),
        Value::Long(number) => number.to_string(),
        Value::List(items) => items.join(","),
        Value::Content(Content { content_type, bytes, form }) => {
            let form = if *form == ContentForm::Text { "text" } else { "binary" };
            let text = String::from_utf8_lossy(bytes);
            format!("{form}/{}/{text}", content_type.as_deref().unwrap_or("-"))
        }
        other => format!("{other:?}"),
    }
}
