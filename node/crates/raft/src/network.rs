//! openraft's network: each message becomes one request on the link to the receiving node.
//!
//! All failures are reported as `Unreachable`. openraft then backs off before it retries, and a reconnection resets the
//! backoff.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::{Context, Poll};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::v1::raft_message::Body;
use banyan_storage::{CpuContention, GroupId};
use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::RaftNetworkFactory;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use tokio::time::{Instant, Sleep};

use crate::commit_pace::CommitPace;
use crate::link::{Connection, Links, PendingReply};
use crate::machine::Snapshot;
use crate::reversion::ReversionCheck;
use crate::shared::ReplicaContext;
use crate::snapshot::{self, Content, TransferError};
use crate::spare::SparePace;
use crate::types::{LogId, Types, Vote};
use crate::wire;

/// Maximum number of append requests in flight on one stream.
pub(crate) const APPENDS_IN_FLIGHT: usize = 32;
/// A stream is abandoned if its oldest request gets no response for this long. The timeout that openraft passes is the
/// heartbeat interval, which would abort streams under load.
const STREAM_IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long an append stream waits for the link to a disconnected node, and therefore also the retry interval.
const LINK_WAIT: Duration = Duration::from_secs(1);

/// Creates the clients of one group.
pub(crate) struct Network {
    pub(crate) links: Arc<Links>,
    pub(crate) shared: Arc<ReplicaContext>,
    /// `None` if followers must learn of each entry and each commit immediately.
    pub(crate) batching: Option<Batching>,
}

/// What the append streams of a group need in order to send entries and commits in batches.
#[derive(Clone)]
pub(crate) struct Batching {
    /// The index after the last entry of this node's log.
    pub(crate) log_end: Arc<AtomicU64>,
    /// Maximum delay before followers learn that their last entries are committed.
    pub(crate) commit_delay: Duration,
    pub(crate) contention: CpuContention,
    /// The same instant for all groups of this node.
    pub(crate) epoch: Instant,
}

/// The client for one group on one node.
pub(crate) struct Peer {
    links: Arc<Links>,
    shared: Arc<ReplicaContext>,
    batching: Option<Batching>,
    target: NodeId,
    /// True if this client sends single heartbeats instead of append streams.
    heartbeats: bool,
    reversion: ReversionCheck,
}

impl Network {
    fn peer(&self, target: NodeId, heartbeats: bool) -> Peer {
        let links = self.links.clone();
        let shared = self.shared.clone();
        let reversion = ReversionCheck::new(links.clone(), shared.group, target);
        Peer { links, shared, batching: self.batching.clone(), target, heartbeats, reversion }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, _node: &()) -> Peer {
        self.peer(target, false)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, _node: &()) -> Peer {
        self.peer(target, true)
    }
}

fn unreachable(why: impl ToString) -> Unreachable<Types> {
    Unreachable::from_string(why)
}

impl Peer {
    fn connection(&self) -> Result<Arc<Connection>, Unreachable<Types>> {
        self.links.get(self.target).ok_or_else(|| unreachable("no link"))
    }

    async fn call(&self, body: Body, limit: Duration) -> Result<Body, Unreachable<Types>> {
        let request =
            self.connection()?.request(self.shared.group, body).ok_or_else(|| unreachable("link closed"))?;
        match tokio::time::timeout(limit, request).await {
            Ok(Some(Body::Refused(why))) => Err(unreachable(why)),
            Ok(Some(reply)) => Ok(reply),
            Ok(None) => Err(unreachable("link closed")),
            Err(_) => Err(unreachable("request timed out")),
        }
    }

    async fn request_vote(
        &self,
        request: VoteRequest<Types>,
        pre_vote: bool,
        limit: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        match self.call(Body::Vote(wire::vote_request_to(request, pre_vote)), limit).await? {
            Body::VoteReply(reply) => Ok(wire::vote_reply_from(reply).map_err(unreachable)?),
            _ => Err(unreachable("unexpected response type").into()),
        }
    }
}

impl NetVote<Types> for Peer {
    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(request, false, option.soft_ttl()).await
    }

    /// Overrides the trait's default, which counts unreachable nodes as granted votes.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.request_vote(request, true, option.soft_ttl()).await
    }
}

