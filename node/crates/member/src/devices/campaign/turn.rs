//! The turn of one device in a campaign: its command is executed, observed and, if necessary, withdrawn.

use super::{
    Driver, REQUEST_TIMEOUT,
    membership::{Member, Membership},
    plan::{Run, TurnEnd},
};
use crate::{
    clock,
    request::{RegistryFailure, has_sealed, is_served_by_edge},
    subtree::ShardError,
};
use banyan_model::{
    Body, Method, Representation, RequestId, ResourceType, ResponsePrimitive, StatusCode, command_values,
    internal::is_device_command, query::DEVICE_INFO,
};
use banyan_proto::{release::LaterFeature, v1::DeviceRecord};
use banyan_registry::{
    campaign::{
        Settings,
        attempt::{self, VERSION_MS},
        condition,
    },
    device, values,
};
use std::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

const MINUTE_MS: i64 = 60_000;
/// Time for which a retried request is deduplicated. After that, its outcome is unknown.
const REMEMBERED_MS: i64 = 10 * MINUTE_MS;
/// Number of consecutive devices whose requests share one client session in the reply table.
const DEVICES_IN_SESSION: usize = 256;
/// Time within which an online device is expected to wake up and fetch its command.
const FETCH_MS: i64 = 15_000;

/// A roster member whose turn is in progress.
pub(super) struct Turn<'a> {
    pub(super) driver: &'a Driver,
    pub(super) campaign: &'a Settings,
    pub(super) member: &'a str,
    pub(super) run: &'a Run,
    pub(super) membership: &'a Membership<'a>,
}

/// The state of a turn.
pub(super) enum TurnState {
    /// Nothing has changed, or the state cannot be read now.
    Pending,
    /// The device has not fetched its command promptly.
    Offline,
    /// The device has an execInstance with this name.
    Started(String),
    Ended(TurnEnd),
    /// The command failed for this reason.
    Failed(String),
    /// The campaign cannot use the member for this reason.
    Skipped(String),
    /// The campaign cannot continue for this reason.
    Blocked(String),
}

