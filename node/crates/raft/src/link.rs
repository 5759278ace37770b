//! The links to the other nodes. Each peer has one outgoing queue and one table of pending requests.
//!
//! A link has two priorities: heartbeats, votes and responses overtake entries and snapshot chunks, so that a full
//! queue never costs a leader its lease. Entries are read from the log only when the queue has capacity for them, so
//! the queue is bounded and drops nothing while the link is up. When the link closes, all pending requests fail
//! immediately.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::v1;
use banyan_proto::v1::raft_message::Body;
use banyan_storage::GroupId;
use banyan_storage::internal::{DiskGauge, DiskLevel};
use futures_util::Stream;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// Size at which a frame is full. A single message may be larger, if one of its entries is.
pub(crate) const FRAME_BYTES: usize = 1 << 20;
/// Number of messages at which a frame is full.
const FRAME_MESSAGES: usize = 512;
/// Size of a message without its entries or chunk.
const MESSAGE_BYTES: usize = 64;
const PING: Body = Body::Rest(v1::Rest::Ping as i32);

/// Handles incoming requests; implemented by `Groups`.
pub(crate) trait RequestHandler: Send + Sync {
    /// Handles one request without blocking. The response is sent with [`Connection::reply`].
    fn request(&self, connection: &Arc<Connection>, group: GroupId, correlation: u64, body: Body);
    fn up(&self, peer: NodeId);
    fn down(&self, peer: NodeId, connection: u64);
}

/// All links of a node to its peers.
pub struct Links {
    /// See [`crate::reversion::log_reversions`].
    pub(crate) log_reversions: AtomicU64,
    queue_bytes_max: usize,
    connections: RwLock<HashMap<NodeId, Arc<Connection>>>,
    owner: RwLock<Option<Weak<dyn RequestHandler>>>,
    next: AtomicU64,
    streams: AtomicU64,
    /// Notified whenever a link is attached.
    arrived: Notify,
    /// This node's disk, whose level every frame reports.
    pub(crate) disk: OnceLock<DiskGauge>,
}

impl Links {
    /// Creates the links of a node, none at first. `queue_bytes_max` limits the queue of each peer (see
    /// [`crate::Config::link_queue_bytes_max`]).
    pub fn new(queue_bytes_max: usize) -> Arc<Links> {
        Arc::new(Links {
            log_reversions: AtomicU64::new(0),
            queue_bytes_max,
            connections: RwLock::default(),
            owner: RwLock::default(),
            next: AtomicU64::new(1),
            streams: AtomicU64::new(1),
            arrived: Notify::new(),
            disk: OnceLock::new(),
        })
    }

    /// Registers a connection to `peer`. A newer link to the same peer replaces the older one, whose `outgoing` ends.
    pub fn attach(self: &Arc<Self>, peer: impl Into<NodeId>) -> Link {
        let peer = peer.into();
        let connection = Arc::new(Connection {
            id: self.next.fetch_add(1, Ordering::Relaxed),
            peer,
            queue_bytes_max: self.queue_bytes_max,
            heard: Mutex::new(Instant::now()),
            disk_level: AtomicU32::new(0),
            state: Mutex::default(),
        });
        let older = self.connections.write().insert(peer, connection.clone());
        if let Some(older) = older {
            self.close(&older);
        }
        self.arrived.notify_waiters();
        if let Some(owner) = self.owner() {
            owner.up(peer);
        }
        let end =
            |connection: &Arc<Connection>| LinkGuard { links: self.clone(), connection: connection.clone() };
        Link {
            outgoing: FrameStream { end: end(&connection), pause: None },
            incoming: FrameSink { end: end(&connection) },
        }
    }

    /// Returns true if a link to `peer` is attached.
    pub fn is_up(&self, peer: impl Into<NodeId>) -> bool {
        let peer = peer.into();
        self.connections.read().contains_key(&peer)
    }

