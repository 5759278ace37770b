//! One attempt to execute a campaign's command on a device: its execInstance, and the result that follows from it.
//!
//! The name of the execInstance follows from the campaign and the number of the attempt, so no retry can create a second one.

use super::{CampaignId, Rollout, results};
use crate::{Protocol, values};
use banyan_model::{Path, Representation, ResourceType, Timestamp, Value, command_values};
use banyan_proto::v1::{self, CampaignState};

/// Time within which a device must report the target version after it has reported success.
pub const VERSION_MS: i64 = 5 * 60_000;
const NAME_PREFIX: &str = "campaign-";
/// The name of the result that marks a command which its campaign has withdrawn.
const WITHDRAWN: &str = "withdrawn";
/// The name of the result that is `false` if a session has proved that the device did not receive the command.
const DELIVERED: &str = "delivered";
/// Number of undelivered commands that are repeated without counting as failures. More of them point to the device, not to an edge.
const UNDELIVERED_MAX: u32 = 3;

/// What has become of a running attempt.
#[derive(Clone, PartialEq, Debug)]
pub enum Observation {
    /// The device has not received the command yet, and may receive it now.
    Unsent,
    /// The device has the command, or has yet to report the target version.
    Executing,
    /// The device has not received the command, and must not receive it now.
    MustWithdraw,
    /// The attempt has ended with this result.
    Ended(v1::CampaignResult),
}

/// Returns the execInstance of a result's last attempt.
pub fn instance(campaign: CampaignId, device: &str, result: &v1::CampaignResult) -> Path {
    // TR-069 allows 32 characters in a CommandKey.
    let name = format!("{NAME_PREFIX}{:012x}-{}", campaign.0 >> 16, result.attempt);
    command(device, &result.command).child("execInstances").child(name)
}

/// Returns the mgmtCmd of a device that has this name.
pub fn command(device: &str, name: &str) -> Path {
    Protocol::Tr069.path(device).child("mgmtObjs").child(name)
}

/// Returns true for an execInstance that a session may send only after the device's leader has checked it for that session.
pub fn needs_check(path: &Path, instance: &Representation) -> bool {
    path.name().is_some_and(|name| name.starts_with(NAME_PREFIX))
        && instance.text("execStatus") == Some("INITIATED")
}

/// Returns the result of a device whose next attempt starts.
pub fn start(
    rollout: &Rollout,
    record: &v1::DeviceRecord,
    before: Option<&v1::CampaignResult>,
) -> v1::CampaignResult {
    let own = before.filter(|before| results::belongs_to(before, record));
    v1::CampaignResult {
        campaign: rollout.name().to_owned(),
        state: CampaignState::Running.into(),
        device_created_ms: record.created_ms,
        command: rollout.settings.command.clone(),
        attempt: before.map_or(0, |before| before.attempt) + 1,
        failures: own.map_or(0, |own| own.failures),
        undelivered: own.map_or(0, |own| own.undelivered),
        round: rollout.settings.round,
        ..v1::CampaignResult::default()
    }
}

/// Returns the result after a failed attempt.
pub fn failed(rollout: &Rollout, result: &v1::CampaignResult, fault: &str) -> v1::CampaignResult {
    let failures = result.failures + 1;
    let state =
        if failures < rollout.settings.order.tries { CampaignState::Pending } else { CampaignState::Failed };
    v1::CampaignResult { state: state.into(), failures, fault: values::printable(fault), ..result.clone() }
}

/// Returns a result with another state and no fault.
pub fn with_state(result: &v1::CampaignResult, state: CampaignState) -> v1::CampaignResult {
    v1::CampaignResult { state: state.into(), fault: String::new(), ..result.clone() }
}

/// Returns the update that withdraws an execInstance.
pub fn withdrawal() -> Representation {
    unsent("withdrawn by its campaign before it was sent", Some((WITHDRAWN, "true")))
}

