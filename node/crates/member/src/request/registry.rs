//! The device registry at a shard's leader (docs/decisions/0095).
//!
//! `write` executes batches, `scls` creates the scls of new devices, and `query` reads. Only the leader knows `presence`, which devices are online, and the newest events of
//! their `histories`. `rollouts` finds the open campaigns, and `attempts` gives a device their commands.
//! `secret_values` seals and opens the desired values that are secrets, and `dtls` the keys of sessions.

mod attempts;
mod dtls;
mod histories;
mod presence;
mod query;
mod rollouts;
mod scls;
mod sealed_arguments;
mod secret_values;
mod subscribers;
mod write;

pub(crate) use presence::Presence;
pub(super) use sealed_arguments::has_sealed_arguments;
pub(crate) use sealed_arguments::{has_sealed, is_served_by_edge};
pub(crate) use subscribers::SubscriberAccess;

use super::{RequestRouter, ResponsibleShard, response_of};
use crate::{
    security::{DeviceSecrets, KeysError},
    subtree::{ShardError, ShardHandle},
};
use banyan_broker::Slots;
use banyan_client::registry::{PRESETS_LEASE, Registry};
use banyan_metrics::counters;
use banyan_model::{Refusal, StatusCode, placement::ShardId};
use banyan_proto::{release::LaterFeature, v1::answer::What};
use banyan_registry::{campaign::Rollout, presets::Presets};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::{Arc, atomic::AtomicUsize},
    time::{Duration, Instant},
};
use tokio::sync::OnceCell;

/// Timeout for this node's own requests to the registry.
const TIMEOUT: Duration = Duration::from_secs(3);

/// What a node keeps in memory for the registry.
#[derive(Default)]
pub(super) struct RegistryState {
    secrets: OnceCell<DeviceSecrets>,
    /// The presets, with the time at which they were requested.
    presets: Mutex<Option<(Arc<Presets>, Instant)>>,
    /// The request for the presets that is in flight. All who need them wait for it.
    presets_request: Mutex<Arc<OnceCell<Option<Arc<Presets>>>>>,
    /// The open campaigns, with the time at which they were last requested successfully.
    rollouts: Mutex<Option<(Arc<[Rollout]>, Instant)>>,
    leaders: Mutex<HashMap<ShardId, Arc<Mutex<LeaderState>>>>,
    subscribers: subscribers::AccessCache,
    pub(super) reads: RegistryReads,
    stopped_campaigns: AtomicUsize,
}

counters! {
    /// Queries to the device registry, by their purpose.
    pub(crate) struct RegistryReads {
        /// Lookups of a device's credentials.
        logins = "login",
        /// Pages of a search.
        searches = "search",
        /// Reports from an edge about its devices.
        presence = "presence",
    }
}

/// What the leader of a shard knows beyond the log. It starts empty in each term, and after a split or a merge.
pub(crate) struct LeaderState {
    term: u64,
    slots: Slots,
    pub(crate) presence: Presence,
    pub(crate) histories: histories::Histories,
    /// True if the shard may have notices that the key group has not received.
    pub(crate) has_notices: bool,
    /// Applications whose desired values must be checked, each with true if it has published new reported values.
    pub(crate) unchecked: HashMap<String, bool>,
    /// The version of the presets with which the connected applications were last checked.
    presets_version: i64,
    /// The last scl that is known to have a record; `None` once all have one.
    pub(crate) adopted_until: Option<String>,
    /// The names of the campaigns in this shard that may be open; `None` until all have been read.
    open_campaigns: Option<BTreeSet<String>>,
    pub(crate) sweep: attempts::Sweep,
    /// The key of the last device whose topic `connection` was compared with its presence; `None` once all were.
    pub(crate) compared_until: Option<Vec<u8>>,
}

impl LeaderState {
    /// Returns true if there are applications whose desired values may have to be published.
    pub(crate) fn has_applications(&self) -> bool {
        !self.unchecked.is_empty() || self.presence.connected() > 0
    }

    /// Removes and returns applications to check, which include all connected ones after the presets have changed.
    pub(crate) fn take_unchecked(&mut self, presets_version: i64, limit: usize) -> Vec<(String, bool)> {
        if std::mem::replace(&mut self.presets_version, presets_version) != presets_version {
            for (name, _) in self.presence.connected_devices().filter(|(_, protocol)| !protocol.is_managed())
            {
                self.unchecked.entry(name.to_owned()).or_default();
            }
        }
        self.unchecked.extract_if(|_, _| true).take(limit).collect()
    }
}

impl RequestRouter {
    /// Returns true if the cluster uses the registry.
    pub(crate) fn has_registry(&self) -> bool {
        let view = self.inner.views.borrow();
        view.as_ref().is_some_and(|view| {
            view.map.keys.is_some() && LaterFeature::DeviceRegistry.is_in(&view.state.features)
        })
    }

    pub(crate) fn registry(&self) -> Registry {
        Registry::new(self.inner.client.clone(), TIMEOUT)
    }

    pub(crate) fn registry_reads(&self) -> &RegistryReads {
        &self.inner.registry.reads
    }

    /// Returns the number of stopped campaigns in the shards that this node leads.
    pub(crate) fn stopped_campaigns(&self) -> &AtomicUsize {
        &self.inner.registry.stopped_campaigns
    }