    /// Returns an append stream id that is unique among these links.
    pub(crate) fn next_stream(&self) -> u64 {
        self.streams.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn get(&self, peer: NodeId) -> Option<Arc<Connection>> {
        self.connections.read().get(&peer).cloned()
    }

    /// Returns true if anything was received from `peer` after `since`.
    pub(crate) fn is_heard(&self, peer: NodeId, since: Instant) -> bool {
        self.get(peer).is_some_and(|connection| connection.heard() > since)
    }

    /// Returns the connection to `peer`, waiting for it up to `limit`.
    pub(crate) async fn wait_for(&self, peer: NodeId, limit: Duration) -> Option<Arc<Connection>> {
        let attached = async {
            loop {
                // Registered before the check, so that a link attached afterwards is noticed.
                let arrived = self.arrived.notified();
                match self.get(peer) {
                    Some(connection) => return connection,
                    None => arrived.await,
                }
            }
        };
        tokio::time::timeout(limit, attached).await.ok()
    }

    /// Returns the level of this node's disk.
    pub(crate) fn disk_level(&self) -> DiskLevel {
        self.disk.get().map_or(DiskLevel::Available, DiskGauge::level)
    }

    /// Returns true if neither this node nor a connected peer uses its disk reserve.
    pub(crate) fn are_disks_available(&self) -> bool {
        self.disk_level() == DiskLevel::Available
            && self.connections.read().values().all(|peer| peer.disk_level() == DiskLevel::Available)
    }

    /// Sends a frame to every peer.
    pub(crate) fn ping_all(&self) {
        let connections: Vec<_> = self.connections.read().values().cloned().collect();
        connections.iter().for_each(|connection| connection.ping());
    }

    pub(crate) fn set_owner(&self, owner: Weak<dyn RequestHandler>) {
        *self.owner.write() = Some(owner);
    }

    fn owner(&self) -> Option<Arc<dyn RequestHandler>> {
        self.owner.read().as_ref().and_then(Weak::upgrade)
    }

    fn close(&self, connection: &Arc<Connection>) {
        if !connection.close() {
            return;
        }
        let mut connections = self.connections.write();
        if connections.get(&connection.peer).is_some_and(|current| current.id == connection.id) {
            connections.remove(&connection.peer);
        }
        drop(connections);
        if let Some(owner) = self.owner() {
            owner.down(connection.peer, connection.id);
        }
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connections = self.connections.read();
        f.debug_struct("Links").field("up", &connections.keys().collect::<Vec<_>>()).finish()
    }
}

/// Both halves of one link. Dropping either half closes the link and fails all pending requests.
#[derive(Debug)]
pub struct Link {
    /// The frames to send, in order. The transport should poll for the next frame only when it can send it, because
    /// more messages are batched into the frame meanwhile.
    pub outgoing: FrameStream,
    /// The sink for received frames.
    pub incoming: FrameSink,
}

/// The frames to send, as a stream that ends when the link is replaced or closed. A frame has at most about 1 MiB,
/// unless a single entry is larger; `hello` is never set.
pub struct FrameStream {
    end: LinkGuard,
    /// The pause before the next frame, once it has a message.
    pause: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl fmt::Debug for FrameStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameStream").field("end", &self.end).finish_non_exhaustive()
    }
}

