//! One round of requests to a device. It reads the description, applies pending changes and presets, sets up
//! observations, reads the objects that applications requested, and runs commands.

use super::{
    LwM2m,
    device::{Device, PendingWork},
    record::{Record, Setup, State},
    requester::{Requester, SessionError},
    traced,
};
use crate::common::{
    commands::is_conditional,
    trace::Trace,
    writer::{DeviceReport, Unstored},
};
use banyan_management::{
    edit::Outcome,
    lwm2m::{Entry, ResourcePath, objects},
    mapping::Object,
};
use banyan_model::{
    Timestamp,
    contact::LWM2M_SCHEME,
    query::{DeviceState, ParameterChange},
};
use banyan_registry::commands;
use std::{mem, sync::Arc, time::Duration};
use tracing::{debug, warn};

/// A device that sent a message within this time is assumed to be awake.
const ASSUME_AWAKE_FOR: Duration = Duration::from_secs(2);

pub(super) struct Lwm2mSession<'a> {
    pub(super) server: &'a LwM2m,
    pub(super) device: &'a Device,
    pub(super) requester: Requester<'a>,
    /// The registration as the session last read or wrote it.
    pub(super) record: Arc<Record>,
    /// The session's copy of [`Record::setup`], which [`Lwm2mSession::save_setup`] stores.
    pub(super) setup: Setup,
    /// True in the first session after a Register.
    pub(super) has_registered: bool,
    /// True if the device must bootstrap to fetch its new key.
    pub(super) has_pending_key: bool,
    pub(super) state: DeviceState,
}

impl<'a> Lwm2mSession<'a> {
    /// Runs a session. Returns false if work remains for the device's next message.
    pub(super) async fn run(server: &'a LwM2m, device: &'a Device, mut needs: PendingWork) -> bool {
        let result = async {
            let mut session = Lwm2mSession::open(server, device).await.map_err(SessionError::Tree)?;
            let result = session.work(&mut needs).await;
            session.close(result).await
        };
        let Err(error) = result.await else { return true };
        if matches!(error, SessionError::Tree(_)) {
            server.metrics.sessions.unstored.inc();
            warn!(device = %device.path, %error, "aborted a device session: the cluster did not respond");
        } else {
            server.metrics.lwm2m.silent.inc();
            debug!(device = %device.path, %error, "deferred the tasks of a device until its next message");
        }
        let pending = &mut device.contact.lock().needs;
        pending.is_unchecked = true;
        pending.observations |= needs.observations || !needs.ended.is_empty();
        pending.objects |= needs.objects;
        false
    }