impl NetTransferLeader<Types> for Peer {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        match self.call(Body::Transfer(wire::transfer_to(&request)), option.soft_ttl()).await? {
            Body::TransferReply(reply) => {
                Ok(wire::transfer_reply_from(reply, &request).map_err(unreachable)?)
            }
            _ => Err(unreachable("unexpected response type").into()),
        }
    }
}

impl NetBackoff<Types> for Peer {
    /// Applies only while the link is up and the peer rejects requests; a reconnection resets the backoff.
    fn backoff(&self) -> Option<Backoff> {
        let waits = [50, 100, 200].map(Duration::from_millis);
        Some(Backoff::new(waits.into_iter().chain(std::iter::repeat(Duration::from_millis(400)))))
    }
}

impl NetSnapshot<Types> for Peer {
    type SnapshotData = Content;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let connection = self.connection()?;
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = snapshot::send(&self.shared, &connection, vote, snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(why) => {
                    if let TransferError::Broken(why) = &why {
                        tracing::warn!(group = self.shared.group.0, peer = %self.target, why, "failed to send snapshot");
                    }
                    Err(unreachable(why).into())
                }
            },
        }
    }
}

impl NetStreamAppend<Types> for Peer {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        if self.heartbeats {
            let opened = self.connection().map(|connection| -> BoxStream<'s, _> {
                let responses = single(connection, self.shared.group, input, option.hard_ttl());
                Box::pin(responses.inspect_ok(|response| self.reversion.check_heartbeat(response)))
            });
            return Box::pin(std::future::ready(opened.map_err(RPCError::from)));
        }
        Box::pin(async move {
            // openraft backs off only while it reads from a stream. If opening a stream failed immediately, openraft
            // would retry in a busy loop.
            let connection = self.links.wait_for(self.target, LINK_WAIT).await;
            let connection = connection.ok_or_else(|| unreachable("no link"))?;
            let pace =
                self.batching.clone().map(|Batching { log_end, commit_delay, contention, epoch }| Pace {
                    commits: CommitPace::new(log_end, self.shared.background_end.clone(), commit_delay),
                    spare: SparePace::new(self.shared.followers.clone(), self.target, contention, epoch),
                });
            let number = self.links.next_stream();
            let responses = AppendStream::new(connection, &self.shared, pace, number, input);
            let stream: BoxStream<'s, _> =
                Box::pin(responses.inspect_ok(|response| self.reversion.check_append(response)));
            Ok(stream)
        })
    }
}

type AppendItem = Result<AppendResult<Types>, RPCError<Types>>;

/// Sends each heartbeat as a single request, through the high-priority queue.
fn single<S>(
    connection: Arc<Connection>,
    group: GroupId,
    input: S,
    limit: Duration,
) -> impl Stream<Item = AppendItem> + Send
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
{
    input.then(move |request| {
        let prev = request.prev_log_id;
        let reply = connection.request(group, Body::Append(wire::append_to(request, 0, true)));
        async move {
            let reply = reply.ok_or_else(|| unreachable("link closed"))?;
            match tokio::time::timeout(limit, reply).await {
                Ok(body) => append_response(body, prev),
                Err(_) => Err(unreachable("heartbeat timed out").into()),
            }
        }
    })
}

fn append_response(body: Option<Body>, prev: Option<LogId>) -> AppendItem {
    match body {
        Some(Body::AppendReply(reply)) => Ok(wire::append_reply_from(reply, prev).map_err(unreachable)?),
        Some(Body::Refused(why)) => Err(unreachable(why).into()),
        Some(_) => Err(unreachable("unexpected response type").into()),
        None => Err(unreachable("link closed").into()),
    }
}

/// Pipelined appends, with their responses in order.
struct AppendStream<S> {
    connection: Arc<Connection>,
    shared: Arc<ReplicaContext>,
    stream: u64,
    /// `None` when the input has ended.
    input: Option<S>,
    pace: Option<Pace>,
    in_flight: VecDeque<PendingAppend>,
    idle: Pin<Box<Sleep>>,
    failed: bool,
}

struct PendingAppend {
    answer: PendingReply,
    prev: Option<LogId>,
    /// When the request was sent, if it has entries.
    entries_sent: Option<Instant>,
}

