//! Switches openraft's timers. Its election timer is independent of its heartbeat timer, but a replica that sleeps must
//! run neither: `reads.rs` relies on it not to campaign.

use parking_lot::Mutex;

use crate::group::Raft;

pub(crate) struct Timers {
    raft: Raft,
    /// The lock also orders the changes of both timers.
    may_elect: Mutex<bool>,
}

impl Timers {
    pub(crate) fn new(raft: Raft) -> Timers {
        Timers { raft, may_elect: Mutex::new(false) }
    }

    pub(crate) fn set_running(&self, is_running: bool) {
        let may_elect = self.may_elect.lock();
        self.raft.runtime_config().elect(is_running && *may_elect);
        self.raft.runtime_config().tick(is_running);
    }

    /// Sets whether the replica campaigns after a timeout while the timers run.
    pub(crate) fn allow_elections(&self, is_allowed: bool) {
        let mut may_elect = self.may_elect.lock();
        *may_elect = is_allowed;
        let config = self.raft.runtime_config();
        config.elect(is_allowed && config.is_tick_enabled());
    }
}
