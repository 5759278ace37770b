//! TLS for devices that cannot be updated (decision 62).
//!
//! `TLS_RSA_WITH_AES_128_CBC_SHA` is the only cipher suite that every TLS 1.2 device must support, and some support no
//! other. rustls supports only ECDHE with GCM or ChaCha20, so OpenSSL performs the handshake here. Client certificates
//! are verified by the same code as on other listeners; OpenSSL checks only that the client has the private key.

use super::{
    ClientFiles, ClientPolicy, KeyFiles, TlsError, openssl_context, reloading::ReloadingFiles, server,
    verifier as verifier_of,
};
use crate::{AcceptFuture, Channel, Peer, Stream};
use openssl::{
    error::ErrorStack,
    ssl::{AlpnError, Ssl, SslContext, SslFiletype, SslMethod, SslVerifyMode, select_next_proto},
    x509::X509Name,
};
use rustls::{
    pki_types::{CertificateDer, UnixTime},
    server::danger::ClientCertVerifier,
};
use std::{io, net::SocketAddr, pin::Pin, sync::Arc};
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

/// TLS 1.2 cipher suites in the server's order of preference: first those that rustls also supports, then others with
/// ECDHE for forward secrecy, and last those that devices are required to support.
const SUITES: &str = "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:\
    ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305:\
    ECDHE-ECDSA-AES128-SHA256:ECDHE-RSA-AES128-SHA256:ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA:\
    ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA:\
    AES128-GCM-SHA256:AES256-GCM-SHA384:AES128-SHA256:AES256-SHA256:AES128-SHA:AES256-SHA";

/// The HTTPS channel of [`ReloadingTls`](super::ReloadingTls) with legacy TLS 1.2 cipher suites.
#[derive(Debug)]
pub struct OldSuites(Arc<ReloadingFiles<Server>>);

#[derive(Debug)]
struct Server {
    context: SslContext,
    /// `None`: clients need no certificate.
    verifier: Option<Arc<dyn ClientCertVerifier>>,
}

impl OldSuites {
    /// Creates the channel from the server's certificate and key files, and the files for verifying clients, if any.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn read(keys: KeyFiles, clients: Option<ClientFiles>) -> Result<OldSuites, TlsError> {
        old_suites_server(keys, clients, ClientPolicy::default())
    }

    /// Reads the files of a listener that also accepts clients without a certificate.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn with_optional_certificate(
        keys: KeyFiles,
        clients: Option<ClientFiles>,
    ) -> Result<OldSuites, TlsError> {
        old_suites_server(keys, clients, ClientPolicy::OPTIONAL)
    }

    async fn handshake(&self, socket: TcpStream, address: SocketAddr) -> io::Result<(Box<dyn Stream>, Peer)> {
        let revocations = self.0.watch_revocations();
        let server = self.0.current();
        let mut stream = SslStream::new(Ssl::new(&server.context)?, socket)?;
        let accepted = Pin::new(&mut stream).accept().await;
        accepted.map_err(|failure| failure.into_io_error().unwrap_or_else(io::Error::other))?;
        let ssl = stream.ssl();
        let further = ssl.peer_cert_chain().into_iter().flatten();
        let certificates = ssl.peer_certificate().map(|leaf| leaf.to_der()).into_iter();
        let certificates = certificates.chain(further.map(|certificate| certificate.to_der()));
        let certificates: Vec<CertificateDer<'static>> =
            certificates.map(|der| der.map(CertificateDer::from)).collect::<Result<_, _>>()?;
        if let Some(verifier) = &server.verifier
            && (verifier.client_auth_mandatory() || !certificates.is_empty())
        {
            let (leaf, further) = certificates
                .split_first()
                .ok_or_else(|| io::Error::other("the client presented no certificate"))?;
            verifier.verify_client_cert(leaf, further, UnixTime::now()).map_err(io::Error::other)?;
        }
        let stream = revocations.guard(stream, &certificates)?;
        Ok((stream, Peer { address, certificates, secure: true, session: None }))
    }
}

/// Like [`OldSuites::read`], with options for client certificates.
///
/// # Errors
/// [`TlsError`].
pub fn old_suites_server(
    keys: KeyFiles,
    clients: Option<ClientFiles>,
    policy: ClientPolicy,
) -> Result<OldSuites, TlsError> {
    ReloadingFiles::read(keys, clients, policy, read).map(OldSuites)
}

impl Channel for OldSuites {
    fn accept(&self, socket: TcpStream, address: SocketAddr) -> AcceptFuture<'_> {
        Box::pin(self.handshake(socket, address))
    }
}

fn read(keys: &KeyFiles, clients: Option<&ClientFiles>, auth: ClientPolicy) -> Result<Arc<Server>, TlsError> {
    // The same checks, with the same errors, as for other listeners.
    server(keys, clients)?;
    let verifier = clients.map(|clients| verifier_of(clients, auth)).transpose()?;
    let context = context(keys, clients, auth);
    let context = context.map_err(|error| TlsError::Parameters(rustls::Error::General(error.to_string())))?;
    Ok(Arc::new(Server { context, verifier }))
}

