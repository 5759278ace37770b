//! Authenticates devices, and provides the credentials for connection requests to them.

use super::{
    now, plain,
    registry::{Password, RegisteredDevice, Registry},
    try_later,
};
use crate::{config::DeviceLogins, metrics::DeviceMetrics};
use banyan_edge_core::{
    config::SharedConfig,
    guard::{self, DeviceLogin, Guard, LookupError, REMOVED, Verdict},
    presence::Cause,
};
use banyan_http::{Response, identity::certificate_alias};
use banyan_management::{
    common::DeviceId,
    cwmp::Inform,
    login::{self, Login, Nonce, Nonces},
};
use banyan_model::{Path, Scl, security::KeyRef};
use banyan_net::{Peer, tls::certificate};
use banyan_program::clock;
use banyan_proto::v1::LoginKind;
use banyan_registry::device::enrollment_login;
use http::{HeaderValue, StatusCode, header, request::Parts};
use parking_lot::Mutex;
use std::{collections::HashMap, net::SocketAddr, sync::Arc};
use tokio::sync::watch;
use tracing::warn;

const UNKNOWN_USER: &str = "unknown user";
const WRONG_PASSWORD: &str = "wrong password";

/// The credential that a session was opened with. It is checked again for each request of the session.
#[derive(Clone)]
pub(crate) enum SessionCredential {
    /// The edge is in open mode.
    Open,
    /// A password in the settings.
    Listed { user: String, password: String },
    /// A password in the device registry.
    Account(DeviceLogin),
    /// A password that is derived from a root key.
    Registered { user: String, key: KeyRef },
    /// A client certificate, in the settings or known to the cluster by its commonName.
    Certificate(Certificate),
}

/// The parts of a client certificate that identify a device.
#[derive(Clone)]
pub(crate) struct Certificate {
    fingerprint: [u8; 32],
    /// The commonName; empty if the certificate has none.
    name: String,
    expires_ms: i64,
}

/// A device and the credential that authenticates it.
#[derive(Clone)]
pub(crate) struct Authenticated {
    /// The device's scl or attachedDevice.
    pub(crate) device: Path,
    pub(crate) proof: SessionCredential,
    /// True if the credential is a new password that the device has not used before.
    pub(crate) is_new_password: bool,
}

impl Authenticated {
    fn new(device: Path, proof: SessionCredential) -> Authenticated {
        Authenticated { device, proof, is_new_password: false }
    }

    fn by_account(login: DeviceLogin) -> Authenticated {
        let (device, is_new_password) = (login.account.path.clone(), login.is_new());
        Authenticated { device, proof: SessionCredential::Account(login), is_new_password }
    }

    /// Returns each password of a registered device, with the identity that it authenticates.
    fn by_password<'a>(
        user: &'a str,
        device: &'a RegisteredDevice,
    ) -> impl Iterator<Item = (&'a String, Authenticated)> {
        device.passwords.iter().enumerate().map(|(position, Password { text, key })| {
            let proof = SessionCredential::Registered { user: user.to_owned(), key: key.clone() };
            (text, Authenticated { device: path_of(device), proof, is_new_password: position > 0 })
        })
    }
}

impl Certificate {
    fn of(peer: &Peer) -> Option<Certificate> {
        let leaf = peer.certificates.first()?;
        Some(Certificate {
            fingerprint: certificate::sha256(leaf),
            name: certificate::common_name(leaf).ok().flatten().unwrap_or_default(),
            expires_ms: certificate::expires(leaf).ok()?.saturating_mul(1_000),
        })
    }
}

/// Users with their passwords and devices.
struct Accounts {
    /// The settings from which the accounts were built.
    config: Arc<SharedConfig>,
    logins: DeviceLogins,
    /// User names, keyed by device path.
    users: HashMap<String, String>,
}

impl Accounts {
    fn new(config: Arc<SharedConfig>) -> Arc<Accounts> {
        let logins = DeviceLogins::of(&config);
        let device = |(user, (_, entity)): (&String, &(String, String))| {
            entity.find("/scls/").map(|at| (entity[at..].to_owned(), user.clone()))
        };
        let users = logins.users.iter().filter_map(device).collect();
        Arc::new(Accounts { config, logins, users })
    }
}

