//! Items for the other crates of this workspace. The compatibility promise does not cover them.

use crate::machine::AppliedState;
use banyan_proto::release::LaterFeature;
use banyan_storage::{GroupId, ReadView};
use std::io;

pub use crate::rejection::{catch_panic, failed_command, reject_commands, skips};
pub use crate::reversion::log_reversions;

/// Returns true if a group's log has enabled a feature. A batch never continues past the entry that enables one, so
/// [`Replica::apply`](crate::Replica::apply) gets the same result for a command on every replica.
///
/// # Errors
/// The state cannot be read.
pub fn uses(group: GroupId, state: &ReadView<'_>, feature: LaterFeature) -> io::Result<bool> {
    Ok(feature.is_in(&AppliedState::read(group, state)?.features))
}
pub use crate::disk_space::{exchange_disk_levels, quorum_disk_level, record_shipped};
pub use crate::log_budget::{limit_log_index, log_index_bytes};
