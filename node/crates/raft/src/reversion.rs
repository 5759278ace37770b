//! Reports a follower that lacks entries which it has acknowledged, as after the restore of a volume snapshot.
//!
//! openraft sends it the entries again, or a snapshot (docs/decisions/0119).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use banyan_model::placement::NodeId;
use banyan_storage::GroupId;
use openraft::raft::AppendError;

use crate::wire::AppendResult;
use crate::{Groups, Links};

/// Checks the responses of one follower within one term.
pub(crate) struct ReversionCheck {
    links: Arc<Links>,
    group: GroupId,
    follower: NodeId,
    acknowledged_index: Option<u64>,
}

impl ReversionCheck {
    pub(crate) fn new(links: Arc<Links>, group: GroupId, follower: NodeId) -> ReversionCheck {
        ReversionCheck { links, group, follower, acknowledged_index: None }
    }

    /// A heartbeat names the last acknowledged entry, so any conflict is a reversion.
    pub(crate) fn check_heartbeat(&self, response: &AppendResult) {
        if let Err(AppendError::Conflict { log_id, .. }) = response {
            self.report(log_id.index);
        }
    }

    pub(crate) fn check_append(&mut self, response: &AppendResult) {
        match response {
            Ok(last) => self.acknowledged_index = last.map(|last| last.index),
            Err(AppendError::Conflict { log_id, .. }) if Some(log_id.index) <= self.acknowledged_index => {
                self.acknowledged_index = None;
                self.report(log_id.index);
            }
            Err(_) => {}
        }
    }

    fn report(&self, index: u64) {
        self.links.log_reversions.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(
            group = self.group.0,
            peer = %self.follower,
            index,
            "a replica has lost entries that it had acknowledged, sending them again"
        );
    }
}

/// Returns the number of responses in which a follower of this node lacked an entry that it had acknowledged.
pub fn log_reversions(groups: &Groups) -> u64 {
    groups.links.log_reversions.load(Ordering::Relaxed)
}