/// Authenticates devices against the settings and the cluster's registry.
pub(crate) struct Logins {
    /// The settings with the current contents of the credentials file.
    config: watch::Receiver<Arc<SharedConfig>>,
    accounts: Mutex<Arc<Accounts>>,
    /// The device registry.
    devices: Arc<guard::Accounts>,
    guard: Arc<Guard>,
    /// Devices that have root keys.
    registry: Arc<Registry>,
    /// True if devices need no password. The user name, or else the serial number, is then the id of the scl.
    open: bool,
    /// True if Basic is accepted without TLS.
    plaintext: bool,
    nonces: Nonces,
    metrics: Arc<DeviceMetrics>,
}

impl Logins {
    pub(crate) fn new(
        config: watch::Receiver<Arc<SharedConfig>>,
        guard: Arc<Guard>,
        registry: Arc<Registry>,
        metrics: Arc<DeviceMetrics>,
    ) -> Logins {
        // Unauthenticated clients receive nonces, so a key derived from the passwords would allow guessing them.
        let nonces = Nonces::new(&rand::random::<[u8; 32]>());
        let current = Arc::clone(&config.borrow());
        let open = current.open;
        let plaintext = current.plaintext_credentials;
        let accounts = Mutex::new(Accounts::new(current));
        let devices = Arc::clone(guard.accounts());
        Logins { config, accounts, devices, guard, registry, open, plaintext, nonces, metrics }
    }

    fn accounts(&self) -> Arc<Accounts> {
        let mut accounts = self.accounts.lock();
        let current = Arc::clone(&self.config.borrow());
        if !Arc::ptr_eq(&accounts.config, &current) {
            *accounts = Accounts::new(current);
        }
        Arc::clone(&accounts)
    }

    /// Authenticates the request that carries an Inform. On failure, returns the response to send, usually a challenge.
    pub(crate) async fn check(
        &self,
        scl: &Scl,
        head: &Parts,
        inform: &Inform,
        peer: &Peer,
    ) -> Result<Authenticated, Box<Response>> {
        let strangers = &self.metrics.strangers;
        let result = match self.authenticate(scl, head, peer, Some(inform)).await {
            Err(AuthFailure::Unknown) if self.open => self.device_of_inform(inform, peer),
            result => result,
        };
        let id = &inform.device;
        let source = peer.address;
        let result = match result {
            Ok(authenticated) if self.admit(&authenticated, source).await? => Ok(authenticated),
            Ok(Authenticated { device, .. }) => {
                Err(AuthFailure::Refused(device.name().unwrap_or_default().to_owned(), REMOVED))
            }
            failure => failure,
        };
        match &result {
            Ok(_) => strangers.remove(id, source),
            // The device usually responds to the challenge, but the certificate may be its only credential.
            Err(AuthFailure::Unknown) if !peer.certificates.is_empty() => {
                let name = Certificate::of(peer).map(|certificate| certificate.name).unwrap_or_default();
                strangers.add(id, &name, source, "the device's certificate is not listed");
                self.guard.record_failed_login(
                    (LoginKind::Certificate, &name),
                    Cause::LoginRejected,
                    "the certificate has expired",
                    source,
                );
            }
            Err(AuthFailure::Unknown) => {
                strangers.challenge(
                    id,
                    "",
                    source,
                    "the device does not authenticate; check that it has a user and a password",
                );
            }
            Err(AuthFailure::Plaintext(user)) => {
                let why =
                    "the device uses Basic authentication, which requires HTTPS or plaintext_credentials";
                strangers.challenge(id, user, source, why);
            }
            Err(AuthFailure::Stale(user)) => {
                strangers.challenge(
                    id,
                    user,
                    source,
                    "the device does not authenticate again with a new nonce",
                );
            }
            Err(AuthFailure::Refused(user, why)) => strangers.add(id, user, source, why),
            Err(AuthFailure::Other(_)) => {}
        }
        result.map_err(|failure| self.response(failure))
    }

    /// Completes the authentication of a device, which revokes its earlier passwords. Returns false if the device was
    /// removed.
    ///
    /// # Errors
    /// Returns the response to send if the cluster does not respond.
    pub(crate) async fn admit(
        &self,
        authenticated: &Authenticated,
        source: SocketAddr,
    ) -> Result<bool, Box<Response>> {
        let Authenticated { device, proof, is_new_password } = authenticated;
        if let SessionCredential::Account(login) = proof {
            return self.devices.confirm(login).await.map_err(cluster_unavailable);
        }
        if let SessionCredential::Registered { key, .. } = proof {
            if *is_new_password {
                self.registry.confirm(key, source).await.map_err(cluster_unavailable)?;
            }
            // Removing a device deletes its keys, so no separate check for removal is needed.
            return Ok(true);
        }
        let is_removed = self.is_removed(device).await?;
        if is_removed {
            self.metrics.sessions.refused.inc();
            warn!(%device, %source, why = REMOVED, "device authentication failed");
            self.guard.presence().record(device, Cause::Blocked, "", Some(source));
        }
        Ok(!is_removed)
    }

