//! Finds the subtrees that approach their resource quota, and the containers that approach a limit which their owner has not
//! set (docs/decisions/0115).
//!
//! A leader measures a sample of its writes, so the cost depends neither on the number of containers nor on a read for each
//! write. The node remembers the fullest resources and measures them again for each scrape, so a gauge falls as soon as a
//! limit is raised.

use super::{
    Config, Shards,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_broker::address;
use banyan_metrics::{Page, by};
use banyan_model::{
    Operation, Path, SubtreeRoot, Timestamp, Value, key::Key, placement::ShardId, tree::Tree,
};
use banyan_proto::v1;
use parking_lot::Mutex;
use std::{
    fmt,
    sync::atomic::{AtomicI64, Ordering},
};

/// Average number of measurements while a resource grows from nothing to its limit.
const SAMPLES: f64 = 1_000.0;
/// Minimum interval between two measurements of a topic's age, which grows without writes.
const AGE_INTERVAL_MS: u64 = 10;
/// Number of resources that are remembered for each limit.
const REMEMBERED_MAX: usize = 16;
/// Usage at which a resource is logged. The chart's alerts have the same threshold.
const WARNING_RATIO: f64 = 0.8;
/// The retention that release 0.4.0 gave to new topics by default.
const FORMER_AGE_MS: u64 = 90 * 86_400_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Resources,
    Instances,
    Bytes,
    /// [`FORMER_AGE_MS`] on a topic for which the settings specify no age limit.
    FormerAge,
}

#[derive(Clone)]
struct Measurement {
    shard: ShardId,
    path: Path,
    ratio: f64,
}

/// The fullest resources of a node.
#[derive(Default)]
pub(super) struct LimitUsage {
    /// For each limit, in descending order.
    fullest: [Mutex<Vec<Measurement>>; 4],
    age_measured_ms: AtomicI64,
}

impl LimitUsage {
    /// Samples a write. `operation` is set if a command is about to be proposed.
    pub(super) fn sample_write(
        &self,
        shard: &Inner,
        view: &View<'_>,
        subtree: &SubtreeRoot,
        operation: Option<&Operation>,
    ) -> Result<(), ViewError> {
        if is_sampled(1, shard.config.policy.resources_per_subtree_max) {
            self.measure(shard, view, Limit::Resources, subtree.path())?;
        }
        let (container, instances) = match operation {
            Some(Operation::CreateInstance { container, representation, .. }) => {
                (container, std::slice::from_ref(representation))
            }
            Some(Operation::StoreNotify { container, instances }) => (container, instances.as_slice()),
            _ => return Ok(()),
        };
        for instance in instances {
            if let Some(Value::Content(content)) = instance.get("content") {
                self.sample_instance(shard, view, content.bytes.len(), || container.clone())?;
            }
        }
        Ok(())
    }

    /// Samples an MQTT message that arrives at this time.
    pub(super) fn sample_message(
        &self,
        shard: &Inner,
        view: &View<'_>,
        publish: &v1::MqttPublish,
        at: Timestamp,
    ) -> Result<(), ViewError> {
        let container = || address::path(&publish.address);
        if let Some(creation) = &publish.creation
            && at.0.abs_diff(self.age_measured_ms.load(Ordering::Relaxed)) >= AGE_INTERVAL_MS
        {
            self.age_measured_ms.store(at.0, Ordering::Relaxed);
            if creation.age_seconds_max == 0 {
                self.measure(shard, view, Limit::FormerAge, container())?;
            } else {
                self.remember(
                    Limit::FormerAge,
                    Measurement { shard: shard.shard.id, path: container(), ratio: 0.0 },
                );
            }
        }
        self.sample_instance(shard, view, publish.payload.len(), container)
    }

    fn sample_instance(
        &self,
        shard: &Inner,
        view: &View<'_>,
        bytes: usize,
        container: impl Fn() -> Path,
    ) -> Result<(), ViewError> {
        for (limit, growth) in [(Limit::Instances, 1), (Limit::Bytes, bytes)] {
            let lowest = limit.defaults(shard).min().unwrap_or(0);
            if is_sampled(growth, lowest.unsigned_abs()) {
                self.measure(shard, view, limit, container())?;
            }
        }
        Ok(())
    }

    /// Writes the gauges.
    pub(super) fn write(&self, shards: &Shards, page: &mut Page<'_>) -> fmt::Result {
        page.gauge(
            "resource_quota_used_ratio",
            "Fraction of policy.resources_per_subtree_max that the fullest subtree uses.",
            self.highest(shards, Limit::Resources),
        )?;
        let limits = [Limit::Instances, Limit::Bytes, Limit::FormerAge];
        page.gauges(
            "container_default_limit_used_ratio",
            "Fraction that the fullest container uses of a limit that its owner has not set. Eviction starts at 1.",
            by("limit", limits.into_iter().map(|limit| (limit.name(), self.highest(shards, limit)))),
        )
    }