    async fn open(server: &'a LwM2m, device: &'a Device) -> Result<Lwm2mSession<'a>, String> {
        let resources = server.resources().await?;
        let state = server.client.device(&device.path.child("mgmtObjs"), server.results.deadline()).await;
        let mut state = state.map_err(|error| error.to_string())?;
        let mut contact = device.contact.lock();
        let record = Arc::clone(&contact.record);
        let profile = Arc::clone(&contact.profile);
        let mut requester =
            Requester::new(&server.settings, contact.link.clone(), &record.registration, profile, resources);
        requester.traits = contact.traits;
        requester.last_heard = contact.last_heard;
        requester.trace = Trace::take(&mut state.changes);
        contact.interrupt = Some(requester.interrupt.clone());
        let setup = Setup::clone(&record.setup);
        Ok(Lwm2mSession {
            server,
            device,
            requester,
            record,
            has_registered: !setup.is_described,
            has_pending_key: false,
            setup,
            state,
        })
    }

    async fn work(&mut self, needs: &mut PendingWork) -> Result<(), SessionError> {
        if needs.may_have_moved {
            // Only the edge that gets a response may claim a command.
            self.requester.last_heard -= ASSUME_AWAKE_FOR;
        }
        for observation in &mut self.setup.observations {
            if observation.state == State::Active
                && (needs.observations || needs.ended.contains(&observation.number))
            {
                observation.state = State::Pending;
            }
        }
        self.save_setup().await?;
        *needs = PendingWork { objects: needs.objects || self.has_registered, ..PendingWork::default() };
        // First, because many devices reject other requests during a block-wise transfer.
        self.resume_push().await?;
        // An empty change only wakes the device, and its requester waits for a response from the device. A device
        // without a trigger address has not been described yet.
        let is_woken =
            !self.requester.trace.change_numbers.is_empty() || self.state.changes.iter().any(is_empty);
        let lacks_address = self.state.trigger_address.is_none() && self.device.path.segments().len() == 2;
        let needs_firmware = self.state.commands.iter().any(is_conditional);
        let needs_description = self.has_registered || is_woken || lacks_address || needs_firmware;
        let description = if needs_description { Box::pin(self.describe()).await? } else { Vec::new() };
        for change in self.state.changes.clone() {
            let result = Box::pin(self.change(&change)).await?;
            self.store(Outcome::Changed(change.number, result)).await?;
        }
        let mut of_campaigns = self.apply_presets(&description).await?;
        for addition in self.state.additions.clone() {
            Box::pin(self.add(&addition)).await?;
        }
        self.read_objects(needs.objects).await?;
        needs.objects = false;
        if needs_firmware {
            let due = self.server.results.check_firmware(&mut self.state, &description);
            of_campaigns.extend(Box::pin(due).await);
        }
        // Last, because the device may restart.
        self.run_commands(of_campaigns).await?;
        if self.has_pending_key {
            Box::pin(self.trigger_bootstrap()).await?;
        }
        Ok(())
    }

    /// Stores what the session has achieved, even if it was aborted.
    async fn close(&mut self, result: Result<(), SessionError>) -> Result<(), SessionError> {
        {
            let mut contact = self.device.contact.lock();
            contact.interrupt = None;
            contact.last_heard = contact.last_heard.max(self.requester.last_heard);
            if !self.requester.interrupt.is_cancelled() {
                contact.traits = self.requester.traits;
            }
        }
        result.and(self.save_setup().await)?;
        let mut trace = mem::take(&mut self.requester.trace);
        trace.messages = traced::without_secrets(&trace.messages, &self.requester.profile.secrets);
        self.server.results.report_trace(&self.device.path, trace).await;
        Ok(())
    }

    /// Stores the session's changes to the setup.
    pub(super) async fn save_setup(&mut self) -> Result<(), SessionError> {
        if self.setup == *self.record.setup { Ok(()) } else { self.save_record(|_| {}).await }
    }

    /// Stores a change to the registration, together with the setup. Aborts the session if a Register or another edge
    /// has changed the setup.
    pub(super) async fn save_record(
        &mut self,
        change: impl Fn(&mut Record) + Sync,
    ) -> Result<(), SessionError> {
        let edit = |record: &mut Record| {
            let is_current = record.is_same_registration(&self.record) && record.setup == self.record.setup;
            if is_current {
                record.ensure_tag();
                record.setup = Arc::new(self.setup.clone());
                change(record);
            }
            is_current
        };
        match Box::pin(self.server.edit_record(self.device, edit)).await.map_err(SessionError::Tree)? {
            Some(record) => self.record = record,
            None => {
                // If the edge has only now learned of the change, the next session can continue from there.
                let mut contact = self.device.contact.lock();
                contact.has_tasks |= contact.record.setup != self.record.setup;
                return Err(SessionError::Interrupted);
            }
        }
        Ok(())
    }

    /// Reads, stores and returns the description of the device.
    async fn describe(&mut self) -> Result<Vec<Object>, SessionError> {
        let entries = self.read_device().await?;
        let mut location = Vec::new();
        if self.record.registration.has(&[6, 0]) {
            location = self.requester.read(&ResourcePath::of(&[6, 0])).await?.unwrap_or_default();
        }
        let path = &self.device.path;
        let address =
            path.name().filter(|_| path.segments().len() == 2).map(|name| format!("{LWM2M_SCHEME}:{name}"));
        let statement = DeviceReport {
            device: path.clone(),
            trigger_address: address.filter(|address| Some(address) != self.state.trigger_address.as_ref()),
            objects: objects::of_device(
                &entries,
                &self.record.endpoint,
                self.record.registration.has(&[5, 0]),
            ),
            position: objects::position(&location, |seconds| {
                Timestamp(seconds.saturating_mul(1_000)).to_string()
            }),
            parameters: Vec::new(),
            described_software: None,
        };
        let description = statement.objects.clone();
        let stored =
            self.server.writer.write(self.server.scl.clone(), statement, self.server.results.timeout);
        match stored.await {
            // The edge has read the description, so nothing is acknowledged. The device may sleep for a long time after
            // this session, which must therefore go on to start its observations.
            Ok(()) | Err(Unstored::Queued | Unstored::Rejected(_)) => {}
            Err(Unstored::Failed(why)) => return Err(SessionError::Tree(why)),
        }
        self.server.tree().add_commands(path, &commands::LWM2M).await.map_err(SessionError::Tree)?;
        Ok(description)
    }

    /// Reads the Device object, falling back to single resources if the device supports only plain text.
    async fn read_device(&mut self) -> Result<Vec<Entry>, SessionError> {
        let instance = ResourcePath::of(&[3, 0]);
        if !self.record.registration.objects.iter().any(|path| path.ids()[0] == 3) {
            return Ok(Vec::new());
        }
        match self.requester.read(&instance).await {
            Ok(Ok(entries)) => return Ok(entries),
            // A device in queue mode has probably fallen asleep. Another one may be unable to send a large response.
            Err(error) if self.record.registration.is_queued => return Err(error),
            _ => {}
        }
        let mut entries = Vec::new();
        for resource in objects::DEVICE_RESOURCES {
            entries.extend(self.requester.read(&instance.child(resource)).await?.unwrap_or_default());
        }
        Ok(entries)
    }

    /// Fails unless the device is awake, so that an operation that cannot be repeated is not sent in vain.
    pub(super) async fn ensure_awake(&mut self) -> Result<(), SessionError> {
        if self.requester.last_heard.elapsed() > ASSUME_AWAKE_FOR || self.requester.interrupt.is_cancelled() {
            self.requester.check_awake().await?;
        }
        Ok(())
    }

    /// Checks that the device is awake, then records that it is about to receive an operation. Returns false if the
    /// operation must not be sent. Without the cluster's confirmation, the session is repeated at the device's next message.
    pub(super) async fn record_start(&mut self, key: &str) -> Result<bool, SessionError> {
        self.ensure_awake().await?;
        let server = self.server;
        let start = server.results.record_start(&server.scl, &self.device.path, &mut self.state, "", key);
        start.await.ok_or_else(|| SessionError::Tree("the start of a command was not confirmed".to_owned()))
    }

    pub(super) async fn store(&mut self, outcome: Outcome) -> Result<(), SessionError> {
        let server = self.server;
        Box::pin(server.results.store_outcomes(
            &server.scl,
            &self.device.path,
            &mut self.state,
            vec![outcome],
        ))
        .await
        .map_err(SessionError::Tree)
    }
}

fn is_empty(change: &ParameterChange) -> bool {
    change.parameters.is_empty() && change.deleted.is_none()
}
