//! The retry loop of one request: sends it to the presumed leader, learns from the response, and retries until the
//! deadline.

use crate::{
    RequestError,
    client::ClientState,
    link::{OutboundRequest, ResponseFuture},
    map::Map,
    target::RequestTarget,
    timeouts::{LEADER_CHECK, LEADERLESS_MAX, RETRY_AFTER, give_up},
};
use banyan_model::placement::{NodeId, ShardId};
use banyan_proto::v1::{self, answer};
use futures_util::FutureExt;
use std::{
    future::poll_fn,
    ops::ControlFlow,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::Instant;

/// Time after which an unresponsive node may be frozen or partitioned, so that another replica is queried for the
/// leader.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before the next attempt while there is no leader.
const RETRY_DELAY: Duration = Duration::from_millis(30);
/// Number of redirects that are followed without a delay. Two nodes that redirect to each other must not cause a tight
/// loop.
const REDIRECTIONS: u32 = 3;
/// Maximum time for which a request to a busy node is retried.
const BUSY_MAX: Duration = Duration::from_secs(1);
/// Retry-After value for a shard whose leader is overloaded. It exceeds the time for which [`Client`](crate::Client)
/// retries at a busy node, so the client returns that rejection immediately.
pub const OVERLOADED_RETRY_AFTER: Duration = Duration::from_secs(2);
/// Sends a request, and retries until there is a response or the deadline is near.
pub(crate) async fn ask(
    shared: &ClientState,
    target: RequestTarget,
    question: OutboundRequest,
    patience: Duration,
) -> Result<answer::What, RequestError> {
    let mut now = Instant::now();
    let give_up = give_up(question.deadline);
    let mut state = RequestAttempts {
        shared,
        target,
        question,
        patience,
        started: now,
        next: now,
        unanswered: Vec::new(),
        avoided: None,
        turn: 0,
        redirections: 0,
        is_leader_silent: false,
        may_be_done: false,
        leaderless_since: None,
        busy: None,
    };
    loop {
        if now >= give_up {
            return Err(state.final_error("timed out waiting for a response"));
        }
        if state.is_outdated() {
            return Err(state.final_error("the shard was split"));
        }
        if state.unanswered.is_empty()
            && state.leaderless_since.is_some_and(|since| now - since > LEADERLESS_MAX)
        {
            return Err(state.final_error("no leader"));
        }
        if now >= state.next {
            state.send(now);
        }
        let next = state.next.min(give_up);
        tokio::select! {
            biased;
            (node, what) = poll_fn(|cx| state.poll_response(cx)) => {
                if let ControlFlow::Break(result) = state.learn(node, what) {
                    return result;
                }
            }
            () = tokio::time::sleep_until(next) => {}
        }
        now = Instant::now();
    }
}

struct RequestAttempts<'a> {
    shared: &'a ClientState,
    target: RequestTarget,
    question: OutboundRequest,
    patience: Duration,
    started: Instant,
    /// Time of the next attempt, unless a response arrives first.
    next: Instant,
    /// Nodes that have received the request and have not responded.
    unanswered: Vec<(NodeId, ResponseFuture)>,
    /// The node that failed the last attempt.
    avoided: Option<NodeId>,
    /// Position among the replicas for the next attempt.
    turn: usize,
    redirections: u32,
    /// True if another replica reported that the unresponsive node is still the leader.
    is_leader_silent: bool,
    /// True if a node may have executed the request without responding.
    may_be_done: bool,
    leaderless_since: Option<Instant>,
    /// When the node first reported that it is busy, and its latest Retry-After.
    busy: Option<(Instant, Duration)>,
}

