//! The checks that every listener applies to its clients (docs/decisions/0083).
//!
//! An edge has one [`Guard`], so a client's limits are shared across all protocols.
//!
//! | module | job |
//! | --- | --- |
//! | `rates`, `pools`, `memory` | limit requests per second, long operations, and bytes |
//! | `pages` | checks Host and Origin |
//! | `identity` | identifies a client by any of the following |
//! | `reload`, `removed_devices` | keep the credentials in the settings current |
//! | `tokens`, `issuers` | the cluster's tokens, and JSON Web Tokens |
//! | `accounts`, `hashed_passwords`, `device_identity` | the credentials in the registry |
//! | `failures` | adds failed logins and rejected requests to the histories of devices |
//! | `removals`, `unless_blocked` | apply blocks to clients with other credentials |
//! | `revocable_cache`, `stores` | cache the cluster's responses, and detect when a credential becomes invalid |

mod accounts;
mod device_identity;
mod failures;
mod hashed_passwords;
mod identity;
mod issuers;
mod memory;
mod pages;
mod pools;
mod rates;
mod reload;
mod removals;
mod removed_devices;
mod revocable_cache;
mod stores;
mod tokens;
mod unless_blocked;

pub use accounts::{Account, Accounts, CredentialId, DeviceLogin, Verdict};
pub use banyan_http::identity::CredentialWatch;
pub use failures::is_client_fault;
pub(crate) use issuers::check_issuer;
pub(crate) use pages::host_header;
pub use reload::follow_file;
pub use removals::{ANSWER_WITHIN, REMOVED, Removals};
pub use revocable_cache::{Accepted, CacheLimits, LookupError, RevocableCache, Subject};

use crate::{
    cluster::Revocable,
    config::{ConfigError, SharedConfig, millis},
    metrics::Metrics,
    presence::Presence,
};
use banyan_client::Client;
use banyan_net::{Budget, PerSecond, RequestRates, fair_budget};
use identity::CurrentCredentials;
use parking_lot::Mutex;
use pools::Pools;
use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};
use stores::Stores;
use tokens::Tokens;
use tokio::sync::watch;

/// The protocols' checks on new contents of the `--credentials` file.
pub(crate) type ReloadCheck = Box<dyn Fn(&SharedConfig) -> Result<(), ConfigError> + Send + Sync>;

/// The limits and credentials of an edge.
pub struct Guard {
    /// The settings with which the edge started.
    config: Arc<SharedConfig>,
    /// The same settings with the current contents of the `--credentials` file.
    reloaded: watch::Sender<Arc<SharedConfig>>,
    reload_check: ReloadCheck,
    /// Set once the cluster is known, except in open mode.
    identity: OnceLock<Arc<CurrentCredentials>>,
    /// The sclIds of removed devices, whose credentials in the settings are ignored. The lock is held while the
    /// credential list is rebuilt.
    removed_devices: Mutex<HashSet<String>>,
    stores: Stores,
    jwt_rejections: Arc<issuers::Rejections>,
    presence: Arc<Presence>,
    rates: RequestRates,
    pools: Pools,
    budget: Budget,
    /// Names of this edge that the cluster's `authorities` may lack.
    authorities: Vec<String>,
    client: Client,
    metrics: Arc<Metrics>,
}

impl Guard {
    /// Creates the guard. `authorities` are further names of this edge.
    pub fn new(
        config: Arc<SharedConfig>,
        reload_check: ReloadCheck,
        authorities: Vec<String>,
        client: Client,
        metrics: Arc<Metrics>,
    ) -> Guard {
        let tokens = (config.tokens && !config.open)
            .then(|| Tokens::new(client.clone(), millis(config.request_timeout_ms)));
        let rates = RequestRates::new(PerSecond {
            source: config.limits.source_requests_per_second,
            identity: config.limits.identity_requests_per_second,
            tenant: config.limits.tenant_requests_per_second,
        });
        Guard {
            stores: Stores::new(tokens, Accounts::new(client.clone())),
            jwt_rejections: metrics.register(issuers::Rejections::default()),
            presence: Arc::new(Presence::new(client.clone())),
            reloaded: watch::Sender::new(Arc::clone(&config)),
            reload_check,
            identity: OnceLock::new(),
            removed_devices: Mutex::default(),
            rates,
            pools: Pools::new(&config),
            budget: fair_budget(config.limits.bodies_bytes_max, config.limits.body_bytes_max),
            authorities,
            config,
            client,
            metrics,
        }
    }

    /// Returns the component that must receive revocations, unless no client authenticates with the cluster's help.
    pub fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        (!self.config.open || self.config.has_dtls_client_ca).then(|| Arc::new(self.stores.clone()) as _)
    }

    /// Returns the accounts of the device registry.
    pub fn accounts(&self) -> &Arc<Accounts> {
        &self.stores.accounts
    }

    /// Returns the devices that are online at this edge.
    pub fn presence(&self) -> &Arc<Presence> {
        &self.presence
    }
}