    /// Returns true if the credential of an open session is still valid for its device.
    ///
    /// # Errors
    /// Returns the response to send if the cluster does not respond.
    pub(crate) async fn is_still_valid(
        &self,
        scl: &Scl,
        device: &Path,
        proof: &SessionCredential,
        source: SocketAddr,
    ) -> Result<bool, Box<Response>> {
        let is_valid = match proof {
            SessionCredential::Open => true,
            SessionCredential::Listed { user, password } => {
                self.accounts().logins.users.get(user).is_some_and(|listed| {
                    listed.0 == *password && scl.local_path(&scl.entity(&listed.1).0).as_ref() == Some(device)
                })
            }
            SessionCredential::Account(login) => {
                return self.devices.is_valid(device, &login.id).await.map_err(cluster_unavailable);
            }
            SessionCredential::Registered { user, key } => {
                let registered = self.find_device(user, source).await?;
                return Ok(registered.is_some_and(|registered| {
                    path_of(&registered) == *device
                        && registered.passwords.iter().any(|password| password.key == *key)
                }));
            }
            SessionCredential::Certificate(certificate) => {
                let entity = self.entity_of_certificate(scl, certificate, source).await?;
                entity.and_then(|entity| scl.local_path(&scl.entity(&entity).0)).as_ref() == Some(device)
            }
        };
        Ok(is_valid && !self.is_removed(device).await?)
    }

    async fn is_removed(&self, device: &Path) -> Result<bool, Box<Response>> {
        self.registry.removals.is_removed(device).await.map_err(cluster_unavailable)
    }

    /// Returns the device that the credentials of a request within a session identify; `None` if the request has none.
    /// The connection identifies nothing, because many devices can share one between a proxy and this edge (decision
    /// 61).
    ///
    /// # Errors
    /// Returns the response to send, usually a new challenge.
    pub(crate) async fn logged_in_device(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
    ) -> Result<Option<Path>, Box<Response>> {
        match self.authenticate(scl, head, peer, None).await {
            Ok(Authenticated { device, proof: SessionCredential::Account(_), .. }) => Ok(Some(device)),
            Ok(Authenticated { device, .. }) if self.is_removed(&device).await? => {
                Err(self.challenge(false).into())
            }
            Ok(Authenticated { device, .. }) => Ok(Some(device)),
            Err(AuthFailure::Unknown) => Ok(None),
            Err(failure) => Err(self.response(failure)),
        }
    }

    /// Identifies a device by its serial number, in open mode.
    fn device_of_inform(&self, inform: &Inform, peer: &Peer) -> Result<Authenticated, AuthFailure> {
        open_device(&inform.device.serial_number).ok_or_else(|| {
            let why = "the device sent neither a user name nor a valid serial number";
            warn!(source = %peer.address, why, "device rejected");
            self.metrics.strangers.add(&inform.device, "", peer.address, why);
            AuthFailure::Other(plain(StatusCode::FORBIDDEN, why).into())
        })
    }

    fn response(&self, failure: AuthFailure) -> Box<Response> {
        match failure {
            AuthFailure::Other(response) => response,
            AuthFailure::Stale(_) => self.challenge(true).into(),
            AuthFailure::Unknown | AuthFailure::Plaintext(_) | AuthFailure::Refused(..) => {
                self.challenge(false).into()
            }
        }
    }

