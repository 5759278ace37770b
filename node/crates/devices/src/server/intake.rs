//! Reads request bodies from devices. Unauthenticated clients are limited to short messages, but a device may list its
//! whole data model.
//!
//! An oversized message is read to the end and discarded, because some devices read no response until they have sent
//! everything.

use super::{limits::retry_later, service::Devices};
use crate::{
    common::{plain, sessions},
    oma_dm,
};
use banyan_http::Response;
use banyan_management::text;
use banyan_model::Scl;
use banyan_net::{FairPermit, Peer, Share, Source, TenantId, TenantMemory};
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Maximum size of a message from an unauthenticated client, in bytes.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// Maximum size of a message from an authenticated device.
const LONG_BYTES_MAX: usize = 4 << 20;
/// Maximum number of bytes that are read from a discarded message.
const IGNORED_BYTES_MAX: usize = 64 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before a large message tries again to get its permit.
const PERMIT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The body of a request.
pub(crate) enum RequestBody {
    /// The complete body, with the permit and the memory that a large body holds.
    Whole(Bytes, (Option<FairPermit>, Share)),
    /// The body was too large and was discarded.
    TooLong,
}

impl Devices {
    /// Reads the body of a request.
    ///
    /// # Errors
    /// Returns the response to send if the body cannot be read.
    pub(crate) async fn read_message(
        &self,
        scl: &Scl,
        head: &Parts,
        body: Incoming,
        peer: &Peer,
    ) -> Result<RequestBody, Box<Response>> {
        let refuse = |status, why: &'static str| {
            warn!(source = %peer.address, why, "rejected a device message");
            Box::new(plain(status, why))
        };
        let encoding = head.headers.get(header::CONTENT_ENCODING).and_then(|value| value.to_str().ok());
        if encoding.is_some_and(|encoding| !encoding.trim().eq_ignore_ascii_case("identity")) {
            // This status makes a device stop compressing its messages.
            let mut response =
                refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "compressed messages are not accepted");
            response.headers_mut().insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
            return Err(response);
        }
        match timeout(READ_TIMEOUT, self.collect(scl, head, body, peer)).await {
            Ok(Some(intake)) => intake,
            Ok(None) => Err(refuse(StatusCode::BAD_REQUEST, "the message is incomplete or too large")),
            Err(_) => Err(refuse(StatusCode::REQUEST_TIMEOUT, "timed out reading the message")),
        }
    }

    /// Returns `None` if the connection breaks or the body exceeds `IGNORED_BYTES_MAX`.
    async fn collect(
        &self,
        scl: &Scl,
        head: &Parts,
        mut body: Incoming,
        peer: &Peer,
    ) -> Option<Result<RequestBody, Box<Response>>> {
        let mut buffer = BytesMut::new();
        let mut permit = None;
        let mut share = Share::default();
        let mut lacks_memory = false;
        let mut length = 0;
        let mut is_kept = true;
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.ok()?.into_data() else { continue };
            length += data.len();
            if is_kept && permit.is_none() && length > MESSAGE_BYTES_MAX {
                if self.has_logged_in(scl, head, peer).await {
                    permit = Some(self.long_message_permit(peer).await);
                    share = Share::default();
                }
                is_kept = permit.is_some();
            }
            is_kept &= length <= LONG_BYTES_MAX;
            if is_kept && length > TenantMemory::UNCHARGED_BYTES_MAX {
                let is_known = permit.is_some() || self.is_in_session(head);
                let tenant =
                    if is_known { TenantId::named(Source::of(peer.address)) } else { TenantId::ANONYMOUS };
                lacks_memory = self.guard.memory(tenant).grow(&mut share, length).is_err();
                is_kept = !lacks_memory;
            }
            if is_kept {
                buffer.extend_from_slice(&data);
            } else {
                (buffer, permit, share) = (BytesMut::new(), None, Share::default());
            }
            if length > IGNORED_BYTES_MAX {
                return None;
            }
        }
        if lacks_memory {
            return Some(Err(retry_later(&self.guard.reject_for_memory())));
        }
        Some(Ok(if is_kept {
            RequestBody::Whole(buffer.freeze(), (permit, share))
        } else {
            RequestBody::TooLong
        }))
    }

    async fn long_message_permit(&self, peer: &Peer) -> FairPermit {
        let source = format!("{:?}", Source::of(peer.address));
        loop {
            match self.sessions.long_messages.take(&source, 1) {
                Some(permit) => return permit,
                None => sleep(PERMIT_RETRY_DELAY).await,
            }
        }
    }

    /// Returns true if a request belongs to a session or carries valid device credentials.
    async fn has_logged_in(&self, scl: &Scl, head: &Parts, peer: &Peer) -> bool {
        self.sessions.has(&sessions::numbers(&head.headers))
            || !oma_dm::is_dm(&head.headers)
                && matches!(self.logins.logged_in_device(scl, head, peer).await, Ok(Some(_)))
    }
}

/// Returns the text of a message.
pub(crate) fn text_of<'a>(head: &Parts, body: &'a [u8]) -> std::borrow::Cow<'a, str> {
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    text::decoded(content_type.unwrap_or_default(), body)
}
