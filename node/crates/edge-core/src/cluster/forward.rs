//! Forwards requests from the binding to the shard leader and returns the responses.

use super::{
    Contacts, Listings, LiveStreams, Polls, Registrations, UnreachedSubscribers, channel_requests, live,
    readings,
    registration::{check_link, check_link_is_remote, check_registration, is_registration},
    route, text_content,
};
use crate::{guard::Guard, metrics::Metrics};
use banyan_client::{Client, RequestError};
use banyan_http::{
    Handler, Hop,
    handler::{Exchange, FleetSelection, FleetStream, LiveSelection, LiveStream, SelectedLines, Selection},
};
use banyan_model::{
    Body, Method, Path, Refusal, RequestId, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode,
    Uri, channel,
    internal::Reason,
    primitive::{Listing, ReferencePoint},
    value::Struct,
};
use banyan_net::Peer;
use banyan_program::rarely::rarely;
use banyan_registry::documents::REPORTED;
use std::{sync::Arc, time::Duration};
use tokio::time;
use tracing::{debug, error};

/// Forwards requests to the cluster. The client handles retries, leader changes and the limit on requests in flight.
#[derive(Clone)]
pub struct Forwarder {
    /// The cluster client.
    pub client: Client,
    /// Overall timeout for a request.
    pub timeout: Duration,
    /// The edge's limits and credentials.
    pub guard: Arc<Guard>,
    /// Serves long polls.
    pub polls: Polls,
    /// Serves listings with several pages.
    pub listings: Listings,
    /// Serves live streams.
    pub live: LiveStreams,
    /// The edge's metrics.
    pub metrics: Arc<Metrics>,
    /// `None` if there are no mId listeners.
    pub registrations: Option<Arc<Registrations>>,
    /// True if an SCL may register only a `link` of its own.
    pub own_links: bool,
    /// Rejects contacts that can never be called.
    pub contacts: Contacts,
    /// Subscribers that this edge failed to notify. The entity of every request is reported here, because a request
    /// shows that the subscriber is reachable again.
    pub unreached: Arc<UnreachedSubscribers>,
    /// The setting `text_content`.
    pub text_content: bool,
    /// False if a client may name any entity, like a console user. It then gets no secret values.
    pub sends_secrets: bool,
}

impl Handler for Forwarder {
    async fn handle(&self, mut request: RequestPrimitive) -> ResponsePrimitive {
        self.submit(&mut request).await
    }

    async fn route(&self, uri: String) -> Result<Hop, Refusal> {
        self.route_with_alternatives(uri).await.map(|(hop, _)| hop)
    }

    async fn route_with_alternatives(&self, uri: String) -> Result<(Hop, Vec<String>), Refusal> {
        let hop = route::hop(&self.client, &uri, self.timeout).await?;
        hop.ok_or_else(|| unknown_address(&uri))
    }

    async fn is_claimed(&self, uri: String) -> bool {
        route::is_claimed(&self.client, &uri, self.timeout).await
    }

    async fn through(
        &self,
        channel: Path,
        message: Struct,
        correlation_id: String,
    ) -> Result<Struct, Refusal> {
        channel_requests::through(&self.client, &channel, &message, &correlation_id, self.timeout).await
    }

    fn correlation_id(&self) -> String {
        channel_requests::correlation_id()
    }

    async fn readings(
        &self,
        request: RequestPrimitive,
        selection: Selection,
    ) -> Result<SelectedLines, ResponsePrimitive> {
        self.unreached.report_request(&request.requesting_entity.0);
        readings::read(self, request, selection).await
    }

    async fn fleet(
        &self,
        request: RequestPrimitive,
        selection: Result<FleetSelection, Refusal>,
    ) -> Result<FleetStream, ResponsePrimitive> {
        self.unreached.report_request(&request.requesting_entity.0);
        readings::fleet::read(self, request, selection).await
    }

    async fn watch(
        &self,
        request: RequestPrimitive,
        selection: LiveSelection,
    ) -> Result<LiveStream, ResponsePrimitive> {
        self.unreached.report_request(&request.requesting_entity.0);
        live::watch(self, request, selection).await
    }

    #[allow(clippy::manual_async_fn, reason = "an async fn would hold and move a second copy of the request")]
    fn exchange(&self, mut request: RequestPrimitive, peer: &Peer) -> impl Future<Output = Exchange> + Send {
        async move {
            self.unreached.report_request(&request.requesting_entity.0);
            let reader = self.reader_of_secrets(&request);
            let mut exchange = self.check_and_respond(&mut request, peer).await;
            if let Some(name) = reader
                && let Err(failure) = rarely(|| self.add_secrets(&name, &mut exchange.response)).await
            {
                return failure.response().into();
            }
            if self.text_content {
                text_content::show(&mut exchange.response.body);
            }
            exchange
        }
    }
}

