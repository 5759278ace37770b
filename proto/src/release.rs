//! The release, and the features that older releases lack.
//!
//! Every addition to log entries, records or cluster metadata has a name here: a [`Feature`] up to release 0.3.0, and a
//! [`LaterFeature`] after it. Members report the features that they support. The cluster enables a feature once all
//! members support it, and from then on admits only members that do. Until then, nothing is written that an older
//! release would drop or stop at, so a cluster can run two releases indefinitely and can roll back.
//!
//! Invariants: a name is never reused, and an enabled feature stays enabled.

pub use crate::renamed::release::*;

use crate::v1;

pub mod next;

/// An addition that is written only once every member supports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Feature {
    /// Moving replicas, and draining, leaving, removed and given-up members: `place`, `drain`, `leave`, `remove` and
    /// `give_up` in the metadata log.
    Placement,
    /// Adding a key group to a cluster that was initialized without one: `found_keys` in the metadata log.
    KeysGroup,
    /// Splitting shards: `plan_split` and `part` in the metadata log, and `part` in a shard's log.
    Split,
    /// Strictly increasing creationTimes for contentInstances: `lastModifiedTime` of the instances in `create_instance`
    /// and `store_notify`.
    InstanceTimes,
    /// Timestamped readings: `readings` in `create_instance`, an instance's `span` (the times of its first and last
    /// reading) and `behind` (for a late instance, the time of the newest on-time reading when it arrived), and the
    /// index of late instances.
    Readings,
    /// Placing and splitting many shards in one command: `place_many` and `plan_splits` in the metadata log.
    BulkPlacement,
    /// Notifying shards when an accessRight that governs their subscriptions changes: `add_dependent` in the log, and
    /// `right_changed` in the outbox.
    Dependents,
    /// One metadata record per member and shard, instead of a single record for all.
    DirectoryRecords,
    /// An index of the SCLs by their `link`: `enter_link` in the log.
    LinkIndex,
    /// Every registered SCL is in the link index. The cluster enables this feature once all shards have added their
    /// SCLs.
    LinkIndexComplete,
    /// Merging shards: `plan_merge`, `merge` and `end_merge` in the metadata log, and `part.merge` in a shard's log.
    Merge,
    /// oneM2M: its requests, oneM2M-only attributes, `patch` and name reservations in the log, and events in the
    /// outbox.
    OneM2m,
    /// Queries to all shards are batched per node and wake no shard: `node_question` between nodes, and `sleeping` on
    /// their links.
    NodeQuestions,
}

impl Feature {
    /// All features up to release 0.3.0.
    pub const ALL: [Feature; 13] = [
        Feature::Placement,
        Feature::KeysGroup,
        Feature::Split,
        Feature::InstanceTimes,
        Feature::Readings,
        Feature::BulkPlacement,
        Feature::Dependents,
        Feature::DirectoryRecords,
        Feature::LinkIndex,
        Feature::LinkIndexComplete,
        Feature::Merge,
        Feature::OneM2m,
        Feature::NodeQuestions,
    ];

    /// Returns the name under which the feature is stored, sent and shown.
    pub fn name(self) -> &'static str {
        match self {
            Feature::Placement => "placement",
            Feature::KeysGroup => "keys-group",
            Feature::Split => "split",
            Feature::InstanceTimes => "instance-times",
            Feature::Readings => "readings",
            Feature::BulkPlacement => "bulk-placement",
            Feature::Dependents => "dependents",
            Feature::DirectoryRecords => "directory-records",
            Feature::LinkIndex => "link-index",
            Feature::LinkIndexComplete => "link-index-complete",
            Feature::Merge => "merge",
            Feature::OneM2m => "onem2m",
            Feature::NodeQuestions => "node-questions",
        }
    }

    /// Returns the first release that supports the feature.
    pub fn release(self) -> &'static str {
        match self {
            Feature::Placement | Feature::KeysGroup | Feature::Split => "0.1.0",
            Feature::InstanceTimes
            | Feature::Readings
            | Feature::BulkPlacement
            | Feature::Dependents
            | Feature::DirectoryRecords
            | Feature::LinkIndex
            | Feature::LinkIndexComplete
            | Feature::Merge
            | Feature::OneM2m
            | Feature::NodeQuestions => "0.3.0",
        }
    }

    /// True if the feature is in the list.
    pub fn is_in(self, features: &[v1::Feature]) -> bool {
        has(features, self.name())
    }
}

