//! Records a session's operations before they are sent to the device, and stores their results.

use super::{CREDENTIALS, NEW_PASSWORD, commands, now, presets::facts_in, stored::TreeClient, trace::Trace};
use crate::metrics::DeviceMetrics;
use banyan_client::{Client, registry::Registry};
use banyan_edge_core::{
    config::millis,
    inbound::EdgeContext,
    presence::{Cause, Presence},
};
use banyan_management::{edit::Outcome, mapping::Object};
use banyan_model::{
    Path, Scl, Timestamp,
    query::{DeviceState, OpenCommand},
};
use banyan_registry::{campaign::condition, values};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::{info, warn};

/// Writes session results to the tree, for all protocols.
pub(crate) struct ResultRecorder {
    client: Client,
    pub(super) registry: Registry,
    presence: Arc<Presence>,
    /// Timeout for requests to the tree.
    pub(crate) timeout: Duration,
    pub(super) metrics: Arc<DeviceMetrics>,
}

impl ResultRecorder {
    pub(crate) fn new(edge: &EdgeContext, metrics: Arc<DeviceMetrics>) -> ResultRecorder {
        let timeout = millis(edge.config.request_timeout_ms);
        let registry = Registry::new(edge.client.clone(), timeout);
        ResultRecorder {
            client: edge.client.clone(),
            registry,
            presence: Arc::clone(edge.guard.presence()),
            timeout,
            metrics,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Sends the traced messages of a session to the clients that requested them.
    pub(crate) async fn report_trace(&self, device: &Path, trace: Trace) {
        for number in trace.change_numbers {
            self.report_change(&device.child("mgmtObjs"), number, None, trace.messages.clone()).await;
        }
    }

    /// Removes the conditional commands from `state`. Returns those for the firmware in this description, and withdraws the others.
    /// A command that cannot be withdrawn now stays queued for the next session.
    pub(crate) async fn check_firmware(
        &self,
        state: &mut DeviceState,
        description: &[Object],
    ) -> Vec<OpenCommand> {
        let conditional: Vec<OpenCommand> =
            state.commands.extract_if(.., |command| commands::is_conditional(command)).collect();
        let mut due = Vec::new();
        if conditional.is_empty() {
            return due;
        }
        let facts = facts_in(description);
        let firmware = values::get(&facts, "firmware").unwrap_or_default();
        for mut command in conditional {
            if condition::required_firmware(&command.representation) == Some(firmware) {
                due.push(command);
                continue;
            }
            info!(command = %command.path, firmware, "withdrawing a command: the device's firmware has changed");
            if let Err(error) =
                commands::withdraw(&self.client, &mut command, firmware, self.deadline()).await
            {
                warn!(command = %command.path, %error, "failed to withdraw a command");
            }
        }
        due
    }

    /// Records that a command, or a request to add an object, is about to be sent to the device. Returns false if it
    /// must not be sent, and `None` if the cluster has not confirmed a command's update, which forbids sending it too.
    pub(crate) async fn record_start(
        &self,
        scl: &Scl,
        device: &Path,
        state: &mut DeviceState,
        software: &str,
        key: &str,
    ) -> Option<bool> {
        if let Some(addition) = state.additions.iter().find(|addition| addition.path.to_string() == key) {
            let tree = TreeClient::new(&self.client, scl, self.deadline());
            // The device assigns the instance number, which is not known yet.
            let original = format!("{}?", addition.place);
            let result = tree.write_new_object(&addition.path, &original, None, true).await;
            return Some(result.unwrap_or_else(|why| {
                warn!(%device, object = key, why, "object not added: the cluster did not confirm the update");
                false
            }));
        }
        let Some(command) = state.commands.iter_mut().find(|command| command.path.name() == Some(key)) else {
            return Some(false);
        };
        let now = Timestamp(i64::try_from(now()).unwrap_or(i64::MAX).saturating_mul(1_000));
        match commands::start(&self.client, command, now, software, self.deadline()).await {
            Ok(is_recorded) => {
                info!(%device, command = %command.path, is_recorded, "dispatching a command to a device");
                Some(is_recorded)
            }
            Err(error) => {
                warn!(%device, command = %command.path, %error, "command not sent: the cluster did not confirm the update");
                None
            }
        }
    }

    /// Stores the results of a session.
    ///
    /// # Errors
    /// Returns the reason why a result was not stored. A device that receives no acknowledgment reports the result
    /// again.
    pub(crate) async fn store_outcomes(
        &self,
        scl: &Scl,
        device: &Path,
        state: &mut DeviceState,
        outcomes: Vec<Outcome>,
    ) -> Result<(), String> {
        let mgmt_objs = device.child("mgmtObjs");
        for outcome in outcomes {
            match outcome {
                Outcome::Ended(mut command_end) => {
                    commands::mask_fault(&state.commands, &mut command_end);
                    let fault =
                        command_end.fault.as_ref().map(|fault| format!("{} {}", fault.code, fault.text));
                    info!(%device, command = command_end.key, fault, "device command finished");
                    self.metrics.commands.count(command_end.fault.is_none());
                    let name = commands::name_of(&state.commands, &command_end.key);
                    commands::end(
                        &self.client,
                        &mgmt_objs,
                        &mut state.commands,
                        &command_end,
                        self.deadline(),
                    )
                    .await
                    .map_err(|error| error.to_string())?;
                    match (name, fault) {
                        (Some(name), None) => {
                            self.presence.record(device, Cause::CommandSucceeded, &name, None)
                        }
                        (Some(name), Some(fault)) => self.presence.record(
                            device,
                            Cause::CommandFailed,
                            &format!("{name}: {fault}"),
                            None,
                        ),
                        (None, _) => {}
                    }
                }
                Outcome::Changed(CREDENTIALS | NEW_PASSWORD, Ok(())) => {}
                Outcome::Changed(NEW_PASSWORD, Err(fault)) => {
                    // The text may quote the password.
                    warn!(%device, code = fault.code, "a device rejected its new password; the next session sends it again");
                }
                Outcome::Changed(CREDENTIALS, Err(fault)) => {
                    let fault = format!("{} {}", fault.code, fault.text);
                    info!(%device, fault, "failed to set the connection request credentials; the device keeps its own");
                }
                Outcome::Changed(number, result) => {
                    let fault = result.err().map(|fault| format!("{} {}", fault.code, fault.text));
                    if fault.is_some() {
                        // The application's request does not write a rejected change to the tree, so do not wait for
                        // that write.
                        state.changes.retain(|change| change.number != number);
                    }
                    self.report_change(&mgmt_objs, number, fault, String::new()).await;
                }
                Outcome::Added { key, object, fault } => {
                    let Some(path) = Path::parse(&key) else { continue };
                    let tree = TreeClient::new(&self.client, scl, self.deadline());
                    if !tree.write_new_object(&path, &object, fault.as_ref(), false).await? {
                        info!(%device, object, "the resource of a new device object no longer exists");
                    }
                }
            }
        }
        Ok(())
    }

    /// Reports the outcome of a change to the request that waits for it.
    pub(crate) async fn report_change(
        &self,
        mgmt_objs: &Path,
        number: u64,
        fault: Option<String>,
        messages: String,
    ) {
        let result =
            self.client.parameters_changed(mgmt_objs, number, fault, messages, self.deadline()).await;
        // On failure, the waiting request reports that the outcome is unknown.
        if let Err(error) = result {
            warn!(%mgmt_objs, %error, "failed to report the outcome of a parameter change");
        }
    }
}