    /// Authenticates a request by its client certificate or its Authorization header. With an Inform, it may also
    /// accept the device's factory password, or its vendor's common login.
    async fn authenticate(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
        inform: Option<&Inform>,
    ) -> Result<Authenticated, AuthFailure> {
        let is_reset = inform.is_some_and(is_reset);
        let header = head.headers.get(header::AUTHORIZATION).and_then(|header| header.to_str().ok());
        let login = header.and_then(Login::read);
        if self.open {
            return login.and_then(|login| open_device(login.user())).ok_or(AuthFailure::Unknown);
        }
        if let Some(certificate) = Certificate::of(peer)
            && let Some(entity) = self.entity_of_certificate(scl, &certificate, peer.address).await?
        {
            return Ok(Authenticated::new(
                self.device_of_entity(scl, &entity)?,
                SessionCredential::Certificate(certificate),
            ));
        }
        let login = login.ok_or(AuthFailure::Unknown)?;
        let user = || login.user().to_owned();
        match &login {
            Login::Basic { .. } if !peer.secure && !self.plaintext => {
                return Err(AuthFailure::Plaintext(user()));
            }
            Login::Basic { .. } => {}
            Login::Digest(response) => match self.nonces.check(response.nonce(), now()) {
                Nonce::Fresh => {}
                // A nonce from another edge or from before a restart also counts as stale, so the device retries with a
                // new one.
                Nonce::Stale | Nonce::Unknown => return Err(AuthFailure::Stale(user())),
            },
        }
        let proves = |password: &str| login.proves(head.method.as_str(), password);
        let proved = |device: &RegisteredDevice| {
            let mut passwords = Authenticated::by_password(login.user(), device);
            passwords.find(|(password, _)| proves(password)).map(|(_, authenticated)| authenticated)
        };
        let accounts = self.accounts();
        let listed = accounts.logins.users.get(login.user());
        if let Some((password, entity)) = listed.filter(|(password, _)| proves(password)) {
            let proof = SessionCredential::Listed { user: user(), password: password.clone() };
            return Ok(Authenticated::new(self.device_of_entity(scl, entity)?, proof));
        }
        let verdict = match &login {
            Login::Basic { user, password } => self.devices.by_password(user, password, is_reset).await,
            Login::Digest(_) => self.devices.by_proof(login.user(), is_reset, proves).await,
        };
        let verdict = verdict.map_err(cluster_unavailable)?;
        if let (Verdict::Unknown | Verdict::Wrong, Some(inform)) = (&verdict, inform)
            && let Some(authenticated) =
                self.enroll(login.user(), &inform.device.serial_number, proves, peer).await?
        {
            return Ok(authenticated);
        }
        let is_blocked = matches!(verdict, Verdict::Blocked);
        let mut why = match verdict {
            Verdict::Accepted(login) if is_device(&login.account.path) => {
                return Ok(Authenticated::by_account(login));
            }
            Verdict::Accepted(_) => "the device was added for a protocol without device management",
            Verdict::Blocked => REMOVED,
            Verdict::Unknown if listed.is_none() => UNKNOWN_USER,
            _ => WRONG_PASSWORD,
        };
        if listed.is_none()
            && !is_blocked
            && let Some(cached) = self.find_device(login.user(), peer.address).await?
        {
            if let Some(authenticated) = proved(&cached) {
                return Ok(authenticated);
            }
            // The cached account may predate a password change.
            let current = self.find_device_uncached(login.user(), peer.address).await?;
            if let Some(authenticated) = current.and_then(|current| proved(&current)) {
                return Ok(authenticated);
            }
            why = WRONG_PASSWORD;
        }
        self.metrics.sessions.refused.inc();
        warn!(user = login.user(), source = %peer.address, why, "device authentication failed");
        self.record_failure(login.user(), why, peer.address);
        Err(AuthFailure::Refused(user(), why))
    }

    /// Authenticates a device by its vendor's common login. Returns `None` if no device has this user and serial number.
    async fn enroll(
        &self,
        user: &str,
        serial: &str,
        proves: impl Fn(&str) -> bool,
        peer: &Peer,
    ) -> Result<Option<Authenticated>, AuthFailure> {
        let serial = serial.trim();
        let why = match self.devices.by_enrollment(user, serial, proves).await.map_err(cluster_unavailable)? {
            Verdict::Accepted(login) if peer.secure || self.plaintext => {
                return Ok(Some(Authenticated::by_account(login)));
            }
            // The common login would otherwise stay valid forever.
            Verdict::Accepted(_) => {
                "enrollment sends the device its password, which requires HTTPS or plaintext_credentials"
            }
            Verdict::Blocked => REMOVED,
            Verdict::Wrong => {
                "the common login is wrong or already replaced; after a factory reset, import the device with --enroll --rotate"
            }
            _ => return Ok(None),
        };
        self.metrics.sessions.refused.inc();
        warn!(user, source = %peer.address, why, "device authentication failed");
        let login = enrollment_login(user, serial);
        self.guard.record_failed_login(
            (LoginKind::Enrollment, &login),
            Cause::LoginRejected,
            why,
            peer.address,
        );
        Err(AuthFailure::Refused(user.to_owned(), why))
    }