impl Stream for FrameStream {
    type Item = v1::RaftFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<v1::RaftFrame>> {
        let connection = self.end.connection.clone();
        let mut state = connection.state.lock();
        if state.closed {
            return Poll::Ready(None);
        }
        if state.urgent.is_empty() && state.bulk.is_empty() {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        // Other groups may be several tasks away from queueing a message. Unlike a task that wakes itself, `yield_now` also
        // lets the tasks run that become ready meanwhile, so that their messages share the frame.
        ready!(self.pause.get_or_insert_with(|| Box::pin(tokio::task::yield_now())).as_mut().poll(cx));
        self.pause = None;
        let (mut frame, room) = connection.state.lock().cut(connection.queue_bytes_max);
        frame.disk_level = self.end.links.disk_level() as u32;
        room.into_iter().for_each(Waker::wake);
        Poll::Ready(Some(frame))
    }
}

/// The sink for received frames.
#[derive(Debug)]
pub struct FrameSink {
    end: LinkGuard,
}

impl FrameSink {
    /// Processes a frame. Does not block; must be called in a tokio runtime. Returns false if this link was replaced or
    /// closed: stop reading then.
    pub fn received(&self, frame: v1::RaftFrame) -> bool {
        let connection = &self.end.connection;
        *connection.heard.lock() = Instant::now();
        connection.disk_level.store(frame.disk_level, Ordering::Relaxed);
        let mut owner = None;
        for message in frame.messages {
            let Some(body) = message.body else {
                tracing::warn!(peer = %connection.peer, "ignoring a raft message of unknown type");
                continue;
            };
            let group = GroupId(message.group);
            if message.reply {
                connection.answered(message.correlation, body);
                continue;
            }
            if body == PING {
                connection.reply(group, message.correlation, body);
                continue;
            }
            if owner.is_none() {
                owner = self.end.links.owner();
            }
            match &owner {
                Some(owner) => owner.request(connection, group, message.correlation, body),
                None => connection.reply(
                    group,
                    message.correlation,
                    Body::Refused("this node serves no groups".to_owned()),
                ),
            }
        }
        !connection.is_closed()
    }
}

/// Closes the link when dropped.
struct LinkGuard {
    links: Arc<Links>,
    connection: Arc<Connection>,
}

impl Drop for LinkGuard {
    fn drop(&mut self) {
        self.links.close(&self.connection);
    }
}

impl fmt::Debug for LinkGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "link {} to {}", self.connection.id, self.connection.peer)
    }
}

/// One open link.
pub(crate) struct Connection {
    pub(crate) id: u64,
    pub(crate) peer: NodeId,
    queue_bytes_max: usize,
    /// Time at which the last frame arrived.
    heard: Mutex<Instant>,
    /// The level of the peer's disk in the last frame.
    disk_level: AtomicU32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    closed: bool,
    urgent: VecDeque<v1::RaftMessage>,
    bulk: VecDeque<(usize, v1::RaftMessage)>,
    bulk_bytes: usize,
    reader: Option<Waker>,
    room: Vec<Waker>,
    /// Ordered, so that requests fail in the order in which they were sent when the link closes.
    unanswered: BTreeMap<u64, oneshot::Sender<Body>>,
    next: u64,
}

impl State {
    fn push(&mut self, message: v1::RaftMessage) -> Option<Waker> {
        match &message.body {
            Some(Body::Append(append)) if !append.unary => {
                let bytes = MESSAGE_BYTES + append.entries.iter().map(|entry| entry.len() + 4).sum::<usize>();
                self.bulk_bytes += bytes;
                self.bulk.push_back((bytes, message));
            }
            Some(Body::Snapshot(chunk)) => {
                let bytes = MESSAGE_BYTES + chunk.data.len();
                self.bulk_bytes += bytes;
                self.bulk.push_back((bytes, message));
            }
            // Must not overtake the appends of its stream.
            Some(Body::End(_)) => self.bulk.push_back((0, message)),
            _ => self.urgent.push_back(message),
        }
        self.reader.take()
    }

    /// Returns the next frame, and the tasks that can continue because of it. They must be woken after the lock is
    /// released, because waking a task of a runtime that is shutting down drops the task immediately.
    fn cut(&mut self, queue_bytes_max: usize) -> (v1::RaftFrame, Vec<Waker>) {
        let mut messages = Vec::with_capacity((self.urgent.len() + self.bulk.len()).min(FRAME_MESSAGES));
        let mut bytes = 0;
        while messages.len() < FRAME_MESSAGES && bytes < FRAME_BYTES {
            if let Some(message) = self.urgent.pop_front() {
                bytes += MESSAGE_BYTES;
                messages.push(message);
            } else if let Some((size, message)) =
                self.bulk.pop_front_if(|(size, _)| messages.is_empty() || bytes + *size <= FRAME_BYTES)
            {
                bytes += size;
                self.bulk_bytes -= size;
                messages.push(message);
            } else {
                break;
            }
        }
        let room =
            if self.bulk_bytes < queue_bytes_max { std::mem::take(&mut self.room) } else { Vec::new() };
        (v1::RaftFrame { hello: None, messages, ..v1::RaftFrame::default() }, room)
    }
}

