//! Reads names and other fields of a certificate (RFC 5280).
//!
//! rustls verifies a chain but does not report its names. This module verifies nothing: use it only for certificates
//! that a handshake has verified.

use aws_lc_rs::digest;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::{
    asn1_rs::Header,
    certificate::X509Certificate,
    extensions::GeneralName,
    nom,
    prelude::{FromDer, X509Error},
    revocation_list::CertificateRevocationList,
};

/// The ASN.1 tag of a certificate's version, which version 1 omits.
const VERSION_TAG: u8 = 0xA0;

/// A verified certificate that cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("failed to parse the certificate")]
pub struct CertificateError(#[source] X509Error);

/// Returns the URIs in the certificate's subjectAltName, unchanged.
///
/// # Errors
/// [`CertificateError`].
pub fn uris(certificate: &CertificateDer<'_>) -> Result<Vec<String>, CertificateError> {
    names(certificate, |name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    })
}

/// Returns the DNS names in the certificate's subjectAltName, in lower case.
///
/// # Errors
/// [`CertificateError`].
pub fn dns_names(certificate: &CertificateDer<'_>) -> Result<Vec<String>, CertificateError> {
    names(certificate, |name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    })
}

/// Returns the subject's commonName, or `None` if there is none or more than one, which would be ambiguous.
///
/// # Errors
/// [`CertificateError`].
pub fn common_name(certificate: &CertificateDer<'_>) -> Result<Option<String>, CertificateError> {
    let certificate = parse(certificate)?;
    let mut names = certificate.subject().iter_common_name();
    let first = names.next().and_then(|name| name.as_str().ok()).map(str::to_owned);
    Ok(first.filter(|_| names.next().is_none()))
}

/// Returns the certificate's serialNumber as the bytes of a signed integer.
///
/// # Errors
/// [`CertificateError`].
pub fn serial(certificate: &CertificateDer<'_>) -> Result<Vec<u8>, CertificateError> {
    Ok(parse(certificate)?.raw_serial().to_vec())
}

/// Returns the certificate's expiration time, in seconds since the Unix epoch.
///
/// # Errors
/// [`CertificateError`].
pub fn expires(certificate: &CertificateDer<'_>) -> Result<i64, CertificateError> {
    Ok(parse(certificate)?.validity().not_after.timestamp())
}

/// Parses a hexadecimal SHA-256 fingerprint, with or without colons. Returns `None` for any other text.
pub fn fingerprint(text: &str) -> Option<[u8; 32]> {
    let digits = text.chars().filter(|c| *c != ':').map(|c| c.to_digit(16)?.try_into().ok());
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    let bytes: Vec<u8> = digits.chunks_exact(2).map(|pair| pair[0] << 4 | pair[1]).collect();
    (digits.len() == 64).then(|| bytes.try_into().ok()).flatten()
}

/// Returns the certificate's SHA-256 fingerprint, like `openssl x509 -fingerprint -sha256`.
pub fn sha256(certificate: &CertificateDer<'_>) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, certificate).as_ref());
    bytes
}

/// The issuer and serial number, which identify a certificate in a revocation list.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(super) struct CertificateId {
    pub(super) issuer: Vec<u8>,
    serial: Vec<u8>,
}

pub(super) fn id(certificate: &CertificateDer<'_>) -> Result<CertificateId, CertificateError> {
    let certificate = parse(certificate)?;
    Ok(CertificateId {
        issuer: certificate.issuer().as_raw().to_vec(),
        serial: certificate.raw_serial().to_vec(),
    })
}

