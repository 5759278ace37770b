//! Observe (RFC 7641) as a subscription in the tree, so that nothing is lost with an edge.
//!
//! The contact of the subscription says what is observed. Its notifies go to the edge that has the observer, which reads the
//! resource in the observer's name and sends a confirmable message. If no edge has it, any edge can go on over plain UDP; after a
//! DTLS session the notifies wait until the device observes again.

mod contact;

use super::tree::Tree;
use crate::{
    inbound::{ClusterContext, EdgeContext},
    outbound::Delivery,
};
use banyan_binding::{
    Handler,
    coap::{Answer, Block, Code, Link, LinkError, Message, Request, mapping::entity_tag, option},
    http::Client,
};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Value, value::Struct,
};
use banyan_program::clock;
use banyan_proto::{
    convert,
    v1::{DeliveryJob, delivery_job::What},
};
use bytes::Bytes;
use contact::{Contact, Transport};
use lru::LruCache;
use parking_lot::Mutex;
use std::{net::SocketAddr, num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::time::timeout;
use tracing::debug;

/// Limit of observers that this edge has; beyond it the one that was notified least lately is left to any edge.
const OBSERVERS_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
/// Max-Age of notifications: a device that has heard nothing for so long observes again.
const FRESH_SECONDS: u32 = 300;
/// An attribute is at most so many segments below its resource.
const ATTRIBUTE_DEPTH: usize = 3;

pub(super) struct Observers {
    tree: Arc<Tree>,
    /// Knows the addresses that may be called.
    contacts: Client,
    block_bytes: usize,
    /// By the contacts of their subscriptions.
    observers: Mutex<LruCache<String, Observer>>,
}

#[derive(Clone)]
struct Observer {
    link: Link,
    token: Bytes,
    entity: Entity,
    /// The hash of the state that it has got last.
    state: Bytes,
}

impl Observers {
    pub(super) fn new(tree: Arc<Tree>, edge: &EdgeContext, cluster: &ClusterContext) -> Observers {
        let observers = Mutex::new(LruCache::sparse(OBSERVERS_MAX));
        Observers {
            tree,
            contacts: cluster.contacts.clone(),
            block_bytes: edge.config.coap.block_bytes,
            observers,
        }
    }

    /// Returns true for a request that begins or ends an observation.
    pub(super) fn is_meant(request: &Message) -> bool {
        let is_first_block = Block::of(request, option::BLOCK2).is_none_or(|block| block.offset == 0);
        request.code == Code::GET && request.value(option::OBSERVE).is_some() && is_first_block
    }

    /// Answers a GET, and begins or ends its observation. What cannot be observed gets the answer without Observe.
    pub(super) async fn answer(&self, request: Message, link: &Link, proved: Option<Entity>) -> Answer {
        let contact = Contact::new(&request, link);
        let target =
            self.tree.scl.local_path(&contact.path()).filter(|_| request.value(option::PROXY_URI).is_none());
        let is_latest = target.as_ref().is_some_and(|target| instances_of(target).is_some());
        // Before the answer is read, so that no instance falls between it and the subscription.
        let entity = self.tree.requester(&request, link, proved.clone()).await;
        let Some((target, entity)) = target.zip(entity) else {
            return self.tree.answer(Request { message: request, number: None }, link, proved.as_ref()).await;
        };
        let contact = contact.of(&entity);
        let newest = match instances_of(&target) {
            Some(instances) => {
                self.ask(Method::Retrieve, instances.child("latest"), &entity, Body::None).await.body
            }
            None => Body::None,
        };
        let mut answer =
            self.tree.answer(Request { message: request.clone(), number: None }, link, proved.as_ref()).await;
        let response = &mut answer.message;
        if request.number(option::OBSERVE) != Some(0) {
            self.observers.lock().pop(&contact.to_string());
            self.at_subscriptions(&target, |collection| {
                self.ask(Method::Delete, collection.child(contact.name()), &entity, Body::None)
            })
            .await;
            return answer;
        }
        let is_empty = is_latest && response.code == Code::NOT_FOUND;
        let link = link.proved().await.ok().filter(|_| response.code.is_success() || is_empty);
        let Some(link) = link else { return answer };
        let observer =
            Observer { link, token: request.token, entity: entity.clone(), state: state_of(response) };
        self.observers.lock().put(contact.to_string(), observer);
        let subscription = subscription(&contact, &newest);
        let create = |collection| {
            self.ask(Method::Create, collection, &entity, Body::Representation(subscription.clone()))
        };
        if matches!(self.at_subscriptions(&target, create).await, StatusCode::Created | StatusCode::Conflict)
        {
            if is_empty {
                *response = Message::new(Code::CONTENT);
            }
            mark(response);
        } else {
            self.observers.lock().pop(&contact.to_string());
        }
        answer
    }

    /// Sends the notifications of a job. `link_to` returns a way over plain UDP.
    pub(super) async fn notify(
        &self,
        job: &DeliveryJob,
        link_to: impl Fn(SocketAddr) -> Option<Link>,
        limit: Duration,
    ) -> Delivery {
        let end_of_subscription = || Delivery::answered(job.job, http::StatusCode::GONE);
        let Some(contact) = Contact::parse(&job.contact) else { return end_of_subscription() };
        let entity = self.tree.scl.entity(&job.creator);
        let own = self.observers.lock().get(&job.contact).cloned();
        let own = own.filter(|observer| observer.entity == entity && !observer.link.is_closed());
        let is_last = convert::status(job.status) != Ok(StatusCode::Ok);
        let is_own = own.is_some();
        let sending = async {
            let observer = match (own, &contact.transport) {
                (Some(observer), _) => observer,
                (None, Transport::Udp { address, token }) => {
                    let link = link_to(*address)
                        .filter(|_| self.contacts.may_call(*address))
                        .ok_or(LinkError::Closed)?;
                    Observer { link: link.proved().await?, token: token.clone(), entity, state: Bytes::new() }
                }
                (None, _) => return Err(LinkError::Closed),
            };
            self.send(job, &contact, observer, is_last).await
        };
        if !is_own && job.is_for_holder {
            return Delivery::elsewhere(job.job);
        }
        if !is_own && (is_last || contact.transport == Transport::Tcp) {
            return end_of_subscription();
        }
        match timeout(limit, sending).await.unwrap_or(Err(LinkError::Silent)) {
            Ok(delivery) => delivery,
            Err(LinkError::Rejected) => {
                self.observers.lock().pop(&job.contact);
                end_of_subscription()
            }
            Err(error) => Delivery::failed(job.job, error.to_string(), "unanswered"),
        }
    }

    async fn send(
        &self,
        job: &DeliveryJob,
        contact: &Contact,
        mut observer: Observer,
        is_last: bool,
    ) -> Result<Delivery, LinkError> {
        let is_latest =
            self.tree.scl.local_path(&contact.path()).is_some_and(|target| instances_of(&target).is_some());
        // Each new instance is a notification of its own.
        let instances = if is_latest && !is_last {
            instance_ids(job).into_iter().map(Some).collect()
        } else {
            vec![None]
        };
        for instance in instances {
            let request = Request { message: contact.request(instance.as_deref()), number: None };
            let mut response =
                self.tree.answer(request, &observer.link, Some(&observer.entity)).await.message;
            let state = state_of(&response);
            if response.code.class() == 5 {
                return Ok(Delivery::failed(
                    job.job,
                    format!("the resource was read with {}", response.code),
                    "failed",
                ));
            }
            let is_evicted = instance.is_some() && response.code == Code::NOT_FOUND;
            if is_evicted || (state == observer.state && !is_last) {
                continue;
            }
            let goes_on = response.code.is_success() && !is_last;
            if goes_on {
                mark(&mut response);
            }
            let mut notification =
                Block { offset: 0, size: self.block_bytes, has_more: false }.cut(&response);
            notification.token = observer.token.clone();
            observer.link.confirm(notification).await?;
            if !goes_on {
                self.observers.lock().pop(&job.contact);
                return Ok(Delivery::answered(job.job, http::StatusCode::GONE));
            }
            observer.state = state;
            // It may have observed again meanwhile, with another token.
            let mut observers = self.observers.lock();
            match observers.peek_mut(&job.contact) {
                Some(entry) => entry.state = observer.state.clone(),
                None => drop(observers.put(job.contact.clone(), observer.clone())),
            }
        }
        Ok(Delivery::answered(job.job, http::StatusCode::OK))
    }

    /// Sends a request to the subscriptions of the resource that a target is, or is a part of.
    async fn at_subscriptions<F: Future<Output = ResponsePrimitive>>(
        &self,
        target: &Path,
        ask: impl Fn(Path) -> F,
    ) -> StatusCode {
        let instances = instances_of(target);
        let depth = if instances.is_some() { 0 } else { ATTRIBUTE_DEPTH };
        let resources =
            std::iter::successors(Some(instances.unwrap_or_else(|| target.clone())), Path::parent);
        let mut status = StatusCode::NotFound;
        for resource in resources.take(1 + depth) {
            let answer = ask(resource.child("subscriptions")).await;
            status = answer.status;
            debug!(%resource, ?status, answer.info, "the subscription of an observer was asked for");
            if !matches!(status, StatusCode::NotFound | StatusCode::MethodNotAllowed | StatusCode::BadRequest)
            {
                break;
            }
        }
        status
    }

    async fn ask(&self, method: Method, target: Path, entity: &Entity, body: Body) -> ResponsePrimitive {
        self.tree
            .forwarder
            .handle(RequestPrimitive { body, ..RequestPrimitive::new(method, target, entity.clone()) })
            .await
    }
}

/// Returns the contentInstances of a target that is the latest of them, or a part of it.
fn instances_of(target: &Path) -> Option<Path> {
    let end = target
        .segments()
        .windows(2)
        .rposition(|pair| pair[0] == "contentInstances" && pair[1] == "latest")?;
    Some(Path::from_segments(target.segments()[..=end].to_vec()))
}

/// Returns the subscription of an observer. It leaves out the instances up to `newest`.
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

/// Returns the names of the instances in a notify, the oldest first.
fn instance_ids(job: &DeliveryJob) -> Vec<String> {
    let Some(What::Representation(wire)) = &job.what else { return Vec::new() };
    let collection = Representation::try_from(wire.clone())
        .ok()
        .and_then(|mut all| all.remove("contentInstanceCollection"));
    let Some(Value::Struct(collection)) = collection else { return Vec::new() };
    let id = |instance: &Value| match instance {
        Value::Resource(instance) => instance.text("id").map(str::to_owned),
        _ => None,
    };
    collection.all("contentInstance").filter_map(id).collect()
}

fn state_of(response: &Message) -> Bytes {
    entity_tag(
        &[&[response.code.0][..], response.value(option::ETAG).map_or(&[], |tag| tag), &response.payload]
            .concat(),
    )
}

/// Makes a response one of an observation. Its number follows the clock, so that any edge can send the next one.
fn mark(response: &mut Message) {
    let ticks = clock::since_1970().as_micros() / 64 % (1 << 24);
    response.set_number(option::OBSERVE, u32::try_from(ticks).expect("24 bits"));
    response.set_number(option::MAX_AGE, FRESH_SECONDS);
}
