//! Requests to the resource tree. Each is translated to HTTP and handled like an HTTP request.

use super::identity::{LinkIdentity, PROVED};
use crate::{
    config::Coap,
    protocol::{Answer, Code, Link, Message, Request, mapping, option},
};
use banyan_edge_core::{
    cluster::Forwarder,
    guard::{LookupError, Removals, is_client_fault},
    inbound::{ClusterContext, EdgeContext},
    metrics::CountingService,
    presence::{Cause, SESSION_ONLINE_FOR},
    web::WebService,
};
use banyan_http::{
    Handler, RequestBody, Response,
    identity::{self, Claims, CredentialRef, Identity},
};
use banyan_model::{Entity, Scl, primitive::ReferencePoint};
use banyan_net::{Peer, Unmetered};
use banyan_registry::Protocol;
use bytes::Bytes;
use http::{HeaderValue, Method, header};
use http_body_util::Full;
use std::{collections::HashMap, net::IpAddr, sync::Arc};

pub(super) struct Tree {
    pub(super) scl: Scl,
    pub(super) forwarder: Forwarder,
    pub(super) removals: Arc<Removals>,
    identity: Arc<dyn Identity>,
    /// The entities that are identified by source address.
    sources: HashMap<IpAddr, Entity>,
    for_applications: Arc<CountingService<WebService>>,
    /// For SCLs, whose requests use the mId reference point.
    for_scls: Arc<CountingService<WebService>>,
}

/// The sender of a request, and the credential that it has presented in the request.
pub(super) struct Requester {
    pub(super) entity: Entity,
    pub(super) credential: CredentialRef,
    pub(super) has_password: bool,
}

impl Tree {
    pub(super) fn new(
        settings: &Coap,
        edge: &EdgeContext,
        cluster: &ClusterContext,
        removals: Arc<Removals>,
    ) -> Tree {
        let scl = cluster.scl().clone();
        let identity: Arc<dyn Identity> =
            Arc::new(LinkIdentity { scl: scl.clone(), credentials: Arc::clone(&cluster.identity) });
        let [for_applications, for_scls] =
            edge.with_request_counters("CoAP", [WebService::default(), WebService::default()]);
        for_applications.service.open_for_applications(edge, cluster, Arc::clone(&identity));
        for_scls.service.open(cluster.binding(Arc::clone(&identity)).over(ReferencePoint::Mid));
        let sources =
            settings.plain.iter().map(|known| (known.source.to_canonical(), scl.entity(&known.entity)));
        Tree {
            sources: sources.collect(),
            scl,
            forwarder: cluster.forwarder().clone(),
            removals,
            identity,
            for_applications,
            for_scls,
        }
    }

    /// Returns the entity that the session's key authenticates, or that a plain peer's address identifies.
    pub(super) fn proved_entity(&self, link: &Link) -> Option<Entity> {
        match link.owner() {
            Some(owner) => Some(self.scl.entity(&owner.entity)),
            None => self.sources.get(&link.address().ip().to_canonical()).cloned(),
        }
    }

    /// Returns true if the peer's key or address in the settings belongs to a device that has been removed. Keys stored
    /// in the cluster are not checked, because the cluster revokes them.
    pub(super) async fn is_removed(&self, link: &Link) -> Result<bool, LookupError> {
        let is_listed = link.owner().is_none_or(|owner| owner.origin.is_none());
        let entity = is_listed.then(|| self.proved_entity(link)).flatten();
        match entity.and_then(|entity| self.scl.local_path(&entity.0)) {
            Some(device) => self.removals.is_removed(&device).await,
            None => Ok(false),
        }
    }

    /// Returns true if a plain peer may act as an entity without a credential: the edge is in open mode, or maps the
    /// peer's address to the entity.
    pub(super) fn needs_no_credential(&self, link: &Link, entity: &Entity) -> bool {
        !self.identity.is_proved() || self.proved_entity(link).as_ref() == Some(entity)
    }

    /// Returns the sender of a request; `None` if it cannot be identified.
    pub(super) async fn requester(
        &self,
        message: &Message,
        link: &Link,
        proved: Option<Entity>,
    ) -> Option<Requester> {
        if let Some(entity) = proved {
            return Some(Requester { entity, credential: CredentialRef::default(), has_password: false });
        }
        let request = mapping::to_http(message).ok()?;
        let claims = Claims::from(request.headers());
        let peer = peer(link);
        let entity = identity::entity(&self.identity, &peer, &claims).await.ok()?;
        let authorization = request.headers().get(header::AUTHORIZATION);
        Some(Requester {
            credential: self.identity.credential(&peer, &claims, &entity),
            has_password: authorization.is_some_and(|value| value.as_bytes().starts_with(b"Basic ")),
            entity,
        })
    }

    pub(super) async fn answer(&self, request: Request, link: &Link, proved: Option<&Entity>) -> Answer {
        let answer = match mapping::to_http(&request.message) {
            Ok(translation) => self.handle_translation(&request, translation, link, proved).await,
            Err(refusal) => refusal.into(),
        };
        if let Some(entity) = proved {
            self.record_if_rejected(entity, &request.message, &answer.message, link);
        }
        answer
    }

