//! Logs devices in, and knows the credentials for connection requests to them.

use super::{Registry, now, plain, registry::RegisteredDevice, try_later};
use crate::{config::DeviceLogins, metrics::Metrics};
use banyan_binding::{
    http::Response,
    identity::{Peer, certificate_alias},
    tls::certificate,
};
use banyan_client::RequestError;
use banyan_management::{
    cwmp::{DeviceId, Inform},
    login::{self, Login, Nonce, Nonces},
};
use banyan_model::{Path, Scl};
use http::{HeaderValue, StatusCode, header, request::Parts};
use parking_lot::RwLock;
use std::{collections::HashMap, net::SocketAddr, sync::Arc};
use tracing::warn;

/// Users with their passwords and devices.
struct Accounts {
    logins: DeviceLogins,
    /// Users by the paths of their devices.
    users: HashMap<String, String>,
}

impl Accounts {
    fn new(logins: DeviceLogins) -> Arc<Accounts> {
        let device = |(user, (_, entity)): (&String, &(String, String))| {
            entity.find("/scls/").map(|at| (entity[at..].to_owned(), user.clone()))
        };
        let users = logins.users.iter().filter_map(device).collect();
        Arc::new(Accounts { logins, users })
    }

    /// Returns the entity that the device has proved by its certificate.
    fn entity_of_certificate(&self, peer: &Peer) -> Option<String> {
        let leaf = peer.certificates.first()?;
        let fingerprint = self.logins.fingerprints.get(&certificate::sha256(leaf)).cloned();
        fingerprint.or_else(|| self.logins.entity_of_name(&common_name(peer)))
    }
}

/// Returns the commonName of a device's certificate; empty if it has none.
fn common_name(peer: &Peer) -> String {
    let leaf = peer.certificates.first();
    leaf.and_then(|leaf| certificate::common_name(leaf).ok().flatten()).unwrap_or_default()
}

/// The devices that may log in.
pub(crate) struct Logins {
    accounts: RwLock<Arc<Accounts>>,
    /// Further devices, which the cluster knows.
    registry: Arc<Registry>,
    /// True if devices need no password: their user, or else their serial number, is their scl.
    open: bool,
    /// True if Basic is accepted without TLS.
    plaintext: bool,
    nonces: Nonces,
    metrics: Arc<Metrics>,
}

impl Logins {
    pub(crate) fn new(
        logins: DeviceLogins,
        registry: Arc<Registry>,
        open: bool,
        plaintext: bool,
        metrics: Arc<Metrics>,
    ) -> Logins {
        // Every stranger gets a nonce, so its key must not come from the passwords: they could be guessed by it.
        let nonces = Nonces::new(&rand::random::<[u8; 32]>());
        let accounts = RwLock::new(Accounts::new(logins));
        Logins { accounts, registry, open, plaintext, nonces, metrics }
    }

    /// Lets these devices log in from now on, and no others.
    pub(crate) fn replace(&self, logins: DeviceLogins) {
        *self.accounts.write() = Accounts::new(logins);
    }

    fn accounts(&self) -> Arc<Accounts> {
        Arc::clone(&self.accounts.read())
    }

