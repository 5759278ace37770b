//! The console's own access to the tree, which accepts the entity in `From` without authentication.

use banyan_console::SclAccess;
use banyan_edge_core::{
    inbound::{EdgeBinding, OnceOpen},
    web::{DevicesApi, HttpApi, cluster_unknown},
};
use banyan_http::{Binding, RequestBody, Response};
use banyan_net::Peer;
use http::Request;
use hyper::body::Incoming;

/// The handler for the console's requests to the tree. It opens once the cluster is known.
#[derive(Default)]
pub(crate) struct OperatorHandler(OnceOpen<OperatorBinding>);

pub(super) struct OperatorBinding {
    pub(super) binding: EdgeBinding,
    pub(super) devices: DevicesApi,
    /// Scheme and authority at which others reach the SCL.
    pub(super) uri: String,
    /// True if the edge itself is in open mode.
    pub(super) open: bool,
}

impl OperatorHandler {
    pub(super) fn open(&self, operator: OperatorBinding) {
        self.0.open(operator);
    }
}

impl banyan_console::SclHandler for OperatorHandler {
    fn reached(&self) -> Option<SclAccess<'_>> {
        self.0.get().map(|OperatorBinding { binding, uri, open, .. }| SclAccess {
            scl: Binding::scl(binding),
            uri,
            open: *open,
        })
    }

    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let request = request.map(RequestBody::Left);
        match self.0.get() {
            Some(OperatorBinding { binding, devices, .. }) if devices.handles(&request) => {
                devices.respond(binding, request, peer).await
            }
            Some(operator) => operator.binding.respond(request, peer).await,
            None => cluster_unknown(&request),
        }
    }
}
