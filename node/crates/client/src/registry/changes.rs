//! An operator's changes to one device or preset. Each is recorded in the audit log, and can be repeated safely.

use super::{Registry, RegistryError, unexpected};
use crate::RequestError;
use banyan_model::{Entity, Method, Path, RequestPrimitive, ResponsePrimitive, StatusCode};
use banyan_proto::v1::{self, RegistryStatus, registry_operation::Kind};
use banyan_registry::{Protocol, device, presets, secret_values, secrets, values};
use std::time::Duration;
use tokio::time::sleep;

/// Time for which a node uses the presets without asking for changes.
pub const PRESETS_LEASE: Duration = Duration::from_secs(1);
/// Time within which every edge applies a revocation.
const REVOKED_WITHIN: Duration = Duration::from_secs(1);

impl Registry {
    /// Rejects all credentials of a device. With `revokes_keys`, its root keys and tokens do not return with `unblock`.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn block(&self, name: &str, revokes_keys: bool) -> Result<v1::RegistryResult, RegistryError> {
        let detail = if revokes_keys { "revoked its keys and tokens" } else { "" };
        let block =
            || self.change("block", name, detail.to_owned(), Kind::Block(v1::BlockDevice { revokes_keys }));
        match block().await {
            Err(RegistryError::NotFound(_)) if self.adopt_application(name).await? => block().await,
            result => result,
        }
    }

    /// Gives an application that has only used HTTP a record. Returns false if there is no such application.
    async fn adopt_application(&self, name: &str) -> Result<bool, RegistryError> {
        if device::check_name(name).is_err() || self.stored(name).await?.is_some() {
            return Ok(false);
        }
        if self.request(Method::Retrieve, Protocol::Http.path(name)).await?.status != StatusCode::Ok {
            return Ok(false);
        }
        let put = v1::PutDevice { protocol: Protocol::Http.name().to_owned(), ..v1::PutDevice::default() };
        self.apply(name, Kind::Put(Box::new(put))).await?;
        Ok(true)
    }

    /// Sends a request to the tree on behalf of the SCL.
    pub(super) async fn request(
        &self,
        method: Method,
        path: Path,
    ) -> Result<ResponsePrimitive, RequestError> {
        let entity = Entity(self.scl().ok_or_else(unexpected)?.base);
        self.client.submit(RequestPrimitive::new(method, path, entity), self.deadline()).await
    }

    /// Accepts the credentials of a blocked device again.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn unblock(&self, name: &str) -> Result<v1::RegistryResult, RegistryError> {
        self.change("unblock", name, String::new(), Kind::Unblock(true)).await
    }

    /// Gives a device a new secret.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn rotate(
        &self,
        name: &str,
        secret: v1::DeviceSecret,
        is_immediate: bool,
    ) -> Result<v1::RegistryResult, RegistryError> {
        let rotate = v1::RotateSecret { secret: Some(secrets::plain(secret)), is_immediate };
        let detail = if is_immediate { "revoked the old secret" } else { "" };
        self.change("rotate", name, detail.to_owned(), Kind::Rotate(rotate)).await
    }

    /// Deletes a device's credentials, and then its resource with all its data.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn delete(&self, name: &str) -> Result<v1::RegistryResult, RegistryError> {
        let mut result =
            self.change("delete", name, String::new(), Kind::Delete(v1::DeleteDevice::default())).await?;
        // Until its edge rejects it, the device would create its resource again with its next value.
        sleep(REVOKED_WITHIN).await;
        let response = self.request(Method::Delete, Protocol::stored(&result.protocol).path(name)).await?;
        match (response.status, result.status()) {
            (StatusCode::NotFound, RegistryStatus::Unchanged) => {
                Err(RegistryError::NotFound(format!("device {name}")))
            }
            (StatusCode::Ok | StatusCode::Deleted | StatusCode::NotFound, _) => {
                result.set_status(RegistryStatus::Changed);
                Ok(result)
            }
            (status, _) => Err(RegistryError::Rejected(format!(
                "the device's credentials are revoked, but its data remains ({status:?} {}); delete it again",
                response.info
            ))),
        }
    }

    /// Sets and removes labels.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn label(&self, name: &str, edit: v1::EditValues) -> Result<v1::RegistryResult, RegistryError> {
        // A leader of release 0.4.0 would store a secret as an ordinary label.
        if let Some(secret) = edit.set.iter().find(|label| label.is_secret) {
            values::label(secret.clone()).map_err(RegistryError::Rejected)?;
        }
        self.change("label", name, describe(&edit), Kind::Label(edit)).await
    }

    /// Sets and removes the desired values that override the presets.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn set(&self, name: &str, edit: v1::EditValues) -> Result<v1::RegistryResult, RegistryError> {
        self.change("set", name, describe(&edit), Kind::Set(edit)).await
    }

    /// Creates or replaces a preset, and returns once every node uses it.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn put_preset(&self, preset: v1::Preset) -> Result<v1::RegistryResult, RegistryError> {
        presets::check(&preset).map_err(RegistryError::Rejected)?;
        let conditions: String = preset.conditions.iter().map(|one| format!("where {one}, ")).collect();
        let detail = format!("{conditions}{}%: {}", preset.percent, values::words(&preset.values));
        self.change_preset("preset put", &preset.name.clone(), detail, Kind::PutPreset(preset)).await
    }

    /// Deletes a preset, and returns once no node uses it.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn delete_preset(&self, name: &str) -> Result<v1::RegistryResult, RegistryError> {
        self.change_preset("preset delete", name, String::new(), Kind::DeletePreset(true)).await
    }

    async fn change(
        &self,
        verb: &str,
        name: &str,
        detail: String,
        kind: Kind,
    ) -> Result<v1::RegistryResult, RegistryError> {
        let template = self.audited(&format!("device {verb}"), "", detail);
        self.write_one("device", name, kind, &template).await
    }

    async fn change_preset(
        &self,
        action: &str,
        name: &str,
        detail: String,
        kind: Kind,
    ) -> Result<v1::RegistryResult, RegistryError> {
        let result = self.write_one("preset", name, kind, &self.audited(action, name, detail)).await?;
        sleep(PRESETS_LEASE).await;
        Ok(result)
    }

    async fn write_one(
        &self,
        what: &str,
        name: &str,
        kind: Kind,
        template: &v1::RegistryBatch,
    ) -> Result<v1::RegistryResult, RegistryError> {
        self.check_in_use()?;
        let mut operation = v1::RegistryOperation { name: name.to_owned(), kind: Some(kind) };
        self.check_supported(&operation)?;
        if let Some((_, values)) = secret_values::values_of(&mut operation) {
            let mut secrets = values.iter().filter(|value| secret_values::is_explicit(value));
            secrets.try_for_each(secret_values::check).map_err(RegistryError::Rejected)?;
        }
        let result = self.write(vec![operation], template).await?.pop().ok_or_else(unexpected)?;
        match result.status() {
            RegistryStatus::NotFound => Err(RegistryError::NotFound(format!("{what} {name}"))),
            RegistryStatus::Rejected => Err(RegistryError::Rejected(result.reason)),
            _ => Ok(result),
        }
    }
}

