//! Feature gates: which of the features that the members' releases support are enabled ([`banyan_proto::release`]).
//!
//! Members report the features that they support. Once all members have supported a feature for long enough, the
//! metadata leader enables it; an operator can request that earlier. The leader of each group then records the feature
//! in its own log (`super::reconcile`), ahead of the first entry that depends on it.
//!
//! Invariant: every member supports all enabled features. This is enforced when the metadata log is applied, not by the
//! proposer: `enable` has no effect while a member lacks the feature, and a node that lacks an enabled feature cannot
//! become a member.

use super::{Directory, View, founding::propose};
use banyan_proto::{
    release::{Feature, Release, has},
    v1::{self, directory_command::Kind},
};
use banyan_raft::{Group, ProposeError};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// Features that every member supports but that are not enabled yet, each with the time when that was first seen.
pub(super) type PendingFeatures = BTreeMap<String, Instant>;

impl View {
    /// Returns true if a feature is enabled, so that every current and future member supports it.
    pub fn knows(&self, feature: Feature) -> bool {
        feature.is_in(&self.state.features)
    }

    /// Returns the features that every member supports but that are not enabled yet.
    fn ready(&self) -> Vec<v1::Feature> {
        let mut ready = common(&self.state.members);
        ready.retain(|feature| {
            !has(&self.state.features, &feature.name) && feature.name != Feature::LinkIndexComplete.name()
        });
        ready
    }

    /// Returns the members that do not support the named feature.
    pub(super) fn lacking<'a>(&'a self, feature: &'a str) -> impl Iterator<Item = &'a v1::NodeInfo> {
        self.state.members.iter().filter(move |member| !Release::from(*member).knows(feature))
    }
}

/// Returns the features that all of these nodes support.
pub(super) fn common(members: &[v1::NodeInfo]) -> Vec<v1::Feature> {
    let Some((first, others)) = members.split_first() else { return Vec::new() };
    let is_known = |feature: &&v1::Feature| others.iter().all(|other| has(&other.features, &feature.name));
    first.features.iter().filter(is_known).cloned().collect()
}

impl Directory {
    /// Returns the release of this node.
    pub fn release(&self) -> &Release {
        self.inner.groups.release()
    }

    /// Enables the features that every member has supported for long enough. `has_all_links` is true if every SCL is in
    /// the index of SCLs by `link`.
    pub(super) async fn enable_features(
        &self,
        group: &Group,
        has_all_links: bool,
        pending: &mut PendingFeatures,
    ) -> Result<(), ProposeError> {
        let after = self.inner.config.placement.features_after;
        let Some(view) = self.views().borrow().clone() else { return Ok(()) };
        let mut due = due(view.ready(), pending, after, Instant::now());
        if has_all_links && view.knows(Feature::LinkIndex) && !view.knows(Feature::LinkIndexComplete) {
            due.push(Feature::LinkIndexComplete.into());
        }
        if due.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = due.iter().map(|feature| feature.name.as_str()).collect();
        tracing::info!(features = ?names, "enabling features that every member supports");
        propose(group, Kind::Enable(v1::Features { features: due })).await.map(drop)
    }
}

/// Returns the features that have been `ready` for `after`; none if `after` is zero.
fn due(
    ready: Vec<v1::Feature>,
    pending: &mut PendingFeatures,
    after: Duration,
    now: Instant,
) -> Vec<v1::Feature> {
    pending.retain(|name, _| has(&ready, name));
    let is_due = |feature: &v1::Feature| {
        let since = *pending.entry(feature.name.clone()).or_insert(now);
        !after.is_zero() && now.duration_since(since) >= after
    };
    ready.into_iter().filter(is_due).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feature(name: &str) -> v1::Feature {
        v1::Feature { name: name.to_owned(), release: "9.0.0".to_owned() }
    }

    #[test]
    fn a_feature_is_due_once_all_members_have_supported_it_continuously_for_long_enough() {
        let mut known = PendingFeatures::new();
        let begin = Instant::now();
        let mut look = |ready: &[&str], second| {
            let now = begin + Duration::from_secs(second);
            let ready = ready.iter().map(|name| feature(name)).collect();
            due(ready, &mut known, Duration::from_secs(10), now).len()
        };
        assert_eq!([look(&["a"], 0), look(&["a"], 9), look(&["a"], 10)], [0, 0, 1]);
        // A member was rolled back to the previous release.
        assert_eq!([look(&[], 11), look(&["a", "b"], 12), look(&["a", "b"], 21)], [0, 0, 0]);
        assert_eq!(look(&["a", "b"], 22), 2);
        assert!(
            due(vec![feature("a")], &mut known, Duration::ZERO, begin + Duration::from_secs(99)).is_empty()
        );
    }

    #[test]
    fn common_features_are_those_that_all_members_support() {
        let member = |names: &[&str]| v1::NodeInfo {
            features: names.iter().map(|name| feature(name)).collect(),
            ..Default::default()
        };
        let check = |members: &[v1::NodeInfo], expected: &[&str]| {
            let common: Vec<String> = common(members).into_iter().map(|feature| feature.name).collect();
            assert_eq!(common, expected);
        };
        check(&[], &[]);
        check(&[member(&["a", "b"])], &["a", "b"]);
        check(&[member(&["a", "b"]), member(&["c", "b"])], &["b"]);
        check(&[member(&["a"]), member(&[])], &[]);
    }
}
