//! Storage usage, as shown by `banyan ctl usage` and the console.

use banyan_proto::v1::{SubtreeUsage, UsageResponse};
use serde::Serialize;
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// Timeout for a member's response, for which it reads every resource of the shards that it leads.
pub const USAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// The usage of a cluster; its JSON form is the output of `banyan ctl usage -o json`.
#[derive(Debug, Serialize)]
pub struct UsageReport {
    /// The largest subtrees, in descending order.
    pub usage: Vec<UsageLine>,
    /// The number of all subtrees.
    pub subtrees: u64,
    /// The size of all subtrees.
    pub bytes: u64,
    /// The number of shards that no member has measured.
    pub missing_shards: usize,
}

/// The usage of one subtree.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct UsageLine {
    pub path: String,
    pub bytes: u64,
    pub instances: u64,
    pub quota_bytes: Option<u64>,
}

impl UsageReport {
    /// Combines the members' responses. Two of them may report the same shard if its leader has changed.
    pub fn of(
        responses: impl IntoIterator<Item = UsageResponse>,
        shards: usize,
        lines_max: u32,
    ) -> UsageReport {
        let mut totals = BTreeMap::new();
        let mut lines = BTreeMap::new();
        for response in responses {
            totals.extend(response.shards.into_iter().map(|total| (total.shard, total)));
            for SubtreeUsage { path, bytes, instances, quota_bytes } in response.largest {
                let quota_bytes = (quota_bytes > 0).then_some(quota_bytes);
                lines.insert(path.clone(), UsageLine { path, bytes, instances, quota_bytes });
            }
        }
        let mut usage: Vec<UsageLine> = lines.into_values().collect();
        usage.sort_by_key(|line| Reverse(line.bytes));
        usage.truncate(lines_max as usize);
        UsageReport {
            usage,
            subtrees: totals.values().map(|total| total.subtrees).sum(),
            bytes: totals.values().map(|total| total.bytes).sum(),
            missing_shards: shards.saturating_sub(totals.len()),
        }
    }
}
