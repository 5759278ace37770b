//! Reloads a server's TLS files. The files are checked for changes on every connection, so a renewed certificate or
//! revocation list needs no restart.
//!
//! If the changed files are invalid, the last valid configuration stays in use until the files change again. Files that
//! exist but are temporarily unreadable are retried on the next connection. Existing connections stay open unless their
//! certificate is revoked. TLS sessions established with earlier files are not resumed, because their certificates
//! would not be checked against the new revocation lists.

use super::{
    ClientFiles, ClientPolicy, KeyFiles, ServerConfig, TlsError,
    certificate::{self, CertificateId},
    revocation::RevocationWatch,
    revocation_lists, server_for,
};
use parking_lot::Mutex;
use rustls::{pki_types::pem, server::NoServerSessionStorage};
use std::{
    collections::HashSet,
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{Arc, Once, Weak},
    time::{Duration, SystemTime},
};
use tokio::{sync::watch, task::spawn_blocking, time::sleep};

/// Interval at which the files of a listener with revocation lists are checked, even if nobody connects.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// TLS configuration of a listener, from files that may be replaced at any time.
#[derive(Debug)]
pub struct ReloadingTls(Arc<ReloadingFiles<ServerConfig>>);

impl ReloadingTls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn read(keys: KeyFiles, clients: Option<ClientFiles>) -> Result<ReloadingTls, TlsError> {
        reloading_server(keys, clients, ClientPolicy::default())
    }

    /// Reads the files of a listener that also accepts clients without a certificate. A certificate that a client does
    /// send must be valid.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn with_optional_certificate(
        keys: KeyFiles,
        clients: Option<ClientFiles>,
    ) -> Result<ReloadingTls, TlsError> {
        reloading_server(keys, clients, ClientPolicy::OPTIONAL)
    }

    /// Reads the files of a listener that exports keying material from its sessions.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn exporting(keys: KeyFiles, clients: ClientFiles) -> Result<ReloadingTls, TlsError> {
        ReloadingFiles::read(keys, Some(clients), ClientPolicy::default(), exporting).map(ReloadingTls)
    }

    /// Returns the configuration from the current files.
    pub fn current(&self) -> Arc<ServerConfig> {
        self.0.current()
    }

    pub(crate) fn watch_revocations(&self) -> RevocationWatch {
        self.0.watch_revocations()
    }
}

/// Like [`ReloadingTls::read`], with options for client certificates.
///
/// # Errors
/// [`TlsError`].
pub fn reloading_server(
    keys: KeyFiles,
    clients: Option<ClientFiles>,
    policy: ClientPolicy,
) -> Result<ReloadingTls, TlsError> {
    ReloadingFiles::read(keys, clients, policy, server_for).map(ReloadingTls)
}

/// Builds a configuration from the files.
type Make<T> = fn(&KeyFiles, Option<&ClientFiles>, ClientPolicy) -> Result<Arc<T>, TlsError>;

/// A configuration that is rebuilt when one of its files changes.
#[derive(Debug)]
pub(super) struct ReloadingFiles<T> {
    keys: KeyFiles,
    clients: Option<ClientFiles>,
    policy: ClientPolicy,
    make: Make<T>,
    last: Mutex<LoadedFiles<T>>,
    /// The revoked certificates, published on every reload.
    revoked: watch::Sender<HashSet<CertificateId>>,
    polling: Once,
}

#[derive(Debug)]
struct LoadedFiles<T> {
    config: Arc<T>,
    /// Stamps of the files at the last attempt, successful or not; `None` if one of them was missing.
    tried: Option<Vec<Stamp>>,
}

/// Properties of a file that change when it is replaced or written: inode, size, time.
type Stamp = (u64, u64, Option<SystemTime>);

impl<T: Send + Sync + 'static> ReloadingFiles<T> {
    pub(super) fn read(
        keys: KeyFiles,
        clients: Option<ClientFiles>,
        policy: ClientPolicy,
        make: Make<T>,
    ) -> Result<Arc<ReloadingFiles<T>>, TlsError> {
        // Stamps are taken before the files are read: a file that is replaced in between is read again.
        let tried = stamps(&keys, clients.as_ref());
        let config = make(&keys, clients.as_ref(), policy)?;
        let last = Mutex::new(LoadedFiles { config, tried });
        let revoked = watch::Sender::default();
        Ok(Arc::new(ReloadingFiles { keys, clients, policy, make, last, revoked, polling: Once::new() }))
    }

    /// Watches the revocation lists, if there are any. The first call starts the task that polls the files.
    pub(super) fn watch_revocations(self: &Arc<Self>) -> RevocationWatch {
        RevocationWatch(self.revocation_file().map(|_| {
            self.polling.call_once(|| drop(tokio::spawn(Self::poll(Arc::downgrade(self)))));
            self.revoked.subscribe()
        }))
    }

    async fn poll(files: Weak<Self>) {
        loop {
            sleep(POLL_EVERY).await;
            let Some(files) = files.upgrade() else { return };
            if let Err(failure) = spawn_blocking(move || files.current()).await {
                return tracing::warn!(%failure, "the reload task failed; revocation lists are no longer polled");
            }
        }
    }

    fn revocation_file(&self) -> Option<&Path> {
        self.clients.as_ref()?.revoked.as_deref()
    }

    fn reload(&self) -> Result<Arc<T>, TlsError> {
        let config = (self.make)(&self.keys, self.clients.as_ref(), self.policy)?;
        if let Some(file) = self.revocation_file() {
            let mut revoked = HashSet::new();
            for list in revocation_lists(file)? {
                let unreadable = |source| TlsError::Unreadable { file: file.to_owned(), source };
                revoked.extend(certificate::revoked_by(&list).map_err(unreadable)?);
            }
            self.revoked.send_replace(revoked);
        }
        Ok(config)
    }

    pub(super) fn current(&self) -> Arc<T> {
        let stamps = stamps(&self.keys, self.clients.as_ref());
        let mut last = self.last.lock();
        if stamps != last.tried {
            match self.reload() {
                Ok(config) => {
                    tracing::info!(certificate = %self.keys.certificate.display(), "reloaded the TLS files");
                    last.config = config;
                }
                Err(error) => {
                    // The process may be out of file descriptors: a revocation must not wait until the files change
                    // again.
                    let passes = stamps.is_some() && is_io(&error);
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(error, "failed to reload the TLS files; keeping the previous ones");
                    if passes {
                        return Arc::clone(&last.config);
                    }
                }
            }
            last.tried = stamps;
        }
        Arc::clone(&last.config)
    }
}

/// Returns a configuration that rejects TLS 1.2 without the extended master secret (RFC 7627), because an exported key
/// is not bound to the handshake without it.
fn exporting(
    keys: &KeyFiles,
    clients: Option<&ClientFiles>,
    policy: ClientPolicy,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = Arc::unwrap_or_clone(server_for(keys, clients, policy)?);
    config.require_ems = true;
    // A resumed session would rely on a certificate that may have been revoked meanwhile.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn is_io(error: &TlsError) -> bool {
    matches!(error, TlsError::Read { source: pem::Error::Io(_), .. })
}

fn stamps(keys: &KeyFiles, clients: Option<&ClientFiles>) -> Option<Vec<Stamp>> {
    let clients = clients.into_iter().flat_map(|files| std::iter::once(&files.roots).chain(&files.revoked));
    let stamp = |file| {
        let metadata = fs::metadata(file).ok()?;
        Some((metadata.ino(), metadata.len(), metadata.modified().ok()))
    };
    [&keys.certificate, &keys.key].into_iter().chain(clients).map(stamp).collect()
}
