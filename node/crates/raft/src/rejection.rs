//! Log entries that stop every replica, and that an operator has therefore rejected (docs/decisions/0136).
//!
//! A rejected entry stays in the log. The state machine and the continuous backup treat it as a blank entry.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use banyan_proto::v1::LoggedCommand;
use banyan_storage::GroupId;
use openraft::EntryPayload;
use parking_lot::Mutex;

use crate::shared::ReplicaContext;
use crate::types::{Command, Entry};
use crate::{Group, Groups};

/// The rejected commands of each group, for the next start of its replica.
pub(crate) type Rejections = Mutex<BTreeMap<GroupId, Vec<LoggedCommand>>>;

/// Sets the commands that the next replica of a group skips.
pub fn reject_commands(groups: &Groups, group: GroupId, all: &[LoggedCommand]) {
    let own: Vec<LoggedCommand> = all.iter().filter(|command| command.group == group.0).copied().collect();
    let mut rejections = groups.rejections.lock();
    if own.is_empty() {
        rejections.remove(&group);
    } else {
        rejections.insert(group, own);
    }
}

/// Returns true if a replica skips a command. Otherwise it must be started again to do so.
pub fn skips(group: &Group, command: &LoggedCommand) -> bool {
    group.inner.shared.rejected.contains(command)
}

/// Returns the command at which a replica has stopped, if it has applied all entries before it.
pub fn failed_command(group: &Group) -> Option<LoggedCommand> {
    group.inner.shared.failed.get().copied()
}

/// Runs a part of [`Replica::apply`](crate::Replica::apply), and turns a panic into an error.
///
/// # Errors
/// The message of the panic.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| format!("panicked: {}", panic_text(&*panic)))
}

pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message")
}

impl ReplicaContext {
    pub(crate) fn identify(&self, index: u64, command: &[u8]) -> LoggedCommand {
        LoggedCommand { group: self.group.0, index, checksum: crc32fast::hash(command) }
    }

    pub(crate) fn is_rejected(&self, entry: &Entry) -> bool {
        let EntryPayload::Normal(Command::Given(command)) = &entry.payload else { return false };
        let index = entry.log_id.index;
        self.rejected
            .iter()
            .any(|rejected| rejected.index == index && *rejected == self.identify(index, command))
    }
}
