//! Gives an LwM2M device its desired values: reads each resource, and writes it if it has another value.

use super::session::{Lwm2mSession, SessionError};
use crate::common::presets::PresetRound;
use banyan_management::{edit::Outcome, lwm2m::ResourcePath, mapping::Object};
use banyan_model::query::ParameterChange;
use banyan_registry::Protocol;
use std::time::Duration;
use tokio::time::Instant;

/// Time after which values that the device has accepted are read again.
const CHECK_EVERY: Duration = Duration::from_secs(3_600);

impl Lwm2mSession<'_> {
    /// `description` is empty unless the session has read it, after a registration or on request.
    pub(super) async fn apply_presets(&mut self, description: &[Object]) -> Result<(), SessionError> {
        let (results, device) = (&self.server.results, self.device);
        let checks_drift =
            !description.is_empty() || device.contact.lock().checked_at.elapsed() >= CHECK_EVERY;
        let mut round = PresetRound::new(Protocol::Lwm2m, checks_drift);
        for change in results.start_presets(&device.path, description, &mut round).await {
            let mut parameters = Vec::new();
            for (name, text) in change.parameters {
                if !self.has_value(&name, &text).await? {
                    parameters.push((name, text));
                }
            }
            let result = self.change(&ParameterChange { parameters, ..ParameterChange::default() }).await?;
            round.take_outcomes(vec![Outcome::Changed(change.number, result)]);
        }
        results.finish_presets(&device.path, &mut round).await;
        if checks_drift {
            device.contact.lock().checked_at = Instant::now();
        }
        Ok(())
    }

    async fn has_value(&mut self, name: &str, text: &str) -> Result<bool, SessionError> {
        let Some(path) = ResourcePath::parse(name) else { return Ok(false) };
        let wanted = self.value(&path, text).map(|value| value.to_string());
        let entries = self.read(&path).await?.unwrap_or_default();
        Ok(matches!(&entries[..], [entry] if Some(entry.value.to_string()) == wanted))
    }
}
