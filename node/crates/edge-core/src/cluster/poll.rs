//! Long polls: the edge holds the connection, and the leader of the channel's subtree holds the poll
//! (docs/decisions/0015).
//!
//! The edge polls the leader in short rounds until the poll's deadline, so it detects a leader crash or change within
//! one round. A message is acknowledged once the connection has consumed the whole response; if the client disconnects
//! earlier, the message stays unacknowledged and the next poll gets it.
//!
//! A client that has half-closed its connection may be gone, or may still be reading, like `nc -N`. It gets any message
//! that arrives within [`HALF_CLOSE_TIMEOUT`]; then its poll times out, so that a dead client holds neither a permit nor a
//! message for long.
//!
//! Invariant: a poll counts toward the limit from its start until its message is acknowledged.

use crate::{
    config::{SharedConfig, millis},
    guard::Guard,
};
use banyan_client::Client;
use banyan_http::{
    handler::{Exchange, SentCallback},
    sending_ended,
};
use banyan_model::{Path, RequestPrimitive, ResponsePrimitive, StatusCode};
use banyan_net::{ConnectionSlot, FairPermit};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Duration of one round, for which the leader holds a poll.
const POLL_ROUND: Duration = Duration::from_secs(10);
/// Time that a response may take beyond [`POLL_ROUND`].
const SLACK: Duration = Duration::from_secs(2);
/// Delay before the next round when no leader was available.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Timeout for an acknowledgment; a failover takes less than two seconds.
const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a poll continues after its client has half-closed the connection.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The polls of this edge.
#[derive(Clone)]
pub struct Polls {
    guard: Arc<Guard>,
    timeout: Duration,
    stop: CancellationToken,
}

impl Polls {
    /// Creates the poll handler. Pending polls return when `stop` is cancelled.
    pub fn new(config: &SharedConfig, stop: CancellationToken, guard: Arc<Guard>) -> Polls {
        Polls { guard, timeout: millis(config.poll_timeout_ms), stop }
    }

    /// Waits for the next message of a channel.
    pub async fn poll(&self, client: &Client, channel: Path, request: RequestPrimitive) -> Exchange {
        let permit = match self.guard.take_poll(&request.requesting_entity) {
            Ok(permit) => permit,
            Err(full) => return (*full).into(),
        };
        let reply = tokio::select! {
            reply = self.ask(client, &request) => reply,
            // The client polls again through another edge.
            () = self.stop.cancelled() => (no_message(), None),
            () = ConnectionSlot::current().drained() => (no_message(), None),
            () = sending_ended(HALF_CLOSE_TIMEOUT) => (no_message(), None),
        };
        match reply {
            (response, None) => response.into(),
            (response, Some(sequence)) => {
                let client = client.clone();
                let handed = SentCallback::new(move || confirm(client, channel, sequence, permit));
                Exchange { response, handed: Some(handed), rest: None }
            }
        }
    }

    /// Polls the leader until there is a response or the poll times out.
    async fn ask(&self, client: &Client, request: &RequestPrimitive) -> (ResponsePrimitive, Option<u64>) {
        let until = Instant::now() + self.timeout;
        loop {
            let hold = until.saturating_duration_since(Instant::now()).min(POLL_ROUND);
            if hold.is_zero() {
                return (no_message(), None);
            }
            let asked_at = Instant::now();
            match client.poll(request, hold, asked_at + hold + SLACK).await {
                // No message arrived in this round. The delay prevents a tight loop if the round was cut short.
                Ok((response, None)) if response.status == StatusCode::RequestTimeout => {
                    sleep_until((asked_at + RETRY_DELAY).min(until)).await;
                }
                Ok(reply) => return reply,
                // There is no leader at the moment.
                Err(failure) if failure.retry_after().is_some() => {
                    debug!(%failure, "long poll failed; retrying");
                    sleep_until((Instant::now() + RETRY_DELAY).min(until)).await;
                }
                Err(failure) => return (failure.response(), None),
            }
        }
    }
}

fn confirm(client: Client, channel: Path, sequence: u64, permit: FairPermit) {
    tokio::spawn(async move {
        // An unacknowledged message goes to the next poll: delivery is at least once.
        if let Err(failure) = client.taken(&channel, sequence, Instant::now() + ACK_TIMEOUT).await {
            debug!(%channel, sequence, %failure, "failed to acknowledge a channel message");
        }
        drop(permit);
    });
}

fn no_message() -> ResponsePrimitive {
    let info = "no message arrived; poll again".to_owned();
    ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::RequestTimeout) }
}
