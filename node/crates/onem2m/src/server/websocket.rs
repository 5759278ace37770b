//! The WebSocket binding, on the HTTP listeners (docs/decisions/0104).
//!
//! Each message is one primitive. A connection executes its requests in order, and meanwhile receives notifications and
//! responds to them.

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
    connections::{Listener, Registration},
    http_binding,
    originator::{Client, Connected},
    primitive::{REQUEST, RESPONSE, Reply},
};
use banyan_codec::onem2m::{Primitive, Serialization};
use banyan_edge_core::{
    inbound::EdgeBinding,
    topics::{Receipt, TopicMessage},
};
use banyan_http::{Response, identity::CredentialWatch};
use banyan_model::Entity;
use banyan_net::{
    ConnectionSlot, Peer, Share, SlotDismissal, Stream, TenantId,
    websocket::{CloseCode, CloseReason, MessageSocket},
};
use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, OptionFuture},
};
use http::{HeaderMap, StatusCode, header, request::Parts};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at, timeout},
};

/// Number of requests that may wait for an earlier one before reading pauses, and of notifications that may wait.
const QUEUED_MAX: usize = 8;
/// Interval between pings. A client that sends nothing for two intervals is disconnected.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// How long a client may take to read a message.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the edge tries to send its close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const STOPPING: CloseReason = Some((CloseCode::Restart, "the edge is stopping"));

/// A message with the memory that it uses.
type ParsedMessage = (Result<Primitive, OneM2mResponse>, Share);

struct Connection {
    cse: Arc<Cse>,
    client: Connected,
    credential: CredentialWatch,
    socket: MessageSocket,
    serialization: Serialization,
    /// The requests that wait, each with the memory that it uses.
    requests: VecDeque<(Primitive, Share)>,
    notifications: (mpsc::Sender<TopicMessage>, mpsc::Receiver<TopicMessage>),
    /// Makes the connection a route to its application.
    route: Option<Registration>,
}

/// Returns true for a WebSocket handshake that offers a subprotocol of oneM2M.
pub(super) fn is_handshake(headers: &HeaderMap) -> bool {
    headers.contains_key(header::UPGRADE) && subprotocols(headers).next().is_some()
}

/// Returns the offered subprotocols of oneM2M. Clients of Mobius have names such as `onem2m.r2.0.json`.
fn subprotocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lists =
        headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter().filter_map(|list| list.to_str().ok());
    let names = lists.flat_map(|list| list.split(',')).map(str::trim);
    names.filter(|name| name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("onem2m.")))
}

impl Cse {
    /// Authenticates a handshake, and returns the response after which the connection is a WebSocket.
    pub(super) async fn accept_websocket(
        self: &Arc<Cse>,
        binding: &EdgeBinding,
        parts: &mut Parts,
        peer: &Peer,
    ) -> Result<Response, OneM2mResponse> {
        binding.count_source(peer).map_err(|error| OneM2mResponse::over_rate(*error))?;
        // Browsers apply no CORS rules to a WebSocket.
        self.forwarder.guard.check_page(None, peer, &parts.headers)?;
        let key = banyan_net::websocket::accept_key(&parts.headers).ok_or_else(|| {
            OneM2mResponse::bad_request("Upgrade: expected a WebSocket handshake of version 13")
        })?;
        let offered =
            subprotocols(&parts.headers).filter_map(|name| Some((name, Serialization::named(name)?)));
        let subprotocol = offered.min_by_key(|(_, named)| *named != Serialization::Json);
        let (subprotocol, serialization) = subprotocol.ok_or_else(|| {
            OneM2mResponse::refusal(
                Code::UNSUPPORTED_MEDIA_TYPE,
                "Sec-WebSocket-Protocol: offer oneM2M.json, oneM2M.xml or oneM2M.cbor",
            )
        })?;
        let switch = http::Response::builder()
            .status(StatusCode::SWITCHING_PROTOCOLS)
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, "websocket")
            .header(header::SEC_WEBSOCKET_ACCEPT, key)
            .header(header::SEC_WEBSOCKET_PROTOCOL, subprotocol)
            .body(Default::default())
            .map_err(|error| OneM2mResponse::bad_request(error.to_string()))?;
        let origin = http_binding::text(&parts.headers, "x-m2m-origin")?.unwrap_or_default();
        let (entity, credential) = self.authenticate_handshake(binding, parts, peer, origin).await?;
        if ConnectionSlot::current().is_displaced() {
            return Err(OneM2mResponse::busy(ConnectionSlot::DISPLACED));
        }
        let client =
            Connected { entity: entity.clone().filter(|_| self.demands_proof), address: peer.address };
        let cse = Arc::clone(self);
        let serve =
            move |stream| Connection::serve(cse, (stream, serialization), client, credential, entity).boxed();
        if !banyan_http::upgrade(parts, serve) {
            return Err(OneM2mResponse::bad_request("Upgrade: a WebSocket needs HTTP/1.1"));
        }
        Ok(switch)
    }
}

impl Connection {
    async fn serve(
        cse: Arc<Cse>,
        (stream, serialization): (Box<dyn Stream>, Serialization),
        client: Connected,
        credential: CredentialWatch,
        application: Option<Entity>,
    ) {
        let tenant =
            application.as_ref().map_or(TenantId::ANONYMOUS, |entity| TenantId::of(&cse.scl, entity));
        let socket = MessageSocket::new(stream, cse.forwarder.guard.memory(tenant), cse.message_bytes_max);
        let mut connection = Connection {
            cse,
            client,
            credential,
            socket,
            serialization,
            requests: VecDeque::new(),
            notifications: mpsc::channel(QUEUED_MAX),
            route: None,
        };
        connection.route_to(application);
        let Err(ending) = connection.run().await;
        connection.route = None;
        // The connection closes in any case.
        let _ = timeout(CLOSE_TIMEOUT, connection.socket.close(ending)).await;
    }

