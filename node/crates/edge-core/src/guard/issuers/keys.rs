//! The public keys of one issuer, from a file or by OpenID Connect discovery. They are kept while the issuer is unreachable.

use crate::config::{ConfigError, Issuer};
use banyan_http::{Client, ClientConfig};
use banyan_net::tls;
use bytes::Bytes;
use http::{Request, Uri};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{Jwk, PublicKeyUse},
};
use serde::Deserialize;
use serde_json::Value;
use std::{error::Error, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

/// Interval at which the keys are refreshed, so that a withdrawn key stops working.
const REFRESH_EVERY: Duration = Duration::from_secs(600);
/// Minimum interval between refreshes. Anyone can request one, by sending a token with an unknown key.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// Interval between the attempts until the edge has any keys.
const FIRST_RETRY: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a request waits for a refresh.
const WAIT_MAX: Duration = Duration::from_secs(2);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

pub(super) struct IssuerKeys {
    issuer: String,
    source: Source,
    state: watch::Sender<State>,
    wanted: Notify,
}

enum Source {
    File(PathBuf),
    Discovery(Box<Client>),
}

#[derive(Default)]
struct State {
    keys: Vec<Arc<Key>>,
    /// True unless the last attempt has failed, or none has ended yet.
    is_current: bool,
    /// No refresh starts before this time.
    paused_until: Option<Instant>,
}

pub(super) struct Key {
    id: Option<String>,
    /// Set if the key may be used with only one algorithm.
    algorithm: Option<Algorithm>,
    pub(super) decoding: DecodingKey,
}

impl Key {
    pub(super) fn allows(&self, algorithm: Algorithm) -> bool {
        self.decoding.family() == algorithm.family() && self.algorithm.is_none_or(|only| only == algorithm)
    }
}

impl IssuerKeys {
    /// Checks the settings, and reads their files.
    pub(super) fn new(settings: &Issuer) -> Result<IssuerKeys, ConfigError> {
        let mut state = State::default();
        let source = match &settings.keys_file {
            Some(_) if settings.ca.is_some() => {
                return Err(ConfigError::Setting {
                    setting: "issuers.ca",
                    why: "has no effect with keys_file",
                });
            }
            Some(file) => {
                let text =
                    std::fs::read(file).map_err(|source| ConfigError::Read { file: file.clone(), source })?;
                let invalid = |why| ConfigError::Parse { file: file.clone(), why: format!(" {why}") };
                state.keys = parse(&text).map_err(invalid)?;
                state.is_current = true;
                Source::File(file.clone())
            }
            None => Source::Discovery(Box::new(client(settings)?)),
        };
        let issuer = settings.issuer.clone();
        Ok(IssuerKeys { issuer, source, state: watch::Sender::new(state), wanted: Notify::new() })
    }

    /// Returns the keys with an ID, or all keys for a token that names none. The result is `None` if the issuer may have a
    /// key that the edge cannot fetch now.
    pub(super) async fn find(&self, id: Option<&str>) -> Option<Vec<Arc<Key>>> {
        let select = |state: &State| {
            let keys =
                state.keys.iter().filter(|key| id.is_none() || key.id.is_none() || key.id.as_deref() == id);
            let keys: Vec<_> = keys.cloned().collect();
            (state.is_current || !keys.is_empty()).then_some(keys)
        };
        let mut changes = self.state.subscribe();
        let (known, paused_until) = {
            let state = changes.borrow_and_update();
            (select(&state), state.paused_until)
        };
        if known.as_ref().is_some_and(|keys| !keys.is_empty()) {
            return known;
        }
        self.wanted.notify_one();
        if paused_until.is_some_and(|until| Instant::now() < until) {
            return known;
        }
        timeout(WAIT_MAX, changes.changed()).await.ok()?.ok()?;
        select(&changes.borrow())
    }

    /// Keeps the keys up to date, until the future is dropped.
    pub(super) async fn follow(&self) {
        while self.state.borrow().keys.is_empty() {
            if !self.refresh(Duration::ZERO).await {
                sleep(FIRST_RETRY).await;
            }
        }
        loop {
            // A refresh is due whether it was requested or the time has passed.
            let _ = timeout(REFRESH_EVERY - REFRESH_INTERVAL_MIN, self.wanted.notified()).await;
            while !self.refresh(REFRESH_INTERVAL_MIN).await {
                sleep(REFRESH_INTERVAL_MIN).await;
            }
            sleep(REFRESH_INTERVAL_MIN).await;
        }
    }

    /// Replaces the keys, and returns true if that has succeeded. Requests then do not wait for a refresh during `pause`.
    async fn refresh(&self, pause: Duration) -> bool {
        let fetched = self.fetch().await.and_then(|document| parse(&document));
        let is_fetched = fetched.is_ok();
        // This refresh serves the requests that have arrived in the meantime.
        let _ = futures_util::FutureExt::now_or_never(self.wanted.notified());
        self.state.send_modify(|state| {
            state.is_current = is_fetched;
            state.paused_until = Some(Instant::now() + pause);
            let issuer = &self.issuer;
            match fetched {
                Ok(keys) => {
                    if !keys.iter().map(|key| &key.id).eq(state.keys.iter().map(|key| &key.id)) {
                        info!(issuer, keys = keys.len(), "loaded the keys of a JWT issuer");
                    }
                    state.keys = keys;
                }
                Err(why) => warn!(
                    issuer,
                    why, "failed to load the keys of a JWT issuer; the previous ones stay in use"
                ),
            }
        });
        is_fetched
    }

    async fn fetch(&self) -> Result<Bytes, String> {
        #[derive(Deserialize)]
        struct Metadata {
            issuer: String,
            jwks_uri: String,
        }
        let client = match &self.source {
            Source::File(file) => {
                let read = tokio::fs::read(file).await;
                return read.map(Bytes::from).map_err(|error| format!("{}: {error}", file.display()));
            }
            Source::Discovery(client) => client,
        };
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let Metadata { issuer, jwks_uri } =
            serde_json::from_slice(&get(client, &url).await?).map_err(|error| format!("{url}: {error}"))?;
        if issuer != self.issuer {
            return Err(format!("{url} belongs to the issuer {issuer:?}; set issuers.issuer to that text"));
        }
        if !is_protected(&jwks_uri) {
            return Err(format!("{url}: jwks_uri must be an https URL"));
        }
        get(client, &jwks_uri).await
    }
}

fn client(settings: &Issuer) -> Result<Client, ConfigError> {
    if !is_protected(&settings.issuer) {
        let why = "must be an https URL, unless keys_file is set";
        return Err(ConfigError::Setting { setting: "issuers.issuer", why });
    }
    let tls = match &settings.ca {
        Some(file) => Some(tls::client(file, None)),
        None => settings.issuer.starts_with("https:").then(|| tls::public_client(None)),
    };
    let tls = tls
        .transpose()
        .map_err(|source| ConfigError::Tls { setting: "issuers.ca", source: source.into() })?;
    Ok(Client::new(ClientConfig { tls, answer_bytes_max: DOCUMENT_BYTES_MAX, ..ClientConfig::default() }))
}

/// Returns true for a URL whose responses cannot be forged on the network.
fn is_protected(url: &str) -> bool {
    let Ok(url) = url.parse::<Uri>() else { return false };
    let address = url.host().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    match url.scheme_str() {
        Some("https") => true,
        Some("http") => address.is_some_and(|address| address.is_loopback()),
        _ => false,
    }
}

async fn get(client: &Client, url: &str) -> Result<Bytes, String> {
    let failed = |error: &(dyn Error + 'static)| {
        let causes = std::iter::successors(Some(error), |error| (*error).source());
        causes.fold(url.to_owned(), |text, cause| format!("{text}: {cause}"))
    };
    let request = Request::get(url).body(Bytes::new()).map_err(|error| failed(&error))?;
    let response = client.send(request, FETCH_TIMEOUT).await.map_err(|error| failed(&error))?;
    if !response.status().is_success() {
        return Err(format!("{url}: status {}", response.status()));
    }
    Ok(response.into_body())
}

/// Returns the public signature keys in a key set. Other keys are ignored (RFC 7517, section 5).
fn parse(document: &[u8]) -> Result<Vec<Arc<Key>>, String> {
    #[derive(Deserialize)]
    struct KeySet {
        keys: Vec<Value>,
    }
    let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
    let KeySet { keys } =
        serde_json::from_slice(document).map_err(|error| format!("not a JSON Web Key Set: {error}"))?;
    let read = |value: Value| {
        let algorithm = value.get("alg").map(Algorithm::deserialize).transpose().ok()?;
        let key = Jwk::deserialize(value).ok()?;
        let decoding =
            DecodingKey::from_jwk(&key).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
        let signs = key.common.public_key_use.is_none_or(|usage| usage == PublicKeyUse::Signature);
        signs.then(|| Arc::new(Key { id: key.common.key_id, algorithm, decoding }))
    };
    let keys: Vec<_> = keys.into_iter().filter_map(read).collect();
    if keys.is_empty() {
        Err("the key set has no RSA, EC or Ed25519 signature key".to_owned())
    } else {
        Ok(keys)
    }
}
