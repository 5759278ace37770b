//! Sends messages to the client, in the order of its inbox and within its Receive Maximum.
//!
//! For a persistent session, a QoS 2 message is saved with its packet ID before it is sent, and the client's PUBREC is saved
//! before PUBREL. Whichever edge resumes the session therefore repeats only packets that the client recognizes.

use super::{
    Ending, Session,
    backlog::Reader,
    deferred::Deferred,
    output_memory::OutputMemory,
    window::{Ack, InFlight, Window},
};
use crate::{
    protocol::{self, DisconnectReason, QoS},
    server::{
        inbox::{Backlog, BacklogKind, Item},
        message::{ActiveSubscription, Delivery, Message},
        reads, system,
    },
};
use banyan_broker::{Slots, address};
use banyan_edge_core::{cluster::desired, topics::Receipt};
use banyan_model::{Entity, Scl, envelope};
use banyan_proto::v1;
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    collections::{HashMap, VecDeque},
    num::{NonZeroU16, NonZeroU32},
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};
use tokio::sync::oneshot;

/// Size of the unsent messages at which no more are taken from the inbox.
const UNSENT_BYTES_MAX: usize = 256 << 10;
/// Maximum number of containers whose last acknowledged message is recorded. Others may be delivered again.
const SEEN_MAX: usize = 1_000;

type Resent = HashMap<(String, u64), Arc<Message>>;

pub(super) struct Outgoing {
    pub(super) window: Window,
    /// Packets that wait for a save, for room, or for an earlier packet.
    unsent: VecDeque<Unsent>,
    unsent_bytes: usize,
    /// PUBRELs, each with the number of the save that it waits for. They must not wait for room in the window.
    releases: VecDeque<(NonZeroU16, u64)>,
    /// Reads the messages that were in flight on the previous connection.
    resending: Option<BoxFuture<'static, Resent>>,
    /// Fetches the secret values for the first unsent message.
    completing: Option<BoxFuture<'static, Bytes>>,
    pub(super) reader: Option<Box<Reader>>,
    pub(super) deferred: Deferred,
    pub(super) memory: OutputMemory,
    /// The order and the sequence number of the last acknowledged message of containers without exact orders.
    pub(super) seen: HashMap<String, (u64, u64)>,
}

struct Unsent {
    delivery: Delivery,
    id: Option<NonZeroU16>,
    is_duplicate: bool,
    /// The number of the save that must be complete first.
    save: u64,
}

impl Outgoing {
    pub(super) fn new(window: Window) -> Outgoing {
        Outgoing {
            window,
            unsent: VecDeque::new(),
            unsent_bytes: 0,
            releases: VecDeque::new(),
            resending: None,
            completing: None,
            reader: None,
            deferred: Deferred::default(),
            memory: OutputMemory::Unused,
            seen: HashMap::new(),
        }
    }

    pub(super) fn unsent_count(&self) -> usize {
        self.unsent.len()
    }

    fn queue(&mut self, unsent: Unsent) {
        self.unsent_bytes += unsent.delivery.message.bytes();
        self.unsent.push_back(unsent);
    }
}

fn packet(delivery: &Delivery, id: Option<NonZeroU16>, is_duplicate: bool) -> protocol::Outgoing<'_> {
    let Delivery { message, topic, qos, is_retained, subscription_ids, .. } = delivery;
    protocol::Outgoing {
        topic,
        payload: &message.payload,
        qos: *qos,
        id,
        is_retained: *is_retained,
        is_duplicate,
        expiry_seconds: message.expiry().0,
        properties: &message.envelope.properties,
        content_type: message.content_type.as_deref(),
        subscription_ids,
    }
}