/// Returns the public key of a certificate if it is X.509 version 1: as SubjectPublicKeyInfo, and by itself.
pub(super) fn version_1_key(certificate: &CertificateDer<'_>) -> Option<(Vec<u8>, Vec<u8>)> {
    // The later versions start their signed part with the tag of the version, so they need not be parsed.
    let (whole, _) = Header::from_der(certificate).ok()?;
    let (signed, _) = Header::from_der(whole).ok()?;
    if signed.first() == Some(&VERSION_TAG) {
        return None;
    }
    let certificate = parse(certificate).ok()?;
    let key = certificate.public_key();
    Some((key.raw.to_vec(), key.subject_public_key.data.to_vec()))
}

/// Returns the issuer of a revocation list.
pub(super) fn issuer_of(list: &CertificateRevocationListDer<'_>) -> Result<Vec<u8>, CertificateError> {
    Ok(CertificateRevocationList::from_der(list).map_err(unreadable)?.1.issuer().as_raw().to_vec())
}

/// Returns the certificates in a revocation list.
pub(super) fn revoked_by(
    list: &CertificateRevocationListDer<'_>,
) -> Result<Vec<CertificateId>, CertificateError> {
    let (_, list) = CertificateRevocationList::from_der(list).map_err(unreadable)?;
    let id =
        |serial: &[u8]| CertificateId { issuer: list.issuer().as_raw().to_vec(), serial: serial.to_vec() };
    Ok(list.iter_revoked_certificates().map(|revoked| id(revoked.raw_serial())).collect())
}

fn names(
    certificate: &CertificateDer<'_>,
    wanted: impl Fn(&GeneralName<'_>) -> Option<String>,
) -> Result<Vec<String>, CertificateError> {
    let certificate = parse(certificate)?;
    let alternative = certificate.subject_alternative_name().map_err(CertificateError)?;
    Ok(alternative
        .map(|found| found.value.general_names.iter().filter_map(wanted).collect())
        .unwrap_or_default())
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CertificateError> {
    X509Certificate::from_der(certificate).map(|(_, certificate)| certificate).map_err(unreadable)
}

fn unreadable(failure: nom::Err<X509Error>) -> CertificateError {
    CertificateError(match failure {
        nom::Err::Error(why) | nom::Err::Failure(why) => why,
        nom::Err::Incomplete(_) => X509Error::InvalidCertificate,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    fn made(change: impl FnOnce(&mut CertificateParams)) -> CertificateDer<'static> {
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = rcgen::DistinguishedName::new();
        change(&mut parameters);
        parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
    }

    #[test]
    fn names_are_read_by_their_kind() {
        let certificate = made(|wanted| {
            wanted.not_after = rcgen::date_time_ymd(2030, 1, 1);
            wanted.serial_number = Some(0x1_0203_u64.into());
            wanted.distinguished_name.push(DnType::CommonName, "meter 7");
            wanted.subject_alt_names = vec![
                SanType::URI("urn:banyan:app:a".try_into().unwrap()),
                SanType::DnsName("Host.Example.com".try_into().unwrap()),
                SanType::URI("https://h/m2m/applications/b".try_into().unwrap()),
            ];
        });
        assert_eq!(uris(&certificate).unwrap(), ["urn:banyan:app:a", "https://h/m2m/applications/b"]);
        assert_eq!(dns_names(&certificate).unwrap(), ["host.example.com"]);
        assert_eq!(common_name(&certificate).unwrap().as_deref(), Some("meter 7"));
        assert_eq!(serial(&certificate).unwrap(), [1, 2, 3]);
        assert_eq!(expires(&certificate).unwrap(), 1_893_456_000);
        assert_ne!(sha256(&certificate), sha256(&made(|_| {})));
    }

    #[test]
    fn missing_names_are_empty_and_garbage_is_an_error() {
        let bare = made(|_| {});
        assert_eq!(uris(&bare).unwrap(), Vec::<String>::new());
        assert_eq!(common_name(&bare).unwrap(), None);
        let garbage = CertificateDer::from(vec![0x30, 0x03, 0x02]);
        assert!(uris(&garbage).is_err() && common_name(&garbage).is_err() && serial(&garbage).is_err());
    }
}
