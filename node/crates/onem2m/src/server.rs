//! The oneM2M view of the resource tree, served on the same port as ETSI M2M (docs/decisions/0077 and 0080).
//!
//! A request becomes a [`Call`]. Most calls make one request to the cluster, and `result` translates its response to
//! oneM2M.

mod address;
mod answer;
mod api;
mod descendants;
mod head;
mod members;
mod names;
mod non_blocking;
mod notify;
mod originator;
mod parameters;
mod poll;
mod read;
mod references;
mod result;
mod write;

pub use api::OneM2mApi;

use crate::{config, metrics::OneM2mCounters};
use address::Address;
use answer::{Code, OneM2mResponse};
use banyan_codec::onem2m::Dialect;
use banyan_edge_core::{
    cluster::Forwarder,
    inbound::{ClusterContext, EdgeBinding},
};
use banyan_http::{Client, RequestBody, Response};
use banyan_model::{Scl, onem2m::id::CseNames};
use banyan_net::Peer;
use banyan_proto::release::Feature;
use bytes::Bytes;
use head::Head;
use http::{Request, request::Parts};
use names::RootNames;
use originator::Originator;
use parameters::{Operation, Parameters};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum number of concurrent requests that wait for a response from a notification target.
const OUTBOUND_REQUESTS_MAX: usize = 1_024;

/// The CSE, which presents the resource tree in oneM2M terms.
struct Cse {
    names: CseNames,
    /// The name of the service provider, without its slashes.
    provider: String,
    scl: Scl,
    /// Scheme and authority at which clients reach this CSE.
    public_uri: String,
    forwarder: Forwarder,
    counters: Arc<OneM2mCounters>,
    /// HTTP client for notification targets.
    contacts: Client,
    calling: Arc<Semaphore>,
    root_names: RootNames,
    /// True if originators must authenticate.
    demands_proof: bool,
    /// True if an originator without any permission on a resource must not learn that it exists.
    hides_resources: bool,
    /// True if an application may register under its own ID only.
    demands_own_name: bool,
    /// The setting `onem2m.without_rights`.
    is_without_rights: bool,
}

/// A oneM2M request that is being processed.
struct Call {
    cse: Arc<Cse>,
    parameters: Parameters,
    originator: Originator,
    body: Bytes,
}

impl Cse {
    fn new(settings: &config::OneM2m, counters: Arc<OneM2mCounters>, cluster: &ClusterContext) -> Cse {
        let demands_proof = cluster.identity.is_proved();
        Cse {
            names: settings.names(),
            provider: settings.provider_name(&cluster.public_uri),
            scl: cluster.scl().clone(),
            public_uri: cluster.public_uri.clone(),
            counters,
            forwarder: cluster.forwarder().clone(),
            contacts: cluster.contacts.clone(),
            calling: Arc::new(Semaphore::new(OUTBOUND_REQUESTS_MAX)),
            root_names: RootNames::default(),
            demands_proof,
            hides_resources: demands_proof && !settings.reveal_resources,
            demands_own_name: demands_proof && settings.own_names,
            is_without_rights: settings.without_rights,
        }
    }

    /// Returns true for a oneM2M request, which is recognized by its headers or by an address that ETSI M2M does not
    /// have.
    fn is_onem2m_request<B>(&self, request: &Request<B>) -> bool {
        let path = request.uri().path();
        let is_below_scl_base =
            path.strip_prefix(&self.scl.base).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
        let headers = request.headers();
        !is_below_scl_base
            && (headers.contains_key(head::ORIGINATOR)
                || headers.contains_key(head::REQUEST_ID)
                || ["~", "_", "-", self.names.name.as_str()].contains(&first))
    }

    /// Handles a request, subject to the same limits as the ETSI M2M binding.
    async fn respond(
        self: &Arc<Cse>,
        binding: &EdgeBinding,
        request: Request<RequestBody>,
        peer: &Peer,
    ) -> Response {
        let (parts, body) = request.into_parts();
        let response = self.answer(binding, &parts, body, peer).await.unwrap_or_else(|refusal| refusal);
        self.counters.count(response.code.number);
        response.into_response(&parts.headers)
    }

    async fn answer(
        self: &Arc<Cse>,
        binding: &EdgeBinding,
        parts: &Parts,
        body: RequestBody,
        peer: &Peer,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        binding.count_source(peer).map_err(|refusal| OneM2mResponse::over_rate(*refusal))?;
        let mut parameters = Parameters::new(Head::read(parts, &self.names)?)?;
        let address = self.address(&parameters.head.to)?;
        if address.is_cse_base() && parameters.is_plain_retrieve() {
            // CSEBase is readable by everyone, because clients retrieve it first.
            return Ok(OneM2mResponse::ok(
                parameters.selected("m2m:cb".to_owned(), self.attributes(parameters.is_old)),
            ));
        }
        let originator = self.originator(binding, parts, peer, &parameters, &address).await?;
        parameters.head.from.clone_from(&originator.id);
        binding
            .count_entity(parts, peer, &originator.entity)
            .map_err(|refusal| OneM2mResponse::over_rate(*refusal))?;
        self.check_feature()?;
        // The body counts toward the limit on all request bodies until the response is ready.
        let body = match parameters.head.operation {
            Operation::Retrieve | Operation::Delete => None,
            _ => {
                Some(binding.read_body(parts, body).await.map_err(|refusal| OneM2mResponse::from(*refusal))?)
            }
        };
        let bytes = body.as_ref().map(|body| body.bytes.clone()).unwrap_or_default();
        Call { cse: Arc::clone(self), parameters, originator, body: bytes }.answer(address).await
    }

    /// Rejects requests until every node supports oneM2M, because an older node would treat them as ETSI M2M requests.
    fn check_feature(&self) -> Result<(), OneM2mResponse> {
        let map = self.forwarder.client.map();
        if map.borrow().as_ref().is_some_and(|map| Feature::OneM2m.is_in(&map.features)) {
            return Ok(());
        }
        Err(OneM2mResponse::busy(
            "oneM2M is unavailable until the cluster upgrade is finished (docs/upgrade.md)",
        ))
    }

    fn address(&self, text: &str) -> Result<Address, OneM2mResponse> {
        Address::parse(&self.names, &self.provider, text)
    }

    fn dialect(&self, is_old: bool) -> Dialect<'_> {
        Dialect { names: &self.names, scl: &self.scl, is_old }
    }
}

impl Call {
    async fn answer(self, address: Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let operation = self.parameters.head.operation;
        if let Some(id) = &address.request {
            return self.state_of_request(id).await;
        }
        if let Some(channel) = address.polling_channel() {
            return self.poll(&channel).await;
        }
        match operation {
            Operation::Retrieve => self.retrieve(&address).await,
            Operation::Create => self.create(address).await,
            Operation::Update | Operation::Delete if address.is_cse_base() => {
                Err(OneM2mResponse::refusal(Code::NOT_ALLOWED, "CSEBase cannot be updated or deleted"))
            }
            Operation::Update => self.update(address).await,
            Operation::Delete => self.delete(&address).await,
            Operation::Notify => self.notify(&address).await,
        }
    }

    fn dialect(&self) -> Dialect<'_> {
        self.cse.dialect(self.parameters.is_old)
    }
}
