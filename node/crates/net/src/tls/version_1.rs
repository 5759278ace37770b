//! Verifies client certificates of X.509 version 1, which rustls cannot parse. `openssl x509 -req` of OpenSSL 3.0 creates
//! them unless it gets extensions, so many existing devices have one. OpenSSL verifies their chains.

use super::{
    ClientFiles, TlsError,
    certificate::{self, CertificateId},
    certificates, provider, revocation_lists,
};
use openssl::{
    error::ErrorStack,
    stack::Stack,
    x509::{
        X509, X509PurposeId, X509StoreContext,
        store::X509StoreBuilder,
        verify::{X509VerifyFlags, X509VerifyParam},
    },
};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use std::{collections::HashSet, sync::Arc};

/// OpenSSL's level for 112 bits of security, which excludes SHA-1 and RSA keys below 2,048 bits, as rustls does.
const SECURITY_LEVEL: i32 = 2;

/// Passes all other certificates to the usual verifier.
#[derive(Debug)]
pub(super) struct Verifier {
    usual: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    /// `None` if version 1 is rejected.
    trust: Option<Trust>,
}

#[derive(Debug)]
struct Trust {
    roots: Vec<X509>,
    /// The issuers that have a revocation list; `None` if revocation is not checked.
    listed_issuers: Option<HashSet<Vec<u8>>>,
    revoked: HashSet<CertificateId>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

fn rejection(why: impl ToString) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(why.to_string())))).into()
}

impl Verifier {
    /// Creates a verifier that accepts version 1 if it has `files`.
    pub(super) fn new(
        usual: Arc<dyn ClientCertVerifier>,
        files: Option<&ClientFiles>,
    ) -> Result<Verifier, TlsError> {
        let trust = files.map(Trust::read).transpose()?;
        Ok(Verifier { usual, algorithms: provider().signature_verification_algorithms, trust })
    }
}

impl Trust {
    fn read(files: &ClientFiles) -> Result<Trust, TlsError> {
        let roots: Result<_, _> =
            certificates(&files.roots)?.iter().map(|root| X509::from_der(root)).collect();
        let roots =
            roots.map_err(|error| TlsError::Root { file: files.roots.clone(), source: rejection(error) })?;
        let mut trust = Trust { roots, listed_issuers: None, revoked: HashSet::new() };
        if let Some(file) = &files.revoked {
            let unreadable = |source| TlsError::Unreadable { file: file.clone(), source };
            for list in revocation_lists(file)? {
                trust
                    .listed_issuers
                    .get_or_insert_default()
                    .insert(certificate::issuer_of(&list).map_err(unreadable)?);
                trust.revoked.extend(certificate::revoked_by(&list).map_err(unreadable)?);
            }
        }
        Ok(trust)
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let chain = self.chain(leaf, others, now).map_err(rejection)?.map_err(rejection)?;
        let Some(listed_issuers) = &self.listed_issuers else { return Ok(()) };
        // The last certificate is the root.
        for certificate in &chain[..chain.len().saturating_sub(1)] {
            let id = certificate::id(certificate).map_err(rejection)?;
            if self.revoked.contains(&id) {
                return Err(CertificateError::Revoked.into());
            }
            if !listed_issuers.contains(&id.issuer) {
                return Err(CertificateError::UnknownRevocationStatus.into());
            }
        }
        Ok(())
    }

    /// Returns the chain from the leaf to a root, or the reason why there is none.
    fn chain(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Result<Vec<CertificateDer<'static>>, &'static str>, ErrorStack> {
        let mut parameters = X509VerifyParam::new()?;
        // A root need not be self-signed.
        parameters.set_flags(X509VerifyFlags::PARTIAL_CHAIN)?;
        parameters.set_purpose(X509PurposeId::SSL_CLIENT)?;
        parameters.set_auth_level(SECURITY_LEVEL);
        parameters.set_time(now.as_secs().cast_signed());
        let mut store = X509StoreBuilder::new()?;
        store.set_param(&parameters)?;
        self.roots.iter().try_for_each(|root| store.add_cert(root.clone()))?;
        let mut intermediates = Stack::new()?;
        others.iter().try_for_each(|other| intermediates.push(X509::from_der(other)?))?;
        let leaf = X509::from_der(leaf)?;
        X509StoreContext::new()?.init(&store.build(), &leaf, &intermediates, |context| {
            if !context.verify_cert()? {
                return Ok(Err(context.error().error_string()));
            }
            let chain = context.chain().into_iter().flatten();
            chain
                .map(|certificate| certificate.to_der().map(CertificateDer::from))
                .collect::<Result<_, _>>()
                .map(Ok)
        })
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.usual.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.usual.root_hint_subjects()
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match (certificate::version_1_key(leaf), &self.trust) {
            (None, _) => self.usual.verify_client_cert(leaf, others, now),
            (Some(_), Some(trust)) => {
                trust.verify(leaf, others, now).map(|()| ClientCertVerified::assertion())
            }
            (Some(_), None) => Err(rejection(
                "the certificate is X.509 version 1; issue it with extensions, or see version_1_certificates in docs/access.md",
            )),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some((_, key)) = certificate::version_1_key(leaf) else {
            return self.usual.verify_tls12_signature(message, leaf, signed);
        };
        // In TLS 1.2, a scheme does not name the curve.
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        if algorithms.any(|algorithm| algorithm.verify_signature(&key, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match certificate::version_1_key(leaf) {
            Some((key, _)) => {
                verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
            }
            None => self.usual.verify_tls13_signature(message, leaf, signed),
        }
    }
}
