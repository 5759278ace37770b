//! TLS configuration from PEM files, with rustls, or with OpenSSL for legacy devices. Every error names the affected
//! file.

pub mod certificate;
mod certificate_channel;
mod certificates;
mod dtls_files;
mod old_suites;
pub(crate) mod openssl_context;
mod reloading;
mod revocation;
mod unverified;
mod version_1;

pub use certificate_channel::{CertificateChannel, Owners};
pub use certificates::Certificates;
pub use dtls_files::{DtlsCertificates, DtlsFiles};
pub use old_suites::{OldSuites, old_suites_server};
pub use reloading::{ReloadingTls, reloading_server};
pub use unverified::unverified;

pub use rustls::{ClientConfig, ServerConfig, pki_types::CertificateDer};

use rustls::{
    RootCertStore,
    crypto::CryptoProvider,
    pki_types::{CertificateRevocationListDer, PrivateKeyDer, pem, pem::PemObject},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A certificate chain (leaf first) and its private key, PEM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyFiles {
    /// The chain.
    pub certificate: PathBuf,
    /// PKCS#8, PKCS#1 or SEC1.
    pub key: PathBuf,
}

/// Files that determine which clients a server accepts: those with an unrevoked certificate from one of these roots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientFiles {
    /// The roots, PEM.
    pub roots: PathBuf,
    /// Revocation lists (RFC 5280), PEM. If set, every issuer in a client's chain must have a list here, because a
    /// certificate with unknown status is rejected. A list past its nextUpdate is still used.
    pub revoked: Option<PathBuf>,
}

/// Failure to set up TLS.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum TlsError {
    #[error("failed to read {}", file.display())]
    Read {
        file: PathBuf,
        #[source]
        source: pem::Error,
    },
    #[error("no certificate found in {}", file.display())]
    NoCertificate { file: PathBuf },
    #[error("no revocation list found in {}", file.display())]
    NoRevocationList { file: PathBuf },
    #[error("no trusted root certificates found on this machine; install the ca-certificates package")]
    NoPublicRoots,
    #[error("failed to parse a certificate in {}", file.display())]
    Unreadable {
        file: PathBuf,
        #[source]
        source: certificate::CertificateError,
    },
    #[error("a certificate in {} is not a valid root certificate", file.display())]
    Root {
        file: PathBuf,
        #[source]
        source: rustls::Error,
    },
    #[error("{} and {} are not a valid certificate and key pair", certificate.display(), key.display())]
    Identity {
        certificate: PathBuf,
        key: PathBuf,
        #[source]
        source: rustls::Error,
    },
    #[error("failed to set up client verification from {} and the revocation lists", roots.display())]
    Verifier {
        roots: PathBuf,
        #[source]
        source: rustls::server::VerifierBuilderError,
    },
    #[error("invalid TLS parameters")]
    Parameters(#[source] rustls::Error),
}

/// Returns the server configuration for HTTP and MQTT (ALPN h2, http/1.1 and mqtt). With `clients`, a client must
/// present a certificate, and its permissions depend on its identity.
pub fn server(files: &KeyFiles, clients: Option<&ClientFiles>) -> Result<Arc<ServerConfig>, TlsError> {
    server_for(files, clients, ClientPolicy::default())
}

/// The options of a listener that verifies client certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientPolicy {
    /// Clients without a certificate are accepted.
    pub is_optional: bool,
    /// A client's own certificate may be X.509 version 1.
    pub accepts_version_1: bool,
}

impl ClientPolicy {
    const OPTIONAL: ClientPolicy = ClientPolicy { is_optional: true, accepts_version_1: false };
}

fn server_for(
    files: &KeyFiles,
    clients: Option<&ClientFiles>,
    auth: ClientPolicy,
) -> Result<Arc<ServerConfig>, TlsError> {
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Parameters)?;
    let builder = match clients {
        None => builder.with_no_client_auth(),
        Some(files) => builder.with_client_cert_verifier(verifier(files, auth)?),
    };
    let mut config = builder
        .with_single_cert(certificates(&files.certificate)?, key(&files.key)?)
        .map_err(|source| identity_error(files, source))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec(), b"mqtt".to_vec()];
    Ok(Arc::new(config))
}

