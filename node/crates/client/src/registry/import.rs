//! Adds devices: claims their login names, then stores their records.
//!
//! A pointer is written before the record that it names, and is checked against that record at every login. A failure in
//! between therefore leaves a pointer that authenticates no one, and that another device can take over.

use super::{Registry, RegistryError, unexpected};
use crate::RequestError;
use banyan_model::{Method, Path, StatusCode};
use banyan_program::clock;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, LoginKind, PutMode, RegistryStatus, registry_operation::Kind},
};
use banyan_registry::{
    Protocol,
    apply::rejection,
    device,
    import::{DeviceFile, NewDevice, Summary},
};
use futures_util::{StreamExt, stream};

/// Number of devices that are grouped into batches together.
const CHUNK: usize = 8_192;
/// Maximum number of concurrent lookups of resources.
const LOOKUPS_MAX: usize = 128;
/// Maximum number of names in a note.
const NAMES_SHOWN: usize = 20;
/// Maximum number of devices whose facts a note shows.
const EXAMPLES_SHOWN: usize = 5;
/// Time within which a device whose login name is claimed gets its record.
const CLAIM_MS: i64 = 60_000;

impl Registry {
    /// Imports devices as one change in the audit log, and passes the number of each group of finished devices to
    /// `advance`. `origin` names the file.
    ///
    /// # Errors
    /// [`RegistryError`]; the import can be repeated.
    pub async fn import(
        &self,
        DeviceFile { devices, rejected, notes, .. }: DeviceFile,
        origin: &str,
        (mode, is_dry_run): (PutMode, bool),
        mut advance: impl FnMut(usize),
    ) -> Result<Summary, RegistryError> {
        self.check_in_use()?;
        let template =
            v1::RegistryBatch { is_dry_run, ..self.audited("device import", "", origin.to_owned()) };
        let feature = LaterFeature::PasswordHashes;
        if devices.iter().any(NewDevice::has_hash) && !self.uses(feature) {
            return Err(RegistryError::Rejected(format!(
                "password hashes need the feature {}; finish the upgrade of the cluster",
                feature.name()
            )));
        }
        let is_newer = |device: &&NewDevice| {
            !device.secret_values.is_empty() || device.enrollment.is_some() || device.bootstrap_key.is_some()
        };
        if let Some(device) = devices.iter().find(is_newer) {
            self.check_supported(&device.operation(mode))?;
        }
        let mut summary = Summary::default();
        let mut kept_facts = Vec::new();
        (summary.rejected, summary.notes) = (rejected, notes);
        let (mut blocked, mut without_credentials) = (0, 0);
        let mut unchecked = 0;
        for chunk in devices.chunks(CHUNK) {
            let results = self.put(chunk, mode, &template).await?;
            let (existing, failures) = self.existing(chunk, &results).await;
            summary.existing.extend(existing);
            unchecked += failures;
            for (device, result) in chunk.iter().zip(results) {
                blocked += u64::from(result.is_blocked);
                without_credentials +=
                    u64::from(result.status() == RegistryStatus::Created && device.lacks_credentials());
                if result.status() != RegistryStatus::Rejected && !result.reason.is_empty() {
                    summary.ignored_facts += 1;
                    let is_shown = kept_facts.len() < EXAMPLES_SHOWN;
                    kept_facts.extend(is_shown.then(|| format!("{} keeps {}", device.name, result.reason)));
                }
                match result.status() {
                    RegistryStatus::Created => summary.added += 1,
                    RegistryStatus::Changed => summary.changed += 1,
                    RegistryStatus::Unchanged => summary.unchanged += 1,
                    _ => summary.rejected.push(device.rejected(result.reason)),
                }
            }
            advance(chunk.len());
        }
        for (count, note) in [
            (unchecked, "devices for which the cluster did not say whether their application or scl existed"),
            (blocked, "devices that stay blocked until `banyan ctl device unblock`"),
            (
                without_credentials,
                "devices without credentials, for which `banyan ctl device import --out` generates secrets",
            ),
        ] {
            summary.notes.extend((count > 0).then(|| format!("{note}: {count}")));
        }
        if summary.ignored_facts > 0 {
            let why = if self.uses(LaterFeature::FleetOperations) {
                "they may have reported their own"
            } else {
                "the cluster does not use the feature fleet-operations yet"
            };
            summary.notes.push(format!(
                "devices whose facts in the file are ignored, because {why}: {} ({})",
                summary.ignored_facts,
                kept_facts.join(", ")
            ));
        }
        if !summary.existing.is_empty() {
            let count = summary.existing.len();
            let more = if count > NAMES_SHOWN { ", ..." } else { "" };
            summary.notes.push(format!(
                "devices that take over an existing application or scl with its data: {count} ({}{more})",
                summary.existing[..count.min(NAMES_SHOWN)].join(", ")
            ));
        }
        summary.rejected.sort_by_key(|rejected| rejected.line);
        Ok(summary)
    }

