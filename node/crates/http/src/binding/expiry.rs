//! Terminates long polls, held requests and long listings when the request's credential becomes invalid.

use super::Binding;
use crate::{
    Handler,
    events::Requester,
    handler::{Exchange, ListingError},
    identity::{CredentialWatch, Identity, no_longer_valid},
    request::claims::Claims,
    response::ResponseContext,
};
use banyan_model::{Entity, Refusal, ResponsePrimitive};
use banyan_net::Peer;
use futures_util::{Stream, StreamExt};
use http::request::Parts;
use std::sync::Arc;

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Watches the credential in `claims`, which has identified `entity`.
    pub fn watch_credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialWatch {
        self.identity.watch(&self.identity.credential(peer, claims, entity))
    }

    /// Watches the credential of a request. The requester is identified again, so that the common short requests do not
    /// have to keep a copy of the identity.
    pub(super) async fn watch_request(&self, head: &Parts, peer: &Peer) -> Result<CredentialWatch, Refusal> {
        let claims = Claims::from(&head.headers);
        let entity = self.requesting_entity(peer, &claims).await?;
        Ok(self.watch_credential(peer, &claims, &entity))
    }

    /// Returns the client of a live stream, whose credential has identified `entity`.
    pub(super) fn stream_requester(&self, head: &Parts, peer: &Peer, entity: &Entity) -> Requester<I> {
        Requester {
            watch: self.watch_credential(peer, &Claims::from(&head.headers), entity),
            identity: Arc::clone(&self.identity),
            peer: peer.clone(),
            headers: head.headers.clone(),
            entity: entity.clone(),
        }
    }

    /// Waits for a slow response, unless the credential becomes invalid first. A polled message that is dropped here
    /// stays unconfirmed, so the next poll receives it.
    pub(super) async fn while_valid(
        &self,
        watch: CredentialWatch,
        context: &mut ResponseContext,
        response: impl Future<Output = Exchange>,
    ) -> Exchange {
        tokio::select! {
            exchange = response => if !watch.has_ended() {
                return exchange;
            },
            () = watch.ended() => {}
        }
        context.challenge = self.identity.challenge();
        ResponsePrimitive::from(no_longer_valid()).into()
    }
}

/// Fails a listing at the first part that is ready after the credential has become invalid.
pub(super) fn until_ended<T>(
    parts: impl Stream<Item = Result<T, ListingError>>,
    watch: CredentialWatch,
) -> impl Stream<Item = Result<T, ListingError>> {
    parts.map(move |part| if watch.has_ended() { Err(ListingError(no_longer_valid().info)) } else { part })
}
