//! A file server for devices, which serves firmware, counts downloads, and stores uploads.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;

use crate::fake::Server;

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<String, Bytes>,
    /// Number of successful downloads by path.
    fetch_counts: BTreeMap<String, usize>,
    /// The only accepted Authorization header; `None`: no authentication.
    login: Option<String>,
}

/// The server; it stops when this value is dropped.
#[derive(Debug)]
pub struct FileServer {
    server: Server,
    state: Arc<Mutex<State>>,
}

impl FileServer {
    /// Listens on a free port of the loopback interface.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn start() -> FileServer {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let server = Server::start(move |request| answer(request, Arc::clone(&shared))).await;
        FileServer { server, state }
    }

    /// Rejects subsequent requests that lack this user and password.
    pub fn protect(&self, user: &str, password: &str) {
        let login = BASE64_STANDARD.encode(format!("{user}:{password}"));
        self.state.lock().login = Some(format!("Basic {login}"));
    }

    /// Returns the URL of a path.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.server.authority)
    }

    /// Adds or replaces a file. The first line of a firmware is its version.
    pub fn put(&self, path: &str, content: &str) {
        self.state.lock().files.insert(path.to_owned(), content.to_owned().into());
    }

    /// Returns a file, which may be an uploaded one.
    pub fn file(&self, path: &str) -> Option<Bytes> {
        self.state.lock().files.get(path).cloned()
    }

    /// Returns how often a file was fetched.
    pub fn fetch_count(&self, path: &str) -> usize {
        self.state.lock().fetch_counts.get(path).copied().unwrap_or_default()
    }
}

async fn answer(request: Request<Incoming>, state: Arc<Mutex<State>>) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await else { return response(StatusCode::BAD_REQUEST, Bytes::new()) };
    let path = head.uri.path().to_owned();
    let login = head.headers.get(header::AUTHORIZATION).and_then(|login| login.to_str().ok());
    let mut state = state.lock();
    if state.login.is_some() && state.login.as_deref() != login {
        return response(StatusCode::UNAUTHORIZED, Bytes::new());
    }
    match head.method {
        Method::GET => match state.files.get(&path).cloned() {
            Some(file) => {
                *state.fetch_counts.entry(path).or_default() += 1;
                response(StatusCode::OK, file)
            }
            None => response(StatusCode::NOT_FOUND, Bytes::new()),
        },
        Method::PUT => {
            state.files.insert(path, body.to_bytes());
            response(StatusCode::CREATED, Bytes::new())
        }
        _ => response(StatusCode::METHOD_NOT_ALLOWED, Bytes::new()),
    }
}

fn response(status: StatusCode, body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response
}
