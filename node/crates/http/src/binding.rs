//! Maps an HTTP request to a request primitive, and the response primitive to an HTTP response.

mod expiry;
mod fleet;
mod head;
mod import;
mod influx;
mod influx_lines;
mod influx_query;
mod portless;
mod registered_links;
mod totals;
pub(crate) mod upload;
mod with_body;
mod without_body;

use crate::{
    Handler, Response, ResponseMemory, Service, channel_http, discovery, events, gzip,
    handler::{Exchange, FleetSelection, LineStream, Pages},
    hold::HeldConnections,
    identity::Identity,
    intake::{self, BufferedBody, RequestBody},
    memory,
    readings::{self, Document},
    relay::{self, Hop, Relay, RelayRequest, response_for_requester},
    request::{claims::Claims, selection::shown_zone, via},
    response::{self, ResponseContext},
    tap::RequestTap,
};
use banyan_codec::{
    Edition, Limits,
    internal::writer_in,
    readings::{Totalizer, Writer},
};
use banyan_model::{
    Entity, Method, Path, Refusal, RequestPrimitive, ResponsePrimitive, Scl, StatusCode, channel,
    primitive::{Listing, ReferencePoint},
};
use banyan_net::{
    Budget, FairPool, Peer, PerSecond, RefusalCounters, RequestRates, Share, TenantId, TenantMemory,
};
use banyan_program::{internal::process_in_turn, rarely::rarely};
use bytes::Bytes;
use head::method_of;
use http::{Request, request::Parts};
use hyper::body::Incoming;
use portless::UnclaimedHosts;
use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use with_body::{ParsedRequest, ReadingsPart};

/// Configuration of the mapping.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// Names of this SCL: the sclBase path and the authorities that refer to it (all authorities if empty).
    pub scl: Scl,
    /// Scheme and authority at which clients reach this SCL, as the operator configured them. Default: none.
    pub public_uri: Option<String>,
    /// Edition of the standard in which documents are written. Default V2.1.1.
    pub edition: Edition,
    /// Treats a form body (the default media type of `curl -d`) as a document or plain text. Default false: a form body
    /// is stored as the content of a contentInstance, with its media type.
    pub plain_forms: bool,
    /// Limits for one body; a body larger than `bytes_max` is rejected with 413.
    pub limits: Limits,
    /// Timeout from the end of the header to the end of the body. Default 30 s.
    pub body_timeout: Duration,
    /// Minimum transfer rate of a body in bytes per second, checked after the first 5 s; a slower body is rejected with 408.
    /// Default 100; 0 disables the check. A body that is small enough to arrive in time at this rate always gets the
    /// full `body_timeout`.
    pub body_rate_min: u64,
    /// Maximum total size of all request bodies and unread responses in memory, in bytes; further requests are rejected
    /// with 503. Default 256 MiB.
    pub bodies_bytes_max: usize,
    /// Rate limits in requests per second; requests above a limit are rejected with 429.
    pub rates: PerSecond,
    /// Idle time after which a live stream sends a comment, so that proxies do not close it. Default 15 s.
    pub comment_interval: Duration,
}

impl Config {
    /// Returns the defaults for an SCL.
    pub fn new(scl: Scl) -> Config {
        Config {
            scl,
            public_uri: None,
            edition: Edition::default(),
            plain_forms: false,
            limits: Limits::default(),
            body_timeout: Duration::from_secs(30),
            body_rate_min: 100,
            bodies_bytes_max: 256 << 20,
            rates: PerSecond::default(),
            comment_interval: Duration::from_secs(15),
        }
    }
}

/// Mapping of HTTP requests to primitives, in front of a handler.
#[derive(Debug)]
pub struct Binding<H, I> {
    handler: H,
    identity: Arc<I>,
    pub(super) config: Config,
    pub(super) budget: Budget,
    rates: RequestRates,
    refused: Arc<RefusalCounters>,
    held_connections: HeldConnections,
    relay: Option<Relay>,
    pub(super) relay_shares: FairPool,
    reference_point: Option<ReferencePoint>,
    unclaimed_hosts: UnclaimedHosts,
    /// True if the last container without options of its own imported its messages.
    imports_messages: AtomicBool,
    readings_types: Option<upload::ReadingsTypes>,
    pub(super) history: Option<crate::history::Source>,
}

