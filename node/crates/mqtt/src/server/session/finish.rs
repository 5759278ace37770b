//! The end of a connection. Received messages are stored even then, because most devices send a value and disconnect.

use super::{Ending, FINISH_TIMEOUT, Reading, Session};
use crate::{protocol::DisconnectReason, server::inbox::Dismissal};
use banyan_edge_core::presence::Cause;
use banyan_program::clock;
use banyan_proto::v1::{self, TraceDirection};
use banyan_registry::history;
use std::{
    future::poll_fn,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::{sync::oneshot, time::timeout};

/// How long a socket stays open while the end of its connection is stored. A client that sees the socket close can then
/// rely on its session having ended: for example, it has left its shared subscriptions.
const CLOSE_DELAY_MAX: Duration = Duration::from_secs(2);

impl Session {
    /// Stores what the client has sent, closes the connection, and records its end.
    pub(super) async fn finish(mut self: Box<Self>, mut ending: Ending) {
        tracing::debug!(client = self.origin.client_id, ?ending, "MQTT connection closed");
        let ended_ms = clock::now_ms();
        self.client.leave();
        self.close_api();
        // A client whose edge cannot reach the cluster should move to another edge without delay.
        let is_urgent = matches!(ending, Ending::Fenced(_) | Ending::Revoked(_))
            || ending == Dismissal::Unconfirmed.into();
        if !is_urgent && !self.requests.has_failed {
            // The client may have sent messages, acknowledgements and a DISCONNECT just before it left.
            let mut is_reading = ending == Ending::Broken || ending == Dismissal::TakenOver.into();
            let mut will_discarded = None;
            let draining = poll_fn(|context| {
                let drained = self.drain(context, &mut ending, &mut is_reading);
                if drained.is_pending() && ending == Ending::Goodbye && self.store.is_recorded() {
                    // Otherwise the client's next connection could end this one first, and publish its will.
                    let save =
                        || self.write_save(v1::MqttSave { discards_will: true, ..v1::MqttSave::default() });
                    will_discarded = will_discarded.take().or_else(|| self.store.has_will.then(save));
                }
                drained
            });
            if timeout(FINISH_TIMEOUT, draining).await.is_err() {
                (0..self.requests.len()).for_each(|_| _ = self.service.metrics.messages.lost.inc());
            }
        }
        self.record_end(ending, ended_ms);
        match ending {
            Ending::Closed(reason, why) => self.link.wire.disconnect(reason, why),
            Ending::Revoked(why) => self.link.wire.disconnect(DisconnectReason::NotAuthorized, why),
            Ending::Fenced(reason) => self.link.wire.disconnect(reason, ""),
            Ending::Goodbye | Ending::Lost | Ending::Broken => {}
        }
        let is_revoked = matches!(ending, Ending::Revoked(_)) || self.credential.has_ended();
        self.topics.refresh_acl();
        let publishes_will = ending != Ending::Goodbye
            && (!is_revoked || self.credential.has_expired())
            && self.topics.allows_will();
        let storing = self.store_end(publishes_will, self.requests.len() > 0);
        // The next connection of the client needs the permits of the subscriptions.
        self.unsubscribe_all();
        let Session { link, client, .. } = *self;
        // The next connection waits for the end to be stored, but not for this socket to close.
        let (stored, has_stored) = oneshot::channel::<()>();
        let storing = async move {
            storing.await;
            drop((client, stored));
        };
        let closing = async move {
            if !is_urgent {
                // The socket closes in any case.
                let _ = timeout(CLOSE_DELAY_MAX, has_stored).await;
            }
            link.end().await;
        };
        tokio::join!(storing, closing);
    }

    /// Counts the end of the connection, and adds it to the device's history.
    fn record_end(&mut self, ending: Ending, at_ms: i64) {
        let counters = &self.service.metrics.disconnects;
        let (counter, cause, detail) = match ending {
            Ending::Goodbye => (&counters.by_client, Cause::Disconnected, ""),
            Ending::Lost | Ending::Broken => (&counters.lost, Cause::ConnectionLost, ""),
            Ending::Closed(DisconnectReason::KeepAliveTimeout, _) => {
                (&counters.keep_alive, Cause::KeepAliveTimeout, "")
            }
            Ending::Closed(DisconnectReason::SessionTakenOver, _)
            | Ending::Fenced(DisconnectReason::SessionTakenOver) => {
                (&counters.taken_over, Cause::TakenOver, "")
            }
            // The edge's last report ends the connections of all its remaining devices.
            Ending::Closed(DisconnectReason::ServerShuttingDown, _) if self.service.stop.is_cancelled() => {
                counters.by_edge.inc();
                return;
            }
            Ending::Closed(DisconnectReason::ServerShuttingDown, _) => {
                (&counters.by_edge, Cause::EdgeStopped, "")
            }
            Ending::Closed(_, why) | Ending::Revoked(why) => (&counters.by_edge, Cause::ClosedByEdge, why),
            Ending::Fenced(_) => {
                (&counters.by_edge, Cause::ClosedByEdge, "the cluster no longer has the connection")
            }
        };
        counter.inc();
        self.link.wire.trace(TraceDirection::None, || {
            format!("closed: {}", history::cause(&history::event(cause, detail, String::new(), at_ms))).into()
        });
        if let Some(presence) = self.presence.take() {
            presence.record(cause, detail, self.origin.address, at_ms);
        }
    }

    /// Executes the remaining requests and, while `is_reading`, those that have already arrived.
    fn drain(&mut self, context: &mut Context<'_>, ending: &mut Ending, is_reading: &mut bool) -> Poll<()> {
        loop {
            let now = Instant::now();
            let mut has_progressed = match self.execute(context) {
                Ok(has_progressed) => has_progressed,
                Err(failure) => {
                    if matches!(failure, Ending::Revoked(_)) {
                        *ending = failure;
                    }
                    return Poll::Ready(());
                }
            };
            if self.link.poll_send(context, now).is_err() {
                self.link.wire.output().clear();
            }
            if *is_reading {
                match self.receive(context, now) {
                    Ok(true) => has_progressed = true,
                    Ok(false) => *is_reading = self.reading == Reading::Full,
                    Err(last) => {
                        has_progressed = true;
                        *is_reading = false;
                        if last == Ending::Goodbye {
                            *ending = last;
                        }
                    }
                }
            }
            if !has_progressed {
                return if self.requests.len() == 0 { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    }
}
