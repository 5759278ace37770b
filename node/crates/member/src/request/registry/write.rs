//! Executes a batch: seals its secrets, creates the scls of new devices, applies it, and tells the key group.
//!
//! Invariant: a batch is acknowledged only after the key group has its notices, so the edges learn of a block before the
//! operator does. A notice is stored with its change, so the next leader sends one that this leader could not.

use super::Failure;
use crate::{
    request::{Kind, RequestRouter, pending, response_of},
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{Body, RequestId, placement::ShardId};
use banyan_proto::{
    convert,
    release::LaterFeature,
    v1::{
        self, RegistryStatus, SessionKind, answer::What, keys_question, new_secret,
        registry_operation::Kind as Operation,
    },
};
use banyan_registry::{
    OPERATIONS_MAX, Protocol,
    apply::{self, is_change, rejection},
    device, presets, records,
    search::CONTACT_PRECISION_MS,
    secret_values, secrets,
};
use bytes::Bytes;
use prost::Message;
use std::time::Instant;

impl RequestRouter {
    pub(in crate::request) fn registry_batch(
        &self,
        batch: Bytes,
        claimed: ShardId,
        id: RequestId,
        deadline: Instant,
        respond: pending::Answer,
    ) {
        let batch = v1::RegistryBatch::decode(batch).ok();
        let Some(batch) = batch.filter(|batch| (1..=OPERATIONS_MAX).contains(&batch.operations.len())) else {
            return respond(What::Refused("invalid batch for the device registry".to_owned()));
        };
        let slot = apply::slot(&batch.operations[0]);
        let (responsible, shard) = match self.replica_of_slot(slot, claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return respond(elsewhere),
        };
        let Some(ticket) = self.register(slot, deadline, Kind::Write, respond) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            ticket.answer(match router.execute(&shard, id, batch, deadline).await {
                Ok(results) => response_of(&apply::response(results)),
                Err(failure) => failure.encode(responsible),
            });
        });
    }

    async fn execute(
        &self,
        shard: &ShardHandle,
        id: RequestId,
        mut batch: v1::RegistryBatch,
        deadline: Instant,
    ) -> Result<Vec<v1::RegistryResult>, Failure> {
        self.check_registry(shard)?;
        let _permit = (!batch.is_dry_run).then(|| shard.admit_batch(&batch)).transpose()?;
        // Only the leader decides which scls a batch creates.
        batch.scl_template = None;
        let operations = &mut batch.operations;
        let sessions: Vec<SessionKind> = operations.iter_mut().map(take_session).collect();
        for operation in operations.iter_mut() {
            match &mut operation.kind {
                Some(Operation::Campaign(change)) => change.first_slot = shard.slots().first.0,
                Some(Operation::Put(put)) => put.needs_scl = false,
                _ => {}
            }
            if apply::needs_fleet_operations(operation)
                && !shard.group().uses_later(LaterFeature::FleetOperations)
            {
                return Err(
                    ShardError::busy("the shard does not use the feature `fleet-operations` yet").into()
                );
            }
            if let Some(Operation::Delete(delete)) = &mut operation.kind {
                delete.records_time = shard.group().uses_later(LaterFeature::SubscriberAccess);
            }
            if let Some(Operation::Restore(record)) = &operation.kind {
                if !shard.group().uses_later(LaterFeature::MergingRestore) {
                    return Err(
                        ShardError::busy("the shard does not use the feature `merging-restore` yet").into()
                    );
                }
                if let Some(secret) = record.current.as_ref().or(record.next.as_ref())
                    && !self.device_secrets(deadline).await?.can_open(&operation.name, secret)
                {
                    let why = "its secret was encrypted with another data key; add the device again";
                    operation.kind = Some(Operation::Decided(rejection(why)));
                } else if !self.can_open_values(record, deadline).await? {
                    let why = "its secret values were encrypted with another data key; add the device again";
                    operation.kind = Some(Operation::Decided(rejection(why)));
                }
            }
            if let Some(Operation::Dtls(change)) = &mut operation.kind {
                self.seal_session(shard, change, deadline).await?;
            }
            self.seal_values(shard, operation, deadline).await?;
        }
        let recorded = shard.recorded(id)?;
        self.seal_secrets(operations, deadline).await?;
        let mut results = match recorded {
            Some(recorded) => results_of(recorded)?,
            None => {
                let mut expected = shard.try_operations(operations.clone())?;
                for (operation, result) in operations.iter_mut().zip(&mut expected) {
                    if matches!(operation.kind, Some(Operation::Put(_) | Operation::Claim(_)))
                        && result.status() == RegistryStatus::Created
                        && let Err(full) = shard.check_disk_space()
                    {
                        *result = rejection(full.info);
                        operation.kind = Some(Operation::Decided(result.clone()));
                    }
                }
                if batch.is_dry_run {
                    return Ok(expected);
                }
                let has_new_scls = self.add_scls(shard, &mut batch, &expected, deadline).await?;
                if has_new_scls || expected.iter().any(is_change) {
                    results_of(shard.apply_batch(id, batch.clone()).await?)?
                } else {
                    expected
                }
            }
        };
        let mut notices = Vec::new();
        let outcomes = batch.operations.iter().zip(&mut results).zip(sessions);
        for ((v1::RegistryOperation { name, kind }, result), session) in outcomes {
            let slot = device::slot(name);
            match kind {
                _ if result.protocol.is_empty() && !matches!(kind, Some(Operation::Delete(_))) => {}
                _ if result.status() == RegistryStatus::Elsewhere => {}
                Some(Operation::Report(_)) => {
                    let presets = self.presets().await?;
                    let record = shard.read_records(slot, |view| records::device(view, name))?;
                    let Some(record) = record else { continue };
                    result.desired = presets.desired(&record);
                    self.drop_outdated_results(shard, &record, &result.desired).await?;
                    let opened = self.open_values(&presets, &record, &result.desired, deadline).await?;
                    secret_values::unmask(&mut result.desired, &opened);
                    result.campaign_command =
                        self.command_for_session(shard, &record, session, deadline).await?;
                }
                Some(Operation::Label(_) | Operation::Set(_))
                    if !Protocol::stored(&result.protocol).is_managed() =>
                {
                    self.leader_state(shard).lock().unchecked.entry(name.clone()).or_default();
                }
                _ => {
                    if matches!(kind, Some(Operation::Put(put)) if !put.secrets.is_empty())
                        && result.status() == RegistryStatus::Changed
                        && !Protocol::stored(&result.protocol).is_managed()
                    {
                        self.leader_state(shard).lock().unchecked.entry(name.clone()).or_default();
                    }
                    if matches!(kind, Some(Operation::Delete(_))) && is_change(result) {
                        self.leader_state(shard).lock().presence.forget(name);
                    }
                    notices.extend(shard.read_records(slot, |view| records::notices_of(view, name))?);
                }
            }
        }
        if let Err(failure) = self.send_notices(shard, notices, deadline).await {
            self.leader_state(shard).lock().has_notices = true;
            return Err(failure);
        }
        Ok(results)
    }

    /// Must complete before a session learns the desired values, because it may send them and then break off.
    async fn drop_outdated_results(
        &self,
        shard: &ShardHandle,
        record: &v1::DeviceRecord,
        desired: &[v1::DesiredValues],
    ) -> Result<(), Failure> {
        let outdated = presets::outdated(record, desired);
        if outdated.is_empty() || !shard.group().uses_later(LaterFeature::FleetOperations) {
            return Ok(());
        }
        let report = v1::DeviceReport { protocol: record.protocol.clone(), outdated, ..Default::default() };
        self.apply_own(shard, vec![(record.name.clone(), Operation::Report(report))]).await
    }

    async fn seal_secrets(
        &self,
        operations: &mut [v1::RegistryOperation],
        deadline: Instant,
    ) -> Result<(), Failure> {
        for v1::RegistryOperation { name, kind } in operations {
            let new = match kind {
                Some(Operation::Put(put)) => {
                    if put.enrollment.is_some() {
                        put.secret = Some(secrets::plain(secrets::generate().map_err(Failure::Rejected)?));
                    }
                    let mut new = vec![&mut put.secret, &mut put.enrollment];
                    if let Some(v1::BootstrapKey { key, generated }) = &mut put.bootstrap {
                        *generated = Some(secrets::plain(secrets::generate().map_err(Failure::Rejected)?));
                        new.extend([key, generated]);
                    }
                    new
                }
                Some(Operation::Rotate(rotate)) => vec![&mut rotate.secret],
                _ => continue,
            };
            for secret in new {
                if let Some(v1::NewSecret { kind: Some(secret) }) = secret
                    && let new_secret::Kind::Plain(plain) = secret
                {
                    *secret =
                        new_secret::Kind::Sealed(self.device_secrets(deadline).await?.seal(name, plain)?);
                }
            }
        }
        Ok(())
    }

    /// Sends notices to the key group, and deletes them.
    pub(crate) async fn send_notices(
        &self,
        shard: &ShardHandle,
        notices: Vec<v1::DeviceNotice>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if notices.is_empty() {
            return Ok(());
        }
        let done = |notice: &v1::DeviceNotice| (notice.name.clone(), Operation::Notified(notice.version));
        let done = notices.iter().map(done).collect();
        let question = keys_question::Kind::DeviceNotices(v1::DeviceNotices { notices });
        if let Err(error) = self.client().operate_keys(question, deadline.into()).await {
            tracing::warn!(shard = shard.id().0, %error, "failed to tell the key group about changed devices; retrying");
            return Err(ShardError::busy(
                "the change is stored, but the key group has not told the edges yet",
            )
            .into());
        }
        self.apply_own(shard, done).await
    }

    /// Stores the contact times that are the first of their devices or much newer than the stored ones, and changed times for
    /// which devices count as online.
    pub(crate) async fn store_contacts(
        &self,
        shard: &ShardHandle,
        contacts: Vec<(String, v1::DeviceContact)>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let mut due = Vec::new();
        let has_online_times = shard.group().uses_later(LaterFeature::FleetOperations);
        for (name, mut contact) in contacts {
            let protocol = Protocol::stored(&contact.protocol);
            contact.online_ms.take_if(|_| !has_online_times || protocol != Protocol::Lwm2m);
            let is_due = match shard.peek_records(|view| records::device(view, &name))? {
                Some(record)
                    if record.is_deleted
                        || Protocol::stored(&record.protocol).is_managed() != protocol.is_managed() =>
                {
                    false
                }
                Some(record) => {
                    record.contact_ms == 0
                        || contact.at_ms - record.contact_ms >= CONTACT_PRECISION_MS
                        || contact.online_ms.is_some_and(|online_ms| online_ms != record.online_ms)
                }
                // An scl gets its record when it is created.
                None => !protocol.is_managed(),
            };
            if is_due {
                due.push((name, Operation::Contact(contact)));
            }
            tokio::task::consume_budget().await;
        }
        let timeout = tokio::time::timeout_at(deadline.into(), self.apply_own(shard, due));
        timeout.await.unwrap_or(Err(ShardError::busy("timed out storing contact times").into()))
    }

    /// Applies operations of the leader itself, which can all be repeated.
    pub(crate) async fn apply_own(
        &self,
        shard: &ShardHandle,
        operations: Vec<(String, Operation)>,
    ) -> Result<(), Failure> {
        let operation = |(name, kind): &(String, Operation)| v1::RegistryOperation {
            name: name.clone(),
            kind: Some(kind.clone()),
        };
        for chunk in operations.chunks(OPERATIONS_MAX) {
            self.check_registry(shard)?;
            shard.group().wake().await;
            let batch =
                v1::RegistryBatch { operations: chunk.iter().map(operation).collect(), ..Default::default() };
            shard.apply_batch(RequestId::default(), batch).await?;
        }
        Ok(())
    }
}

/// Removes the kind of session from a report, because older replicas do not know it.
fn take_session(operation: &mut v1::RegistryOperation) -> SessionKind {
    let Some(Operation::Report(report)) = &mut operation.kind else { return SessionKind::None };
    let is_first = report.applied.is_empty() && !report.is_reset;
    let session = if is_first { report.session() } else { SessionKind::None };
    report.set_session(SessionKind::Unspecified);
    session
}

fn results_of(response: Bytes) -> Result<Vec<v1::RegistryResult>, ShardError> {
    let results = match convert::response_from_bytes(response).map(|response| response.body) {
        Ok(Body::Raw { bytes, .. }) => v1::RegistryResults::decode(bytes).ok(),
        _ => None,
    };
    results
        .map(|all| all.results)
        .ok_or(ShardError::OutcomeUnknown("cannot decode the shard's response to the write"))
}
