//! Closes the connections of a stopping edge gradually, so that their clients do not all reconnect at the same time.

use crate::slots::Slots;
use std::time::Duration;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Maximum time between two connections of a listener, so that a small edge stops promptly.
const INTERVAL_MAX: Duration = Duration::from_millis(10);

/// The drain of all listeners of an edge. The default does nothing.
#[derive(Clone, Debug, Default)]
pub struct Drain {
    period: Duration,
    /// Each listener holds a receiver until it has dismissed its connections.
    started: watch::Sender<bool>,
}

/// One listener's part in a drain.
pub(crate) struct ListenerDrain {
    period: Duration,
    started: watch::Receiver<bool>,
}

impl Drain {
    /// Creates a drain that takes at most this long.
    pub fn new(period: Duration) -> Drain {
        Drain { period, ..Drain::default() }
    }

    /// Closes the listeners, and returns once each of their connections has been told to close.
    pub async fn run(&self) {
        if !self.period.is_zero() {
            self.started.send_replace(true);
            self.started.closed().await;
        }
    }

    /// Returns true once the listeners are closing.
    pub fn has_started(&self) -> bool {
        *self.started.borrow()
    }

    pub(crate) fn join(&self) -> ListenerDrain {
        ListenerDrain { period: self.period, started: self.started.subscribe() }
    }
}

impl ListenerDrain {
    /// Resolves when the listener must close.
    pub(crate) async fn started(&mut self) {
        if self.started.wait_for(|started| *started).await.is_err() {
            std::future::pending().await
        }
    }

    /// Dismisses the connections at even intervals. The oldest is first, so that handshakes and short sessions can finish.
    pub(crate) async fn dismiss(self, slots: &Slots) {
        let connections = slots.oldest_first();
        let count = u32::try_from(connections.len()).unwrap_or(u32::MAX);
        let interval = self.period.checked_div(count).unwrap_or_default().min(INTERVAL_MAX);
        let mut due = Instant::now();
        for serial in connections {
            sleep_until(due).await;
            if slots.drain(serial) {
                due += interval;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    /// Returns the number of dismissed connections after a second, and the milliseconds that the drain takes.
    async fn progress(connections: usize, period_seconds: u64) -> (usize, u128) {
        let slots = Slots::new(connections);
        let open: Vec<_> = (0..connections).map(|_| slots.open()).collect();
        let drain = Drain::new(Duration::from_secs(period_seconds));
        let mut listener = drain.join();
        let start = Instant::now();
        let (elapsed, (), dismissed) = tokio::join!(
            async {
                drain.run().await;
                start.elapsed().as_millis()
            },
            async {
                listener.started().await;
                listener.dismiss(&slots).await;
            },
            async {
                sleep(Duration::from_millis(1_005)).await;
                open.iter().take_while(|slot| slot.handle().is_dismissed()).count()
            },
        );
        assert!(open.iter().all(|slot| slot.handle().is_dismissed() && !slot.handle().is_displaced()));
        (dismissed, elapsed)
    }

    #[tokio::test(start_paused = true)]
    async fn many_connections_take_the_whole_period_and_few_take_less() {
        assert_eq!(progress(2_500, 20).await, (126, 19_992));
        assert_eq!(progress(300, 20).await, (101, 2_990));
        assert_eq!(progress(0, 20).await, (0, 0));
    }

    #[tokio::test]
    async fn without_a_period_the_listeners_are_left_alone() {
        let drain = Drain::default();
        let _listener = drain.join();
        drain.run().await;
        assert!(!drain.has_started());
    }
}
