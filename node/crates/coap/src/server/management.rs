//! The interface to a device management protocol that shares the CoAP listeners.

use crate::protocol::{Answer, Code, DtlsListener, Link, Message, Server};
use banyan_edge_core::{
    inbound::{ClusterContext, EdgeContext},
    outbound::Delivery,
};
use banyan_model::Entity;
use futures_util::future::BoxFuture;
use std::{net::IpAddr, sync::Arc};

/// The DTLS sessions that this edge has left to the cluster, or held before its restart.
#[derive(Clone)]
pub struct IdleSessions(pub(super) Option<(Arc<Server>, Arc<DtlsListener>)>);

impl IdleSessions {
    /// Returns false if there are no such sessions.
    pub fn may_exist(&self) -> bool {
        self.0.as_ref().is_some_and(|(_, listener)| listener.stores_sessions())
    }

    /// Continues the session of an entity at this IP address.
    pub async fn link_to(&self, entity: &str, ip: IpAddr) -> Option<Link> {
        let (server, listener) = self.0.as_ref()?;
        listener.link_to_idle(server, entity, ip).await
    }
}

/// A device management protocol over CoAP, in its state before the edge has connected to the cluster.
pub trait Management: Send + Sync {
    /// Returns true if the request is for this protocol and not for the resource tree.
    fn handles(&self, request: &Message) -> bool;

    /// Returns true if a device may send the request with its bootstrap key.
    fn is_bootstrap(&self, request: &Message) -> bool;

    /// Creates the server behind the ports for plain UDP and for DTLS.
    fn open(
        &self,
        edge: &EdgeContext,
        cluster: &ClusterContext,
        plain_port: Option<u16>,
        secure_port: Option<u16>,
    ) -> Box<dyn ManagementServer>;
}

/// The server of a [`Management`] protocol. `entity` is the entity that the peer's key or address has authenticated.
pub trait ManagementServer: Send + Sync {
    /// Responds to a request. With `None` the device gets no response, and retransmits.
    fn respond<'a>(
        &'a self,
        request: Message,
        link: &'a Link,
        entity: Option<Entity>,
    ) -> BoxFuture<'a, Option<Answer>>;

    /// Stores a notification of a device. Returns false if it was not stored.
    fn notified<'a>(
        &'a self,
        notification: Message,
        link: &'a Link,
        entity: Option<Entity>,
    ) -> BoxFuture<'a, bool>;

    /// Records the rejection of a device, and returns the response.
    fn reject(&self, endpoint: &str, link: &Link, code: Code, reason: &str) -> Answer;

    /// Sends the pending tasks to the device with this scl, on behalf of a node's delivery job.
    fn wake<'a>(&'a self, job: u64, scl: &'a str, idle: &'a IdleSessions) -> BoxFuture<'a, Delivery>;
}
