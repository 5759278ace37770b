//! Seals secret values before they enter the log, and opens them for their device (docs/decisions/0145).

use super::Failure;
use crate::{request::RequestRouter, security::KeysError, subtree::ShardHandle};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, DeviceEventCause, registry_operation::Kind},
};
use banyan_registry::{
    Protocol, device,
    masking::{MASK, SecretMask},
    presets::Presets,
    records,
    secret_values::{self, Owner},
};
use std::{mem, time::Instant};

impl RequestRouter {
    /// Seals the secret values of an operation, and masks those that its faults quote.
    pub(super) async fn seal_values(
        &self,
        shard: &ShardHandle,
        operation: &mut v1::RegistryOperation,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if !shard.group().uses_later(LaterFeature::FleetOperations) {
            return Ok(());
        }
        if let Some(Kind::Report(report)) = &mut operation.kind {
            let faults =
                report.applied.iter_mut().map(|applied| &mut applied.fault).filter(|fault| !fault.is_empty());
            return self.mask_texts(shard, (&operation.name, true), faults.collect(), deadline).await;
        }
        let Some((owner, values)) = secret_values::values_of(operation) else { return Ok(()) };
        for value in values.iter_mut().filter(|value| value.sealed.is_none()) {
            let is_explicit = secret_values::is_explicit(value);
            if !is_explicit && !secret_values::is_implicit(value) {
                continue;
            }
            secret_values::check(value).map_err(Failure::Rejected)?;
            let keys = match self.device_secrets(deadline).await {
                Err(KeysError::Unable(_)) if !is_explicit => continue,
                Err(KeysError::Unable(why)) => {
                    let key = &value.key;
                    return Err(Failure::Rejected(format!(
                        "{key}: cannot encrypt the secret ({why}); set keys.kek on all nodes (docs/access.md)"
                    )));
                }
                keys => keys?,
            };
            let secret = v1::DeviceSecret {
                password: mem::replace(&mut value.value, MASK.to_owned()),
                ..Default::default()
            };
            value.sealed = Some(Box::new(keys.seal(&owner.of(&value.key), &secret)?));
            value.is_secret = true;
        }
        Ok(())
    }

    /// Returns true if this cluster's data key opens the secret values in a record from a backup.
    pub(super) async fn can_open_values(
        &self,
        record: &v1::DeviceRecord,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        let mut values = record.overrides.iter().chain(&record.secrets);
        let Some((key, sealed)) = values.find_map(|value| Some((&value.key, value.sealed.as_ref()?))) else {
            return Ok(true);
        };
        Ok(self.device_secrets(deadline).await?.can_open(&Owner::Device(&record.name).of(key), sealed))
    }

    /// Decrypts the secrets among the desired values that `presets` give a device.
    pub(super) async fn open_values(
        &self,
        presets: &Presets,
        record: &v1::DeviceRecord,
        desired: &[v1::DesiredValues],
        deadline: Instant,
    ) -> Result<v1::OpenedSecrets, Failure> {
        if !secret_values::has_any(desired) {
            return Ok(v1::OpenedSecrets {
                masked_keys: secret_values::masked_keys(record, desired),
                ..Default::default()
            });
        }
        let keys = self.device_secrets(deadline).await?;
        let decrypt = |owner: &str, sealed: &v1::SealedSecret| {
            let opened = keys.open(owner, sealed.clone()).map_err(|error| format!("{owner}: {error}"))?;
            opened.secret.map(|secret| secret.password).ok_or_else(|| format!("{owner}: not a secret value"))
        };
        secret_values::open(presets, record, desired, decrypt).map_err(Failure::Rejected)
    }

    /// Returns the decrypted secrets of a device in this shard; `None` if it has no record, or one of the other kind. An scl and an
    /// application can have the same name, and neither may get the secrets of the other.
    pub(super) async fn secrets_of(
        &self,
        shard: &ShardHandle,
        (name, is_managed): (&str, bool),
        deadline: Instant,
    ) -> Result<Option<v1::OpenedSecrets>, Failure> {
        let presets = self.presets().await?;
        let record = shard.read_records(device::slot(name), |view| records::device(view, name))?;
        let Some(record) =
            record.filter(|record| Protocol::stored(&record.protocol).is_managed() == is_managed)
        else {
            return Ok(None);
        };
        self.open_values(&presets, &record, &presets.desired(&record), deadline).await.map(Some)
    }

    /// Masks the secrets in the events that can quote a message of the device.
    pub(super) async fn mask_events(
        &self,
        shard: &ShardHandle,
        devices: &mut [v1::DeviceEvents],
        deadline: Instant,
    ) -> Result<(), Failure> {
        use DeviceEventCause::{CommandFailed, InvalidMessage, RequestRejected};
        if !shard.group().uses_later(LaterFeature::FleetOperations) {
            return Ok(());
        }
        for v1::DeviceEvents { name, is_managed, events } in devices {
            let quoting = events
                .iter_mut()
                .filter(|event| matches!(event.cause(), CommandFailed | InvalidMessage | RequestRejected));
            self.mask_texts(
                shard,
                (name, *is_managed),
                quoting.map(|event| &mut event.detail).collect(),
                deadline,
            )
            .await?;
        }
        Ok(())
    }

    async fn mask_texts(
        &self,
        shard: &ShardHandle,
        device: (&str, bool),
        texts: Vec<&mut String>,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if texts.is_empty() {
            return Ok(());
        }
        let mask = match self.secrets_of(shard, device, deadline).await {
            Ok(opened) => Some(SecretMask::from(&opened.unwrap_or_default())),
            // A retry cannot decrypt the secrets either, and would hold back the contacts of other devices.
            Err(Failure::Rejected(_)) => None,
            Err(failure) => return Err(failure),
        };
        for text in texts {
            *text = mask.as_ref().map_or_else(|| MASK.to_owned(), |mask| mask.apply(text));
        }
        Ok(())
    }
}
