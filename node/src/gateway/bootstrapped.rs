//! mId channels for an M2M node that bootstraps its root key: on the first connection, and again if the NSCL rejects
//! the stored key (docs/standard/security.md 3.1).
//!
//! Invariants: a key is on disk before it is used; only one bootstrap runs at a time, with increasing backoff until a
//! channel succeeds, so that a blocked node retries rarely; a key stays in use until another replaces it; the NSCL
//! decides when a key has expired, because the local clock may be wrong.

pub use crate::renamed::gateway::bootstrapped::*;

use super::{
    backoff::Backoff,
    bootstrap::bootstrap,
    connection::{Handshake, RootKey, ServiceConnector, is_root_key_rejected},
    root_key::{self, RootKeyError},
    uplink::{MidConnectFuture, MidConnector},
};
use banyan_net::{Stream, tls::ClientConfig};
use parking_lot::Mutex;
use std::{error::Error, fmt, io, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, task::spawn_blocking, time::Instant};

/// Number of consecutive rejections after which a key is replaced. More than one, because an edge before 0.5.0 also
/// rejects keys while it cannot reach its cluster.
const REJECTIONS_MAX: u32 = 3;
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_secs(600);

/// Address and certificates for a bootstrap.
#[derive(Clone, Debug)]
pub struct Msbf {
    /// `host:port`.
    pub address: String,
    /// The device's certificate, and the CAs that are trusted to issue the MSBF's certificate.
    pub tls: Arc<ClientConfig>,
}

/// Opens mId channels with service connections and a bootstrapped root key.
pub struct BootstrapConnector<H> {
    msbf: Msbf,
    /// File that stores the root key.
    file: PathBuf,
    handshake: H,
    scl_id: String,
    /// FQDN of the NSCL.
    nscl: String,
    state: Mutex<State<H>>,
    /// Allows one bootstrap at a time.
    bootstrapping: Semaphore,
}

struct State<H> {
    connected: Option<Arc<ServiceConnector<H>>>,
    refusals: u32,
    backoff: Backoff,
    not_before: Instant,
}

impl<H: Handshake + Clone> BootstrapConnector<H> {
    /// Reads the stored root key from `file`, if it exists.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn new(
        msbf: Msbf,
        file: PathBuf,
        handshake: H,
        scl_id: &str,
        nscl: &str,
    ) -> Result<BootstrapConnector<H>, RootKeyError> {
        let state = State {
            connected: None,
            refusals: 0,
            backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
            not_before: Instant::now(),
        };
        let root_key = root_key::read(&file)?;
        let bootstrapped = BootstrapConnector {
            msbf,
            file,
            handshake,
            scl_id: scl_id.to_owned(),
            nscl: nscl.to_owned(),
            state: Mutex::new(state),
            bootstrapping: Semaphore::new(1),
        };
        if let Some(root) = root_key {
            bootstrapped.take(root);
        }
        Ok(bootstrapped)
    }

    async fn channel(&self, edge: &str) -> io::Result<Box<dyn Stream>> {
        let connected = match self.known() {
            Some(connected) => connected,
            // If the bootstrap fails, the NSCL may still accept the rejected key again.
            None => {
                self.bootstrap().await.or_else(|error| self.state.lock().connected.clone().ok_or(error))?
            }
        };
        let channel = connected.connect(edge).await;
        let mut state = self.state.lock();
        match &channel {
            Ok(_) => {
                state.refusals = 0;
                state.backoff.succeeded();
            }
            Err(error) if is_root_key_rejected(error) => {
                let is_this = state.connected.as_ref().is_some_and(|known| Arc::ptr_eq(known, &connected));
                state.refusals = state.refusals.saturating_add(u32::from(is_this));
                if is_this && state.refusals == REJECTIONS_MAX {
                    tracing::warn!("root key rejected repeatedly; bootstrapping a new one");
                }
            }
            Err(_) => {}
        }
        channel
    }

    /// Returns the connector of the root key, unless the key is missing or needs to be replaced.
    fn known(&self) -> Option<Arc<ServiceConnector<H>>> {
        let state = self.state.lock();
        state.connected.clone().filter(|_| state.refusals < REJECTIONS_MAX)
    }

    fn take(&self, root: RootKey) -> Arc<ServiceConnector<H>> {
        let connected = ServiceConnector::new(self.handshake.clone(), root, &self.scl_id, &self.nscl);
        let connected = Arc::new(connected);
        let mut state = self.state.lock();
        state.connected = Some(Arc::clone(&connected));
        state.refusals = 0;
        connected
    }

    async fn bootstrap(&self) -> io::Result<Arc<ServiceConnector<H>>> {
        let _alone = self.bootstrapping.acquire().await.map_err(io::Error::other)?;
        // Another task may have completed a bootstrap meanwhile.
        if let Some(connected) = self.known() {
            return Ok(connected);
        }
        {
            let mut state = self.state.lock();
            let now = Instant::now();
            if now < state.not_before {
                return Err(io::Error::other("no root key; waiting to retry the bootstrap"));
            }
            state.not_before = now + state.backoff.failed(rand::random());
        }
        let Msbf { address, tls } = &self.msbf;
        let root = bootstrap(address, Arc::clone(tls)).await.map_err(|error| {
            let why = error.source().map(ToString::to_string).unwrap_or_default();
            tracing::warn!(msbf = address, %error, why, "bootstrap failed");
            io::Error::other(error)
        })?;
        let file = self.file.clone();
        let root_copy = root.clone();
        let result = spawn_blocking(move || root_key::write(&file, &root_copy)).await;
        result.map_err(io::Error::other)?.map_err(|error| {
            let why = error.source().map(ToString::to_string).unwrap_or_default();
            tracing::warn!(%error, why, "failed to store the root key");
            io::Error::other(error)
        })?;
        tracing::info!(msbf = address, node = %root.node, index = root.index, "root key bootstrapped");
        Ok(self.take(root))
    }
}

