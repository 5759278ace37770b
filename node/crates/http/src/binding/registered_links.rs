//! An SCL without `authorities` takes every authority for its own. Where a request names an authority other than its Host,
//! the `link` of a registered SCL has precedence (decision 111).

use super::Binding;
use crate::{
    Handler,
    identity::Identity,
    request::{
        claims::{Claims, Field},
        target::{self, Destination, Target},
    },
};
use banyan_model::{
    Entity, Uri,
    internal::{is_ambiguous, normalized_entity},
    primitive::ReferencePoint,
};
use banyan_program::rarely::rarely;

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Sends a request to the registered SCL that its `targetID` names.
    pub(super) async fn with_registered_target(
        &self,
        target: Target,
        query: &str,
        claims: &Claims<'_>,
    ) -> Target {
        match target::target_id(query) {
            Ok(Some(uri)) if self.is_registered(&uri, claims).await => {
                Target { destination: Destination::Remote(uri), ..target }
            }
            _ => target,
        }
    }

    /// Keeps the address in `From` if it belongs to a registered SCL. Only open mode takes an identity from that header.
    pub(super) async fn with_registered_entity(&self, entity: Entity, claims: &Claims<'_>) -> Entity {
        let is_open = !self.identity.is_proved() && self.identity.reference_point() != ReferencePoint::Mid;
        match claims.from {
            Field::Text(from)
                if is_open
                    && self.is_registered(from, claims).await
                    && self.config.scl.entity(from) == entity =>
            {
                normalized_entity(&self.config.scl, from)
            }
            _ => entity,
        }
    }

    async fn is_registered(&self, uri: &str, claims: &Claims<'_>) -> bool {
        let Some(Uri { authority, .. }) = Uri::parse(uri) else { return false };
        is_ambiguous(&self.config.scl, uri)
            && !matches!(claims.host, Field::Text(host) if host.eq_ignore_ascii_case(authority))
            && !rarely(|| self.is_unclaimed(authority, uri)).await
    }
}
