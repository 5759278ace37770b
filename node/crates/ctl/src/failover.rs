//! `banyan ctl promote`, `demote` and `shard reject-entry`, and the backup's lines in `banyan ctl status`.

use crate::{CtlError, NodeArguments, members::Members, output::Output, progress::Progress};
use banyan_client::{Actor, cluster::number, internal::FailoverStatus};
use banyan_model::Timestamp;
use banyan_program::output::note;
use banyan_proto::v1::{
    DemoteRequest, PromoteReport, PromoteRequest, RejectEntryRequest, failover_client::FailoverClient,
};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Code, Response, Status, transport::Channel};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The Raft group of the cluster metadata.
const METADATA_GROUP: u64 = 0;

pub(crate) async fn promote(force: bool, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let call = async |mut leader: FailoverClient<Channel>| {
        leader.promote(Actor::request(PromoteRequest { force })).await
    };
    let PromoteReport { is_changed, fenced, warning } = call_leader(node, CHANGE_TIMEOUT, call).await?;
    let fenced = (fenced != 0).then(|| number(fenced));
    let warning = Some(warning).filter(|warning| !warning.is_empty());
    output.print(
        json!({ "mode": "active", "changed": is_changed, "fenced": fenced, "warning": warning }),
        || {
            let mut text = if is_changed {
                "The cluster accepts writes.\n"
            } else {
                "The cluster already accepts writes.\n"
            }
            .to_owned();
            text.extend(fenced.iter().map(|old| {
                format!("Cluster {old} is fenced: its nodes reject writes once they reach its archive.\n")
            }));
            text.extend(warning.iter().map(|warning| format!("warning: {warning}\n")));
            text
        },
    )
}

pub(crate) async fn demote(wait: Duration, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let progress = Progress::of_waiting("waiting until the archive has every write".to_owned());
    let call =
        async |mut leader: FailoverClient<Channel>| leader.demote(Actor::request(DemoteRequest {})).await;
    let report = call_leader(node, wait, call).await.map_err(|error| match error {
        CtlError::Timeout(_) => CtlError::NotDone(
            "the archive does not have every write yet; `banyan ctl status` shows why. Run the command again, or cancel the \
             move with `banyan ctl promote`"
                .to_owned(),
        ),
        error => error,
    })?;
    drop(progress);
    let until = Timestamp(report.until_ms).to_string();
    output.print(json!({ "mode": "demoted", "archive": report.archive, "until": until }), || {
        format!(
            "The cluster is read-only, and its archive has every write. Start the new cluster with:\n\n\
             restore = {:?}\nrestore_until = {until:?}\nrestore_read_only = true\n",
            report.archive
        )
    })
}

pub(crate) async fn reject_entry(
    shard: u64,
    index: u64,
    dry_run: bool,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    let call = async |mut leader: FailoverClient<Channel>| {
        leader.reject_entry(Actor::request(RejectEntryRequest { group: shard, index, dry_run })).await
    };
    let failure = call_leader(node, CHANGE_TIMEOUT, call).await?.failure;
    let failure = Some(failure).filter(|failure| !failure.is_empty());
    output.print(json!({ "shard": shard, "index": index, "dry_run": dry_run, "failure": failure }), || {
        match failure {
            None => format!("Entry {index} of shard {shard} is already rejected.\n"),
            Some(failure) if dry_run => format!("Would reject entry {index} of shard {shard}: {failure}\n"),
            Some(failure) => format!(
                "Rejected entry {index} of shard {shard}: {failure}\nIts replicas are starting again; check `banyan ctl status`.\n"
            ),
        }
    })
}

/// Calls the metadata leader, and retries temporary errors for up to `wait`.
async fn call_leader<T>(
    node: &NodeArguments,
    wait: Duration,
    call: impl AsyncFn(FailoverClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, CtlError> {
    let deadline = Instant::now() + wait;
    let mut members = Members::find(node).await?;
    let mut reported = String::new();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let result = match members.leaders().get(&METADATA_GROUP) {
            Some(leader) => {
                members
                    .at(leader)
                    .call_with_timeout(left, async |channel| call(FailoverClient::new(channel)).await)
                    .await
            }
            None => Err(CtlError::Leaderless),
        };
        let error = match result {
            Ok(report) => return Ok(report),
            Err(CtlError::Refused { status, .. }) if status.code() == Code::FailedPrecondition => {
                return Err(CtlError::NotPlaced(status.message().to_owned()));
            }
            Err(CtlError::Refused { node, status }) if status.code() == Code::Unimplemented => {
                return Err(CtlError::NotPlaced(format!("{node} needs release 0.5.0 or later")));
            }
            Err(error) => error,
        };
        let is_permanent =
            matches!(&error, CtlError::Refused { status, .. } if status.code() != Code::Unavailable);
        if is_permanent || Instant::now() + RETRY_DELAY >= deadline {
            return Err(error);
        }
        if std::mem::replace(&mut reported, error.to_string()) != reported {
            note(format_args!("{error}; retrying"));
        }
        sleep(RETRY_DELAY).await;
        members.ask().await;
    }
}

/// Returns the lines of `banyan ctl status`.
pub(crate) fn status_lines(status: &FailoverStatus) -> String {
    let mut text = String::new();
    if let Some(backup) = &status.backup {
        let time = match (&backup.restorable_until, &backup.checked) {
            (Some(time), _) => format!("restorable until {time}"),
            (None, Some(_)) => "no recent time is restorable".to_owned(),
            (None, None) => "not read back yet".to_owned(),
        };
        let keys: Vec<&str> = backup.keys.iter().map(|key| &*key.id).collect();
        let keys = if keys.is_empty() {
            String::new()
        } else {
            format!("; key-encryption keys: {}", keys.join(", "))
        };
        text = format!("backup    {}: {time}{keys}\n", backup.archive);
    }
    text.extend(status.problems.iter().map(|problem| format!("attention {problem}\n")));
    text
}
