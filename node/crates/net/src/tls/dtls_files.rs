//! The certificate files of a DTLS listener. OpenSSL performs the handshake, and checks only that the client has its private
//! key. The client's chain is verified by the same code as on other listeners.

use super::{
    ClientFiles, ClientPolicy, KeyFiles, TlsError, certificates, key, reloading::ReloadingFiles, server,
    verifier,
};
use openssl::{
    error::ErrorStack,
    pkey::{Id, PKey, Private},
    ssl::{SslRef, SslVerifyMode},
    x509::X509,
};
use rustls::{
    pki_types::{CertificateDer, UnixTime},
    server::danger::ClientCertVerifier,
};
use std::sync::Arc;

/// Certificate files that may be replaced at any time. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DtlsFiles(Arc<ReloadingFiles<DtlsCertificates>>);

/// One version of the contents of [`DtlsFiles`].
#[derive(Debug)]
pub struct DtlsCertificates {
    leaf_der: Arc<[u8]>,
    leaf: X509,
    intermediates: Vec<X509>,
    key: PKey<Private>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl DtlsFiles {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn read(keys: KeyFiles, clients: ClientFiles, policy: ClientPolicy) -> Result<DtlsFiles, TlsError> {
        ReloadingFiles::read(keys, Some(clients), policy, read).map(DtlsFiles)
    }

    /// Returns the current contents. The pointer stays the same until a file changes.
    pub fn current(&self) -> Arc<DtlsCertificates> {
        self.0.current()
    }
}

impl DtlsCertificates {
    /// Returns the server's certificate in DER.
    pub fn leaf(&self) -> Arc<[u8]> {
        Arc::clone(&self.leaf_der)
    }

    /// Lets a handshake use certificates. The caller must [verify](DtlsCertificates::verify) the client's chain.
    ///
    /// # Errors
    /// OpenSSL is out of memory.
    pub fn configure(&self, ssl: &mut SslRef) -> Result<(), ErrorStack> {
        ssl.set_certificate(&self.leaf)?;
        ssl.set_private_key(&self.key)?;
        ssl.set_verify_callback(SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT, |_, _| true);
        self.intermediates.iter().try_for_each(|certificate| ssl.add_chain_cert(certificate.clone()))
    }

    /// Verifies a client's chain, leaf first.
    ///
    /// # Errors
    /// The chain is untrusted, expired or revoked.
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (leaf, intermediates) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).map(drop)
    }
}

fn read(
    keys: &KeyFiles,
    clients: Option<&ClientFiles>,
    policy: ClientPolicy,
) -> Result<Arc<DtlsCertificates>, TlsError> {
    // The same checks, with the same errors, as for other listeners.
    server(keys, None)?;
    let invalid = |why: String| TlsError::Parameters(rustls::Error::General(why));
    let key = PKey::private_key_from_der(key(&keys.key)?.secret_der());
    let key = key.map_err(|error| invalid(error.to_string()))?;
    if key.id() != Id::EC {
        return Err(invalid(format!("{} is not an ECDSA key; use a P-256 key for DTLS", keys.key.display())));
    }
    let chain = certificates(&keys.certificate)?;
    let parse = |der: &CertificateDer<'_>| X509::from_der(der).map_err(|error| invalid(error.to_string()));
    Ok(Arc::new(DtlsCertificates {
        leaf_der: chain[0][..].into(),
        leaf: parse(&chain[0])?,
        intermediates: chain[1..].iter().map(parse).collect::<Result<_, _>>()?,
        key,
        verifier: verifier(clients.expect("`DtlsFiles::read` requires them"), policy)?,
    }))
}
