//! Stores the messages of a client, and acknowledges them once a quorum has them.
//!
//! For a persistent session, the packet ID of a QoS 2 message is stored with the message and removed before PUBCOMP. A
//! message that the client resends at any edge is therefore recognized (MQTT 5, 4.3.3).

use super::{Ending, Session, Step, api::Execution, requests::Continuation};
use crate::{
    protocol::{DisconnectReason, MessageRefusal, Publication, QoS, RefusalCause, Version},
    server::{
        batcher::Written,
        content::{Classification, Classifier, certificate_topic},
        document,
    },
    topics::Destination,
};
use banyan_broker::address;
use banyan_codec::readings::READINGS_MAX;
use banyan_edge_core::presence::Connected;
use banyan_model::{Method, Path, Refusal, RequestPrimitive, StatusCode};
use banyan_net::Share;
use banyan_proto::{
    convert,
    v1::{self, BrokerStatus, broker_operation::Kind},
};
use banyan_registry::documents::REPORTED;
use futures_util::FutureExt;
use std::{
    collections::{HashMap, HashSet},
    num::NonZeroU16,
    task::{Context, Poll},
    time::Instant,
};

const DELETED: &str = "the client's application was deleted while it was connected";
/// Maximum number of QoS 2 messages without PUBREL before version 5, which cannot announce a limit.
const UNRELEASED_MAX: usize = 4_096;
/// Number of subtrees without unreleased packet IDs that a session remembers, so that it is not saved for each message.
const IDLE_SUBTREES_MAX: usize = 16;

/// A PUBLISH that has not been acknowledged.
pub(super) struct Incoming {
    pub(super) message: Publication,
    pub(super) id: Option<NonZeroU16>,
    pub(super) arrived: Instant,
    /// Set for a message that an API executes.
    pub(super) execution: Option<Execution>,
    /// The part of the memory budget that the message uses.
    pub(super) _share: Share,
}

/// A write, and what follows once it and all earlier ones are done.
pub(super) struct Response {
    write: Option<Written>,
    then: Then,
}

impl Response {
    /// Returns when the client's message arrived, if the write stores one.
    pub(super) fn arrived(&self) -> Option<Instant> {
        if let Then::Acknowledge { incoming, .. } = &self.then { Some(incoming.arrived) } else { None }
    }
}

#[allow(clippy::large_enum_variant, reason = "nearly all writes are acknowledged messages")]
enum Then {
    /// Without a write, `outcome` is already known.
    Acknowledge { incoming: Incoming, is_own: bool, outcome: Outcome },
    /// `subtree` stores the packet ID until then.
    Complete { id: NonZeroU16, is_known: bool, subtree: Option<Path> },
    /// A write that the client does not know about. If it is rejected, that is reported under this topic.
    Nothing(String),
}

enum Outcome {
    Stored,
    /// A QoS 2 message that was stored before.
    Repeated,
    /// A message to `$SYS`.
    Ignored,
    /// A message to an API, which counts it.
    Executed,
    Rejected(MessageRefusal),
}

#[derive(Default)]
pub(super) struct Publisher {
    pub(super) classifier: Classifier,
    /// `None` if the cluster has no record of the connection.
    pub(super) writer: Option<v1::MqttWriter>,
    /// True once the client's application is known to have existed. The connection must not create it again, because that
    /// would undo a deletion with the next message.
    pub(super) is_registered: bool,
    /// The packet IDs of this connection's QoS 2 messages that wait for PUBREL, each with the subtree that stores it.
    unreleased: HashMap<NonZeroU16, Option<Path>>,
    /// The subtrees that may store packet IDs: first those of earlier connections, which are always kept.
    pub(super) release_subtrees: Vec<Path>,
    pub(super) inherited_subtrees: usize,
}

impl Publisher {
    pub(super) fn is_unreleased(&self, id: NonZeroU16) -> bool {
        self.unreleased.contains_key(&id)
    }
}

/// Classifies the payload of a message, according to the retention rule of its topic.
pub(super) fn classify(
    classifier: &mut Classifier,
    message: &Publication,
    destination: &Destination,
) -> Classification {
    let Publication { topic, content_type, payload, .. } = message;
    classifier.classify(topic, content_type.as_deref(), payload, destination.retention.has_readings)
}

