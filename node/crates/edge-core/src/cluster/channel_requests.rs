//! Requests through a communicationChannel: the cluster passes them to the SCL that polls it, and returns the response.

use banyan_client::Client;
use banyan_model::{Body, Path, Refusal, StatusCode, value::Struct};
use std::time::Duration;
use tokio::time::Instant;

/// Sends a requestNotify and waits for the responseNotify.
pub(crate) async fn through(
    client: &Client,
    channel: &Path,
    message: &Struct,
    correlation_id: &str,
    limit: Duration,
) -> Result<Struct, Refusal> {
    let response = client.through(channel, message, correlation_id, Instant::now() + limit).await;
    let response = response.unwrap_or_else(|failure| failure.response());
    match response.body {
        Body::Message(message) if response.status == StatusCode::Ok => Ok(message),
        _ => Err(Refusal::new(response.status, response.info)),
    }
}

/// Returns a new, unique correlationID.
pub(crate) fn correlation_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}
