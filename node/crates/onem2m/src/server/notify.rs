//! Notifications to URLs and applications: events, verification requests, and NOTIFY requests from clients
//! (docs/standard/onem2m/procedures.md 4).

use super::{
    Call, Cse,
    address::Address,
    answer::{Code, OneM2mResponse},
    head,
    http_binding::{self, ORIGINATOR, RELEASE, REQUEST_ID},
    mcc::MccRequest,
    mqtt,
    parameters::Operation,
    serialization, topic_target,
};
use banyan_codec::onem2m::{Serialization, verbatim};
use banyan_edge_core::outbound::{Delivery, Outbound, post};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode, Value,
    onem2m::{
        address::{id_of, is_fan_out_point},
        copies,
        event::{self, Event},
        extra, id, monitor, remote,
        types::Type,
    },
    onem2m_request::Purpose,
};
use banyan_proto::v1::{self, DeliveryJob, EdgeAbility, delivery_job::What};
use banyan_trace::Trace;
use futures_util::future::{BoxFuture, try_join_all};
use http::{Request, StatusCode as HttpStatus, Uri, header};
use serde_json::{Value as Json, json};
use std::{borrow::Cow, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Timeout for a target's response to a verification request. A single-threaded device needs more than its own timeout
/// of 5 s.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The event category of a notification that has replaced earlier ones.
const LATEST: i64 = 4;

/// The releases in which notifications are sent, the newest first.
pub(super) const RELEASES: [&str; 4] = ["4", "3", LEGACY, "2"];
const LEGACY: &str = "2a";

/// A notification in flight.
#[derive(Clone)]
pub(super) struct Notification {
    /// The number of the delivery job, or 0 if there is none.
    pub(super) job: u64,
    /// True if only a connection at this edge may be used, because another edge has tried the other routes.
    pub(super) is_for_holder: bool,
    /// True if a client waits for the receiver's status code, so that a PUBACK is not enough.
    pub(super) needs_response: bool,
    /// True if the receiver decides about a request, so that queuing the notification for it is not enough.
    pub(super) needs_decision: bool,
    /// True for a verification. An AE that receives over its own connection may connect later, so it need not respond.
    pub(super) is_verification: bool,
    /// The subscription that causes the notification, unless its subscriber is waiting for the outcome.
    pub(super) subscription: Option<Path>,
    pub(super) from: String,
    pub(super) content: Json,
    pub(super) release: &'static str,
    /// The notification event category (`nec`).
    pub(super) category: Option<i64>,
    pub(super) trace: Option<Trace>,
    pub(super) deadline: Instant,
}

/// Executes the oneM2M delivery jobs that nodes send to this edge.
pub(crate) struct Notifier(pub(super) Arc<Cse>);

impl Outbound for Notifier {
    fn ability(&self) -> EdgeAbility {
        EdgeAbility::Onem2m
    }

    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery> {
        Box::pin(async move {
            let notification = Notification {
                job: job.job,
                is_for_holder: job.is_for_holder,
                needs_response: false,
                trace: job.traceparent.parse().ok(),
                ..self.0.notification(limit)
            };
            let delivery = match &job.what {
                Some(What::Request(_)) if remote::is_uri(&job.contact) => {
                    Ok(self.0.fetch_policy(job, limit).await)
                }
                Some(What::Request(request)) => {
                    self.0.send_relayed(&job.contact, request.clone(), notification).await
                }
                Some(What::Events(events)) => self.0.send_events(events, notification).await,
                Some(What::Result(result)) => self.0.send_result(result, notification).await,
                _ => Err("not a oneM2M notification".to_owned()),
            };
            delivery.unwrap_or_else(|why| {
                Delivery::failed(job.job, format!("invalid delivery job: {why}"), "undeliverable")
            })
        })
    }
}

impl Notification {
    pub(super) fn with(self, content: Json, release: &'static str) -> Notification {
        Notification { content, release, ..self }
    }

    /// Returns the notification in the highest release of an AE. The content for a legacy subscriber fits no other release.
    fn for_receiver(&self, supported: &[String]) -> Cow<'_, Notification> {
        match RELEASES.into_iter().find(|release| supported.iter().any(|own| own == release)) {
            Some(release) if release != self.release && self.release != LEGACY => {
                Cow::Owned(Notification { release, ..self.clone() })
            }
            _ => Cow::Borrowed(self),
        }
    }

    /// Returns the request primitive that carries the notification.
    pub(super) fn primitive(&self, to: &str, request_id: &str) -> Json {
        let Notification { from, content, .. } = self;
        json!({ "op": Operation::Notify as u8, "fr": from, "to": to, "rqi": request_id, "rvi": self.release, "pc": content })
    }

    /// Returns true if the receiver may not respond: nCube Thyme responds only to the events of instances.
    pub(super) fn may_be_ignored(&self) -> bool {
        self.release == LEGACY
            && !self.needs_response
            && self.content["m2m:sgn"]["nev"]["rep"]["m2m:cin"].is_null()
    }

    /// Returns the result for a receiver that this edge cannot reach, but that may be connected to another one.
    pub(super) fn elsewhere(&self, why: String) -> Delivery {
        let mut delivery = if self.is_for_holder {
            Delivery::elsewhere(self.job)
        } else {
            Delivery::failed(self.job, why, "unanswered")
        };
        delivery.result.is_elsewhere = true;
        delivery
    }

    /// Returns the result for a connection at this edge that did not confirm the notification. The connection may be dead,
    /// and the receiver may have connected to another edge.
    pub(super) fn unconfirmed_here(&self, why: &str) -> Delivery {
        let mut delivery = Delivery::failed(self.job, why.to_owned(), "unanswered");
        delivery.result.is_elsewhere = !self.is_for_holder;
        delivery
    }
}

