//! `banyan ctl usage`: lists the applications and other subtrees that store the most.

use crate::{CtlError, NodeArguments, TIMEOUT, output::Output, table::table};
use banyan_client::internal::{USAGE_TIMEOUT, UsageLine, UsageReport};
use banyan_program::{output::note, table::bytes};
use banyan_proto::v1::UsageRequest;
use futures_util::future::join_all;
use std::time::Duration;

/// The report is incomplete while leaderships move, which they do when a disk becomes full.
const RETRIES_MAX: usize = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) async fn run(node: &NodeArguments, top: u32, output: Output) -> Result<(), CtlError> {
    let (mut report, mut silent) = measure(node, top).await?;
    for _ in 0..RETRIES_MAX {
        if report.missing_shards == 0 || silent > 0 {
            break;
        }
        tokio::time::sleep(RETRY_DELAY).await;
        (report, silent) = measure(node, top).await?;
    }
    output.print(serde_json::json!(report), || text(&report))?;
    match (report.missing_shards, silent) {
        (0, _) => Ok(()),
        (missing, 0) => {
            Err(CtlError::NotPlaced(format!("the list omits {missing} shards without a leader; retry")))
        }
        (_, silent) => Err(CtlError::Silent(silent)),
    }
}

/// Returns the report, and the number of members that did not respond.
async fn measure(node: &NodeArguments, top: u32) -> Result<(UsageReport, usize), CtlError> {
    let directory = node.ask(TIMEOUT, None).await?.directory;
    let directory = directory.ok_or_else(|| CtlError::NotFounded(node.node.clone()))?;
    let request = UsageRequest { subtrees_max: top };
    let responses = join_all(directory.members.iter().map(|member| async move {
        let member = node.at(&member.address);
        member.within(USAGE_TIMEOUT, async |mut admin| admin.usage(request).await).await.map_err(note).ok()
    }))
    .await;
    let silent = responses.iter().filter(|response| response.is_none()).count();
    let report = UsageReport::of(responses.into_iter().flatten(), directory.shards.len(), top);
    Ok((report, silent))
}

fn text(report: &UsageReport) -> String {
    let row = |line: &UsageLine| {
        let share = |quota| format!("{}% of {}", line.bytes.saturating_mul(100) / quota, bytes(quota));
        let quota = line.quota_bytes.map_or_else(|| "-".to_owned(), share);
        vec![line.path.clone(), bytes(line.bytes), line.instances.to_string(), quota]
    };
    let rows = table(&["SUBTREE", "SIZE", "INSTANCES", "QUOTA"], report.usage.iter().map(row).collect());
    format!("{rows}total: {} in {} subtrees\n", bytes(report.bytes), report.subtrees)
}
