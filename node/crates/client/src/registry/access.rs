//! The lookup with which a node checks a subscriber.

use super::{Query, Registry, Response, unexpected};
use crate::RequestError;
use banyan_proto::v1;
use banyan_registry::device;

/// Returns the name, the protocol, the block and the deletion from the record of a device, which may be deleted.
///
/// # Errors
/// [`RequestError`].
pub async fn device_access(
    registry: &Registry,
    name: &str,
) -> Result<Option<v1::DeviceRecord>, RequestError> {
    match registry.query(device::slot(name), Query::Access(name.to_owned())).await? {
        None => Ok(None),
        Some(Response::Device(view)) => Ok(view.record),
        Some(_) => Err(unexpected()),
    }
}