    /// Adds a rejected request to the history of its device.
    fn record_if_rejected(&self, entity: &Entity, request: &Message, response: &Message, link: &Link) {
        let status = u16::from(response.code.0 >> 5) * 100 + u16::from(response.code.0 & 0x1f);
        if !is_client_fault(status, matches!(request.code, Code::POST | Code::PUT)) {
            return;
        }
        let name = crate::protocol::method_name(request.code).unwrap_or("request to");
        let path: Vec<_> =
            request.values(option::URI_PATH).map(|segment| String::from_utf8_lossy(segment)).collect();
        let detail = format!(
            "{name} /{}: {} {}",
            path.join("/"),
            response.code,
            String::from_utf8_lossy(&response.payload)
        );
        self.forwarder.guard.presence().record_for(
            &entity.0,
            Cause::RequestRejected,
            &detail,
            link.address(),
        );
    }

    /// Handles a GET that does not count against the rate limits, because it reads for a notification or was already
    /// counted.
    pub(super) async fn handle_unmetered(
        &self,
        message: Message,
        link: &Link,
        proved: Option<&Entity>,
    ) -> Answer {
        match mapping::to_http(&message) {
            Ok(mut translation) => {
                translation.extensions_mut().insert(Unmetered);
                self.handle_translation(&Request { message, number: None }, translation, link, proved).await
            }
            Err(refusal) => refusal.into(),
        }
    }

    async fn handle_translation(
        &self,
        request: &Request,
        mut translation: http::Request<Bytes>,
        link: &Link,
        proved: Option<&Entity>,
    ) -> Answer {
        let Request { message, number } = request;
        if message.code != Code::GET && message.value(option::IF_MATCH).is_some() {
            match Box::pin(self.matching_tag(message, &translation, link, proved)).await {
                Ok(tag) => drop(translation.headers_mut().insert(header::IF_MATCH, tag)),
                Err(refusal) => return refusal,
            }
        }
        let response = banyan_client::as_one_request(*number, self.respond(translation, link, proved)).await;
        let mut reply = mapping::from_http(message, response).await;
        let response = &mut reply.message;
        if response.code == Code::CONTENT
            && message.values(option::ETAG).any(|tag| Some(tag) == response.value(option::ETAG))
        {
            response.code = Code::VALID;
            response.payload = Bytes::new();
            response.remove(option::CONTENT_FORMAT);
        }
        if response.code == Code::NOT_FOUND
            && let Some(uri) = mapping::proxy_uri(message)
            && self.scl.local_path(&uri).is_none()
            && !Box::pin(self.forwarder.is_claimed(uri)).await
        {
            response.code = Code::PROXYING_NOT_SUPPORTED;
        }
        reply
    }

    /// Returns the target's current HTTP ETag if If-Match contains its hash. That ETag becomes the write's
    /// precondition.
    async fn matching_tag(
        &self,
        message: &Message,
        write: &http::Request<Bytes>,
        link: &Link,
        proved: Option<&Entity>,
    ) -> Result<HeaderValue, Answer> {
        if message.values(option::IF_MATCH).any(Bytes::is_empty) {
            return Ok(HeaderValue::from_static("*"));
        }
        // Each format has its own ETag.
        for accept in ["application/xml, */*;q=0.1", "application/json, */*;q=0.1"] {
            let mut read = write.clone().map(|_| Bytes::new());
            *read.method_mut() = Method::GET;
            read.headers_mut().insert(header::ACCEPT, HeaderValue::from_static(accept));
            let response = self.respond(read, link, proved).await;
            if !response.status().is_success() {
                return Err(mapping::from_http(message, response).await);
            }
            let is_named = |tag: &&HeaderValue| {
                message.values(option::IF_MATCH).any(|hash| *hash == mapping::entity_tag(tag.as_bytes()))
            };
            if let Some(tag) = response.headers().get(header::ETAG).filter(is_named) {
                return Ok(tag.clone());
            }
        }
        Err(Message::diagnostic(Code::PRECONDITION_FAILED, "If-Match: does not match the resource's ETag")
            .into())
    }

    async fn respond(
        &self,
        mut request: http::Request<Bytes>,
        link: &Link,
        proved: Option<&Entity>,
    ) -> Response {
        if let Some(entity) = proved.and_then(|entity| HeaderValue::try_from(&entity.0).ok()) {
            request.headers_mut().insert(PROVED, entity);
        }
        let path = proved.and_then(|entity| self.scl.local_path(&entity.0));
        if let Some(device) = &path {
            self.forwarder.guard.presence().contact(device, Protocol::Coap, SESSION_ONLINE_FOR);
        }
        let is_scl =
            path.is_some_and(|path| path.segments().first().is_some_and(|collection| collection == "scls"));
        let service = if is_scl { &self.for_scls } else { &self.for_applications };
        let peer = peer(link);
        let request = request.map(|body| RequestBody::Right(Full::new(body)));
        service.count(request, &peer, |request| service.service.respond(request, &peer)).await
    }
}

fn peer(link: &Link) -> Peer {
    Peer { address: link.address(), certificates: Vec::new(), secure: link.owner().is_some(), session: None }
}
