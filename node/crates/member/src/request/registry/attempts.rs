//! Gives a device the command of a campaign during its session, and records the result (docs/decisions/0146).
//!
//! Invariants: an attempt's execInstance exists before its result says `running`, and no session learns of it before that. Both writes
//! can be repeated. A result changes only from the value that was read, so concurrent sessions and the sweep agree. A device runs the
//! command of one campaign at a time.

use super::Failure;
use crate::{
    clock,
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Body, Entity, Execution, Method, Operation, Path, Refusal, RequestId, RequestPrimitive, StatusCode,
    Value, command_values,
    primitive::Conditions,
    query::{DEVICE_INFO, DeviceState},
    record::Resource,
    represent,
};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, CampaignState, SessionKind, campaign_change, registry_operation::Kind},
};
use banyan_registry::{
    Protocol,
    campaign::{
        CampaignId, Rollout,
        attempt::{self, Observation},
        results,
    },
    commands, device, records,
};
use bytes::Bytes;
use prost::Message;
use std::time::{Duration, Instant};

/// Time after an election from which a leader looks for the results of deleted campaigns.
const FIRST_CLEANUP: Duration = Duration::from_secs(20);

/// How far a leader has come with the results in its shard.
pub(crate) struct Sweep {
    /// When the running attempts are observed next; `None` while there are none.
    pub(crate) due_at: Option<Instant>,
    /// The last observed device, for each campaign with more than one page of running devices.
    pub(crate) cursors: Vec<(CampaignId, String)>,
    pub(crate) cleanup_at: Instant,
}

impl Sweep {
    pub(super) fn new(now: Instant) -> Sweep {
        Sweep { due_at: Some(now), cursors: Vec::new(), cleanup_at: now + FIRST_CLEANUP }
    }
}

impl RequestRouter {
    /// Returns the encoded command that a session must send to a device which has just reported its facts; empty if there is none.
    pub(super) async fn command_for_session(
        &self,
        shard: &ShardHandle,
        record: &v1::DeviceRecord,
        session: SessionKind,
        deadline: Instant,
    ) -> Result<Bytes, Failure> {
        let rollouts = self.open_rollouts();
        let is_managed = Protocol::stored(&record.protocol).is_managed();
        if rollouts.is_empty()
            || session == SessionKind::None
            || !is_managed
            || !shard.group().uses_later(LaterFeature::FleetOperations)
        {
            return Ok(Bytes::new());
        }
        let Some(instance) = self.instance_to_send(shard, &rollouts, record, session, deadline).await? else {
            return Ok(Bytes::new());
        };
        if session == SessionKind::Unspecified {
            shard.wake_device(&instance);
        }
        let mut commands = shard.device(&device::path(record).child("mgmtObjs"))?.commands;
        commands.retain(|command| {
            command.path == instance && attempt::needs_check(&command.path, &command.representation)
        });
        self.open_commands(&mut commands, deadline).await;
        Ok(v1::DeviceState::from(DeviceState { commands, ..DeviceState::default() }).encode_to_vec().into())
    }

    async fn instance_to_send(
        &self,
        shard: &ShardHandle,
        rollouts: &[Rollout],
        record: &v1::DeviceRecord,
        session: SessionKind,
        deadline: Instant,
    ) -> Result<Option<Path>, Failure> {
        let name = record.name.as_str();
        let mut pending = Vec::new();
        for rollout in rollouts {
            let mut stored = stored_result(shard, rollout.id(), name)?;
            if let Some(running) = stored.as_ref().filter(|result| result.state() == CampaignState::Running) {
                match self.observe_attempt(shard, rollout, name, running).await? {
                    Observation::Unsent => return Ok(Some(attempt::instance(rollout.id(), name, running))),
                    Observation::Ended(_) => stored = stored_result(shard, rollout.id(), name)?,
                    Observation::Executing | Observation::MustWithdraw => return Ok(None),
                }
            }
            match stored
                .as_ref()
                .filter(|result| results::belongs_to(result, record))
                .map(|own| (own.state(), own))
            {
                None | Some((CampaignState::Pending, _)) => pending.push((rollout, stored)),
                // The device has returned after its timeout.
                Some((CampaignState::Failed, failed)) if rollout.is_up_to_date(record) => {
                    let new = attempt::with_state(failed, CampaignState::Succeeded);
                    self.replace_result(shard, rollout.id(), name, stored, new).await?;
                }
                Some(_) => {}
            }
        }
        if pending.is_empty() {
            return Ok(None);
        }
        let scl = shard.resource(&device::path(record))?;
        let has_address = scl.is_some_and(|scl| scl.representation.text("remTriggerAddr").is_some());
        let can_be_woken = has_address && session != SessionKind::Sleeping;
        let due =
            pending.into_iter().find(|(rollout, _)| rollout.is_due(record, can_be_woken, clock::now().0));
        let Some((rollout, stored)) = due else { return Ok(None) };
        let running = attempt::start(rollout, record, stored.as_ref());
        let instance = attempt::instance(rollout.id(), name, &running);
        let result = match self.create_instance(shard, rollout, record, &instance, deadline).await? {
            Ok(()) => running,
            Err(refusal) => {
                attempt::failed(rollout, &running, &format!("{:?} {}", refusal.status, refusal.info))
            }
        };
        self.replace_result(shard, rollout.id(), name, stored, result).await?;
        self.leader_state(shard).lock().sweep.due_at.get_or_insert_with(Instant::now);
        let is_current = |result: v1::CampaignResult| {
            result.state() == CampaignState::Running
                && attempt::instance(rollout.id(), name, &result) == instance
        };
        Ok(stored_result(shard, rollout.id(), name)?.is_some_and(is_current).then_some(instance))
    }