impl Turn<'_> {
    /// Executes the command, unless the campaign no longer has the device, or the device already runs the target version.
    pub(super) async fn execute(&self) -> TurnState {
        let Turn { driver, campaign, run, .. } = self;
        let record = match self.membership.check(self.member).await {
            Ok(Member::InGroup) => None,
            Ok(Member::Selected(record)) => Some(record),
            Ok(Member::Excluded(why)) => return TurnState::Skipped(why.to_owned()),
            Err(why) => return TurnState::Blocked(why),
        };
        if clock::now().0.saturating_sub(run.since) > REMEMBERED_MS {
            return TurnState::Failed("outcome unknown: the command may have been executed".to_owned());
        }
        let bound = match self.firmware_to_bind(record.as_deref()).await {
            Ok(firmware) => firmware,
            Err(response) if is_transient(response.status) => return TurnState::Pending,
            Err(response) => return TurnState::Failed(unreadable_version(&response)),
        };
        if bound.is_some() && bound == campaign.version {
            return TurnState::Ended(TurnEnd::UpToDate);
        }
        let created = driver.stored.representation.datetime("creationTime").unwrap_or_default().0;
        // Each turn of a device has its own request id.
        let key =
            format!("campaign {} {created} {} {}", driver.path, run.since, run.device / DEVICES_IN_SESSION);
        let number = run.device % DEVICES_IN_SESSION + 1;
        let id =
            RequestId { session: xxh3_64(key.as_bytes()).max(1), sequence: number as u64, acked_below: 0 };
        let body = match self.arguments(bound).await {
            Ok(body) => body,
            Err(RegistryFailure::Shard(_)) => return TurnState::Pending,
            Err(RegistryFailure::Rejected(why)) => return TurnState::Failed(why),
        };
        let response = driver.ask(Method::Execute, &format!("{}/execEnable", self.command()), id, body).await;
        match (response.status, &response.resource_uri) {
            (StatusCode::Accepted, Some(instance)) => {
                TurnState::Started(instance.rsplit('/').next().unwrap_or_default().to_owned())
            }
            _ => self.explain(&response).await,
        }
    }

    /// Returns the firmware that the device runs, if it decides whether the device gets the command. It is empty if it is not known.
    async fn firmware_to_bind(
        &self,
        selected: Option<&DeviceRecord>,
    ) -> Result<Option<String>, Box<ResponsePrimitive>> {
        let target = &self.campaign.version;
        if target.is_some() {
            let reported = match self.device_info().await {
                Ok(info) => firmware(&info),
                Err(response) if response.status == StatusCode::NotFound => None,
                Err(response) => return Err(response),
            };
            if selected.is_none() || reported == *target {
                return Ok(Some(reported.unwrap_or_default()));
            }
        }
        // The record and deviceInfo are written separately, and the command is only for the version that the selector has seen.
        let selected = selected.filter(|_| target.is_some() || self.membership.selects_by_firmware());
        Ok(selected.map(|record| values::get(&record.facts, "firmware").unwrap_or_default().to_owned()))
    }

    /// Reads the execInstance. A command that the device has not fetched yet is withdrawn if `is_closed`, or if the campaign no
    /// longer has the device.
    pub(super) async fn observe(&self, is_closed: bool) -> TurnState {
        let target = format!("{}/execInstances/{}", self.command(), self.run.instance);
        let instance = match self.driver.retrieve(&target).await {
            Ok(instance) => instance,
            Err(response) => return self.explain(&response).await,
        };
        let minutes = self.campaign.order.minutes;
        let elapsed = clock::now().0.saturating_sub(attempt::sent_at(&instance).unwrap_or(self.run.since));
        let is_late = elapsed >= self.campaign.order.timeout_ms();
        match (instance.text("execStatus") == Some("FINISHED"), attempt::is_sent(&instance)) {
            (true, _) if let Some(changed) = condition::changed_firmware(&instance) => {
                self.after_change(changed).await
            }
            (true, _) => match attempt::fault(&instance) {
                Some(fault) => TurnState::Failed(fault),
                None => self.verify(&instance, is_late).await,
            },
            (false, true) if is_late => TurnState::Failed(attempt::no_result(minutes)),
            (false, false) if is_late => self.withdraw(&target, TurnState::Ended(TurnEnd::Unreached)).await,
            (false, false) if is_closed => self.withdraw(&target, TurnState::Ended(TurnEnd::TakenBack)).await,
            (false, false) => match self.membership.check(self.member).await {
                Ok(Member::Excluded(why)) => self.withdraw(&target, TurnState::Skipped(why.to_owned())).await,
                Ok(_) if elapsed >= FETCH_MS => TurnState::Offline,
                Ok(_) => TurnState::Pending,
                Err(why) => TurnState::Blocked(why),
            },
            (false, true) => TurnState::Pending,
        }
    }

    /// Ends a turn whose command was withdrawn because the device has reported this other firmware.
    async fn after_change(&self, firmware: &str) -> TurnState {
        if self.campaign.version.as_deref() == Some(firmware) {
            TurnState::Ended(TurnEnd::UpToDate)
        } else if firmware.is_empty() {
            TurnState::Skipped("it reported no firmware version when it connected".to_owned())
        } else if self.campaign.conditions.is_some() {
            // The selector decides again in the device's next turn.
            TurnState::Ended(TurnEnd::TakenBack)
        } else {
            match self.device_info().await {
                Ok(_) => TurnState::Skipped(format!(
                    "its firmware changed to {firmware:?} while the command was queued"
                )),
                Err(response) if is_transient(response.status) => TurnState::Pending,
                // deviceInfo is hidden from the campaign's creator, so the command was bound to no version.
                Err(response) => TurnState::Failed(unreadable_version(&response)),
            }
        }
    }

    /// Checks a reported success against the target version: a device that has rolled back reports success, too.
    async fn verify(&self, instance: &Representation, is_late: bool) -> TurnState {
        let Some(version) = &self.campaign.version else { return TurnState::Ended(TurnEnd::Succeeded) };
        let finished = instance.datetime("lastModifiedTime").unwrap_or_default();
        let is_late = is_late || clock::now().0.saturating_sub(finished.0) >= VERSION_MS;
        match self.device_info().await {
            Ok(info) if runs_version(&info, version) => TurnState::Ended(TurnEnd::Succeeded),
            Ok(info) if is_late => {
                TurnState::Failed(attempt::wrong_version(&firmware(&info).unwrap_or_default(), version))
            }
            Err(response) if is_late && !is_transient(response.status) => {
                TurnState::Failed(unreadable_version(&response))
            }
            _ => TurnState::Pending,
        }
    }

    /// Distinguishes a device failure from a member that was deleted, is not a device, or has never connected.
    async fn explain(&self, error: &ResponsePrimitive) -> TurnState {
        if is_transient(error.status) {
            return TurnState::Pending;
        }
        let failure = TurnState::Failed(describe(error));
        if error.status != StatusCode::NotFound {
            return failure;
        }
        match self.driver.retrieve(self.member).await.map(|member| member.resource_type) {
            Ok(ResourceType::MgmtCmd) => failure,
            // A device's mgmtCmds are created together with its deviceInfo.
            Ok(ResourceType::Scl | ResourceType::AttachedDevice) => match self.device_info().await {
                Err(response) if response.status == StatusCode::NotFound => {
                    TurnState::Ended(TurnEnd::Unreached)
                }
                Err(response) if is_transient(response.status) => TurnState::Pending,
                _ => failure,
            },
            Ok(_) => TurnState::Skipped("not a device".to_owned()),
            Err(response) if is_transient(response.status) => TurnState::Pending,
            Err(_) => TurnState::Skipped("deleted, or not readable by the campaign's creator".to_owned()),
        }
    }

    /// Cancels a command that the device has not fetched. If the device fetches it at that moment, the turn continues.
    async fn withdraw(&self, instance: &str, end: TurnState) -> TurnState {
        let target = format!("{instance}/execDisable");
        match self.driver.ask(Method::Execute, &target, RequestId::default(), Body::None).await.body {
            Body::Representation(instance) if !attempt::is_sent(&instance) => end,
            _ => TurnState::Pending,
        }
    }

    /// Returns the address of the member's mgmtCmd.
    fn command(&self) -> String {
        match self.campaign.command.as_str() {
            "" => self.member.to_owned(),
            command => format!("{}/mgmtObjs/{command}", self.member),
        }
    }

    /// Returns the address of the device that the member is or belongs to.
    fn device(&self) -> &str {
        let owner = self.member.rsplit_once("/mgmtObjs/").filter(|_| self.campaign.command.is_empty());
        owner.map_or(self.member, |(device, _)| device)
    }

    /// Returns the body of the EXECUTE, which binds the command to the device's current firmware if that is given. A secret stays
    /// encrypted if an edge sends the command.
    async fn arguments(&self, firmware: Option<String>) -> Result<Body, RegistryFailure> {
        let Driver { router, shard, stored, .. } = self.driver;
        let arguments = &self.campaign.arguments;
        let path = shard.scl().local_path(self.device());
        // Another SCL, or a node of release 0.4.0, would pass the condition on to the device.
        let firmware = firmware.filter(|_| {
            shard.group().uses_later(LaterFeature::FleetOperations)
                && shard.scl().local_path(&self.command()).is_some_and(|command| is_device_command(&command))
        });
        if arguments.is_empty() && firmware.is_none() {
            return Ok(Body::None);
        }
        let mut name = path.as_ref().and_then(device::name_at).filter(|_| has_sealed(arguments));
        if let (Some(path), Some(wanted)) = (&path, name) {
            let view = router
                .registry()
                .device(wanted)
                .await
                .map_err(|_| ShardError::busy("the registry did not respond"))?;
            // The view has a first contact before the record does.
            let record =
                view.and_then(|view| Some(DeviceRecord { contact_ms: view.contact_ms, ..view.record? }));
            name = name.filter(|_| record.is_some_and(|record| is_served_by_edge(path, &record)));
        }
        let mut arguments =
            router.reseal(arguments, &stored.creator, name, Instant::now() + REQUEST_TIMEOUT).await?;
        arguments.extend(firmware.map(condition::argument));
        Ok(Body::Attribute { name: "execReqArgs".to_owned(), value: command_values::arguments(arguments) })
    }

    async fn device_info(&self) -> Result<Representation, Box<ResponsePrimitive>> {
        self.driver.retrieve(&format!("{}/mgmtObjs/{DEVICE_INFO}", self.device())).await
    }
}