/// Changes some parts of a preset, and returns once every node uses it.
///
/// # Errors
/// [`RegistryError`].
pub async fn edit_preset(
    registry: &Registry,
    name: &str,
    edit: v1::EditPreset,
) -> Result<v1::RegistryResult, RegistryError> {
    let mut parts: Vec<String> = edit.conditions.iter().map(|one| format!("where {one}")).collect();
    parts.extend((edit.has_conditions && parts.is_empty()).then(|| "all devices".to_owned()));
    parts.extend(edit.percent.map(|percent| format!("{percent}%")));
    parts.extend(edit.values.as_ref().map(describe).filter(|values| !values.is_empty()));
    registry.change_preset("preset set", name, parts.join(", "), Kind::EditPreset(edit)).await
}

/// Returns the preset with this name.
///
/// # Errors
/// [`RegistryError`].
pub async fn find_preset(registry: &Registry, name: &str) -> Result<Option<v1::Preset>, RegistryError> {
    registry.check_in_use()?;
    Ok(registry.presets(0).await?.presets.into_iter().find(|preset| preset.name == name))
}

pub(super) fn describe(edit: &v1::EditValues) -> String {
    let removed: String = edit.removed.iter().map(|key| format!(" {key}-")).collect();
    (values::words(&edit.set) + &removed).trim().to_owned()
}