/// Returns the update that finishes an unsent execInstance with a fault, and optionally with a result that marks the cause.
pub fn unsent(fault: &str, mark: Option<(&str, &str)>) -> Representation {
    let results = [("faultCode", "9001"), ("faultString", fault)].into_iter().chain(mark);
    let mut update = Representation::new(ResourceType::ExecInstance);
    update.set("execStatus", Value::Text("FINISHED".to_owned()));
    update.set(
        "execResult",
        command_values::results(results.map(|(name, value)| (name.to_owned(), value.to_owned()))),
    );
    update
}

/// Evaluates a running attempt. `record` is `None` if the device has no record.
pub fn observe(
    rollout: &Rollout,
    record: Option<&v1::DeviceRecord>,
    result: &v1::CampaignResult,
    instance: Option<&Representation>,
    now_ms: i64,
) -> Observation {
    let Some(record) = record.filter(|record| results::belongs_to(result, record)) else {
        return Observation::Ended(with_state(result, CampaignState::Skipped));
    };
    // The version is better evidence than a fault, such as an unknown outcome.
    let failure = |why: &str| {
        Observation::Ended(if rollout.is_up_to_date(record) {
            with_state(result, CampaignState::Succeeded)
        } else {
            failed(rollout, result, why)
        })
    };
    let Some(instance) = instance else { return failure("outcome unknown: the execInstance was deleted") };
    let order = &rollout.settings.order;
    let is_late = now_ms.saturating_sub(sent_at(instance).unwrap_or(result.at_ms)) >= order.timeout_ms();
    if instance.text("execStatus") != Some("FINISHED") {
        return match (is_sent(instance), is_late) {
            (true, true) => failure(&no_result(order.minutes)),
            (true, false) => Observation::Executing,
            (false, false) if rollout.may_send(record, now_ms) => Observation::Unsent,
            (false, _) => Observation::MustWithdraw,
        };
    }
    if execution_result(instance, WITHDRAWN).is_some() {
        return Observation::Ended(with_state(result, CampaignState::Pending));
    }
    if execution_result(instance, DELIVERED) == Some("false") && result.undelivered < UNDELIVERED_MAX {
        let pending = with_state(result, CampaignState::Pending);
        return Observation::Ended(v1::CampaignResult { undelivered: result.undelivered + 1, ..pending });
    }
    if let Some(fault) = fault(instance) {
        return failure(&fault);
    }
    let finished_ms = instance.datetime("lastModifiedTime").unwrap_or_default().0;
    match &rollout.settings.version {
        // A device that has rolled back reports success, too.
        Some(version) if !rollout.is_up_to_date(record) => {
            if is_late || now_ms.saturating_sub(finished_ms) >= VERSION_MS {
                failure(&wrong_version(values::get(&record.facts, "firmware").unwrap_or_default(), version))
            } else {
                Observation::Executing
            }
        }
        _ => Observation::Ended(with_state(result, CampaignState::Succeeded)),
    }
}

/// Returns the fault of a device that has not reported a result.
pub fn no_result(minutes: usize) -> String {
    format!("the device received the command but reported no result within {minutes} minutes")
}

/// Returns the fault of a device that has not changed to the target version.
pub fn wrong_version(actual: &str, version: &str) -> String {
    format!("the device reported success but runs version {actual:?}, not {version:?}")
}

/// Returns the fault of a finished execInstance, or `None` if it succeeded.
pub fn fault(instance: &Representation) -> Option<String> {
    let code = execution_result(instance, "faultCode").filter(|code| *code != "0")?;
    Some(format!("{code} {}", execution_result(instance, "faultString").unwrap_or_default()))
}

/// Returns true if the device of an execInstance has fetched the command.
pub fn is_sent(instance: &Representation) -> bool {
    instance.text("execStatus") == Some("STARTED") || sent_at(instance).is_some()
}

/// Returns when the device fetched the command, in milliseconds since 1970, if an edge recorded it.
pub fn sent_at(instance: &Representation) -> Option<i64> {
    Some(Timestamp::parse(execution_result(instance, "sentTime")?)?.0)
}

pub(super) fn execution_result<'a>(instance: &'a Representation, name: &str) -> Option<&'a str> {
    let mut results = command_values::pairs(instance.get("execResult"));
    results.find(|(known, _)| *known == name).map(|(_, value)| value)
}
