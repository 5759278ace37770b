//! The revocations of other devices do not end a handshake.

use super::*;
use std::sync::{
    OnceLock,
    atomic::{AtomicUsize, Ordering},
};

const REVOCATIONS: usize = 3;

/// Revokes another device during each of its first lookups.
#[derive(Default)]
struct BusyRegistry {
    listener: OnceLock<Arc<DtlsListener>>,
    lookups: AtomicUsize,
}

impl PskLookup for BusyRegistry {
    fn find<'a>(&'a self, identity: &'a [u8], address: SocketAddr) -> KeyFuture<'a> {
        if self.lookups.fetch_add(1, Ordering::Relaxed) < REVOCATIONS {
            self.listener.get().unwrap().close_sessions(|_| false);
        }
        Mock.find(identity, address)
    }

    fn refused(&self, identity: &[u8], address: SocketAddr, why: &str) {
        Mock.refused(identity, address, why);
    }
}

#[tokio::test]
async fn a_handshake_outlasts_a_series_of_revocations() {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let port = socket.local_addr().unwrap().port();
    let keys = Arc::new(BusyRegistry::default());
    let listener = DtlsListener::new(socket, keys.clone(), 2_000, 0, Default::default()).unwrap();
    keys.listener.get_or_init(|| listener.clone());
    tokio::spawn(async move { listener.serve(&server()).await });
    tokio::task::yield_now().await;
    Device::connected("127.0.0.1", port, SUITES[0]).await.ping().await;
    assert!(keys.lookups.load(Ordering::Relaxed) > REVOCATIONS);
}
