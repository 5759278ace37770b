//! An authenticated HTTPS client. Each request has its own connection, so a client survives restarts of its server.

use std::sync::Arc;

use banyan_net::tls::{self, ClientConfig};
use base64::{Engine, prelude::BASE64_STANDARD};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use super::{Service, TIMEOUT};
use crate::body;
use crate::device::Reply;
use crate::http::{Connection, Error};

/// A client of an edge or a gateway. The first character of a body selects XML, JSON or plain text, and responses are
/// JSON unless a request has its own `Accept` header.
#[derive(Clone, Debug)]
pub struct Client {
    address: String,
    /// `None` for a gateway with the settings of release 0.4.0.
    tls: Option<Arc<ClientConfig>>,
    authorization: String,
}

impl Client {
    /// Creates a client with a bearer token.
    pub fn with_token(server: &Service, token: &str) -> Client {
        Client::new(server, format!("Bearer {token}"))
    }

    /// Creates a client that uses HTTP Basic authentication.
    pub fn with_password(server: &Service, user: &str, password: &str) -> Client {
        Client::new(server, format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
    }

    /// Returns a client with the same credential for another server.
    #[must_use]
    pub fn at(&self, server: &Service) -> Client {
        Client::new(server, self.authorization.clone())
    }

    fn new(server: &Service, authorization: String) -> Client {
        let secure = server.address("listen_tls");
        let tls = secure.is_some().then(|| tls::client(&server.ca(), None).expect("the CA is valid"));
        let address = secure.or_else(|| server.address("listen")).expect("the service serves HTTP");
        Client { address, tls, authorization }
    }

    /// Registers an application, and creates its containers.
    pub async fn register(&self, application: &str, containers: &[&str]) {
        self.post("/m2m/applications", body::application(application, None)).await.expect(201);
        let collection = format!("/m2m/applications/{application}/containers");
        for container in containers {
            self.post(&collection, body::container(container, None, None)).await.expect(201);
        }
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str) -> Reply {
        self.request("GET", path, &[], "").await
    }

    /// Sends a POST request.
    pub async fn post(&self, path: &str, body: impl ToString) -> Reply {
        self.request("POST", path, &[], &body.to_string()).await
    }

    /// Sends a PUT request.
    pub async fn put(&self, path: &str, body: impl ToString) -> Reply {
        self.request("PUT", path, &[], &body.to_string()).await
    }

    /// Sends a DELETE request.
    pub async fn delete(&self, path: &str) -> Reply {
        self.request("DELETE", path, &[], "").await
    }

    /// Sends a request that must get a response.
    pub async fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Reply {
        let reply = self.try_request(method, path, headers, body).await;
        reply.unwrap_or_else(|error| panic!("{method} {}{path}: {error:?}", self.address))
    }

    /// Sends a request. `headers` override the default headers.
    ///
    /// # Errors
    /// There was no response.
    pub async fn try_request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> Result<Reply, Error> {
        let length = body.len().to_string();
        let mut all = vec![
            ("host", self.address.as_str()),
            ("authorization", &self.authorization),
            ("accept", "application/json"),
            ("content-length", &length),
        ];
        all.extend(body.chars().next().map(|first| match first {
            '<' => ("content-type", "application/xml"),
            '{' | '[' => ("content-type", "application/json"),
            _ => ("content-type", "text/plain"),
        }));
        all.retain(|(default, _)| !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(default)));
        let head: String =
            all.iter().chain(headers).map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let request = format!("{method} {path} HTTP/1.1\r\n{head}\r\n{body}");
        tokio::time::timeout(TIMEOUT, Box::pin(self.send(&request)))
            .await
            .map_err(|_| Error::TimedOut(TIMEOUT))?
    }

    async fn send(&self, request: &str) -> Result<Reply, Error> {
        let failed = |source| Error::Connect { to: self.address.clone(), source };
        let stream = TcpStream::connect(&self.address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let Some(tls) = self.tls.clone() else { return exchange(stream, request).await };
        let name = ServerName::from(stream.peer_addr().map_err(failed)?.ip());
        exchange(TlsConnector::from(tls).connect(name, stream).await.map_err(failed)?, request).await
    }
}

async fn exchange(stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Result<Reply, Error> {
    Connection::over(stream).send(request.as_bytes(), false).await.map(Reply::from)
}
