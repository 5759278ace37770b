//! Adds LwM2M to the CoAP listeners.

use super::LwM2m;
use crate::metrics::DeviceMetrics;
use banyan_coap::{
    IdleSessions, Management, ManagementServer,
    config::Coap,
    protocol::{Answer, Code, Link, Message, option},
};
use banyan_edge_core::{
    inbound::{ClusterContext, EdgeContext},
    outbound::Delivery,
};
use banyan_management::lwm2m::Resources;
use banyan_model::Entity;
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// The dependencies of the LwM2M server, apart from the cluster.
pub(crate) struct LwM2mSetup {
    pub(crate) settings: Coap,
    pub(crate) resources: Arc<Resources>,
    pub(crate) metrics: Arc<DeviceMetrics>,
}

struct Server(Arc<LwM2m>);

impl Management for LwM2mSetup {
    fn handles(&self, request: &Message) -> bool {
        request
            .value(option::URI_PATH)
            .is_some_and(|first| matches!(&first[..], b"rd" | b"bs" | b"bspack" | b"dp"))
    }

    fn is_bootstrap(&self, request: &Message) -> bool {
        request.value(option::URI_PATH).is_some_and(|first| matches!(&first[..], b"bs" | b"bspack"))
    }

    fn open(
        &self,
        edge: &EdgeContext,
        cluster: &ClusterContext,
        plain_port: Option<u16>,
        secure_port: Option<u16>,
    ) -> Box<dyn ManagementServer> {
        Box::new(Server(LwM2m::new(self, edge, cluster, plain_port, secure_port)))
    }
}

impl ManagementServer for Server {
    fn respond<'a>(
        &'a self,
        request: Message,
        link: &'a Link,
        entity: Option<Entity>,
    ) -> BoxFuture<'a, Option<Answer>> {
        Box::pin(self.0.answer(request, link, entity))
    }

    fn notified<'a>(
        &'a self,
        notification: Message,
        link: &'a Link,
        entity: Option<Entity>,
    ) -> BoxFuture<'a, bool> {
        Box::pin(self.0.notified(notification, link, entity))
    }

    fn reject(&self, endpoint: &str, link: &Link, code: Code, reason: &str) -> Answer {
        self.0.refuse(endpoint, link, code, reason)
    }

    fn wake<'a>(&'a self, job: u64, scl: &'a str, idle: &'a IdleSessions) -> BoxFuture<'a, Delivery> {
        Box::pin(self.0.wake(job, scl, idle))
    }
}
