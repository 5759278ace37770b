//! The feed of one edge: its attachments to this node's shards, and the permission checks for their messages.

use super::{Broker, group::Membership};
use crate::subtree::{Attachment, EventQueue, Match, ShardError, ShardEvent, ShardHandle};
use banyan_broker::Slots;
use banyan_model::placement::ShardId;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, feed_event::Kind as Event, feed_request::Kind as Request},
};
use futures_util::{Stream, StreamExt, stream};
use std::{
    collections::HashMap,
    pin::pin,
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, time::MissedTickBehavior};

/// Maximum size of the messages that wait for an edge. Beyond it, the edge must read what it has missed.
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// Size at which a frame is full.
const FRAME_BYTES: usize = 512 << 10;
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long all messages of the feed wait for an accessRight from another shard, and how long they do not wait at all
/// after that has failed.
const RIGHTS_TIMEOUT: Duration = Duration::from_millis(250);
const RIGHTS_PAUSE: Duration = Duration::from_secs(5);
/// Number of connections that are read in one view.
const CONNECTIONS_PAGE: usize = 1_000;

struct Feed {
    broker: Broker,
    queue: EventQueue,
    shards: HashMap<u64, AttachedShard>,
    frame: Vec<v1::FeedEvent>,
    frame_bytes: usize,
    rights_paused_until: Instant,
}

struct AttachedShard {
    attachment: Attachment,
    members: HashMap<u64, Membership>,
    /// True if the replica could not confirm its leadership at the last heartbeat.
    is_in_doubt: bool,
    /// True once the shard was asked to record orders.
    has_started_orders: bool,
}

impl Broker {
    /// Serves a feed until either stream ends.
    pub(crate) fn feed<S>(&self, requests: S) -> impl Stream<Item = v1::FeedEvents> + Send + use<S>
    where
        S: Stream<Item = v1::FeedRequests> + Send + 'static,
    {
        let (frames, mut output) = mpsc::channel(2);
        let broker = self.clone();
        crate::task::spawn(async move {
            let (queue, mut events) = EventQueue::new(QUEUE_BYTES_MAX);
            let shards = HashMap::new();
            let mut feed = Feed {
                broker,
                queue,
                shards,
                frame: Vec::new(),
                frame_bytes: 0,
                rights_paused_until: Instant::now(),
            };
            let mut requests = pin!(requests);
            let mut heartbeat = tokio::time::interval(HEARTBEAT);
            heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                let mut is_heartbeat = false;
                tokio::select! {
                    frame = requests.next() => {
                        let Some(v1::FeedRequests { edge, requests }) = frame else { return };
                        feed.broker.hear(edge);
                        for request in requests {
                            feed.handle(edge, request).await;
                        }
                    }
                    Some((tag, event, _permit)) = events.recv() => feed.forward(tag, event).await,
                    _ = heartbeat.tick() => {
                        feed.check_shards();
                        is_heartbeat = true;
                    }
                }
                while feed.frame_bytes < FRAME_BYTES
                    && let Ok((tag, event, _permit)) = events.try_recv()
                {
                    feed.forward(tag, event).await;
                }
                feed.frame_bytes = 0;
                let events = std::mem::take(&mut feed.frame);
                if (is_heartbeat || !events.is_empty())
                    && frames.send(v1::FeedEvents { events }).await.is_err()
                {
                    return;
                }
            }
        });
        stream::poll_fn(move |context| output.poll_recv(context))
    }
}

impl Feed {
    async fn handle(&mut self, edge: u64, v1::FeedRequest { attachment: tag, kind }: v1::FeedRequest) {
        if let Some(Request::Attach(attach)) = kind {
            if let Err(error) = self.attach(edge, tag, attach).await {
                let leader = match error {
                    ShardError::NotLeader { leader } => leader,
                    _ => None,
                };
                let leader = leader.map_or(0, |leader| leader.0);
                self.push(tag, Event::Detached(v1::NotLeader { shard: attach.shard, leader, map_epoch: 0 }));
            }
            return;
        }
        // Requests for an attachment that has ended may still be under way.
        let Some(attached) = self.shards.get_mut(&tag) else { return };
        match kind {
            Some(Request::Add(filter)) => attached.attachment.add(filter.id, filter.selectors),
            Some(Request::Remove(filter)) => attached.attachment.remove(filter),
            Some(Request::Sync(sync)) => return attached.attachment.sync(sync),
            Some(Request::Join(join)) => {
                let Attachment { shard, slots, .. } = &attached.attachment;
                let member = join.member;
                let membership = self.broker.join(shard, *slots, join, (self.queue.clone(), tag));
                attached.members.insert(member, membership);
            }
            Some(Request::Leave(member)) => return drop(attached.members.remove(&member)),
            Some(Request::Ack(v1::FeedAck { member, ticket })) => {
                return attached.members.get(&member).map_or((), |membership| membership.acknowledge(ticket));
            }
            Some(Request::Detach(_)) => return drop(self.shards.remove(&tag)),
            Some(Request::Attach(_)) | None => return,
        }
        if !attached.has_started_orders {
            attached.has_started_orders = start_orders(&attached.attachment.shard);
        }
    }

