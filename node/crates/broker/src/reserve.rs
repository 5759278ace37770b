//! Keeps one member of a space from using up the resource quota of all members (docs/decisions/0115).
//!
//! The last fifth of the quota is a reserve. A member may take only as many containers from it as it leaves free.

use crate::records;
use banyan_model::{Path, Refusal, TreeView, internal::Reason, key::Key};
use banyan_proto::v1;
use std::collections::{HashMap, HashSet};

/// The leader's decisions about the new containers of one batch.
#[derive(Debug)]
pub struct Reserve<'a> {
    subtree: &'a Path,
    /// 0 means no quota.
    quota: u64,
    /// The resources that the batch creates so far, and how many of them each member takes from the reserve.
    planned: HashSet<Path>,
    taken: HashMap<u64, u64>,
}

impl<'a> Reserve<'a> {
    /// Starts a batch for a subtree that may have `quota` resources.
    pub fn new(subtree: &'a Path, quota: u64) -> Reserve<'a> {
        Reserve { subtree, quota, planned: HashSet::new(), taken: HashMap::new() }
    }

    /// Decides whether a member may create resources, and returns what to record for each, without its path. `member` is 0
    /// for the subtree's owner, who may use the whole quota.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn admit<V: TreeView>(
        &mut self,
        view: &V,
        member: u64,
        resources: &[Path],
    ) -> Result<Result<v1::MqttNewContainer, Refusal>, V::Error> {
        let wanted = resources.iter().filter(|resource| !self.planned.contains(*resource)).count() as u64;
        let total = records::resources(view, self.subtree)? + self.planned.len() as u64 + wanted;
        let reserve_start = self.quota - self.quota / 5;
        let mut record = v1::MqttNewContainer::default();
        if member != 0 && self.quota != 0 && wanted != 0 && total > reserve_start {
            let key = Key::broker(self.subtree, &records::reserve_suffix(member));
            let stored: v1::MqttReserveRecord = records::get(view, &key)?.unwrap_or_default();
            let taken = self.taken.entry(member).or_insert(stored.containers);
            if *taken + wanted > self.quota.saturating_sub(total) {
                return Ok(Err(Reason::QuotaReached.with(format_args!(
                    "this member has used its share of the space's {} resources; delete topics or raise policy.resources_per_subtree_max",
                    self.quota
                ))));
            }
            *taken += wanted;
            record = v1::MqttNewContainer { path: None, member, reserve_start };
        }
        self.planned.extend(resources.iter().cloned());
        Ok(Ok(record))
    }
}
