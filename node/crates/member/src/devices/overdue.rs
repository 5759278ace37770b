//! Expires the commands of unresponsive devices.
//!
//! A device reports the result of a command in a later session. If the device never returns, this module finishes the
//! command with an unknown outcome. It also finishes commands that were canceled before the device fetched them.

use crate::{
    clock,
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Operation, Path, Representation, ResourceType, Value, command_values, execute, primitive::Conditions,
    record::Resource, represent,
};
use banyan_proto::v1::{self, DeviceEventCause};
use banyan_registry::history;
use std::time::Duration;

/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which a device with a running command may be unresponsive, in addition to the delay that the command
/// specifies.
const SILENT_MS: i64 = 24 * 3_600_000;
/// Number of commands read per page.
const PAGE: usize = 256;

/// Checks for overdue commands until the future is dropped.
pub(super) async fn run(shard: ShardHandle, router: RequestRouter) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Err(error) = look(&shard, &router).await {
            // Another node leads the shard, or this node is not ready to lead yet.
            let error = &error as &dyn std::error::Error;
            tracing::debug!(shard = shard.id().0, error, "cannot read the shard's device commands now");
        }
    }
}

async fn look(shard: &ShardHandle, router: &RequestRouter) -> Result<(), RegistryFailure> {
    let mut after = None;
    loop {
        let (commands, next) = shard.resources_of(ResourceType::ExecInstance, after.as_deref(), PAGE)?;
        for path in commands {
            let Some(command) = shard.resource(&path)? else { continue };
            if let Some(why) = end(&command.representation, clock::now().0) {
                shard.group().wake().await;
                finish(shard, &command, why).await?;
                router.add_events(shard, failure(&path, why).into_iter().collect()).await?;
            }
        }
        after = next;
        if after.is_none() {
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the fault code and text with which to finish a command now, if any.
fn end(command: &Representation, now: i64) -> Option<(&'static str, &'static str)> {
    let result = |name| command_values::pairs(command.get("execResult")).find(|(known, _)| *known == name);
    let sent_at = result("sentTime").and_then(|(_, time)| banyan_model::Timestamp::parse(time));
    let delays = command_values::pairs(command.get("execReqArgs"))
        .filter(|(name, _)| matches!(*name, "delaySeconds" | "windowEnd"))
        .filter_map(|(_, seconds)| seconds.trim().parse::<u32>().ok());
    let delay = i64::from(delays.max().unwrap_or(0)) * 1_000;
    match (command.text("execStatus")?, sent_at) {
        ("CANCELLING", None) => Some(("9001", "cancelled before it was sent")),
        ("STARTED" | "CANCELLING", Some(sent_at)) if now > sent_at.0 + delay + SILENT_MS => {
            Some(("9002", "outcome unknown: the device reported no result within a day"))
        }
        _ => None,
    }
}

/// Returns the event for the history of a command's device.
fn failure(command: &Path, (code, text): (&str, &str)) -> Option<v1::DeviceEvents> {
    let [scls, name, objects, command, ..] = command.segments() else { return None };
    let event = history::event(
        DeviceEventCause::CommandFailed,
        &format!("{command}: {code} {text}"),
        String::new(),
        clock::now().0,
    );
    (scls == "scls" && objects == "mgmtObjs").then(|| v1::DeviceEvents {
        name: name.clone(),
        is_managed: true,
        events: vec![event],
    })
}

/// Finishes a command, unless its device updates it concurrently.
async fn finish(
    shard: &ShardHandle,
    command: &Resource,
    (code, text): (&str, &str),
) -> Result<(), ShardError> {
    let Resource { path, representation, .. } = command;
    let old_results = command_values::pairs(representation.get("execResult"));
    let sent_time = old_results.filter(|(name, _)| *name == "sentTime");
    let results = [("faultCode", code), ("faultString", text)].into_iter().chain(sent_time);
    let results = results.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut ended = Representation::new(representation.resource_type);
    ended.set("execStatus", Value::Text("FINISHED".to_owned()));
    ended.set("execResult", command_values::results(results));
    let conditions = Conditions { if_match: vec![represent::etag(command)], ..Conditions::default() };
    let operation = Operation::Update { path: path.clone(), representation: ended, conditions };
    let answer = shard.operate(operation).await?;
    tracing::info!(command = %path, text, status = ?answer.status, "finishing a command without a result from its device");
    let action = command_values::pairs(representation.get("execReqArgs"));
    let action = action.filter(|(name, _)| *name == execute::ACTION).find_map(|(_, action)| {
        let path = shard.scl().local_path(action)?;
        Some((path.parent()?.parent()?, action))
    });
    let Some((reporting, action)) = action else { return Ok(()) };
    shard.report_action(&reporting, action, false).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::Timestamp;

    #[test]
    fn a_command_expires_after_a_day_without_a_response() {
        let command = |status: &str, sent: Option<i64>, delay: &str| {
            let mut command = Representation::new(ResourceType::ExecInstance);
            command.set("execStatus", Value::Text(status.to_owned()));
            let sent = sent.map(|at| ("sentTime".to_owned(), Timestamp(at).to_string()));
            command.set("execResult", command_values::results(sent));
            let arguments = [("delaySeconds".to_owned(), delay.to_owned())];
            command.set("execReqArgs", command_values::arguments(arguments));
            command
        };
        for (status, sent, delay, now, code) in [
            ("INITIATED", None, "0", SILENT_MS * 9, None),
            ("STARTED", Some(0), "0", SILENT_MS, None),
            ("STARTED", Some(0), "0", SILENT_MS + 1, Some("9002")),
            ("STARTED", Some(0), "60", SILENT_MS + 1, None),
            ("CANCELLING", Some(0), "0", 1, None),
            ("CANCELLING", None, "0", 1, Some("9001")),
            ("FINISHED", Some(0), "0", SILENT_MS * 9, None),
        ] {
            let ended = end(&command(status, sent, delay), now).map(|(code, _)| code);
            assert_eq!(ended, code, "{status} {sent:?} {delay}");
        }
    }
}