/// Returns the fact `firmware`, as the registry has it.
fn firmware(device_info: &Representation) -> Option<String> {
    values::get(&values::facts_of(|name| device_info.text(name)), "firmware").map(str::to_owned)
}

fn runs_version(device_info: &Representation, version: &str) -> bool {
    firmware(device_info).is_some_and(|actual| actual == version)
}

fn unreadable_version(error: &ResponsePrimitive) -> String {
    format!("failed to read the device's version: {}", describe(error))
}

fn describe(error: &ResponsePrimitive) -> String {
    format!("{:?} {}", error.status, error.info)
}

/// Returns true if a retry may have a different outcome.
fn is_transient(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::ServiceUnavailable
            | StatusCode::RequestTimeout
            | StatusCode::GatewayTimeout
            | StatusCode::BadGateway
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::Value;

    #[test]
    fn the_software_version_counts_only_for_a_device_without_a_firmware_version() {
        let mut info = Representation::new(ResourceType::MgmtObj);
        info.set("softwareVersion", Value::Text("2.0".to_owned()));
        assert!(runs_version(&info, "2.0"));
        info.set("firmwareVersion", Value::Text("1.0".to_owned()));
        assert!(runs_version(&info, "1.0") && !runs_version(&info, "2.0"));
    }
}
