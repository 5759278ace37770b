//! The HTTP service for managed devices. It passes each message to TR-069 or to OMA DM, by its content type.

use crate::{
    common::{
        login::Logins, plain, results::ResultRecorder, sessions::Sessions, try_later, writer::ReportWriter,
    },
    metrics::DeviceMetrics,
    oma_dm::{self, DmSessions},
    server::intake::RequestBody,
};
use banyan_client::Client;
use banyan_edge_core::guard::Guard;
use banyan_http::{Response, Service};
use banyan_management::mapping::Mapping;
use banyan_model::Scl;
use banyan_net::Peer;
use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::body::Incoming;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::Instant;

/// The management server for devices.
pub(crate) struct Devices {
    pub(crate) client: Client,
    /// Timeout for requests to the tree.
    pub(crate) timeout: Duration,
    pub(crate) guard: Arc<Guard>,
    /// The address of the listener without TLS, as configured.
    pub(crate) plain_address: Option<SocketAddr>,
    pub(crate) logins: Arc<Logins>,
    pub(crate) mapping: Arc<Mapping>,
    /// True if connection requests can be sent to devices behind NAT.
    pub(crate) takes_datagrams: bool,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) writer: Arc<ReportWriter>,
    pub(crate) dm: DmSessions,
    pub(crate) results: ResultRecorder,
    pub(crate) metrics: Arc<DeviceMetrics>,
}

impl Devices {
    fn scl(&self) -> Option<Scl> {
        self.client.map().borrow().as_ref().map(|map| map.scl.clone())
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

impl Service for Devices {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let (head, body) = request.into_parts();
        if let Err(response) = self.check_source(&head, peer).await {
            return *response;
        }
        if head.method != Method::POST {
            let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "only POST is allowed");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
            return response;
        }
        let Some(scl) = self.scl() else {
            return try_later("the edge has not connected to the cluster yet");
        };
        let too_large = StatusCode::PAYLOAD_TOO_LARGE;
        let (body, _permit) = match self.read_message(&scl, &head, body, peer).await {
            Ok(RequestBody::Whole(body, permit)) => (body, permit),
            Ok(RequestBody::TooLong) if oma_dm::is_dm(&head.headers) => {
                return plain(too_large, "the message exceeds 256 KiB");
            }
            Ok(RequestBody::TooLong) => {
                return self.skip_message(&scl, &head, peer, too_large, "the message is too large").await;
            }
            Err(response) => return *response,
        };
        if oma_dm::is_dm(&head.headers) {
            return self.respond_dm(&scl, &head, &body, peer).await;
        }
        self.respond_cwmp(&scl, &head, &body, peer).await
    }
}