impl Connection {
    /// Sends a request. The response resolves to `None` if the link closes first. Returns `None` if the link is already
    /// closed.
    pub(crate) fn request(self: &Arc<Self>, group: GroupId, body: Body) -> Option<PendingReply> {
        let (sender, receiver) = oneshot::channel();
        let (correlation, reader) = {
            let mut state = self.state.lock();
            if state.closed {
                return None;
            }
            state.next += 1;
            let correlation = state.next;
            state.unanswered.insert(correlation, sender);
            let message = v1::RaftMessage { group: group.0, correlation, reply: false, body: Some(body) };
            (correlation, state.push(message))
        };
        if let Some(reader) = reader {
            reader.wake();
        }
        Some(PendingReply { connection: self.clone(), correlation, receiver, answered: false })
    }

    pub(crate) fn reply(&self, group: GroupId, correlation: u64, body: Body) {
        self.send(v1::RaftMessage { group: group.0, correlation, reply: true, body: Some(body) });
    }

    /// Sends a one-way message.
    pub(crate) fn tell(&self, group: GroupId, body: Body) {
        self.send(v1::RaftMessage { group: group.0, correlation: 0, reply: false, body: Some(body) });
    }

    /// Returns the level of the peer's disk.
    pub(crate) fn disk_level(&self) -> DiskLevel {
        DiskLevel::from_number(self.disk_level.load(Ordering::Relaxed))
    }

    /// Sends a liveness probe.
    pub(crate) fn ping(&self) {
        self.tell(GroupId(0), PING);
    }

    /// Returns the time at which the last frame arrived.
    pub(crate) fn heard(&self) -> Instant {
        *self.heard.lock()
    }

