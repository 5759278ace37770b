//! Connects over TCP or TLS to the host of a URI, if its address is allowed.

use super::{Reach, Uplink, response_stream::ResponseStream};
use banyan_net::Stream;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig,
    pki_types::{InvalidDnsNameError, ServerName},
};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// Failure to connect.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error("failed to resolve {host}")]
    Resolve {
        host: String,
        #[source]
        source: io::Error,
    },
    #[error("{host} has no address that is allowed for outgoing requests")]
    OutOfReach { host: String },
    #[error("failed to connect to {address}")]
    Connect {
        address: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("connection attempt timed out after {waited:?}")]
    Timeout { waited: Duration },
    #[error("no trusted roots are configured for https")]
    NoTls,
    #[error("{host} is not a valid TLS server name")]
    Name {
        host: String,
        #[source]
        source: InvalidDnsNameError,
    },
    #[error("TLS handshake with {host} failed")]
    Tls {
        host: String,
        #[source]
        source: io::Error,
    },
    #[error("failed to connect through the uplink")]
    Uplink(#[source] io::Error),
}

#[derive(Clone)]
pub(super) struct Connector {
    tls: Option<TlsConnector>,
    reach: Reach,
    never: Arc<[SocketAddr]>,
    uplink: Option<Arc<dyn Uplink>>,
    limit: Duration,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector")
            .field("reach", &self.reach)
            .field("uplink", &self.uplink)
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}

impl Connector {
    pub(super) fn new(
        tls: Option<Arc<ClientConfig>>,
        reach: Reach,
        never: Vec<SocketAddr>,
        uplink: Option<Arc<dyn Uplink>>,
        limit: Duration,
    ) -> Connector {
        Connector { tls: tls.map(TlsConnector::from), reach, never: never.into(), uplink, limit }
    }

    /// Returns the uplink, if it covers the URI.
    fn uplink(&self, uri: &Uri) -> Option<&Arc<dyn Uplink>> {
        let scheme = uri.scheme_str()?;
        let authority = uri.authority()?;
        self.uplink.as_ref().filter(|uplink| uplink.covers(scheme, authority.as_str()))
    }

    /// Returns the reason why this URI can never be connected to. Names are not resolved, since they may point
    /// elsewhere later.
    pub(super) fn never_calls(&self, uri: &Uri) -> Option<&'static str> {
        let secure = match uri.scheme_str()? {
            "http" | "coap" => false,
            "https" => true,
            _ => return None,
        };
        if uri.authority()?.as_str().contains('@') {
            return Some("must not contain a user name, because credentials are never sent");
        }
        if self.uplink(uri).is_some() {
            return None;
        }
        if secure && self.tls.is_none() {
            return Some("uses https, but this SCL has no trusted roots to verify server certificates");
        }
        let address: IpAddr = host(uri).parse().ok()?;
        let port = uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
        (!self.may_call(SocketAddr::new(address, port)))
            .then_some("is an address that this SCL is not allowed to connect to")
    }

    pub(super) fn may_call(&self, address: SocketAddr) -> bool {
        self.reach.covers(address.ip()) && !self.is_own(address, None)
    }

    /// Returns the allowed addresses of a URI's host; at least one.
    pub(super) async fn addresses(
        &self,
        uri: &Uri,
        default_port: u16,
    ) -> Result<Vec<SocketAddr>, ConnectError> {
        let host = host(uri);
        let lookup = lookup_host((host, uri.port_u16().unwrap_or(default_port))).await;
        let candidates = lookup.map_err(|source| ConnectError::Resolve { host: host.to_owned(), source })?;
        let addresses: Vec<_> = candidates.filter(|address| self.reach.covers(address.ip())).collect();
        if addresses.is_empty() {
            Err(ConnectError::OutOfReach { host: host.to_owned() })
        } else {
            Ok(addresses)
        }
    }

    async fn connect(self, uri: Uri) -> Result<Box<dyn Stream>, ConnectError> {
        if let Some(uplink) = self.uplink(&uri) {
            return uplink.connect().await.map_err(ConnectError::Uplink);
        }
        let secure = uri.scheme_str() == Some("https");
        let host = host(&uri).to_owned();
        let tcp = self.reach(&uri, if secure { 443 } else { 80 }).await?;
        if !secure {
            return Ok(Box::new(tcp));
        }
        let tls = self.tls.ok_or(ConnectError::NoTls)?;
        let name = ServerName::try_from(host.clone())
            .map_err(|source| ConnectError::Name { host: host.clone(), source })?;
        let stream = tls.connect(name, tcp).await.map_err(|source| ConnectError::Tls { host, source })?;
        Ok(Box::new(stream))
    }

    async fn reach(&self, uri: &Uri, default_port: u16) -> Result<TcpStream, ConnectError> {
        let mut failed = None;
        let mut names_own_listener = false;
        for address in self.addresses(uri, default_port).await? {
            match TcpStream::connect(address).await {
                // Drop the connection before anything is sent.
                Ok(stream) if self.is_own(address, stream.local_addr().ok()) => names_own_listener = true,
                Ok(stream) => {
                    if let Err(failure) = stream.set_nodelay(true) {
                        tracing::debug!(%failure, "failed to set TCP_NODELAY");
                    }
                    return Ok(stream);
                }
                Err(source) => failed = Some(ConnectError::Connect { address, source }),
            }
        }
        // If the host is this process, report that as the cause, even if connecting to another of its addresses failed.
        let failed = failed.filter(|_| !names_own_listener);
        Err(failed.unwrap_or_else(|| ConnectError::OutOfReach { host: host(uri).to_owned() }))
    }
}

