//! Requests to other SCLs and applications: an edge sends each of them and returns the response.

use super::{Config, Edges};
use crate::request::{Exchange, OutboundClient};
use banyan_model::{
    Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, onem2m::remote, onem2m_request::Purpose,
};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryResult, EdgeAbility, delivery_job},
};
use std::time::{Duration, Instant};

/// Extra time for the edge, on top of the request's timeout.
const EDGE_SLACK: Duration = Duration::from_secs(1);

/// Sends requests out of the cluster through the connected edges.
pub(super) struct EdgeOutboundClient {
    pub(super) edges: Edges,
    pub(super) config: Config,
}

impl OutboundClient for EdgeOutboundClient {
    fn exchange(&self, uri: String, request: RequestPrimitive, deadline: Instant) -> Exchange {
        let time_left = deadline.saturating_duration_since(Instant::now()).min(self.config.timeout);
        let is_onem2m = remote::is_uri(&uri) || request.purpose() == Some(Purpose::Contact);
        let needs = if is_onem2m { EdgeAbility::Onem2m } else { EdgeAbility::Unspecified };
        let job = DeliveryJob {
            needs: needs.into(),
            contact: uri,
            media: convert::media_to_wire(request.notify_media),
            timeout_ms: u32::try_from(time_left.as_millis()).unwrap_or(u32::MAX),
            what: Some(delivery_job::What::Request(convert::request_to_bytes(&request))),
            ..DeliveryJob::default()
        };
        let edges = self.edges.clone();
        Box::pin(async move {
            if time_left.is_zero() {
                return Refusal::new(
                    StatusCode::GatewayTimeout,
                    "the deadline expired before the request was sent",
                )
                .into();
            }
            match tokio::time::timeout(time_left + EDGE_SLACK, edges.deliver(&job, time_left + EDGE_SLACK))
                .await
            {
                Ok(Some(result)) => answer(result),
                Ok(None) => Refusal::new(StatusCode::ServiceUnavailable, "no edge responded").into(),
                Err(_) => Refusal::new(
                    StatusCode::GatewayTimeout,
                    "timed out waiting for an edge with free capacity",
                )
                .into(),
            }
        })
    }
}

fn answer(result: DeliveryResult) -> ResponsePrimitive {
    match result.response.map(convert::response_from_bytes) {
        Some(Ok(response)) => response,
        Some(Err(error)) => Refusal::new(StatusCode::BadGateway, format!("invalid response: {error}")).into(),
        None => Refusal::new(StatusCode::BadGateway, result.transport_error).into(),
    }
}
