//! Logs devices in, and knows the credentials for connection requests to them.

use super::{
    now, plain,
    registry::{Password, RegisteredDevice, Registry},
    try_later,
};
use crate::{config::DeviceLogins, metrics::DeviceMetrics};
use banyan_client::RequestError;
use banyan_edge_core::{config::SharedConfig, guard::REMOVED};
use banyan_http::{Response, identity::certificate_alias};
use banyan_management::{
    common::DeviceId,
    cwmp::Inform,
    login::{self, Login, Nonce, Nonces},
};
use banyan_model::{Path, Scl, security::KeyRef};
use banyan_net::{Peer, tls::certificate};
use banyan_program::clock;
use http::{HeaderValue, StatusCode, header, request::Parts};
use parking_lot::Mutex;
use std::{collections::HashMap, net::SocketAddr, sync::Arc};
use tokio::sync::watch;
use tracing::warn;

/// The credential that a session was opened with. It is checked again for each request of the session.
#[derive(Clone)]
pub(crate) enum Proof {
    /// The edge is open.
    Open,
    /// A password in the settings.
    Listed { user: String, password: String },
    /// A password that the cluster holds.
    Registered { user: String, key: KeyRef },
    /// A client certificate, in the settings or known to the cluster by its commonName.
    Certificate(Certificate),
}

/// The parts of a client certificate that identify a device.
#[derive(Clone)]
pub(crate) struct Certificate {
    fingerprint: [u8; 32],
    /// Its commonName; empty if it has none.
    name: String,
    expires_ms: i64,
}

/// A device with one of its credentials.
#[derive(Clone)]
pub(crate) struct Authenticated {
    /// Its scl or attachedDevice.
    pub(crate) device: Path,
    pub(crate) proof: Proof,
    /// True if the credential is a new password that the device has not used before.
    pub(crate) is_new_password: bool,
}

impl Authenticated {
    fn new(device: Path, proof: Proof) -> Authenticated {
        Authenticated { device, proof, is_new_password: false }
    }

