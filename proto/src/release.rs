//! The release, and the features that older releases lack.
//!
//! Every addition to log entries, records or the directory has a name here: a [`Feature`] up to release 0.3.0, a
//! [`LaterFeature`] after it. Members report the features that they know.
//! The cluster uses a feature when all members know it, and from then on accepts only members that do.
//! Until then nothing is written that an older release would drop or stop at, so a cluster can run two releases for any
//! time, and go back.
//!
//! Invariants: a name is never reused; a feature that is in use stays in use.

pub use crate::renamed::release::*;

use crate::v1;

pub mod next;

/// An addition that is written only when every member knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Feature {
    /// Moving replicas, and draining, leaving, removed and given-up members: `place`, `drain`, `leave`, `remove` and
    /// `give_up` in the directory's log.
    Placement,
    /// A keys' group in a cluster that was founded without one: `found_keys` in the directory's log.
    KeysGroup,
    /// Splitting shards: `plan_split` and `part` in the directory's log, `part` in a shard's.
    Split,
    /// A creationTime for each contentInstance that is later than all before it: `lastModifiedTime` of the instances in
    /// `create_instance` and `store_notify`.
    InstanceTimes,
    /// Readings with times of their own: `readings` in `create_instance`, `span` and `behind` of an instance, and the index
    /// of late ones.
    Readings,
    /// Placing and splitting many shards at once: `place_many` and `plan_splits` in the directory's log.
    BulkPlacement,
    /// Shards that are told when a right of their subscriptions changes: `add_dependent` in the log, `right_changed` in the
    /// outbox.
    Dependents,
    /// A record for each member and shard of the directory, instead of one for all.
    DirectoryRecords,
    /// An index of the SCLs by their `link`: `enter_link` in the log.
    LinkIndex,
    /// Every registered SCL is in this index. The cluster uses it as soon as all shards have entered theirs.
    LinkIndexComplete,
    /// Merging shards: `plan_merge`, `merge` and `end_merge` in the directory's log, `part.merge` in a shard's.
    Merge,
    /// oneM2M: its requests, the extras of resources, `patch` and the claims on names in the log, and events in the outbox.
    OneM2m,
    /// Questions to all shards go to their nodes and wake nobody: `node_question` between nodes, `sleeping` on their links.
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

    /// Returns the first release that knows the feature.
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
    /// Forwarded instances keep the times of their readings and record their arrival: the marks of
    /// [`banyan_model::forwarded`] in `store_notify`.
    ForwardedTimes,
}

impl LaterFeature {
    /// All features after release 0.3.0.
    pub const ALL: &[LaterFeature] = &[LaterFeature::ForwardedTimes];

    /// Returns the name under which the feature is stored, sent and shown.
    pub fn name(self) -> &'static str {
        match self {
            LaterFeature::ForwardedTimes => "forwarded-times",
        }
    }

    /// Returns the first release that knows the feature.
    pub fn release(self) -> &'static str {
        match self {
            LaterFeature::ForwardedTimes => "0.4.0",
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
    /// Features that the release knows.
    pub features: Vec<v1::Feature>,
}

/// A release that lacks a feature in use.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster uses {feature}, which release {version} does not know: start release {needed} or a newer one"
)]
pub struct OutdatedRelease {
    /// Name of the feature.
    pub feature: String,
    /// The release that lacks it.
    pub version: String,
    /// The first release that has it.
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

    /// True if the release knows a feature of this name.
    pub fn knows(&self, name: &str) -> bool {
        has(&self.features, name)
    }

    /// Refuses if the release lacks a feature that is in use.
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
    fn a_release_refuses_what_it_does_not_know_and_names_the_one_that_does() {
        let today = Release::this();
        assert_eq!(today.check(&today.features), Ok(()));
        let newer = v1::Feature { name: "tides".to_owned(), release: "9.1.0".to_owned() };
        let refused = today.check(&[Feature::Placement.into(), newer]).expect_err("nobody knows it");
        let version = env!("CARGO_PKG_VERSION");
        assert_eq!(
            refused.to_string(),
            format!(
                "the cluster uses tides, which release {version} does not know: start release 9.1.0 or a newer one"
            )
        );
    }

    #[test]
    fn no_two_features_have_one_name() {
        let mut names: Vec<String> =
            Release::this().features.into_iter().map(|feature| feature.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), Feature::ALL.len() + LaterFeature::ALL.len());
    }
}