    /// Adds a failed login to the history of the device that has this user.
    fn record_failure(&self, user: &str, why: &'static str, source: SocketAddr) {
        let (cause, detail) = match why {
            WRONG_PASSWORD => (Cause::WrongSecret, ""),
            UNKNOWN_USER => (Cause::LoginRejected, "the device has no password"),
            _ => (Cause::LoginRejected, why),
        };
        self.guard.record_failed_login((LoginKind::User, user), cause, detail, source);
    }

    /// Returns the entity that a certificate identifies. A connection can outlast its certificate, so the expiry is
    /// checked here.
    async fn entity_of_certificate(
        &self,
        scl: &Scl,
        Certificate { fingerprint, name, expires_ms }: &Certificate,
        source: SocketAddr,
    ) -> Result<Option<String>, Box<Response>> {
        if *expires_ms < clock::now_ms() {
            return Ok(None);
        }
        let accounts = self.accounts();
        let listed = accounts.logins.fingerprints.get(fingerprint).cloned();
        let listed = listed.or_else(|| accounts.logins.entity_of_name(name));
        if listed.is_some() || name.is_empty() {
            return Ok(listed);
        }
        if let Verdict::Accepted(login) =
            self.devices.by_name(LoginKind::Certificate, name).await.map_err(cluster_unavailable)?
        {
            return Ok(Some(scl.address(&login.account.path)));
        }
        let registered = self.find_device(&certificate_alias(name), source).await?;
        Ok(registered.map(|device| scl.address(&path_of(&device))))
    }