impl Forwarder {
    /// Sends a request to the cluster, which removes its body.
    async fn submit(&self, request: &mut RequestPrimitive) -> ResponsePrimitive {
        let method = request.method;
        let name = match &request.body {
            Body::Representation(representation) if method == Method::Create => {
                representation.resource_type.id_attribute()
            }
            _ => None,
        };
        let container = container_posted_to(request);
        let reporter = reporting_application(request);
        let deadline = time::Instant::now() + self.timeout;
        let response = self.client.submit_in_place(RequestId::default(), request, deadline).await;
        if let Some(application) = reporter {
            self.guard.presence().has_reported(&application);
        }
        let response = response.map(|response| match (name, container) {
            (_, Some(container)) => with_instances_hint(&container, response),
            (Some(attribute), None) => with_name_of(attribute.field.name, response),
            (None, None) => response,
        });
        response.unwrap_or_else(|failure| {
            self.metrics.count_unanswered(&failure);
            match &failure {
                RequestError::Refused(_) | RequestError::Answer(_) => {
                    error!(?method, %failure, "a node could not decode a request, or the edge could not decode its response");
                }
                _ => debug!(?method, %failure, "no response from the cluster"),
            }
            failure.response()
        })
    }

    async fn check_and_respond(&self, request: &mut RequestPrimitive, peer: &Peer) -> Exchange {
        if let Err(refusal) = self.check_contacts(request) {
            return ResponsePrimitive::from(refusal).into();
        }
        let is_mid = request.reference_point == ReferencePoint::Mid;
        if let Some(registrations) = self.registrations.as_ref().filter(|_| is_mid) {
            return rarely(|| self.respond_over_mid(registrations, request, peer)).await;
        }
        match self.check_own_link(request, peer) {
            Ok(()) => self.answer(request).await,
            Err(refusal) => ResponsePrimitive::from(refusal).into(),
        }
    }

    /// Handles an SCL's request. Registrations are checked first, and audited if they are rejected.
    async fn respond_over_mid(
        &self,
        registrations: &Registrations,
        request: &mut RequestPrimitive,
        peer: &Peer,
    ) -> Exchange {
        let Registrations { policy, links, audit } = registrations;
        let changes = request.method != Method::Retrieve;
        let of_scl = match request.target.segments() {
            [collection, id] if collection == "scls" && changes => Some(id.clone()),
            _ => None,
        };
        if let Some(scl) = of_scl {
            let response = self.answer(request).await;
            links.forget(&scl);
            return response;
        }
        if !is_registration(request) {
            return self.answer(request).await;
        }
        let scl_id = match &request.body {
            Body::Representation(scl) => scl.text("sclId").unwrap_or_default().to_owned(),
            _ => String::new(),
        };
        let permission = check_registration(&self.contacts.scl, *policy, request)
            .and_then(|()| self.check_own_link(request, peer));
        let response = match permission {
            Ok(()) => self.answer(request).await,
            Err(refusal) => ResponsePrimitive::from(refusal).into(),
        };
        links.forget(&scl_id);
        let ResponsePrimitive { status, info, .. } = &response.response;
        if !matches!(status, StatusCode::Created | StatusCode::Accepted) {
            audit.record_refusal("registration", peer, &format!("{scl_id}: {status:?} {info}"));
        }
        response
    }

    /// Rejects a contact that can never be called: the subscriber would wait for notifications forever.
    fn check_contacts(&self, request: &RequestPrimitive) -> Result<(), Refusal> {
        let subscription_contact = match &request.body {
            Body::Representation(body)
                if request.method == Method::Create && body.resource_type == ResourceType::Subscription =>
            {
                body.text("contact")
            }
            _ => None,
        };
        let answer_contact =
            request.correlation.as_ref().and_then(|correlation| correlation.contact.as_deref());
        for (name, contact) in [("contact", subscription_contact), ("contactURI", answer_contact)] {
            if let Some(why) = contact.and_then(|contact| self.contacts.refuse(contact)) {
                return Err(Refusal::attribute(name, why));
            }
        }
        Ok(())
    }

    /// Rejects the registration of an SCL whose `link` may belong to another SCL.
    fn check_own_link(&self, request: &RequestPrimitive, peer: &Peer) -> Result<(), Refusal> {
        if !is_registration(request) {
            return Ok(());
        }
        check_link_is_remote(&self.contacts.scl, request)?;
        if self.own_links { check_link(request, peer) } else { Ok(()) }
    }

