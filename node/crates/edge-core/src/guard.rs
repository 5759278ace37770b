//! The checks that every listener applies to its clients (docs/decisions/0083).
//!
//! An edge has one [`Guard`], so a client's limits are shared across all protocols. In reading order: `rates` limits
//! requests per second, `identity` holds the current credentials, `reload` reloads their file, `removed_devices`
//! disables the credentials of removed devices, `token_watches` detects when a cluster token expires or is revoked,
//! `pools` allocates permits for streams, polls, listings and watches, and `pages` checks Host and Origin. `removals`
//! looks up whether a device was removed, and `revocable_cache` caches such responses. `accounts` authenticates devices
//! against the registry, `device_identity` applies that to requests, and `account_watches` detects when it no longer holds.
//! `unless_blocked` applies blocks to clients that are identified by their address. `memory` has the memory budget.

mod account_watches;
mod accounts;
mod device_identity;
mod identity;
mod memory;
mod pages;
mod pools;
mod rates;
mod reload;
mod removals;
mod removed_devices;
mod revocable_cache;
mod token_watches;
mod unless_blocked;

pub use accounts::{Account, Accounts, CredentialId, DeviceLogin, Verdict};
pub use banyan_http::identity::CredentialWatch;
pub(crate) use pages::host_header;
pub use removals::{ANSWER_WITHIN, REMOVED, Removals};
pub use revocable_cache::RevocableCache;

use crate::{
    cluster::{Revocable, Tokens},
    config::{ConfigError, SharedConfig, millis},
    metrics::Metrics,
    presence::Presence,
};
use account_watches::AccountWatches;
use banyan_client::Client;
use banyan_net::{Budget, PerSecond, RequestRates, fair_budget};
use identity::CurrentCredentials;
use parking_lot::Mutex;
use pools::Pools;
use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};
use token_watches::TokenWatches;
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
    /// `None` if the edge does not accept the cluster's tokens.
    tokens: Option<Arc<TokenWatches>>,
    accounts: Arc<Accounts>,
    account_watches: Arc<AccountWatches>,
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
            .then(|| TokenWatches::new(Tokens::new(client.clone(), millis(config.request_timeout_ms))));
        let rates = RequestRates::new(PerSecond {
            source: config.limits.source_requests_per_second,
            identity: config.limits.identity_requests_per_second,
            tenant: config.limits.tenant_requests_per_second,
        });
        let accounts = Arc::new(Accounts::new(client.clone()));
        Guard {
            account_watches: Arc::new(AccountWatches::new(Arc::clone(&accounts))),
            accounts,
            presence: Arc::new(Presence::new(client.clone())),
            reloaded: watch::Sender::new(Arc::clone(&config)),
            reload_check,
            identity: OnceLock::new(),
            removed_devices: Mutex::default(),
            tokens,
            rates,
            pools: Pools::new(&config),
            budget: fair_budget(config.limits.bodies_bytes_max, config.limits.body_bytes_max),
            authorities,
            config,
            client,
            metrics,
        }
    }

    /// Returns the component that must receive revocations.
    pub fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        Some(Arc::clone(self.tokens.as_ref()?) as _)
    }

    /// Returns the component that must receive the revocations of the device registry.
    pub fn revocable_accounts(&self) -> Arc<dyn Revocable> {
        Arc::clone(&self.account_watches) as _
    }

    /// Returns the accounts of the device registry.
    pub fn accounts(&self) -> &Arc<Accounts> {
        &self.accounts
    }

    /// Returns the devices that are online at this edge.
    pub fn presence(&self) -> &Arc<Presence> {
        &self.presence
    }
}
