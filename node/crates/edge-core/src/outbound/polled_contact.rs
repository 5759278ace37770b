//! Notifications to a container or a channel of an SCL that polls, and therefore accepts no connection.

use super::Sender;
use crate::cluster::{channel_requests, route};
use banyan_http::{self as binding, Hop};
use banyan_model::{Method, Refusal, Uri, channel, internal::is_container_contact, route::is_at_or_below};
use bytes::Bytes;
use http::{Request, StatusCode, header};
use lru::LruCache;
use parking_lot::Mutex;
use std::{
    num::NonZeroUsize,
    time::{Duration, Instant},
};

const DIRECT_FOR: Duration = Duration::from_secs(10);
const AUTHORITIES_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("not zero");

/// Authorities of no registered SCL, with the time of the lookup, which queries every shard.
pub(super) struct DirectAuthorities(Mutex<LruCache<String, Instant>>);

impl Default for DirectAuthorities {
    fn default() -> DirectAuthorities {
        DirectAuthorities(Mutex::new(LruCache::sparse(AUTHORITIES_MAX)))
    }
}

/// Returns true if a contact has the form of a container's or a channel's.
pub(super) fn may_be_polled(contact: &str) -> bool {
    is_container_contact(contact) || contact.contains("/notificationChannels/")
}

impl Sender {
    /// Sends a notification through the communicationChannel of the SCL that has its contact. Returns `None` if no
    /// polling SCL has the contact.
    pub(super) async fn notify_through_channel(
        &self,
        request: &Request<Bytes>,
        limit: Duration,
    ) -> Result<Option<StatusCode>, Refusal> {
        let contact = request.uri().to_string();
        let from =
            request.headers().get(header::FROM).and_then(|from| from.to_str().ok()).unwrap_or_default();
        let is_local = is_at_or_below(from, &self.from);
        let contact = banyan_http::own_channel(&contact, from).filter(|_| !is_local).unwrap_or(contact);
        let (Some(cluster), Some(Uri { authority, .. })) = (&self.cluster, Uri::parse(&contact)) else {
            return Ok(None);
        };
        if self.direct.0.lock().get(authority).is_some_and(|at| at.elapsed() < DIRECT_FOR) {
            return Ok(None);
        }
        let (contact, query) = contact.split_once('?').unwrap_or((&contact, ""));
        let Some((hop, _)) = route::hop(cluster, contact, limit).await? else {
            self.direct.0.lock().put(authority.to_owned(), Instant::now());
            return Ok(None);
        };
        let Hop { uri, channel: Some(channel), .. } = hop else { return Ok(None) };
        let id = channel_requests::correlation_id();
        let message = binding::request_notify(binding::OutgoingChannelRequest {
            method: Method::Notify,
            target: &uri,
            query,
            requesting_entity: from,
            headers: request.headers(),
            bytes: request.body().clone(),
            contact: &format!("{}{}", self.from, channel.child(channel::ANSWER)),
            correlation_id: &id,
        })?;
        let response = channel_requests::through(cluster, &channel, &message, &id, limit).await?;
        Ok(Some(binding::channel_response(&response).status()))
    }
}