    async fn run(&mut self) -> Result<std::convert::Infallible, CloseReason> {
        let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let stop = self.cse.stop.clone();
        let slot = ConnectionSlot::current();
        let mut current = None;
        let mut parsing = None;
        loop {
            if current.is_none() {
                current = self.next_request();
            }
            let is_reading = parsing.is_none() && self.requests.len() < QUEUED_MAX && !slot.is_dismissed();
            tokio::select! {
                biased;
                // Nothing is executed or delivered after the credential has become invalid.
                () = self.credential.ended() => return Err(Some((CloseCode::Policy, "the credential is no longer valid"))),
                () = stop.cancelled(), if current.is_none() => return Err(STOPPING),
                dismissal = slot.dismissed(), if current.is_none() && parsing.is_none() => return Err(match dismissal {
                    SlotDismissal::Displaced => Some((CloseCode::Again, ConnectionSlot::DISPLACED)),
                    SlotDismissal::Drained => STOPPING,
                }),
                Some(Reply { text, application, .. }) = OptionFuture::from(current.as_mut()) => {
                    current = None;
                    self.route_to(application.filter(|_| self.client.entity.is_none()));
                    if let Some(text) = text {
                        self.send_primitive(text, RESPONSE).await?;
                    }
                }
                Some(notification) = self.notifications.1.recv() => self.notify(notification).await?,
                _ = pings.tick() => self.ping(is_reading).await?,
                // A large message can wait behind the current request for a thread, so both must be polled.
                Some(parsed) = OptionFuture::from(parsing.as_mut()) => {
                    parsing = None;
                    if let Err(ending) = self.accept(parsed).await {
                        return Err(self.finish(current, ending).await);
                    }
                }
                message = self.socket.receive(), if is_reading => match message {
                    Ok((message, memory)) => parsing = Some(self.parse(message, memory)),
                    Err(ending) => return Err(self.finish(current, ending).await),
                },
            }
        }
    }

    /// Executes the remaining requests, because devices send a value and disconnect without waiting for the response.
    async fn finish(&mut self, current: Option<BoxFuture<'_, Reply>>, ending: CloseReason) -> CloseReason {
        self.route = None;
        OptionFuture::from(current).await;
        while let Some(request) = self.next_request().filter(|_| !self.credential.has_ended()) {
            request.await;
        }
        ending
    }

    /// Returns the execution of the next request, unless the edge is stopping.
    fn next_request(&mut self) -> Option<BoxFuture<'static, Reply>> {
        let (request, memory) = self.requests.pop_front().filter(|_| !self.cse.stop.is_cancelled())?;
        let cse = Arc::clone(&self.cse);
        let client = self.client.clone();
        let serialization = self.serialization;
        Some(Box::pin(async move {
            let reply = cse.execute_primitive(&request, serialization, Client::WebSocket(&client)).await;
            drop(memory);
            reply
        }))
    }

    fn parse(&mut self, message: Bytes, memory: Share) -> BoxFuture<'static, ParsedMessage> {
        self.serialization = self.serialization.of_document(&message);
        let serialization = self.serialization;
        let cse = Arc::clone(&self.cse);
        let client = self.client.clone();
        Box::pin(async move { (cse.parse_primitive(&client, serialization, message).await, memory) })
    }

    async fn accept(&mut self, (primitive, memory): ParsedMessage) -> Result<(), CloseReason> {
        match primitive {
            Ok(response) if response.is_response() => self.cse.connections.settle(&response),
            Ok(request) => self.requests.push_back((request, memory)),
            Err(error) => self.send_primitive(self.cse.response_primitive(None, error), RESPONSE).await?,
        }
        Ok(())
    }

    async fn notify(
        &mut self,
        TopicMessage { payload, receipt, .. }: TopicMessage,
    ) -> Result<(), CloseReason> {
        self.send_primitive(String::from_utf8_lossy(&payload).into_owned(), REQUEST).await?;
        // The sender may have timed out.
        let _ = receipt.map(|receipt| receipt.send(Receipt::Sent));
        Ok(())
    }

    async fn ping(&mut self, is_reading: bool) -> Result<(), CloseReason> {
        if is_reading && self.socket.is_stalled_for(2 * PING_INTERVAL) {
            return Err(Some((
                CloseCode::Policy,
                "timed out waiting for a pong, or for the rest of a message",
            )));
        }
        written(self.socket.ping()).await
    }

    async fn send_primitive(&mut self, json: String, root: Option<&str>) -> Result<(), CloseReason> {
        let (serialization, message) = self.serialization.from_json(json, root);
        written(self.socket.send(&message, serialization != Serialization::Cbor)).await
    }

    /// Makes this connection the route to an application.
    fn route_to(&mut self, application: Option<Entity>) {
        let is_new = |entity: &Entity| self.route.as_ref().is_none_or(|route| route.entity() != entity);
        let Some(application) = application.filter(is_new) else { return };
        let route = self.route.insert(self.cse.connections.register(application));
        route.listen(Some(Listener::WebSocket { outgoing: self.notifications.0.clone() }));
        self.cse.resume_notifications(&self.cse.receiver_of(route.entity()));
    }
}

async fn written(write: impl Future<Output = std::io::Result<()>>) -> Result<(), CloseReason> {
    timeout(WRITE_TIMEOUT, write).await.ok().and_then(Result::ok).ok_or(None)
}
