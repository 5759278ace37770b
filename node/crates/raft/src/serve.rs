//! Requests from other nodes for one group.
//!
//! Nothing here blocks the link: an append goes into the bounded channel of its stream, any other request gets a task.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use banyan_proto::v1;
use banyan_proto::v1::raft_message::Body;
use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::group::Raft;
use crate::hibernation::{Hibernation, WakeReason};
use crate::link::Connection;
use crate::network::APPENDS_IN_FLIGHT;
use crate::shared::ReplicaContext;
use crate::snapshot::Inbound;
use crate::types::Types;
use crate::{task, wire};

/// The server of one group.
pub(crate) struct Server {
    raft: Raft,
    shared: Arc<ReplicaContext>,
    hibernation: Arc<Hibernation>,
    streams: Arc<Streams>,
    inbound: Arc<tokio::sync::Mutex<Inbound>>,
}

/// The open append streams, by link and stream number.
type Streams = Mutex<BTreeMap<(u64, u64), mpsc::Sender<Append>>>;
type Append = (u64, AppendEntriesRequest<Types>);

impl Server {
    pub(crate) fn new(raft: Raft, shared: Arc<ReplicaContext>, hibernation: Arc<Hibernation>) -> Server {
        Server { raft, shared, hibernation, streams: Arc::default(), inbound: Arc::default() }
    }

    pub(crate) fn request(&self, connection: &Arc<Connection>, correlation: u64, body: Body) {
        match body {
            Body::Append(append) => self.append(connection, correlation, append),
            Body::End(stream) => {
                self.streams.lock().remove(&(connection.id, stream));
            }
            Body::Sleep(sleep) => {
                let leader = connection.peer;
                let hibernation = self.hibernation.clone();
                // Read the wake count now, because a later wake request may be handled before the spawned task runs.
                let wakes = hibernation.wakes();
                self.answer(connection, correlation, async move {
                    hibernation.applied(sleep.last).await;
                    hibernation.asked(leader, sleep, wakes).map_err(text)?;
                    Ok(Body::Rest(v1::Rest::Sleeps.into()))
                });
            }
            Body::Rest(rest) => {
                if rest == i32::from(v1::Rest::Wake) {
                    self.hibernation.wake(WakeReason::Told);
                }
            }
            Body::Vote(vote) => {
                self.hibernation.wake(WakeReason::Used);
                if self.shared.is_silent() && !vote.transfer {
                    self.refuse(
                        connection,
                        correlation,
                        "the replica has just started or woken, and an earlier lease may still be valid",
                    );
                    return;
                }
                let last = self.raft.metrics().borrow_watched().last_log_index;
                if self.shared.votes_from > 0 && last < Some(self.shared.votes_from) {
                    self.refuse(
                        connection,
                        correlation,
                        "the replica was re-created, and its log has not reached the last membership change",
                    );
                    return;
                }
                let raft = self.raft.clone();
                self.answer(connection, correlation, async move {
                    let pre_vote = vote.pre_vote;
                    let own = raft.metrics().borrow_watched().vote;
                    let request = wire::vote_request_from(vote, own).map_err(text)?;
                    let reply =
                        if pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
                    Ok(Body::VoteReply(wire::vote_reply_to(reply.map_err(text)?)))
                });
            }
            Body::Transfer(transfer) => {
                self.hibernation.wake(WakeReason::Told);
                let raft = self.raft.clone();
                self.answer(connection, correlation, async move {
                    let request = wire::transfer_from(transfer).map_err(text)?;
                    let reply = raft.handle_transfer_leader(request).await.map_err(text)?;
                    Ok(Body::TransferReply(wire::transfer_reply_to(reply)))
                });
            }
            Body::Snapshot(chunk) => {
                self.hibernation.wake(WakeReason::Told);
                let raft = self.raft.clone();
                let shared = self.shared.clone();
                let inbound = self.inbound.clone();
                self.answer(connection, correlation, async move {
                    let mut inbound = inbound.lock().await;
                    Ok(Body::SnapshotReply(inbound.chunk(&shared, &raft, chunk).await))
                });
            }
            Body::AppendReply(_)
            | Body::VoteReply(_)
            | Body::SnapshotReply(_)
            | Body::TransferReply(_)
            | Body::Refused(_) => self.refuse(connection, correlation, "expected a request, got a response"),
            Body::Sleeping(_) => self.refuse(connection, correlation, "the query is for a node, not a group"),
        }
    }

