//! Requests that originate in this node, to any resource by its URI.
//!
//! Group members, accessRights of other SCLs, announcements and contacts inside the tree are all reached this way.
//! Requests to this SCL go to the responsible shard; all others leave through an edge.

use super::{RequestRouter, rights::OutboundClientCell};
use banyan_model::{
    Method, Path, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, Scl, StatusCode, Uri,
    primitive::Listing,
};
use banyan_proto::{convert, v1::answer::What};
use std::{future::Future, pin::Pin, sync::Arc, time::Instant};
use tokio::sync::oneshot;

/// Location of an address.
pub(super) enum Location {
    Here(Path),
    Elsewhere,
}

/// A pending request to another SCL or application; resolves to the response.
pub type Exchange = Pin<Box<dyn Future<Output = ResponsePrimitive> + Send>>;

/// Sends requests out of the cluster.
pub trait OutboundClient: Send + Sync + 'static {
    /// Sends a request to an absolute URI, ignoring the request's target, and returns the response: BAD_GATEWAY if
    /// there was none, GATEWAY_TIMEOUT on a timeout, SERVICE_UNAVAILABLE if no edge can send it now.
    fn exchange(&self, uri: String, request: RequestPrimitive, deadline: Instant) -> Exchange;
}

impl RequestRouter {
    /// Sets the client for outbound requests. Only the first call has an effect.
    pub fn connect(&self, outside: Arc<dyn OutboundClient>) {
        let _ = self.inner.outside.set(outside);
    }

    /// Returns the client for outbound requests, which may not be set yet.
    pub(super) fn outbound_client(&self) -> OutboundClientCell {
        self.inner.outside.clone()
    }

    /// Returns the names of this SCL; `None` until this node has a map of the cluster.
    pub fn scl(&self) -> Option<Scl> {
        let view = self.inner.views.borrow().clone()?;
        Some(view.map.scl.clone())
    }

    /// Sends a request to `uri`, from which `request.target` is set. Failures are returned as responses.
    pub async fn call(&self, uri: &str, request: RequestPrimitive, deadline: Instant) -> ResponsePrimitive {
        self.call_as(uri, RequestId::default(), request, deadline).await
    }

    /// Like [`RequestRouter::call`], with a request id from the caller (all zero: none). Within this SCL, retries with the same
    /// id are deduplicated.
    pub async fn call_as(
        &self,
        uri: &str,
        id: RequestId,
        mut request: RequestPrimitive,
        deadline: Instant,
    ) -> ResponsePrimitive {
        // Callers in this node do not request further pages.
        request.listing = Listing::Whole;
        if self.scl().is_none() {
            return Refusal::new(StatusCode::ServiceUnavailable, "the node is starting").into();
        }
        match self.reach(uri) {
            Location::Here(path) => {
                request.target = path;
                let repetition = request.clone();
                let response = match self.call_here(&request, id, deadline).await {
                    Some(response) => response,
                    None => {
                        let response = self.inner.client.submit_as(id, request, deadline.into()).await;
                        response.unwrap_or_else(|error| error.response())
                    }
                };
                match &response.retarget {
                    // The request is to be retargeted to another SCL or an application.
                    Some(uri) => self.call_outside(uri, repetition, deadline).await,
                    None => response,
                }
            }
            Location::Elsewhere if Uri::parse(uri).is_some() => {
                self.call_outside(uri, request, deadline).await
            }
            Location::Elsewhere => {
                let why = format!("{uri} is neither an absolute URI nor a path of this SCL");
                Refusal::new(StatusCode::BadRequest, why).into()
            }
        }
    }

    /// Executes a request locally in a shard that this node leads. On `None`, the caller sends the request to the
    /// cluster with the same id. A write without an id is not started here, because that fallback could execute it
    /// twice.
    pub(super) async fn call_here(
        &self,
        request: &RequestPrimitive,
        id: RequestId,
        deadline: Instant,
    ) -> Option<ResponsePrimitive> {
        if request.method != Method::Retrieve && id.session == 0 {
            return None;
        }
        let responsible = self.responsible_for(&request.subtree()?)?;
        self.inner.shards.get(responsible.shard).filter(|shard| shard.group().serves_reads().is_ok())?;
        let (sender, receiver) = oneshot::channel();
        let response = Box::new(move |what| {
            // The caller may have gone.
            let _ = sender.send(what);
        });
        self.route_to_shard(request.clone(), responsible.shard, id, deadline, response);
        match receiver.await {
            Ok(What::Response(bytes)) => convert::response_from_bytes(bytes).ok(),
            _ => None,
        }
    }

    /// Returns the location of an address.
    pub(super) fn reach(&self, uri: &str) -> Location {
        self.local(uri).map_or(Location::Elsewhere, Location::Here)
    }

    /// Returns the path of an address in this SCL.
    pub(super) fn local(&self, uri: &str) -> Option<Path> {
        self.scl()?.local_path(uri)
    }

    pub(super) async fn call_outside(
        &self,
        uri: &str,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> ResponsePrimitive {
        match self.inner.outside.get() {
            Some(outside) => outside.exchange(uri.to_owned(), request, deadline).await,
            None => Refusal::new(
                StatusCode::ServiceUnavailable,
                "outbound requests are not available yet; retry later",
            )
            .into(),
        }
    }
}