fn context(
    keys: &KeyFiles,
    clients: Option<&ClientFiles>,
    auth: ClientPolicy,
) -> Result<SslContext, ErrorStack> {
    // The context disables resumption, so every client presents its certificate, which may have been revoked.
    let mut context = openssl_context::context(SslMethod::tls_server())?;
    // A distribution may set a higher system-wide level, which would reject these suites or their hashes.
    context.set_security_level(1);
    context.set_cipher_list(SUITES)?;
    context.set_certificate_chain_file(&keys.certificate)?;
    context.set_private_key_file(&keys.key, SslFiletype::PEM)?;
    context.set_alpn_select_callback(|_, offered| {
        select_next_proto(b"\x02h2\x08http/1.1", offered).ok_or(AlpnError::NOACK)
    });
    if let Some(clients) = clients {
        context.set_client_ca_list(X509Name::load_client_ca_file(&clients.roots)?);
        let mut mode = SslVerifyMode::PEER;
        mode.set(SslVerifyMode::FAIL_IF_NO_PEER_CERT, !auth.is_optional);
        context.set_verify_callback(mode, |_, _| true);
    }
    Ok(context.build())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{ReloadingTls, has_nothing_in_common};
    use banyan_testkit::certificates::Factory;
    use openssl::{
        pkey::{PKey, Private},
        rsa::Rsa,
        ssl::{SslContextBuilder, SslVersion},
        x509::X509,
    };
    use rcgen::{KeyPair, PKCS_RSA_SHA256};
    use std::fs;
    use tokio::net::TcpListener;

    /// Old devices have RSA keys only.
    fn key() -> KeyPair {
        let key: PKey<Private> = PKey::from_rsa(Rsa::generate(2048).unwrap()).unwrap();
        let pem = String::from_utf8(key.private_key_to_pem_pkcs8().unwrap()).unwrap();
        KeyPair::from_pkcs8_pem_and_sign_algo(&pem, &PKCS_RSA_SHA256).unwrap()
    }

    fn files(factory: &Factory, name: &str) -> KeyFiles {
        let [certificate, key] = factory.pair(name);
        KeyFiles { certificate, key }
    }

    /// Connects a client with these cipher suites. Returns the server's result and the certificate that the client saw.
    async fn connect(
        channel: &dyn Channel,
        suites: &str,
        files: Option<&KeyFiles>,
    ) -> (io::Result<Peer>, Option<Vec<u8>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut context = SslContextBuilder::new(SslMethod::tls_client()).unwrap();
        context.set_max_proto_version(Some(SslVersion::TLS1_2)).unwrap();
        context.set_cipher_list(suites).unwrap();
        if let Some(files) = files {
            context.set_certificate_chain_file(&files.certificate).unwrap();
            context.set_private_key_file(&files.key, SslFiletype::PEM).unwrap();
        }
        let ssl = Ssl::new(&context.build()).unwrap();
        let client = async {
            let mut stream = SslStream::new(ssl, TcpStream::connect(address).await.unwrap()).unwrap();
            let connected = Pin::new(&mut stream).connect().await;
            let seen = stream.ssl().peer_certificate().map(|certificate| certificate.to_der().unwrap());
            seen.filter(|_| connected.is_ok())
        };
        let server = async {
            let (socket, address) = listener.accept().await.unwrap();
            channel.accept(socket, address).await.map(|(_, peer)| peer)
        };
        tokio::join!(server, client)
    }

    #[tokio::test]
    async fn a_device_with_one_legacy_suite_is_served() {
        let factory = Factory::with_keys(key);
        let keys = files(&factory, "edge");
        let old = OldSuites::read(keys.clone(), None).unwrap();
        let usual = ReloadingTls::read(keys, None).unwrap();
        for (suite, is_usual) in [
            ("AES128-SHA", false),
            ("AES128-SHA256", false),
            ("AES128-GCM-SHA256", false),
            ("ECDHE-RSA-AES128-SHA", false),
            ("ECDHE-RSA-AES128-GCM-SHA256", true),
        ] {
            let (served, seen) = connect(&old, suite, None).await;
            assert!(served.expect(suite).secure && seen.is_some());
            match connect(&usual, suite, None).await.0 {
                Ok(_) => assert!(is_usual, "{suite}"),
                Err(failure) => assert!(!is_usual && has_nothing_in_common(&failure), "{suite}: {failure}"),
            }
        }
        let (refused, _) = connect(&old, "NULL-SHA256:@SECLEVEL=0", None).await;
        assert!(has_nothing_in_common(&refused.unwrap_err()));
    }

    #[tokio::test]
    async fn client_certificates_are_verified_and_the_server_certificate_is_reloaded() {
        let [factory, other] = [(); 2].map(|()| Factory::with_keys(key));
        let clients = ClientFiles { roots: factory.path("ca.pem"), revoked: None };
        let channel = OldSuites::read(files(&factory, "edge"), Some(clients)).unwrap();
        let [known, stranger] = [&factory, &other].map(|factory| {
            factory.issue("box", 2, |_| {});
            files(factory, "box")
        });
        let (peer, seen) = connect(&channel, "AES128-SHA", Some(&known)).await;
        let leaf = fs::read(&known.certificate).unwrap();
        let leaf = X509::from_pem(&leaf).unwrap().to_der().unwrap();
        assert_eq!(peer.unwrap().certificates, [CertificateDer::from(leaf)]);
        for refused in [None, Some(&stranger)] {
            assert!(connect(&channel, "AES128-SHA", refused).await.0.is_err());
        }
        factory.issue_edge(3);
        let (_, renewed) = connect(&channel, "AES128-SHA", Some(&known)).await;
        assert!(renewed.is_some() && renewed != seen);
    }
}
