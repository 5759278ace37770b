//! Stores messages as contentInstances, and creates the containers of their senders.
//!
//! A message is retried until the cluster responds, because nearly all devices send it once and never check the
//! outcome.

use super::registration::Registration;
use crate::{
    metrics::MqttMetrics,
    protocol::{Client, Message, MessageRefusal, RefusalCause, value},
};
use banyan_edge_core::{
    cluster::Forwarder,
    guard::CredentialWatch,
    inbound::{ClusterContext, EdgeContext},
};
use banyan_http::Handler;
use banyan_model::{
    Body, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, Scl,
    StatusCode, Value, primitive::ReferencePoint,
};
use banyan_net::Peer;
use banyan_program::backoff::doubled;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// Retry delay if the cluster does not specify one.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum retry delay.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The number of attempts after which a delayed write is reported to the operator. An election needs fewer.
const ATTEMPTS_UNREPORTED: u32 = 3;
/// Number of segments in the path of a container directly below an application or an scl.
const TOP_CONTAINER_SEGMENTS: usize = 4;

pub(super) const CREDENTIAL_ENDED: &str = "the credential is no longer valid";
const DELETED: &str = "the client's application was deleted while it was connected";

/// Stores messages in the tree.
pub(super) struct MessageWriter {
    forwarder: Forwarder,
    metrics: Arc<MqttMetrics>,
    scl: Scl,
    point: ReferencePoint,
}

/// An authenticated client and its address.
pub(super) struct Sender {
    pub(super) client: Client,
    /// The client id, or empty if the server assigned it.
    pub(super) id: String,
    pub(super) peer: Peer,
    pub(super) credential: CredentialWatch,
    pub(super) registration: Registration,
}

/// The outcome of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Stored,
    /// The message duplicates a stored value.
    Repeated,
    /// The message was dropped on purpose.
    Ignored,
    Refused(MessageRefusal),
    /// The client has lost its access for this reason, and its connection must close.
    Revoked(&'static str),
}

impl MessageWriter {
    pub(super) fn new(
        forwarder: Forwarder,
        cluster: &ClusterContext,
        edge: &EdgeContext,
        metrics: Arc<MqttMetrics>,
    ) -> MessageWriter {
        MessageWriter { forwarder, metrics, scl: cluster.scl().clone(), point: edge.point }
    }

    pub(super) fn scl(&self) -> &Scl {
        &self.scl
    }

