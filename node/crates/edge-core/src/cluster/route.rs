//! Looks up routes to the resources of other SCLs in the cluster.

use banyan_client::Client;
use banyan_http::Hop;
use banyan_model::{Refusal, StatusCode, route::MATCHED_BY_WAY_OF};
use banyan_proto::v1::Routed;
use std::time::Duration;
use tokio::time::Instant;

/// Returns the next hop for `uri`, and the URIs at the other points of contact. `uri` is an absolute URI without a
/// query, or a path that starts with an SCL's id. Returns `Ok(None)` if it belongs to no registered SCL.
pub(crate) async fn hop(
    client: &Client,
    uri: &str,
    limit: Duration,
) -> Result<Option<(Hop, Vec<String>)>, Refusal> {
    match client.route(uri, Instant::now() + limit).await {
        Ok(Some(Routed { uri: Some(uri), host, channel, other_uris, .. })) => {
            Ok(Some((Hop { uri, host: Some(host), channel: channel.map(Into::into) }, other_uris)))
        }
        Ok(Some(_)) => {
            Err(Refusal::new(StatusCode::ServiceUnavailable, "none of the SCL's points of contact is online"))
        }
        Ok(None) => Ok(None),
        Err(failure) => {
            let response = failure.response();
            Err(Refusal::new(response.status, response.info))
        }
    }
}

/// Returns false only if no registered SCL has the address of `uri`. A gateway's default route to its NSCL does not
/// count as a match.
pub(crate) async fn is_claimed(client: &Client, uri: &str, limit: Duration) -> bool {
    match client.route(uri, Instant::now() + limit).await {
        Ok(route) => route.is_some_and(|route| route.matched > MATCHED_BY_WAY_OF),
        Err(_) => true,
    }
}
