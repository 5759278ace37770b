//! Connections over TCP, TLS and TLS-PSK from a chosen source address.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use banyan_net::{
    mid::{ConnectorConfig, PskConnector},
    session::Key,
    tls::ClientConfig,
};
use banyan_testkit::certificates::Factory;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::certificates::tls_client;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;

use super::Failure;
use crate::guards::columns::{Column, Transport};

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync> Stream for S {}

/// A credential as a client presents it.
#[derive(Clone, Debug)]
pub(crate) enum Login {
    Token(String),
    Password { user: String, password: String },
    Key { identity: String, key: Vec<u8> },
    Certificate { tls: Arc<ClientConfig>, pem: Vec<u8> },
    Address,
}

impl Login {
    /// Returns the line with the Authorization header, which is empty if the transport has the credential.
    pub(super) fn header(&self) -> String {
        match self {
            Login::Token(token) => format!("Authorization: Bearer {token}\r\n"),
            Login::Password { user, password } => {
                format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:{password}")))
            }
            Login::Key { .. } | Login::Certificate { .. } | Login::Address => String::new(),
        }
    }

    /// Reads a certificate that `issuer` has issued. Over TLS, the client trusts the CA of `server`.
    pub(crate) fn certificate(issuer: &Factory, name: &str, server: &Factory) -> Login {
        let files = issuer.pair(name).map(|file| std::fs::read(file).expect("the file is readable"));
        Login::Certificate { tls: tls_client(issuer, name, server), pem: files.concat() }
    }
}

/// Everything that a client needs to reach a listener as one entity.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    pub(crate) column: Column,
    pub(crate) address: SocketAddr,
    pub(crate) source: IpAddr,
    pub(crate) tls: Arc<ClientConfig>,
    pub(crate) login: Login,
    /// Path of the client's application or scl.
    pub(crate) entity: String,
    pub(crate) host: String,
    pub(crate) origin: Option<String>,
    /// True if the server is in open mode.
    pub(crate) is_open: bool,
    /// Keeps the kernel's buffers small, so that unread output stays in the server.
    pub(crate) has_small_buffers: bool,
    /// The client ID of a persistent MQTT session. Without one, the session ends with its connection.
    pub(crate) session: Option<String>,
}

impl Endpoint {
    /// Returns the id of the client's application or scl.
    pub(super) fn name(&self) -> &str {
        self.entity.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the client's AE-ID or CSE-ID.
    pub(super) fn originator(&self) -> &str {
        self.entity.strip_prefix("/m2m/scls").unwrap_or(self.name())
    }

    /// Returns the header lines for Host and Origin.
    pub(super) fn page_headers(&self) -> String {
        let origin = self.origin.as_ref().map(|origin| format!("Origin: {origin}\r\n"));
        format!("Host: {}\r\n{}", self.host, origin.unwrap_or_default())
    }

    /// Opens a TCP connection and sends nothing.
    pub(crate) async fn open_socket(&self) -> Result<TcpStream, Failure> {
        let socket = TcpSocket::new_v4()?;
        if self.has_small_buffers {
            socket.set_recv_buffer_size(32 << 10)?;
            // The server's send buffer grows with the segment size.
            socket2::SockRef::from(&socket).set_tcp_mss(1_400)?;
        }
        socket.bind((self.source, 0).into())?;
        let stream = socket.connect(self.address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// Sends an HTTP request and reads nothing. `line` has the method and the path, and `rest` follows the credential.
    pub(crate) async fn start_request(&self, line: &str, rest: &str) -> Result<TcpStream, Failure> {
        let mut socket = self.open_socket().await?;
        let request = format!("{line} HTTP/1.1\r\n{}{}{rest}", self.page_headers(), self.login.header());
        socket.write_all(request.as_bytes()).await?;
        Ok(socket)
    }

    pub(super) async fn open_stream(&self) -> Result<Box<dyn Stream>, Failure> {
        let socket = self.open_socket().await?;
        let tls = match (self.column.transport, &self.login) {
            (Transport::Tcp, _) => return Ok(Box::new(socket)),
            (Transport::TlsPsk, Login::Key { identity, key }) => {
                let connector =
                    PskConnector::new(&ConnectorConfig::default()).expect("OpenSSL can be set up");
                let key = Key::from_slice(key).expect("a root key has 32 bytes");
                return Ok(Box::new(connector.connect(socket, identity.as_bytes(), &key).await?.0));
            }
            (_, Login::Certificate { tls, .. }) => tls,
            _ => &self.tls,
        };
        let name = "nscl".try_into().expect("a valid host name");
        Ok(Box::new(TlsConnector::from(Arc::clone(tls)).connect(name, socket).await?))
    }
}