    /// Returns an error that makes the client wait, until the shard's log uses the registry.
    pub(crate) fn check_registry(&self, shard: &ShardHandle) -> Result<(), ShardError> {
        if shard.group().uses_later(LaterFeature::DeviceRegistry) {
            return Ok(());
        }
        Err(ShardError::NotLeader { leader: shard.group().leadership().borrow().leader })
    }

    /// Returns the state of this node's leadership of a shard.
    pub(crate) fn leader_state(&self, shard: &ShardHandle) -> Arc<Mutex<LeaderState>> {
        let term = shard.group().leadership().borrow().term;
        let slots = shard.slots();
        let new = || LeaderState {
            term,
            slots,
            presence: Presence::new(Instant::now()),
            histories: histories::Histories::default(),
            has_notices: true,
            unchecked: HashMap::new(),
            presets_version: 0,
            adopted_until: Some(String::new()),
            open_campaigns: None,
            sweep: attempts::Sweep::new(Instant::now()),
            compared_until: Some(Vec::new()),
        };
        let state = self
            .inner
            .registry
            .leaders
            .lock()
            .entry(shard.id())
            .or_insert_with(|| Arc::new(Mutex::new(new())))
            .clone();
        let mut known = state.lock();
        if (known.term, known.slots) != (term, slots) {
            *known = new();
        }
        drop(known);
        state
    }

    /// Forgets the state of the shards that this node no longer leads, and divides the memory among the others.
    pub(crate) fn keep_leader_states(&self, led: &HashSet<ShardId>) {
        let mut leaders = self.inner.registry.leaders.lock();
        leaders.retain(|shard, _| led.contains(shard));
        leaders.values().for_each(|state| state.lock().histories.share_among(led.len()));
    }

    /// Returns the number of connected devices in the shards that this node leads, and the number of those shards that
    /// have notices for the key group.
    pub(crate) fn registry_totals(&self) -> (usize, usize) {
        let leaders = self.inner.registry.leaders.lock();
        leaders.values().map(|state| state.lock()).fold((0, 0), |(connected, with_notices), state| {
            (connected + state.presence.connected(), with_notices + usize::from(state.has_notices))
        })
    }

    /// Returns the presets. Older ones than the lease allows are used only while their shard does not respond.
    pub(crate) async fn presets(&self) -> Result<Arc<Presets>, ShardError> {
        let state = &self.inner.registry;
        if let Some((presets, _)) =
            state.presets.lock().clone().filter(|(_, at)| at.elapsed() < PRESETS_LEASE)
        {
            return Ok(presets);
        }
        let request = Arc::clone(&state.presets_request.lock());
        let fetch = || async {
            let presets = self.fetch_presets().await;
            *state.presets_request.lock() = Arc::default();
            presets
        };
        request.get_or_init(fetch).await.clone().ok_or(ShardError::busy("cannot fetch the presets"))
    }

    async fn fetch_presets(&self) -> Option<Arc<Presets>> {
        let known = self.inner.registry.presets.lock().clone().map(|(presets, _)| presets);
        let version = known.as_ref().map_or(0, |known| known.version());
        let requested_at = Instant::now();
        let mut fetched = self.registry().presets(version).await.map_err(|error| error.to_string());
        if let Ok(fetched) = &mut fetched {
            self.keep_rollouts(std::mem::take(&mut fetched.campaigns), requested_at);
        }
        let current = fetched.and_then(|current| match &known {
            Some(known) if current.version == version => Ok(Arc::clone(known)),
            _ => Presets::try_from(current).map(Arc::new),
        });
        let (presets, at) = match current {
            Ok(current) => (current, requested_at),
            Err(why) => {
                tracing::warn!(why, "failed to fetch the presets");
                (known?, Instant::now())
            }
        };
        *self.inner.registry.presets.lock() = Some((Arc::clone(&presets), at));
        Some(presets)
    }

    async fn device_secrets(&self, deadline: Instant) -> Result<&DeviceSecrets, KeysError> {
        let keys = self.inner.keys.get().ok_or(KeysError::Busy("the node is starting"))?;
        self.inner
            .registry
            .secrets
            .get_or_try_init(|| keys.device_secrets(&self.inner.client, deadline))
            .await
    }
}

/// Why a request to the registry has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The client retries.
    #[error(transparent)]
    Shard(#[from] ShardError),
    /// A retry does not help.
    #[error("{0}")]
    Rejected(String),
}

impl From<KeysError> for Failure {
    fn from(error: KeysError) -> Failure {
        match error {
            KeysError::Refused(why) | KeysError::Unable(why) => Failure::Rejected(why),
            KeysError::Busy(why) => ShardError::busy(why).into(),
            KeysError::NotLeader { .. } | KeysError::Unknown => {
                ShardError::busy("the key group did not respond").into()
            }
        }
    }
}

impl Failure {
    fn encode(self, responsible: ResponsibleShard) -> What {
        match self {
            Failure::Shard(error) => responsible.encode(Err(error)),
            Failure::Rejected(why) => response_of(&Refusal::new(StatusCode::BadRequest, why).into()),
        }
    }
}
