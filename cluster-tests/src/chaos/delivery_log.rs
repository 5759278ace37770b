//! The values that a subscriber has received, shared between its task and the checkers.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

/// The subscriptions of one client, oldest first. Only a clean MQTT session ever has more than one.
#[derive(Clone, Default)]
pub(super) struct DeliveryLog(Arc<Mutex<Vec<LoggedSubscription>>>);

/// One subscription of a client.
#[derive(Clone)]
pub(super) struct LoggedSubscription {
    pub(super) confirmed_at: Instant,
    pub(super) is_open: bool,
    /// Each value with its topic.
    pub(super) received: Vec<(String, String)>,
    /// Number of times that a persistent MQTT session was resumed.
    pub(super) resumptions: usize,
}

impl DeliveryLog {
    /// Records that the server has confirmed a subscription, unless one is open already.
    pub(super) fn open(&self) {
        if !self.is_open() {
            self.0.lock().push(LoggedSubscription {
                confirmed_at: Instant::now(),
                is_open: true,
                received: Vec::new(),
                resumptions: 0,
            });
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.0.lock().last().is_some_and(|last| last.is_open)
    }

    pub(super) fn resume(&self) {
        self.0.lock().last_mut().expect("a resumption follows a confirmation").resumptions += 1;
    }

    pub(super) fn close(&self) {
        if let Some(last) = self.0.lock().last_mut() {
            last.is_open = false;
        }
    }

    pub(super) fn record(&self, topic: String, value: String) {
        self.0.lock().last_mut().expect("values follow a confirmation").received.push((topic, value));
    }

    pub(super) fn subscriptions(&self) -> Vec<LoggedSubscription> {
        self.0.lock().clone()
    }
}
