//! Identifies the requests of devices whose credentials are in the registry, on HTTP, MQTT and CoAP.

use super::{
    LookupError, REMOVED,
    accounts::{Accounts, CredentialId, UNLESS_BLOCKED, Verdict, accepts, credential_id},
};
use crate::presence::{Presence, SESSION_ONLINE_FOR};
use banyan_http::identity::Presented;
use banyan_model::{Entity, Path, Refusal, Scl, StatusCode};
use banyan_proto::v1::LoginKind;
use banyan_registry::{Protocol, secrets};
use std::sync::Arc;

pub(super) struct DeviceIdentity {
    pub(super) scl: Scl,
    pub(super) accounts: Arc<Accounts>,
    pub(super) presence: Arc<Presence>,
}

impl DeviceIdentity {
    /// Returns the device that has a credential; `None` if no device has it.
    pub(super) async fn find(&self, presented: &Presented) -> Result<Option<Entity>, Refusal> {
        let login = match self.verdict(presented).await.map_err(unavailable)? {
            Verdict::Accepted(login) => login,
            // Anyone can send the name of a blocked device, so the response is the same as for an unknown one.
            _ => return Ok(None),
        };
        if !self.accounts.confirm(&login).await.map_err(unavailable)? {
            return Ok(None);
        }
        let account = &login.account;
        // An MQTT device is online while it is connected.
        if matches!(account.protocol(), Protocol::Http | Protocol::Coap) {
            self.presence.contact(&account.path, account.protocol(), SESSION_ONLINE_FOR);
        } else if account.protocol() == Protocol::Mqtt {
            self.presence.contact(&account.path, Protocol::Mqtt, std::time::Duration::ZERO);
        }
        Ok(Some(Entity(self.scl.address(&account.path))))
    }

    async fn verdict(&self, presented: &Presented) -> Result<Verdict, LookupError> {
        match presented {
            Presented::Password { users, password } => {
                for user in users {
                    if let verdict @ Verdict::Accepted(_) =
                        self.accounts.by_password(user, &password.0, false).await?
                    {
                        return Ok(verdict);
                    }
                }
                Ok(Verdict::Unknown)
            }
            Presented::Token { token, .. } if secrets::is_token(&token.0) => {
                self.accounts.by_name(LoginKind::Token, &secrets::token_login(&token.0)).await
            }
            Presented::Certificate(name) => self.accounts.by_name(LoginKind::Certificate, name).await,
            _ => Ok(Verdict::Unknown),
        }
    }

    /// Rejects a blocked device that a certificate or an address identifies without a credential of the registry.
    pub(super) async fn check_not_blocked(&self, entity: &Entity) -> Result<(), Refusal> {
        let Some(path) = self.path_of(entity) else { return Ok(()) };
        match self.accounts.at(&path).await.map_err(unavailable)? {
            Some(account) if account.is_blocked() => Err(Refusal::new(StatusCode::PermissionDenied, REMOVED)),
            _ => Ok(()),
        }
    }

    /// Returns the ID of the registry's credential with which a request was just identified as `entity`.
    pub(super) fn id_of(&self, presented: &Presented, entity: &Entity) -> Option<CredentialId> {
        let path = self.path_of(entity)?;
        Some(match presented {
            Presented::Password { password, .. } => self.accounts.password_id(&path, &password.0),
            Presented::Token { token, .. } => {
                credential_id(&path, LoginKind::Token, &secrets::token_login(&token.0))
            }
            Presented::Certificate(name) => credential_id(&path, LoginKind::Certificate, name),
            _ => return None,
        })
    }

    /// Returns true if the registry is known to have this credential.
    pub(super) fn is_known(&self, id: &CredentialId, entity: &Entity) -> bool {
        let account = self.path_of(entity).and_then(|path| self.accounts.cached_at(&path)).flatten();
        *id != UNLESS_BLOCKED && accepts(account.as_deref(), id)
    }

    /// Returns true if the cache shows that an entity is not blocked.
    pub(super) fn is_known_unblocked(&self, entity: &Entity) -> bool {
        let cached = self.path_of(entity).and_then(|path| self.accounts.cached_at(&path));
        cached.is_some_and(|account| accepts(account.as_deref(), &UNLESS_BLOCKED))
    }

    /// Returns the resource of an entity that may be a device.
    pub(super) fn path_of(&self, entity: &Entity) -> Option<Path> {
        self.scl.local_path(&entity.0).filter(|path| banyan_registry::device::name_at(path).is_some())
    }
}

pub(super) fn unavailable(error: LookupError) -> Refusal {
    tracing::debug!(%error, "device lookup failed");
    Refusal::new(StatusCode::ServiceUnavailable, "Authorization: failed to look up the device; retry later")
}
