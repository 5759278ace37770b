//! Long polls: the leader of the channel's subtree holds them until the channel has a message
//! (docs/decisions/0015-a-poll-is-held-by-the-leader-and-confirmed-by-the-edge.md).
//!
//! Polls do not count as requests: they have their own limit, wait as long as their edge specifies, and are repeated if
//! no message arrives. A delivered message stays in the channel until the edge confirms that the poller has received it
//! ([`RequestRouter::confirm_message`]).

use super::{Kind, RequestRouter, pending, response_of};
use crate::subtree::{PollResult, ShardError, ShardHandle};
use banyan_model::{
    Body, Operation, Path, RequestPrimitive, ResponsePrimitive, StatusCode, channel, placement::ShardId,
};
use banyan_proto::{
    convert,
    v1::{self, answer::What},
};
use std::{
    pin::pin,
    time::{Duration, Instant},
};

/// Longest time that one poll is held, so that an edge that has disappeared does not occupy capacity.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// Time in milliseconds after which a poller may retry if there was no capacity.
const RETRY_AFTER_MS: u32 = 1_000;

impl RequestRouter {
    pub(super) fn poll(&self, poll: v1::Poll, claimed: ShardId, answer: pending::Answer) {
        let request = match convert::request_from_bytes(poll.request) {
            Ok(request) => request,
            Err(error) => return answer(What::Refused(error.to_string())),
        };
        let Some(channel) = channel::polled_at(&request.target) else {
            return answer(What::Refused("the target is not a channel's long polling URI".to_owned()));
        };
        let (responsible, shard) = match self.replica_of(&channel.subtree(), claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let Some(permit) = self.take_share(&self.inner.polls, &request.requesting_entity) else {
            self.inner.refused.polls.inc();
            return answer(overloaded_response("too many polls at this node"));
        };
        let hold = Duration::from_millis(poll.hold_ms.into()).min(HOLD_MAX);
        let router = self.clone();
        crate::task::spawn(async move {
            let outcome = router.hold(&shard, &channel, &request, Instant::now() + hold).await;
            drop(permit);
            answer(outcome.unwrap_or_else(|error| responsible.encode(Err(error))));
        });
    }

    /// Waits for a message until `until`. Each iteration authorizes again, so that the poll returns if the channel is
    /// deleted, the permission is revoked or the leader changes.
    async fn hold(
        &self,
        shard: &ShardHandle,
        channel: &Path,
        request: &RequestPrimitive,
        until: Instant,
    ) -> Result<What, ShardError> {
        let config = &self.inner.config;
        let Some(waiting) = shard.wait_at(channel, config.polls_per_channel_max) else {
            return Ok(overloaded_response("too many polls at this channel"));
        };
        loop {
            let mut changed = pin!(waiting.changed());
            changed.as_mut().enable();
            if waiting.is_released() {
                return Err(ShardError::NotLeader { leader: None });
            }
            let now = Instant::now();
            let deadline = now + config.rights_timeout;
            let next_look = match shard.look(request, now + config.poll_redelivery, deadline).await? {
                PollResult::Answer(response) => return Ok(response_of(&response)),
                PollResult::Message(sequence, queued) => {
                    let body = Body::Message(queued.message);
                    let response = ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) };
                    let response = convert::response_to_bytes(&response);
                    return Ok(What::Polled(v1::Polled { response, sequence }));
                }
                PollResult::Nothing { again: next_look } => next_look,
            };
            let look = next_look.unwrap_or(until).min(until);
            tokio::select! {
                () = changed => {}
                () = tokio::time::sleep_until(look.into()) => if look >= until {
                    return Ok(response_of(&ResponsePrimitive::status(StatusCode::RequestTimeout)));
                },
            }
        }
    }

    /// Removes a message through the log, after the poller has confirmed it.
    pub(super) fn confirm_message(
        &self,
        taken: v1::Taken,
        claimed: ShardId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let Some(channel) = taken.channel.map(Path::from) else {
            return answer(What::Refused("the request has no channel".to_owned()));
        };
        let (responsible, shard) = match self.replica_of(&channel.subtree(), claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let sequence = taken.sequence;
        let Some(ticket) = self.register(channel.slot(), deadline, Kind::Write, answer) else { return };
        crate::task::spawn(async move {
            let outcome = shard.operate(Operation::Taken { channel: channel.clone(), sequence }).await;
            if outcome.is_ok() {
                shard.confirmed(&channel, sequence);
            }
            ticket.answer(responsible.encode(outcome.map(convert::response_into_bytes)));
        });
    }
}

/// Returns a response for the poller itself. `Busy` would make the edge's client retry immediately, but the poller
/// should back off.
fn overloaded_response(why: &str) -> What {
    response_of(&ResponsePrimitive {
        info: why.to_owned(),
        retry_after_ms: Some(RETRY_AFTER_MS),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}
