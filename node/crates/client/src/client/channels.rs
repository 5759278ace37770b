//! Notification and communication channels.

use super::{Client, RequestIdSource, response};
use crate::{RequestError, target::RequestTarget};
use banyan_model::{Path, RequestPrimitive, ResponsePrimitive, value::Struct};
use banyan_proto::{
    convert,
    v1::{self, answer, submission},
};
use prost::Message as _;
use std::time::Duration;
use tokio::time::Instant;

impl Client {
    /// Polls the channel at `request.target`. The shard leader holds the poll until a message arrives, or responds with
    /// REQUEST_TIMEOUT after `hold`. The second value is the message's sequence number, to be acknowledged with
    /// [`Client::taken`]. Polls do not count toward `in_flight_max`; the caller limits them.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn poll(
        &self,
        request: &RequestPrimitive,
        hold: Duration,
        deadline: Instant,
    ) -> Result<(ResponsePrimitive, Option<u64>), RequestError> {
        let target = RequestTarget::Slot(request.target.slot());
        let request = convert::request_to_bytes(request);
        let bytes = request.len();
        let hold_ms = u32::try_from(hold.as_millis()).unwrap_or(u32::MAX);
        let kind = v1::internal::Kind::Poll(v1::Poll { request, hold_ms });
        match self.internal_held(target, kind, bytes, hold, deadline).await? {
            answer::What::Polled(v1::Polled { response, sequence }) => {
                Ok((convert::response_from_bytes(response)?, Some(sequence)))
            }
            other => Ok((response(other)?, None)),
        }
    }

    /// Acknowledges that the poller of `channel` has received message `sequence`, so that it is not delivered again.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn taken(&self, channel: &Path, sequence: u64, deadline: Instant) -> Result<(), RequestError> {
        let target = RequestTarget::Slot(channel.slot());
        let confirmation = v1::Taken { channel: Some(channel.into()), sequence };
        let reply = self.internal(target, v1::internal::Kind::Taken(confirmation), deadline).await?;
        response(reply).map(drop)
    }

    /// Sends a requestNotify through a communicationChannel and waits for the channel's owner. Returns a response whose
    /// body is a responseNotify, or a rejection.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn through(
        &self,
        channel: &Path,
        message: &Struct,
        correlation_id: &str,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        let through = v1::Through {
            channel: Some(channel.into()),
            message: Some(message.into()),
            correlation_id: correlation_id.to_owned(),
        };
        let bytes = through.encoded_len();
        let kind = v1::internal::Kind::Through(through);
        let what = submission::What::Internal(v1::Internal { kind: Some(kind) });
        // The leader holds the request until the channel's owner polls and responds, so a slow response is no sign of
        // failure. The attempt therefore gets all the remaining time, unless the stream breaks.
        let timeout = deadline.saturating_duration_since(Instant::now());
        let target = RequestTarget::Slot(channel.slot());
        response(self.ask_as(target, (what, None), bytes, RequestIdSource::Own, deadline, timeout).await?)
    }
}