/// Returns the release of a subscription's creator.
pub(super) fn release_of(subscription: &Representation) -> &'static str {
    let stored = RELEASES.into_iter().find(|release| subscription.text(extra::RELEASE) == Some(release));
    stored.unwrap_or(if extra::is_set(subscription, extra::IS_OLD) { LEGACY } else { "3" })
}

impl Cse {
    /// Returns a notification from this CSE, without content.
    pub(super) fn notification(&self, limit: Duration) -> Notification {
        let from = format!("/{}", self.names.id);
        let deadline = Instant::now() + limit;
        Notification {
            job: 0,
            is_for_holder: false,
            needs_response: true,
            needs_decision: false,
            is_verification: false,
            subscription: None,
            from,
            content: Json::Null,
            release: "3",
            category: None,
            trace: banyan_trace::current(),
            deadline,
        }
    }

    async fn send_events(&self, job: &v1::Events, notification: Notification) -> Result<Delivery, String> {
        let events: Result<Vec<Event>, _> = job.events.iter().cloned().map(Event::try_from).collect();
        let mut events = events.map_err(|error| error.to_string())?;
        if events.first().is_some_and(|event| topic_target::topic_of(&event.target).is_some()) {
            events = Box::pin(self.without_published_notifications(events)).await?;
            if events.is_empty() {
                return Ok(Delivery::answered(notification.job, HttpStatus::OK));
            }
        }
        let first @ Event { subscription, subscriber, target, .. } =
            events.first().ok_or("the job contains no events")?;
        if let Some(address) = copies::changed_by(first) {
            return self.change_copy(address, first, &notification).await;
        }
        let is_old = extra::is_set(subscription, extra::IS_OLD);
        let content = self.dialect(is_old).verbatim_notification(&events, job.is_batch);
        let category =
            if extra::is_set(subscription, "ln") { Some(LATEST) } else { subscription.long("nec") };
        let notification = Notification {
            category,
            subscription: subscription.text(extra::ADDRESS).and_then(|address| self.scl.local_path(address)),
            ..notification.with(content, release_of(subscription))
        };
        let contact = RequestPrimitive {
            requesting_entity: Entity(subscriber.clone()),
            ..self.question(Purpose::Contact)
        };
        Ok(self.deliver(target, contact, &notification).await)
    }

