//! Checks the open-file limit against the settings.

pub use banyan_program::open_files::raise;

use tracing::warn;

/// Number of file descriptors needed besides a listener's connections: streams to nodes, certificates, the admin port.
const OTHERS: u64 = 512;

/// Warns if the limit does not allow this many connections.
pub(crate) fn check(connections_max: usize) {
    let needed = u64::try_from(connections_max).unwrap_or(u64::MAX).saturating_add(OTHERS);
    if let Some(limit) = banyan_program::open_files::limit().filter(|limit| *limit < needed) {
        warn!(
            connections_max,
            limit,
            "limits.connections_max exceeds what the open-file limit allows; raise LimitNOFILE or ulimit -Hn"
        );
    }
}