    /// Stores a message in a container. With `is_own`, the container belongs to the sender, which may create it. With
    /// `is_again`, the message may be a duplicate, because clients resend all retained messages on each connection.
    pub(super) async fn store(
        &self,
        sender: &Sender,
        container: &Path,
        is_own: bool,
        message: &Message,
        is_again: bool,
    ) -> Outcome {
        self.wait_for_rate_limits(sender).await;
        if sender.credential.has_ended() {
            return Outcome::Revoked(CREDENTIAL_ENDED);
        }
        if sender.registration.is_deleted() {
            return Outcome::Revoked(DELETED);
        }
        if is_again && self.is_newest(sender, container, message).await {
            return Outcome::Repeated;
        }
        let instance = || value::store(container, message, sender.client.entity.clone());
        // An empty message is only for current subscribers, so no container is created for it.
        let response = if is_own && !message.payload.is_empty() {
            self.create_instance(sender, container, instance).await
        } else {
            Ok(self.send_with_retries(sender, instance).await)
        };
        match response {
            Ok(response) => match response.status {
                StatusCode::Created => Outcome::Stored,
                // Resent readings that have their own timestamps.
                StatusCode::Ok => Outcome::Repeated,
                StatusCode::NotFound if message.payload.is_empty() => Outcome::Ignored,
                _ => Outcome::Refused(refusal(response)),
            },
            Err(_) if sender.registration.is_deleted() => Outcome::Revoked(DELETED),
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    /// Stores an instance in a container of the sender, and creates the container if it is missing.
    ///
    /// # Errors
    /// The cluster rejects the write.
    pub(super) async fn store_own(
        &self,
        sender: &Sender,
        container: &Path,
        instance: impl Fn() -> RequestPrimitive,
    ) -> Result<(), MessageRefusal> {
        let response = self.create_instance(sender, container, instance).await?;
        if response.status == StatusCode::Created { Ok(()) } else { Err(refusal(response)) }
    }

    async fn create_instance(
        &self,
        sender: &Sender,
        container: &Path,
        instance: impl Fn() -> RequestPrimitive,
    ) -> Result<ResponsePrimitive, MessageRefusal> {
        // Read before the request: another message of the connection may be creating the application right now.
        let was_registered = sender.registration.is_confirmed();
        let mut response = self.send_with_retries(sender, &instance).await;
        if response.status == StatusCode::NotFound {
            self.create_containers(sender, container, was_registered).await?;
            response = self.send_with_retries(sender, instance).await;
        }
        // The operator's topics map to many applications, none of which is its own.
        let is_stored = matches!(response.status, StatusCode::Created | StatusCode::Ok);
        if is_stored && !was_registered && sender.client.entity.0 != self.scl.base {
            sender.registration.confirm();
        }
        Ok(response)
    }

    /// Waits until the rate limits allow the sender another message or filter, and counts it.
    pub(super) async fn wait_for_rate_limits(&self, sender: &Sender) {
        let guard = &self.forwarder.guard;
        guard.wait_source(sender.peer.address).await;
        guard.wait_entity(&self.scl, &sender.client.entity).await;
    }

    /// Returns true if a message's payload equals the newest instance of its container.
    async fn is_newest(&self, sender: &Sender, container: &Path, message: &Message) -> bool {
        let latest = container.child("contentInstances").child("latest");
        let entity = &sender.client.entity;
        let question = || RequestPrimitive::new(Method::Retrieve, latest.clone(), entity.clone());
        match self.send_with_retries(sender, question).await.body {
            Body::Representation(instance) => {
                matches!(instance.get("content"), Some(Value::Content(content)) if content.bytes == message.payload)
            }
            _ => false,
        }
    }

    /// Creates a container and its missing ancestors. With `was_registered`, a missing application has been deleted and
    /// is not recreated.
    async fn create_containers(
        &self,
        sender: &Sender,
        container: &Path,
        was_registered: bool,
    ) -> Result<(), MessageRefusal> {
        // Collect the paths from the container up to its application, skipping the collections between them.
        let segments = container.segments();
        let first = if segments[0] == "scls" { 4 } else { 2 };
        let resources = (first..=segments.len()).rev().step_by(2);
        let resources: Vec<Path> =
            resources.map(|length| Path::from_segments(segments[..length].to_vec())).collect();
        let mut missing = 0;
        for resource in &resources {
            match self.send_with_retries(sender, || create(resource, sender)).await {
                answer if exists_after_create(&answer) => break,
                answer if answer.status != StatusCode::NotFound => return Err(refusal(answer)),
                _ if was_registered && resource.segments().len() == TOP_CONTAINER_SEGMENTS => {
                    sender.registration.mark_deleted();
                    return Err(MessageRefusal::new(RefusalCause::Right, DELETED));
                }
                _ => missing += 1,
            }
        }
        for resource in resources[..missing].iter().rev() {
            let answer = self.send_with_retries(sender, || create(resource, sender)).await;
            if !exists_after_create(&answer) {
                return Err(refusal(answer));
            }
        }
        Ok(())
    }

    /// Retries a request until the cluster gives a definitive response.
    pub(super) async fn send_with_retries(
        &self,
        sender: &Sender,
        request: impl Fn() -> RequestPrimitive,
    ) -> ResponsePrimitive {
        let mut attempt = 0;
        loop {
            let request = RequestPrimitive { reference_point: self.point, ..request() };
            let response = self.forwarder.exchange(request, &sender.peer).await.response;
            if !matches!(response.status, StatusCode::ServiceUnavailable | StatusCode::RequestTimeout) {
                return response;
            }
            sleep(pause(&response, attempt)).await;
            attempt += 1;
            if attempt == ATTEMPTS_UNREPORTED {
                let Sender { client, id, peer, .. } = sender;
                let why = format!("delayed: {}", response.info);
                self.metrics.refusals.add(&client.entity.0, id, peer.address, "", &why);
            }
        }
    }
}

/// Returns the retry delay: the response's retry time, with exponential backoff and jitter.
fn pause(response: &ResponsePrimitive, attempt: u32) -> Duration {
    let wanted = response.retry_after_ms.map_or(RETRY_DELAY, |ms| Duration::from_millis(ms.into()));
    doubled(wanted, BACKOFF_MAX, attempt.saturating_add(1)).mul_f64(rand::random_range(0.5..1.0))
}

/// Returns true if the response to a CREATE shows that the resource exists.
fn exists_after_create(response: &ResponsePrimitive) -> bool {
    matches!(response.status, StatusCode::Created | StatusCode::Conflict)
}

/// Returns the request that creates an application or a container.
fn create(resource: &Path, sender: &Sender) -> RequestPrimitive {
    let collection = resource.parent().unwrap_or_default();
    let (resource_type, id) = match collection.name() {
        Some("applications") => (ResourceType::Application, "appId"),
        _ => (ResourceType::Container, "id"),
    };
    let mut representation = Representation::new(resource_type);
    representation.set(id, Value::Text(resource.name().unwrap_or_default().to_owned()));
    RequestPrimitive {
        body: Body::Representation(representation),
        ..RequestPrimitive::new(Method::Create, collection, sender.client.entity.clone())
    }
}

fn refusal(response: ResponsePrimitive) -> MessageRefusal {
    match response.status {
        StatusCode::NotFound => {
            MessageRefusal::new(RefusalCause::Right, "container not found, or no permission to write to it")
        }
        status => Refusal::new(status, response.info).into(),
    }
}
