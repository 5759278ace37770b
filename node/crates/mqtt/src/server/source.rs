//! A watch on the new messages of the containers at or below one path, for one subscription.

use super::progress::{Checkpoint, MessagePosition};
use crate::protocol::{MessageRefusal, RefusalCause};
use banyan_client::{
    Client, RequestError,
    observe::{Arrival, News, Observation, Observer, Position},
};
use banyan_model::{Entity, Path};
use banyan_program::backoff::Backoff;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::debug;

/// Timeout for one attempt to find the shard leaders.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The first messages of a source.
#[derive(Clone, Debug)]
pub(super) enum StartPoint {
    /// The next message.
    Next,
    /// The retained messages.
    Retained,
    /// The messages that an earlier connection has not received.
    After(Checkpoint),
}

/// What a source does if a node has reached `request.observers_max`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WhenFull {
    /// For a new subscription, whose client is waiting for the SUBACK.
    Fail,
    /// For a subscription or a session that the client already relies on.
    Wait,
}

pub(super) struct Source {
    client: Client,
    entity: Entity,
    pub(super) scope: Path,
    observer: Observer,
    /// The point from which the source started.
    pub(super) beginning: Checkpoint,
}

impl Source {
    /// Opens the watch, and retries until the cluster is available. All messages that are stored from then on are
    /// delivered.
    ///
    /// # Errors
    /// A node does not support watches, or has reached its limit.
    pub(super) async fn open(
        client: Client,
        scope: Path,
        entity: Entity,
        beginning: StartPoint,
        when_full: WhenFull,
    ) -> Result<Source, MessageRefusal> {
        let with_retained = matches!(beginning, StartPoint::Retained);
        let checkpoint = match beginning {
            StartPoint::After(checkpoint) => Some(checkpoint),
            StartPoint::Next | StartPoint::Retained => None,
        };
        let since = checkpoint.as_ref().map(|checkpoint| checkpoint.position.clone());
        let observation = Observation { scope: scope.clone(), entity: entity.clone(), since };
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        let mut observer = loop {
            let deadline = Instant::now() + OPEN_TIMEOUT;
            let opened = if with_retained {
                client.observe_with_retained(observation.clone(), deadline).await
            } else {
                client.observe(observation.clone(), deadline).await
            };
            match opened {
                Ok(observer) => break observer,
                Err(RequestError::Refused(why)) => return Err(MessageRefusal::new(RefusalCause::Other, why)),
                Err(RequestError::Busy { .. }) if when_full == WhenFull::Fail => {
                    let why = "a node has no capacity for more watches (request.observers_max)";
                    return Err(MessageRefusal::new(RefusalCause::Quota, why));
                }
                Err(failure) => debug!(%failure, "failed to open a watch; retrying"),
            }
            sleep(backoff.failed(rand::random())).await;
        };
        let beginning = checkpoint
            .unwrap_or_else(|| Checkpoint { position: observer.position().clone(), ..Checkpoint::default() });
        Ok(Source { client, entity, scope, observer, beginning })
    }

    /// Waits for the next message. This is cancel safe.
    pub(super) async fn next(&mut self) -> Arrival {
        loop {
            if let Some(arrival) = self.next_or_position().await {
                return arrival;
            }
        }
    }

    /// Like [`Source::next`], but returns `None` when only the position has advanced.
    pub(super) async fn next_or_position(&mut self) -> Option<Arrival> {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            match self.observer.next_news().await {
                Ok(News::Arrival(arrival)) if self.is_seen(&arrival) => continue,
                Ok(News::Arrival(arrival)) => return Some(arrival),
                Ok(News::Position) => return None,
                Ok(News::Unreadable) => continue,
                Err(failure) => debug!(%failure, "watch closed; reopening"),
            }
            sleep(backoff.failed(rand::random())).await;
            let observation = Observation {
                scope: self.scope.clone(),
                entity: self.entity.clone(),
                since: Some(self.observer.position().clone()),
            };
            match self.client.observe(observation, Instant::now() + OPEN_TIMEOUT).await {
                Ok(observer) => self.observer = observer,
                Err(failure) => debug!(%failure, "failed to reopen a watch"),
            }
        }
    }

    /// Waits for the next of the initial retained messages. Returns `None` after the last one.
    pub(super) async fn next_retained(&mut self) -> Option<Arrival> {
        match self.observer.next_retained().await {
            Ok(arrival) => arrival,
            Err(failure) => {
                debug!(%failure, "watch closed before all retained messages had arrived");
                None
            }
        }
    }

    /// Returns true if an earlier connection of the client received the message.
    fn is_seen(&self, arrival: &Arrival) -> bool {
        let seen = self.beginning.seen.get(&arrival.container);
        seen.is_some_and(|seen| MessagePosition::of(arrival) <= *seen)
    }

    /// Returns true if an earlier connection of the client may have received the message.
    pub(super) fn is_again(&self, arrival: &Arrival) -> bool {
        self.beginning.sent_until.is_some_and(|sent| arrival.instance.creation_time <= sent)
    }

    /// Returns the position from which another source would resume after the last message.
    pub(super) fn position(&mut self) -> Position {
        self.observer.position().clone()
    }
}
