//! Open mode, for `dev` and closed test networks: the identity that a client claims is accepted without authentication.

use super::{
    Authorization, Claims, Identification, Identity, authorization, claimed_entity, decode_user, missing,
};
use banyan_model::{Refusal, Scl};
use banyan_net::Peer;

/// Accepts the entity in `From` (V2), else the user part of HTTP Basic (V1).
#[derive(Clone, Debug)]
pub struct OpenMode {
    /// Names of this SCL. The entity of its own sclBase has all permissions.
    pub scl: Scl,
}

impl Identity for OpenMode {
    fn requester(&self, _peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        if let Some(from) = claimed_entity(claims)? {
            return Ok(Identification::Known(self.scl.entity(from)));
        }
        match authorization(claims)? {
            Some(Authorization::Basic { user, .. }) if !user.is_empty() => {
                Ok(Identification::Known(self.scl.entity(&decode_user(&user)?)))
            }
            _ => Err(missing("requestingEntity: missing; send a From header or an HTTP Basic user name")),
        }
    }
}
