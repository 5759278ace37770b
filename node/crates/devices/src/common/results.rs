//! Records what a session does to its device before it happens, and stores the results.

use super::{CREDENTIALS, commands, now, stored::Tree, trace::Trace};
use crate::metrics::DeviceMetrics;
use banyan_client::Client;
use banyan_edge_core::{config::millis, inbound::EdgeContext};
use banyan_management::edit::Outcome;
use banyan_model::{Path, Scl, Timestamp, query::DeviceState};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::{info, warn};

/// The way to the tree for the sessions of all protocols.
pub(crate) struct Results {
    client: Client,
    /// Time limit for requests to the tree.
    pub(crate) timeout: Duration,
    metrics: Arc<DeviceMetrics>,
}

impl Results {
    pub(crate) fn new(edge: &EdgeContext, metrics: Arc<DeviceMetrics>) -> Results {
        let timeout = millis(edge.config.request_timeout_ms);
        Results { client: edge.client.clone(), timeout, metrics }
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Sends the messages of a session to those who wait for them.
    pub(crate) async fn report_trace(&self, device: &Path, trace: Trace) {
        for number in trace.change_numbers {
            self.report_change(&device.child("mgmtObjs"), number, None, trace.messages.clone()).await;
        }
    }

    /// Records that the device now gets a command, or is told to add an object. Returns false if it must not.
    pub(crate) async fn record_start(
        &self,
        scl: &Scl,
        device: &Path,
        state: &mut DeviceState,
        software: &str,
        key: &str,
    ) -> bool {
        if let Some(addition) = state.additions.iter().find(|addition| addition.path.to_string() == key) {
            let tree = Tree { client: &self.client, scl, deadline: self.deadline() };
            // An object that the device names by its number has none yet.
            let original = format!("{}?", addition.place);
            let result = tree.write_new_object(&addition.path, &original, None, true).await;
            return result.unwrap_or_else(|why| {
                warn!(%device, object = key, why, "an object is not added: the cluster did not confirm");
                false
            });
        }
        let Some(command) = state.commands.iter_mut().find(|command| command.path.name() == Some(key)) else {
            return false;
        };
        let now = Timestamp(i64::try_from(now()).unwrap_or(i64::MAX).saturating_mul(1_000));
        match commands::start(&self.client, command, now, software, self.deadline()).await {
            Ok(is_recorded) => {
                info!(%device, command = %command.path, is_recorded, "a command goes to its device");
                is_recorded
            }
            Err(error) => {
                warn!(%device, command = %command.path, %error, "a command is not sent: the cluster did not confirm");
                false
            }
        }
    }

    /// Stores the results of a session.
    ///
    /// # Errors
    /// The reason why something was not stored. Without an answer the device reports it again.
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
                Outcome::Ended(command_end) => {
                    let fault =
                        command_end.fault.as_ref().map(|fault| format!("{} {}", fault.code, fault.text));
                    info!(%device, command = command_end.key, fault, "a command has ended");
                    self.metrics.commands.count(command_end.fault.is_none());
                    commands::end(
                        &self.client,
                        &mgmt_objs,
                        &mut state.commands,
                        &command_end,
                        self.deadline(),
                    )
                    .await
                    .map_err(|error| error.to_string())?;
                }
                Outcome::Changed(CREDENTIALS, Ok(())) => {}
                Outcome::Changed(CREDENTIALS, Err(fault)) => {
                    let fault = format!("{} {}", fault.code, fault.text);
                    info!(%device, fault, "a device keeps its own credentials for connection requests");
                }
                Outcome::Changed(number, result) => {
                    let fault = result.err().map(|fault| format!("{} {}", fault.code, fault.text));
                    if fault.is_some() {
                        // Its request writes nothing into the tree.
                        state.changes.retain(|change| change.number != number);
                    }
                    self.report_change(&mgmt_objs, number, fault, String::new()).await;
                }
                Outcome::Added { key, object, fault } => {
                    let Some(path) = Path::parse(&key) else { continue };
                    let tree = Tree { client: &self.client, scl, deadline: self.deadline() };
                    if !tree.write_new_object(&path, &object, fault.as_ref(), false).await? {
                        info!(%device, object, "a new object has no resource any more");
                    }
                }
            }
        }
        Ok(())
    }

    /// Reports the outcome of a change to whoever waits for it.
    pub(crate) async fn report_change(
        &self,
        mgmt_objs: &Path,
        number: u64,
        fault: Option<String>,
        messages: String,
    ) {
        let result =
            self.client.parameters_changed(mgmt_objs, number, fault, messages, self.deadline()).await;
        // Otherwise they learn that the outcome is unknown.
        if let Err(error) = result {
            warn!(%mgmt_objs, %error, "the outcome of a change was not reported");
        }
    }
}
