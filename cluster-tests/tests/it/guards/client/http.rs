//! HTTP requests with the credential of an endpoint, over any transport.

use cluster_tests::http::Connection;
use cluster_tests::sse::EventStream;

use super::transport::Stream;
use super::{Endpoint, Failure, Reason, onem2m};
use crate::guards::columns::AccessMethod;

const ALLOW_ORIGIN: &str = "access-control-allow-origin";

/// A persistent connection that is reopened if the server closed it after a response.
pub(super) struct Http {
    pub(super) endpoint: Endpoint,
    connection: Option<Connection<Box<dyn Stream>>>,
}

#[derive(Clone)]
pub(super) struct Request {
    pub(super) method: &'static str,
    pub(super) path: String,
    /// Complete header lines.
    pub(super) headers: String,
    pub(super) body: Vec<u8>,
}

impl Request {
    pub(super) fn get(path: String) -> Request {
        Request {
            method: "GET",
            path,
            headers: "Accept: application/json, */*\r\n".to_owned(),
            body: Vec::new(),
        }
    }

    pub(super) fn post(path: String, media_type: &str, body: impl Into<Vec<u8>>) -> Request {
        let headers = format!("Content-Type: {media_type}\r\nAccept: application/json, */*\r\n");
        Request { method: "POST", path, headers, body: body.into() }
    }
}

/// A response with a 2xx status.
pub(super) struct Response {
    pub(super) body: Vec<u8>,
    pub(super) cookie: Option<String>,
    pub(super) is_readable_by_page: bool,
}

impl Http {
    pub(super) fn new(endpoint: Endpoint) -> Http {
        Http { endpoint, connection: None }
    }

    pub(super) async fn send(&mut self, request: &Request) -> Result<Response, Failure> {
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => Connection::over(self.open().await?),
        };
        let response = connection.send(&self.encode(request), false).await?;
        let onem2m_code = response.header("x-m2m-rsc").and_then(|code| code.parse().ok());
        let result = match response.status {
            200..300 => Ok(Response {
                body: response.body.to_vec(),
                cookie: response.header("set-cookie").map(str::to_owned),
                is_readable_by_page: response.header(ALLOW_ORIGIN).is_some(),
            }),
            status => Err(onem2m::refine(Failure::of_status(status, response.body), onem2m_code)),
        };
        self.connection = Some(connection);
        result
    }

    /// Opens an event stream on a new connection. The flag is true if a page from the request's Origin may read the
    /// stream.
    pub(super) async fn events(&self, path: String) -> Result<(EventStream<Box<dyn Stream>>, bool), Failure> {
        let request = Request { headers: "Accept: text/event-stream\r\n".to_owned(), ..Request::get(path) };
        let events = EventStream::open(self.open().await?, &self.encode(&request)).await?;
        if events.status != 200 {
            return Err(Failure::of_status(events.status, b""));
        }
        let is_readable_by_page = events.head.to_lowercase().contains(ALLOW_ORIGIN);
        Ok((events, is_readable_by_page))
    }

    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Waits until the server closes the idle connection.
    pub(super) async fn closed(&mut self) -> Failure {
        let connection = self.connection.as_mut().expect("a request has opened the connection");
        match connection.send(b"", false).await {
            Ok(response) => Failure::new(Reason::Malformed, format!("{} without a request", response.status)),
            Err(error) => error.into(),
        }
    }

    /// Opens a connection. On mId, also establishes the service connection.
    async fn open(&self) -> Result<Box<dyn Stream>, Failure> {
        let column = self.endpoint.column;
        let mut stream = self.endpoint.open_stream().await?;
        if column.authenticates_in_handshake() && column.way != AccessMethod::Bootstrap {
            let request = self.encode(&Request::post("/m2m/connection".to_owned(), "application/json", ""));
            let mut connection = Connection::over(&mut stream);
            let response = connection.send(&request, false).await?;
            if response.status != 200 {
                return Err(Failure::of_status(response.status, response.body));
            }
        }
        Ok(stream)
    }

    fn encode(&self, Request { method, path, headers, body }: &Request) -> Vec<u8> {
        let endpoint = &self.endpoint;
        let mut head = format!("{method} {path} HTTP/1.1\r\n{}{headers}", endpoint.page_headers());
        match &endpoint.login {
            // OMA DM authenticates in the body, and a TR-069 session uses a cookie after the first request.
            _ if endpoint.column.way == AccessMethod::OmaDm || headers.contains("Cookie: ") => {}
            login => head += &login.header(),
        }
        if endpoint.column.is_onem2m() {
            head += &format!("X-M2M-Origin: {}\r\nX-M2M-RI: 1\r\nX-M2M-RVI: 3\r\n", endpoint.originator());
        }
        head += &format!("Content-Length: {}\r\n", body.len());
        // Like curl, send `Expect: 100-continue` for a large body, because the server rejects it early and closes the
        // connection.
        if body.len() > 1 << 20 && !endpoint.column.is_managed_device() {
            return (head + "Expect: 100-continue\r\n\r\n").into_bytes();
        }
        head += "\r\n";
        [head.as_bytes(), body].concat()
    }
}
