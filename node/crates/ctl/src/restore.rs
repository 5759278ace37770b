//! `banyan ctl restore`: brings back a deleted resource while the cluster runs. The leader of its shard does the work.

use crate::{CtlError, NodeArguments, audit, members::Members, output::Output, progress::Progress};
use banyan_client::Actor;
use banyan_model::{Path, Timestamp, onem2m::id};
use banyan_program::output::note;
use banyan_proto::v1::{RestoreReport, RestoreRequest, backup_client::BackupClient};
use clap::Args;
use serde_json::json;
use std::time::Duration;
use tonic::{Code, Status};

/// Number of attempts while the shard's leader changes, and the delay between them.
const ATTEMPTS: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
pub(crate) struct Restore {
    /// Path of the resource, including sclBase, or its oneM2M resource ID
    path: String,
    /// Time of the state to restore: a duration such as 10m, a date or a time
    #[arg(long, value_name = "TIME", value_parser = audit::time, required_unless_present = "from")]
    at: Option<i64>,
    /// Archive or full backup that the nodes can read; default: their `backup.log`
    #[arg(long, value_name = "LOCATION")]
    from: Option<String>,
    /// Delete the resource first if it exists, including everything that was written since
    #[arg(long)]
    replace: bool,
    /// Report what would be restored, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    node: NodeArguments,
}

pub(crate) async fn run(restore: Restore, output: Output) -> Result<(), CtlError> {
    let Restore { path, at, from, replace, dry_run, node } = restore;
    let scl = node.scl().await?;
    let target = scl.local_path(&path).or_else(|| id::path_of(&path)).ok_or(CtlError::Elsewhere(path))?;
    let from = from.unwrap_or_default();
    let mut request = RestoreRequest { path: Some((&target).into()), from, until_ms: at, replace, dry_run };
    let mut members = Members::find(&node).await?;
    let mut attempts = 1;
    let report = loop {
        match attempt(&members, &target, &mut request).await {
            Err(error) if attempts < ATTEMPTS && !matches!(error, CtlError::NotPlaced(_)) => {
                note(format_args!("{error}; retrying"));
            }
            result => break result?,
        }
        attempts += 1;
        tokio::time::sleep(RETRY_DELAY).await;
        members.ask().await;
    };
    let RestoreReport { resources, instances, content_bytes, replaced, .. } = report;
    let path = scl.address(&target);
    let at = at.map(|at| Timestamp(at).to_string());
    let device_note = Some(&report.device_note).filter(|note| !note.is_empty());
    let mut document = json!({
        "path": path, "at": at, "dry_run": dry_run, "replaced": replaced, "resources": resources, "instances": instances,
        "content_bytes": content_bytes, "device": report.device, "device_note": device_note,
    });
    let mut notes = String::new();
    for (key, count, what) in counts(&report) {
        document[key] = count.into();
        notes.extend((count > 0).then(|| format!("{count} {what}.\n")));
    }
    notes += &match (report.device, device_note) {
        (true, None) => "The device gets its record back.\n".to_owned(),
        (true, Some(note)) => format!("The device gets its record back; {note}.\n"),
        (false, Some(note)) => format!("warning: the device does not get its record back: {note}.\n"),
        (false, None) => String::new(),
    };
    output.print(document, || {
        let verb = if dry_run { "Would restore" } else { "Restored" };
        let time = at.map(|at| format!(" as of {at}")).unwrap_or_default();
        let replacing = if replaced { ", replacing the current resource" } else { "" };
        format!("{verb} {path}{time}{replacing}: {resources} resources and {instances} instances with {content_bytes} bytes.\n{notes}")
    })
}

/// Returns the other numbers of a report, each with its JSON key and its explanation.
fn counts(report: &RestoreReport) -> [(&'static str, u64, &'static str); 8] {
    [
        ("kept", report.kept, "resources still exist"),
        ("merged", report.merged, "resources were created again since, and keep their new data"),
        ("raised_limits", report.raised_limits, "containers get their earlier, higher limits back"),
        ("renumbered", report.renumbered, "containers give their new instances other generated names"),
        ("extended", report.extended, "resources have expired since, and get one more day"),
        (
            "skipped",
            report.skipped,
            "resources are left out: expired ones, MQTT sessions and unfinished commands",
        ),
        (
            "above_limits",
            report.above_limits,
            "instances are left out, because the limits of their containers would evict them",
        ),
        (
            "displaced",
            report.displaced,
            "instances are left out, because newer ones have taken their place; run the command again, or use --replace",
        ),
    ]
}

/// Sends the request to the leader. Once the leader has started to write, a retry must continue instead of replacing.
async fn attempt(
    members: &Members<'_>,
    target: &Path,
    request: &mut RestoreRequest,
) -> Result<RestoreReport, CtlError> {
    let shards = members.directory().unwrap_or_default().shards;
    let shard = shards.iter().find(|shard| (shard.first_slot..=shard.last_slot).contains(&target.slot().0));
    let shard = shard.ok_or(CtlError::Leaderless)?.shard;
    let leader = members.at(members.leaders().get(&shard).ok_or(CtlError::NoLeader(shard))?);
    let failed = |status: Status| match status.code() {
        Code::FailedPrecondition | Code::PermissionDenied => CtlError::NotPlaced(status.message().to_owned()),
        Code::Unimplemented => CtlError::NotPlaced(format!("{} needs release 0.4.0 or later", leader.node)),
        _ => leader.refused(status),
    };
    let mut client = BackupClient::new(leader.connect().await?);
    let mut messages =
        client.restore_resource(Actor::request(request.clone())).await.map_err(failed)?.into_inner();
    let mut shown: Option<(String, u64, Progress)> = None;
    while let Some(message) = messages.message().await.map_err(failed)? {
        if let Some(report) = message.report {
            return Ok(report);
        }
        request.replace &= !message.is_writing;
        shown.take_if(|(step, ..)| *step != message.step);
        let (_, done, progress) = shown.get_or_insert_with(|| {
            let what = message.step.clone();
            let progress = if message.total == 0 {
                Progress::of_waiting(what)
            } else {
                Progress::of_steps(what, message.total)
            };
            (message.step, 0, progress)
        });
        progress.advance(message.done.saturating_sub(std::mem::replace(done, message.done)));
    }
    Err(CtlError::NoLeader(shard))
}
