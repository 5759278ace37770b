//! Limits a process to a fraction of a core with a cgroup v1 CPU quota. Requires root.

use std::fs;
use std::path::PathBuf;

const ROOT: &str = "/sys/fs/cgroup/cpu";
const PERIOD_US: u64 = 20_000;

/// A throttled process. Dropping this value removes the limit.
pub(crate) struct Throttle {
    pid: u32,
    group: PathBuf,
}

impl Throttle {
    /// Limits `pid`, with all its threads, to `cores` of a core.
    ///
    /// # Errors
    /// The system has no cgroup v1 CPU controller, or does not permit creating a cgroup.
    pub(crate) fn new(pid: u32, cores: f64) -> Result<Throttle, String> {
        let group = PathBuf::from(format!("{ROOT}/banyan-load-{}-{pid}", std::process::id()));
        let failed = |error: std::io::Error| format!("{}: {error}", group.display());
        fs::create_dir(&group).map_err(failed)?;
        let throttle = Throttle { pid, group: group.clone() };
        let quota = (PERIOD_US as f64 * cores) as u64;
        for (file, value) in
            [("cpu.cfs_period_us", PERIOD_US), ("cpu.cfs_quota_us", quota), ("cgroup.procs", pid.into())]
        {
            fs::write(group.join(file), value.to_string()).map_err(failed)?;
        }
        Ok(throttle)
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        // This fails harmlessly if the process has exited, because it then belongs to no cgroup.
        let _ = fs::write(format!("{ROOT}/cgroup.procs"), self.pid.to_string());
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("failed to remove cgroup {}: {error}", self.group.display());
        }
    }
}
