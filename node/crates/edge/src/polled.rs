//! Requests that a gateway fetches from its communicationChannel, which enter its edge without a listener.

use banyan_edge_core::{
    inbound::{ClusterContext, EdgeBinding, EdgeContext, Inbound, OnceOpen, Port, StartError},
    outbound::Outbound,
};
use banyan_http::polled::{self, PolledIdentity, PolledRequest};
use banyan_model::value::Struct;
use futures_util::future::BoxFuture;
use std::{sync::Arc, time::Duration};
use tokio::task::JoinSet;

/// Executes polled requests in an edge; cheap to clone.
#[derive(Clone)]
pub struct PolledHandler(Arc<OnceOpen<EdgeBinding>>);

impl PolledHandler {
    /// Adds a handler to an edge that is not serving yet.
    pub fn attach(edge: &mut crate::Edge) -> PolledHandler {
        let handler = PolledHandler(Arc::default());
        edge.add_inbound(Box::new(handler.clone()));
        handler
    }

    /// Returns true once the edge accepts requests.
    pub fn is_open(&self) -> bool {
        self.0.get().is_some()
    }

    /// Waits until the edge is open, executes a request of the SCL `sender`, and returns the responseNotify.
    pub fn execute<'a>(
        &'a self,
        request: &'a PolledRequest<'a>,
        sender: &'a str,
        limit: Duration,
    ) -> BoxFuture<'a, Struct> {
        Box::pin(async move { request.execute(self.0.wait().await, sender, limit).await })
    }
}

impl Inbound for PolledHandler {
    fn ports(&self) -> Vec<&Port> {
        Vec::new()
    }

    fn serve(&mut self, _edge: &EdgeContext, _tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        Ok(())
    }

    fn open(&mut self, _edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        self.0.open(polled::with_default_edition(cluster.binding(Arc::new(PolledIdentity))));
        Vec::new()
    }
}
