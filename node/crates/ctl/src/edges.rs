//! `banyan ctl edges`: lists the cluster's edges with their request statistics.
//!
//! An edge reports its statistics to every member from which it receives deliveries, so one member's response is
//! usually enough. All members are queried anyway, because an edge may not reach all of them.

use crate::{
    CtlError, NodeArguments, TIMEOUT,
    output::Output,
    table::{or_dash, table},
    top::span,
};
use banyan_client::edges::{Edge, MqttRefusal, combine};
use banyan_model::Timestamp;
use banyan_proto::v1::{ConnectedEdge, EdgesQuestion, connected_edges_client::ConnectedEdgesClient};
use std::time::Duration;
use tokio::task::JoinSet;

pub(crate) async fn run(node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let (connected, members) = connected(node).await?;
    let edges = combine(connected);
    output.print(serde_json::json!({ "edges": edges }), || shown(&edges, members))
}

/// Returns the edges that each member reports, and the number of members.
pub(crate) async fn connected(node: &NodeArguments) -> Result<(Vec<ConnectedEdge>, usize), CtlError> {
    let status = node.ask(TIMEOUT, None).await?;
    let members = status.directory.map(|directory| directory.members).unwrap_or_default();
    let mut questions = JoinSet::new();
    for member in &members {
        let member = node.at(&member.address);
        questions.spawn(async move {
            let list = async |channel| ConnectedEdgesClient::new(channel).list(EdgesQuestion {}).await;
            member.call_with_timeout(TIMEOUT, list).await
        });
    }
    let mut connected = Vec::new();
    let mut errors = Vec::new();
    for response in questions.join_all().await {
        match response {
            Ok(response) => connected.extend(response.edges),
            Err(error) => errors.push(error),
        }
    }
    if errors.len() == members.len()
        && let Some(error) = errors.pop()
    {
        return Err(error);
    }
    Ok((connected, members.len()))
}

fn shown(edges: &[Edge], members: usize) -> String {
    let row = |edge: &Edge| {
        let minute = edge.minutes.last();
        let milliseconds = |time: Option<u32>| match time {
            Some(us) => format!("{:.1} ms", f64::from(us) / 1e3),
            None => "-".to_owned(),
        };
        vec![
            or_dash(&edge.host),
            or_dash(&edge.listen),
            or_dash(&edge.release),
            span(Duration::from_millis(edge.up_ms)),
            format!("{} of {members}", edge.members),
            edge.connections.to_string(),
            format!("{:.0}", edge.rate()),
            minute.map_or(0, |minute| minute.failed).to_string(),
            milliseconds(minute.and_then(|minute| minute.median_us)),
            milliseconds(minute.and_then(|minute| minute.p99_us)),
        ]
    };
    let header =
        ["HOST", "ADDRESS", "RELEASE", "UP", "NODES", "CONNECTIONS", "REQUESTS/S", "FAILED", "MEDIAN", "P99"];
    let mut text = table(&header, edges.iter().map(row).collect());
    let refusals: Vec<&MqttRefusal> = edges.iter().flat_map(|edge| &edge.mqtt_refusals).collect();
    if !refusals.is_empty() {
        text += &format!("\nMQTT rejections:\n{}", refused(&refusals));
    }
    text
}

fn refused(refusals: &[&MqttRefusal]) -> String {
    let row = |refusal: &&MqttRefusal| {
        vec![
            time(refusal.at_ms),
            or_dash(&refusal.entity),
            or_dash(&refusal.client_id),
            refusal.source.clone(),
            or_dash(&refusal.topic),
            refusal.times.to_string(),
            refusal.why.clone(),
        ]
    };
    let header = ["LAST SEEN", "ENTITY", "CLIENT", "FROM", "TOPIC", "COUNT", "REASON"];
    table(&header, refusals.iter().map(row).collect())
}

/// Formats a timestamp from an edge, truncated to seconds.
pub(crate) fn time(at_ms: u64) -> String {
    Timestamp(i64::try_from(at_ms).unwrap_or(i64::MAX) / 1_000 * 1_000).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_client::edges::Minute;

    #[test]
    fn an_edge_that_does_not_report_is_listed() {
        let minute = Minute {
            at_ms: 0,
            counted_ms: 30_000,
            requests: 3_000,
            refused: 7,
            failed: 2,
            median_us: Some(800),
            p99_us: Some(12_345),
        };
        let edge = |host: &str, minutes| Edge {
            edge: "1".to_owned(),
            members: 2,
            host: host.to_owned(),
            listen: String::new(),
            release: "0.2.0".to_owned(),
            up_ms: 3_600_000,
            connections: 5,
            minutes,
            wake_failures: Vec::new(),
            mqtt_refusals: Vec::new(),
        };
        let text = shown(&[edge("", Vec::new()), edge("edge-0", vec![minute])], 3);
        let rows = text.trim_start().lines().skip(1).map(|line| line.split("  ").map(str::trim));
        let rows: Vec<Vec<&str>> = rows.map(|row| row.filter(|cell| !cell.is_empty()).collect()).collect();
        assert_eq!(rows[0][5..], ["5", "0", "0", "-", "-"], "{text}");
        assert_eq!(rows[1][4..], ["2 of 3", "5", "100", "2", "0.8 ms", "12.3 ms"], "{text}");
    }
}