/// A feature of release 0.4.0 or later. New features go here, because [`Feature`] is exhaustive and cannot grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum LaterFeature {
    /// Forwarded instances keep the timestamps of their readings and record their arrival: the markers from
    /// [`banyan_model::forwarded`] in `store_notify`.
    ForwardedTimes,
    /// The MQTT broker: `broker` in the log, its records, and the order and the envelope of an instance.
    MqttBroker,
    /// Instances that hide earlier readings, which an older edge would still return.
    DeletedReadings,
    /// Compressed and packed instances in the state store.
    CompactStorage,
    /// The names of an instance's readings in the log, their index, and the tombstones of containers that had an index.
    NameIndex,
    /// The device registry, presets and the audit log: `registry` in a shard's log, `device_notices` and `audit` in the key
    /// group's log, and their records.
    DeviceRegistry,
    /// Restoring resources into a running cluster, and new instance names after any restore: `restore` in the log, and the
    /// name epoch in a shard's clock.
    Restore,
    /// Generic oneM2M resources and named attributes ([`banyan_model::onem2m::generic`]), and events for MQTT targets.
    OneM2mTypes,
    /// In a cluster without `authorities`, requesters and creators that are URIs of other SCLs. An older release would
    /// take them for the local entities with the same paths.
    RemoteEntities,
    /// The time of a device's deletion in its record, the query for a subscriber's access, copies of remote accessRights, and
    /// root keys that are added atomically.
    SubscriberAccess,
    /// Setting back the time of a shard that is ahead, recording the first attempt of a scheduled request, and resuming an MQTT
    /// session that has expired only by a doubtful clock.
    ClockRepair,
    /// Deleted trees whose keys are removed by later log entries.
    SteppedDeletion,
    /// Removing the containers of unused MQTT topics.
    UnusedTopics,
    /// Runs of trimmed records in the state store, and compressed snapshots.
    CompactRecords,
    /// The queues of MQTT topics, the unacknowledged messages of shared subscriptions, and packet IDs that are kept for longer
    /// than eight days.
    MqttQueues,
    /// Secrets of devices that consist of the hash of a password.
    PasswordHashes,
    /// References that are bound to their targets: `bound` in the log, and the bindings in a resource's record.
    BoundReferences,
    /// The address and the authentication of a oneM2M subscriber, the root of an MQTT space in its partitions, and the
    /// permitted attributes in a response. Also the size of a flexContainer that includes its attribute names, and
    /// notification targets that are MQTT topics.
    AccessContext,
    /// The read-only modes: `change_mode` in the metadata log, and the mode in the metadata. Also restores that forget the
    /// packet IDs of MQTT publishers.
    ReadOnly,
    /// Restores into resources that exist: `amended`, `merged` and `renumbering` in the log, and `restore` for the device
    /// registry. Also versions that include the name epoch.
    MergingRestore,
    /// Log entries that no replica applies: `reject` in the metadata log, and `rejected` in the metadata.
    RejectedEntries,
    /// Batches of readings with the media type `text/csv; banyan-names=long`.
    LongNames,
    /// Readings types with converted readings or with rules for times, and the searchStrings of MQTT messages.
    ImportedMessages,
    /// The histories of devices, edits of presets, LwM2M wildcards in presets, and the registry's rules for imported facts,
    /// outdated results, removed logins and blocks that outlast a new secret. Also secret values, enrollment, the results of
    /// campaigns, their encrypted arguments, and bootstrap keys.
    FleetOperations,
    /// DTLS sessions in the shards: `dtls` in the registry's log entries and queries, and their records.
    DtlsSessions,
}

impl LaterFeature {
    /// All features after release 0.3.0.
    pub const ALL: &[LaterFeature] = &[
        LaterFeature::ForwardedTimes,
        LaterFeature::MqttBroker,
        LaterFeature::DeletedReadings,
        LaterFeature::CompactStorage,
        LaterFeature::NameIndex,
        LaterFeature::DeviceRegistry,
        LaterFeature::Restore,
        LaterFeature::OneM2mTypes,
        LaterFeature::RemoteEntities,
        LaterFeature::SubscriberAccess,
        LaterFeature::ClockRepair,
        LaterFeature::SteppedDeletion,
        LaterFeature::UnusedTopics,
        LaterFeature::CompactRecords,
        LaterFeature::MqttQueues,
        LaterFeature::PasswordHashes,
        LaterFeature::BoundReferences,
        LaterFeature::AccessContext,
        LaterFeature::ReadOnly,
        LaterFeature::MergingRestore,
        LaterFeature::RejectedEntries,
        LaterFeature::LongNames,
        LaterFeature::ImportedMessages,
        LaterFeature::FleetOperations,
        LaterFeature::DtlsSessions,
    ];