    async fn answer(&self, request: &mut RequestPrimitive) -> Exchange {
        let is_read = request.method == Method::Retrieve;
        match channel::polled_at(&request.target).filter(|_| is_read) {
            Some(channel) => rarely(|| self.polls.poll(&self.client, channel, request.clone())).await,
            // An asynchronous request is not paged, because its stored response must contain the whole listing.
            None if is_read && request.correlation.is_none() => self.retrieve(request).await,
            None => self.submit(request).await.into(),
        }
    }

    /// Handles a RETRIEVE, which may return more than one page of members.
    async fn retrieve(&self, request: &mut RequestPrimitive) -> Exchange {
        // The client fetches the further pages of a discovery itself.
        if let Listing::From(_) = request.listing {
            return self.submit(request).await.into();
        }
        request.listing = Listing::First;
        let response = self.submit(request).await;
        let Some(next) = response.next.clone() else { return response.into() };
        match self.guard.take_listing(&request.requesting_entity) {
            Ok(permit) => {
                let rest = Some(self.listings.rest(&self.client, request.clone(), next, permit));
                Exchange { response, handed: None, rest }
            }
            Err(full) => (*full).into(),
        }
    }
}

/// Returns the error for a request whose address matches no known SCL.
fn unknown_address(uri: &str) -> Refusal {
    let why = match Uri::parse(uri) {
        Some(Uri { authority, .. }) => format!(
            "no registered SCL has this address: {authority}; if the address refers to this SCL, add it to the `authorities` setting"
        ),
        None => format!("no registered SCL has this address: {uri}"),
    };
    Refusal::new(StatusCode::NotFound, why)
}

/// Returns the application to whose container `reported` a request adds a message.
fn reporting_application(request: &RequestPrimitive) -> Option<Path> {
    match request.target.segments() {
        [collection, name, _, container, _]
            if request.method == Method::Create && container == REPORTED && collection == "applications" =>
        {
            Some(Path::scl_base().child("applications").child(name.as_str()))
        }
        _ => None,
    }
}

/// Returns the container if a value or a container is posted directly to it, a common beginner's mistake.
fn container_posted_to(request: &RequestPrimitive) -> Option<Path> {
    let is_post = matches!(request.method, Method::Create | Method::Execute);
    let [.., collection, _] = request.target.segments() else { return None };
    (is_post && collection == "containers").then(|| request.target.clone())
}

/// Adds a hint about where to post values to the response, if a container rejected one.
fn with_instances_hint(container: &Path, response: ResponsePrimitive) -> ResponsePrimitive {
    match response.status {
        StatusCode::MethodNotAllowed => {
            let info = format!("{}; post values to ...{container}/contentInstances", response.info);
            ResponsePrimitive { info, ..response }
        }
        _ => response,
    }
}

/// Rewrites a name conflict to use the representation's naming attribute. The tree calls every name `id`.
fn with_name_of(attribute: &str, response: ResponsePrimitive) -> ResponsePrimitive {
    match Reason::NameInUse.detail(&response.info) {
        Some(why) if response.status == StatusCode::Conflict => {
            ResponsePrimitive { info: format!("{attribute}: {why}"), ..response }
        }
        _ => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::Entity;

    #[test]
    fn a_value_posted_to_a_container_is_rejected_with_a_hint_at_the_right_path() {
        for (target, place) in [
            ("/applications/meter/containers/power", true),
            ("/applications/meter/containers", false),
            ("/applications/meter", false),
        ] {
            let target = Path::parse(target).expect("a path");
            let request = RequestPrimitive::new(Method::Create, target, Entity("/m2m/a".to_owned()));
            assert_eq!(container_posted_to(&request).is_some(), place, "{}", request.target);
        }
        let container = Path::parse("/containers/power").expect("a path");
        let refusal = ResponsePrimitive::from(Refusal::new(StatusCode::MethodNotAllowed, "no"));
        let response = with_instances_hint(&container, refusal);
        assert_eq!(response.info, "no; post values to .../containers/power/contentInstances");
    }

    #[test]
    fn the_error_for_an_unknown_address_names_it_and_the_authorities_setting() {
        let refusal = unknown_address("http://192.0.2.1:8080/m2m/applications");
        assert!(refusal.info.contains("address: 192.0.2.1:8080;"), "{}", refusal.info);
        assert!(refusal.info.contains("`authorities`"), "{}", refusal.info);
    }
}