    /// Creates the execInstance of an attempt, unless it exists.
    async fn create_instance(
        &self,
        shard: &ShardHandle,
        rollout: &Rollout,
        record: &v1::DeviceRecord,
        path: &Path,
        deadline: Instant,
    ) -> Result<Result<(), Refusal>, Failure> {
        let scl = shard.scl();
        let device = record.name.as_str();
        let settings = &rollout.settings;
        self.create_built_in_command(shard, record, &settings.command, deadline).await?;
        let arguments = match self.reseal(&settings.arguments, &scl.base, Some(device), deadline).await {
            Ok(arguments) => arguments,
            Err(Failure::Rejected(why)) => return Ok(Err(Refusal::new(StatusCode::BadRequest, why))),
            Err(failure) => return Err(failure),
        };
        let target = attempt::command(device, &settings.command).child("execEnable");
        let mut request = RequestPrimitive::new(Method::Execute, target, Entity(scl.base.clone()));
        if !arguments.is_empty() {
            request.body = Body::Attribute {
                name: "execReqArgs".to_owned(),
                value: command_values::arguments(arguments),
            };
        }
        let mut representation = match shard.new_instance(request, deadline).await? {
            Ok(representation) => representation,
            Err(refusal) => return Ok(Err(refusal)),
        };
        representation.set("execDisable", Value::Text(scl.address(&path.child("execDisable"))));
        let response = shard
            .operate(Operation::Execute(Execution::Command { path: path.clone(), representation }))
            .await?;
        Ok(match response.status {
            StatusCode::Accepted | StatusCode::Conflict => Ok(()),
            status => Err(Refusal::new(status, response.info)),
        })
    }

    /// Creates a command that a device gets on demand, or only at the end of its first session.
    async fn create_built_in_command(
        &self,
        shard: &ShardHandle,
        record: &v1::DeviceRecord,
        name: &str,
        deadline: Instant,
    ) -> Result<(), ShardError> {
        let device = record.name.as_str();
        let exists = |name| shard.resource(&attempt::command(device, name)).map(|found| found.is_some());
        let command = match commands::resource(&commands::COMMON, name, shard.scl(), device) {
            Some(common) => (!exists(DEVICE_INFO)?).then_some(common),
            None => commands::resource(&commands::TR069, name, shard.scl(), device)
                .filter(|_| Protocol::stored(&record.protocol) == Protocol::Tr069),
        };
        let Some(command) = command else { return Ok(()) };
        if exists(name)? {
            return Ok(());
        }
        let collection = Protocol::Tr069.path(device).child("mgmtObjs");
        let request = RequestPrimitive::new(Method::Create, collection, Entity(shard.scl().base.clone()));
        let request = RequestPrimitive { body: Body::Representation(command), ..request };
        match self.write_locally(request, shard.id(), RequestId::default(), deadline).await {
            // Without the command, the EXECUTE fails next.
            Ok(Err(refusal)) if refusal.status != StatusCode::Conflict => {
                tracing::warn!(
                    device,
                    name,
                    why = refusal.info,
                    "failed to create the command of a campaign"
                );
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(_) => Err(ShardError::busy("failed to create the command of a campaign")),
        }
    }

    /// Withdraws the command of a running attempt, or stores its result, if that is due.
    pub(crate) async fn observe_attempt(
        &self,
        shard: &ShardHandle,
        rollout: &Rollout,
        device: &str,
        running: &v1::CampaignResult,
    ) -> Result<Observation, Failure> {
        let path = attempt::instance(rollout.id(), device, running);
        let observe = || {
            let instance = shard.resource(&path)?;
            let record = shard.read_records(device::slot(device), |view| records::device(view, device))?;
            let representation = instance.as_ref().map(|instance| &instance.representation);
            Ok::<_, ShardError>((
                attempt::observe(rollout, record.as_ref(), running, representation, clock::now().0),
                instance,
            ))
        };
        let (mut observation, instance) = observe()?;
        if let (Observation::MustWithdraw, Some(instance)) = (&observation, instance) {
            self.withdraw_instance(shard, &instance).await?;
            observation = observe()?.0;
        }
        if let Observation::Ended(result) = &observation {
            self.replace_result(shard, rollout.id(), device, Some(running.clone()), result.clone()).await?;
        }
        Ok(observation)
    }

    /// Finishes an execInstance, unless a session has marked it as sent in the meantime.
    pub(crate) async fn withdraw_instance(
        &self,
        shard: &ShardHandle,
        instance: &Resource,
    ) -> Result<(), ShardError> {
        let conditions = Conditions { if_match: vec![represent::etag(instance)], ..Conditions::default() };
        shard.group().wake().await;
        let update = Operation::Update {
            path: instance.path.clone(),
            representation: attempt::withdrawal(),
            conditions,
        };
        shard.operate(update).await.map(drop)
    }

    /// Replaces a device's result, unless it differs from `expected` by now.
    pub(crate) async fn replace_result(
        &self,
        shard: &ShardHandle,
        campaign: CampaignId,
        device: &str,
        expected: Option<v1::CampaignResult>,
        new: v1::CampaignResult,
    ) -> Result<(), Failure> {
        let change = v1::CampaignChange {
            campaign: campaign.0,
            first_slot: shard.slots().first.0,
            kind: Some(campaign_change::Kind::Replace(v1::ReplaceResult { expected, new: Some(new) })),
        };
        self.apply_own(shard, vec![(device.to_owned(), Kind::Campaign(Box::new(change)))]).await
    }
}

fn stored_result(
    shard: &ShardHandle,
    campaign: CampaignId,
    device: &str,
) -> Result<Option<v1::CampaignResult>, ShardError> {
    shard.read_records(device::slot(device), |view| results::stored(view, campaign, device))
}