impl RequestAttempts<'_> {
    /// Returns true if the request targets a whole shard whose slot range has changed since.
    fn is_outdated(&self) -> bool {
        let is_split = |map: &Map| self.target.shard(map).is_none();
        matches!(self.target, RequestTarget::Shard(_)) && self.shared.map().is_some_and(|map| is_split(&map))
    }

    /// Sends the request to the next node, if there is one.
    fn send(&mut self, now: Instant) {
        let attempt = self.choose().and_then(|(node, shard)| {
            self.question.shard = shard.0;
            let unanswered = self.shared.link(node)?.send(self.question.clone())?;
            Some((node, unanswered))
        });
        match attempt {
            Some(attempt) => {
                self.unanswered.push(attempt);
                self.next = now + self.patience;
            }
            None => {
                self.next = now + jitter(if self.is_leader_silent { 2 * LEADER_CHECK } else { RETRY_DELAY });
                if self.unanswered.is_empty() {
                    self.leaderless_since.get_or_insert(now);
                    self.avoided = None;
                }
            }
        }
    }

    /// Takes the response of any node; `None` means that the node's stream has closed.
    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<(NodeId, Option<answer::What>)> {
        for index in 0..self.unanswered.len() {
            if let Poll::Ready(what) = self.unanswered[index].1.poll_unpin(cx) {
                return Poll::Ready((self.unanswered.swap_remove(index).0, what));
            }
        }
        Poll::Pending
    }

    fn awaits(&self, node: NodeId) -> bool {
        self.unanswered.iter().any(|(pending, _)| *pending == node)
    }

    /// Returns the known leader, or else the replicas round-robin. Skips nodes whose response is still pending.
    fn choose(&mut self) -> Option<(NodeId, ShardId)> {
        let map = self.shared.map()?;
        let shard = self.target.shard(&map)?;
        let may_ask = |node: &NodeId| !self.awaits(*node) && self.shared.is_up(*node);
        let leader =
            self.shared.leader(shard.id).filter(|leader| Some(*leader) != self.avoided && may_ask(leader));
        if let Some(leader) = leader {
            return Some((leader, shard.id));
        }
        if self.is_leader_silent && !self.shared.may_check_leader(shard.id) {
            return None;
        }
        let replicas = &shard.replicas;
        let in_turn = (0..replicas.len()).map(|i| replicas[(self.turn + i) % replicas.len()]);
        let up: Vec<NodeId> = in_turn.filter(may_ask).collect();
        let node = up.iter().find(|node| Some(**node) != self.avoided).or(up.first()).copied()?;
        self.turn += 1;
        Some((node, shard.id))
    }

    /// Decides how to continue after a response or a broken stream.
    fn learn(
        &mut self,
        node: NodeId,
        what: Option<answer::What>,
    ) -> ControlFlow<Result<answer::What, RequestError>> {
        let now = Instant::now();
        self.is_leader_silent = false;
        let shard = ShardId(self.question.shard);
        match what {
            Some(
                answer @ (answer::What::Response(_)
                | answer::What::Members(_)
                | answer::What::Discovered(_)
                | answer::What::Policies(_)
                | answer::What::Polled(_)
                | answer::What::Routed(_)
                | answer::What::Explained(_)
                | answer::What::Device(_)
                | answer::What::Links(_)
                | answer::What::Fleet(_)
                | answer::What::NameTimes(_)
                | answer::What::DiscoveryPage(_)
                | answer::What::ShardAnswers(_)
                | answer::What::CheckProgress(_)
                | answer::What::Keys(_)),
            ) => {
                self.shared.set_leader(shard, node);
                return ControlFlow::Break(Ok(answer));
            }
            Some(answer::What::Refused(why)) => {
                // If an earlier attempt may have been executed, report an unknown outcome instead of this rejection.
                let end = match self.final_error("refused") {
                    unknown @ RequestError::OutcomeUnknown { .. } => unknown,
                    _ => RequestError::Refused(why),
                };
                return ControlFlow::Break(Err(end));
            }
            Some(answer::What::NotLeader(hint)) => self.redirected(now, node, shard, &hint),
            Some(answer::What::Busy(v1::Busy { retry_after_ms, .. })) => {
                let retry_after = Duration::from_millis(u64::from(retry_after_ms.max(1)));
                let (since, _) = self.busy.unwrap_or((now, retry_after));
                self.busy = Some((since, retry_after));
                if self.unanswered.is_empty() && now + retry_after > since + BUSY_MAX {
                    return ControlFlow::Break(Err(self.final_error("busy")));
                }
                self.next = now + retry_after + jitter(retry_after);
            }
            Some(answer::What::OutcomeUnknown(why)) => {
                tracing::debug!(%node, shard = shard.0, why, "outcome unknown, retrying the request");
                self.outcome_unknown(now, node, shard);
            }
            None => self.outcome_unknown(now, node, shard),
        }
        ControlFlow::Continue(())
    }

    /// Handles the response of a node that is not the leader and did not execute the request.
    fn redirected(&mut self, now: Instant, node: NodeId, shard: ShardId, hint: &v1::NotLeader) {
        let leader = (hint.leader != 0).then_some(NodeId(hint.leader));
        match leader {
            // As far as this replica knows, the node that we are waiting for is still the leader. That leader may be
            // slow, or frozen and about to lose its leadership.
            Some(leader) if self.awaits(leader) => {
                self.is_leader_silent = true;
                self.next = now + jitter(2 * LEADER_CHECK);
            }
            Some(leader) if leader != node && self.shared.is_up(leader) => {
                self.shared.set_leader(shard, leader);
                (self.avoided, self.leaderless_since) = (Some(node), None);
                self.redirections += 1;
                self.next = if self.redirections <= REDIRECTIONS { now } else { now + jitter(RETRY_DELAY) };
            }
            // The leader is unknown, unreachable, or elected but not ready.
            _ => {
                self.shared.remove_leader(shard, node);
                self.avoided = (leader != Some(node)).then_some(node);
                self.next =
                    now + if self.unanswered.is_empty() { jitter(RETRY_DELAY) } else { self.patience };
                if self.unanswered.is_empty() {
                    self.leaderless_since.get_or_insert(now);
                }
            }
        }
    }

    /// Handles a node that may have executed the request. Retries must use the same request id.
    fn outcome_unknown(&mut self, now: Instant, node: NodeId, shard: ShardId) {
        self.may_be_done = true;
        self.shared.remove_leader(shard, node);
        self.avoided = Some(node);
        self.next = now + jitter(RETRY_DELAY);
    }

    /// Returns the error for a request that got no response.
    fn final_error(&self, why: &'static str) -> RequestError {
        let is_mutating = self.question.ticket.is_some();
        if is_mutating && (self.may_be_done || !self.unanswered.is_empty()) {
            return RequestError::OutcomeUnknown { waited: self.started.elapsed() };
        }
        match (self.busy, crate::failover::read_only_reason(self.shared.history.read().mode)) {
            (Some((_, retry_after)), Some(why)) => RequestError::Unavailable { why, retry_after },
            (Some((_, retry_after)), None) => RequestError::Busy { retry_after },
            (None, _) => RequestError::Unavailable { why, retry_after: RETRY_AFTER },
        }
    }
}

/// Returns a random delay between 50% and 100% of `pause`, so that clients that failed together do not retry together.
fn jitter(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.5..1.0))
}
