//! Deliveries per member: notifications, announcements and asynchronous requests.

use super::SnapshotSource;
use crate::top::table::{Column, Row, Table, column, count, figure, text};
use banyan_proto::v1::{NodeInfo, NodeStatus};

/// The table's columns. The outcome columns are named after the `result` label of `banyan_deliveries_total`.
const COLUMNS: &[Column] = &[
    column("NODE", 0),
    column("EDGES", 2),
    column("QUEUES", 0),
    column("CONFIRMED/S", 0),
    column("FAILED/S", 0),
    column("PASSED ON/S", 3),
    column("CARRIED OUT/S", 4),
    column("REFUSED", 3),
    column("GIVEN UP", 1),
    column("EXPIRED", 4),
];

pub(super) fn table(look: &SnapshotSource<'_>) -> Table {
    let mut rows: Vec<Row> = look.answers.members().iter().map(|member| row(look, member)).collect();
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    Table { columns: COLUMNS, rows }
}

fn row(look: &SnapshotSource<'_>, member: &NodeInfo) -> Row {
    let voice = look.answers.voice(member.node);
    let all = |result: &'static str| {
        move |status: &NodeStatus| {
            let results = &status.deliveries.as_ref()?.results;
            results.iter().find(|delivered| delivered.result == result).map(|delivered| delivered.count)
        }
    };
    let rate = |result| figure(voice.and_then(|voice| voice.rate(all(result))));
    let total = |result| count(voice.and_then(|voice| all(result)(voice.status())));
    let deliveries = voice.and_then(|voice| voice.status().deliveries.as_ref());
    let name = look.name(member.node);
    Row {
        key: name.clone(),
        cells: vec![
            text(name),
            count(deliveries.map(|deliveries| deliveries.edges)),
            count(deliveries.map(|deliveries| deliveries.queues)),
            rate("confirmed"),
            rate("failed"),
            rate("passed_on"),
            rate("carried_out"),
            total("refused"),
            total("given_up"),
            total("expired"),
        ],
        is_trouble: deliveries.is_some_and(|deliveries| deliveries.edges == 0),
        details: vec![match deliveries {
            Some(deliveries) if deliveries.edges == 0 => {
                "no edge accepts deliveries; notifications are queued".to_owned()
            }
            _ => String::new(),
        }],
    }
}
