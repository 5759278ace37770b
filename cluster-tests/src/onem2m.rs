//! A oneM2M application over HTTP, which shares no code with the product.

use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::http::{Connection, Error};

/// Connect timeout.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// A response.
#[derive(Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The response status code; 0 if there is none.
    pub code: u16,
    /// The headers, their names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body as text.
    pub text: String,
}

impl Response {
    /// Returns the body; null if it is not valid JSON.
    pub fn content(&self) -> Json {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    /// Returns the body of a response that must have this code.
    ///
    /// # Panics
    /// The response has a different code.
    #[track_caller]
    pub fn expect(self, code: u16) -> Json {
        assert_eq!(self.code, code, "{}", self.text);
        self.content()
    }
}

/// A release 3 client with one connection to an edge.
pub struct Application {
    edge: String,
    headers: String,
    connection: Option<Connection>,
}

impl Application {
    /// Creates a client with this origin.
    pub fn new(edge: &str, origin: &str) -> Application {
        Application::with_headers(edge, format!("X-M2M-Origin: {origin}\r\nX-M2M-RI: 1\r\nX-M2M-RVI: 3\r\n"))
    }

    /// Creates a client that sends only these header lines with each request.
    pub fn with_headers(edge: &str, headers: String) -> Application {
        Application { edge: edge.to_owned(), headers, connection: None }
    }

    /// Creates a resource of the type with this number.
    ///
    /// # Errors
    /// No response.
    pub async fn create(&mut self, parent: &str, number: u32, resource: &Json) -> Result<Response, Error> {
        self.send(
            "POST",
            parent,
            &format!("Content-Type: application/json;ty={number}\r\n"),
            &resource.to_string(),
        )
        .await
    }

    /// Reads a resource.
    ///
    /// # Errors
    /// No response.
    pub async fn retrieve(&mut self, address: &str) -> Result<Response, Error> {
        self.send("GET", address, "", "").await
    }

    /// Polls a pollingChannel, responds to the request that it returns, and returns that request.
    ///
    /// # Panics
    /// The poll or the response fails.
    pub async fn respond_to_next(&mut self, channel: &str, code: u16, content: &Json) -> Json {
        let uri = format!("{channel}/pcu");
        let request = self.retrieve(&uri).await.expect("a response").expect(2000)["m2m:rqp"].take();
        let response = json!({ "m2m:rsp": { "rsc": code, "rqi": request["rqi"], "pc": content } });
        self.send("POST", &uri, "", &response.to_string()).await.expect("a response").expect(2000);
        request
    }

    /// Sends a request with additional header lines. `address` has no leading slash.
    ///
    /// # Errors
    /// No response.
    pub async fn send(
        &mut self,
        method: &str,
        address: &str,
        headers: &str,
        body: &str,
    ) -> Result<Response, Error> {
        let Application { edge, headers: own, .. } = self;
        let length = body.len();
        let request = format!(
            "{method} /{address} HTTP/1.1\r\nHost: {edge}\r\n{own}{headers}Content-Length: {length}\r\n\r\n{body}"
        );
        let mut connection = match self.connection.take().filter(Connection::is_open) {
            Some(connection) => connection,
            None => Connection::open(edge, CONNECT_WITHIN).await?,
        };
        let reply = connection.send(request.as_bytes(), false).await?;
        let response = Response {
            status: reply.status,
            code: reply.header("x-m2m-rsc").and_then(|code| code.parse().ok()).unwrap_or(0),
            headers: reply.headers().map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect(),
            text: String::from_utf8_lossy(reply.body).into_owned(),
        };
        self.connection = Some(connection);
        Ok(response)
    }
}
