//! mId channels for an M2M node that bootstraps its root key: on the first connection, and again if the NSCL rejects
//! the stored key (docs/standard/security.md 3.1).
//!
//! Invariants: a key is on disk before it is used; only one bootstrap runs at a time, with increasing backoff until a
//! channel succeeds, so that a blocked node retries rarely.

pub use crate::renamed::gateway::bootstrapped::*;

use super::{
    backoff::Backoff,
    bootstrap::bootstrap,
    connection::{Handshake, RootKey, ServiceConnector, is_root_key_rejected},
    root_key::{self, RootKeyError},
    uplink::{MidConnectFuture, MidConnector},
};
use banyan_member::clock;
use banyan_model::Timestamp;
use banyan_net::{Stream, tls::ClientConfig};
use parking_lot::Mutex;
use std::{error::Error, fmt, io, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, task::spawn_blocking};

/// Number of consecutive rejections after which a key is discarded. More than one, because an edge that has lost its
/// cluster also rejects keys for a while.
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
    /// Expiry of the root key.
    expires: Option<Timestamp>,
    refusals: u32,
    backoff: Backoff,
    not_before: Timestamp,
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
            expires: None,
            refusals: 0,
            backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
            not_before: Timestamp(0),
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
            None => self.bootstrap().await?,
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
                state.refusals += u32::from(is_this);
                if is_this && state.refusals >= REJECTIONS_MAX {
                    tracing::warn!("root key rejected repeatedly; bootstrapping a new one");
                    state.connected = None;
                }
            }
            Err(_) => {}
        }
        channel
    }

    fn known(&self) -> Option<Arc<ServiceConnector<H>>> {
        let state = self.state.lock();
        let lives = state.expires.is_none_or(|expires| clock::now() < expires);
        state.connected.clone().filter(|_| lives)
    }

    fn take(&self, root: RootKey) -> Arc<ServiceConnector<H>> {
        let expires = root.expires;
        let connected = ServiceConnector::new(self.handshake.clone(), root, &self.scl_id, &self.nscl);
        let connected = Arc::new(connected);
        let mut state = self.state.lock();
        state.connected = Some(Arc::clone(&connected));
        (state.expires, state.refusals) = (expires, 0);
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
            let now = clock::now();
            if now < state.not_before {
                return Err(io::Error::other("no root key; waiting to retry the bootstrap"));
            }
            let pause = state.backoff.failed(rand::random());
            let pause = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
            state.not_before = Timestamp(now.0.saturating_add(pause));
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
        result.map_err(io::Error::other)?.map_err(io::Error::other)?;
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
    async fn a_repeatedly_rejected_key_is_discarded_and_bootstraps_back_off() {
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
        let root = RootKey { node, index: 1, mas: "mas".to_owned(), expires: None, key };
        root_key::write(&file, &root).expect("it is written");
        let shaken = Refusing::default();
        let channels = BootstrapConnector::new(msbf, file.clone(), shaken.clone(), "gw", "nscl")
            .expect("a key is there");
        for _ in 0..REJECTIONS_MAX {
            let refused = channels.connect(&address).await.err().expect("refused");
            assert!(is_root_key_rejected(&refused), "{refused}");
        }
        assert!(channels.known().is_none(), "the key is discarded");
        for _ in 0..2 {
            assert!(channels.connect(&address).await.is_err(), "the MSBF is unreachable");
        }
        let pause = channels.state.lock().not_before.0 - clock::now().0;
        assert!(pause > 0 && pause <= BACKOFF_MIN.as_millis() as i64, "backoff after one attempt: {pause}");
        assert_eq!(shaken.0.load(Ordering::SeqCst), REJECTIONS_MAX as usize);
        assert!(root_key::read(&file).expect("it is read").is_some(), "only another key replaces it");
    }
}
