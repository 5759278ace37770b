//! Observe (RFC 7641), stored as a subscription in the tree so that it survives the loss of an edge.
//!
//! The subscription's contact specifies the observed resource. A node sends each notification as a *delivery job* to
//! the edge that holds the observer, which reads the resource on the observer's behalf and sends a confirmable message.
//! If no edge holds the observer, any edge can resume the observation over plain UDP. After a DTLS session closes,
//! notifications wait some minutes for the device to observe again.

mod absences;
mod contact;
mod notify;
mod observation;

use super::tree::{Requester, Tree};
use crate::protocol::{Answer, Block, Blocks, Code, Link, Message, Request, mapping::entity_tag, option};
use absences::Absences;
use banyan_edge_core::{
    guard::Guard,
    inbound::{ClusterContext, EdgeContext},
};
use banyan_http::{Client, Handler};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Value, value::Struct,
};
use banyan_program::clock;
use bytes::Bytes;
use contact::{Contact, Transport};
use lru::LruCache;
use observation::{Observation, ObservationKey, Progress};
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Maximum number of observers on this edge. Above it, the least recently notified observer is evicted, and any edge
/// can resume it.
const OBSERVERS_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
/// The Max-Age of notifications. A device that receives nothing for this long observes again.
const FRESH_SECONDS: u32 = 300;
/// Maximum number of path segments between a resource and its attribute.
const ATTRIBUTE_DEPTH: usize = 3;
/// The divisor of `egress.slots` that gives the maximum number of delivery jobs that may wait for an observer's
/// acknowledgement.
const WAITING_SHARE: usize = 4;
/// Interval at which the observers of closed sessions and connections are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

pub(super) struct Observers {
    tree: Arc<Tree>,
    guard: Arc<Guard>,
    /// Decides which addresses the edge may send to.
    contacts: Client,
    blocks: Arc<Blocks>,
    block_bytes: usize,
    observations: Mutex<LruCache<ObservationKey, Arc<Observation>>>,
    absences: Absences,
    /// Permits for the jobs that hold an egress slot while they wait for an acknowledgement.
    waiting_jobs: Semaphore,
    stop: CancellationToken,
}

impl Observers {
    pub(super) fn start(
        tree: Arc<Tree>,
        blocks: Arc<Blocks>,
        block_bytes: usize,
        edge: &EdgeContext,
        cluster: &ClusterContext,
    ) -> Arc<Observers> {
        let observers = Arc::new(Observers {
            tree,
            guard: Arc::clone(&edge.guard),
            contacts: cluster.contacts.clone(),
            blocks,
            block_bytes,
            observations: Mutex::new(LruCache::sparse(OBSERVERS_MAX)),
            absences: Absences::new(),
            waiting_jobs: Semaphore::new((edge.config.egress.slots as usize).div_ceil(WAITING_SHARE)),
            stop: edge.stop.clone(),
        });
        tokio::spawn(edge.stop.clone().run_until_cancelled_owned(Arc::clone(&observers).sweep()));
        observers
    }

    /// Returns true for a request that registers or cancels an observation.
    pub(super) fn is_meant(request: &Message) -> bool {
        let is_first_block = Block::of(request, option::BLOCK2).is_none_or(|block| block.offset == 0);
        request.code == Code::GET && request.value(option::OBSERVE).is_some() && is_first_block
    }

