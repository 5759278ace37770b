//! Warns of topics that release 0.3.0 stored in another container, because it ignored a leading and a trailing slash (docs/upgrade.md).

use super::document::send_until_answered;
use crate::topics::{ClientTopics, Destination};
use banyan_broker::address;
use banyan_client::Client;
use banyan_model::{Method, RequestPrimitive, StatusCode};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{sync::Semaphore, time::sleep};
use tracing::warn;
use xxhash_rust::xxh3::xxh3_64;

/// The number of checked topics that an edge remembers. It checks a forgotten one again.
const REMEMBERED: usize = 1 << 16;
/// The minimum interval between checks. A topic that finds another check running waits for its next message.
const CHECK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct MovedTopics {
    client: Client,
    /// The hashes of the addresses that have been checked, each at the position that it determines.
    checked: OnceLock<Box<[AtomicU64]>>,
    turn: Arc<Semaphore>,
}

impl MovedTopics {
    pub(super) fn new(client: Client) -> MovedTopics {
        MovedTopics { client, checked: OnceLock::new(), turn: Arc::new(Semaphore::new(1)) }
    }

    /// Checks in the background whether the former container of a published topic exists.
    pub(super) fn check(&self, topics: &ClientTopics, topic: &str, destination: &Destination) {
        let former = topic.strip_prefix('/').unwrap_or(topic);
        let former = former.strip_suffix('/').unwrap_or(former);
        if former.len() == topic.len() || self.turn.available_permits() == 0 {
            return;
        }
        let hash = xxh3_64(destination.address.as_bytes());
        let checked = self.checked.get_or_init(|| (0..REMEMBERED).map(|_| AtomicU64::new(0)).collect());
        let checked = &checked[hash as usize % REMEMBERED];
        if checked.load(Ordering::Relaxed) == hash {
            return;
        }
        let Ok(turn) = Arc::clone(&self.turn).try_acquire_owned() else { return };
        checked.store(hash, Ordering::Relaxed);
        let Ok(Some(former)) = topics.place_unchecked(former) else { return };
        if former.address == destination.address {
            return;
        }
        let container = address::path(&former.address);
        let request = RequestPrimitive::new(Method::Retrieve, container.child("creationTime"), former.entity);
        let (client, topic) = (self.client.clone(), topic.to_owned());
        tokio::spawn(async move {
            match send_until_answered(&client, request).await.status {
                StatusCode::Ok => warn!(
                    topic,
                    %container,
                    "a topic with an outer slash is not stored in the existing container that release 0.3.0 used for it; \
                     if it should be, add a rule to mqtt.topics (docs/mqtt.md)"
                ),
                StatusCode::NotFound | StatusCode::Forbidden => {}
                status => warn!(
                    topic,
                    ?status,
                    "failed to check where release 0.3.0 stored a topic with an outer slash"
                ),
            }
            sleep(CHECK_EVERY).await;
            drop(turn);
        });
    }
}
