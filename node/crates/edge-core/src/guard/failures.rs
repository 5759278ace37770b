//! Adds failed logins and rejected requests to the histories of their devices (docs/decisions/0143).
//!
//! The attempt has just looked up its login name, so the device is found in the cache. A name that no device has causes no event.

use super::{Account, Guard};
use crate::presence::Cause;
use banyan_http::identity::{Claims, Presented};
use banyan_model::{Entity, Path};
use banyan_net::{Peer, tls::certificate};
use banyan_proto::v1::LoginKind;
use banyan_registry::secrets;
use std::{net::SocketAddr, sync::Arc};

impl Guard {
    /// Records a failed login. Returns the recorded cause, which is `Blocked` for a blocked device; `None` if no device is known to
    /// have this login name.
    pub fn record_failed_login(
        &self,
        (kind, login): (LoginKind, &str),
        cause: Cause,
        detail: &str,
        source: SocketAddr,
    ) -> Option<Cause> {
        let account = self.accounts().cached(kind, login)?;
        Some(self.record_unless_blocked(&account.path, account.is_blocked(), (cause, detail), source))
    }

    /// Records the rejection of a device that needs no login name. The cause is `Blocked` for a blocked device.
    pub fn record_rejection(&self, device: &Path, cause: Cause, detail: &str, source: SocketAddr) {
        let is_blocked =
            self.accounts().cached_at(device).flatten().is_some_and(|account| account.is_blocked());
        self.record_unless_blocked(device, is_blocked, (cause, detail), source);
    }

    /// Records an event, or the block that has caused it. Returns the recorded cause.
    fn record_unless_blocked(
        &self,
        device: &Path,
        is_blocked: bool,
        event: (Cause, &str),
        source: SocketAddr,
    ) -> Cause {
        let (cause, detail) = if is_blocked { (Cause::Blocked, "") } else { event };
        self.presence.record(device, cause, detail, Some(source));
        cause
    }

    /// Like [`Guard::record_failed_login`], for a client whose user and password, token or certificate was not accepted.
    pub fn record_wrong_credentials(&self, peer: &Peer, user: &str, secret: &str) -> Option<Cause> {
        let (kind, account) = self.claimed_account(peer, user, secret)?;
        let event = match kind {
            LoginKind::Token => (Cause::LoginRejected, "the token is not accepted"),
            LoginKind::Certificate => (Cause::LoginRejected, "the certificate is not accepted"),
            _ if secret.is_empty() => (Cause::LoginRejected, "the password is missing"),
            _ => (Cause::WrongSecret, ""),
        };
        Some(self.record_unless_blocked(&account.path, account.is_blocked(), event, peer.address))
    }

    /// Returns the device as which a client has just failed to log in, if it is known.
    pub fn claimed_device(&self, peer: &Peer, user: &str, secret: &str) -> Option<Path> {
        self.claimed_account(peer, user, secret).map(|(_, account)| account.path.clone())
    }

    fn claimed_account(&self, peer: &Peer, user: &str, secret: &str) -> Option<(LoginKind, Arc<Account>)> {
        let cached = |kind, login: &str| Some((kind, self.accounts().cached(kind, login)?));
        cached(LoginKind::Token, &secrets::token_login(if secret.is_empty() { user } else { secret }))
            .or_else(|| cached(LoginKind::User, user))
            .or_else(|| {
                cached(LoginKind::Certificate, &certificate::common_name(peer.certificates.first()?).ok()??)
            })
    }

    /// Records an HTTP request whose credential was not accepted.
    pub(crate) fn record_unauthenticated(&self, peer: &Peer, claims: &Claims<'_>) {
        match Presented::of(peer, claims) {
            Some(Presented::Password { users, password }) => {
                users.iter().find_map(|user| self.record_wrong_credentials(peer, user, &password.0))
            }
            Some(Presented::Token { token, .. }) => self.record_wrong_credentials(peer, "", &token.0),
            _ => self.record_wrong_credentials(peer, "", ""),
        };
    }

    /// Records that an HTTP request with a credential of the registry was rejected.
    pub(crate) fn record_rejected_request(&self, peer: &Peer, claims: &Claims<'_>, detail: &str) {
        if let Some(account) = Presented::of(peer, claims).and_then(|presented| self.owner_of(&presented)) {
            self.presence.record(&account.path, Cause::RequestRejected, detail, Some(peer.address));
        }
    }

    /// Returns the device whose valid credential this is.
    fn owner_of(&self, presented: &Presented) -> Option<Arc<Account>> {
        let accounts = self.accounts();
        let account = match presented {
            Presented::Password { users, .. } => {
                users.iter().find_map(|user| accounts.cached(LoginKind::User, user))
            }
            Presented::Token { token, .. } => {
                accounts.cached(LoginKind::Token, &secrets::token_login(&token.0))
            }
            Presented::Certificate(name) => accounts.cached(LoginKind::Certificate, name),
            _ => None,
        }?;
        let devices = &self.identity.get()?.devices;
        let entity = Entity(devices.scl.address(&account.path));
        devices.is_known(&devices.id_of(presented, &entity)?, &entity).then_some(account)
    }
}

/// Returns true if a status, as HTTP writes it, shows a fault of the client. Working devices also look for resources that do not
/// exist, register again, and write conditionally.
pub fn is_client_fault(status: u16, stores_data: bool) -> bool {
    (400..500).contains(&status) && !matches!(status, 409 | 412) && (status != 404 || stores_data)
}