    /// Handles a GET, and registers or cancels its observation. If the target cannot be observed, the response has no
    /// Observe option.
    pub(super) async fn answer(
        self: &Arc<Self>,
        request: Message,
        link: &Link,
        proved: Option<Entity>,
    ) -> Answer {
        let contact = Contact::new(&request, link);
        let target =
            self.tree.scl.local_path(&contact.path()).filter(|_| request.value(option::PROXY_URI).is_none());
        let requester = match target {
            Some(_) => self.admit(&request, link, proved.clone()).await,
            None => Ok(None),
        };
        let (target, Requester { entity, credential, has_password }) =
            match requester.map(|requester| target.zip(requester)) {
                Ok(Some(both)) => both,
                Ok(None) => {
                    return self
                        .tree
                        .answer(Request { message: request, number: None }, link, proved.as_ref())
                        .await;
                }
                Err(excess) => return too_many_requests(*excess).into(),
            };
        // The owner of the resource can read the contact, and could guess a password from a credential reference stored
        // there.
        let contact = contact.of(&entity, (!has_password).then_some(&credential));
        let instances = instances_of(&target);
        // Read before the response, so that no instance is missed between the response and the subscription.
        let newest = match &instances {
            Some(instances) => {
                self.ask(Method::Retrieve, instances.child("latest"), &entity, Body::None).await.body
            }
            None => Body::None,
        };
        let mut reply = self.tree.handle_unmetered(request.clone(), link, proved.as_ref()).await;
        let response = &mut reply.message;
        if request.number(option::OBSERVE) != Some(0) {
            let cancelled = self.observations.lock().pop(&(entity.clone(), contact.name()));
            cancelled.into_iter().for_each(|observation| observation.stop.cancel());
            self.at_subscriptions(&target, |collection| {
                self.ask(Method::Delete, collection.child(contact.name()), &entity, Body::None)
            })
            .await;
            return reply;
        }
        let is_empty = instances.is_some() && response.code == Code::NOT_FOUND;
        let link = link.proved().await.ok().filter(|_| response.code.is_success() || is_empty);
        let Some(link) = link else { return reply };
        link.add_observer();
        let responded = CancellationToken::new();
        let responding = responded.clone().drop_guard();
        let observation = self.insert(Observation {
            contact,
            subscription: Mutex::default(),
            transfer_key: Some(link.transfer_key(&request)),
            block_bytes: Block::of(&request, option::BLOCK2)
                .map_or(self.block_bytes, |block| block.size.min(self.block_bytes)),
            token: request.token,
            entity,
            credential: self.guard.watch(&credential),
            stop: CancellationToken::new(),
            responded: Some(responded),
            progress: Progress::new(link, state_of(response)),
        });
        if self.subscribe(&target, &observation, &newest).await {
            if is_empty {
                *response = Message::new(Code::CONTENT);
            }
            mark(response);
        } else {
            self.remove(&observation);
        }
        let on_sent = reply.on_sent.take();
        reply.on_sent = Some(Box::new(move || {
            drop(responding);
            on_sent.into_iter().for_each(|on_sent| on_sent());
        }));
        reply
    }

    /// Identifies the sender of a request, and counts the request before it causes any work in the cluster.
    async fn admit(
        &self,
        request: &Message,
        link: &Link,
        proved: Option<Entity>,
    ) -> Result<Option<Requester>, Box<ResponsePrimitive>> {
        self.guard.count_source(link.address())?;
        let requester = self.tree.requester(request, link, proved).await;
        if let Some(requester) = &requester {
            self.guard.count_entity(&self.tree.scl, &requester.entity)?;
        }
        Ok(requester)
    }

    /// Creates the subscription of an observation, or finds it. Returns false if the target cannot be observed.
    async fn subscribe(&self, target: &Path, observation: &Observation, newest: &Body) -> bool {
        let Observation { contact, entity, .. } = observation;
        let subscription = subscription(contact, newest);
        let create = |collection| {
            self.ask(Method::Create, collection, entity, Body::Representation(subscription.clone()))
        };
        let Some((collection, mut status)) = self.at_subscriptions(target, create).await else {
            return false;
        };
        let path = collection.child(contact.name());
        if status == StatusCode::Conflict {
            let stored = self.ask(Method::Retrieve, path.clone(), entity, Body::None).await.body;
            // The observer has changed its credential, and a contact cannot be updated.
            if matches!(stored, Body::Representation(stored) if stored.text("contact") != Some(contact.to_string().as_str()))
            {
                self.ask(Method::Delete, path.clone(), entity, Body::None).await;
                status = create(collection).await.status;
            } else {
                status = StatusCode::Created;
            }
        }
        *observation.subscription.lock() = Some(path);
        status == StatusCode::Created
    }

    /// Adds an observation, which replaces one with the same key, and ends it when its credential becomes invalid.
    fn insert(self: &Arc<Self>, observation: Observation) -> Arc<Observation> {
        let observation = Arc::new(observation);
        let displaced = self.observations.lock().push(observation.key(), Arc::clone(&observation));
        displaced.into_iter().for_each(|(_, older)| older.stop.cancel());
        // For DTLS, an invalid key closes the whole session instead.
        if observation.contact.transport != Transport::Dtls {
            let following = Arc::clone(self).follow_credential(Arc::clone(&observation));
            tokio::spawn(self.stop.clone().run_until_cancelled_owned(following));
        }
        observation
    }

    async fn follow_credential(self: Arc<Self>, observation: Arc<Observation>) {
        if observation.stop.run_until_cancelled(observation.credential.ended()).await.is_some() {
            tokio::join!(self.end(&observation), unauthorized(observation.link(), observation.token.clone()));
        }
    }

    /// Stops and removes an observation. Returns false if it had already been replaced or removed.
    fn remove(&self, observation: &Arc<Observation>) -> bool {
        observation.stop.cancel();
        let key = observation.key();
        let mut observations = self.observations.lock();
        let is_current = observations.peek(&key).is_some_and(|current| Arc::ptr_eq(current, observation));
        is_current && observations.pop(&key).is_some()
    }