/// The result of handling a request.
#[allow(clippy::large_enum_variant, reason = "nearly all responses are local")]
enum HandlerOutcome {
    Ours(Exchange),
    /// A finished HTTP response: readings, a live stream, or the response of the SCL or application to which the
    /// request was forwarded.
    Whole(Response),
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Creates a mapping in front of `handler`.
    pub fn new(config: Config, identity: I, handler: H) -> Binding<H, I> {
        let budget = Budget::new(config.bodies_bytes_max);
        let rates = RequestRates::new(config.rates);
        Binding {
            handler,
            identity: Arc::new(identity),
            config,
            budget,
            rates,
            refused: Arc::default(),
            held_connections: HeldConnections::default(),
            relay: None,
            relay_shares: FairPool::new(usize::MAX),
            reference_point: None,
            unclaimed_hosts: UnclaimedHosts::default(),
            imports_messages: AtomicBool::new(false),
            readings_types: None,
            history: None,
        }
    }

    /// Forwards requests for other SCLs and applications through `relay`. Without a relay they fail with NOT_FOUND.
    #[must_use]
    pub fn with_relay(self, relay: impl Into<Relay>) -> Binding<H, I> {
        Binding { relay: Some(relay.into()), ..self }
    }

    /// Sets the reference point of all requests. By default the identity determines it.
    #[must_use]
    pub fn over(self, point: ReferencePoint) -> Binding<H, I> {
        Binding { reference_point: Some(point), ..self }
    }

    /// Counts requests that are rejected by a limit in `refused`.
    #[must_use]
    pub fn counting(self, refused: Arc<RefusalCounters>) -> Binding<H, I> {
        Binding { refused, ..self }
    }

    /// Counts requests in `rates`, which other listeners share, instead of the limits in [`Config::rates`].
    #[must_use]
    pub fn with_rates(self, rates: RequestRates) -> Binding<H, I> {
        Binding { rates, ..self }
    }

    /// Returns the handler.
    pub fn handler(&self) -> &H {
        &self.handler
    }

    /// Returns the names of the SCL.
    pub fn scl(&self) -> &Scl {
        &self.config.scl
    }

    /// Shares the memory budget for bodies with another mapping.
    #[must_use]
    pub fn sharing<G, J>(self, with: &Binding<G, J>) -> Binding<H, I> {
        Binding { budget: with.budget.clone(), ..self }
    }

    /// Returns the memory budget for bodies, for use by protocols other than HTTP.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    async fn answer(
        &self,
        head: &Parts,
        body: RequestBody,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> HandlerOutcome {
        let claims = Claims::from(&head.headers);
        let parsed = match self.read(head, &claims, body, peer, context).await {
            Ok(parsed) => parsed,
            Err(refused) => return HandlerOutcome::Ours((*refused).into()),
        };
        let (reply, body) = match parsed {
            ParsedRequest::Elsewhere { uri, entity, via, body } => {
                let forwarding = rarely(|| async {
                    match self.handler.route_with_alternatives(uri).await {
                        Ok(hop) => self.forward(&hop, head, body.as_ref(), &entity, &via, context).await,
                        Err(refusal) => HandlerOutcome::Ours(ResponsePrimitive::from(refusal).into()),
                    }
                });
                return forwarding.await;
            }
            ParsedRequest::Held { request, delay, body: _share } => {
                let watch = self.watch_credential(peer, &claims, &request.requesting_entity);
                let hold = || self.held_connections.answer(&self.handler, request, delay, peer);
                return HandlerOutcome::Ours(rarely(|| self.while_valid(watch, context, hold())).await);
            }
            ParsedRequest::Ours { request, body, readings: Some(readings) } => {
                (rarely(|| self.handle_readings(request, readings, head, peer, context)).await, body)
            }
            ParsedRequest::Ours { request, body, .. } if channel::polled_at(&request.target).is_some() => {
                let watch = self.watch_credential(peer, &claims, &request.requesting_entity);
                let poll = rarely(|| self.while_valid(watch, context, self.handler.exchange(request, peer)));
                (HandlerOutcome::Ours(poll.await), body)
            }
            ParsedRequest::Ours { request, body, .. } if matches!(request.listing, Listing::From(_)) => {
                (rarely(|| self.discovery_page(request, head, peer, context)).await, body)
            }
            ParsedRequest::Ours { request, body, .. } => {
                (HandlerOutcome::Ours(self.handler.exchange(request, peer).await), body)
            }
        };
        match reply {
            HandlerOutcome::Ours(Exchange {
                response: ResponsePrimitive { retarget: Some(uri), .. },
                ..
            }) => rarely(|| self.retarget(uri, head, body.as_ref(), peer, context)).await,
            HandlerOutcome::Ours(Exchange { response, handed, rest: Some(pages) }) => {
                HandlerOutcome::Ours(match rarely(|| self.watch_request(head, peer)).await {
                    Ok(watch) => {
                        let rest = Some(Pages::new(expiry::until_ended(pages, watch)));
                        Exchange { response, handed, rest }
                    }
                    Err(refusal) => ResponsePrimitive::from(refusal).into(),
                })
            }
            reply => reply,
        }
    }

