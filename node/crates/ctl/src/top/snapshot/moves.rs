//! Moves in progress: replicas to other members, and slots to new shards.

use super::{MemberResponses, SnapshotSource, of, shards::name};
use crate::top::table::{Column, Row, Table, column, progress, short_bytes, text};
use banyan_proto::v1::{GroupStatus, ShardInfo};

const COLUMNS: &[Column] =
    &[column("SHARD", 0), column("FROM", 1), column("TO", 0), column("DONE", 0), column("STEP", 0)];

pub(super) fn table(look: &SnapshotSource<'_>) -> Table {
    let shards =
        look.answers.directory().into_iter().flat_map(|state| state.shards.iter().chain(&state.keys));
    Table { columns: COLUMNS, rows: shards.flat_map(|shard| rows(look, shard)).collect() }
}

/// Returns a shard's moves, one per affected member.
fn rows(look: &SnapshotSource<'_>, shard: &ShardInfo) -> Vec<Row> {
    let leader = look.leader(shard.shard);
    let going: Vec<u64> = shard.leaving.iter().chain(&shard.former).copied().collect();
    let from = look.named(&going);
    let votes = |node: &u64| leader.is_some_and(|(_, led)| led.voters.contains(node));
    let coming: Vec<u64> = shard.replicas.iter().copied().filter(|node| !votes(node)).collect();
    let step = |step: &str| vec![row(shard, &from, "-", (None, step.to_owned()))];
    if let Some(split) = &shard.split {
        return vec![row(shard, "-", &name(split.child), (None, "preparing to split".to_owned()))];
    }
    match leader {
        None if shard.moving => step("waiting for a leader"),
        Some((voice, led)) if shard.moving && !coming.is_empty() => {
            let arrives = |node: &u64| row(shard, &from, &look.name(*node), arrival(look, voice, led, *node));
            coming.iter().map(arrives).collect()
        }
        _ if !shard.leaving.is_empty() => step("releasing the old replica"),
        _ if !shard.former.is_empty() => step("deleting the old data"),
        _ if shard.moving => step("changing voters"),
        _ => Vec::new(),
    }
}

/// Returns the progress of a new replica, and its state.
fn arrival(
    look: &SnapshotSource<'_>,
    voice: &MemberResponses,
    led: &GroupStatus,
    node: u64,
) -> (Option<f64>, String) {
    if !led.learners.contains(&node) {
        return (None, "not started".to_owned());
    }
    if led.copy_bytes > 0 {
        let arrived = led.copy_arrived_bytes as f64;
        let all = led.copy_bytes as f64;
        let rate = voice.rate(of(led.group, |group| group.copy_arrived_bytes));
        let rate = rate.map_or(String::new(), |rate| format!(", {}/s", short_bytes(rate)));
        return (Some(arrived / all), format!("copy of {}{rate}", short_bytes(all)));
    }
    let replica =
        look.answers.voice(node).and_then(|voice| of(led.group, |group| group.applied_index)(voice.status()));
    match replica {
        Some(applied) if applied > 0 => {
            let all = led.committed_index.max(applied);
            (Some(applied as f64 / all as f64), format!("{} entries behind", all - applied))
        }
        _ => (None, "waiting for the snapshot".to_owned()),
    }
}

fn row(shard: &ShardInfo, from: &str, to: &str, (done, step): (Option<f64>, String)) -> Row {
    let shard = name(shard.shard);
    Row {
        key: format!("{shard} {to}"),
        cells: vec![text(shard), text(from), text(to), progress(done), text(step)],
        is_trouble: false,
        details: Vec::new(),
    }
}
