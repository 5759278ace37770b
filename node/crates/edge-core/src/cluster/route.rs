//! Routes to the resources of other SCLs, from the cluster.

use banyan_client::Client;
use banyan_http::Hop;
use banyan_model::{Refusal, StatusCode, route::MATCHED_BY_WAY_OF};
use banyan_proto::v1::Routed;
use std::time::Duration;
use tokio::time::Instant;

/// Returns the next hop for `uri`: an absolute URI without a query, or a path that begins with the id of an SCL.
/// With it come the URIs at the other points of contact. `Ok(None)` if it belongs to no registered SCL.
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
            Err(Refusal::new(StatusCode::ServiceUnavailable, "no point of contact of the SCL is online"))
        }
        Ok(None) => Ok(None),
        Err(failure) => {
            let answer = failure.response();
            Err(Refusal::new(answer.status, answer.info))
        }
    }
}

/// Returns false if it is certain that no registered SCL has the address of `uri`. A gateway leaves such requests to its
/// NSCL, which is no claim.
pub(crate) async fn is_claimed(client: &Client, uri: &str, limit: Duration) -> bool {
    match client.route(uri, Instant::now() + limit).await {
        Ok(route) => route.is_some_and(|route| route.matched > MATCHED_BY_WAY_OF),
        Err(_) => true,
    }
}
