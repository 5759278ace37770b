//! Notifications that a gateway sends for a network application (decision 110).
//!
//! A gateway may not act as that application, so it sends them as itself and names the subscriber in a header. The header
//! grants nothing. It only keeps a subscriber from writing with the gateway's permissions, such as into the site's history.

use banyan_client::Client;
use banyan_model::{
    Method, Refusal, RequestPrimitive, Scl, StatusCode,
    internal::{entity_path, normalized_entity},
};
use http::HeaderName;
use std::time::Duration;
use tokio::time::Instant;

/// The header with the subscriber: its path at the NSCL, or else its URI.
pub const HEADER: HeaderName = HeaderName::from_static("x-banyan-subscriber");

/// Checks that the subscriber owns the contact, or could notify it directly.
///
/// # Errors
/// FORBIDDEN, whether or not the contact exists; SERVICE_UNAVAILABLE if the cluster does not respond.
pub async fn check(
    client: &Client,
    scl: &Scl,
    subscriber: &str,
    contact: &http::Uri,
    timeout: Duration,
) -> Result<(), Refusal> {
    let forbidden = || {
        Refusal::new(StatusCode::Forbidden, "contact: the subscriber may not write to it; grant it CREATE")
    };
    // `targetID` would override the path.
    let target = scl
        .local_path(contact.path())
        .filter(|_| !contact.query().is_some_and(|query| query.contains("targetID")));
    let target = target.ok_or_else(forbidden)?;
    let subscriber = normalized_entity(scl, subscriber);
    if entity_path(scl, &subscriber.0).is_some_and(|own| target.is_below_or_at(&own)) {
        return Ok(());
    }
    match client
        .explain(&RequestPrimitive::new(Method::Notify, target, subscriber), Instant::now() + timeout)
        .await
    {
        Ok(explanation) if explanation.refused.is_empty() => Ok(()),
        Ok(_) => Err(forbidden()),
        Err(error) => Err(Refusal::new(
            StatusCode::ServiceUnavailable,
            format!("failed to check the subscriber: {error}"),
        )),
    }
}
