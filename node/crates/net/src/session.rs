//! The session of a secure mId channel, independent of the TLS library (TS 102 690 clause 8).
//!
//! The channel authenticates the M2M node, and the key record specifies the SCL. Users of a session need not know how
//! the handshake worked.

use banyan_model::{
    Timestamp,
    security::{KEY_OCTETS, KeyRef, M2mNodeId},
};
use std::{
    fmt,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::watch;
use zeroize::Zeroizing;

/// A 32-byte secret that is zeroized on drop and hidden in debug output.
#[derive(Clone, PartialEq, Eq)]
pub struct Key(Zeroizing<[u8; KEY_OCTETS]>);

impl Key {
    /// Creates a key from its bytes.
    pub fn new(secret: [u8; KEY_OCTETS]) -> Key {
        Key(Zeroizing::new(secret))
    }

    /// Creates a key from a slice. Returns `None` unless the slice has 32 bytes.
    pub fn from_slice(secret: &[u8]) -> Option<Key> {
        let mut key = Key::new([0; KEY_OCTETS]);
        (secret.len() == KEY_OCTETS).then(|| key.0.copy_from_slice(secret))?;
        Some(key)
    }

    /// Returns the secret bytes.
    pub fn expose(&self) -> &[u8; KEY_OCTETS] {
        &self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

/// Session of an M2M node on mId.
#[derive(Debug)]
pub struct Session {
    /// The gateway or device (D/G M2M Node) at the other end.
    pub node: M2mNodeId,
    /// The key with which the node authenticated.
    pub key: KeyRef,
    /// 32 bytes from the TLS exporter (RFC 5705) with the listener's label and no context: Kmr on the bootstrap
    /// listener (`EXPORTER-ETSI-TC-M2M-Bootstrap`), Kmc on the others (`EXPORTER-ETSI-TC-M2M-Connection`).
    pub exporter: Key,
    /// Time when the key expires, and the session with it.
    pub expires: Timestamp,
    /// Becomes true when the key is revoked or the session is terminated for another reason. The connection is then
    /// closed immediately.
    pub closed: watch::Receiver<bool>,
    /// sclId in the key record at the time of the handshake.
    known_scl: Option<String>,
    connection: OnceLock<(Connection, Option<String>)>,
    /// True while this channel's only root key or service connection is being created.
    is_creating: AtomicBool,
}

/// A service connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Connection {
    /// securityConnectionId.
    pub id: u64,
    /// securityKmcIndex.
    pub index: u32,
}

impl Session {
    /// Creates the session of a completed handshake. If its key is a Kmc, the session belongs to that service
    /// connection.
    pub fn new(owner: KeyOwner, exporter: Key) -> Session {
        let KeyOwner { node, scl, key, expires, closed } = owner;
        let connection = OnceLock::new();
        if let KeyRef::Kmc { connection: id, index } = key {
            let _ = connection.set((Connection { id, index }, None));
        }
        let is_creating = AtomicBool::new(false);
        Session { node, key, exporter, expires, closed, known_scl: scl, connection, is_creating }
    }

    /// Returns the sclId that the latest key record allows for this node; `None` during bootstrap.
    pub fn scl(&self) -> Option<&str> {
        let scl = self.connection.get().and_then(|(_, scl)| scl.as_deref());
        scl.or(self.known_scl.as_deref())
    }

    /// Starts creating the channel's root key or service connection. A channel can have only one, because its exporter
    /// yields one key. Returns `None` if one exists or is being created. If the [`CreationGuard`] is dropped before
    /// [`CreationGuard::made`], the creation can be retried.
    pub fn make(&self) -> Option<CreationGuard<'_>> {
        let may_begin = self.connection.get().is_none() && !self.is_creating.swap(true, Ordering::AcqRel);
        may_begin.then_some(CreationGuard(Some(self)))
    }

    /// Returns the service connection that this channel carries; without it the channel can only be used to set one up.
    pub fn connection(&self) -> Option<Connection> {
        self.connection.get().map(|(connection, _)| *connection)
    }

    /// Assigns the service connection that was set up on this channel, and its SCL. Returns false if the channel
    /// already has one.
    pub fn connected(&self, connection: Connection, scl: String) -> bool {
        self.connection.set((connection, Some(scl))).is_ok()
    }
}

/// Creation in progress, see [`Session::make`].
#[derive(Debug)]
pub struct CreationGuard<'a>(Option<&'a Session>);

impl CreationGuard<'_> {
    /// Records that the root key or service connection was created, so that the channel cannot create another.
    pub fn made(mut self) {
        self.0 = None;
    }
}

impl Drop for CreationGuard<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.0 {
            session.is_creating.store(false, Ordering::Release);
        }
    }
}

/// The owner of a key, as returned by the lookup.
#[derive(Clone, Debug)]
pub struct KeyOwner {
    /// See [`Session::node`].
    pub node: M2mNodeId,
    /// The sclId that the key record allows for this node, if any.
    pub scl: Option<String>,
    /// See [`Session::key`].
    pub key: KeyRef,
    /// See [`Session::expires`].
    pub expires: Timestamp,
    /// See [`Session::closed`].
    pub closed: watch::Receiver<bool>,
}
