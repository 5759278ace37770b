//! Requests to other SCLs and applications: an edge sends each of them and returns the response.

use super::{Config, Edges};
use crate::request::{Exchange, OutboundClient, SlotClaim};
use banyan_client::Client;
use banyan_model::{
    Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, onem2m::remote, onem2m_request::Purpose,
};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryResult, EdgeAbility, delivery_job},
};
use std::time::{Duration, Instant};
use tokio::time::{timeout, timeout_at};

/// Extra time for the edge, on top of the request's timeout.
const EDGE_SLACK: Duration = Duration::from_secs(1);

/// The tenant of this SCL's own requests. Clients cause them, for example by naming an accessRight, so they do not use the
/// share of the operator's subscriptions.
const OWN_REQUESTS: &str = "/";

/// Sends requests out of the cluster through the connected edges.
pub(super) struct EdgeOutboundClient {
    pub(super) edges: Edges,
    pub(super) config: Config,
    pub(super) client: Client,
}

impl OutboundClient for EdgeOutboundClient {
    fn exchange(&self, uri: String, request: RequestPrimitive, deadline: Instant) -> Exchange {
        let deadline = deadline.min(Instant::now() + self.config.timeout);
        let entity = &request.requesting_entity.0;
        let claim = match self.client.map().borrow().as_ref() {
            Some(map) if *entity != map.scl.base => SlotClaim::new(&map.scl, entity, &uri),
            _ => SlotClaim::of_tenant(OWN_REQUESTS, &uri),
        };
        let is_onem2m = remote::is_uri(&uri) || request.purpose() == Some(Purpose::Contact);
        let needs = if is_onem2m { EdgeAbility::Onem2m } else { EdgeAbility::Unspecified };
        let mut job = DeliveryJob {
            needs: needs.into(),
            contact: uri,
            media: convert::media_to_wire(request.notify_media),
            what: Some(delivery_job::What::Request(convert::request_to_bytes(&request))),
            ..DeliveryJob::default()
        };
        let edges = self.edges.clone();
        Box::pin(async move {
            let Ok(permit) = timeout_at(deadline.into(), edges.slots().acquire(claim)).await else {
                return no_capacity();
            };
            let time_left = deadline.saturating_duration_since(Instant::now());
            if time_left.is_zero() {
                return Refusal::new(
                    StatusCode::GatewayTimeout,
                    "the deadline expired before the request was sent",
                )
                .into();
            }
            job.timeout_ms = u32::try_from(time_left.as_millis()).unwrap_or(u32::MAX);
            let limit = time_left + EDGE_SLACK;
            let response = match timeout(limit, edges.deliver(&job, limit)).await {
                Ok(Some(result)) => answer(result),
                Ok(None) => Refusal::new(StatusCode::ServiceUnavailable, "no edge responded").into(),
                Err(_) => no_capacity(),
            };
            permit.release_after(response.status);
            response
        })
    }
}

fn no_capacity() -> ResponsePrimitive {
    Refusal::new(StatusCode::GatewayTimeout, "timed out waiting for an edge with free capacity").into()
}

fn answer(result: DeliveryResult) -> ResponsePrimitive {
    match result.response.map(convert::response_from_bytes) {
        Some(Ok(response)) => response,
        Some(Err(error)) => Refusal::new(StatusCode::BadGateway, format!("invalid response: {error}")).into(),
        None => Refusal::new(StatusCode::BadGateway, result.transport_error).into(),
    }
}
