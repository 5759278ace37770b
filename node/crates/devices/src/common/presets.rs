//! Gives a managed device its desired values in a session (docs/fleet.md).
//!
//! A session reports the device's facts, because presets select by them, and gets the desired values in return. It sets
//! them once, so it cannot loop, and then reports the results. If it breaks off in between, the next session sets them
//! again, which is harmless.
//!
//! The response to the first report also has the command of a campaign, if one is due with the reported facts.

use super::results::ResultRecorder;
use banyan_client::{RequestError, internal::campaign_command};
use banyan_management::{
    edit::{Change, Outcome},
    mapping::Object,
};
use banyan_model::{Path, query::OpenCommand};
use banyan_program::clock;
use banyan_proto::v1::{self, PresetState, SessionKind, registry_operation::Kind};
use banyan_registry::{
    Protocol, device,
    masking::SecretMask,
    presets, values,
    wildcards::{self, Instances},
};
use std::collections::{BTreeSet, VecDeque};
use tracing::warn;

/// The `Change::number` of the first preset. The others count down from it.
const FIRST: u64 = u64::MAX - 1;

/// The presets of one session.
pub(crate) struct PresetRound {
    protocol: Protocol,
    /// True if values that the device has accepted before are read again.
    checks_drift: bool,
    /// `None` until the session has reported the device's facts.
    desired: Option<Vec<v1::DesiredValues>>,
    /// True if the cluster did not respond, so that `desired` is empty.
    is_skipped: bool,
    /// True if the device may have missed a value or a command because the cluster did not respond. The session must then fail at
    /// its end, because a device that sleeps would not return for a long time.
    pub(crate) must_repeat: bool,
    /// The changes that wait for the instances of a table.
    pub(crate) unexpanded: Vec<Change>,
    results: Vec<v1::AppliedPreset>,
    pub(crate) session: SessionKind,
    /// True if an LwM2M device must bootstrap to fetch its new key.
    pub(crate) has_pending_key: bool,
    /// The commands of campaigns, which the session sends after the desired values.
    pub(crate) commands: VecDeque<OpenCommand>,
}

impl PresetRound {
    pub(crate) fn new(protocol: Protocol, checks_drift: bool) -> PresetRound {
        PresetRound {
            protocol,
            checks_drift,
            desired: None,
            is_skipped: false,
            must_repeat: false,
            unexpanded: Vec::new(),
            results: Vec::new(),
            session: SessionKind::Ordinary,
            has_pending_key: false,
            commands: VecDeque::new(),
        }
    }

    pub(crate) fn has_started(&self) -> bool {
        self.desired.is_some()
    }

    /// Returns all desired values, including those that the device has accepted before.
    pub(crate) fn values(&self) -> impl Iterator<Item = &v1::DeviceValue> {
        self.desired.iter().flatten().flat_map(|source| &source.values)
    }

    /// Returns the secrets among the desired values; `None` if the session has not learned them.
    pub(crate) fn secrets(&self) -> Option<SecretMask> {
        (self.has_started() && !self.is_skipped).then(|| SecretMask::of(self.values()))
    }

    /// Removes and returns the unexpanded changes, with a parameter for each instance that a wildcard stands for.
    ///
    /// # Errors
    /// The tables whose instances must be queried first.
    pub(crate) fn expand(
        &mut self,
        instances: impl Fn(&str) -> Instances,
    ) -> Result<Vec<Change>, Vec<String>> {
        let desired = self.desired.as_deref().unwrap_or_default();
        let mut changes = Vec::new();
        let mut tables = BTreeSet::new();
        for change in &self.unexpanded {
            let sources = index_of(change.number).and_then(|index| desired.get(index..)).unwrap_or_default();
            let expansion = wildcards::expand(&change.parameters, sources, &instances);
            changes.push(Change { number: change.number, parameters: expansion.parameters, deleted: None });
            tables.extend(expansion.unknown_tables);
        }
        if !tables.is_empty() {
            return Err(tables.into_iter().collect());
        }
        self.unexpanded.clear();
        Ok(changes)
    }

    /// Drops the results of this session, because the device is about to lose its values.
    pub(crate) fn discard_results(&mut self) {
        self.results.clear();
    }

    /// Keeps the outcomes of the presets' changes, and returns the others.
    pub(crate) fn take_outcomes(&mut self, mut outcomes: Vec<Outcome>) -> Vec<Outcome> {
        outcomes.retain(|outcome| {
            let Outcome::Changed(number, result) = outcome else { return true };
            let Some(source) = index_of(*number).and_then(|index| self.desired.as_ref()?.get(index)) else {
                return true;
            };
            let fault = result.as_ref().err().map(|fault| format!("{} {}", fault.code, fault.text));
            // The leader masks only the current secrets, which may have changed during the session.
            let fault = fault.map(|fault| SecretMask::of(source.values.iter()).apply(&fault));
            if fault.is_some() || source.state() != PresetState::InSync {
                let (preset, digest) = (source.preset.clone(), source.digest);
                self.results.push(v1::AppliedPreset {
                    preset,
                    digest,
                    fault: fault.unwrap_or_default(),
                    at_ms: 0,
                });
            }
            false
        });
        outcomes
    }
}

