//! Requests from nodes to other SCLs and applications, whose responses are returned unchanged
//! (docs/standard/procedures.md 12, 13).

use super::{Sender, format, label};
use crate::cluster::{channel_requests, route};
use banyan_codec::{Format, Limits};
use banyan_http::{self as binding, Hop, ResponseMemory, SendError, channel_http, is_for_apoc};
use banyan_model::{Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, channel};
use banyan_net::{TenantId, TenantMemory};
use banyan_proto::convert::{self, ConversionError};
use bytes::Bytes;
use http::header;
use std::time::Duration;

impl Sender {
    /// Sends a node's request. A failure also produces a response: GATEWAY_TIMEOUT after a timeout, and BAD_GATEWAY for
    /// any other transport error.
    pub(super) async fn exchange(
        &self,
        contact: &str,
        media: i32,
        request: Bytes,
        limit: Duration,
    ) -> Result<(ResponsePrimitive, &'static str), ConversionError> {
        let request = convert::request_from_bytes(request)?;
        let is_own = self.caller.absolute(&request.requesting_entity.0) == self.from;
        let hop = match &self.cluster {
            // A gateway's default route would send the request to the NSCL.
            Some(cluster)
                if is_for_apoc(&request.target) && !route::is_claimed(cluster, contact, limit).await =>
            {
                None
            }
            Some(cluster) => match route::hop(cluster, contact, limit).await {
                Ok(hop) => hop,
                Err(refusal) => return Ok((refusal.into(), "undeliverable")),
            },
            None => None,
        };
        let (hop, alternatives) = hop.unzip();
        if let (Some(cluster), Some(hop)) = (&self.cluster, &hop)
            && let Some(channel) = &hop.channel
        {
            return match self
                .send_through_channel(cluster, &request, hop, channel, format(media)?, limit)
                .await
            {
                Ok(response) => Ok((binding::response(response, &Limits::default()), "confirmed")),
                Err(refusal) => Ok((refusal.into(), "undeliverable")),
            };
        }
        let uri = hop.as_ref().map_or(contact, |hop| hop.uri.as_str());
        let tenant = TenantId::of(&self.scl, &request.requesting_entity);
        let memory = ResponseMemory::new(TenantMemory::new(&self.budget, tenant));
        let request = match self.caller.request(&request, uri, format(media)?) {
            Ok(mut request) => {
                let host = hop.as_ref().and_then(|hop| hop.host.as_deref());
                if let Some(host) = host.and_then(|host| http::HeaderValue::from_str(host).ok()) {
                    request.headers_mut().insert(header::HOST, host);
                }
                request.extensions_mut().insert(memory.clone());
                request
            }
            Err(refusal) => return Ok((refusal.into(), "undeliverable")),
        };
        Ok(match self.requests.send_to_any(request, &alternatives.unwrap_or_default(), limit).await {
            Ok(response) => {
                let label = label(response.status());
                (binding::response(response, &Limits::default()), label)
            }
            Err(failure) => {
                let (status, label) = match &failure {
                    SendError::Timeout { .. } => (StatusCode::GatewayTimeout, "unanswered"),
                    SendError::Address { .. } => (StatusCode::BadGateway, "undeliverable"),
                    _ => (StatusCode::BadGateway, "unanswered"),
                };
                let why = if is_own { failure.to_string() } else { binding::forward_failure(&failure) };
                (memory.rejection(&self.refused).unwrap_or_else(|| Refusal::new(status, why)).into(), label)
            }
        })
    }

    /// Sends a request through a communicationChannel.
    async fn send_through_channel(
        &self,
        cluster: &banyan_client::Client,
        request: &RequestPrimitive,
        hop: &Hop,
        channel: &Path,
        format: Format,
        limit: Duration,
    ) -> Result<http::Response<Bytes>, Refusal> {
        let http_request = self.caller.request(request, &hop.uri, format)?;
        // The correlationID distinguishes a retry of a stored request from a new request.
        let id = request.correlation.as_ref().map(|correlation| correlation.id.clone());
        let id = id.unwrap_or_else(channel_requests::correlation_id);
        let answer_at = format!("{}{}", self.from, channel.child(channel::ANSWER));
        let message = binding::request_notify(binding::OutgoingChannelRequest {
            method: request.method,
            target: &hop.uri,
            query: http_request.uri().query().unwrap_or_default(),
            requesting_entity: &self.caller.absolute(&request.requesting_entity.0),
            headers: http_request.headers(),
            bytes: http_request.body().clone(),
            contact: &channel_http::contact(&answer_at, http_request.headers()),
            correlation_id: &id,
        })?;
        let response = channel_requests::through(cluster, channel, &message, &id, limit).await?;
        Ok(channel_http::response(&response, &id))
    }
}
