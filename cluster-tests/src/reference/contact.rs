//! The HTTPS servers that the reference installation calls: a subscriber's contact and a location server.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use banyan_net::tls::{self, KeyFiles};
use banyan_testkit::certificates::Factory;
use bytes::Bytes;
use http::Response;
use http_body_util::Full;
use serde_json::json;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::fake::Server;
use crate::subscriber::Subscriber;

/// The longitude and latitude that the location server returns for every device.
pub const POSITION: [f64; 2] = [-3.4591, 48.7326];

/// The servers; they stop when this value is dropped.
#[derive(Debug)]
pub struct Contact {
    /// Records the notifications to [`Contact::uri`], and decodes those of subscriptions that were created in XML.
    pub subscriber: Subscriber,
    subscriber_proxy: TlsProxy,
    _location_server: Server,
    location_proxy: TlsProxy,
}

impl Contact {
    /// Starts the servers, and writes the certificate of their CA to `ca`.
    pub(super) async fn start(ca: &Path) -> Contact {
        let factory = Factory::with_name("contacts");
        std::fs::copy(factory.path("ca.pem"), ca).expect("the directory is writable");
        let [certificate, key] = factory.pair("edge");
        let tls = tls::server(&KeyFiles { certificate, key }, None).expect("the certificate is valid");
        let subscriber = Subscriber::start().await;
        let location_server = Server::start(|_| async {
            let feature = json!({"type": "Feature", "geometry": {"type": "Point", "coordinates": POSITION}});
            Response::new(Full::new(Bytes::from(feature.to_string())))
        })
        .await;
        let location_address = location_server.authority.parse().expect("the address of a socket");
        Contact {
            subscriber_proxy: TlsProxy::start(tls.clone().into(), subscriber.address()).await,
            subscriber,
            location_proxy: TlsProxy::start(tls.into(), location_address).await,
            _location_server: location_server,
        }
    }

    /// Returns a contact URI of the subscriber.
    pub fn uri(&self, path: &str) -> String {
        format!("{}{path}", self.subscriber_proxy.origin)
    }

    pub(super) fn location_hook(&self) -> String {
        format!("{}/position", self.location_proxy.origin)
    }
}

/// Terminates TLS in front of a server.
#[derive(Debug)]
struct TlsProxy {
    origin: String,
    _task: JoinSet<()>,
}

impl TlsProxy {
    async fn start(acceptor: TlsAcceptor, server: SocketAddr) -> TlsProxy {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let port = listener.local_addr().expect("a bound listener has an address").port();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.expect("the proxy accepts connections");
                let handshake = acceptor.accept(stream);
                connections.spawn(async move {
                    copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(server).await?).await
                });
                // The sender sees a failure as a closed connection.
                while connections.try_join_next().is_some() {}
            }
        });
        TlsProxy { origin: format!("https://localhost:{port}"), _task: task }
    }
}
