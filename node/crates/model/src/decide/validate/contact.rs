//! The contact of a new subscription, if it is a channel of this SCL (docs/standard/procedures.md 8.1). The channel may
//! be in any subtree.

use crate::{
    Body, Method, Refusal, Representation, RequestPrimitive, ResourceType, Scl, announce::SubtreeLookup,
    channel,
};
use std::sync::Arc;

/// Rejects a subscription whose contact refers to a channel that does not exist, because its notifications could never
/// be polled. Other requests are accepted. `lookup` must return `None` only if the channel certainly does not exist.
/// The outer error comes from `lookup`.
///
/// # Errors
/// Returns any error from `lookup`.
pub fn contact<E>(
    scl: &Scl,
    request: &RequestPrimitive,
    lookup: impl FnOnce(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Result<(), Refusal>, E> {
    let subscription = match &request.body {
        Body::Representation(child)
            if request.method == Method::Create && child.resource_type == ResourceType::Subscription =>
        {
            child
        }
        _ => return Ok(Ok(())),
    };
    let path = subscription.text("contact").and_then(|contact| scl.local_path(contact));
    let Some(channel) = path.as_ref().and_then(channel::contacted_at) else { return Ok(Ok(())) };
    Ok(match lookup(SubtreeLookup::At(&channel))? {
        Some(_) => Ok(()),
        None => {
            let why = format_args!("channel {} does not exist; create it first", scl.address(&channel));
            Err(Refusal::attribute("contact", why))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Path, Value, fixture};
    use std::convert::Infallible;

    #[test]
    fn a_contact_that_is_a_channel_has_to_exist() {
        let scl = fixture::scl();
        let refused = |uri: &str| {
            let mut subscription = Representation::new(ResourceType::Subscription);
            subscription.set("contact", Value::Text(uri.to_owned()));
            let body = Body::Representation(subscription);
            let request = fixture::request(Method::Create, "applications/a/subscriptions", body);
            let there = Path::parse("applications/a/notificationChannels/there").unwrap();
            let lookup = |sought: SubtreeLookup<'_>| {
                let found = sought == SubtreeLookup::At(&there);
                let channel = Representation::new(ResourceType::NotificationChannel);
                Ok::<_, Infallible>(found.then(|| Arc::new(channel)))
            };
            let Ok(checked) = contact(&scl, &request, lookup);
            checked.err().map(|refusal| refusal.info)
        };
        let channel = |name: &str| format!("/m2m/applications/a/notificationChannels/{name}/contact");
        assert_eq!(refused(&channel("there")), None);
        let why =
            "contact: channel /m2m/applications/a/notificationChannels/none does not exist; create it first";
        assert_eq!(refused(&channel("none")).as_deref(), Some(why));
        assert_eq!(refused("http://b.example.org/notificationChannels/none/contact"), None);
        assert_eq!(refused("/m2m/applications/a"), None);
    }
}
