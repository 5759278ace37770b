//! Ends commands whose devices stay silent.
//!
//! The end of a command comes with a later session of its device. If the device never comes back, the command ends here, and
//! its outcome is unknown. A command that was cancelled before its device fetched it ends here, too.

use crate::{
    clock,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Operation, Representation, ResourceType, Value, command_values, execute, primitive::Conditions,
    record::Resource, represent,
};
use std::time::Duration;

/// Interval of the checks.
const LOOK: Duration = Duration::from_secs(60);
/// Time for which a device that has a command may be silent, beyond the delay that the command asks for.
const SILENT_MS: i64 = 24 * 3_600_000;
/// Number of commands read at once.
const PAGE: usize = 256;

/// Runs until it is dropped.
pub(super) async fn run(shard: ShardHandle) {
    loop {
        tokio::time::sleep(LOOK).await;
        if let Err(error) = look(&shard).await {
            // Another node leads the shard, or this one does soon.
            let error = &error as &dyn std::error::Error;
            tracing::debug!(shard = shard.id().0, error, "commands are not readable now");
        }
    }
}

async fn look(shard: &ShardHandle) -> Result<(), ShardError> {
    let mut after = None;
    loop {
        let (commands, next) = shard.resources_of(ResourceType::ExecInstance, after.as_deref(), PAGE)?;
        for path in commands {
            let Some(command) = shard.resource(&path)? else { continue };
            if let Some(why) = end(&command.representation, clock::now().0) {
                shard.group().wake().await;
                finish(shard, &command, why).await?;
            }
        }
        after = next;
        if after.is_none() {
            return Ok(());
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the fault with which a command ends now: its code and text.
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
            Some(("9002", "outcome unknown: the device has been silent for a day"))
        }
        _ => None,
    }
}

/// Ends a command unless its device does so at this moment.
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
    tracing::info!(command = %path, text, status = ?answer.status, "a command ends without its device");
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
    fn a_command_ends_after_a_silent_day() {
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