/// Removes the parameters of an object that hold or quote a secret. A mask would reach the device if an application wrote it back.
pub(crate) fn remove_secrets(parameters: &mut Vec<(String, String)>, object: &str, secrets: &SecretMask) {
    parameters.retain(|(name, text)| {
        text.is_empty() || !secrets.hides(&format!("{object}{name}")) && !secrets.is_in(text)
    });
}

/// Returns the facts in a device's description.
pub(super) fn facts_in(description: &[Object]) -> Vec<v1::DeviceValue> {
    let info = description.iter().filter(|object| object.kind == "etsiDeviceInfo");
    let attributes = || info.clone().flat_map(|object| &object.attributes);
    values::facts_of(|wanted| attributes().find(|(name, _)| name == wanted).map(|(_, text)| text.as_str()))
}

/// Returns the position among the sources that a change has, if it is that of a preset.
fn index_of(number: u64) -> Option<usize> {
    usize::try_from(FIRST.checked_sub(number)?).ok()
}

impl ResultRecorder {
    /// Like [`Self::try_start_presets`], for a session that can continue without its presets.
    pub(crate) async fn start_presets(
        &self,
        device: &Path,
        description: &[Object],
        round: &mut PresetRound,
    ) -> Vec<Change> {
        self.try_start_presets(device, description, round).await.unwrap_or_else(|error| {
            warn!(%device, %error, "skipped the presets of a device until its next session: the cluster did not respond");
            round.desired = Some(Vec::new());
            round.is_skipped = true;
            round.must_repeat |= !matches!(error, RequestError::Refused(_) | RequestError::Answer(_));
            Vec::new()
        })
    }

    /// Reports the facts in a device's description, and returns the values that it must have.
    pub(crate) async fn try_start_presets(
        &self,
        device: &Path,
        description: &[Object],
        round: &mut PresetRound,
    ) -> Result<Vec<Change>, RequestError> {
        let facts = facts_in(description);
        let report = v1::DeviceReport { facts, session: round.session.into(), ..Default::default() };
        let result = self.report(device, round.protocol, report).await;
        let result = result.inspect_err(|_| _ = self.metrics.presets.failed.inc())?;
        round.has_pending_key = result.has_pending_key;
        round.commands.extend(campaign_command(&result)?);
        let desired = round.desired.insert(result.desired);
        let change = |(index, source)| {
            let parameters = presets::due(source, clock::now_ms(), round.checks_drift);
            (!parameters.is_empty()).then_some(Change { number: FIRST - index, parameters, deleted: None })
        };
        Ok((0..).zip(desired.iter()).filter_map(change).collect())
    }

    /// Stores which presets the device has accepted or rejected.
    pub(crate) async fn finish_presets(&self, device: &Path, round: &mut PresetRound) {
        let applied = std::mem::take(&mut round.results);
        if applied.is_empty() {
            return;
        }
        for result in &applied {
            let counters = &self.metrics.presets;
            if result.fault.is_empty() { &counters.applied } else { &counters.rejected }.inc();
        }
        let presets = round.desired.iter().flatten().map(|source| source.preset.clone()).collect();
        let report = v1::DeviceReport { applied, presets, ..v1::DeviceReport::default() };
        if let Err(error) = self.report(device, round.protocol, report).await {
            self.metrics.presets.failed.inc();
            warn!(%device, %error, "failed to store the results of presets; the next session applies them again");
        }
    }

    /// Records that a device has lost its values in a factory reset.
    pub(crate) async fn record_reset(&self, device: &Path, protocol: Protocol) -> Result<(), RequestError> {
        self.report(device, protocol, v1::DeviceReport { is_reset: true, ..Default::default() })
            .await
            .map(drop)
    }

    async fn report(
        &self,
        device: &Path,
        protocol: Protocol,
        report: v1::DeviceReport,
    ) -> Result<v1::RegistryResult, RequestError> {
        // An attached device has no record.
        let Some(name) = device::name_at(device).filter(|_| self.registry.is_in_use()) else {
            return Ok(v1::RegistryResult::default());
        };
        let report = v1::DeviceReport { protocol: protocol.name().to_owned(), ..report };
        self.registry.apply(name, Kind::Report(report)).await
    }
}
