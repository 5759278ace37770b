//! Records the entity and body of a request, for the console.

use banyan_model::Entity;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;

/// Maximum number of body bytes that are recorded.
const BODY_MAX: usize = 4 << 10;

/// Records details of a request that its headers do not show, if put into the request's extensions.
#[derive(Clone, Debug, Default)]
pub struct RequestTap(Arc<Mutex<RequestDetails>>);

/// Details that a [`RequestTap`] recorded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RequestDetails {
    /// The requestingEntity; `None` if none was accepted.
    pub entity: Option<Entity>,
    /// The first bytes of the body.
    pub body: Bytes,
}

impl RequestTap {
    pub(super) fn entity(&self, entity: &Entity) {
        self.0.lock().entity = Some(entity.clone());
    }

    pub(super) fn body(&self, bytes: &Bytes) {
        self.0.lock().body = Bytes::copy_from_slice(&bytes[..bytes.len().min(BODY_MAX)]);
    }

    /// Returns the details, which are complete once the request has been handled.
    pub fn seen(&self) -> RequestDetails {
        self.0.lock().clone()
    }
}

/// Replaces the body that a tap has recorded, unless it is empty.
pub fn replace_tapped_body(tap: &RequestTap, text: &'static str) {
    let body = &mut tap.0.lock().body;
    if !body.is_empty() {
        *body = Bytes::from_static(text.as_bytes());
    }
}