/// Returns the root of the subtree that an address belongs to.
pub(super) fn subtree(address: &str) -> Path {
    Path::from_segments(address::names(address).take(2).map(str::to_owned).collect())
}

/// Returns the reason why an operation was rejected.
pub(super) fn refusal(result: v1::BrokerResult) -> MessageRefusal {
    match convert::status(result.status_code) {
        Ok(status) if status != StatusCode::NotFound => Refusal::new(status, result.reason).into(),
        _ => MessageRefusal::new(RefusalCause::Right, "container not found, or no permission to write to it"),
    }
}

impl Session {
    pub(super) fn publish(&mut self, mut incoming: Incoming) -> Result<(), Ending> {
        self.cluster.unreached.report_request(&self.entity.0);
        let exactly_once = incoming.id.filter(|_| incoming.message.qos == QoS::ExactlyOnce);
        let mut is_own = false;
        let mut write = None;
        let outcome = if exactly_once.is_some_and(|id| self.publisher.unreleased.contains_key(&id)) {
            Outcome::Repeated
        } else {
            let announced = usize::from(self.service.limits.in_flight_max.get());
            let unreleased_max = if self.is_version_5() { announced } else { announced.max(UNRELEASED_MAX) };
            if exactly_once.is_some() && self.publisher.unreleased.len() >= unreleased_max {
                let why = "too many QoS 2 messages without PUBREL (mqtt.in_flight_max)";
                self.report(&incoming.message.topic, why);
                return Err(Ending::Closed(DisconnectReason::ReceiveMaximumExceeded, why));
            }
            self.publisher.unreleased.extend(exactly_once.map(|id| (id, None)));
            if let Some(execution) = incoming.execution.take() {
                self.execute_in_api(incoming, execution);
                return Ok(());
            }
            let destination = self.topics.place(&incoming.message.topic);
            is_own = matches!(&destination, Ok(Some(destination)) if destination.may_create);
            match destination {
                Ok(destination) => {
                    write = destination
                        .map(|destination| self.write(&incoming.message, destination, exactly_once));
                    Outcome::Ignored
                }
                Err(refusal) => Outcome::Rejected(refusal),
            }
        };
        self.requests.responses.reserve_exact(usize::from(self.requests.responses.capacity() == 0));
        self.requests
            .responses
            .push_back(Response { write, then: Then::Acknowledge { incoming, is_own, outcome } });
        Ok(())
    }

    /// Queues the acknowledgement of a message that an API has executed or rejected.
    pub(super) fn executed(&mut self, incoming: Incoming, outcome: Result<(), MessageRefusal>) {
        let outcome = outcome.map_or_else(Outcome::Rejected, |()| Outcome::Executed);
        let then = Then::Acknowledge { incoming, is_own: false, outcome };
        self.requests.responses.push_back(Response { write: None, then });
    }

    fn write(
        &mut self,
        message: &Publication,
        destination: Destination,
        exactly_once: Option<NonZeroU16>,
    ) -> Written {
        self.cluster.moved_topics.check(&self.topics, &message.topic, &destination);
        let sender = self.subscriptions.sender_if_needed();
        let content = classify(&mut self.publisher.classifier, message, &destination);
        let mut publish = self.operation(message, content, destination, sender);
        publish.writer.clone_from(&self.publisher.writer);
        if sender != 0 {
            self.store.remember_own(&publish);
        }
        if let Some(creation) = &mut publish.creation {
            creation.with_application = !self.publisher.is_registered || self.topics.recreates_application();
        }
        let subtree = subtree(&publish.address);
        // A session that ends with this connection may have received the message on an earlier one.
        let is_stored = self.store.is_exactly_once() || self.publisher.inherited_subtrees > 0;
        if let Some(id) = exactly_once.filter(|_| is_stored) {
            publish.packet_id = id.get().into();
            self.publisher.unreleased.insert(id, Some(subtree.clone()));
            self.remember_subtree(&subtree);
        }
        self.cluster.batcher.write(&subtree, Kind::Publish(publish), &self.origin)
    }