/// Returns an HTTP/1.1 client configuration that trusts the roots in one file and presents `identity` on request.
pub fn client(trusted: &Path, identity: Option<&KeyFiles>) -> Result<Arc<ClientConfig>, TlsError> {
    client_of(roots(trusted)?, identity)
}

/// Returns an HTTP/1.1 client configuration for public servers, which trusts the system's root certificates.
pub fn public_client(identity: Option<&KeyFiles>) -> Result<Arc<ClientConfig>, TlsError> {
    let mut store = RootCertStore::empty();
    // Some systems have roots that are no longer valid certificates.
    store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if store.is_empty() { Err(TlsError::NoPublicRoots) } else { client_of(store, identity) }
}

fn client_of(trusted: RootCertStore, identity: Option<&KeyFiles>) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Parameters)?
        .with_root_certificates(trusted);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(files) => builder
            .with_client_auth_cert(certificates(&files.certificate)?, key(&files.key)?)
            .map_err(|source| identity_error(files, source))?,
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns true if a handshake failed because the peers have no protocol version or cipher suite in common.
pub fn has_nothing_in_common(failure: &io::Error) -> bool {
    let Some(cause) = failure.get_ref() else { return false };
    if let Some(cause) = cause.downcast_ref::<rustls::Error>() {
        return matches!(cause, rustls::Error::PeerIncompatible(_));
    }
    let reasons = cause.downcast_ref::<openssl::ssl::Error>().and_then(openssl::ssl::Error::ssl_error);
    let mut reasons = reasons.into_iter().flat_map(|reasons| reasons.errors());
    reasons.any(|error| matches!(error.reason(), Some("no shared cipher" | "unsupported protocol")))
}

/// Returns the reason if a handshake failed because the client's certificate was rejected.
pub fn certificate_rejection(failure: &io::Error) -> Option<String> {
    match failure.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(rustls::CertificateError::Other(cause)) => Some(cause.to_string()),
        rejection @ rustls::Error::InvalidCertificate(_) => Some(rejection.to_string()),
        _ => None,
    }
}

/// Returns the verifier for client certificates.
fn verifier(files: &ClientFiles, auth: ClientPolicy) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let roots = Arc::new(roots(&files.roots)?);
    let revoked = files.revoked.as_deref().map(revocation_lists).transpose()?;
    let builder =
        WebPkiClientVerifier::builder_with_provider(roots, provider()).with_crls(revoked.unwrap_or_default());
    let builder = if auth.is_optional { builder.allow_unauthenticated() } else { builder };
    let usual =
        builder.build().map_err(|source| TlsError::Verifier { roots: files.roots.clone(), source })?;
    Ok(Arc::new(version_1::Verifier::new(usual, auth.accepts_version_1.then_some(files))?))
}

/// Returns the crypto provider; named explicitly, so that no process-wide default has to be installed.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    all_of(file, |file| TlsError::NoCertificate { file })
}

fn revocation_lists(file: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    all_of(file, |file| TlsError::NoRevocationList { file })
}

/// Returns all items of one kind in a file; if there are none, the error is `none`.
fn all_of<T: PemObject>(file: &Path, none: impl FnOnce(PathBuf) -> TlsError) -> Result<Vec<T>, TlsError> {
    let read = |source| TlsError::Read { file: file.to_owned(), source };
    let items: Vec<T> = T::pem_file_iter(file).map_err(read)?.collect::<Result<_, _>>().map_err(read)?;
    if items.is_empty() { Err(none(file.to_owned())) } else { Ok(items) }
}

fn key(file: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(file).map_err(|source| TlsError::Read { file: file.to_owned(), source })
}

fn roots(file: &Path) -> Result<RootCertStore, TlsError> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(file)? {
        store.add(certificate).map_err(|source| TlsError::Root { file: file.to_owned(), source })?;
    }
    Ok(store)
}

fn identity_error(files: &KeyFiles, source: rustls::Error) -> TlsError {
    TlsError::Identity { certificate: files.certificate.clone(), key: files.key.clone(), source }
}
