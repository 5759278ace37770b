//! Certificates that are valid for ten years. The keys of the cluster CA and the HTTPS CA are discarded after use.

use super::api::Entries;
use banyan_client::{EDGE_NAME, NODE_NAME};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, Error,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};

const VALID: Duration = Duration::days(3_650);
/// How far certificates are backdated, to tolerate clock skew.
const BEFORE: Duration = Duration::hours(1);

/// Names of entries that Kubernetes and cert-manager expect.
pub(crate) const CA: &str = "ca.crt";
pub(crate) const CERTIFICATE: &str = "tls.crt";
pub(crate) const KEY: &str = "tls.key";
/// Names, in the nodes' Secret, of the entries that become `tls.crt` and `tls.key` in the edges' Secret.
pub(crate) const EDGE_CERTIFICATE: &str = "edge.crt";
pub(crate) const EDGE_KEY: &str = "edge.key";

/// Returns the node and edge certificates, both from one CA. The name in a certificate is a role, not a host.
pub(crate) fn of_cluster() -> Result<Entries, Error> {
    let ca = authority("banyan cluster CA")?;
    let both = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let mut entries = Entries::from([(CA.to_owned(), ca.pem())]);
    for (role, certificate, key) in [(NODE_NAME, CERTIFICATE, KEY), (EDGE_NAME, EDGE_CERTIFICATE, EDGE_KEY)] {
        let issued = issue(&ca, wanted(role, vec![role.to_owned()])?, &both)?;
        entries.extend([(certificate.to_owned(), issued.0), (key.to_owned(), issued.1)]);
    }
    Ok(entries)
}

/// Extracts the edges' entries from the nodes' entries; `None` if this command did not create them.
pub(crate) fn of_edges(nodes: &Entries) -> Option<Entries> {
    let copied = [(CA, CA), (CERTIFICATE, EDGE_CERTIFICATE), (KEY, EDGE_KEY)];
    copied.into_iter().map(|(to, from)| Some((to.to_owned(), nodes.get(from)?.clone()))).collect()
}

/// Returns a server certificate for host names and IP addresses.
pub(crate) fn of_hosts(hosts: &[String]) -> Result<Entries, Error> {
    let ca = authority("banyan HTTPS CA")?;
    let (certificate, key) =
        issue(&ca, wanted("banyan HTTPS", hosts.to_vec())?, &[ExtendedKeyUsagePurpose::ServerAuth])?;
    Ok(Entries::from([
        (CA.to_owned(), ca.pem()),
        (CERTIFICATE.to_owned(), certificate),
        (KEY.to_owned(), key),
    ]))
}

pub(crate) fn authority(name: &str) -> Result<CertifiedIssuer<'static, KeyPair>, Error> {
    CertifiedIssuer::self_signed(authority_parameters(name)?, KeyPair::generate()?)
}

pub(crate) fn authority_parameters(name: &str) -> Result<CertificateParams, Error> {
    let mut params = wanted(name, Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(params)
}

/// Issues a certificate; returns it with its key.
pub(crate) fn issue(
    ca: &Issuer<'static, KeyPair>,
    mut params: CertificateParams,
    usages: &[ExtendedKeyUsagePurpose],
) -> Result<(String, String), Error> {
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = usages.to_vec();
    params.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    Ok((params.signed_by(&key, ca)?.pem(), key.serialize_pem()))
}

pub(crate) fn wanted(name: &str, hosts: Vec<String>) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - BEFORE;
    params.not_after = now + VALID;
    Ok(params)
}