    /// Returns the operation that stores a message, and reports readings that it omits.
    pub(super) fn operation(
        &self,
        message: &Publication,
        content: Classification,
        destination: Destination,
        sender: u64,
    ) -> Box<v1::MqttPublish> {
        let Publication { topic, payload, qos, is_retained, expiry_seconds, properties, .. } = message;
        if content.has_too_many_readings {
            let why = format!(
                "only the readings are rejected: more than {READINGS_MAX} in a message; split it, or set readings = false in \
                 [[mqtt.keep]]"
            );
            self.service.metrics.without_readings.inc();
            self.report(topic, &why);
        }
        let envelope = v1::MqttEnvelope {
            qos: *qos as u32,
            expiry_seconds: *expiry_seconds,
            properties: properties.clone(),
            sender,
            full_topic: None,
        };
        let mut publish =
            self.cluster.publish_operation((&self.topics, destination), envelope, payload.clone(), content);
        publish.is_retained = *is_retained;
        publish
    }

    /// Ensures that the session names a subtree before the client gets PUBREC, because its PUBREL may reach another edge.
    fn remember_subtree(&mut self, subtree: &Path) {
        let Publisher { release_subtrees, inherited_subtrees, unreleased, .. } = &mut self.publisher;
        if release_subtrees.contains(subtree) {
            return;
        }
        if release_subtrees.len() >= *inherited_subtrees + unreleased.len() + IDLE_SUBTREES_MAX {
            let own = release_subtrees.split_off(*inherited_subtrees).into_iter();
            let releasing = self.requests.responses.iter().filter_map(|response| match &response.then {
                Then::Complete { subtree, .. } => subtree.as_ref(),
                _ => None,
            });
            let used: HashSet<&Path> = unreleased.values().flatten().chain(releasing).collect();
            release_subtrees.extend(own.filter(|known| used.contains(known)));
        }
        release_subtrees.push(subtree.clone());
        let write = Some(self.write_progress());
        self.requests.responses.push_back(Response { write, then: Then::Nothing(String::new()) });
    }

    /// Publishes a stored Sparkplug birth message again as a retained message below `$sparkplug/certificates`. Returns
    /// `None` for any other message.
    fn publish_certificate(&mut self, birth: &Publication) -> Option<Response> {
        let topic = certificate_topic(&birth.topic)?;
        let certificate = Publication { topic, is_retained: true, ..birth.clone() };
        let report = |refusal: &MessageRefusal| self.report(&certificate.topic, &refusal.why);
        let destination = self.topics.place_unchecked(&certificate.topic).inspect_err(report).ok()?;
        let write = destination.map(|destination| self.write(&certificate, destination, None));
        Some(Response { write, then: Then::Nothing(certificate.topic) })
    }

    /// Reads a Sparkplug birth message that another connection has published.
    pub(super) fn fetch_birth(&mut self, topic: String) {
        let request = self.topics.place_unchecked(&topic).ok().flatten().map(
            |Destination { address, entity, .. }| {
                let latest = address::path(&address).child("contentInstances").child("latest");
                RequestPrimitive::new(Method::Retrieve, latest, entity)
            },
        );
        let client = self.feed.feeds.client.clone();
        self.requests.wait_for(async move {
            let payload = match request {
                Some(request) => document::content(document::send_until_answered(&client, request).await),
                None => None,
            };
            Continuation::Birth(topic, payload)
        });
    }

    pub(super) fn release(&mut self, id: NonZeroU16) {
        let Publisher { unreleased, release_subtrees, inherited_subtrees, writer, .. } = &mut self.publisher;
        let known = unreleased.remove(&id);
        let subtrees = match &known {
            Some(subtree) => subtree.as_slice(),
            None => &release_subtrees[..*inherited_subtrees],
        };
        for subtree in subtrees {
            let release =
                Kind::Release(v1::MqttRelease { writer: writer.clone(), packet_id: id.get().into() });
            let write = Some(self.cluster.batcher.write(subtree, release, &self.origin));
            self.requests.responses.push_back(Response { write, then: Then::Nothing(String::new()) });
        }
        let is_known = known.is_some() || !subtrees.is_empty();
        self.requests.responses.push_back(Response {
            write: None,
            then: Then::Complete { id, is_known, subtree: known.flatten() },
        });
    }

