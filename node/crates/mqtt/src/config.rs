//! `[mqtt]`: listeners for MQTT.

use crate::{protocol::Limits, topics::Topics};
use banyan_edge_core::config::{ConfigError, SharedConfig, millis};
use banyan_proto::v1;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, num::NonZeroU16, path::PathBuf, time::Duration};

/// Lower bound for `packet_bytes_max`, so that a long topic fits.
const PACKET_BYTES_MIN: usize = 1 << 10;
/// Upper bound for `session_days_max`, below the lifetime of a session's container.
const SESSION_DAYS_MAX: u16 = 3_000;

/// Listeners for MQTT 3.1, 3.1.1 and 5. Clients authenticate with the same credentials as over HTTP, and `[limits]` applies
/// to them too.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Mqtt {
    /// Listener for MQTT over plain TCP, and WebSockets; usually port 1883. Default: none.
    pub listen: Option<SocketAddr>,
    /// Listener for MQTT over TLS, and WebSockets; usually port 8883. Needs `[tls]`. Default: none.
    pub listen_tls: Option<SocketAddr>,
    /// Expect a PROXY protocol header (version 1 or 2) with the client's address from a load balancer on both
    /// listeners. The load balancer must then enforce the per-source connection limits. Default false.
    pub proxy_protocol: bool,
    /// Expect the PROXY protocol header only on `listen_tls`, so that an Ingress or another HTTP proxy can use `listen`. Takes
    /// precedence over `proxy_protocol`. Default false.
    pub proxy_protocol_tls_only: bool,
    /// Maximum packet size in bytes. A larger packet closes the connection. Default 1 MiB.
    pub packet_bytes_max: usize,
    /// Maximum number of messages in flight per connection and direction: received but not yet stored, or sent but not
    /// yet acknowledged. Further messages wait. Default 100.
    pub in_flight_max: NonZeroU16,
    /// Drop the oldest QoS 1 message if the window of an MQTT 3 subscriber is full and it has acknowledged a newer one. A
    /// consumer that acknowledges out of order then loses messages. Default true.
    pub drop_overtaken: bool,
    /// Maximum number of subscriptions per connection. Default 1,000.
    pub subscriptions_max: usize,
    /// Number of days for which a persistent session is kept without a connection. An MQTT 5 client can request less.
    /// Default 7.
    pub session_days_max: u16,
    /// Maximum number of QoS 1 and 2 messages that a topic keeps for offline and slow subscribers, even if its container
    /// has evicted them. 0 keeps only what the container does. Default 0.
    pub queue_messages_max: u32,
    /// Maximum size of these messages for each topic. Default 16 MiB.
    pub queue_bytes_max: u64,
    /// Treat `$queue/` as a shared subscription, and reject the other special topics of EMQX. Default false: they are
    /// ordinary topics, as in Mosquitto.
    pub emqx_topics: bool,
    /// Ignore the user name and password of a client whose certificate identifies it, as Mosquitto does with
    /// `use_identity_as_username`. Default false: they must be valid too.
    pub certificate_decides: bool,
    /// Maximum age of the messages in a container that MQTT creates, unless a rule in `keep` sets another. 0 means no
    /// limit. Default 0.
    pub age_days_max: u32,
    /// Topic filters whose messages are delivered, but have no readings, and of which only the latest 10 are kept.
    /// Default: the ESPHome log and the Zigbee2MQTT lists.
    pub ignored_topics: Vec<String>,
    /// Rules that rename topics.
    pub topics: Vec<RenamedTopic>,
    /// Rules for how many messages of a topic are kept, and for how long. The first match applies. Default: none.
    pub keep: Vec<RetentionRule>,
    /// Topic spaces that several logins share. Default: none.
    pub spaces: Vec<TopicSpace>,
}

/// A rule that renames the topics of devices that cannot be reconfigured.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RenamedTopic {
    /// The topic filter to match, such as `tele/+/SENSOR`.
    pub from: String,
    /// The replacement topic. Each `+` is replaced by a matched level, and `#` by the remaining levels.
    pub to: String,
}

/// A rule for keeping the messages of some topics. The limits apply when a container is created.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RetentionRule {
    /// The topic filter to match against the topic as it was published, such as `cmnd/#`.
    pub topics: String,
    /// Maximum number of messages per topic. Default, or 0: the limit of the cluster's policy.
    pub instances_max: Option<u32>,
    /// Maximum age of a message. 0 means no limit. Default: `mqtt.age_days_max`.
    pub age_days_max: Option<u32>,
    /// Maximum age of a message, instead of `age_days_max`.
    pub age_seconds_max: Option<u32>,
    /// Maximum size of the messages per topic; at least `mqtt.packet_bytes_max`. Default: the limit of the cluster's policy.
    pub bytes_max: Option<u64>,
    /// Whether queries for readings include the messages. Default true.
    pub readings: Option<bool>,
    /// Options for importing the messages, such as `zone=Europe/Berlin&time-column=ts`. Those of a container take precedence.
    pub import_options: Option<String>,
}