    /// Returns the passwords of a device in the cluster, each with what it proves.
    fn by_password<'a>(
        user: &'a str,
        device: &'a RegisteredDevice,
    ) -> impl Iterator<Item = (&'a String, Authenticated)> {
        device.passwords.iter().enumerate().map(|(position, Password { text, key })| {
            let proof = Proof::Registered { user: user.to_owned(), key: key.clone() };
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
    /// The settings that they come from.
    config: Arc<SharedConfig>,
    logins: DeviceLogins,
    /// Users by the paths of their devices.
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

/// The devices that may log in.
pub(crate) struct Logins {
    /// The settings with the current contents of the credentials file.
    config: watch::Receiver<Arc<SharedConfig>>,
    accounts: Mutex<Arc<Accounts>>,
    /// Further devices, which the cluster knows.
    registry: Arc<Registry>,
    /// True if devices need no password: their user, or else their serial number, is their scl.
    open: bool,
    /// True if Basic is accepted without TLS.
    plaintext: bool,
    nonces: Nonces,
    metrics: Arc<DeviceMetrics>,
}

impl Logins {
    pub(crate) fn new(
        config: watch::Receiver<Arc<SharedConfig>>,
        registry: Arc<Registry>,
        metrics: Arc<DeviceMetrics>,
    ) -> Logins {
        // Every stranger gets a nonce, so its key must not come from the passwords: they could be guessed by it.
        let nonces = Nonces::new(&rand::random::<[u8; 32]>());
        let current = Arc::clone(&config.borrow());
        let open = current.open;
        let plaintext = current.plaintext_credentials;
        let accounts = Mutex::new(Accounts::new(current));
        Logins { config, accounts, registry, open, plaintext, nonces, metrics }
    }

    fn accounts(&self) -> Arc<Accounts> {
        let mut accounts = self.accounts.lock();
        let current = Arc::clone(&self.config.borrow());
        if !Arc::ptr_eq(&accounts.config, &current) {
            *accounts = Accounts::new(current);
        }
        Arc::clone(&accounts)
    }

    /// Returns the scl or attachedDevice that a device has proved, or the response that lets it try again.
    pub(crate) async fn check(
        &self,
        scl: &Scl,
        head: &Parts,
        inform: &Inform,
        peer: &Peer,
    ) -> Result<Authenticated, Box<Response>> {
        let strangers = &self.metrics.strangers;
        let result = match self.authenticate(scl, head, peer).await {
            Err(ProofFailure::Unknown) if self.open => self.device_of_inform(inform, peer),
            result => result,
        };
        let id = &inform.device;
        let source = peer.address;
        let result = match result {
            Ok(authenticated) if self.admit(&authenticated, source).await? => Ok(authenticated),
            Ok(Authenticated { device, .. }) => {
                Err(ProofFailure::Refused(device.name().unwrap_or_default().to_owned(), REMOVED))
            }
            failure => failure,
        };
        match &result {
            Ok(_) => strangers.remove(id, source),
            // Usually it logs in now, but it may have nothing else.
            Err(ProofFailure::Unknown) if !peer.certificates.is_empty() => {
                let name = Certificate::of(peer).map(|certificate| certificate.name).unwrap_or_default();
                strangers.add(id, &name, source, "its certificate is not listed");
            }
            Err(ProofFailure::Unknown) => {
                strangers.challenge(id, "", source, "it does not log in: has it a user and a password?");
            }
            Err(ProofFailure::Plaintext(user)) => {
                let why = "it sends its password by Basic, which needs HTTPS or plaintext_credentials";
                strangers.challenge(id, user, source, why);
            }
            Err(ProofFailure::Stale(user)) => {
                strangers.challenge(id, user, source, "it does not log in again with a new nonce");
            }
            Err(ProofFailure::Refused(user, why)) => strangers.add(id, user, source, why),
            Err(ProofFailure::Other(_)) => {}
        }
        result.map_err(|failure| self.response(failure))
    }

    /// Completes the login of a device, which revokes its earlier passwords. Returns false if the device was removed.
    ///
    /// # Errors
    /// The response if the cluster does not respond.
    pub(crate) async fn admit(
        &self,
        authenticated: &Authenticated,
        source: SocketAddr,
    ) -> Result<bool, Box<Response>> {
        let Authenticated { device, proof, is_new_password } = authenticated;
        if let Proof::Registered { key, .. } = proof {
            if *is_new_password {
                self.registry.confirm(key, source).await.map_err(not_answered)?;
            }
            // A removed device has no keys.
            return Ok(true);
        }
        let is_removed = self.is_removed(device).await?;
        if is_removed {
            self.metrics.sessions.refused.inc();
            warn!(%device, %source, why = REMOVED, "the login of a device was refused");
        }
        Ok(!is_removed)
    }

    /// Returns true if the credential of an open session is still valid for its device.
    ///
    /// # Errors
    /// The response if the cluster does not respond.
    pub(crate) async fn is_still_valid(
        &self,
        scl: &Scl,
        device: &Path,
        proof: &Proof,
        source: SocketAddr,
    ) -> Result<bool, Box<Response>> {
        let is_valid = match proof {
            Proof::Open => true,
            Proof::Listed { user, password } => {
                self.accounts().logins.users.get(user).is_some_and(|listed| {
                    listed.0 == *password && scl.local_path(&scl.entity(&listed.1).0).as_ref() == Some(device)
                })
            }
            Proof::Registered { user, key } => {
                let registered = self.find_device(user, source).await?;
                return Ok(registered.is_some_and(|registered| {
                    path_of(&registered) == *device
                        && registered.passwords.iter().any(|password| password.key == *key)
                }));
            }
            Proof::Certificate(certificate) => {
                let entity = self.entity_of_certificate(scl, certificate, source).await?;
                entity.and_then(|entity| scl.local_path(&scl.entity(&entity).0)).as_ref() == Some(device)
            }
        };
        Ok(is_valid && !self.is_removed(device).await?)
    }

    async fn is_removed(&self, device: &Path) -> Result<bool, Box<Response>> {
        self.registry.removals.is_removed(device).await.map_err(not_answered)
    }

    /// Returns the device that a request within a session proves by itself; `None` if it has no credentials. A connection proves
    /// nothing: many devices can share one between a proxy and this edge (decision 61).
    ///
    /// # Errors
    /// The response that lets the device log in again.
    pub(crate) async fn logged_in_device(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
    ) -> Result<Option<Path>, Box<Response>> {
        match self.authenticate(scl, head, peer).await {
            Ok(Authenticated { device, .. }) if self.is_removed(&device).await? => {
                Err(self.challenge(false).into())
            }
            Ok(Authenticated { device, .. }) => Ok(Some(device)),
            Err(ProofFailure::Unknown) => Ok(None),
            Err(failure) => Err(self.response(failure)),
        }
    }

    /// Returns the scl of a device that needs no password, by its serial number.
    fn device_of_inform(&self, inform: &Inform, peer: &Peer) -> Result<Authenticated, ProofFailure> {
        open_device(&inform.device.serial_number).ok_or_else(|| {
            let why = "a device needs a user or a serial number";
            warn!(source = %peer.address, why, "a device was refused");
            self.metrics.strangers.add(&inform.device, "", peer.address, why);
            ProofFailure::Other(plain(StatusCode::FORBIDDEN, why).into())
        })
    }

    fn response(&self, failure: ProofFailure) -> Box<Response> {
        match failure {
            ProofFailure::Other(response) => response,
            ProofFailure::Stale(_) => self.challenge(true).into(),
            ProofFailure::Unknown | ProofFailure::Plaintext(_) | ProofFailure::Refused(..) => {
                self.challenge(false).into()
            }
        }
    }

    /// Returns the scl or attachedDevice that a request proves by its certificate or its Authorization.
    async fn authenticate(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
    ) -> Result<Authenticated, ProofFailure> {
        let header = head.headers.get(header::AUTHORIZATION).and_then(|header| header.to_str().ok());
        let login = header.and_then(Login::read);
        if self.open {
            return login.and_then(|login| open_device(login.user())).ok_or(ProofFailure::Unknown);
        }
        if let Some(certificate) = Certificate::of(peer)
            && let Some(entity) = self.entity_of_certificate(scl, &certificate, peer.address).await?
        {
            return Ok(Authenticated::new(
                self.device_of_entity(scl, &entity)?,
                Proof::Certificate(certificate),
            ));
        }
        let login = login.ok_or(ProofFailure::Unknown)?;
        let user = || login.user().to_owned();
        match &login {
            Login::Basic { .. } if !peer.secure && !self.plaintext => {
                return Err(ProofFailure::Plaintext(user()));
            }
            Login::Basic { .. } => {}
            Login::Digest(response) => match self.nonces.check(response.nonce(), now()) {
                Nonce::Fresh => {}
                // Also one of another edge, or of before a restart: the device tries again with a new one.
                Nonce::Stale | Nonce::Unknown => return Err(ProofFailure::Stale(user())),
            },
        }
        let proves = |password: &str| login.proves(head.method.as_str(), password);
        let proved = |device: &RegisteredDevice| {
            let mut passwords = Authenticated::by_password(login.user(), device);
            passwords.find(|(password, _)| proves(password)).map(|(_, authenticated)| authenticated)
        };
        let why = match self.accounts().logins.users.get(login.user()) {
            Some((password, entity)) if proves(password) => {
                let proof = Proof::Listed { user: user(), password: password.clone() };
                return Ok(Authenticated::new(self.device_of_entity(scl, entity)?, proof));
            }
            Some(_) => "wrong password",
            None => match self.find_device(login.user(), peer.address).await? {
                Some(cached) => {
                    if let Some(authenticated) = proved(&cached) {
                        return Ok(authenticated);
                    }
                    // It may have got a new one.
                    let current = self.ask_for_device(login.user(), peer.address).await?;
                    if let Some(authenticated) = current.and_then(|current| proved(&current)) {
                        return Ok(authenticated);
                    }
                    "wrong password"
                }
                None => "unknown user",
            },
        };
        self.metrics.sessions.refused.inc();
        warn!(user = login.user(), source = %peer.address, why, "the login of a device was refused");
        Err(ProofFailure::Refused(user(), why))
    }

    /// Returns the entity that a certificate proves. A connection can outlast its certificate, so the expiry is checked here.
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
        let registered = self.find_device(&certificate_alias(name), source).await?;
        Ok(registered.map(|device| scl.address(&path_of(&device))))
    }

    /// Returns the device that the cluster knows by this name, or the response if it does not answer.
    async fn find_device(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, Box<Response>> {
        self.registry.find(name, source).await.map_err(not_answered)
    }

    /// Does the same without the edge's memory.
    async fn ask_for_device(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<Arc<RegisteredDevice>>, Box<Response>> {
        self.registry.ask(name, source).await.map_err(not_answered)
    }

    /// Returns the device that is this entity.
    fn device_of_entity(&self, scl: &Scl, entity: &str) -> Result<Path, ProofFailure> {
        let path = scl.local_path(&scl.entity(entity).0).filter(is_device);
        path.ok_or_else(|| {
            self.metrics.sessions.refused.inc();
            warn!(entity, "a device's credential is for no scl");
            ProofFailure::Other(plain(StatusCode::FORBIDDEN, "this credential is for no scl").into())
        })
    }

    /// Returns the passwords of a device that logs in by OMA DM, each with what it proves; none if the device is unknown.
    pub(crate) async fn passwords(
        &self,
        scl: &Scl,
        user: &str,
        source: SocketAddr,
    ) -> Result<Vec<(String, Authenticated)>, Box<Response>> {
        let listed = self.accounts().logins.users.get(user).and_then(|(password, entity)| {
            let device = scl.local_path(&scl.entity(entity).0).filter(is_device)?;
            let proof = Proof::Listed { user: user.to_owned(), password: password.clone() };
            Some((password.clone(), Authenticated::new(device, proof)))
        });
        let why = match listed {
            Some((_, Authenticated { device, .. })) if self.is_removed(&device).await? => REMOVED,
            Some(listed) => return Ok(vec![listed]),
            None => match self.ask_for_device(user, source).await? {
                Some(device) => {
                    let passwords = Authenticated::by_password(user, &device);
                    return Ok(passwords
                        .map(|(text, authenticated)| (text.clone(), authenticated))
                        .collect());
                }
                None => "unknown user",
            },
        };
        self.metrics.sessions.refused.inc();
        warn!(user, why, "an unknown device wants to log in by OMA DM");
        self.metrics.strangers.add(&dm_device(user), user, source, why);
        Ok(Vec::new())
    }

    pub(crate) fn nonces(&self) -> &Nonces {
        &self.nonces
    }

    pub(crate) fn takes_plaintext(&self) -> bool {
        self.plaintext
    }

    pub(crate) fn challenge(&self, is_stale: bool) -> Response {
        let mut response = plain(StatusCode::UNAUTHORIZED, "");
        if let Ok(challenge) = HeaderValue::try_from(self.nonces.challenge(now(), is_stale)) {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }

    /// Returns user and password for connection requests to a device; `None` if it has no password itself.
    pub(crate) async fn for_connection_requests(&self, device: &Path) -> Option<(String, String)> {
        let (user, password) = self.password_of(device).await?;
        Some(login::for_connection_requests(&user, &password))
    }

    /// Returns a user and the password of a device.
    pub(crate) async fn password_of(&self, device: &Path) -> Option<(String, String)> {
        let accounts = self.accounts();
        if let Some(user) = accounts.users.get(&device.to_string()) {
            let (password, _) = accounts.logins.users.get(user)?;
            return Some((user.clone(), password.clone()));
        }
        let [_, scl] = device.segments() else { return None };
        // An open edge takes devices without passwords.
        let name = Some(scl.as_str()).filter(|_| !self.open)?;
        let answer = self.registry.find(name, SocketAddr::from(([0, 0, 0, 0], 0))).await;
        let device = answer.unwrap_or_else(|error| {
            warn!(scl, %error, "the password of a device was not found out");
            None
        })?;
        let in_use = device.passwords.first().filter(|_| device.scl == name)?;
        Some((name.to_owned(), in_use.text.clone()))
    }
}

/// Reason why a request proves no device.
enum ProofFailure {
    /// It has no credentials.
    Unknown,
    /// This user's password came where others can read it.
    Plaintext(String),
    /// This user's login is too old.
    Stale(String),
    /// This user was refused, and why.
    Refused(String, &'static str),
    /// A new login would not help.
    Other(Box<Response>),
}

impl From<Box<Response>> for ProofFailure {
    fn from(response: Box<Response>) -> ProofFailure {
        ProofFailure::Other(response)
    }
}

/// Returns the scl of a device that needs no password.
fn open_device(user: &str) -> Option<Authenticated> {
    let is_id = !user.is_empty() && !user.contains('/');
    is_id.then(|| Authenticated::new(Path::scl_base().child("scls").child(user), Proof::Open))
}

fn not_answered(error: RequestError) -> Box<Response> {
    warn!(%error, "a device has to wait: the cluster did not answer");
    Box::new(try_later("the cluster did not answer"))
}

fn path_of(device: &RegisteredDevice) -> Path {
    Path::scl_base().child("scls").child(device.scl.as_str())
}

/// Returns what a device says of itself in its first message of OMA DM.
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