    /// Sends the responses whose writes are done.
    pub(super) fn respond(&mut self, context: &mut Context<'_>) -> Step {
        let mut has_responded = false;
        while let Some(next) = self.requests.responses.front_mut() {
            let result = match next.write.as_mut().map(|write| write.poll_unpin(context)) {
                Some(Poll::Pending) => break,
                Some(Poll::Ready(result)) => Some(result),
                None => None,
            };
            let Some(Response { then, .. }) = self.requests.responses.pop_front() else { break };
            let written = result.map(|result| self.outcome(result)).transpose()?;
            match (then, written) {
                (Then::Acknowledge { incoming, is_own, outcome }, written) => {
                    let is_written = matches!(written, Some(Outcome::Stored | Outcome::Repeated));
                    let outcome = written.unwrap_or(outcome);
                    if is_written && incoming.message.topic.ends_with(REPORTED) {
                        self.presence.iter().for_each(Connected::has_reported);
                    }
                    match is_written.then(|| self.publish_certificate(&incoming.message)).flatten() {
                        None => self.acknowledge(incoming, is_own, outcome)?,
                        Some(certificate) => {
                            // The acknowledgement waits for the certificate.
                            let then = Then::Acknowledge { incoming, is_own, outcome };
                            self.requests.responses.push_front(Response { write: None, then });
                            self.requests.responses.push_front(certificate);
                        }
                    }
                }
                (Then::Complete { id, is_known, .. }, _) => self.link.wire.pubcomp(id, is_known),
                (Then::Nothing(topic), Some(Outcome::Rejected(refusal))) => {
                    self.report(&topic, &refusal.why);
                    if topic.is_empty() {
                        return Err(Ending::Closed(
                            DisconnectReason::ImplementationSpecific,
                            "failed to store the session",
                        ));
                    }
                }
                (Then::Nothing(_), _) => {}
            }
            has_responded = true;
        }
        Ok(has_responded)
    }

    fn outcome(&self, result: v1::BrokerResult) -> Result<Outcome, Ending> {
        match result.status() {
            BrokerStatus::Done => Ok(Outcome::Stored),
            BrokerStatus::Duplicate => Ok(Outcome::Repeated),
            BrokerStatus::Fenced => Err(Ending::Fenced(DisconnectReason::SessionTakenOver)),
            BrokerStatus::NoApplication if self.publisher.is_registered => {
                self.service.metrics.messages.refused.inc();
                self.report("", DELETED);
                Err(Ending::Revoked(DELETED))
            }
            _ => Ok(Outcome::Rejected(refusal(result))),
        }
    }

    fn acknowledge(&mut self, incoming: Incoming, is_own: bool, outcome: Outcome) -> Result<(), Ending> {
        let Incoming { message, id, arrived, .. } = incoming;
        let metrics = &self.service.metrics;
        metrics.times.took(arrived.elapsed());
        let (counter, refusal) = match &outcome {
            Outcome::Stored => (Some(&metrics.messages.stored), None),
            Outcome::Repeated => (Some(&metrics.messages.repeated), None),
            Outcome::Ignored => (Some(&metrics.messages.ignored), None),
            Outcome::Executed => (None, None),
            Outcome::Rejected(refusal) => (Some(&metrics.messages.refused), Some(refusal)),
        };
        counter.into_iter().for_each(|counter| _ = counter.inc());
        self.publisher.is_registered |= is_own && matches!(outcome, Outcome::Stored);
        if let Some(refusal) = refusal {
            self.report(&message.topic, &refusal.why);
        }
        let Some(id) = id else { return Ok(()) };
        match refusal {
            Some(_) if self.is_version_5() => drop(self.publisher.unreleased.remove(&id)),
            // Before version 5, only a missing permission may be hidden by an acknowledgement (MQTT 3.1.1, 3.3.5).
            Some(refusal) if refusal.cause != RefusalCause::Right => return Err(Ending::Lost),
            _ => {}
        }
        if message.qos == QoS::ExactlyOnce {
            self.link.wire.pubrec(id, refusal);
        } else {
            self.link.wire.puback(id, refusal);
        }
        Ok(())
    }

    pub(super) fn is_version_5(&self) -> bool {
        self.link.wire.version() == Some(Version::V5)
    }
}