/// Returns the host without the brackets of an IPv6 address, which neither the resolver nor TLS accepts.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']')
}

impl Connector {
    /// True if the address is a listener of this process that must not be contacted. A connection from this machine to
    /// itself has the same address at both ends.
    fn is_own(&self, address: SocketAddr, local: Option<SocketAddr>) -> bool {
        let called = address.ip().to_canonical();
        let is_here = called.is_loopback() || local.is_some_and(|local| local.ip().to_canonical() == called);
        self.never.iter().any(|own| {
            let listens = own.ip().to_canonical();
            own.port() == address.port() && (listens == called || (own.ip().is_unspecified() && is_here))
        })
    }
}

/// Cloud metadata addresses that are not link-local: Amazon's and Google's over IPv6, and Alibaba's.
const METADATA: [IpAddr; 3] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
];

impl Reach {
    fn covers(self, address: IpAddr) -> bool {
        // ::ffff:127.0.0.1 is the same as 127.0.0.1.
        let address = address.to_canonical();
        let link_local = match address {
            IpAddr::V4(v4) => v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_unicast_link_local(),
        };
        let has_credentials = link_local || METADATA.contains(&address);
        let routable = match address {
            IpAddr::V4(v4) => !(v4.is_loopback() || v4.is_broadcast() || v4.octets()[0] == 0),
            IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unspecified()),
        } && !address.is_multicast()
            && !has_credentials;
        let private = match address {
            // 100.64.0.0/10 is the carrier-grade NAT range.
            IpAddr::V4(v4) => v4.is_private() || (v4.octets()[0] == 100 && v4.octets()[1] & 0xC0 == 64),
            IpAddr::V6(v6) => v6.is_unique_local(),
        };
        match self {
            Reach::Any => true,
            Reach::Private => !has_credentials,
            Reach::Routable => routable,
            Reach::Public => routable && !private,
        }
    }
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<ResponseStream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, ConnectError>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let waited = this.limit;
            let connected = timeout(waited, this.connect(uri)).await;
            let stream = connected.unwrap_or(Err(ConnectError::Timeout { waited }))?;
            Ok(TokioIo::new(ResponseStream::new(stream)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disallowed_uris_are_detected_without_resolving_names() {
        let routable = Connector::new(None, Reach::Routable, Vec::new(), None, Duration::ZERO);
        let own = vec!["127.0.0.1:9090".parse().unwrap()];
        let any = Connector::new(None, Reach::Any, own, None, Duration::ZERO);
        for (uri, by_routable, by_any) in [
            ("http://na.example.com/n", true, true),
            ("http://10.0.0.7:8080/n", true, true),
            ("http://127.0.0.1:9/n", false, true),
            ("http://127.0.0.1:9090/n", false, false),
            ("http://[fe80::1]/n", false, true),
            ("http://169.254.169.254/latest", false, true),
            ("http://me:secret@na.example.com/n", false, false),
            ("https://na.example.com/n", false, false),
            ("coap://na.example.com/n", true, true),
            ("/m2m/containers/c", true, true),
        ] {
            let may = |connector: &Connector| connector.never_calls(&uri.parse().unwrap()).is_none();
            assert_eq!((may(&routable), may(&any)), (by_routable, by_any), "{uri}");
        }
    }

    #[test]
    fn reach_depends_on_the_address_range() {
        for (address, routable, public) in [
            ("127.0.0.1", false, false),
            ("::1", false, false),
            ("::ffff:127.0.0.1", false, false),
            ("169.254.169.254", false, false),
            ("fe80::1", false, false),
            ("0.0.0.0", false, false),
            ("224.0.0.1", false, false),
            ("255.255.255.255", false, false),
            ("10.1.2.3", true, false),
            ("192.168.1.1", true, false),
            ("100.64.1.1", true, false),
            ("fd00::1", true, false),
            ("8.8.8.8", true, true),
            ("2001:db8::1", true, true),
        ] {
            let address: IpAddr = address.parse().unwrap();
            assert!(Reach::Any.covers(address));
            let seen = (Reach::Routable.covers(address), Reach::Public.covers(address));
            assert_eq!(seen, (routable, public), "{address}");
        }
    }
}