    /// Sends a notification to a URL or an application. `contact` is the request that retrieves the application's
    /// points of access, on behalf of the entity that needs permission to notify it.
    pub(super) async fn deliver(
        &self,
        address: &str,
        mut contact: RequestPrimitive,
        notification: &Notification,
    ) -> Delivery {
        let (target, named) = serialization::split_target(address);
        if let Some(topic) = topic_target::topic_of(target) {
            return Box::pin(self.notify_topic(&topic, named.unwrap_or_default(), contact, notification))
                .await;
        }
        if let Some(receiver) = target.strip_prefix(event::MQTT_TARGET) {
            return Box::pin(self.notify_receiver(
                receiver,
                named.unwrap_or_default(),
                contact,
                notification,
            ))
            .await;
        }
        if let Some(address) = remote::address(target) {
            return Box::pin(self.notify_remote(address, notification)).await;
        }
        let Some(application) = self.scl.local_path(target).filter(|_| target.starts_with('/')) else {
            return self.post(target, &[], named.unwrap_or_default(), notification).await;
        };
        let entity = Entity(target.to_owned());
        let subscriber = contact.requesting_entity.clone();
        let miss = || self.connections.miss(&self.receiver_of(&entity), &subscriber);
        if notification.is_for_holder && !self.may_hold(&entity) {
            miss();
            return Delivery::elsewhere(notification.job);
        }
        let response = self.contact_of(&application, &mut contact, notification.subscription.as_ref()).await;
        let unreached = |why: String| Delivery::failed(notification.job, why, "unanswered");
        let ways = match (response.body, response.status) {
            (Body::Representation(ways), _) => ways,
            (_, StatusCode::PermissionDenied) => {
                return Delivery::answered(notification.job, HttpStatus::FORBIDDEN);
            }
            (_, StatusCode::NotFound) => return Delivery::answered(notification.job, HttpStatus::NOT_FOUND),
            _ => return unreached(response.info),
        };
        let all_points = extra::texts(&ways, "poa");
        // From release 3 on, an AE that declares itself unreachable is not called.
        let may_call = notification.release == LEGACY || ways.get("rr") != Some(&Value::Bool(false));
        let notification = &*notification.for_receiver(extra::texts(&ways, "srv"));
        let uses_mqtt = may_call && all_points.iter().any(|url| mqtt::is_url(url));
        let wanted = serialization::of_receiver(extra::texts(&ways, "csz"));
        if let Some(delivery) =
            Box::pin(self.push_to_application(&entity, uses_mqtt.then_some(wanted), notification)).await
        {
            if delivery.result.http_status == 0 {
                miss();
            }
            return delivery;
        }
        if notification.is_for_holder {
            miss();
            return Delivery::elsewhere(notification.job);
        }
        let points: Vec<String> = (all_points.iter().map(String::as_str))
            .chain(ways.text("aPoC").filter(|_| ways.get("poa").is_none()))
            .filter(|url| {
                may_call
                    && url.contains("://")
                    && event::is_served(url)
                    && !event::is_mqtt_target(url)
                    && url.parse::<Uri>().is_ok()
            })
            .map(str::to_owned)
            .collect();
        let is_reachable = extra::is_set(&ways, "rr") && (uses_mqtt || !points.is_empty());
        let name = id::resource_id(&application);
        if let Some(channel) = ways
            .text(extra::CHANNEL)
            .and_then(|channel| self.scl.local_path(channel))
            .filter(|_| !is_reachable)
        {
            return self.notify_polling(&channel, &name, notification).await;
        }
        let Some((first, others)) = points.split_first() else {
            let connects_itself =
                uses_mqtt || all_points.iter().any(|url| url.starts_with("ws:") || url.starts_with("wss:"));
            let why = match all_points {
                _ if connects_itself => format!("{name} is not connected over MQTT or WebSocket"),
                _ if !may_call => {
                    format!("{name} has rr false, but neither a pollingChannel nor a WebSocket")
                }
                [] => format!("{name} has no poa, pollingChannel or WebSocket"),
                points => format!(
                    "the poa of {name} ({}) has no http, https, coap, mqtt or ws URL",
                    points.join(" ")
                ),
            };
            let delivery = Box::pin(self.relay(address, contact, notification, why)).await;
            let is_excused =
                notification.is_verification && connects_itself && delivery.result.http_status == 0;
            return if is_excused { Delivery::answered(notification.job, HttpStatus::OK) } else { delivery };
        };
        let mut delivery = self.post(first, others, wanted, notification).await;
        delivery.result.is_elsewhere = delivery.result.http_status == 0;
        delivery
    }

    /// Sends a notification to the MQTT receiver with this name, at any edge. `contact` is as for [`Cse::deliver`].
    pub(super) async fn notify_receiver(
        &self,
        receiver: &str,
        wanted: Serialization,
        contact: RequestPrimitive,
        notification: &Notification,
    ) -> Delivery {
        match self.publish(receiver, wanted, contact.clone(), notification).await {
            Ok(delivery) => delivery,
            Err(why) => {
                let target = serialization::join_target([event::MQTT_TARGET, receiver].concat(), wanted);
                self.relay(&target, contact, notification, why).await
            }
        }
    }

