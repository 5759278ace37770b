//! Authenticates devices against the registry, for all listeners (docs/decisions/0095).
//!
//! An account is cached until the key group reports a change to that device. A credential that does not match is looked
//! up again, so a new device or secret works immediately. The cache is small, because a connection does not need it.

use super::{
    ANSWER_WITHIN, Accepted, CacheLimits, LookupError, RevocableCache, hashed_passwords::HashedPasswords,
};
use aws_lc_rs::{constant_time::verify_slices_are_equal, digest};
use banyan_client::{Client, RequestError, registry::Registry};
use banyan_model::{Path, security::M2mNodeId};
use banyan_net::{ConnectionSlot, FairQueue, TenantId};
use banyan_proto::v1::{self, LoginKind, RegistryStatus, registry_operation::Kind};
use banyan_registry::{Protocol, bootstrap, device, password_hash::PasswordHash, secrets::identity_of_user};
use bytes::Bytes;
use std::{num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::time::timeout;

const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(20_000).expect("more than 0");
/// Maximum number of concurrent lookups, so that devices which reconnect together leave capacity for the connected ones.
const LOOKUPS_MAX: usize = 256;
/// Timeout for the first use of a new secret. Unlike a lookup, it waits for three commits in two Raft groups.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(8);

/// Names a credential of a device without revealing it. All edges compute the same value.
pub type CredentialId = [u8; 16];

/// Stands for a credential from elsewhere, which is valid unless the device is blocked.
pub(super) const UNLESS_BLOCKED: CredentialId = [0; 16];

/// The accounts of the registry, as one edge knows them.
pub struct Accounts {
    registry: Registry,
    /// The registry with [`CONFIRMATION_TIMEOUT`].
    confirmations: Registry,
    /// `None` is cached only for a resource that is no device.
    pub(super) cache: RevocableCache<Option<Arc<Account>>>,
    hashes: HashedPasswords,
    lookups: FairQueue,
}

/// A device with its credentials.
pub struct Account {
    /// The device's scl or application.
    pub path: Path,
    stored: v1::DeviceAccount,
}

/// A credential that a device has presented.
#[derive(Clone)]
pub struct DeviceLogin {
    /// The device.
    pub account: Arc<Account>,
    /// The credential.
    pub id: CredentialId,
    /// The digest of a secret that is not the device's current one yet.
    unconfirmed: Option<Bytes>,
}

/// The outcome of a login.
#[non_exhaustive]
pub enum Verdict {
    /// The credential is valid. [`Accounts::confirm`] completes the login.
    Accepted(DeviceLogin),
    /// The device is blocked.
    Blocked,
    /// The device has other credentials.
    Wrong,
    /// The registry has no credential under this name.
    Unknown,
}

impl Accounts {
    pub(super) fn new(client: Client) -> Accounts {
        Accounts {
            registry: Registry::new(client.clone(), ANSWER_WITHIN),
            confirmations: Registry::new(client, CONFIRMATION_TIMEOUT),
            cache: RevocableCache::new(CacheLimits { entries: CACHED_MAX, ..CacheLimits::DEVICES }),
            hashes: HashedPasswords::new(),
            lookups: FairQueue::new(LOOKUPS_MAX),
        }
    }

    /// Checks a password that the device has sent as it is, so that it can also match a hash. `is_reset` also accepts the
    /// password that the device had from its factory.
    ///
    /// # Errors
    /// The cluster did not respond, or the edge is busy with other hashes.
    pub async fn by_password(
        &self,
        user: &str,
        password: &str,
        is_reset: bool,
    ) -> Result<Verdict, LookupError> {
        let id = |account: &Account| credential_id(&account.path, LoginKind::User, password);
        let find = |account: &Arc<Account>| {
            let is_presented =
                |known: &str| verify_slices_are_equal(known.as_bytes(), password.as_bytes()).is_ok();
            if let Some((_, login)) =
                account.secrets(is_reset).find(|(secret, _)| is_presented(&secret.password))
            {
                self.hashes.forget(&login.id);
                return Some(login);
            }
            let matched = self.hashes.matched(&id(account))?;
            account.hashes(is_reset).map(|(_, login)| login).find(|login| login.id == matched)
        };
        let (verdict, account) = self.log_in(LoginKind::User, user, find).await?;
        let (Verdict::Wrong, Some(account)) = (&verdict, account) else { return Ok(verdict) };
        for (text, login) in account.hashes(is_reset) {
            let hash = PasswordHash::parse(text).map_err(|why| RequestError::Refused(why.to_string()))?;
            if self.hashes.verify((id(&account), password), (login.id, hash)).await? {
                return Ok(Verdict::Accepted(login));
            }
        }
        Ok(verdict)
    }

    /// Returns the ID of a password that was just accepted.
    pub(super) fn password_id(&self, device: &Path, password: &str) -> CredentialId {
        let id = credential_id(device, LoginKind::User, password);
        self.hashes.matched(&id).unwrap_or(id)
    }

    /// Like [`Accounts::by_password`], for a device that only proves its password, as in HTTP Digest. No hash can match.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn by_proof(
        &self,
        user: &str,
        is_reset: bool,
        is_presented: impl Fn(&str) -> bool,
    ) -> Result<Verdict, LookupError> {
        let find = |account: &Arc<Account>| {
            let mut secrets = account.secrets(is_reset);
            secrets.find(|(secret, _)| is_presented(&secret.password)).map(|(_, login)| login)
        };
        Ok(self.log_in(LoginKind::User, user, find).await?.0)
    }

    /// Like [`Accounts::by_proof`], for the common login with which the TR-069 device with this serial number enrolls.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn by_enrollment(
        &self,
        user: &str,
        serial: &str,
        is_presented: impl Fn(&str) -> bool,
    ) -> Result<Verdict, LookupError> {
        let find = |account: &Arc<Account>| {
            let password = account.common_password().filter(|password| is_presented(password))?;
            let id = credential_id(&account.path, LoginKind::Enrollment, password);
            Some(DeviceLogin { account: Arc::clone(account), id, unconfirmed: None })
        };
        Ok(self.log_in(LoginKind::Enrollment, &device::enrollment_login(user, serial), find).await?.0)
    }

    /// Finds the device that has a certificate's commonName, or a token's login name.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn by_name(&self, kind: LoginKind, login: &str) -> Result<Verdict, LookupError> {
        let find = |account: &Arc<Account>| {
            let id = credential_id(&account.path, kind, login);
            account.accepts(&id).then(|| DeviceLogin { account: Arc::clone(account), id, unconfirmed: None })
        };
        Ok(self.log_in(kind, login, find).await?.0)
    }

    /// Returns the verdict, and the account if it had to be looked up.
    async fn log_in(
        &self,
        kind: LoginKind,
        login: &str,
        find: impl Fn(&Arc<Account>) -> Option<DeviceLogin>,
    ) -> Result<(Verdict, Option<Arc<Account>>), LookupError> {
        // A bootstrap identity is valid only with its key, in DTLS.
        let is_bootstrap =
            |account: &Account| kind == LoginKind::User && account.bootstrap_key(login).is_some();
        if let Some(login) =
            self.cached(kind, login).filter(|account| !is_bootstrap(account)).as_ref().and_then(&find)
        {
            return Ok((Verdict::Accepted(login), None));
        }
        let account = self.look_up(kind, login).await?.filter(|account| !is_bootstrap(account));
        let verdict = match &account {
            Some(account) if account.is_blocked() => Verdict::Blocked,
            Some(account) if account.logins(false).next().is_some() || kind != LoginKind::User => {
                find(account).map_or(Verdict::Wrong, Verdict::Accepted)
            }
            _ => Verdict::Unknown,
        };
        Ok((verdict, account))
    }

    /// Reads the account that has a login name from the cluster.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn look_up(&self, kind: LoginKind, login: &str) -> Result<Option<Arc<Account>>, LookupError> {
        if !device::may_be_login(login) || !self.registry.is_in_use() {
            return Ok(None);
        }
        let query = async {
            let account = self.limited(self.registry.login(kind, login)).await?.map(Account::new);
            Ok(account.map(|account| Accepted {
                alias: Some(path_key(&account.path)),
                ..Accepted::of_node(account.node(), Some(account))
            }))
        };
        Ok(self.cache.look_up(cache_key(kind, login).as_bytes(), query).await?.flatten())
    }

    /// Returns the account of the device that a resource represents.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn at(&self, path: &Path) -> Result<Option<Arc<Account>>, LookupError> {
        let Some((name, node)) =
            device::name_at(path).zip(node_at(path)).filter(|_| self.registry.is_in_use())
        else {
            return Ok(None);
        };
        let query = async {
            let account = self.limited(self.registry.account(name)).await?.map(Account::new);
            Ok(Some(Accepted::of_node(node, account.filter(|account| account.path == *path))))
        };
        Ok(self.cache.find(path_key(path).as_bytes(), query).await?.flatten())
    }

    /// Returns the account that has a login name, if it was looked up recently.
    pub(super) fn cached(&self, kind: LoginKind, login: &str) -> Option<Arc<Account>> {
        self.cache.get(cache_key(kind, login).as_bytes()).flatten().flatten()
    }

    pub(super) fn cached_at(&self, path: &Path) -> Option<Option<Arc<Account>>> {
        self.cache.get(path_key(path).as_bytes()).flatten()
    }

    /// Returns true if a credential that was accepted earlier is still valid.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn is_valid(&self, path: &Path, id: &CredentialId) -> Result<bool, LookupError> {
        if accepts(self.at(path).await?.as_deref(), id) {
            return Ok(true);
        }
        // A first secret causes no revocation, so the cached account may be older than the credential.
        self.forget(path);
        Ok(accepts(self.at(path).await?.as_deref(), id))
    }

    /// Completes a login: the first use of a new secret revokes the old one. Returns false if the secret itself was
    /// revoked in the meantime.
    ///
    /// # Errors
    /// The cluster did not respond.
    pub async fn confirm(&self, login: &DeviceLogin) -> Result<bool, LookupError> {
        let Some(digest) = login.unconfirmed.clone() else { return Ok(true) };
        let result = self.confirmations.apply(&login.account.stored.name, Kind::Confirm(digest)).await;
        // The revocation may arrive after the device's next request.
        self.forget(&login.account.path);
        Ok(matches!(result?.status(), RegistryStatus::Changed | RegistryStatus::Unchanged))
    }

    fn forget(&self, path: &Path) {
        node_at(path).into_iter().for_each(|node| self.cache.close(node));
    }

    async fn limited<T>(
        &self,
        lookup: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        // A lookup precedes authentication, so sources get the shares. All callers without a source have one together.
        let source = TenantId::named(ConnectionSlot::current().source());
        let permit = timeout(ANSWER_WITHIN, self.lookups.acquire(source)).await;
        let _permit = permit.map_err(|_| RequestError::Busy { retry_after: ANSWER_WITHIN })?;
        lookup.await
    }
}