    /// Returns the name under which the feature is stored, sent and shown.
    pub fn name(self) -> &'static str {
        match self {
            LaterFeature::ForwardedTimes => "forwarded-times",
            LaterFeature::MqttBroker => "mqtt-broker",
            LaterFeature::DeletedReadings => "deleted-readings",
            LaterFeature::CompactStorage => "compact-storage",
            LaterFeature::NameIndex => "name-index",
            LaterFeature::DeviceRegistry => "device-registry",
            LaterFeature::Restore => "restore",
            LaterFeature::OneM2mTypes => "onem2m-types",
            LaterFeature::RemoteEntities => "remote-entities",
            LaterFeature::SubscriberAccess => "subscriber-access",
            LaterFeature::ClockRepair => "clock-repair",
            LaterFeature::SteppedDeletion => "stepped-deletion",
            LaterFeature::UnusedTopics => "unused-topics",
            LaterFeature::CompactRecords => "compact-records",
            LaterFeature::MqttQueues => "mqtt-queues",
            LaterFeature::PasswordHashes => "password-hashes",
            LaterFeature::BoundReferences => "bound-references",
            LaterFeature::AccessContext => "access-context",
            LaterFeature::ReadOnly => "read-only",
            LaterFeature::MergingRestore => "merging-restore",
            LaterFeature::RejectedEntries => "rejected-entries",
            LaterFeature::LongNames => "long-names",
            LaterFeature::ImportedMessages => "imported-messages",
            LaterFeature::FleetOperations => "fleet-operations",
            LaterFeature::DtlsSessions => "dtls-sessions",
        }
    }

    /// Returns the first release that supports the feature.
    pub fn release(self) -> &'static str {
        match self {
            LaterFeature::ForwardedTimes
            | LaterFeature::MqttBroker
            | LaterFeature::DeletedReadings
            | LaterFeature::CompactStorage
            | LaterFeature::NameIndex
            | LaterFeature::DeviceRegistry
            | LaterFeature::Restore
            | LaterFeature::OneM2mTypes => "0.4.0",
            LaterFeature::RemoteEntities
            | LaterFeature::SubscriberAccess
            | LaterFeature::ClockRepair
            | LaterFeature::SteppedDeletion
            | LaterFeature::UnusedTopics
            | LaterFeature::CompactRecords
            | LaterFeature::MqttQueues
            | LaterFeature::PasswordHashes
            | LaterFeature::BoundReferences
            | LaterFeature::AccessContext
            | LaterFeature::ReadOnly
            | LaterFeature::MergingRestore
            | LaterFeature::RejectedEntries
            | LaterFeature::LongNames
            | LaterFeature::ImportedMessages
            | LaterFeature::FleetOperations
            | LaterFeature::DtlsSessions => "0.5.0",
        }
    }

    /// True if the feature is in the list.
    pub fn is_in(self, features: &[v1::Feature]) -> bool {
        has(features, self.name())
    }
}

impl From<LaterFeature> for v1::Feature {
    fn from(feature: LaterFeature) -> v1::Feature {
        v1::Feature { name: feature.name().to_owned(), release: feature.release().to_owned() }
    }
}

/// Returns all features of this release.
fn known() -> impl Iterator<Item = v1::Feature> {
    let later = LaterFeature::ALL.iter().copied().map(v1::Feature::from);
    Feature::ALL.into_iter().map(v1::Feature::from).chain(later)
}

/// True if a feature of this name is in the list.
pub fn has(features: &[v1::Feature], name: &str) -> bool {
    features.iter().any(|feature| feature.name == name)
}

impl From<Feature> for v1::Feature {
    fn from(feature: Feature) -> v1::Feature {
        v1::Feature { name: feature.name().to_owned(), release: feature.release().to_owned() }
    }
}

/// Release of a node, with its features.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// Version, as `--version` prints it.
    pub version: String,
    /// Features that the release supports.
    pub features: Vec<v1::Feature>,
}

/// The error for a release that lacks an enabled feature.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster uses {feature}, which release {version} does not know: start release {needed} or a newer one"
)]
pub struct OutdatedRelease {
    /// Name of the feature.
    pub feature: String,
    /// The release that lacks the feature.
    pub version: String,
    /// The first release that supports the feature.
    pub needed: String,
}

impl Release {
    /// Returns the release of this process.
    pub fn this() -> Release {
        if let Some(next) = next::release() {
            return next;
        }
        Release { version: env!("CARGO_PKG_VERSION").to_owned(), features: known().collect() }
    }

    /// True if the release supports the feature with this name.
    pub fn knows(&self, name: &str) -> bool {
        has(&self.features, name)
    }

    /// Checks that the release supports all enabled features.
    ///
    /// # Errors
    /// [`OutdatedRelease`] names the first missing feature.
    pub fn check(&self, used: &[v1::Feature]) -> Result<(), OutdatedRelease> {
        match used.iter().find(|feature| !self.knows(&feature.name)) {
            None => Ok(()),
            Some(feature) => Err(OutdatedRelease {
                feature: feature.name.clone(),
                version: self.version.clone(),
                needed: feature.release.clone(),
            }),
        }
    }
}

impl From<&v1::NodeInfo> for Release {
    fn from(info: &v1::NodeInfo) -> Release {
        Release { version: info.version.clone(), features: info.features.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_feature_is_rejected_with_the_release_that_it_needs() {
        let today = Release::this();
        assert_eq!(today.check(&today.features), Ok(()));
        let newer = v1::Feature { name: "tides".to_owned(), release: "9.1.0".to_owned() };
        let refused = today.check(&[Feature::Placement.into(), newer]).expect_err("the feature is unknown");
        let version = env!("CARGO_PKG_VERSION");
        assert_eq!(
            refused.to_string(),
            format!(
                "the cluster uses tides, which release {version} does not know: start release 9.1.0 or a newer one"
            )
        );
    }

    #[test]
    fn feature_names_are_unique() {
        let mut names: Vec<String> =
            Release::this().features.into_iter().map(|feature| feature.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), Feature::ALL.len() + LaterFeature::ALL.len());
    }
}