    /// Returns the ID or the URL of a resolved target.
    pub(super) fn name_of_target(&self, target: &str) -> String {
        remote::address(target).map_or_else(|| id::originator(&self.scl, target), str::to_owned)
    }

    async fn post(
        &self,
        url: &str,
        alternatives: &[String],
        wanted: Serialization,
        notification: &Notification,
    ) -> Delivery {
        let (serialization, body) = wanted.from_json(verbatim::to_text(&notification.content), None);
        let limit = notification.deadline.saturating_duration_since(Instant::now());
        let mut request = Request::post(url)
            .header(header::CONTENT_TYPE, serialization.media_type())
            .header(header::VIA, http_binding::via(&self.names))
            .header(ORIGINATOR, &notification.from)
            .header(REQUEST_ID, head::notification_id(&self.names))
            .header(RELEASE, notification.release);
        if let Some(category) = notification.category {
            request = request.header("x-m2m-ec", category);
        }
        match request.body(body) {
            Ok(mut request) => {
                http_binding::REQUEST_SPELLING.apply(request.extensions_mut());
                post(&self.contacts, notification.job, request, alternatives, notification.trace, limit).await
            }
            Err(error) => Delivery::failed(notification.job, error.to_string(), "undeliverable"),
        }
    }

    /// Sends a notification to another CSE, or to one of its AEs.
    async fn notify_remote(&self, address: &str, notification: &Notification) -> Delivery {
        let outcome = async {
            let hop = self.next_hop(remote::cse_of(address)).await?;
            if let Some(channel) = hop.channel.as_ref().filter(|_| hop.points.is_empty()) {
                return Ok(self.notify_polling(channel, address, notification).await);
            }
            let mut request = MccRequest::new(Operation::Notify, address, &notification.from);
            request.request_id = head::notification_id(&self.names);
            request.body = verbatim::to_text(&notification.content).into();
            request.headers.extend(notification.category.map(|category| ("x-m2m-ec", category.to_string())));
            request.limit = notification.deadline.saturating_duration_since(Instant::now());
            let response = self.exchange_with(&hop, request).await?;
            Ok(Delivery::answered(notification.job, response.code.http_status()))
        };
        outcome.await.unwrap_or_else(|error: OneM2mResponse| {
            Delivery::failed(notification.job, error.reason().to_owned(), "unanswered")
        })
    }

    /// Queues a notification in a polling channel, as the request primitive that the application will receive.
    async fn notify_polling(&self, channel: &Path, to: &str, notification: &Notification) -> Delivery {
        let job = &notification.job;
        let primitive = notification.primitive(to, &rand::random::<u64>().to_string());
        if notification.needs_decision {
            let limit = notification.deadline.saturating_duration_since(Instant::now());
            return match self.exchange_through(channel, primitive, limit).await {
                Ok(response) => Delivery::answered(*job, response.code.http_status()),
                Err(error) => Delivery::failed(*job, error.reason().to_owned(), "unanswered"),
            };
        }
        let response = self.enqueue(channel, primitive).await;
        match response.status {
            StatusCode::Ok => Delivery::answered(*job, HttpStatus::OK),
            _ => Delivery::failed(
                *job,
                format!("the pollingChannel did not accept the notification: {}", response.info),
                "unanswered",
            ),
        }
    }
}