    async fn discovery_page(
        &self,
        request: RequestPrimitive,
        head: &Parts,
        peer: &Peer,
        context: &ResponseContext,
    ) -> HandlerOutcome {
        let exchange = self.handler.exchange(request, peer).await;
        if exchange.response.retarget.is_some() {
            return HandlerOutcome::Ours(exchange);
        }
        let mut response = discovery::page_response(exchange.response, &head.uri, context);
        gzip::apply(&head.headers, &mut response);
        HandlerOutcome::Whole(response)
    }

    async fn handle_readings(
        &self,
        request: RequestPrimitive,
        readings: ReadingsPart,
        head: &Parts,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> HandlerOutcome {
        let shown = |writer| writer_in(writer, shown_zone(head.uri.query().unwrap_or_default()));
        match readings {
            ReadingsPart::Selected { selection, format, columns }
                if let Some(interval) = selection.every
                    && totals::reads_around_period(&selection, &columns) =>
            {
                let writer = shown(Writer::for_totals(format, &columns));
                let selection = FleetSelection::summaries(selection, interval, columns);
                let response = self.counter_totals(request, selection, writer, head, peer).await;
                response.map_or_else(|response| HandlerOutcome::Ours(response.into()), HandlerOutcome::Whole)
            }
            ReadingsPart::Selected { mut selection, format, columns } => {
                let container = request.target.parent().unwrap_or_default();
                let document = match selection.every.take_if(|_| !columns.is_empty()) {
                    Some(interval) => Document::new(
                        shown(Writer::for_totals(format, &columns)),
                        Some(Totalizer::new(interval)),
                    ),
                    None => Document::new(shown(Writer::new(format, selection.every.is_some())), None),
                };
                match self.handler.readings(request, selection).await {
                    Ok(mut lines) => {
                        let reserve = |bytes| self.memory(context.tenant).reserve_output(bytes);
                        let Some(_share) =
                            readings::waiting_bytes(&lines).map_or(Some(Share::default()), reserve)
                        else {
                            self.refused.bodies.inc();
                            return HandlerOutcome::Ours(memory::exhausted().into());
                        };
                        if let Some(rest) = lines.rest.take() {
                            match self.watch_request(head, peer).await {
                                Ok(watch) => {
                                    lines.rest = Some(LineStream::new(expiry::until_ended(rest, watch)))
                                }
                                Err(refusal) => {
                                    return HandlerOutcome::Ours(ResponsePrimitive::from(refusal).into());
                                }
                            }
                        }
                        match readings::response(lines, document, &container, head, context).await {
                            Ok(response) => HandlerOutcome::Whole(response),
                            Err(error) => HandlerOutcome::Ours(ResponsePrimitive::from(error).into()),
                        }
                    }
                    Err(answer) => HandlerOutcome::Ours(answer.into()),
                }
            }
            ReadingsPart::Fleet => self.fleet(request, head, peer, context).await,
            ReadingsPart::Live(selection) => {
                let requester = self.stream_requester(head, peer, &request.requesting_entity);
                let interval = self.config.comment_interval;
                match self.handler.watch(request, selection).await {
                    Ok(events) => {
                        HandlerOutcome::Whole(events::response(events, requester, interval, context))
                    }
                    Err(answer) => HandlerOutcome::Ours(answer.into()),
                }
            }
            ReadingsPart::Upload(bytes, parameters) => {
                context.prefer_json();
                HandlerOutcome::Ours(self.upload(request, (bytes, parameters), head, peer).await.into())
            }
            ReadingsPart::Malformed => {
                context.prefer_json();
                HandlerOutcome::Ours(self.handler.exchange(request, peer).await.response.into())
            }
            ReadingsPart::Lines(bytes, parameters) => {
                HandlerOutcome::Ours(self.write_lines(request, (bytes, parameters), head, peer).await.into())
            }
            ReadingsPart::Deletion => {
                let Exchange { response, .. } = self.handler.exchange(request, peer).await;
                let is_done = matches!(response.status, StatusCode::Created | StatusCode::Ok)
                    && response.retarget.is_none();
                HandlerOutcome::Ours(
                    if is_done { ResponsePrimitive::status(StatusCode::Ok) } else { response }.into(),
                )
            }
        }
    }

    /// Forwards a request to the address that the tree returned.
    async fn retarget(
        &self,
        uri: String,
        head: &Parts,
        body: Option<&BufferedBody>,
        peer: &Peer,
        context: &ResponseContext,
    ) -> HandlerOutcome {
        let next = async {
            let hop = if uri.starts_with('/') {
                self.handler.route_with_alternatives(uri).await?
            } else {
                (Hop { uri, host: None, channel: None }, Vec::new())
            };
            // The entity and the Via list are recomputed here instead of stored with every request, because very few
            // requests are forwarded.
            let claims = Claims::from(&head.headers);
            let entity = self.requesting_entity(peer, &claims).await?;
            Ok::<_, Refusal>((hop, entity, via::without_loop(&self.config.scl, &claims)?))
        };
        match next.await {
            Ok((hop, entity, via)) => self.forward(&hop, head, body, &entity, &via, context).await,
            Err(refusal) => HandlerOutcome::Ours(ResponsePrimitive::from(refusal).into()),
        }
    }

    async fn forward(
        &self,
        (hop, alternatives): &(Hop, Vec<String>),
        head: &Parts,
        body: Option<&BufferedBody>,
        entity: &Entity,
        via: &[String],
        context: &ResponseContext,
    ) -> HandlerOutcome {
        let Some(relay) = &self.relay else {
            return HandlerOutcome::Ours(ResponsePrimitive::from(Refusal::not_found()).into());
        };
        let bytes = body.map(|body| body.bytes.clone()).unwrap_or_default();
        let request = RelayRequest { head, bytes, entity: &entity.0, via };
        let reply = match &hop.channel {
            Some(channel) => self.send_through_channel(relay, hop, channel, request).await,
            None => match self.relay_shares.take_for(context.tenant, 1) {
                Some(_share) => {
                    let memory = ResponseMemory::new(self.memory(context.tenant));
                    let reply = relay.forward(hop, alternatives, request, memory.clone()).await;
                    reply.map_err(|refusal| memory.rejection(&self.refused).unwrap_or(refusal))
                }
                None => Err(relay::busy()),
            },
        };
        match reply {
            Ok(reply) => HandlerOutcome::Whole(response_for_requester(reply, hop, &head.uri, context)),
            Err(refusal) => HandlerOutcome::Ours(ResponsePrimitive::from(refusal).into()),
        }
    }

    /// Sends a request through a communicationChannel and returns the response.
    async fn send_through_channel(
        &self,
        relay: &Relay,
        hop: &Hop,
        channel: &Path,
        request: RelayRequest<'_>,
    ) -> Result<http::Response<Bytes>, Refusal> {
        let method = match method_of(&request.head.method) {
            Ok(Method::Create) => {
                // A POST's primitive depends on its body and the end of its target.
                let target = hop.uri.rsplit('/').next().and_then(Path::parse).unwrap_or_default();
                let headers = &request.head.headers;
                let body =
                    intake::decode(&request.head.method, &target, headers, &request.bytes, self.rules());
                intake::post(&body)
            }
            Ok(method) => method,
            Err(refused) => return Err(Refusal::new(refused.status, refused.info)),
        };
        let answer_at = self.config.scl.address(&channel.child(channel::ANSWER));
        let id = self.handler.correlation_id();
        let message = relay.channel_request(hop, method, request, &answer_at, &id)?;
        let response = self.handler.through(channel.clone(), message, id.clone()).await?;
        Ok(channel_http::response(&response, &id))
    }

    /// Converts the HTTP request to a primitive in three steps, or rejects it. The body is read only after the second
    /// step, so a request that is rejected earlier uses no memory for it. The body's share of the budget is held as
    /// long as the primitive may be in memory.
    async fn read(
        &self,
        head: &Parts,
        claims: &Claims<'_>,
        body: RequestBody,
        peer: &Peer,
        context: &mut ResponseContext,
    ) -> Result<ParsedRequest, Box<ResponsePrimitive>> {
        let request = self.read_head(head, claims, peer, context).await?;
        let has_body = matches!(request.method, Method::Create | Method::Update);
        let request = self.without_body(head, claims, request, context)?;
        let body = if has_body {
            Some(self.read_charged_body(head, body, &self.memory(context.tenant)).await?)
        } else {
            None
        };
        let typed = body.as_ref().filter(|_| self.config.plain_forms);
        if let Some(typed) = typed.and_then(|body| intake::typed_format(&head.headers, &body.bytes)) {
            // Negotiate the format as if the document had been sent with its proper media type.
            context.format = context.accept.choose(typed).unwrap_or(context.format);
        }
        let length = body.as_ref().map_or(0, |body| gzip::decoded_length(&head.headers, &body.bytes));
        process_in_turn(context.tenant, length, || {
            self.with_body(head, claims, request, body, context.format)
        })
        .await
    }

    fn memory(&self, tenant: TenantId) -> TenantMemory {
        TenantMemory::new(&self.budget, tenant)
    }

    fn rules(&self) -> intake::DecodeRules<'_> {
        intake::DecodeRules { limits: &self.config.limits, plain_forms: self.config.plain_forms }
    }