/// The delays of an append stream that sends in batches.
struct Pace {
    commits: CommitPace,
    spare: SparePace,
}

impl Pace {
    /// Returns true if the next request should wait.
    fn waits(&mut self, cx: &mut Context<'_>) -> bool {
        self.commits.waits(cx) || (self.commits.has_new_entries() && self.spare.waits(cx))
    }
}

impl<S> AppendStream<S> {
    fn new(
        connection: Arc<Connection>,
        shared: &Arc<ReplicaContext>,
        pace: Option<Pace>,
        stream: u64,
        input: S,
    ) -> AppendStream<S> {
        AppendStream {
            connection,
            shared: shared.clone(),
            stream,
            input: Some(input),
            pace,
            in_flight: VecDeque::with_capacity(APPENDS_IN_FLIGHT),
            idle: Box::pin(tokio::time::sleep(STREAM_IDLE_TIMEOUT)),
            failed: false,
        }
    }

    fn fail(&mut self, why: &str) -> Poll<Option<AppendItem>> {
        self.failed = true;
        Poll::Ready(Some(Err(unreachable(why).into())))
    }
}

impl<S> Stream for AppendStream<S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin,
{
    type Item = AppendItem;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendItem>> {
        let this = self.get_mut();
        if this.failed {
            return Poll::Ready(None);
        }
        while this.in_flight.len() < APPENDS_IN_FLIGHT && this.connection.has_room(cx) {
            let Some(input) = &mut this.input else { break };
            if this.pace.as_mut().is_some_and(|pace| pace.waits(cx)) {
                break;
            }
            match input.poll_next_unpin(cx) {
                Poll::Pending => {
                    this.pace.iter_mut().for_each(|pace| pace.commits.drained());
                    break;
                }
                Poll::Ready(None) => this.input = None,
                Poll::Ready(Some(mut request)) => {
                    let now = Instant::now();
                    let entries_sent = (!request.entries.is_empty()).then_some(now);
                    if let Some(pace) = &mut this.pace {
                        pace.commits.prepare(&mut request);
                        if entries_sent.is_some() {
                            let bytes = request.entries.iter().map(|entry| entry.encoded.len()).sum();
                            pace.spare.sent(bytes, now);
                        }
                    }
                    let prev = request.prev_log_id;
                    let body = Body::Append(wire::append_to(request, this.stream, false));
                    let Some(answer) = this.connection.request(this.shared.group, body) else {
                        return this.fail("link closed");
                    };
                    if this.in_flight.is_empty() {
                        this.idle.as_mut().reset(now + STREAM_IDLE_TIMEOUT);
                    }
                    this.in_flight.push_back(PendingAppend { answer, prev, entries_sent });
                }
            }
        }
        let Some(oldest) = this.in_flight.front_mut() else {
            if this.input.is_none() {
                return Poll::Ready(None);
            }
            // No request is in flight that could fail, so the link itself must be checked.
            return if this.connection.is_closed() { this.fail("link closed") } else { Poll::Pending };
        };
        // openraft never purges an entry that a stream may still read. Once the stream is closed, openraft sends this
        // follower a snapshot.
        if this.shared.needs_snapshot(oldest.prev) {
            return this.fail("the follower lags beyond the log size limit");
        }
        if let Poll::Ready(body) = Pin::new(&mut oldest.answer).poll(cx) {
            let answer = append_response(body, oldest.prev);
            let had_entries = oldest.entries_sent.is_some();
            this.in_flight.pop_front();
            let now = Instant::now();
            if had_entries && let Some(pace) = &mut this.pace {
                pace.spare.responded(this.in_flight.iter().find_map(|next| next.entries_sent), now);
            }
            // A response shows that the peer is alive, so the timeout restarts.
            this.idle.as_mut().reset(now + STREAM_IDLE_TIMEOUT);
            this.failed = !matches!(answer, Ok(Ok(_)));
            return Poll::Ready(Some(answer));
        }
        if this.idle.as_mut().poll(cx).is_ready() {
            return this.fail("append timed out");
        }
        Poll::Pending
    }
}

impl<S> Drop for AppendStream<S> {
    fn drop(&mut self) {
        // The stream was opened on this link and has no further requests.
        self.connection.tell(self.shared.group, Body::End(self.stream));
    }
}