    /// Returns the scl or attachedDevice that a device has proved, or the response that lets it try again.
    pub(super) async fn check(
        &self,
        scl: &Scl,
        head: &Parts,
        inform: &Inform,
        peer: &Peer,
    ) -> Result<Path, Box<Response>> {
        let strangers = &self.metrics.strangers;
        let result = match self.authenticate(scl, head, peer).await {
            Err(ProofFailure::Unknown) if self.open => self.device_of_inform(inform, peer),
            result => result,
        };
        let id = &inform.device;
        let source = peer.address;
        match &result {
            Ok(_) => strangers.remove(id, source),
            // Usually it logs in now, but it may have nothing else.
            Err(ProofFailure::Unknown) if !peer.certificates.is_empty() => {
                strangers.add(id, &common_name(peer), source, "its certificate is not listed");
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

    /// Returns the device that a request within a session proves by itself; `None` if it has no credentials. A connection proves
    /// nothing: many devices can share one between a proxy and this edge (decision 61).
    ///
    /// # Errors
    /// The response that lets the device log in again.
    pub(super) async fn logged_in_device(
        &self,
        scl: &Scl,
        head: &Parts,
        peer: &Peer,
    ) -> Result<Option<Path>, Box<Response>> {
        match self.authenticate(scl, head, peer).await {
            Ok(device) => Ok(Some(device)),
            Err(ProofFailure::Unknown) => Ok(None),
            Err(failure) => Err(self.response(failure)),
        }
    }

    /// Returns the scl of a device that needs no password, by its serial number.
    fn device_of_inform(&self, inform: &Inform, peer: &Peer) -> Result<Path, ProofFailure> {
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
    async fn authenticate(&self, scl: &Scl, head: &Parts, peer: &Peer) -> Result<Path, ProofFailure> {
        let header = head.headers.get(header::AUTHORIZATION).and_then(|header| header.to_str().ok());
        let login = header.and_then(Login::read);
        if self.open {
            return login.and_then(|login| open_device(login.user())).ok_or(ProofFailure::Unknown);
        }
        let accounts = self.accounts();
        if let Some(entity) = accounts.entity_of_certificate(peer) {
            return self.device_of_entity(scl, &entity);
        }
        let name = common_name(peer);
        if !name.is_empty()
            && let Some(device) = self.find_device(&certificate_alias(&name), peer.address).await?
        {
            return Ok(path_of(&device));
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
        let why = match accounts.logins.users.get(login.user()) {
            Some((password, entity)) if proves(password) => return self.device_of_entity(scl, entity),
            Some(_) => "wrong password",
            None => match self.find_device(login.user(), peer.address).await? {
                Some(device) if proves(&device.password) => return Ok(path_of(&device)),
                Some(cached) => match self.ask_for_device(login.user(), peer.address).await? {
                    // It has got a new one.
                    Some(device) if device != cached && proves(&device.password) => {
                        return Ok(path_of(&device));
                    }
                    _ => "wrong password",
                },
                None => "unknown user",
            },
        };
        self.metrics.devices.refused.inc();
        warn!(user = login.user(), source = %peer.address, why, "the login of a device was refused");
        Err(ProofFailure::Refused(user(), why))
    }

    /// Returns the device that the cluster knows by this name, or the response if it does not answer.
    async fn find_device(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<RegisteredDevice>, Box<Response>> {
        self.registry.find(name, source).await.map_err(not_answered)
    }

    /// Does the same without the edge's memory.
    async fn ask_for_device(
        &self,
        name: &str,
        source: SocketAddr,
    ) -> Result<Option<RegisteredDevice>, Box<Response>> {
        self.registry.ask(name, source).await.map_err(not_answered)
    }

    /// Returns the device that is this entity.
    fn device_of_entity(&self, scl: &Scl, entity: &str) -> Result<Path, ProofFailure> {
        let path = scl.local_path(&scl.entity(entity).0).filter(is_device);
        path.ok_or_else(|| {
            self.metrics.devices.refused.inc();
            warn!(entity, "a device's credential is for no scl");
            ProofFailure::Other(plain(StatusCode::FORBIDDEN, "this credential is for no scl").into())
        })
    }

    /// Returns the password of a device that logs in by OMA DM, and its scl. An unknown one gets a password that nobody knows,
    /// so that it learns nothing.
    pub(super) async fn account(
        &self,
        scl: &Scl,
        user: &str,
        source: SocketAddr,
    ) -> Result<(String, Path), Box<Response>> {
        let account = self.accounts().logins.users.get(user).and_then(|(password, entity)| {
            Some((password.clone(), scl.local_path(&scl.entity(entity).0).filter(is_device)?))
        });
        if let Some(account) = account {
            return Ok(account);
        }
        if let Some(device) = self.ask_for_device(user, source).await? {
            return Ok((device.password.clone(), path_of(&device)));
        }
        self.metrics.devices.refused.inc();
        warn!(user, "an unknown device wants to log in by OMA DM");
        self.metrics.strangers.add(&dm_device(user), user, source, "unknown user");
        Ok((format!("{:032x}", rand::random::<u128>()), Path::default()))
    }

    pub(super) fn nonces(&self) -> &Nonces {
        &self.nonces
    }

    pub(super) fn takes_plaintext(&self) -> bool {
        self.plaintext
    }

    pub(super) fn challenge(&self, is_stale: bool) -> Response {
        let mut response = plain(StatusCode::UNAUTHORIZED, "");
        if let Ok(challenge) = HeaderValue::try_from(self.nonces.challenge(now(), is_stale)) {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }

    /// Returns user and password for connection requests to a device; `None` if it has no password itself.
    pub(super) async fn for_connection_requests(&self, device: &Path) -> Option<(String, String)> {
        let (user, password) = self.password_of(device).await?;
        Some(login::for_connection_requests(&user, &password))
    }

    /// Returns a user and the password of a device.
    pub(super) async fn password_of(&self, device: &Path) -> Option<(String, String)> {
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
        (device.scl == name).then(|| (name.to_owned(), device.password))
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
fn open_device(user: &str) -> Option<Path> {
    let is_id = !user.is_empty() && !user.contains('/');
    is_id.then(|| Path::scl_base().child("scls").child(user))
}

fn not_answered(error: RequestError) -> Box<Response> {
    warn!(%error, "a device has to wait: the cluster did not answer");
    Box::new(try_later("the cluster did not answer"))
}

fn path_of(device: &RegisteredDevice) -> Path {
    Path::scl_base().child("scls").child(device.scl.as_str())
}

/// Returns what a device says of itself in its first message of OMA DM.
pub(super) fn dm_device(user: &str) -> DeviceId {
    DeviceId { serial_number: user.to_owned(), ..DeviceId::default() }
}

/// Returns true for an scl and for a device attached to one.
pub(super) fn is_device(path: &Path) -> bool {
    match path.segments() {
        [scls, _] => scls == "scls",
        [scls, _, attached, _] => scls == "scls" && attached == "attachedDevices",
        _ => false,
    }
}
