//! The guard's checks on the device listeners.
//!
//! Above a rate limit, a request that would open a session is rejected, and the device retries later. A request within
//! a session is delayed instead, because a session with many requests would otherwise never finish.

use super::service::Devices;
use crate::common::{plain, sessions};
use banyan_http::Response;
use banyan_model::{Entity, Path, ResponsePrimitive, Scl};
use banyan_net::Peer;
use http::{StatusCode, header, request::Parts};

impl Devices {
    /// Counts a request against the limit of its source, before any credential is checked, and checks its Host and Origin.
    pub(crate) async fn check_source(&self, head: &Parts, peer: &Peer) -> Result<(), Box<Response>> {
        if self.is_in_session(head) {
            self.guard.wait_source(peer.address).await;
        } else {
            self.guard.count_source(peer.address).map_err(|rejection| retry_later(&rejection))?;
        }
        let page = self.guard.check_page(self.plain_address, peer, &head.headers);
        page.map_err(|refusal| plain(StatusCode::FORBIDDEN, &refusal.info).into())
    }

    pub(super) fn is_in_session(&self, head: &Parts) -> bool {
        self.sessions.has(&sessions::numbers(&head.headers)) || self.dm.has(&head.uri)
    }

    /// Counts the first request of a session against the limits of its device.
    pub(crate) fn count_device(&self, scl: &Scl, device: &Path) -> Result<(), Box<Response>> {
        self.guard
            .count_entity(scl, &Entity(scl.address(device)))
            .map_err(|rejection| retry_later(&rejection))
    }

    /// Waits until the rate limit allows another request in a device's session, and counts it.
    pub(crate) async fn wait_for_turn(&self, scl: &Scl, device: &Path) {
        self.guard.wait_entity(scl, &Entity(scl.address(device))).await;
    }
}

pub(super) fn retry_later(rejection: &ResponsePrimitive) -> Box<Response> {
    let mut response = plain(StatusCode::SERVICE_UNAVAILABLE, &rejection.info);
    let seconds = rejection.retry_after_ms.unwrap_or_default().div_ceil(1_000).max(1);
    response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    response.into()
}
