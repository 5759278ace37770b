//! Warns of topics that release 0.3.0 stored in another container, because it ignored a leading and a trailing slash (docs/upgrade.md).

use super::document::send_until_answered;
use crate::topics::{ClientTopics, Destination};
use banyan_broker::address;
use banyan_client::Client;
use banyan_model::{Method, RequestPrimitive, StatusCode};
use parking_lot::Mutex;
use std::collections::HashSet;
use tracing::warn;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of topics that an edge checks until it restarts. Each costs one read, and at most one warning.
const TOPICS_MAX: usize = 100;

pub(super) struct MovedTopics {
    client: Client,
    /// The hashes of the addresses that have been checked.
    checked: Mutex<HashSet<u64>>,
}

impl MovedTopics {
    pub(super) fn new(client: Client) -> MovedTopics {
        MovedTopics { client, checked: Mutex::default() }
    }

    /// Checks in the background whether the former container of a published topic exists.
    pub(super) fn check(&self, topics: &ClientTopics, topic: &str, destination: &Destination) {
        let former = topic.strip_prefix('/').unwrap_or(topic);
        let former = former.strip_suffix('/').unwrap_or(former);
        if former.len() == topic.len() || !self.is_first(&destination.address) {
            return;
        }
        let Ok(Some(former)) = topics.place_unchecked(former) else { return };
        if former.address == destination.address {
            return;
        }
        let container = address::path(&former.address);
        let request = RequestPrimitive::new(Method::Retrieve, container.child("creationTime"), former.entity);
        let (client, topic) = (self.client.clone(), topic.to_owned());
        tokio::spawn(async move {
            if send_until_answered(&client, request).await.status == StatusCode::Ok {
                warn!(
                    topic,
                    %container,
                    "a topic with an outer slash is not stored in the existing container that release 0.3.0 used for it; \
                     if it should be, add a rule to mqtt.topics (docs/mqtt.md)"
                );
            }
        });
    }

    fn is_first(&self, address: &str) -> bool {
        let mut checked = self.checked.lock();
        checked.len() < TOPICS_MAX && checked.insert(xxh3_64(address.as_bytes()))
    }
}