    /// Stops an observation and deletes its subscription. If the deletion fails, the observation stays in the table,
    /// and the next delivery job ends the subscription.
    async fn end(&self, observation: &Arc<Observation>) {
        observation.stop.cancel();
        let Some(subscription) = observation.subscription.lock().clone() else { return };
        let status =
            self.ask(Method::Delete, subscription.clone(), &observation.entity, Body::None).await.status;
        debug!(%subscription, ?status, "CoAP observation ended");
        if matches!(status, StatusCode::Ok | StatusCode::NotFound) {
            self.remove(observation);
        }
    }

    /// Removes the observers of closed sessions and connections, also of resources that never change.
    async fn sweep(self: Arc<Self>) {
        loop {
            sleep(SWEEP_EVERY).await;
            let all: Vec<_> = self.observations.lock().iter().map(|(_, entry)| Arc::clone(entry)).collect();
            for observation in all.iter().filter(|observation| observation.link().is_closed()) {
                if self.remove(observation) && observation.contact.transport == Transport::Tcp {
                    self.end(observation).await;
                }
            }
        }
    }

    /// Sends a request to the subscriptions collection of the target, or of the resource that contains it. Returns that
    /// collection and the response status.
    async fn at_subscriptions<F: Future<Output = ResponsePrimitive>>(
        &self,
        target: &Path,
        ask: impl Fn(Path) -> F,
    ) -> Option<(Path, StatusCode)> {
        let instances = instances_of(target);
        let depth = if instances.is_some() { 0 } else { ATTRIBUTE_DEPTH };
        let resources =
            std::iter::successors(Some(instances.unwrap_or_else(|| target.clone())), Path::parent);
        for resource in resources.take(1 + depth) {
            let collection = resource.child("subscriptions");
            let response = ask(collection.clone()).await;
            let status = response.status;
            debug!(%resource, ?status, response.info, "sent a subscription request for a CoAP observer");
            if !matches!(status, StatusCode::NotFound | StatusCode::MethodNotAllowed | StatusCode::BadRequest)
            {
                return Some((collection, status));
            }
        }
        None
    }

    async fn ask(&self, method: Method, target: Path, entity: &Entity, body: Body) -> ResponsePrimitive {
        self.tree
            .forwarder
            .handle(RequestPrimitive { body, ..RequestPrimitive::new(method, target, entity.clone()) })
            .await
    }
}

/// Returns the contentInstances collection if the target is its latest instance or a part of that instance.
fn instances_of(target: &Path) -> Option<Path> {
    let end = target
        .segments()
        .windows(2)
        .rposition(|pair| pair[0] == "contentInstances" && pair[1] == "latest")?;
    Some(Path::from_segments(target.segments()[..=end].to_vec()))
}

/// Returns the subscription for an observer, which excludes the instances up to `newest`.
fn subscription(contact: &Contact, newest: &Body) -> Representation {
    let mut subscription = Representation::new(ResourceType::Subscription);
    subscription.set("id", Value::Text(contact.name()));
    subscription.set("contact", Value::Text(contact.to_string()));
    if let Body::Representation(newest) = newest
        && let Some(time) = newest.datetime("creationTime")
    {
        let fields = vec![("createdAfter", Value::Datetime(time))];
        subscription.set("filterCriteria", Value::Struct(Struct { name: "FilterCriteriaType", fields }));
    }
    subscription
}

/// Tells an observer that its credential is no longer valid. An error response ends the observation at the client (RFC 7641 3.2).
async fn unauthorized(link: Link, token: Bytes) {
    let mut notification = Message::diagnostic(Code::UNAUTHORIZED, "the credential is no longer valid");
    notification.token = token;
    if let Err(error) = link.confirm(notification).await {
        debug!(peer = %link.address(), %error, "an observer did not acknowledge the end of its observation");
    }
}

fn too_many_requests(excess: ResponsePrimitive) -> Message {
    let mut response = Message::diagnostic(Code::TOO_MANY_REQUESTS, excess.info);
    response.set_number(option::MAX_AGE, excess.retry_after_ms.unwrap_or_default().div_ceil(1_000));
    response
}

fn state_of(response: &Message) -> Bytes {
    entity_tag(
        &[&[response.code.0][..], response.value(option::ETAG).map_or(&[], |tag| tag), &response.payload]
            .concat(),
    )
}

/// Adds the Observe and Max-Age options. The sequence number is derived from the clock, so that any edge can send the
/// next notification.
fn mark(response: &mut Message) {
    let ticks = clock::since_1970().as_micros() / 64 % (1 << 24);
    response.set_number(option::OBSERVE, u32::try_from(ticks).expect("24 bits"));
    response.set_number(option::MAX_AGE, FRESH_SECONDS);
}
