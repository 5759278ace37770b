//! Core dumps, which would contain every key in the process's memory.

use tracing::warn;

/// Disables core dumps for this process; call it once, before any secret is read. From then on only root can read the
/// process's memory, and files below `/proc/<pid>` belong to root.
pub fn off() {
    use rustix::process::{Resource, Rlimit, setrlimit};
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(failure) = setrlimit(Resource::Core, none) {
        warn!(%failure, "failed to limit the size of core dumps");
    }
    // The size limit does not apply if the system pipes core dumps to a handler, so also mark the process as not
    // dumpable.
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{DumpableBehavior, set_dumpable_behavior};
        if let Err(failure) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
            warn!(%failure, "failed to disable core dumps");
        }
    }
}
