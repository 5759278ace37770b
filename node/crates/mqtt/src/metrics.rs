//! MQTT message counters, and a list of rejections for `banyan ctl edges`. MQTT 3.1.1 cannot report a rejected message
//! to the client, so this list and the device's history are the only records of it.

use banyan_edge_core::{
    metrics::{ProtocolMetrics, RateLimitedLog, Totals},
    presence::Presence,
};
use banyan_metrics::{Counter, Gauge, Histogram, Page, by, counters};
use banyan_program::clock;
use banyan_proto::v1::{EdgeReport, MqttRefusal};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fmt,
    net::SocketAddr,
    sync::{Arc, OnceLock},
};
use tracing::{debug, warn};

/// Maximum number of entries in the list. A new entry evicts the oldest.
const REFUSALS_MAX: usize = 100;
/// Maximum number of characters kept from client-supplied text.
const TEXT_MAX: usize = 128;

/// Counters for MQTT.
#[derive(Debug)]
pub(crate) struct MqttMetrics {
    pub(crate) messages: MessageCounters,
    pub(crate) deliveries: MqttDeliveryCounters,
    /// Time from the arrival of a message to its acknowledgement.
    pub(crate) times: Histogram,
    pub(crate) without_readings: Counter,
    pub(crate) queue_overflows: Counter,
    pub(crate) logins_rejected: Counter,
    pub(crate) disconnects: DisconnectCounters,
    pub(crate) clean_sessions: Gauge,
    pub(crate) persistent_sessions: Gauge,
    pub(crate) subscriptions: Gauge,
    pub(crate) topic_filters: Gauge,
    pub(crate) refusals: MqttRefusals,
    /// Has the histories of the devices, once the listeners serve.
    pub(crate) presence: OnceLock<Arc<Presence>>,
    /// The roots of the spaces, for `banyan ctl device delete`.
    pub(crate) spaces: Vec<String>,
}

counters! {
    /// Messages by result.
    pub(crate) struct MessageCounters {
        stored = "stored",
        /// A QoS 2 message that the client has sent again.
        repeated = "repeated",
        /// Published to `$SYS`.
        ignored = "ignored",
        refused = "refused",
        /// Not stored before the timeout that follows the client's disconnect.
        lost = "lost",
    }
}

impl MessageCounters {
    pub(crate) fn total(&self) -> u64 {
        let MessageCounters { stored, repeated, ignored, refused, lost } = self;
        [stored, repeated, ignored, refused, lost].iter().map(|count| count.get()).sum()
    }
}

counters! {
    /// Messages to subscribers by result.
    pub(crate) struct MqttDeliveryCounters {
        sent = "sent",
        /// Dropped because the subscriber has acknowledged newer messages, but not this one.
        given_up = "given_up",
        /// Longer than the subscriber allows.
        too_long = "too_long",
    }
}

counters! {
    /// Closed connections of accepted clients, by reason.
    pub(crate) struct DisconnectCounters {
        by_client = "client",
        lost = "lost",
        keep_alive = "keep_alive",
        taken_over = "taken_over",
        by_edge = "edge",
    }
}

impl ProtocolMetrics for MqttMetrics {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts(
            "edge_mqtt_messages",
            "Messages that MQTT clients published, by result.",
            "result",
            self.messages.all(),
        )?;
        page.counts(
            "edge_mqtt_deliveries",
            "Messages to MQTT subscribers, by result.",
            "result",
            self.deliveries.all(),
        )?;
        page.counter(
            "edge_mqtt_messages_without_readings",
            "MQTT messages that were stored without their readings, because they have too many.",
            self.without_readings.get(),
        )?;
        page.counter(
            "edge_mqtt_queue_overflows",
            "Times that an MQTT subscriber has missed messages of a topic whose queue was full.",
            self.queue_overflows.get(),
        )?;
        page.counter(
            "edge_mqtt_logins_rejected",
            "MQTT logins that were rejected.",
            self.logins_rejected.get(),
        )?;
        page.counts(
            "edge_mqtt_disconnects",
            "Closed connections of MQTT clients, by reason.",
            "reason",
            self.disconnects.all(),
        )?;
        let sessions = [("clean", self.clean_sessions.get()), ("persistent", self.persistent_sessions.get())];
        page.gauges(
            "edge_mqtt_sessions",
            "Connected MQTT clients, by the kind of their session.",
            by("kind", sessions),
        )?;
        page.gauge(
            "edge_mqtt_subscriptions",
            "Subscriptions of the connected MQTT clients.",
            self.subscriptions.get(),
        )?;
        page.gauge(
            "edge_mqtt_topic_filters",
            "Distinct topics and filters that the connected MQTT clients subscribe to.",
            self.topic_filters.get(),
        )?;
        page.histogram(
            "edge_mqtt_message_seconds",
            "Time from the arrival of an MQTT message to its acknowledgement.",
            &self.times,
        )
    }

    fn add_totals(&self, totals: &mut Totals) {
        totals.refused += self.messages.refused.get();
        totals.failed += self.messages.lost.get();
        totals.requests += self.messages.total();
        totals.add_times(&self.times);
    }

    fn add_to_report(&self, report: &mut EdgeReport) {
        report.mqtt_refusals = self.refusals.list();
        report.mqtt_spaces.clone_from(&self.spaces);
    }
}

