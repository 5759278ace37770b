//! The oneM2M view of the resource tree, served on the same port as ETSI M2M (docs/decisions/0077 and 0080).
//!
//! A binding (`http_binding`, `mqtt`, `websocket`) turns a request into a [`Head`], from which a [`Call`] is made.
//! Most calls make one request to the cluster, and `result` translates its response to
//! oneM2M.

mod address;
mod announce;
mod answer;
mod api;
mod channel;
mod connections;
mod copies;
mod criteria;
mod cse_base;
mod descendants;
mod devices;
mod forward;
mod head;
mod http_binding;
mod mcc;
mod members;
mod monitor;
mod mqtt;
mod names;
mod non_blocking;
mod notify;
mod originator;
mod parameters;
mod poll;
mod primitive;
mod push;
mod query;
mod read;
mod references;
mod registration;
mod relay;
mod request_resource;
mod result;
mod serialization;
mod specializations;
mod subscriber;
mod timing;
mod topic_target;
mod websocket;
mod write;

pub use api::OneM2mApi;

use crate::{config, metrics::OneM2mCounters};
use address::Address;
use answer::{Code, OneM2mResponse};
use banyan_codec::onem2m::Dialect;
use banyan_edge_core::{cluster::Forwarder, inbound::ClusterContext, topics::TopicBroker};
use banyan_http::identity::Identity;
use banyan_model::{
    Entity, Path, Scl,
    onem2m::id::{self, CseNames},
};
use banyan_net::{FairPermit, FairPool};
use banyan_proto::release::{Feature, LaterFeature};
use bytes::Bytes;
use connections::Connections;
use head::Head;
use names::RootNames;
use originator::{Client, Originator};
use parameters::{Operation, Parameters, ResponseType};
use specializations::SpecializationCache;
use std::sync::{Arc, OnceLock, Weak};
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent requests that wait for a response from a notification target or another CSE. One
/// tenant, or the requests to one CSE, can have 1,024.
const OUTBOUND_REQUESTS_MAX: usize = 1_366;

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
    contacts: banyan_http::Client,
    connections: Arc<Connections>,
    /// Set if this edge has an MQTT listener.
    broker: OnceLock<Weak<dyn TopicBroker>>,
    specializations: SpecializationCache,
    identity: Arc<dyn Identity>,
    /// The size limit of a WebSocket message.
    message_bytes_max: usize,
    /// Cancelled when the edge stops.
    stop: CancellationToken,
    calling: FairPool,
    root_names: RootNames,
    /// True if originators must authenticate.
    demands_proof: bool,
    /// True if an originator without any permission on a resource must not learn that it exists.
    hides_resources: bool,
    /// True if an application may register under its own ID only.
    demands_own_name: bool,
    /// True if the ID of a CSE's descendant must start with the ID of that CSE.
    demands_own_descendants: bool,
    /// The setting `onem2m.without_rights`.
    is_without_rights: bool,
    /// The setting `onem2m.accept_unknown_cnd`.
    accepts_unknown_cnd: bool,
    /// The setting `onem2m.legacy_release_3`.
    has_legacy_release_3: bool,
    /// The setting `onem2m.single_level_topics`.
    has_single_level_topics: bool,
}

/// A oneM2M request that is being processed.
struct Call {
    cse: Arc<Cse>,
    /// Boxed, because a call is moved several times.
    parameters: Box<Parameters>,
    originator: Originator,
    /// The content in JSON.
    body: Bytes,
}

impl Cse {
    fn new(
        settings: &config::OneM2m,
        counters: Arc<OneM2mCounters>,
        cluster: &ClusterContext,
        stop: CancellationToken,
    ) -> Cse {
        let demands_proof = cluster.identity.is_proved();
        Cse {
            names: settings.names(),
            provider: settings.provider_name(&cluster.public_uri),
            scl: cluster.scl().clone(),
            public_uri: cluster.public_uri.clone(),
            counters,
            forwarder: cluster.forwarder().clone(),
            contacts: cluster.contacts.clone(),
            calling: FairPool::new(OUTBOUND_REQUESTS_MAX),
            connections: Arc::default(),
            broker: OnceLock::new(),
            specializations: SpecializationCache::default(),
            identity: Arc::clone(&cluster.identity),
            message_bytes_max: cluster.body_bytes_max(),
            stop,
            root_names: RootNames::default(),
            demands_proof,
            hides_resources: demands_proof && !settings.reveal_resources,
            demands_own_name: demands_proof && settings.own_names,
            demands_own_descendants: demands_proof && !settings.any_descendants,
            is_without_rights: settings.without_rights,
            accepts_unknown_cnd: settings.accept_unknown_cnd,
            has_legacy_release_3: settings.legacy_release_3,
            has_single_level_topics: settings.single_level_topics,
        }
    }

