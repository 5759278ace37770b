//! Reads the messages of devices. Whoever has not logged in sends short ones; a device may list its whole data model.
//!
//! A message that is too long is read to its end all the same, but not kept: some devices see no answer before they have sent everything.

use super::service::Devices;
use crate::{
    common::{plain, sessions},
    oma_dm,
};
use banyan_http::Response;
use banyan_management::text;
use banyan_model::Scl;
use banyan_net::Peer;
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, StatusCode, header, request::Parts};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::time::Duration;
use tokio::{sync::SemaphorePermit, time::timeout};
use tracing::warn;

/// Limit for a message, in octets.
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// Limit for a message of a device that has logged in.
const LONG_BYTES_MAX: usize = 4 << 20;
/// Most octets of a message that is not kept.
const IGNORED_BYTES_MAX: usize = 64 << 20;
const MESSAGE_WITHIN: Duration = Duration::from_secs(30);

/// The body of a request.
pub(crate) enum Intake<'a> {
    /// All of it, with the turn that a long one has.
    Whole(Bytes, Option<SemaphorePermit<'a>>),
    /// It was too long to be kept.
    TooLong,
}

impl Devices {
    /// Reads the body of a request.
    ///
    /// # Errors
    /// The response to one that cannot be read.
    pub(crate) async fn read_message(
        &self,
        scl: &Scl,
        head: &Parts,
        body: Incoming,
        peer: &Peer,
    ) -> Result<Intake<'_>, Box<Response>> {
        let refuse = |status, why: &'static str| {
            warn!(source = %peer.address, why, "a message of a device was refused");
            Box::new(plain(status, why))
        };
        let encoding = head.headers.get(header::CONTENT_ENCODING).and_then(|value| value.to_str().ok());
        if encoding.is_some_and(|encoding| !encoding.trim().eq_ignore_ascii_case("identity")) {
            // With this status a device sends plain text from then on.
            let mut response =
                refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "compressed messages are not accepted");
            response.headers_mut().insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
            return Err(response);
        }
        match timeout(MESSAGE_WITHIN, self.collect(scl, head, body, peer)).await {
            Ok(Some(intake)) => Ok(intake),
            Ok(None) => Err(refuse(StatusCode::BAD_REQUEST, "the message has no end")),
            Err(_) => Err(refuse(StatusCode::REQUEST_TIMEOUT, "the message did not come in time")),
        }
    }

    /// Returns `None` if the connection breaks, or the body goes on and on.
    async fn collect(&self, scl: &Scl, head: &Parts, mut body: Incoming, peer: &Peer) -> Option<Intake<'_>> {
        let mut buffer = BytesMut::new();
        let mut permit = None;
        let mut length = 0;
        let mut is_kept = true;
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.ok()?.into_data() else { continue };
            length += data.len();
            if is_kept && permit.is_none() && length > MESSAGE_BYTES_MAX {
                if self.has_logged_in(scl, head, peer).await {
                    permit = self.sessions.long_messages.acquire().await.ok();
                }
                is_kept = permit.is_some();
            }
            is_kept &= length <= LONG_BYTES_MAX;
            if is_kept {
                buffer.extend_from_slice(&data);
            } else {
                (buffer, permit) = (BytesMut::new(), None);
            }
            if length > IGNORED_BYTES_MAX {
                return None;
            }
        }
        Some(if is_kept { Intake::Whole(buffer.freeze(), permit) } else { Intake::TooLong })
    }

    /// Returns true for a request within a session, and for one that proves its device.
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