impl Session {
    /// Returns true if anything was sent or read.
    pub(super) fn deliver(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        let mut has_progressed = self.send_releases();
        if let Some(resending) = &mut self.outgoing.resending {
            let Poll::Ready(messages) = resending.poll_unpin(context) else { return has_progressed };
            self.outgoing.resending = None;
            self.resend(messages);
            has_progressed = true;
        }
        if self.subscriptions.is_subscribing || !self.outgoing.memory.retry(&self.feed.inbox.memory) {
            return has_progressed;
        }
        if self.outgoing.unsent.is_empty() && self.subscriptions.system_at.take_if(|at| *at <= now).is_some()
        {
            let subscriptions: Vec<_> = self.subscriptions.all().cloned().collect();
            self.send_system_values(&subscriptions, false);
        }
        self.add_secrets(context);
        has_progressed |= self.send_unsent();
        self.check_deferred(context);
        while self.link.wire.has_room()
            && self.outgoing.unsent_bytes < UNSENT_BYTES_MAX
            && !self.outgoing.memory.is_wanted()
        {
            self.give_up_overtaken();
            let is_full = self.outgoing.window.is_full();
            if !is_full && self.deliver_from_api(context) {
                // The API's messages come first, because a sender waits for each of them.
            } else if self.outgoing.reader.is_some() {
                if is_full || self.read_backlog(context).is_pending() {
                    break;
                }
            } else if self.outgoing.deferred.is_full() {
                break;
            } else {
                let deferred = &self.outgoing.deferred;
                let is_deferred = |one: &Delivery| {
                    !deferred.is_empty()
                        && one.shared.is_none()
                        && deferred.overlaps(Slots::only(one.message.slot()))
                };
                match self.feed.inbox.pop(|one| !is_full || one.qos == QoS::AtMostOnce || is_deferred(one)) {
                    Some(Item::Delivery(delivery)) if is_deferred(&delivery) => {
                        let (slots, until) =
                            (Slots::only(delivery.message.slot()), delivery.message.instance.order);
                        self.defer(&Backlog {
                            slots,
                            after: until.saturating_sub(1),
                            until,
                            kind: BacklogKind::Missed,
                        });
                    }
                    Some(Item::Delivery(delivery)) => self.start_delivery(delivery),
                    Some(Item::Backlog(backlog)) => self.start_backlog(backlog),
                    None => break,
                }
            }
            has_progressed = true;
        }
        has_progressed
    }

    /// Adds the secret values to the first unsent message, if it is the device's own document on `desired`.
    fn add_secrets(&mut self, context: &mut Context<'_>) {
        let Outgoing { unsent, unsent_bytes, completing, .. } = &mut self.outgoing;
        let Some(Unsent { delivery: Delivery { message, .. }, .. }) = unsent.front_mut() else { return };
        if !lacks_secrets(&self.cluster.scl, &self.entity, message) {
            return;
        }
        let fetch = || {
            let container = address::path(&message.instance.address);
            desired::with_secrets(self.feed.feeds.client.clone(), &container, message.payload.clone())
        };
        let Poll::Ready(payload) = completing.get_or_insert_with(fetch).poll_unpin(context) else { return };
        *completing = None;
        *unsent_bytes = *unsent_bytes + payload.len() - message.payload.len();
        *message = message.with_payload(payload);
    }

    /// Releases the memory for large messages once they have been sent.
    pub(super) fn release_output_memory(&mut self) {
        let Outgoing { memory, unsent, reader, .. } = &mut self.outgoing;
        if memory.is_reserved() && unsent.is_empty() && reader.is_none() && self.link.wire.output().is_empty()
        {
            *memory = OutputMemory::Unused;
        }
    }

