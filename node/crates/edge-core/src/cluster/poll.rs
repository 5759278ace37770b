//! Long polls: the edge holds the connection, and the leader of the channel's subtree holds the poll
//! (docs/decisions/0015).
//!
//! The edge asks the leader for one stretch at a time until the poll's deadline, so a leader that crashed or changed is
//! noticed after one stretch at most. A message is confirmed when the connection has taken the whole answer; if the
//! poller disconnects before, the message stays unconfirmed and the next poll gets it.
//!
//! A poller that has ended its sending side may be gone, or read on like `nc -N`. It gets what comes within [`PATIENCE`];
//! then its poll ends like one whose time is over, so that a dead poller neither takes a place nor a message for long.
//!
//! Invariant: a poll counts towards the limit from its beginning until its message was confirmed.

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
use banyan_net::FairPermit;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;

/// Time for which a leader holds a poll at once.
const STRETCH: Duration = Duration::from_secs(10);
/// Time that an answer may take beyond [`STRETCH`].
const SLACK: Duration = Duration::from_secs(2);
/// Pause before the next question when no leader was available.
const PAUSE: Duration = Duration::from_millis(200);
/// Time limit for a confirmation; a failover takes less than two seconds.
const CONFIRM: Duration = Duration::from_secs(5);
/// Time for which a poll goes on after its client has ended its sending side.
const PATIENCE: Duration = Duration::from_secs(1);

/// The polls of this edge.
#[derive(Clone)]
pub struct Polls {
    guard: Arc<Guard>,
    timeout: Duration,
    stop: CancellationToken,
}

impl Polls {
    /// Waiting polls end when `stop` is cancelled.
    pub fn new(config: &SharedConfig, stop: CancellationToken, guard: Arc<Guard>) -> Polls {
        Polls { guard, timeout: millis(config.poll_timeout_ms), stop }
    }

    /// Waits for the next message of a channel.
    pub async fn poll(&self, client: &Client, channel: Path, request: RequestPrimitive) -> Exchange {
        let permit = match self.guard.take_poll(&request.requesting_entity) {
            Ok(permit) => permit,
            Err(full) => return (*full).into(),
        };
        let answer = tokio::select! {
            answer = self.ask(client, &request) => answer,
            // The poller comes back through another edge.
            () = self.stop.cancelled() => (no_message(), None),
            () = sending_ended(PATIENCE) => (no_message(), None),
        };
        match answer {
            (response, None) => response.into(),
            (response, Some(sequence)) => {
                let client = client.clone();
                let handed = SentCallback::new(move || confirm(client, channel, sequence, permit));
                Exchange { response, handed: Some(handed), rest: None }
            }
        }
    }

    /// Asks the leader until there is an answer or the poll's time is over.
    async fn ask(&self, client: &Client, request: &RequestPrimitive) -> (ResponsePrimitive, Option<u64>) {
        let until = Instant::now() + self.timeout;
        loop {
            let hold = until.saturating_duration_since(Instant::now()).min(STRETCH);
            if hold.is_zero() {
                return (no_message(), None);
            }
            let asked_at = Instant::now();
            match client.poll(request, hold, asked_at + hold + SLACK).await {
                // Nothing came during this stretch. The pause prevents a tight loop if it was cut short.
                Ok((response, None)) if response.status == StatusCode::RequestTimeout => {
                    sleep_until((asked_at + PAUSE).min(until)).await;
                }
                Ok(answer) => return answer,
                // There is no leader at the moment.
                Err(failure) if failure.retry_after().is_some() => {
                    debug!(%failure, "a poll is asked again");
                    sleep_until((Instant::now() + PAUSE).min(until)).await;
                }
                Err(failure) => return (failure.response(), None),
            }
        }
    }
}

fn confirm(client: Client, channel: Path, sequence: u64, permit: FairPermit) {
    tokio::spawn(async move {
        // An unconfirmed message goes to the next poll: better twice than never.
        if let Err(failure) = client.taken(&channel, sequence, Instant::now() + CONFIRM).await {
            debug!(%channel, sequence, %failure, "a message was not confirmed");
        }
        drop(permit);
    });
}

fn no_message() -> ResponsePrimitive {
    let info = "nothing came; poll again".to_owned();
    ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::RequestTimeout) }
}
