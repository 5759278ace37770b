//! The lookup of the secret values of a device that is an application (docs/decisions/0145).

use super::{Query, Registry, Response, unexpected};
use crate::RequestError;
use banyan_proto::v1;
use banyan_registry::device;

/// Returns the decrypted secrets among an application's desired values. The cluster must use the feature `fleet-operations`.
///
/// # Errors
/// [`RequestError`].
pub async fn application_secrets(registry: &Registry, name: &str) -> Result<v1::OpenedSecrets, RequestError> {
    match registry.query(device::slot(name), Query::Secrets(name.to_owned())).await? {
        None => Ok(v1::OpenedSecrets::default()),
        Some(Response::Secrets(opened)) => Ok(opened),
        Some(_) => Err(unexpected()),
    }
}