    /// Returns the device registered under this name, or an error response if the cluster does not respond.
    async fn find_device(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, Box<Response>> {
        self.registry.find(name, source).await.map_err(cluster_unavailable)
    }

    /// Like `find_device`, but bypasses the cache.
    async fn find_device_uncached(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, Box<Response>> {
        self.registry.find_uncached(name, source).await.map_err(cluster_unavailable)
    }

    /// Returns the device path of an entity.
    fn device_of_entity(&self, scl: &Scl, entity: &str) -> Result<Path, AuthFailure> {
        let path = scl.local_path(&scl.entity(entity).0).filter(is_device);
        path.ok_or_else(|| {
            self.metrics.sessions.refused.inc();
            warn!(entity, "the entity of a device credential is not an scl");
            AuthFailure::Other(
                plain(StatusCode::FORBIDDEN, "this credential does not belong to an scl").into(),
            )
        })
    }

    /// Returns each password of an OMA DM device, with the identity that it authenticates. The list is empty for an
    /// unknown device.
    pub(crate) async fn passwords(
        &self,
        scl: &Scl,
        user: &str,
        source: SocketAddr,
    ) -> Result<Vec<(String, Authenticated)>, Box<Response>> {
        let listed = self.accounts().logins.users.get(user).and_then(|(password, entity)| {
            let device = scl.local_path(&scl.entity(entity).0).filter(is_device)?;
            let proof = SessionCredential::Listed { user: user.to_owned(), password: password.clone() };
            Some((password.clone(), Authenticated::new(device, proof)))
        });
        let account = self.devices.look_up(LoginKind::User, user).await.map_err(cluster_unavailable)?;
        let account = account.filter(|account| is_device(&account.path));
        let secrets = account.iter().flat_map(|account| account.secrets(false));
        let mut passwords: Vec<_> = secrets
            .map(|(secret, login)| (secret.password.clone(), Authenticated::by_account(login)))
            .collect();
        let mut is_removed = account.as_ref().is_some_and(|account| account.is_blocked());
        match listed {
            Some((_, Authenticated { device, .. })) if self.is_removed(&device).await? => is_removed = true,
            Some(listed) => passwords.insert(0, listed),
            // The device has used a password from the registry, which has revoked any root key.
            None if account.as_ref().is_some_and(|account| account.current_password().is_some()) => {}
            None => {
                if let Some(device) = self.find_device_uncached(user, source).await? {
                    let older = Authenticated::by_password(user, &device)
                        .map(|(text, authenticated)| (text.clone(), authenticated));
                    passwords.splice(..0, older);
                }
            }
        }
        if !passwords.is_empty() {
            return Ok(passwords);
        }
        let why = if is_removed { REMOVED } else { UNKNOWN_USER };
        self.metrics.sessions.refused.inc();
        warn!(user, why, "device rejected");
        self.metrics.strangers.add(&dm_device(user), user, source, why);
        self.record_failure(user, why, source);
        Ok(Vec::new())
    }

    pub(crate) fn nonces(&self) -> &Nonces {
        &self.nonces
    }

    pub(crate) fn accepts_plaintext(&self) -> bool {
        self.plaintext
    }

    pub(crate) fn challenge(&self, is_stale: bool) -> Response {
        let mut response = plain(StatusCode::UNAUTHORIZED, "");
        if let Ok(challenge) = HeaderValue::try_from(self.nonces.challenge(now(), is_stale)) {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }

    /// Returns the user and password for connection requests to a device; `None` if the device has no password of its
    /// own.
    pub(crate) async fn for_connection_requests(&self, device: &Path) -> Option<(String, String)> {
        let (user, password) = self.password_of(device).await?;
        Some(login::for_connection_requests(&user, &password))
    }

    /// Returns the new password that a device must be given in its session, and the user name that goes with it.
    pub(crate) async fn login_to_send(&self, device: &Path, peer: &Peer) -> Option<(String, String)> {
        if self.open {
            return None;
        }
        let log = |error: &LookupError| warn!(%device, %error, "failed to look up the password of a device");
        let account = self.devices.at(device).await.inspect_err(log).ok()??;
        let password = account.password_to_send()?.to_owned();
        if !peer.secure && !self.plaintext {
            warn!(%device, "did not send a device its new password, which requires HTTPS or plaintext_credentials");
            return None;
        }
        Some((account.user().to_owned(), password))
    }

    /// Returns the user name and password of a device.
    pub(crate) async fn password_of(&self, device: &Path) -> Option<(String, String)> {
        let accounts = self.accounts();
        if let Some(user) = accounts.users.get(&device.to_string()) {
            let (password, _) = accounts.logins.users.get(user)?;
            return Some((user.clone(), password.clone()));
        }
        let [_, scl] = device.segments() else { return None };
        // In open mode, devices have no passwords.
        let name = Some(scl.as_str()).filter(|_| !self.open)?;
        let log = |error: &LookupError| warn!(scl, %error, "failed to look up the password of a device");
        let account = self.devices.at(device).await.inspect_err(log).ok()?;
        if let Some(password) = account.as_ref().and_then(|account| account.current_password()) {
            return Some((name.to_owned(), password.to_owned()));
        }
        let device =
            self.registry.find(name, SocketAddr::from(([0, 0, 0, 0], 0))).await.inspect_err(log).ok()??;
        let in_use = device.passwords.first().filter(|_| device.scl == name)?;
        Some((name.to_owned(), in_use.text.clone()))
    }
}

/// Reason why a request failed authentication.
enum AuthFailure {
    /// The request has no credentials.
    Unknown,
    /// This user sent a password over an unencrypted connection.
    Plaintext(String),
    /// This user's nonce is stale.
    Stale(String),
    /// This user was rejected for the given reason.
    Refused(String, &'static str),
    /// A failure that a new challenge would not fix.
    Other(Box<Response>),
}

impl From<Box<Response>> for AuthFailure {
    fn from(response: Box<Response>) -> AuthFailure {
        AuthFailure::Other(response)
    }
}

/// Returns true if a device contacts the server for the first time, or after a factory reset.
pub(crate) fn is_reset(inform: &Inform) -> bool {
    inform.events.iter().any(|event| event.code == "0 BOOTSTRAP")
}

/// Identifies a device by its name alone, in open mode.
fn open_device(user: &str) -> Option<Authenticated> {
    let is_id = !user.is_empty() && !user.contains('/');
    is_id.then(|| Authenticated::new(Path::scl_base().child("scls").child(user), SessionCredential::Open))
}

fn cluster_unavailable(error: impl std::fmt::Display) -> Box<Response> {
    warn!(%error, "deferred a device session: the cluster did not respond");
    Box::new(try_later("the cluster did not respond"))
}

fn path_of(device: &RegisteredDevice) -> Path {
    Path::scl_base().child("scls").child(device.scl.as_str())
}

/// Returns the identity that a device claims in its first OMA DM message.
pub(crate) fn dm_device(user: &str) -> DeviceId {
    DeviceId { serial_number: user.to_owned(), ..DeviceId::default() }
}

/// Returns true for an scl and for a device attached to one.
pub(crate) fn is_device(path: &Path) -> bool {
    match path.segments() {
        [scls, _] => scls == "scls",
        [scls, _, attached, _] => scls == "scls" && attached == "attachedDevices",
        _ => false,
    }
}