impl Account {
    fn new(stored: v1::DeviceAccount) -> Arc<Account> {
        Arc::new(Account { path: Protocol::stored(&stored.protocol).path(&stored.name), stored })
    }

    /// Returns the M2M node whose revocation reports a change to the account.
    pub fn node(&self) -> M2mNodeId {
        node_at(&self.path).expect("the path is that of a device")
    }

    /// Returns true if the device must be rejected, whichever credential it presents.
    pub fn is_blocked(&self) -> bool {
        self.stored.is_blocked
    }

    /// Returns the protocol that the device was added with.
    pub fn protocol(&self) -> Protocol {
        Protocol::stored(&self.stored.protocol)
    }

    /// Returns the valid secrets, the current one first, each with the login that it results in.
    pub fn secrets(
        self: &Arc<Self>,
        is_reset: bool,
    ) -> impl Iterator<Item = (&v1::DeviceSecret, DeviceLogin)> {
        self.logins(is_reset).filter_map(|(stored, login)| Some((stored.secret.as_ref()?, login)))
    }

    /// Like [`Account::secrets`], for the passwords of which the registry has only a hash.
    fn hashes(self: &Arc<Self>, is_reset: bool) -> impl Iterator<Item = (&str, DeviceLogin)> {
        let hashes = self.logins(is_reset).filter(|(stored, _)| stored.secret.is_none());
        hashes.map(|(stored, login)| (stored.hash.as_str(), login))
    }

