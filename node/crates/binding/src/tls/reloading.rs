//! TLS files of a server that are checked for every connection and read again when one of them changed: a renewed
//! certificate or revocation list needs no restart.
//!
//! If the changed files are invalid, the last valid ones stay in use until the files change again; files that exist and
//! cannot be read at the moment are tried again with the next connection. Existing connections are not affected. TLS
//! sessions made with earlier files are not resumed, since their certificates would not be checked against the new
//! revocation lists.

use super::{ClientAuth, ClientFiles, KeyFiles, ServerConfig, TlsError, server, server_for};
use parking_lot::Mutex;
use rustls::{pki_types::pem, server::NoServerSessionStorage};
use std::{fs, os::unix::fs::MetadataExt, sync::Arc, time::SystemTime};

/// TLS configuration of a listener, from files that may be replaced at any time.
#[derive(Debug)]
pub struct ReloadingTls(ReloadingFiles<ServerConfig>);

impl ReloadingTls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn read(keys: KeyFiles, clients: Option<ClientFiles>) -> Result<ReloadingTls, TlsError> {
        ReloadingFiles::read(keys, clients, server).map(ReloadingTls)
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
        ReloadingFiles::read(keys, clients, |keys, clients| server_for(keys, clients, ClientAuth::Optional))
            .map(ReloadingTls)
    }

    /// Reads the files of a listener that uses the exporter of its sessions.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn exporting(keys: KeyFiles, clients: ClientFiles) -> Result<ReloadingTls, TlsError> {
        ReloadingFiles::read(keys, Some(clients), exporting).map(ReloadingTls)
    }

    /// Returns the configuration from the current files.
    pub fn current(&self) -> Arc<ServerConfig> {
        self.0.current()
    }
}

/// Makes a configuration from the files.
type Make<T> = fn(&KeyFiles, Option<&ClientFiles>) -> Result<Arc<T>, TlsError>;

/// A configuration that is made again when one of its files has changed.
#[derive(Debug)]
pub(super) struct ReloadingFiles<T> {
    keys: KeyFiles,
    clients: Option<ClientFiles>,
    make: Make<T>,
    last: Mutex<LoadedFiles<T>>,
}

#[derive(Debug)]
struct LoadedFiles<T> {
    config: Arc<T>,
    /// Stamps of the files at the last attempt, successful or not; `None` if one of them was missing.
    tried: Option<Vec<Stamp>>,
}

/// Properties of a file that change when it is replaced or written: inode, size, time.
type Stamp = (u64, u64, Option<SystemTime>);

impl<T> ReloadingFiles<T> {
    pub(super) fn read(
        keys: KeyFiles,
        clients: Option<ClientFiles>,
        make: Make<T>,
    ) -> Result<ReloadingFiles<T>, TlsError> {
        // Stamps are taken before the files are read: a file that is replaced in between is read again.
        let tried = stamps(&keys, clients.as_ref());
        let config = make(&keys, clients.as_ref())?;
        Ok(ReloadingFiles { keys, clients, make, last: Mutex::new(LoadedFiles { config, tried }) })
    }

    pub(super) fn current(&self) -> Arc<T> {
        let stamps = stamps(&self.keys, self.clients.as_ref());
        let mut last = self.last.lock();
        if stamps != last.tried {
            match (self.make)(&self.keys, self.clients.as_ref()) {
                Ok(config) => {
                    tracing::info!(certificate = %self.keys.certificate.display(), "TLS files were read again");
                    last.config = config;
                }
                Err(error) => {
                    // The process may be out of file descriptors: a revocation must not wait until the files change
                    // again.
                    let passes = stamps.is_some() && is_io(&error);
                    let error = &error as &dyn std::error::Error;
                    tracing::warn!(error, "changed TLS files cannot be used; those before stay in use");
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

/// Refuses TLS 1.2 without extended master secret (RFC 7627), without which an exporter proves nothing.
fn exporting(keys: &KeyFiles, clients: Option<&ClientFiles>) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = Arc::unwrap_or_clone(server(keys, clients)?);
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
