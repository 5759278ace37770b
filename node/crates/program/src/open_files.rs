//! The limit on open files, which includes every connection.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{debug, warn};

/// Descriptors for which the table is allocated at startup, at 8 bytes of kernel memory each.
const RESERVED_MAX: u16 = u16::MAX;

/// Raises the soft limit to the hard limit. Systems default to a soft limit of 1,024 for the sake of software that
/// cannot handle more.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(failure) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        warn!(%failure, "failed to raise the limit on open files");
    }
    reserve_table();
}

/// Grows the kernel's table of descriptors. Linux otherwise doubles it during a burst of connections, and each time blocks the
/// accepting thread, with all its other clients, for up to tens of milliseconds.
fn reserve_table() {
    let count = limit().and_then(|limit| u16::try_from(limit).ok()).unwrap_or(RESERVED_MAX);
    if let Err(failure) = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), i32::from(count) - 1) {
        debug!(%failure, "failed to grow the table of file descriptors in advance");
    }
}

/// Returns the soft limit; `None` if there is none.
pub fn limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_becomes_the_hard_limit() {
        raise();
        assert_eq!(limit(), getrlimit(Resource::Nofile).maximum);
    }

    #[test]
    fn the_table_of_descriptors_need_not_grow_later() {
        raise();
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix("FDSize:")).unwrap();
        assert!(size.trim().parse::<u64>().unwrap() >= limit().unwrap().min(RESERVED_MAX.into()));
    }
}