    fn logins(self: &Arc<Self>, is_reset: bool) -> impl Iterator<Item = (&v1::AccountSecret, DeviceLogin)> {
        let v1::DeviceAccount { current, next, factory, .. } = &self.stored;
        let secrets = [current.as_ref(), next.as_ref(), factory.as_ref().filter(|_| is_reset)];
        secrets.into_iter().enumerate().filter_map(|(position, stored)| {
            let stored = stored?;
            let id = credential_id(&self.path, LoginKind::User, secret_text(stored));
            let unconfirmed = (position > 0).then(|| stored.digest.clone());
            Some((stored, DeviceLogin { account: Arc::clone(self), id, unconfirmed }))
        })
    }

    /// Returns a number that differs from that of every earlier device with this name. It is 0 for the first one.
    pub fn incarnation(&self) -> i64 {
        self.stored.deleted_ms
    }

    /// Returns the user name that goes with the device's passwords.
    pub fn user(&self) -> &str {
        let user = self.stored.logins.as_ref().map(|logins| logins.user.as_str());
        user.filter(|user| !user.is_empty()).unwrap_or(&self.stored.name)
    }

    /// Returns the bootstrap key, if a user is the device's bootstrap identity.
    pub fn bootstrap_key(&self, user: &str) -> Option<&[u8]> {
        self.stored.logins.as_ref().filter(|logins| logins.bootstrap == user)?;
        Some(&self.stored.bootstrap.as_ref()?.secret.as_ref()?.key)
    }

