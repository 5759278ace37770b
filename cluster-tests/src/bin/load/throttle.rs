//! Limits a process to a part of a core, with a control group (version 1) and a CPU quota. Needs root.

use std::fs;
use std::path::PathBuf;

const ROOT: &str = "/sys/fs/cgroup/cpu";
const PERIOD_US: u64 = 20_000;

/// A throttled process; the limit ends when this value is dropped.
pub(crate) struct Throttle {
    pid: u32,
    group: PathBuf,
}

impl Throttle {
    /// Limits `pid`, with all its threads, to `cores` of a core.
    ///
    /// # Errors
    /// The system has no such control groups, or does not allow to create one.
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
        // A process that has ended belongs to no group any more.
        let _ = fs::write(format!("{ROOT}/cgroup.procs"), self.pid.to_string());
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("{} is left behind: {error}", self.group.display());
        }
    }
}