    /// Measures the remembered resources again, and returns the highest usage. A former leader keeps reporting them, so that
    /// an alert survives a failover.
    fn highest(&self, shards: &Shards, limit: Limit) -> f64 {
        let fullest = &self.fullest[limit as usize];
        let remembered = fullest.lock().clone();
        for known in remembered {
            let ratio = shards.get(known.shard).map_or(0.0, |shard| {
                let ratio = limit.usage(&shard.inner, &shard.inner.view(), &known.path);
                ratio.map_err(|error| shard.inner.fail(&error)).unwrap_or(known.ratio)
            });
            self.remember(limit, Measurement { ratio, ..known });
        }
        fullest.lock().first().map_or(0.0, |first| first.ratio)
    }

    fn measure(&self, shard: &Inner, view: &View<'_>, limit: Limit, path: Path) -> Result<(), ViewError> {
        let ratio = limit.usage(shard, view, &path)?;
        self.remember(limit, Measurement { shard: shard.shard.id, path, ratio });
        Ok(())
    }

    fn remember(&self, limit: Limit, new: Measurement) {
        let mut fullest = self.fullest[limit as usize].lock();
        let index = fullest.iter().position(|known| known.path == new.path);
        // Once the list has only resources that were logged, further ones would flood the log.
        let is_logged = fullest
            .get(index.unwrap_or(REMEMBERED_MAX - 1))
            .is_some_and(|known| known.ratio >= WARNING_RATIO);
        if new.ratio >= WARNING_RATIO && !is_logged {
            tracing::warn!(resource = %new.path, limit = limit.name(), ratio = new.ratio, "a resource is close to a limit");
        }
        if let Some(index) = index {
            fullest.remove(index);
        }
        if new.ratio > 0.0 {
            let rank = fullest.partition_point(|known| known.ratio >= new.ratio);
            fullest.insert(rank, new);
            fullest.truncate(REMEMBERED_MAX);
        }
    }
}

/// Selects a write with a probability that is proportional to its share of a limit; 0 means no limit.
fn is_sampled(growth: usize, max: u64) -> bool {
    max > 0 && rand::random::<f64>() * (max as f64) < SAMPLES * growth as f64
}

impl Limit {
    /// Returns the name of the setting or attribute.
    fn name(self) -> &'static str {
        match self {
            Limit::Resources => "policy.resources_per_subtree_max",
            Limit::Instances => "maxNrOfInstances",
            Limit::Bytes => "maxByteSize",
            Limit::FormerAge => "maxInstanceAge",
        }
    }

    /// Returns the values that a container has if its owner has set none: that of the policy, and the built-in one, which
    /// existing containers keep when the policy changes.
    fn defaults(self, shard: &Inner) -> impl Iterator<Item = i64> + use<> {
        let policy = &shard.config.policy;
        let values = match self {
            Limit::Instances => [policy.instances_max, Config::INSTANCES_MAX],
            Limit::Bytes => [policy.container_bytes_max, Config::CONTAINER_BYTES_MAX],
            Limit::Resources | Limit::FormerAge => [0; 2],
        };
        values.into_iter().filter(|max| *max > 0)
    }

    /// Returns the fraction of the limit that a resource uses, or 0 if the limit does not apply to it.
    fn usage(self, shard: &Inner, view: &View<'_>, path: &Path) -> Result<f64, ViewError> {
        if view.is_closed() || !view.answers_for(path.slot()) {
            return Ok(0.0);
        }
        let tree = Tree::new(view, &shard.scl);
        if self == Limit::Resources {
            let resources = tree.pointer(&Key::resources(&path.subtree()))?.unwrap_or(0);
            return Ok(resources as f64 / shard.config.policy.resources_per_subtree_max as f64);
        }
        let Some((container, state)) = tree.resource(path)?.zip(tree.instances(path)?) else {
            return Ok(0.0);
        };
        Ok(match container.representation.get(self.name()) {
            Some(Value::Long(max)) if self.defaults(shard).any(|default| default == *max) => {
                let used = if self == Limit::Bytes { state.bytes } else { state.count };
                used as f64 / *max as f64
            }
            Some(Value::Duration(age))
                if age.months == 0 && age.millis == FORMER_AGE_MS && container.version == 1 =>
            {
                let oldest = tree.instance(path, state.oldest)?;
                let age_ms = oldest.map_or(0, |oldest| {
                    state.last_modified_time.max(crate::clock::now()).0 - oldest.creation_time.0
                });
                age_ms as f64 / FORMER_AGE_MS as f64
            }
            _ => 0.0,
        })
    }
}