    /// Returns the current or the next key, if an identity has its tag.
    pub fn tagged_key(&self, identity: &[u8]) -> Option<&[u8]> {
        let mut secrets = [&self.stored.current, &self.stored.next].into_iter().flatten();
        let tagged =
            secrets.find(|secret| bootstrap::tagged_identity(self.user(), &secret.digest) == identity)?;
        Some(&tagged.secret.as_ref()?.key)
    }

    /// Returns the identity and the key that a bootstrap must give the device.
    pub fn key_to_bootstrap(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let (identity, stored) = match (&self.stored.current, &self.stored.next) {
            (Some(_), Some(next)) if self.stored.sends_next => {
                (bootstrap::tagged_identity(self.user(), &next.digest), next)
            }
            (current, next) => (identity_of_user(self.user()), current.as_ref().or(next.as_ref())?),
        };
        Some((identity, stored.secret.as_ref()?.key.to_vec()))
    }

    /// Returns the password that the device is known to have.
    pub fn current_password(&self) -> Option<&str> {
        Some(&self.stored.current.as_ref()?.secret.as_ref()?.password)
    }

    /// Returns the password that a session must give the device.
    pub fn password_to_send(&self) -> Option<&str> {
        Some(&self.stored.next.as_ref().filter(|_| self.stored.sends_next)?.secret.as_ref()?.password)
    }

    /// Returns the password with which the device may enroll.
    fn common_password(&self) -> Option<&str> {
        Some(&self.stored.enrollment.as_ref()?.secret.as_ref()?.password)
    }

    fn accepts(&self, id: &CredentialId) -> bool {
        let v1::DeviceAccount { name, logins, current, next, .. } = &self.stored;
        let secrets = [current, next].into_iter().flatten();
        let names = device::logins(name, logins.as_ref())
            .filter(|(kind, _)| matches!(kind, LoginKind::Certificate | LoginKind::Token));
        let names = names.chain(self.common_password().map(|password| (LoginKind::Enrollment, password)));
        let mut credentials = secrets.map(|secret| (LoginKind::User, secret_text(secret))).chain(names);
        !self.is_blocked()
            && (*id == UNLESS_BLOCKED
                || credentials.any(|(kind, text)| credential_id(&self.path, kind, text) == *id))
    }
}

impl DeviceLogin {
    /// Returns true if the device has not used this secret before.
    pub fn is_new(&self) -> bool {
        self.unconfirmed.is_some()
    }

    /// Returns true if the device has presented the common login of its vendor.
    pub fn is_enrollment(&self) -> bool {
        let id = |password| credential_id(&self.account.path, LoginKind::Enrollment, password);
        self.account.common_password().map(id) == Some(self.id)
    }
}

/// Returns true if a credential is valid for a resource that has this account, or none.
pub(super) fn accepts(account: Option<&Account>, id: &CredentialId) -> bool {
    account.map_or(*id == UNLESS_BLOCKED, |account| account.accepts(id))
}

/// Returns the password of a secret, or else its hash.
fn secret_text(stored: &v1::AccountSecret) -> &str {
    stored.secret.as_ref().map_or(&stored.hash, |secret| &secret.password)
}

/// Returns the ID of a password or its hash, a certificate's commonName or a token's login name.
pub(super) fn credential_id(device: &Path, kind: LoginKind, text: &str) -> CredentialId {
    let digest = digest::digest(&digest::SHA256, format!("{device}\0{}\0{text}", kind as i32).as_bytes());
    std::array::from_fn(|at| digest.as_ref()[at])
}

pub(super) fn node_at(path: &Path) -> Option<M2mNodeId> {
    device::id_at(path).map(|id| device::node(&id))
}

fn cache_key(kind: LoginKind, login: &str) -> String {
    format!("{}{login}", kind as i32)
}

fn path_key(path: &Path) -> String {
    format!("/{path}")
}