    /// Gives a message its packet ID, and sends it unless it has to wait.
    pub(super) fn start_delivery(&mut self, delivery: Delivery) {
        let is_wanted = self.topics.may_receive(&delivery.topic)
            && !delivery.message.expiry().1
            && !self.store.is_own(&delivery.message);
        let fits = !is_wanted || self.link.wire.fits(&packet(&delivery, None, false));
        if !fits {
            self.service.metrics.deliveries.too_long.inc();
            self.report(&delivery.topic, "the message exceeds the subscriber's maximum packet size");
        }
        if !is_wanted || !fits || delivery.qos == QoS::AtMostOnce {
            delivery.shared.into_iter().for_each(|ticket| self.feed.feeds.acknowledge(ticket));
        }
        if !is_wanted || !fits {
            return;
        }
        let mut save = 0;
        let id = (delivery.qos > QoS::AtMostOnce).then(|| {
            let id = self.outgoing.window.next_id();
            let mut entry = InFlight::new(id, delivery.qos, Arc::clone(&delivery.topic));
            entry.shared = delivery.shared;
            if self.store.is_persistent && delivery.shared.is_none() {
                entry.stored = Some(Box::new(stored_form(&delivery, id)));
                save = self.store.changed(delivery.qos == QoS::ExactlyOnce);
            }
            self.outgoing.window.add(entry);
            id
        });
        let unsent = Unsent { delivery, id, is_duplicate: false, save };
        if self.outgoing.unsent.is_empty()
            && save == 0
            && !lacks_secrets(&self.cluster.scl, &self.entity, &unsent.delivery.message)
            && (id.is_none() || self.outgoing.window.may_send(unsent.delivery.qos))
            && self.outgoing.memory.reserve(&self.feed.inbox.memory, unsent.delivery.message.bytes())
        {
            self.send(&unsent);
        } else {
            self.outgoing.queue(unsent);
        }
    }

    /// Queues a message that is lost if the connection ends. `receipt` is dropped unless the client has received it.
    pub(super) fn start_unstored_delivery(
        &mut self,
        delivery: Delivery,
        receipt: Option<oneshot::Sender<Receipt>>,
    ) {
        if !self.topics.may_receive(&delivery.topic) {
            return self.report(&delivery.topic, "the ACL does not allow reading this topic");
        }
        if !self.link.wire.fits(&packet(&delivery, None, false)) {
            self.service.metrics.deliveries.too_long.inc();
            return self.report(&delivery.topic, "the message exceeds the subscriber's maximum packet size");
        }
        let id = (delivery.qos > QoS::AtMostOnce).then(|| self.outgoing.window.next_id());
        match id {
            Some(id) => {
                let mut entry = InFlight::new(id, delivery.qos, Arc::clone(&delivery.topic));
                entry.receipt = receipt;
                self.outgoing.window.add(entry);
            }
            None => confirm(receipt, Receipt::Sent),
        }
        self.outgoing.queue(Unsent { delivery, id, is_duplicate: false, save: 0 });
        self.send_unsent();
    }

    fn send_unsent(&mut self) -> bool {
        let mut has_sent = false;
        while self.link.wire.has_room() {
            let Outgoing { unsent, window, unsent_bytes, memory, .. } = &mut self.outgoing;
            let is_ready = |next: &mut Unsent| {
                self.store.is_saved(next.save)
                    && !lacks_secrets(&self.cluster.scl, &self.entity, &next.delivery.message)
                    && (next.id.is_none() || window.may_send(next.delivery.qos))
                    && memory.reserve(&self.feed.inbox.memory, next.delivery.message.bytes())
            };
            let Some(next) = unsent.pop_front_if(is_ready) else { break };
            *unsent_bytes -= next.delivery.message.bytes();
            if unsent.is_empty() {
                unsent.shrink_to_fit();
            }
            self.send(&next);
            has_sent = true;
        }
        has_sent
    }

    fn send(&mut self, Unsent { delivery, id, is_duplicate, .. }: &Unsent) {
        if id.is_some_and(|id| !self.outgoing.window.mark_sent(id)) {
            return;
        }
        if self.link.wire.publish(&packet(delivery, *id, *is_duplicate)) {
            self.service.metrics.deliveries.sent.inc();
        } else if let Some(id) = id {
            // Only a resent message can be too long, for a client that has lowered its limit.
            self.service.metrics.deliveries.too_long.inc();
            self.forget(*id);
        }
    }