impl Call {
    /// Sends a verification request to the targets of a new or updated subscription. Any response from a URL counts
    /// as success, whereas an AE must accept the request.
    pub(super) async fn verify(
        &self,
        method: Method,
        address: &Address,
        subscription: &Representation,
    ) -> Result<(), OneM2mResponse> {
        // Authorize first, so that an unauthorized client cannot cause an outbound request.
        let location = self.authorize(method, address, subscription).await?;
        if event::asks_for_number(subscription, monitor::APPROVAL) {
            if is_fan_out_point(&location.path) {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_IMPLEMENTED,
                    "net: 7 cannot be set through fopt",
                ));
            }
            let mut topics = event::targets(subscription, extra::TARGETS).filter_map(topic_target::topic_of);
            if topics.any(|topic| !mqtt::is_receiver(&topic)) {
                return Err(OneM2mResponse::bad_request(
                    "nu: an MQTT topic cannot approve an UPDATE; name an AE",
                ));
            }
            Box::pin(self.authorize_approver(address)).await?;
        }
        let group = location.path.parent().filter(|_| is_fan_out_point(&location.path));
        let path = match (subscription.text("id").map(|name| id_of("subscriptions", name)), group) {
            (Some(id), Some(group)) => group.child("subscriptions").child(id),
            (Some(id), None) => location.path.child(id),
            (None, group) => group.unwrap_or(location.path),
        };
        let content =
            self.dialect().verification(&path, location.view.text(extra::ROOT_NAME), &self.originator.id);
        // Legacy servers did not wait for the response of an AE that polls.
        let needs_decision = !self.parameters.is_old;
        let notification =
            Notification { is_verification: true, needs_decision, ..self.cse.notification(RESPONSE_TIMEOUT) };
        let may_listen_later = self.parameters.is_old && self.cse.has_legacy_release_3;
        let notification = &notification.with(content, self.parameters.head.supported_release());
        // Devices start to listen on MQTT only after they have subscribed.
        let others = event::targets(subscription, extra::TARGETS).filter(|target| {
            !event::is_mqtt_target(target) && self.cse.name_of_target(target) != self.originator.id
        });
        let verifications = others.map(|target| async move {
            let contact = self.request(Method::Retrieve, Purpose::Contact);
            let is_application = target.starts_with('/') || remote::is_uri(target);
            let Delivery { result, .. } = self.cse.deliver(target, contact, notification).await;
            let name = self.cse.name_of_target(target);
            let why = match result.http_status {
                0 if may_listen_later && !is_application => return Ok(()),
                0 => {
                    format!("{name} did not respond to the verification request: {}", result.transport_error)
                }
                403 if is_application => {
                    format!("{} has no permission to notify {name}, or {name} rejects it", self.originator.id)
                }
                status @ 300.. if is_application => {
                    format!("{name} rejected the verification request with HTTP status {status}")
                }
                _ => return Ok(()),
            };
            Err(OneM2mResponse::refusal(Code::VERIFICATION_FAILED, format!("nu: {why}")))
        });
        try_join_all(verifications.collect::<Vec<_>>()).await.map(drop)
    }

    /// Forwards a NOTIFY to its target application.
    pub(super) async fn notify(&self, address: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        self.reject_non_blocking()?;
        let location = self.locate(address).await?;
        let content: Json = serde_json::from_slice(&self.body)
            .map_err(|error| OneM2mResponse::bad_request(format!("body: is not valid JSON: {error}")))?;
        let mut names =
            content.as_object().into_iter().flatten().filter_map(|(name, _)| name.strip_prefix("m2m:"));
        let is_resource = names.any(|name| Type::named(name).is_some());
        if location.view.resource_type != ResourceType::Application || is_resource {
            return Err(OneM2mResponse::bad_request(
                "Content-Type: ty is missing, and the request is not a notification to an AE; for example, application/json;ty=3 creates a container",
            ));
        }
        let content = verbatim::wrap(&self.body)
            .ok_or_else(|| OneM2mResponse::bad_request("body: is not valid JSON"))?;
        let _permit = self
            .outbound_permit()
            .ok_or_else(|| OneM2mResponse::busy("too many notifications are being forwarded"))?;
        let notification =
            Notification { from: self.originator.id.clone(), ..self.cse.notification(RESPONSE_TIMEOUT) };
        let (target, contact) =
            (self.cse.scl.address(&location.path), self.request(Method::Retrieve, Purpose::Contact));
        let result = self
            .cse
            .deliver(&target, contact, &notification.with(content, self.parameters.head.supported_release()))
            .await
            .result;
        match result.http_status {
            200..=299 => Ok(OneM2mResponse::ok(Json::Null)),
            403 => Err(OneM2mResponse::refusal(
                Code::NO_PRIVILEGE,
                format!("{} has no permission to notify this AE", self.originator.id),
            )),
            0 => Err(OneM2mResponse::refusal(Code::NOT_REACHABLE, result.transport_error)),
            status => Err(OneM2mResponse::refusal(
                Code::NOT_REACHABLE,
                format!("the AE responded with HTTP status {status}"),
            )),
        }
    }
}