    /// Closes the streams of a closed link.
    pub(crate) fn link_closed(&self, connection: u64) {
        self.streams.lock().retain(|(link, _), _| *link != connection);
    }

    fn append(&self, connection: &Arc<Connection>, correlation: u64, append: v1::AppendRequest) {
        self.shared.record_leader_contact(Duration::ZERO);
        let unary = append.unary;
        let stream = append.stream;
        let request = match wire::append_from(append) {
            Ok(request) => request,
            Err(error @ wire::InvalidMessage::UnknownPayload(_)) => {
                // Skipping the entry would make this replica differ from the others; only a newer release can continue.
                self.shared.stop(error.to_string());
                self.refuse(connection, correlation, &error.to_string());
                let raft = self.raft.clone();
                task::spawn(async move { raft.shutdown().await });
                return;
            }
            Err(error) => return self.refuse(connection, correlation, &error.to_string()),
        };
        if !request.entries.is_empty() || !self.is_of_this_term(&request) || self.hibernation.is_starting() {
            self.hibernation.wake(WakeReason::Told);
        }
        if unary {
            let raft = self.raft.clone();
            self.answer(connection, correlation, async move {
                let reply = raft.append_entries(request).await.map_err(text)?;
                Ok(Body::AppendReply(wire::append_reply_to(reply)))
            });
            return;
        }
        let sender = {
            let mut streams = self.streams.lock();
            streams.entry((connection.id, stream)).or_insert_with(|| self.open(connection, stream)).clone()
        };
        if sender.try_send((correlation, request)).is_err() {
            self.refuse(connection, correlation, "append stream is closed or over its limit");
        }
    }

    fn is_of_this_term(&self, request: &AppendEntriesRequest<Types>) -> bool {
        self.raft.metrics().borrow_watched().current_term == request.vote.leader_id.term
    }

    /// Starts a task that passes one append stream to openraft and sends the responses back in order.
    fn open(&self, connection: &Arc<Connection>, stream: u64) -> mpsc::Sender<Append> {
        let (sender, receiver) = mpsc::channel::<Append>(2 * APPENDS_IN_FLIGHT);
        let raft = self.raft.clone();
        let connection = connection.clone();
        let group = self.shared.group;
        let streams = Arc::downgrade(&self.streams);
        task::spawn(async move {
            let correlations = Arc::new(Mutex::new(VecDeque::with_capacity(APPENDS_IN_FLIGHT)));
            let queue = correlations.clone();
            let input = stream::unfold(receiver, move |mut receiver| {
                let queue = queue.clone();
                async move {
                    let (correlation, request) = receiver.recv().await?;
                    queue.lock().push_back(correlation);
                    Some((request, receiver))
                }
            });
            let mut responses = std::pin::pin!(raft.stream_append(input));
            while let Some(answer) = responses.next().await {
                let correlation = correlations.lock().pop_front();
                let Some(correlation) = correlation else { break };
                let body = match answer {
                    Ok(result) => Body::AppendReply(wire::append_reply_to(result)),
                    Err(fatal) => Body::Refused(fatal.to_string()),
                };
                connection.reply(group, correlation, body);
            }
            // The stream ended because of a conflict or a higher vote; the sender starts a new one.
            if let Some(streams) = streams.upgrade() {
                streams.lock().remove(&(connection.id, stream));
            }
        });
        sender
    }

    fn answer(
        &self,
        connection: &Arc<Connection>,
        correlation: u64,
        work: impl Future<Output = Result<Body, String>> + Send + 'static,
    ) {
        let connection = connection.clone();
        let group = self.shared.group;
        task::spawn(async move {
            connection.reply(group, correlation, work.await.unwrap_or_else(Body::Refused));
        });
    }

    fn refuse(&self, connection: &Connection, correlation: u64, why: &str) {
        connection.reply(self.shared.group, correlation, Body::Refused(why.to_owned()));
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