    /// Validates the parameters of a request and identifies its originator. The binding adds the body to the call.
    async fn admit(
        self: &Arc<Cse>,
        head: Head,
        client: Client<'_>,
    ) -> Result<(Call, Address), OneM2mResponse> {
        if self.remote_address(&head.to).is_some() && !self.is_legacy_resource_id(&head) {
            return Box::pin(self.admit_forwarded(head, client)).await;
        }
        let mut parameters = Box::new(Parameters::new(head)?);
        parameters.check(&self.names)?;
        let address = match self.address(&parameters.head.to) {
            Err(_) if self.is_legacy_resource_id(&parameters.head) => {
                self.address(parameters.head.to.trim_start_matches('/'))?
            }
            address => address?,
        };
        if address.polling_channel().is_some() && !matches!(client, Client::Http { .. }) {
            let why = "pcu: polling is not needed on this connection; put its address into poa, or use HTTP";
            return Err(OneM2mResponse::refusal(Code::NOT_ALLOWED, why));
        }
        // CSEBase is readable by everyone, because clients retrieve it first.
        let is_anonymous = parameters.reads_cse_base(&address)
            && (parameters.is_old || !parameters.head.from.is_empty())
            && parameters.head.timing.start.is_none()
            && !parameters.selects_policies();
        let originator = if is_anonymous {
            Originator::nobody()
        } else {
            self.originator(client, &parameters, &address).await?
        };
        parameters.head.from.clone_from(&originator.id);
        Ok((Call { cse: Arc::clone(self), parameters, originator, body: Bytes::new() }, address))
    }

    /// Returns true if the target is a local address with a slash before it. A published client library writes a resource-ID
    /// as if it were a CSE-ID.
    fn is_legacy_resource_id(&self, head: &Head) -> bool {
        head.is_old() && !head.to.starts_with("//") && self.address(head.to.trim_start_matches('/')).is_ok()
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

    /// Returns true if the nodes store generic resources and named attributes, and notify MQTT targets.
    fn has_types_feature(&self) -> bool {
        let map = self.forwarder.client.map();
        map.borrow().as_ref().is_some_and(|map| LaterFeature::OneM2mTypes.is_in(&map.features))
    }

    /// Returns true if the nodes count the attribute names in the size of a flexContainer, and notify MQTT topics.
    fn has_topics_and_sizes(&self) -> bool {
        let map = self.forwarder.client.map();
        map.borrow().as_ref().is_some_and(|map| LaterFeature::AccessContext.is_in(&map.features))
    }

    fn check_types_feature(&self) -> Result<(), OneM2mResponse> {
        if self.has_types_feature() {
            return Ok(());
        }
        Err(OneM2mResponse::busy(
            "the request needs the feature onem2m-types, which is not active until the cluster upgrade is finished (docs/upgrade.md)",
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
    /// Takes the permit for a request to a notification target.
    fn outbound_permit(&self) -> Option<FairPermit> {
        self.cse.calling.take(banyan_net::tenant(&self.cse.scl, &self.originator.entity), 1)
    }

    /// Executes the request. Its future is moved several times, so only the creation of a plain instance is not boxed.
    async fn answer(self, address: Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let omits_response = self.parameters.omits_response;
        let response = match self.create_plain_instance(&address).await {
            Some(response) => response?,
            None => Box::pin(self.dispatch(address)).await?,
        };
        Ok(if omits_response { response.omitted() } else { response })
    }

    async fn dispatch(self, address: Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let operation = self.parameters.head.operation;
        if self.parameters.is_forwarded {
            return Box::pin(self.forward(&self.parameters.head.to)).await;
        }
        if self.parameters.head.timing.start.is_some()
            && self.parameters.response_type == ResponseType::Blocking
        {
            Box::pin(self.wait_for_start()).await?;
        }
        if self.parameters.reads_cse_base(&address) {
            return Box::pin(self.cse_base()).await;
        }
        self.cse.check_feature()?;
        if !self.parameters.attributes.is_empty() || !self.parameters.named_conditions.is_empty() {
            Box::pin(self.check_attribute_names()).await?;
        }
        if let Some(id) = &address.request {
            return Box::pin(self.access_request(id)).await;
        }
        if let Some(channel) = address.polling_channel() {
            return Box::pin(self.poll(&channel)).await;
        }
        match operation {
            Operation::Retrieve => self.retrieve(&address).await,
            Operation::Create => Box::pin(self.create(address)).await,
            Operation::Update | Operation::Delete if address.is_cse_base() => {
                Err(OneM2mResponse::refusal(Code::NOT_ALLOWED, "CSEBase cannot be updated or deleted"))
            }
            Operation::Update => Box::pin(self.update(address)).await,
            Operation::Delete => Box::pin(self.delete(&address)).await,
            Operation::Notify => Box::pin(self.notify(&address)).await,
        }
    }

    /// Returns the application that registers with this request or has sent it.
    fn application(&self) -> Option<Entity> {
        let Cse { scl, names, .. } = &*self.cse;
        let registered = self
            .originator
            .application
            .as_ref()
            .map(|id| Path::scl_base().child("applications").child(id.as_str()));
        registered
            .map(|path| Entity(scl.address(&path)))
            .or_else(|| id::entity(scl, names, &self.originator.id))
    }

    fn dialect(&self) -> Dialect<'_> {
        self.cse.dialect(self.parameters.is_old)
    }
}