    /// Reads a request body within the limits. Other protocols on the same port also use this method.
    ///
    /// # Errors
    /// The body is too large or too slow, or the memory budget for bodies is exhausted.
    pub async fn read_body(
        &self,
        head: &Parts,
        body: RequestBody,
    ) -> Result<BufferedBody, Box<ResponsePrimitive>> {
        self.read_charged_body(head, body, &self.memory(TenantId::ANONYMOUS)).await
    }

    pub(super) async fn read_charged_body(
        &self,
        head: &Parts,
        body: RequestBody,
        memory: &TenantMemory,
    ) -> Result<BufferedBody, Box<ResponsePrimitive>> {
        let bounds = intake::BodyLimits {
            bytes_max: self.config.limits.bytes_max,
            timeout: self.config.body_timeout,
            rate_min: self.config.body_rate_min,
        };
        let body = intake::read(body, bounds, memory).await.inspect_err(|why| {
            if why.status == StatusCode::ServiceUnavailable {
                self.refused.bodies.inc();
            }
        })?;
        if let Some(tap) = head.extensions.get::<RequestTap>() {
            tap.body(&body.bytes);
        }
        Ok(body)
    }
}

impl<H: Handler, I: Identity> Service for Binding<H, I> {
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        self.respond(request.map(RequestBody::Left), peer)
    }
}

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Handles a request, which may have been translated from another protocol.
    pub async fn respond(&self, request: Request<RequestBody>, peer: &Peer) -> Response {
        let (head, body) = request.into_parts();
        let mut context = ResponseContext {
            edition: self.config.edition,
            is_secure: peer.secure,
            challenge: self.identity.challenge(),
            ..ResponseContext::new(&head.method, &head.headers)
        };
        let Exchange { response: mut reply, handed: on_sent, rest } =
            match self.answer(&head, body, peer, &mut context).await {
                HandlerOutcome::Ours(exchange) => exchange,
                HandlerOutcome::Whole(response) => return self.charged(response, &context),
            };
        if reply.next.is_some() && rest.is_none() {
            // A truncated list must not look complete.
            reply = Refusal::new(
                StatusCode::InternalServerError,
                "the remaining pages of the listing are missing",
            )
            .into();
        }
        let mut response = response::write(reply, rest, &context);
        match on_sent {
            Some(on_sent) if response.status() == http::StatusCode::OK => {
                response.body_mut().confirm(on_sent)
            }
            None if context.is_retrieve && !context.is_content => gzip::apply(&head.headers, &mut response),
            _ => {}
        }
        self.charged(response, &context)
    }

    fn charged(&self, mut response: Response, context: &ResponseContext) -> Response {
        if memory::charge_response(&mut response, context.is_retrieve, || self.memory(context.tenant)) {
            return response;
        }
        self.refused.bodies.inc();
        response::write(memory::exhausted(), None, context)
    }
}

fn refused(refusal: Refusal) -> Box<ResponsePrimitive> {
    Box::new(refusal.into())
}
