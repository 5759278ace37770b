//! The cluster's edges and their request statistics, as shown by `banyan ctl edges` and the console.
//!
//! An edge reports to every member from which it receives deliveries. The latest report wins.

use banyan_proto::v1::{self, ConnectedEdge, EdgeMinute, EdgeReport, RefusedDevice};
use serde::Serialize;
use std::collections::BTreeMap;

/// An edge; its JSON form is an entry of `banyan ctl edges -o json`.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Edge {
    /// The edge's name, which changes with every start.
    pub edge: String,
    /// Number of members to which the edge is connected.
    pub members: usize,
    pub host: String,
    pub listen: String,
    pub release: String,
    pub up_ms: u64,
    pub connections: u64,
    /// Request statistics for the last hour.
    pub minutes: Vec<Minute>,
    pub wake_failures: Vec<WakeFailure>,
    /// Rejected MQTT connections and messages, newest first.
    pub mqtt_refusals: Vec<MqttRefusal>,
}

/// A rejected connection attempt or message of an MQTT client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[allow(missing_docs)]
pub struct MqttRefusal {
    /// The client's entity, or its user name if it failed to authenticate.
    pub entity: String,
    pub client_id: String,
    /// The client's address.
    pub source: String,
    /// Empty unless a message was rejected.
    pub topic: String,
    pub why: String,
    /// Number of rejections.
    pub times: u64,
    /// Time of the last rejection, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

impl From<v1::MqttRefusal> for MqttRefusal {
    fn from(refusal: v1::MqttRefusal) -> MqttRefusal {
        let v1::MqttRefusal { entity, client_id, source, topic, why, times, at_ms } = refusal;
        MqttRefusal { entity, client_id, source, topic, why, times, at_ms }
    }
}

/// Request statistics for one minute. The newest minute may be incomplete.
#[derive(Clone, Copy, Debug, Serialize)]
#[allow(missing_docs)]
pub struct Minute {
    /// Start of the minute, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Length of the period in which the requests were counted.
    pub counted_ms: u32,
    pub requests: u64,
    /// Requests with a 4xx response.
    pub refused: u64,
    /// Requests with a 5xx response.
    pub failed: u64,
    /// Median latency; `None` if there were no responses.
    pub median_us: Option<u32>,
    /// 99th-percentile latency.
    pub p99_us: Option<u32>,
}

/// The latest failure to wake a managed device.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct WakeFailure {
    /// The id of the device's scl, truncated to 64 characters.
    pub device: String,
    /// Time of the failure, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The reason.
    pub why: String,
}

impl WakeFailure {
    /// Extracts a wake failure from an entry in the list of rejected devices. Edges report such failures there without
    /// a source address, and with `wake` as the OUI.
    pub fn read(listed: &RefusedDevice) -> Option<WakeFailure> {
        let is_failure = listed.oui == "wake" && listed.source == "0.0.0.0";
        is_failure.then(|| WakeFailure {
            device: listed.serial_number.clone(),
            at_ms: listed.at_ms,
            why: listed.why.clone(),
        })
    }
}

impl From<&EdgeMinute> for Minute {
    fn from(minute: &EdgeMinute) -> Minute {
        let EdgeMinute { at_ms, counted_ms, requests, refused, failed, median_us, p99_us } = *minute;
        Minute { at_ms, counted_ms, requests, refused, failed, median_us, p99_us }
    }
}

impl Edge {
    /// Returns the requests per second in the newest minute.
    pub fn rate(&self) -> f64 {
        let newest = self.minutes.last().filter(|minute| minute.counted_ms > 0);
        newest.map_or(0.0, |minute| minute.requests as f64 * 1000.0 / f64::from(minute.counted_ms))
    }
}

/// Combines the members' responses, sorted by host and listen address.
pub fn combine(responses: impl IntoIterator<Item = ConnectedEdge>) -> Vec<Edge> {
    let mut edges: BTreeMap<String, (usize, EdgeReport)> = BTreeMap::new();
    for ConnectedEdge { edge, report } in responses {
        let (members, latest) = edges.entry(edge).or_default();
        *members += 1;
        if let Some(report) = report.filter(|report| report.up_ms >= latest.up_ms) {
            *latest = report;
        }
    }
    let edge = |(edge, (members, report)): (String, (usize, EdgeReport))| Edge {
        edge,
        members,
        host: report.host,
        listen: report.listen,
        release: report.release,
        up_ms: report.up_ms,
        connections: report.connections,
        minutes: report.minutes.iter().map(Minute::from).collect(),
        wake_failures: report.refused_devices.iter().filter_map(WakeFailure::read).collect(),
        mqtt_refusals: report.mqtt_refusals.into_iter().map(MqttRefusal::from).collect(),
    };
    let mut edges: Vec<Edge> = edges.into_iter().map(edge).collect();
    edges.sort_by(|one, other| (&one.host, &one.listen).cmp(&(&other.host, &other.listen)));
    edges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_report_wins() {
        let report = |up_ms, requests| {
            let minute = EdgeMinute { at_ms: 60_000, counted_ms: 20_000, requests, ..EdgeMinute::default() };
            let host = "a".to_owned();
            Some(EdgeReport { host, up_ms, minutes: vec![minute], ..EdgeReport::default() })
        };
        let connected = |edge: &str, report| ConnectedEdge { edge: edge.to_owned(), report };
        let responses = [
            connected("2", report(30, 400)),
            connected("1", None),
            connected("2", report(20, 100)),
            connected("2", None),
        ];
        let edges = combine(responses);
        let shown: Vec<_> =
            edges.iter().map(|edge| (edge.edge.as_str(), edge.members, edge.rate())).collect();
        assert_eq!(shown, [("1", 1, 0.0), ("2", 3, 20.0)]);
    }
}
