//! Shards whose time is ahead: their lines in `banyan ctl status`, and `banyan ctl shard repair-time`.

use crate::{CtlError, NodeArguments, members::Members, output::Output, status::first_problems, top::span};
use banyan_client::{Actor, cluster};
use banyan_proto::v1::{NodeStatus, TimeRepairRequest, time_repair_client::TimeRepairClient};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

/// A shard that is ahead by less catches up soon. Matches the alert BanyanShardTimeAhead.
const AHEAD_MS_MIN: u64 = 60_000;
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Returns the milliseconds by which shards are ahead.
pub(crate) fn ahead(statuses: &[NodeStatus]) -> BTreeMap<u64, u64> {
    let leaders = cluster::leaders(statuses).into_iter();
    leaders
        .map(|(shard, (status, _))| (shard, status.time_ahead_ms))
        .filter(|(_, ms)| *ms >= AHEAD_MS_MIN)
        .collect()
}

pub(crate) fn attention(ahead: &BTreeMap<u64, u64>) -> String {
    let lines = ahead.iter().map(|(shard, ms)| {
        let by = span(Duration::from_millis(*ms));
        format!("the time of shard {shard} is {by} ahead; check the clocks, then run `banyan ctl shard repair-time {shard}`")
    });
    first_problems(lines, "more shards are ahead")
}

pub(crate) async fn repair(shard: u64, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let members = Members::find(node).await?;
    if !members.directory().is_some_and(|state| state.shards.iter().any(|known| known.shard == shard)) {
        return Err(CtlError::NotPlaced(format!(
            "shard {shard} does not exist; `banyan ctl status` lists the shards"
        )));
    }
    let leader = members.at(members.leaders().get(&shard).ok_or(CtlError::NoLeader(shard))?);
    let request = Actor::request(TimeRepairRequest { shard });
    let report = leader
        .call_with_timeout(REPAIR_TIMEOUT, async |channel| {
            TimeRepairClient::new(channel).repair(request).await
        })
        .await?;
    output.print(
        json!({"shard": shard, "was_ahead_ms": report.was_ahead_ms, "containers": report.containers}),
        || {
            let by = span(Duration::from_millis(report.was_ahead_ms));
            format!("shard {shard} was {by} ahead; containers repaired: {}\n", report.containers)
        },
    )
}