    fn send(&self, message: v1::RaftMessage) {
        let reader = {
            let mut state = self.state.lock();
            if state.closed {
                return;
            }
            state.push(message)
        };
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Returns true if entries may be queued; if not, the task is woken when they may.
    pub(crate) fn has_room(&self, cx: &mut Context<'_>) -> bool {
        let mut state = self.state.lock();
        if state.closed || state.bulk_bytes < self.queue_bytes_max {
            return true;
        }
        if !state.room.iter().any(|waker| waker.will_wake(cx.waker())) {
            state.room.push(cx.waker().clone());
        }
        false
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    fn answered(&self, correlation: u64, body: Body) {
        let sender = self.state.lock().unanswered.remove(&correlation);
        if let Some(sender) = sender {
            // The request may have just timed out.
            let _ = sender.send(body);
        }
    }

    /// Closes the link; returns false if it was closed before.
    fn close(&self) -> bool {
        let state = {
            let mut state = self.state.lock();
            if state.closed {
                return false;
            }
            std::mem::replace(&mut *state, State { closed: true, ..State::default() })
        };
        // Outside of the lock, because dropping the senders wakes the waiting tasks.
        state.reader.into_iter().chain(state.room).for_each(Waker::wake);
        drop(state.unanswered);
        true
    }
}

/// A request that awaits its response. Dropping it removes the request from the pending table.
pub(crate) struct PendingReply {
    connection: Arc<Connection>,
    correlation: u64,
    receiver: oneshot::Receiver<Body>,
    answered: bool,
}

impl Future for PendingReply {
    type Output = Option<Body>;

    /// Resolves to `None` if the link has closed.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Body>> {
        let response = Pin::new(&mut self.receiver).poll(cx).map(Result::ok);
        self.answered |= response.is_ready();
        response
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        if !self.answered {
            self.connection.state.lock().unanswered.remove(&self.correlation);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::{FutureExt, StreamExt, poll};

    use super::*;

    fn append(entry_bytes: usize) -> Body {
        let entries = vec![Bytes::from(vec![0; entry_bytes])];
        Body::Append(v1::AppendRequest { entries, ..v1::AppendRequest::default() })
    }

    fn heartbeat() -> Body {
        Body::Append(v1::AppendRequest { unary: true, ..v1::AppendRequest::default() })
    }

    async fn next_frame(link: &mut Link) -> Vec<v1::RaftMessage> {
        link.outgoing.next().await.expect("the link lives").messages
    }

    #[tokio::test]
    async fn heartbeats_overtake_entries_and_frames_are_limited_by_bytes() {
        let links = Links::new(usize::MAX);
        let mut link = links.attach(NodeId(2));
        let connection = links.get(NodeId(2)).expect("attached");
        let sent: Vec<_> = [append(600 << 10), append(600 << 10), append(3 << 20), heartbeat()]
            .map(|body| connection.request(GroupId(1), body).expect("the link lives"))
            .into();
        let frame = next_frame(&mut link).await;
        let order: Vec<u64> = frame.iter().map(|message| message.correlation).collect();
        assert_eq!(order, [4, 1], "the heartbeat first, and one of the large ones");
        assert_eq!(next_frame(&mut link).await.len(), 1);
        let large = next_frame(&mut link).await;
        assert_eq!((large.len(), large[0].correlation), (1, 3), "an entry above the limit travels alone");
        drop(sent);
    }

    #[tokio::test]
    async fn a_message_that_passes_several_tasks_shares_the_frame_of_an_earlier_one() {
        let links = Links::new(1_000);
        let mut link = links.attach(NodeId(2));
        let connection = links.get(NodeId(2)).expect("attached");
        connection.ping();
        let frame = tokio::spawn(async move { next_frame(&mut link).await });
        tokio::spawn(async { tokio::spawn(async move { connection.ping() }).await });
        assert_eq!(frame.await.expect("a frame").len(), 2);
    }

    #[tokio::test]
    async fn a_full_queue_applies_backpressure_and_wakes_waiting_tasks() {
        let links = Links::new(1_000);
        let mut link = links.attach(NodeId(2));
        let connection = links.get(NodeId(2)).expect("attached");
        let room = || {
            std::future::poll_fn(|cx| if connection.has_room(cx) { Poll::Ready(()) } else { Poll::Pending })
        };
        let mut waiting = room();
        assert!(poll!(&mut waiting).is_ready());
        let _sent = connection.request(GroupId(1), append(2_000));
        assert!(room().now_or_never().is_none());
        let waiting = async { room().await };
        let (frame, ()) = tokio::join!(next_frame(&mut link), waiting);
        assert_eq!(frame.len(), 1);
    }

    #[tokio::test]
    async fn pending_requests_fail_immediately_when_the_link_closes() {
        let links = Links::new(1_000);
        let Link { outgoing, incoming } = links.attach(NodeId(2));
        let connection = links.get(NodeId(2)).expect("attached");
        let waiting = connection.request(GroupId(1), heartbeat()).expect("the link lives");
        assert!(links.is_up(NodeId(2)));
        drop(outgoing);
        assert!(waiting.await.is_none());
        assert!(!links.is_up(NodeId(2)));
        assert!(connection.request(GroupId(1), heartbeat()).is_none());
        assert!(!incoming.received(v1::RaftFrame::default()));
    }

    #[tokio::test]
    async fn a_newer_link_to_the_same_node_replaces_the_older_one() {
        let links = Links::new(1_000);
        let mut older = links.attach(NodeId(2));
        let newer = links.attach(NodeId(2));
        assert!(older.outgoing.next().await.is_none());
        drop(older);
        assert!(links.is_up(NodeId(2)), "the end of the older link does not close the newer one");
        drop(newer);
        assert!(!links.is_up(NodeId(2)));
    }

    #[tokio::test]
    async fn a_response_is_matched_to_its_request_and_a_late_one_is_dropped() {
        let links = Links::new(1_000);
        let link = links.attach(NodeId(2));
        let connection = links.get(NodeId(2)).expect("attached");
        let first = connection.request(GroupId(1), heartbeat());
        let second = connection.request(GroupId(1), heartbeat());
        drop(first);
        let answer = |correlation| {
            let body = Some(Body::Refused(format!("to {correlation}")));
            v1::RaftMessage { group: 1, correlation, reply: true, body }
        };
        let frame =
            v1::RaftFrame { hello: None, messages: vec![answer(1), answer(2)], ..v1::RaftFrame::default() };
        assert!(link.incoming.received(frame));
        let second = second.expect("the link lives").await;
        assert_eq!(second, Some(Body::Refused("to 2".to_owned())));
        assert!(connection.state.lock().unanswered.is_empty());
    }
}
