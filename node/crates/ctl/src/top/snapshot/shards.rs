//! Raft groups: leaders, load, and progress of their replicas.

use super::{SnapshotSource, of};
use crate::{
    status::{Group, KEYS, Replica, named},
    top::table::{Column, Row, Table, bytes, column, count, figure, text},
};

const COLUMNS: &[Column] = &[
    column("GROUP", 0),
    column("STATE", 0),
    column("LEADER", 0),
    column("REPLICAS", 3),
    column("ENTRIES/S", 1),
    column("WRITE MS", 1),
    column("QUEUE", 2),
    column("LAG", 1),
    column("TERM", 4),
    column("APPLIED", 5),
    column("SIZE", 6),
    column("ON", 7),
];

pub(super) fn table(look: &SnapshotSource<'_>) -> Table {
    Table { columns: COLUMNS, rows: look.cluster.groups.iter().map(|group| row(look, group)).collect() }
}

/// Returns a group's name, shorter than elsewhere because there is only one key group.
pub(super) fn name(group: u64) -> String {
    if group == KEYS { "keys".to_owned() } else { named(group) }
}

fn row(look: &SnapshotSource<'_>, group: &Group) -> Row {
    let id = group.group;
    let (voice, led) = look.leader(id).unzip();
    let rate = voice.and_then(|voice| voice.rate(of(id, |group| group.applied_index)));
    let write_us =
        voice.and_then(|voice| voice.mean_us(of(id, |group| group.writes_us), of(id, |group| group.writes)));
    let unseen = look.unseen_leader(id).filter(|_| led.is_none());
    let nodes: Vec<u64> =
        group.replicas.iter().filter_map(|replica| u64::from_str_radix(&replica.node, 16).ok()).collect();
    let answering = group.replicas.iter().filter(|replica| replica.role.is_some()).count();
    let replica = |(replica, node): (&Replica, &u64)| {
        let does = match (&replica.role, replica.lag) {
            (None, _) => "silent".to_owned(),
            (Some(role), Some(lag)) if lag > 0 => format!("{role}, {lag} behind"),
            (Some(role), _) => role.clone(),
        };
        format!("{} {does}", look.name(*node))
    };
    let replicas = group.replicas.iter().zip(&nodes).map(replica).collect::<Vec<_>>().join("; ");
    let slots =
        group.first_slot.iter().zip(&group.last_slot).map(|(first, last)| format!("slots {first} to {last}"));
    Row {
        key: name(id),
        cells: vec![
            text(name(id)),
            text(if unseen.is_some() { "unseen" } else { group.state }),
            text(led.map(|led| led.leader).or(unseen).map(|leader| look.name(leader)).unwrap_or_default()),
            text(format!("{answering}/{}", group.replicas.len())),
            figure(rate),
            figure(write_us.map(|us| us / 1_000.0)),
            count(led.map(|led| led.proposals_in_flight)),
            count(group.replicas.iter().filter_map(|replica| replica.lag).max()),
            count(led.map(|led| led.term)),
            count(led.map(|led| led.applied_index)),
            bytes(led.map(|led| led.size_bytes).filter(|size| *size > 0)),
            text(look.named(&nodes)),
        ],
        is_trouble: look.is_leaderless(group),
        details: vec![replicas, slots.collect()],
    }
}
