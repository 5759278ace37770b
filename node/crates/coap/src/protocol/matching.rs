//! Decides whether a response with the token of a pending request belongs to that request (RFC 7252 5.3.2).
//!
//! The token alone is not enough: all blocks of an upload share one, and so do the requests and notifications of an
//! observation.

use super::{Block, Kind, Message, option};
use bytes::Bytes;

/// The origin of a request's token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenOrigin {
    /// The token is random and new, so a response verifies the address to which the request was sent.
    Fresh,
    /// The peer may already know the token.
    Reused,
}

impl TokenOrigin {
    /// Gives a request without a token a random one.
    pub(super) fn assign(request: &mut Message) -> TokenOrigin {
        if !request.token.is_empty() {
            return TokenOrigin::Reused;
        }
        request.token = Bytes::copy_from_slice(&rand::random::<[u8; 8]>());
        TokenOrigin::Fresh
    }
}

/// The properties of a pending request that identify its response.
pub(super) struct PendingRequest {
    id: u16,
    origin: TokenOrigin,
    block: Option<Block>,
    observe: Option<u32>,
}

/// The relation of a response to the pending request with its token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    Response,
    /// A duplicate of the response to an earlier request.
    Duplicate,
    /// A notification that the peer sent before it received the request.
    Notification,
    /// The separate response to an Observe request, or a notification: the two look the same.
    ResponseOrNotification,
}

impl PendingRequest {
    pub(super) fn new(request: &Message, origin: TokenOrigin) -> PendingRequest {
        PendingRequest {
            id: request.id,
            origin,
            block: Block::of(request, option::BLOCK1),
            observe: request.number(option::OBSERVE),
        }
    }

    pub(super) fn relation(&self, response: &Message) -> Relation {
        if matches!(response.kind, Kind::Acknowledgement | Kind::Reset) {
            let is_current = response.id == self.id || self.origin == TokenOrigin::Fresh;
            return if is_current { Relation::Response } else { Relation::Duplicate };
        }
        if let Some(observe) = self.observe.filter(|_| response.value(option::OBSERVE).is_some()) {
            let registers = observe == 0 && self.block.is_none_or(|block| !block.has_more);
            return if registers { Relation::ResponseOrNotification } else { Relation::Notification };
        }
        // A peer that wants smaller blocks echoes either the offset or the block number.
        let is_earlier = self.block.zip(Block::of(response, option::BLOCK1)).is_some_and(|(sent, echoed)| {
            echoed.offset < sent.offset && echoed.offset / echoed.size != sent.offset / sent.size
        });
        if is_earlier && response.code.is_success() { Relation::Duplicate } else { Relation::Response }
    }
}