/// Topics that several logins share, and that are stored in one application.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct TopicSpace {
    /// The name of the application that stores the topics. It is always a member.
    pub root: String,
    /// The names of the applications whose clients use the space; `*` matches any characters. An application belongs to the
    /// first space that lists it. Default: only the root.
    #[serde(default)]
    pub members: Vec<String>,
    /// File in the syntax of Mosquitto's `acl_file`, which is reloaded when it changes. Default: members may use all topics.
    pub acl_file: Option<PathBuf>,
    /// The text of an ACL, instead of `acl_file`. Default: none.
    pub acl: Option<String>,
    /// Number of applications, `<root>-0` and up, over which the topics are spread. Default: none.
    pub partitions: Option<u16>,
    /// The topic level, counted from 1, whose hash selects the partition. Required with `partitions`. Default: none.
    pub partition_level: Option<u16>,
}

impl Default for Mqtt {
    fn default() -> Mqtt {
        let ignored_topics = [
            "+/debug",
            "+/bridge/converters",
            "+/bridge/definitions",
            "+/bridge/devices",
            "+/bridge/extensions",
            "+/bridge/groups",
            "+/bridge/info",
            "+/bridge/logging",
        ];
        Mqtt {
            listen: None,
            listen_tls: None,
            proxy_protocol: false,
            proxy_protocol_tls_only: false,
            packet_bytes_max: 1 << 20,
            in_flight_max: const { NonZeroU16::new(100).expect("more than 0") },
            drop_overtaken: true,
            subscriptions_max: 1_000,
            session_days_max: 7,
            queue_messages_max: 0,
            queue_bytes_max: 16 << 20,
            emqx_topics: false,
            certificate_decides: false,
            age_days_max: 0,
            ignored_topics: ignored_topics.map(str::to_owned).to_vec(),
            topics: Vec::new(),
            keep: Vec::new(),
            spaces: Vec::new(),
        }
    }
}

impl Mqtt {
    /// Returns true if any listener is set.
    pub fn listens(&self) -> bool {
        self.listen.or(self.listen_tls).is_some()
    }

    /// Returns true if connections to the TLS listener, or to the plain one, start with a PROXY protocol header.
    pub(crate) fn is_proxied(&self, is_tls: bool) -> bool {
        if self.proxy_protocol_tls_only { is_tls } else { self.proxy_protocol }
    }

    /// Returns the limits for an MQTT connection.
    pub(crate) fn limits(&self, shared: &SharedConfig) -> Limits {
        Limits {
            packet_bytes_max: self.packet_bytes_max,
            in_flight_max: self.in_flight_max,
            packet_timeout: millis(shared.limits.body_timeout_ms),
        }
    }

    /// Returns how long a session can be offline.
    pub(crate) fn session_expiry_max(&self) -> Duration {
        Duration::from_hours(24 * u64::from(self.session_days_max))
    }

    /// Returns the limits of the queue of each topic; `None` if topics have none.
    pub(crate) fn queue_limits(&self) -> Option<v1::MqttQueueLimits> {
        (self.queue_messages_max > 0).then(|| v1::MqttQueueLimits {
            messages_max: self.queue_messages_max.into(),
            bytes_max: self.queue_bytes_max,
            age_seconds_max: self.session_expiry_max().as_secs(),
        })
    }

    /// Returns the rules for topics, and reads the ACL files.
    pub(crate) fn topics(&self) -> Result<Topics, ConfigError> {
        Topics::new(self)
    }

    /// Checks the section, and its consistency with the shared settings.
    pub fn check(&self, config: &SharedConfig) -> Result<(), ConfigError> {
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        self.topics()?;
        if self.listen_tls.is_some() && config.tls.is_none() {
            return wrong("mqtt.listen_tls", "requires a [tls] section");
        }
        if self.listen.is_some_and(|address| address.ip().is_unspecified()) && !config.plaintext_anywhere {
            let why = "plain MQTT would listen on all interfaces; specify one address, or set plaintext_anywhere = true";
            return wrong("mqtt.listen", why);
        }
        if self.listen.is_some() && !config.open && !config.plaintext_credentials {
            let why = "passwords are accepted only over TLS; use mqtt.listen_tls, or set plaintext_credentials = true";
            return wrong("mqtt.listen", why);
        }
        if self.packet_bytes_max < PACKET_BYTES_MIN {
            return wrong("mqtt.packet_bytes_max", "must be at least 1024");
        }
        if !(1..=SESSION_DAYS_MAX).contains(&self.session_days_max) {
            return wrong("mqtt.session_days_max", "must be from 1 to 3000");
        }
        // A limit on the history must not reject a message.
        if self.keep.iter().filter_map(|rule| rule.bytes_max).any(|max| max < self.packet_bytes_max as u64) {
            return wrong("mqtt.keep.bytes_max", "must be at least mqtt.packet_bytes_max");
        }
        if self.keep.iter().any(|rule| rule.age_days_max.is_some() && rule.age_seconds_max.is_some()) {
            return wrong("mqtt.keep.age_seconds_max", "set either this or age_days_max, not both");
        }
        if self.packet_bytes_max >= config.limits.bodies_bytes_max {
            return wrong("mqtt.packet_bytes_max", "must be less than limits.bodies_bytes_max");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_protocol_applies_to_both_listeners_or_only_to_tls() {
        for (proxy_protocol, proxy_protocol_tls_only, plain_and_tls) in [
            (false, false, [false, false]),
            (true, false, [true, true]),
            (true, true, [false, true]),
            (false, true, [false, true]),
        ] {
            let settings = Mqtt { proxy_protocol, proxy_protocol_tls_only, ..Mqtt::default() };
            assert_eq!([false, true].map(|is_tls| settings.is_proxied(is_tls)), plain_and_tls);
        }
    }
}