    /// Attaches to a shard, and tells the edge which of its connections the shard still has.
    async fn attach(&mut self, edge: u64, tag: u64, attach: v1::FeedAttach) -> Result<(), ShardError> {
        let shard = self.broker.router.shards().get(ShardId(attach.shard));
        let shard = shard.ok_or(ShardError::NotLeader { leader: None })?;
        let attachment = shard.attach(Slots::from(attach.slots), Some(edge), tag, self.queue.clone())?;
        let mut connections = v1::FeedConnections { serials: Vec::new(), order: shard.order() };
        let mut page = shard.connections(edge, None, CONNECTIONS_PAGE)?;
        while let Some(last) = page.last() {
            connections.serials.extend(page.iter().map(|connection| connection.serial));
            tokio::task::yield_now().await;
            page = shard.connections(edge, Some(last), CONNECTIONS_PAGE)?;
        }
        self.push(tag, Event::Connections(connections));
        let members = HashMap::new();
        self.shards.insert(
            tag,
            AttachedShard { attachment, members, is_in_doubt: false, has_started_orders: false },
        );
        Ok(())
    }

    /// Detaches from replicas that may have been replaced as leaders, and reports the progress of the others.
    fn check_shards(&mut self) {
        let mut lost = Vec::new();
        for (tag, AttachedShard { attachment, is_in_doubt, .. }) in &mut self.shards {
            let was_in_doubt = std::mem::replace(is_in_doubt, !attachment.shard.leads(attachment.slots));
            if was_in_doubt && *is_in_doubt {
                lost.push(*tag);
            }
            attachment.report_progress();
        }
        for tag in lost {
            self.detach(tag);
        }
    }

    fn detach(&mut self, tag: u64) {
        let Some(attached) = self.shards.remove(&tag) else { return };
        let shard = &attached.attachment.shard;
        let leader = shard.group().leader().map_or(0, |leader| leader.0);
        self.push(tag, Event::Detached(v1::NotLeader { shard: shard.id().0, leader, map_epoch: 0 }));
    }

    async fn forward(&mut self, tag: u64, event: ShardEvent) {
        let Some(attached) = self.shards.get(&tag) else { return };
        match event {
            ShardEvent::Detached => self.detach(tag),
            ShardEvent::Plain(event) => self.push(tag, event),
            ShardEvent::Matches(matches) => {
                let shard = attached.attachment.shard.clone();
                for one in matches {
                    let message = self.permitted(&shard, one).await;
                    if !message.filters.is_empty() || !message.missed.is_empty() {
                        self.push(tag, Event::Message(message));
                    }
                }
            }
        }
    }

    /// Returns a message with the filters whose entities may read it.
    async fn permitted(
        &mut self,
        shard: &ShardHandle,
        Match { container, message, routes }: Match,
    ) -> v1::FeedMessage {
        let mut permitted =
            v1::FeedMessage { message: Some(message), filters: Vec::new(), missed: Vec::new() };
        let mut last = None;
        for route in &routes {
            let is_allowed = match last {
                Some((checked, is_allowed)) if checked == (&route.entity, route.kind) => is_allowed,
                _ => {
                    let now = Instant::now();
                    let deadline = if now < self.rights_paused_until { now } else { now + RIGHTS_TIMEOUT };
                    let is_allowed =
                        shard.try_receive_permission(&route.entity, &container, route.kind, deadline).await;
                    if matches!(is_allowed, Err(ShardError::Busy { .. })) && deadline > now {
                        self.rights_paused_until = now + RIGHTS_PAUSE;
                    }
                    is_allowed.ok().flatten()
                }
            };
            last = Some(((&route.entity, route.kind), is_allowed));
            match is_allowed {
                Some(true) => permitted.filters.push(route.filter),
                Some(false) => {}
                None => permitted.missed.push(route.filter),
            }
        }
        // The edge reads the message later, with another check.
        if let Some(message) = permitted.message.as_mut().filter(|_| permitted.filters.is_empty()) {
            message.payload.clear();
        }
        permitted
    }

    fn push(&mut self, attachment: u64, event: Event) {
        let event = v1::FeedEvent { attachment, kind: Some(event) };
        self.frame_bytes += prost::Message::encoded_len(&event);
        self.frame.push(event);
    }
}

/// Makes a shard record the order of its instances, which an empty batch does. Returns false while the feature is not in use.
fn start_orders(shard: &ShardHandle) -> bool {
    if !shard.is_ordered() {
        if !shard.group().uses_later(LaterFeature::MqttBroker) {
            return false;
        }
        let shard = shard.clone();
        crate::task::spawn(async move {
            shard.group().wake().await;
            // After a failure, the next attachment tries again. Until then, a message can only be delivered twice.
            if let Err(error) = shard.propose_empty_batch().await {
                tracing::debug!(shard = shard.id().0, %error, "failed to start recording orders");
            }
        });
    }
    true
}
