//! Requests through a communicationChannel (docs/standard/resources.md 2.6), for an SCL that polls because it cannot
//! accept connections.
//!
//! The edge that holds the request converts it to a requestNotify. The leader of the channel's subtree appends the
//! requestNotify to the channel's queue, through the log, and waits for the responseNotify that the owner posts to
//! `<channel>/answer` with the same correlationID. The pending request exists only in the leader's memory. When the
//! leader changes, the edge retries with the same id, so the request is not queued twice.
//!
//! Invariants: only the channel's owner can respond; responses to requests that are no longer pending are rejected;
//! these requests count against the same limit as other requests.

use super::{Kind, OpenRequest, RequestRouter, pending, response_of};
use crate::subtree::{ShardHandle, Write};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode,
    admit::Target, channel, placement::ShardId,
};
use banyan_proto::{
    convert,
    v1::{self, answer::What},
};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time reserved for reporting that the owner did not respond.
const MARGIN: Duration = Duration::from_millis(40);

impl RequestRouter {
    pub(super) fn through(
        &self,
        through: v1::Through,
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let v1::Through { channel, message, correlation_id } = through;
        let Some(channel) = channel.map(Path::from) else {
            return answer(What::Refused("the request has no channel".to_owned()));
        };
        let message = match message.map(TryInto::try_into) {
            Some(Ok(message)) => message,
            Some(Err(error)) => {
                let error: convert::ConversionError = error;
                return answer(What::Refused(error.to_string()));
            }
            None => return answer(What::Refused("the request has no message".to_owned())),
        };
        let (responsible, shard) = match self.replica_of(&channel.subtree(), claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        let Some(ticket) = self.register(channel.slot(), deadline, Kind::Write, answer) else { return };
        // Start waiting before the owner can respond.
        let mut waiting = shard.wait_for_answer(&channel, correlation_id);
        let entity = Entity(shard.scl().base.clone());
        let request = RequestPrimitive {
            body: Body::Message(message),
            ..RequestPrimitive::new(Method::Notify, channel.child(channel::CONTACT), entity)
        };
        let (sender, receiver) = oneshot::channel();
        let subtree = channel.subtree();
        let queued = Box::new(move |outcome| {
            // The caller may have gone.
            let _ = sender.send(outcome);
        });
        shard.write(Write { subtree, request, id, verified: None, deadline, answer: queued });
        crate::task::spawn(async move {
            let what = match receiver.await {
                Ok(Ok(bytes)) => match convert::response_from_bytes(bytes) {
                    Ok(response) if response.status == StatusCode::Ok => {
                        let answered = tokio::time::timeout_at((deadline - MARGIN).into(), waiting.answer());
                        match answered.await {
                            Ok(Some(answer)) => response_of(&ResponsePrimitive {
                                body: Body::Message(answer),
                                ..ResponsePrimitive::status(StatusCode::Ok)
                            }),
                            // This node lost leadership; the next leader waits for the response.
                            Ok(None) => responsible.not_leader(None),
                            Err(_) => response_of(&not_answered().into()),
                        }
                    }
                    Ok(refused) => response_of(&unreachable(refused)),
                    Err(_) => What::OutcomeUnknown("failed to decode the shard's response".to_owned()),
                },
                Ok(Err(error)) => responsible.encode(Err(error)),
                Err(_) => What::OutcomeUnknown("the request was dropped without a response".to_owned()),
            };
            ticket.answer(what);
        });
    }

    /// Accepts the channel owner's response to a request that it polled.
    pub(super) fn accept_channel_response(&self, open: OpenRequest) {
        let OpenRequest { request, shard, responsible, deadline, ticket, .. } = open;
        crate::task::spawn(async move {
            ticket.answer(match shard.admit(&request, deadline).await {
                Ok(Ok((admission, _))) => match admission.target {
                    Target::Answer { channel } => {
                        response_of(&deliver_channel_response(&shard, &channel, request))
                    }
                    _ => response_of(&Refusal::not_found().into()),
                },
                Ok(Err(refusal)) => response_of(&refusal.into()),
                Err(error) => responsible.encode(Err(error)),
            });
        });
    }
}

fn deliver_channel_response(
    shard: &ShardHandle,
    channel: &Path,
    request: RequestPrimitive,
) -> ResponsePrimitive {
    let response = match request.body {
        Body::Message(message) if message.name == "ResponseNotify" => message,
        Body::Malformed(refusal) => return refusal.into(),
        _ => return Refusal::new(StatusCode::BadRequest, "the body must be a responseNotify").into(),
    };
    let Some(correlation) = request.correlation else {
        return Refusal::attribute(
            "X-etsi-correlationID",
            "missing; it must identify the request that this response belongs to",
        )
        .into();
    };
    if shard.answer(channel, &correlation.id, response) {
        ResponsePrimitive::status(StatusCode::Ok)
    } else {
        Refusal::new(StatusCode::NotFound, "no pending request has this correlationID").into()
    }
}

fn not_answered() -> Refusal {
    Refusal::new(StatusCode::GatewayTimeout, "timed out waiting for the SCL to poll its channel and respond")
}

/// Translates a rejection by the queue for an issuer that is unaware of channels.
fn unreachable(refused: ResponsePrimitive) -> ResponsePrimitive {
    match refused.status {
        StatusCode::NotFound => {
            Refusal::new(StatusCode::ServiceUnavailable, "the SCL's channel no longer exists").into()
        }
        _ => refused,
    }
}
