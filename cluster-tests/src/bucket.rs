//! An in-memory object store with one bucket. It supports the part of S3 that backups need, and checks every signature
//! (AWS Signature Version 4) and the digest of every body.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aws_lc_rs::{digest, hmac};
use banyan_program::clock;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;

use crate::fake::Server;

/// Credentials for the bucket.
const ACCESS_KEY: &str = "backup";
const SECRET: &str = "not/known+elsewhere";
const REGION: &str = "eu-test-1";
/// Name of the bucket.
pub const BUCKET: &str = "backups";

#[derive(Debug, Default)]
struct State {
    objects: Mutex<BTreeMap<String, Bytes>>,
    /// Uploads that are neither completed nor aborted, with their parts.
    uploads: Mutex<BTreeMap<String, BTreeMap<u32, Bytes>>>,
    requests: AtomicUsize,
    /// Number of parts after which further parts are rejected; 0: no limit.
    parts_max: AtomicUsize,
    parts: AtomicUsize,
}

/// The store; it stops when this value is dropped.
#[derive(Debug)]
pub struct Bucket {
    server: Server,
    state: Arc<State>,
}

impl Bucket {
    /// Listens on a free port of the loopback interface.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn start() -> Bucket {
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        let server = Server::start(move |request| answer(request, Arc::clone(&shared))).await;
        Bucket { server, state }
    }

    /// Returns the environment variables that a process needs to use the bucket.
    pub fn environment(&self) -> [(&'static str, String); 5] {
        [
            ("AWS_ENDPOINT_URL", format!("http://{}", self.server.authority)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }

    /// Returns the names of the objects.
    pub fn names(&self) -> Vec<String> {
        self.state.objects.lock().keys().cloned().collect()
    }

    /// Corrupts one byte in the middle of an object.
    ///
    /// # Panics
    /// There is no such object.
    pub fn damage(&self, name: &str) {
        let mut objects = self.state.objects.lock();
        let object = objects.get_mut(name).expect("an object of this name");
        let mut bytes = object.to_vec();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        *object = bytes.into();
    }

    /// Rejects all parts after the next `count`; 0: no limit.
    pub fn limit_parts(&self, count: usize) {
        self.state.parts.store(0, Ordering::Relaxed);
        self.state.parts_max.store(count, Ordering::Relaxed);
    }

    /// Returns the number of uploads that are neither completed nor aborted.
    pub fn open_uploads(&self) -> usize {
        self.state.uploads.lock().len()
    }

    /// Returns the number of requests received.
    pub fn requests(&self) -> usize {
        self.state.requests.load(Ordering::Relaxed)
    }
}

async fn answer(request: Request<Incoming>, state: Arc<State>) -> Response<Full<Bytes>> {
    state.requests.fetch_add(1, Ordering::Relaxed);
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await.map(|body| body.to_bytes()) else {
        return error(StatusCode::BAD_REQUEST, "IncompleteBody");
    };
    let query = head.uri.query().unwrap_or_default();
    if !is_signed(&head.method, head.uri.path(), query, &head.headers, &body) {
        return error(StatusCode::FORBIDDEN, "SignatureDoesNotMatch");
    }
    if let Some((_, prefix)) = query.split_once("list-type=2&prefix=") {
        let prefix = prefix.replace("%2F", "/");
        let objects = state.objects.lock();
        let listed = objects.iter().filter(|(name, _)| name.starts_with(&prefix)).map(|(name, object)| {
            let modified = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            format!("<Contents><Key>{name}</Key><Size>{}</Size>{modified}</Contents>", object.len())
        });
        return ok_response(&format!("<ListBucketResult>{}</ListBucketResult>", listed.collect::<String>()));
    }
    let Some(name) = head.uri.path().strip_prefix(&format!("/{BUCKET}/")).map(str::to_owned) else {
        return error(StatusCode::NOT_FOUND, "NoSuchBucket");
    };
    let parameters: BTreeMap<&str, &str> =
        query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect();
    match (&head.method, parameters.get("uploadId"), parameters.get("partNumber")) {
        (&Method::GET | &Method::HEAD, None, None) => {
            let object = state.objects.lock().get(&name).cloned();
            match object {
                Some(object) => object_response(&head.method, &head.headers, object),
                None => error(StatusCode::NOT_FOUND, "NoSuchKey"),
            }
        }
        (&Method::PUT, None, None) => {
            state.objects.lock().insert(name, body);
            ok_response("")
        }
        (&Method::POST, None, None) if parameters.contains_key("uploads") => {
            let id = format!("upload-{}", state.requests.load(Ordering::Relaxed));
            state.uploads.lock().insert(id.clone(), BTreeMap::new());
            ok_response(&format!(
                "<InitiateMultipartUploadResult><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
            ))
        }
        (&Method::PUT, Some(id), Some(number)) => {
            let count = state.parts.fetch_add(1, Ordering::Relaxed);
            let max = state.parts_max.load(Ordering::Relaxed);
            if max > 0 && count >= max {
                return error(StatusCode::FORBIDDEN, "AccessDenied");
            }
            match (state.uploads.lock().get_mut(*id), number.parse()) {
                (Some(parts), Ok(number)) => {
                    parts.insert(number, body);
                    ok_response("")
                }
                _ => error(StatusCode::NOT_FOUND, "NoSuchUpload"),
            }
        }
        (&Method::POST, Some(id), None) => match state.uploads.lock().remove(*id) {
            Some(parts) => {
                let whole: Vec<u8> = parts.into_values().flatten().collect();
                state.objects.lock().insert(name, whole.into());
                ok_response(
                    "<CompleteMultipartUploadResult><ETag>\"e\"</ETag></CompleteMultipartUploadResult>",
                )
            }
            None => error(StatusCode::NOT_FOUND, "NoSuchUpload"),
        },
        (&Method::DELETE, Some(id), None) => match state.uploads.lock().remove(*id) {
            Some(_) => response(StatusCode::NO_CONTENT, Bytes::new()),
            None => error(StatusCode::NOT_FOUND, "NoSuchUpload"),
        },
        _ => error(StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
    }
}

fn response(status: StatusCode, body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response
}

fn error(status: StatusCode, code: &str) -> Response<Full<Bytes>> {
    response(status, format!("<Error><Code>{code}</Code></Error>").into())
}

fn ok_response(body: &str) -> Response<Full<Bytes>> {
    let mut response = response(StatusCode::OK, body.to_owned().into());
    response.headers_mut().insert("etag", http::HeaderValue::from_static("\"e\""));
    response
}

fn object_response(method: &Method, headers: &HeaderMap, object: Bytes) -> Response<Full<Bytes>> {
    let size = object.len();
    let range = headers.get("range").and_then(|range| range.to_str().ok()?.strip_prefix("bytes="));
    let range = range.and_then(|range| range.split_once('-'));
    let range =
        range.and_then(|(from, last)| Some((from.parse::<usize>().ok()?, last.parse::<usize>().ok()?)));
    let object = range.map_or(object.clone(), |(from, last)| object.slice(from..size.min(last + 1)));
    let length = object.len();
    let mut response = ok_response("");
    if let Some((from, _)) = range {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        let content_range = format!("bytes {from}-{}/{size}", from + length - 1);
        response.headers_mut().insert("content-range", content_range.parse().expect("visible ASCII"));
    }
    *response.body_mut() = Full::new(if method == Method::HEAD { Bytes::new() } else { object });
    let modified = "Thu, 01 Jan 2026 00:00:00 GMT";
    response.headers_mut().insert("last-modified", http::HeaderValue::from_static(modified));
    response.headers_mut().insert("content-length", length.into());
    response
}

/// Returns true if the request has a valid and recent signature.
fn is_signed(method: &Method, path: &str, query: &str, headers: &HeaderMap, body: &[u8]) -> bool {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let Some(authorization) = header("authorization").strip_prefix("AWS4-HMAC-SHA256 ") else { return false };
    let fields: BTreeMap<&str, &str> =
        authorization.split(',').filter_map(|field| field.trim().split_once('=')).collect();
    let field = |name: &str| fields.get(name).copied().unwrap_or_default();
    let at = header("x-amz-date");
    let Some(day) = at.get(..8) else { return false };
    let scope = format!("{day}/{REGION}/s3/aws4_request");
    let digest = header("x-amz-content-sha256");
    if field("Credential") != format!("{ACCESS_KEY}/{scope}")
        || (digest != "UNSIGNED-PAYLOAD"
            && digest != HEXLOWER.encode(digest::digest(&digest::SHA256, body).as_ref()))
    {
        return false;
    }
    let mut pairs: Vec<String> = query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| if pair.contains('=') { pair.to_owned() } else { format!("{pair}=") })
        .collect();
    pairs.sort_unstable();
    let names = field("SignedHeaders");
    let signed_headers: String =
        names.split(';').map(|name| format!("{name}:{}\n", header(name).trim())).collect();
    let canonical = format!("{method}\n{path}\n{}\n{signed_headers}\n{names}\n{digest}", pairs.join("&"));
    let canonical = HEXLOWER.encode(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
    let text = format!("AWS4-HMAC-SHA256\n{at}\n{scope}\n{canonical}");
    let key = [day, REGION, "s3", "aws4_request"]
        .iter()
        .fold(format!("AWS4{SECRET}").into_bytes(), |key, part| sign(&key, part));
    let is_fresh = is_of_today(day);
    is_fresh
        && names.split(';').any(|name| name == "host")
        && HEXLOWER.encode(&sign(&key, &text)) == field("Signature")
}

/// Returns true for today or yesterday, because a test may run at midnight.
fn is_of_today(day: &str) -> bool {
    let now = clock::since_1970().as_secs();
    [now, now.saturating_sub(86_400)].iter().any(|at| {
        let at = banyan_model::Timestamp(i64::try_from(at * 1_000).unwrap_or_default()).to_string();
        at.get(..10).is_some_and(|date| date.replace('-', "") == day)
    })
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}