impl<H: Handshake + Clone> MidConnector for BootstrapConnector<H> {
    fn connect<'a>(&'a self, edge: &'a str) -> MidConnectFuture<'a> {
        Box::pin(self.channel(edge))
    }
}

impl<H> fmt::Debug for BootstrapConnector<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BootstrapConnector").field("msbf", &self.msbf.address).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateway::connection::HandshakeFuture;
    use banyan_model::security::{KEY_OCTETS, M2mNodeId, PskIdentity};
    use banyan_net::{session::Key, tls};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::net::{TcpListener, TcpStream};

    /// Rejects every key.
    #[derive(Clone, Debug, Default)]
    struct Refusing(Arc<AtomicUsize>);

    impl Handshake for Refusing {
        fn shake(&self, _: TcpStream, _: PskIdentity, _: Key) -> HandshakeFuture<'_> {
            self.0.fetch_add(1, Ordering::SeqCst);
            Box::pin(async { Err(io::Error::other("alert")) })
        }
    }

    #[tokio::test]
    async fn only_repeated_rejections_start_a_bootstrap_and_the_key_is_tried_until_one_succeeds() {
        let dir = tempfile::tempdir().expect("a directory");
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let trusted = dir.path().join("trusted.pem");
        std::fs::write(&trusted, made.cert.pem()).expect("a file");
        let edge = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = edge.local_addr().expect("bound").to_string();
        let gone = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let msbf = Msbf {
            address: gone.local_addr().expect("bound").to_string(),
            tls: tls::client(&trusted, None).expect("settings"),
        };
        drop(gone);
        let file = dir.path().join("kmr.toml");
        let node = M2mNodeId([7; 16]);
        let key = Key::new([1; KEY_OCTETS]);
        // The key has expired by the local clock.
        let expires = Some(banyan_model::Timestamp(1));
        let root = RootKey { node, index: 1, mas: "mas".to_owned(), expires, key };
        root_key::write(&file, &root).expect("it is written");
        let shaken = Refusing::default();
        let channels = BootstrapConnector::new(msbf, file.clone(), shaken.clone(), "gw", "nscl")
            .expect("a key is there");
        for _ in 0..REJECTIONS_MAX {
            assert!(channels.known().is_some(), "no bootstrap is due");
            let refused = channels.connect(&address).await.err().expect("refused");
            assert!(is_root_key_rejected(&refused), "{refused}");
        }
        assert!(channels.known().is_none(), "a bootstrap is due");
        for _ in 0..2 {
            assert!(channels.connect(&address).await.is_err(), "the MSBF is unreachable");
        }
        let pause = channels.state.lock().not_before - Instant::now();
        assert!(!pause.is_zero() && pause <= BACKOFF_MIN, "backoff after one attempt: {pause:?}");
        assert_eq!(shaken.0.load(Ordering::SeqCst), REJECTIONS_MAX as usize + 2);
        assert!(root_key::read(&file).expect("it is read").is_some(), "only another key replaces it");
    }
}