    fn send_releases(&mut self) -> bool {
        let mut has_sent = false;
        while let Some((id, _)) = self.outgoing.releases.pop_front_if(|(_, save)| self.store.is_saved(*save))
        {
            self.link.wire.pubrel(id);
            has_sent = true;
        }
        has_sent
    }

    pub(super) fn acknowledged(&mut self, id: NonZeroU16, ack: Ack) -> Result<(), Ending> {
        if self.outgoing.window.contradicts(id, ack) {
            let why = "the acknowledgement has the wrong type for the QoS of its message";
            self.report("", why);
            return Err(Ending::Closed(DisconnectReason::ProtocolError, why));
        }
        self.record_acknowledgement(id, ack);
        Ok(())
    }

    fn record_acknowledgement(&mut self, id: NonZeroU16, ack: Ack) {
        if ack != Ack::Received {
            let mut entry = self.outgoing.window.complete(id, ack);
            confirm(entry.as_mut().and_then(|entry| entry.receipt.take()), Receipt::Acknowledged);
            return entry.into_iter().for_each(|entry| self.settle(entry));
        }
        let Outgoing { window, releases, .. } = &mut self.outgoing;
        match window.get_mut(id).filter(|entry| entry.qos == QoS::ExactlyOnce) {
            Some(_) if releases.iter().any(|(waiting, _)| *waiting == id) => {}
            Some(entry) if entry.is_received => self.link.wire.pubrel(id),
            Some(entry) => {
                entry.is_received = true;
                releases.push_back((id, if entry.stored.is_some() { self.store.changed(true) } else { 0 }));
            }
            // The client holds the ID until it gets PUBREL.
            None => self.link.wire.pubrel(id),
        }
    }

    /// Records that a message needs no further attempt.
    fn settle(&mut self, entry: InFlight) {
        entry.shared.into_iter().for_each(|ticket| self.feed.feeds.acknowledge(ticket));
        let Some(stored) = entry.stored else { return };
        self.store.changed(false);
        let seen = &mut self.outgoing.seen;
        if let Some(instance) = stored.instance.filter(|instance| !envelope::is_exact(instance.order))
            && (seen.len() < SEEN_MAX || seen.contains_key(&instance.address))
        {
            seen.insert(instance.address, (instance.order, instance.sequence));
        }
    }

    /// Frees the packet ID of a message that cannot be resent. The client may hold that of a QoS 2 message.
    fn forget(&mut self, id: NonZeroU16) {
        if self.outgoing.window.get_mut(id).is_some_and(|entry| entry.qos == QoS::ExactlyOnce) {
            self.record_acknowledgement(id, Ack::Received);
        } else if let Some(entry) = self.outgoing.window.remove(id) {
            self.settle(entry);
        }
    }

    /// Drops a message that a client before version 5 has skipped, if `mqtt.drop_overtaken` allows that.
    fn give_up_overtaken(&mut self) {
        if self.service.drops_overtaken
            && !self.is_version_5()
            && let Some(entry) = self.outgoing.window.give_up()
        {
            self.service.metrics.deliveries.given_up.inc();
            let why = "message dropped: the client acknowledges newer messages, but not this one, which may be too large for it (mqtt.drop_overtaken)";
            self.report(&entry.topic, why);
            self.settle(entry);
        }
    }

    /// Restores the messages that were in flight on the previous connection. They are resent before anything else.
    pub(super) fn restore_in_flight(&mut self, stored: Vec<v1::MqttInFlight>) {
        let unreceived: Vec<_> = stored.iter().filter(|message| !message.is_received).cloned().collect();
        for message in stored {
            let Some(id) = u16::try_from(message.packet_id).ok().and_then(NonZeroU16::new) else { continue };
            let mut entry = InFlight::new(id, QoS::from_number(message.qos), message.topic.as_str().into());
            entry.is_received = message.is_received;
            entry.stored = Some(Box::new(message));
            self.outgoing.releases.extend(entry.is_received.then_some((id, 0)));
            self.outgoing.window.add(entry);
        }
        if !unreceived.is_empty() {
            self.outgoing.resending =
                Some(reads::in_flight(reads::Requester::of(&self.feed), unreceived).boxed());
        }
    }