    /// Returns the names of the new devices whose resource was not created for them, and the number of failed lookups.
    async fn existing(&self, devices: &[NewDevice], results: &[v1::RegistryResult]) -> (Vec<String>, u64) {
        let is_candidate =
            |result: &v1::RegistryResult| result.status() == RegistryStatus::Created && !result.created_scl;
        let candidates = devices.iter().zip(results).filter(|(_, result)| is_candidate(result));
        let paths: Vec<_> = candidates
            .map(|(device, result)| Protocol::stored(&result.protocol).path(&device.name))
            .collect();
        let look_up = |path: Path| async move { (self.request(Method::Retrieve, path.clone()).await, path) };
        let mut responses = stream::iter(paths).map(look_up).buffered(LOOKUPS_MAX);
        let mut names = Vec::new();
        let mut failures = 0;
        while let Some((response, path)) = responses.next().await {
            match response.map(|response| response.status) {
                Ok(StatusCode::Ok) => names.extend(path.name().map(str::to_owned)),
                Ok(StatusCode::NotFound) => {}
                _ => failures += 1,
            }
        }
        (names, failures)
    }

    /// Adds a device, or gives an existing one a new secret.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn add(&self, device: NewDevice) -> Result<v1::RegistryResult, RegistryError> {
        self.check_in_use()?;
        self.check_supported(&device.operation(PutMode::Add))?;
        let template = self.audited("device add", "", banyan_registry::values::words(&device.labels));
        let result = self.put(&[device], PutMode::Add, &template).await?.pop().ok_or_else(unexpected)?;
        match result.status() {
            RegistryStatus::Rejected => Err(RegistryError::Rejected(result.reason)),
            _ => Ok(result),
        }
    }

    async fn put(
        &self,
        devices: &[NewDevice],
        mode: PutMode,
        template: &v1::RegistryBatch,
    ) -> Result<Vec<v1::RegistryResult>, RequestError> {
        let unaudited = v1::RegistryBatch { audit: None, ..template.clone() };
        let mut claims = Vec::new();
        for (index, new) in devices.iter().enumerate() {
            claims.extend(
                device::logins(&new.name, Some(&new.logins)).map(|(kind, login)| (index, kind, login)),
            );
        }
        let operations =
            claims.iter().map(|(index, kind, login)| claim(*kind, login, &devices[*index].name, ""));
        let claimed = self.write(operations.collect(), &unaudited).await?;
        let mut operations: Vec<_> = devices.iter().map(|device| device.operation(mode)).collect();
        for ((index, kind, login), mut result) in claims.into_iter().zip(claimed) {
            if let Some(holder) = result.holder.take() {
                result = self.take_over((kind, login), &devices[index].name, holder, &unaudited).await?;
            }
            if result.status() == RegistryStatus::Rejected {
                operations[index].kind = Some(Kind::Decided(result));
            }
        }
        let mut results = self.write(operations, template).await?;
        for (new, result) in devices.iter().zip(&mut results) {
            let Some(holder) = result.holder.take() else { continue };
            *result = self.take_over((LoginKind::User, &new.name), &new.name, holder, &unaudited).await?;
            if result.status() != RegistryStatus::Rejected && !template.is_dry_run {
                *result =
                    self.write(vec![new.operation(mode)], template).await?.pop().ok_or_else(unexpected)?;
            }
            if result.status() == RegistryStatus::Taken {
                *result = rejection("another device is being added with this name as its user");
            }
        }
        Ok(results)
    }

    /// Claims a login name for a device, and returns the rejection if another device has it.
    async fn claim_one(
        &self,
        login: (LoginKind, &str),
        name: &str,
        template: &v1::RegistryBatch,
    ) -> Result<Option<v1::RegistryResult>, RequestError> {
        let mut result = self
            .write(vec![claim(login.0, login.1, name, "")], template)
            .await?
            .pop()
            .ok_or_else(unexpected)?;
        if let Some(holder) = result.holder.take() {
            result = self.take_over(login, name, holder, template).await?;
        }
        Ok((result.status() == RegistryStatus::Rejected).then_some(result))
    }

    /// Claims a login name that points to another device, if that device does not have it.
    async fn take_over(
        &self,
        (kind, login): (LoginKind, &str),
        name: &str,
        v1::LoginPointer { device: holder, at_ms }: v1::LoginPointer,
        template: &v1::RegistryBatch,
    ) -> Result<v1::RegistryResult, RequestError> {
        let what = match kind {
            LoginKind::User if login == name => "name is the user of",
            LoginKind::User => "user belongs to",
            LoginKind::Certificate => "certificate belongs to",
            LoginKind::Token => "token belongs to",
            LoginKind::Enrollment => "serial number belongs to",
        };
        let record = self.stored(&holder).await?.and_then(|view| view.record).unwrap_or_default();
        if device::logins(&holder, record.logins.as_ref()).any(|own| own == (kind, login)) {
            return Ok(rejection(format!("the {what} the device {holder}")));
        }
        let pending =
            rejection(format!("the {what} {holder}, which may be being added; try again in a minute"));
        if record.version <= at_ms && clock::now_ms() - at_ms < CLAIM_MS {
            return Ok(pending);
        }
        let result = self.write(vec![claim(kind, login, name, &holder)], template).await?.pop();
        Ok(result.filter(|result| result.status() != RegistryStatus::Taken).unwrap_or(pending))
    }
}

