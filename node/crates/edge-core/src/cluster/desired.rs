//! Adds the secret values to a document on `desired` while it is sent to its own device (docs/decisions/0145).
//!
//! The stored document only names the secrets, and every other reader gets it as it is.

use super::{Forwarder, KEYS_TIMEOUT};
use banyan_client::{Client, RequestError, internal::application_secrets, registry::Registry};
use banyan_model::{
    Body, Entity, Method, Path, RequestPrimitive, ResponsePrimitive, Scl, Value, primitive::ReferencePoint,
    value::Representation,
};
use banyan_proto::release::LaterFeature;
use banyan_registry::documents::{self, DESIRED};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// Delay between two lookups for a message that waits for its secrets.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Returns the name of the application if a path is at or below its own container `desired`.
fn own_application<'a>(scl: &Scl, entity: &Entity, path: &'a Path) -> Option<&'a str> {
    let [collection, name, containers, container, ..] = path.segments() else { return None };
    let is_own = collection == "applications"
        && containers == "containers"
        && container == DESIRED
        && scl.local_path(&entity.0).is_some_and(|own| own.segments() == &path.segments()[..2]);
    is_own.then_some(name)
}

/// Returns false if no document can be from a leader that leaves out secrets.
fn is_supported(client: &Client) -> bool {
    client.map().borrow().as_ref().is_some_and(|map| LaterFeature::FleetOperations.is_in(&map.features))
}

/// Returns true if a message in the container at `path` must get its secrets before it is sent to this entity.
pub fn lacks_secrets(scl: &Scl, entity: &Entity, path: impl FnOnce() -> Path, payload: &[u8]) -> bool {
    documents::may_name_secrets(payload)
        && own_application(scl, entity, &path()).is_some()
        && documents::names_secrets(payload)
}

/// Returns a message for which [`lacks_secrets`] is true with its secrets. Retries until the cluster responds. If the secrets
/// cannot be decrypted, the message stays as it is, so that it does not hold back the device's other messages.
pub fn with_secrets(client: Client, container: &Path, payload: Bytes) -> BoxFuture<'static, Bytes> {
    let name = container.segments().get(1).cloned().unwrap_or_default();
    let registry = Registry::new(client, KEYS_TIMEOUT);
    async move {
        loop {
            match application_secrets(&registry, &name).await {
                Ok(opened) => return documents::with_secrets(&payload, &opened).map_or(payload, Bytes::from),
                Err(RequestError::Refused(why)) => {
                    warn!(device = name, why, "sent the desired values of a device without its secrets");
                    return payload;
                }
                Err(error) => {
                    warn!(device = name, %error, "failed to fetch the secret values of a device; retrying")
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }
    .boxed()
}

impl Forwarder {
    /// Returns the name of the application that reads its own container `desired` with this request.
    pub(super) fn reader_of_secrets(&self, request: &RequestPrimitive) -> Option<String> {
        // Another SCL acts for the entities that it names, so it is not the device itself.
        let is_direct = request.reference_point != ReferencePoint::Mid
            && request.via.is_empty()
            && request.onem2m.is_none();
        if !self.sends_secrets || request.method != Method::Retrieve || !is_direct {
            return None;
        }
        let name = own_application(&self.contacts.scl, &request.requesting_entity, &request.target)?;
        is_supported(&self.client).then(|| name.to_owned())
    }

    /// Adds an application's secrets to the documents in a response.
    pub(super) async fn add_secrets(
        &self,
        name: &str,
        response: &mut ResponsePrimitive,
    ) -> Result<(), RequestError> {
        let mut lacks_secrets = false;
        edit_body(&mut response.body, &mut |document| lacks_secrets |= documents::names_secrets(document));
        if lacks_secrets {
            let opened = application_secrets(&Registry::new(self.client.clone(), self.timeout), name).await?;
            edit_body(&mut response.body, &mut |document| {
                if let Some(whole) = documents::with_secrets(document, &opened) {
                    *document = whole.into();
                }
            });
        }
        Ok(())
    }
}

/// Calls `edit` with the content of each instance in a body.
fn edit_body(body: &mut Body, edit: &mut dyn FnMut(&mut Bytes)) {
    match body {
        Body::Raw { bytes, .. } => edit(bytes),
        Body::Representation(resource) => edit_resource(resource, edit),
        Body::Attribute { value, .. } => edit_value(value, edit),
        Body::None | Body::Message(_) | Body::Readings(_) | Body::Malformed(_) => {}
    }
}

fn edit_resource(resource: &mut Representation, edit: &mut dyn FnMut(&mut Bytes)) {
    resource.attributes.iter_mut().for_each(|(_, value)| edit_value(value, edit));
    if let (Some(Value::Content(content)), Some(_)) = (resource.get("content"), resource.get("contentSize")) {
        let size = Value::Long(content.bytes.len().try_into().unwrap_or(i64::MAX));
        resource.set("contentSize", size);
    }
}

fn edit_value(value: &mut Value, edit: &mut dyn FnMut(&mut Bytes)) {
    match value {
        Value::Content(content) => edit(&mut content.bytes),
        Value::Struct(inner) => inner.fields.iter_mut().for_each(|(_, value)| edit_value(value, edit)),
        Value::Resource(inner) => edit_resource(inner, edit),
        _ => {}
    }
}