    fn resend(&mut self, messages: Resent) {
        let unreceived = self.outgoing.window.entries().filter(|entry| !entry.is_received);
        let resent = unreceived.filter_map(|entry| {
            let stored = entry.stored.as_ref()?;
            let message =
                stored.instance.as_ref().and_then(|one| messages.get(&(one.address.clone(), one.order)));
            let delivery =
                message.filter(|_| self.topics.may_receive(&entry.topic)).map(|message| Delivery {
                    message: Arc::clone(message),
                    topic: Arc::clone(&entry.topic),
                    filter: None,
                    qos: entry.qos,
                    is_retained: stored.is_retained,
                    subscription_ids: stored
                        .subscription_ids
                        .iter()
                        .copied()
                        .filter_map(NonZeroU32::new)
                        .collect(),
                    shared: None,
                });
            Some((entry.id, delivery))
        });
        for (id, delivery) in resent.collect::<Vec<_>>() {
            match delivery {
                Some(delivery) => {
                    self.outgoing.queue(Unsent { delivery, id: Some(id), is_duplicate: true, save: 0 })
                }
                None => self.forget(id),
            }
        }
    }

    /// Queues the values of `$SYS` that some subscriptions match, and schedules the next ones.
    pub(super) fn send_system_values(
        &mut self,
        subscriptions: &[Arc<ActiveSubscription>],
        is_retained: bool,
    ) {
        if !subscriptions.iter().any(|one| one.filter.patterns().is_empty()) {
            return;
        }
        self.subscriptions.system_at.get_or_insert_with(|| Instant::now() + system::INTERVAL);
        for (topic, value) in system::values(&self.service) {
            let mut matching = subscriptions.iter().filter(|one| one.filter.matches_system(topic)).peekable();
            if matching.peek().is_none()
                || !self.topics.may_receive(topic)
                || self.outgoing.unsent_bytes >= UNSENT_BYTES_MAX
            {
                continue;
            }
            let delivery = Delivery {
                message: Message::new(
                    v1::TopicMessage { payload: value.into(), ..v1::TopicMessage::default() },
                    Slots::ALL,
                ),
                topic: topic.into(),
                filter: None,
                qos: QoS::AtMostOnce,
                is_retained,
                subscription_ids: matching.filter_map(|one| one.options.identifier).collect(),
                shared: None,
            };
            self.outgoing.queue(Unsent { delivery, id: None, is_duplicate: false, save: 0 });
        }
    }
}

fn lacks_secrets(scl: &Scl, entity: &Entity, message: &Message) -> bool {
    desired::lacks_secrets(scl, entity, || address::path(&message.instance.address), &message.payload)
}

fn confirm(waiting: Option<oneshot::Sender<Receipt>>, receipt: Receipt) {
    // The sender may have timed out, or may have received a response first.
    let _ = waiting.map(|waiting| waiting.send(receipt));
}

fn stored_form(delivery: &Delivery, id: NonZeroU16) -> v1::MqttInFlight {
    v1::MqttInFlight {
        packet_id: id.get().into(),
        qos: delivery.qos as u32,
        instance: Some(delivery.message.instance.clone()),
        topic: delivery.topic.to_string(),
        entity: delivery.entity().map(|entity| entity.0.clone()).unwrap_or_default(),
        is_retained: delivery.is_retained,
        subscription_ids: delivery.subscription_ids.iter().map(|id| id.get()).collect(),
        is_received: false,
    }
}