impl Default for MqttMetrics {
    fn default() -> MqttMetrics {
        MqttMetrics {
            messages: MessageCounters::default(),
            deliveries: MqttDeliveryCounters::default(),
            times: Histogram::of_times(),
            without_readings: Counter::default(),
            queue_overflows: Counter::default(),
            logins_rejected: Counter::default(),
            disconnects: DisconnectCounters::default(),
            clean_sessions: Gauge::default(),
            persistent_sessions: Gauge::default(),
            subscriptions: Gauge::default(),
            topic_filters: Gauge::default(),
            refusals: MqttRefusals::default(),
            presence: OnceLock::new(),
            spaces: Vec::new(),
        }
    }
}

/// The latest rejections.
#[derive(Debug, Default)]
pub(crate) struct MqttRefusals {
    list: Mutex<HashMap<RefusalKey, MqttRefusal>>,
    /// Limits the lines for new rejections once the list is full.
    log: RateLimitedLog,
}

/// Entity, topic and reason. The client id is omitted, because many clients use a new one for each connection.
type RefusalKey = (String, String, String);

impl MqttRefusals {
    /// Records a rejection. For a failed login, `entity` is the user name. `topic` is empty unless a message was
    /// rejected.
    pub(crate) fn add(&self, entity: &str, client_id: &str, source: SocketAddr, topic: &str, why: &str) {
        let [entity, client_id, topic, why] = [entity, client_id, topic, why].map(printable);
        let mut refusals = self.list.lock();
        let key = (entity.clone(), topic.clone(), why.clone());
        let is_new = !refusals.contains_key(&key);
        let is_full = refusals.len() >= REFUSALS_MAX;
        if is_new && is_full {
            let oldest = refusals.iter().min_by_key(|(_, refusal)| refusal.at_ms).map(|(key, _)| key.clone());
            refusals.remove(&oldest.unwrap_or_default());
        }
        if is_new && (!is_full || self.log.allows(&format!("{entity} {why}"))) {
            warn!(entity, client_id, topic, why, "MQTT request rejected");
        } else if is_new {
            debug!(entity, client_id, topic, why, "MQTT request rejected");
        }
        let refusal = refusals.entry(key).or_default();
        let times = refusal.times + 1;
        let at_ms = clock::now_ms().cast_unsigned();
        *refusal =
            MqttRefusal { entity, client_id, source: source.ip().to_string(), topic, why, times, at_ms };
    }

    /// Returns the list, the latest first.
    pub(crate) fn list(&self) -> Vec<MqttRefusal> {
        let mut refusals: Vec<MqttRefusal> = self.list.lock().values().cloned().collect();
        refusals.sort_by_key(|refusal| std::cmp::Reverse(refusal.at_ms));
        refusals
    }
}

/// Truncates a text and removes control characters, which a terminal would interpret.
pub(crate) fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(TEXT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_rejections_are_counted_and_the_list_is_bounded() {
        let refusals = MqttRefusals::default();
        let source = SocketAddr::from(([192, 0, 2, 1], 7));
        for id in ["1", "2", "plug\u{1b}[2J"] {
            refusals.add("/m2m/applications/a", id, source, "tele/plug", "no right");
        }
        let list = refusals.list();
        assert_eq!((list.len(), list[0].times, list[0].client_id.as_str()), (1, 3, "plug[2J"));
        for number in 0..2 * REFUSALS_MAX {
            refusals.add("a", "1", source, &number.to_string(), &"x".repeat(1_000));
        }
        let list = refusals.list();
        assert_eq!(list.len(), REFUSALS_MAX);
        // The first rejection can remain if the others have the same millisecond.
        assert!(list.iter().all(|refusal| refusal.why.len() == TEXT_MAX || refusal.times == 3));
    }
}