/// Returns true if the cluster can keep a device blocked while it gets a new secret.
pub fn can_keep_block(registry: &Registry) -> bool {
    registry.uses(LaterFeature::FleetOperations)
}

/// Restores the record of a deleted device, unless another device has taken one of its login names.
///
/// # Errors
/// [`RequestError`]; the record may have been restored.
pub async fn restore_device(
    registry: &Registry,
    record: v1::DeviceRecord,
    template: &v1::RegistryBatch,
) -> Result<v1::RegistryResult, RequestError> {
    let unaudited = v1::RegistryBatch { audit: None, ..template.clone() };
    for login in device::logins(&record.name, record.logins.as_ref()) {
        if let Some(rejection) = registry.claim_one(login, &record.name, &unaudited).await? {
            return Ok(rejection);
        }
    }
    let name = record.name.clone();
    let operation = v1::RegistryOperation { name: name.clone(), kind: Some(Kind::Restore(Box::new(record))) };
    let write =
        async || registry.write(vec![operation.clone()], template).await?.pop().ok_or_else(unexpected);
    let mut result = write().await?;
    let Some(holder) = result.holder.take() else { return Ok(result) };
    let result = registry.take_over((LoginKind::User, &name), &name, holder, &unaudited).await?;
    if result.status() == RegistryStatus::Rejected || template.is_dry_run {
        Ok(result)
    } else {
        write().await
    }
}

fn claim(kind: LoginKind, login: &str, device: &str, replaces: &str) -> v1::RegistryOperation {
    let claim =
        v1::ClaimLogin { kind: kind.into(), device: device.to_owned(), replaces: replaces.to_owned() };
    v1::RegistryOperation { name: login.to_owned(), kind: Some(Kind::Claim(claim)) }
}
