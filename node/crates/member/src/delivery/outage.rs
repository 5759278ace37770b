//! Messages between a gateway and its NSCL outlast an outage of any length. The registration limits their lifetime instead
//! of [`Config::give_up_after`](super::Config) (decision 110).

use super::source::{Source, SourceError};
use banyan_http::own_channel;
use banyan_model::{announce, entity::normal, route};

/// Returns true if this node is a gateway's, and the contact or its owner belongs to the NSCL.
pub(super) async fn is_for_nscl<S: Source>(
    source: &S,
    contact: &str,
    owner: Option<&str>,
) -> Result<bool, SourceError> {
    let Some(id) = source.nscl_id() else { return Ok(false) };
    // Until the gateway has created the scl of its NSCL, any contact may belong to it.
    let Some(link) = source.link(&announce::scl_path(id)).await? else { return Ok(true) };
    let mut addresses = owner.into_iter().chain([contact]);
    Ok(addresses.any(|address| route::is_at_or_below(&normal(address), &normal(&link))))
}

/// Returns true if a message crosses mId in either direction. `owner` is the entity that named the contact.
pub(super) async fn crosses_mid<S: Source>(
    source: &S,
    contact: &str,
    owner: Option<&str>,
) -> Result<bool, SourceError> {
    if is_for_nscl(source, contact, owner).await? {
        return Ok(true);
    }
    let channel = owner.and_then(|owner| own_channel(contact, owner));
    source.is_at_registered_scl(channel.as_deref().unwrap_or(contact)).await
}
