//! Divides a node's memory budget among its caches and buffers (docs/decisions/0122).
//!
//! They get about a third. The rest is for the program, the shards, the requests in flight and sled's table of pages.

use std::{fs, path::Path};

/// The budget for which the defaults of [`banyan_storage::Config`] are made. It applies if no cgroup limits the process.
const USUAL_BYTES: u64 = 1 << 30;
/// With less, a part would fall below its own minimum.
pub(super) const BYTES_MIN: u64 = 64 << 20;

pub(super) fn default_budget() -> u64 {
    let machine = banyan_program::machine::memory_bytes();
    // A system without cgroups lacks the file.
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limit = cgroup_limit(Path::new("/sys/fs/cgroup"), &memberships).filter(|limit| *limit < machine);
    limit.unwrap_or(USUAL_BYTES.min(machine)).max(BYTES_MIN)
}

/// Returns the defaults of the storage settings. Buffers only shrink, because larger ones would prolong a recovery.
pub(super) fn storage_defaults(budget: u64) -> banyan_storage::Config {
    let usual = banyan_storage::Config::default();
    let scale = |bytes: usize| (bytes as u64 * budget.min(USUAL_BYTES) / USUAL_BYTES) as usize;
    banyan_storage::Config {
        overlay_bytes_max: scale(usual.overlay_bytes_max),
        log_queue_bytes_max: scale(usual.log_queue_bytes_max),
        log_cache_bytes_max: scale(usual.log_cache_bytes_max),
        state_cache_bytes: budget / 32 + budget.saturating_sub(USUAL_BYTES) / 8,
        ..usual
    }
}

/// Returns the size of the shards' read caches together.
pub(crate) fn read_cache_bytes(budget: u64) -> usize {
    usize::try_from(budget / 32).unwrap_or(usize::MAX)
}

/// Returns the size of the unsent messages of all watches.
pub(crate) fn watch_bytes(budget: u64) -> usize {
    usize::try_from(budget / 16).unwrap_or(usize::MAX)
}

/// Returns the size of the index of all Raft logs, unless the operator has chosen longer logs.
pub(crate) fn log_index_bytes(budget: u64, raft: &banyan_raft::Config) -> Option<u64> {
    (raft.log_keep_entries <= banyan_raft::Config::default().log_keep_entries).then_some(budget / 16)
}

/// Returns the lowest limit of the process's cgroup and its ancestors, in version 1 or 2. In a container, the root is the
/// container's own cgroup.
fn cgroup_limit(root: &Path, memberships: &str) -> Option<u64> {
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|name| name == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        let read = |group| {
            fs::read_to_string(root.join(controllers).join(group).join(file)).ok()?.trim().parse().ok()
        };
        Path::new(group).ancestors().filter_map(read).min()
    };
    memberships.lines().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_ancestors_applies() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pod/memory.max", "500\n"),
            ("pod/node/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "700\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let memberships = ["0::/pod/node\n", "4:memory:/docker/a\n3:cpu:/pod\n0::/\n", "0::/other\n", ""];
        assert_eq!(
            memberships.map(|lines| cgroup_limit(root.path(), lines)),
            [Some(500), Some(700), None, None]
        );
    }

    #[test]
    fn the_parts_follow_the_budget() {
        assert_eq!(storage_defaults(USUAL_BYTES), banyan_storage::Config::default());
        for budget in [BYTES_MIN, 512 << 20, 64 << 30] {
            let parts = storage_defaults(budget);
            assert_eq!(parts.validate(), Ok(()));
            let others = parts.overlay_bytes_max
                + parts.log_queue_bytes_max
                + parts.log_cache_bytes_max
                + read_cache_bytes(budget);
            assert!((budget / 6..budget / 3).contains(&(parts.state_cache_bytes + others as u64)));
        }
    }
}
