//! A black-box ETSI M2M application or SCL, which sends primitives as HTTP requests (docs/standard/bindings.md) over
//! one persistent connection.

use std::time::Duration;

use crate::http::{Answer, Connection, Error};

/// A complete response, copied out of the connection.
#[derive(Clone, Debug)]
pub struct Reply {
    /// HTTP status.
    pub status: u16,
    /// All headers in their original order.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl Reply {
    /// Returns the first header with this name, ignoring case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    /// Returns the body as text.
    ///
    /// # Panics
    /// The body is not UTF-8, which every representation must be.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("a representation is UTF-8")
    }

    /// Returns the body as JSON.
    ///
    /// # Panics
    /// The body is not JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    /// Asserts the status, and returns the response.
    #[track_caller]
    pub fn expect(self, status: u16) -> Reply {
        assert_eq!(self.status, status, "{}", String::from_utf8_lossy(&self.body));
        self
    }
}

impl From<Answer<'_>> for Reply {
    fn from(response: Answer<'_>) -> Reply {
        Reply {
            status: response.status,
            headers: response.headers().map(|(n, v)| (n.to_owned(), v.to_owned())).collect(),
            body: response.body.to_vec(),
        }
    }
}

/// A device, which sends its requests to one of its edges at a time; see `switch_edge`.
#[derive(Debug)]
pub struct Device {
    edges: Vec<String>,
    current: usize,
    from: String,
    connection: Option<Connection>,
    timeout: Duration,
}

impl Device {
    /// Creates a device that identifies itself as `from` (a path or URI of this SCL) and may use any of `edges`
    /// (address and port).
    ///
    /// # Panics
    /// `edges` is empty.
    pub fn new(edges: impl IntoIterator<Item = impl Into<String>>, from: &str) -> Device {
        let edges: Vec<String> = edges.into_iter().map(Into::into).collect();
        assert!(!edges.is_empty(), "a device needs an edge");
        Device {
            edges,
            current: 0,
            from: from.to_owned(),
            connection: None,
            timeout: Duration::from_secs(30),
        }
    }

    /// Sets the response timeout. Default 30 s, longer than any deadline of the edge, so that a missing response means
    /// that the product hangs.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Device {
        self.timeout = timeout;
        self
    }

    /// Returns the identity that the device claims.
    pub fn from(&self) -> &str {
        &self.from
    }

    /// Switches to the next edge.
    pub fn switch_edge(&mut self) {
        self.current = (self.current + 1) % self.edges.len();
        self.connection = None;
    }

    /// CREATE: posts an XML representation.
    ///
    /// # Errors
    /// No response; the request may have been executed.
    pub async fn create(&mut self, path: &str, xml: &str) -> Result<Reply, Error> {
        self.request("POST", path, &[("content-type", "application/xml")], xml.as_bytes()).await
    }

    /// RETRIEVE as XML.
    ///
    /// # Errors
    /// No response.
    pub async fn retrieve(&mut self, path: &str) -> Result<Reply, Error> {
        self.request("GET", path, &[("accept", "application/xml")], b"").await
    }

    /// UPDATE with an XML representation.
    ///
    /// # Errors
    /// No response; the request may have been executed.
    pub async fn update(&mut self, path: &str, xml: &str) -> Result<Reply, Error> {
        self.request("PUT", path, &[("content-type", "application/xml")], xml.as_bytes()).await
    }

    /// DELETE.
    ///
    /// # Errors
    /// No response; the request may have been executed.
    pub async fn delete(&mut self, path: &str) -> Result<Reply, Error> {
        self.request("DELETE", path, &[], b"").await
    }

    /// Sends any request. Adds `From` unless `headers` have it, and always `Content-Length`.
    ///
    /// # Errors
    /// No response; the request may have been executed, unless the error is [`Error::Connect`].
    pub async fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Reply, Error> {
        let edge = self.edges[self.current].clone();
        let mut head = format!("{method} {path} HTTP/1.1\r\nhost: {edge}\r\n");
        if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("from")) && !self.from.is_empty() {
            head.push_str(&format!("from: {}\r\n", self.from));
        }
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        if !body.is_empty() || matches!(method, "POST" | "PUT") {
            head.push_str(&format!("content-length: {}\r\n", body.len()));
        }
        head.push_str("\r\n");
        let request = [head.as_bytes(), body].concat();
        self.raw(&request, method == "HEAD").await
    }

    /// Sends these bytes as a request, even if they are malformed.
    ///
    /// # Errors
    /// No response.
    pub async fn raw(&mut self, request: &[u8], no_body: bool) -> Result<Reply, Error> {
        let mut connection = match self.connection.take() {
            Some(connection) if connection.is_reusable() => connection,
            _ => Connection::open(&self.edges[self.current], Duration::from_secs(2)).await?,
        };
        let reply = {
            let response = tokio::time::timeout(self.timeout, connection.send(request, no_body))
                .await
                .map_err(|_| Error::TimedOut(self.timeout))??;
            Reply::from(response)
        };
        self.connection = Some(connection);
        Ok(reply)
    }
}
