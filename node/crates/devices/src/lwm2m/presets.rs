//! Applies presets to an LwM2M device. A value is either a setting of its profile, or a resource, which is read and then
//! written if it differs.

use super::{
    LwM2m,
    requester::{Reply, SessionError, accepted, invalid},
    session::Lwm2mSession,
};
use crate::common::presets::PresetRound;
use banyan_management::{
    common::Fault,
    edit::Outcome,
    lwm2m::{Entry, Registration, ResourcePath, Value},
    mapping::Object,
};
use banyan_model::{Path, query::OpenCommand};
use banyan_proto::v1::SessionKind;
use banyan_registry::{
    Protocol,
    masking::MASK,
    profile::{PREFIX, Profile},
    wildcards::Instances,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Time after which values that the device has accepted are read again.
const CHECK_EVERY: Duration = Duration::from_secs(3_600);

/// The settings of a profile that have not taken effect, by name.
pub(super) type SettingFaults = Vec<(String, Fault)>;

impl LwM2m {
    pub(super) async fn load_profile(&self, device: &Path) -> Result<(Arc<Profile>, SettingFaults), String> {
        let mut round = PresetRound::new(Protocol::Lwm2m, false);
        round.session = SessionKind::None;
        self.results.try_start_presets(device, &[], &mut round).await.map_err(|error| error.to_string())?;
        Ok(self.profile_of(&round))
    }

    fn profile_of(&self, round: &PresetRound) -> (Arc<Profile>, SettingFaults) {
        let mut profile = Profile::default();
        let mut faults = Vec::new();
        for setting in round.values().filter(|value| value.key.starts_with(PREFIX)) {
            if let Err(why) = profile.set(&setting.key, &setting.value) {
                faults.push((setting.key.clone(), invalid(why)));
            }
        }
        if let Some(secrets) = round.secrets().filter(|secrets| !secrets.names().is_empty()) {
            profile.secrets = secrets;
        }
        (self.shared.profiles.share(Arc::new(profile)), faults)
    }
}

impl Lwm2mSession<'_> {
    /// `description` is empty unless the session has read it, after a registration or on request. Returns the commands of
    /// campaigns that are due.
    pub(super) async fn apply_presets(
        &mut self,
        description: &[Object],
    ) -> Result<Vec<OpenCommand>, SessionError> {
        let results = &self.server.results;
        let device = self.device;
        let checks_drift =
            !description.is_empty() || device.contact.lock().checked_at.elapsed() >= CHECK_EVERY;
        let mut round = PresetRound::new(Protocol::Lwm2m, checks_drift);
        if self.record.registration.is_queued {
            round.session = SessionKind::Sleeping;
        }
        let changes = results.try_start_presets(&device.path, description, &mut round).await;
        let changes = changes.map_err(|error| SessionError::Tree(error.to_string()))?;
        self.has_pending_key = round.has_pending_key;
        let (profile, mut faults) = self.server.profile_of(&round);
        device.contact.lock().profile = Arc::clone(&profile);
        self.requester.profile = profile;
        // Without resources to check, a device that falls asleep from here on need not be described again.
        self.setup.is_described |=
            changes.iter().flat_map(|change| &change.parameters).all(|(name, _)| name.starts_with(PREFIX));
        faults.extend(self.set_up_observations().await?);
        round.unexpanded = changes;
        // The registration lists all instances, so no table is unknown.
        let changes =
            round.expand(|table| registered_instances(&self.record.registration, table)).unwrap_or_default();
        for change in changes {
            let fault =
                faults.iter().find(|(setting, _)| change.parameters.iter().any(|(name, _)| name == setting));
            let result = Box::pin(self.write_differing(&change.parameters)).await?;
            let result = fault.map_or(result, |(_, fault)| Err(fault.clone()));
            round.take_outcomes(vec![Outcome::Changed(change.number, result)]);
        }
        self.setup.is_described = true;
        self.save_setup().await?;
        results.finish_presets(&device.path, &mut round).await;
        if checks_drift {
            device.contact.lock().checked_at = Instant::now();
        }
        Ok(round.commands.into())
    }

    async fn write_differing(&mut self, values: &[(String, String)]) -> Reply<()> {
        let mut differing = Vec::new();
        for (name, text) in values.iter().filter(|(name, _)| !name.starts_with(PREFIX)) {
            let wanted = accepted!(self.requester.entry(name, text));
            let actual = self.requester.read(&wanted.path).await?.unwrap_or_default();
            if !matches!(&actual[..], [entry] if entry.value.to_string() == wanted.value.to_string()) {
                differing.push(wanted);
            }
        }
        accepted!(self.requester.write_by_instance(&mut differing).await?);
        self.follow_lifetime(&differing).await.map(Ok)
    }
}

/// Returns true if a resource, or an instance of one, holds a secret value.
pub(super) fn is_secret(profile: &Profile, path: &ResourcePath) -> bool {
    let hides = |ids: &[u16]| profile.secrets.hides(&ResourcePath::of(ids).to_string());
    !profile.secrets.names().is_empty() && (hides(path.ids()) || path.ids().get(..3).is_some_and(hides))
}

/// Masks the secret values among those that a device has sent.
pub(super) fn mask_secrets(profile: &Profile, entries: &mut [Entry]) {
    for entry in entries.iter_mut().filter(|entry| is_secret(profile, &entry.path)) {
        entry.value = Value::Text(MASK.to_owned());
    }
}

/// Returns the instances of an object, whose path is given as `/3303/`.
fn registered_instances(registration: &Registration, table: &str) -> Instances {
    let object = table.trim_matches('/').parse::<u16>().ok();
    let paths: Vec<_> = registration
        .objects
        .iter()
        .map(|path| path.ids())
        .filter(|ids| ids.first().copied() == object)
        .collect();
    if paths.is_empty() {
        return Instances::NoTable;
    }
    Instances::Listed(paths.iter().filter_map(|ids| ids.get(1)).map(u16::to_string).collect())
}
