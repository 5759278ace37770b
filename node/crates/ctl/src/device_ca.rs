//! The CA for the device certificates with which gateways bootstrap. `banyan init` creates the CA, and keeps its key.

use crate::{
    CtlError,
    secrets::certificates::{authority, authority_parameters, issue, wanted},
    template::read_ca,
};
use banyan_model::security::M2mNodeId;
use base64::{Engine, prelude::BASE64_STANDARD};
use rcgen::{Error, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType};
use std::path::Path;

const NAME: &str = "banyan device CA";

/// Returns the certificate and the key of a new CA.
pub(crate) fn generate() -> Result<(String, String), Error> {
    let ca = authority(NAME)?;
    Ok((ca.pem(), ca.key().serialize_pem()))
}

/// Returns a device certificate and its key. `ca` is the CA's certificate, whose key has the extension `key`.
pub(crate) fn issue_for(ca: &Path, name: &str, node: M2mNodeId) -> Result<(String, String), CtlError> {
    let certificate = read_ca(ca)?;
    let key_file = ca.with_extension("key");
    let key = KeyPair::from_pem(&crate::keys::read(&key_file)?);
    let Some(key) = key.ok().filter(|key| is_generated_with(&certificate, key)) else {
        return Err(CtlError::NotPlaced(format!(
            "{} and {} are not a device CA from `banyan init`; for another CA, see docs/access.md",
            ca.display(),
            key_file.display()
        )));
    };
    sign(key, name, node)
        .map_err(|error| CtlError::NotPlaced(format!("failed to issue the device certificate: {error}")))
}

/// Returns true if a certificate has this key and the name that [`sign`] writes as the issuer.
fn is_generated_with(certificate: &str, key: &KeyPair) -> bool {
    let base64: String = certificate.lines().filter(|line| !line.starts_with('-')).collect();
    BASE64_STANDARD.decode(base64).is_ok_and(|der| {
        [NAME.as_bytes(), key.public_key_raw()]
            .iter()
            .all(|part| der.windows(part.len()).any(|bytes| bytes == *part))
    })
}

fn sign(key: KeyPair, name: &str, node: M2mNodeId) -> Result<(String, String), Error> {
    let mut parameters = wanted(name, Vec::new())?;
    parameters.subject_alt_names.push(SanType::URI(format!("urn:banyan:node:{node}").try_into()?));
    issue(&Issuer::new(authority_parameters(NAME)?, key), parameters, &[ExtendedKeyUsagePurpose::ClientAuth])
}
