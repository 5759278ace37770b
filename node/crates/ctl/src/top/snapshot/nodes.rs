//! The state and load of each member.

use super::{SnapshotSource, of};
use crate::{
    status::Member,
    table::or_dash,
    top::table::{Column, Row, Table, bytes, column, count, figure, percent, short_bytes, span, text, time},
};
use banyan_proto::v1::{NodeInfo, NodeStatus, ProcessStatus, StorageStatus};
use std::{collections::HashMap, time::Duration};

const COLUMNS: &[Column] = &[
    column("NODE", 0),
    column("STATE", 0),
    column("ZONE", 4),
    column("RELEASE", 7),
    column("LEADS", 1),
    column("REPLICAS", 2),
    column("ENTRIES/S", 1),
    column("LAG", 1),
    column("SYNC MS", 6),
    column("CPU", 2),
    column("MEMORY", 3),
    column("DISK", 3),
    column("FREE", 5),
    column("UP", 8),
];

pub(super) fn table(look: &SnapshotSource<'_>) -> Table {
    let mut lags: HashMap<&str, Option<u64>> = HashMap::new();
    for replica in look.cluster.groups.iter().flat_map(|group| &group.replicas) {
        let lag = lags.entry(&replica.node).or_default();
        *lag = replica.lag.max(*lag);
    }
    let lag = |member: &Member| lags.get(member.node.as_str()).copied().flatten();
    let members = look.answers.members().iter().zip(&look.cluster.members);
    let mut rows: Vec<Row> = members.map(|(info, member)| row(look, info, member, lag(member))).collect();
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    Table { columns: COLUMNS, rows }
}

fn row(look: &SnapshotSource<'_>, info: &NodeInfo, member: &Member, lag: Option<u64>) -> Row {
    let voice = look.answers.voice(info.node);
    let status = voice.map(|voice| voice.status());
    let process = status.and_then(|status| status.process.as_ref());
    let storage = status.and_then(|status| status.storage.as_ref());
    let groups_led = status.iter().flat_map(|status| &status.groups).filter(|group| group.role == "Leader");
    let entries = groups_led.filter_map(|group| voice?.rate(of(group.group, |group| group.applied_index)));
    let sync_us = voice.and_then(|voice| {
        let storage = |figure: fn(&StorageStatus) -> u64| {
            move |status: &NodeStatus| status.storage.as_ref().map(figure)
        };
        voice.mean_us(storage(|storage| storage.syncs_us), storage(|storage| storage.syncs))
    });
    let cpu_ms = voice.and_then(|voice| voice.rate(|status| Some(status.process.as_ref()?.cpu_ms)));
    let up = process.map(|process| Duration::from_millis(process.up_ms));
    let name = look.name(info.node);
    let (does, why) = condition(look, info, process);
    let standing = (member.state != "member").then_some(member.state);
    let state = match (standing, does) {
        (Some(standing), "ready") => standing.to_owned(),
        (Some(standing), trouble) => format!("{standing}, {trouble}"),
        (None, does) => does.to_owned(),
    };
    Row {
        key: name.clone(),
        cells: vec![
            text(name),
            text(state),
            text(&member.zone),
            text(&member.release),
            count(Some(member.leads as u64)),
            count(Some((member.replicas + member.leaving) as u64)),
            figure(voice.map(|_| entries.fold(0.0, |sum, rate| sum + rate))),
            count(lag),
            figure(sync_us.map(|us| us / 1_000.0)),
            percent(cpu_ms.map(|ms| ms / 1_000.0)),
            bytes(process.map(|process| process.resident_bytes)),
            bytes(storage.map(|storage| storage.disk_bytes)),
            bytes(storage.map(|storage| storage.free_bytes)),
            time(up),
        ],
        is_trouble: matches!(does, "silent" | "not ready"),
        details: vec![
            format!(
                "{}  {}, release {}, zone {}{}{}",
                member.address,
                member.node,
                member.release,
                or_dash(&member.zone),
                up.map_or(String::new(), |up| format!(", up {}", span(up))),
                storage.map_or(String::new(), |storage| format!(
                    ", {} free",
                    short_bytes(storage.free_bytes as f64)
                )),
            ),
            why,
        ],
    }
}

/// Returns a member's state, and the reason if it is unhealthy.
fn condition(
    look: &SnapshotSource<'_>,
    info: &NodeInfo,
    process: Option<&ProcessStatus>,
) -> (&'static str, String) {
    if let Some(why) = look.answers.failure(info) {
        return ("silent", why.to_owned());
    }
    if look.answers.voice(info.node).is_none() {
        return ("asked", String::new());
    }
    match process {
        Some(process) if !process.not_ready.is_empty() => ("not ready", process.not_ready.clone()),
        _ => ("ready", String::new()),
    }
}
