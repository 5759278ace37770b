//! Metrics that every binary exports: its version and its process's resource usage.

use crate::Page;
use nix::sys::resource::{UsageWho, getrusage};
use std::{
    fmt, fs,
    time::{SystemTime, UNIX_EPOCH},
};

/// The unit in which the kernel counts disk reads and writes.
const SECTOR_BYTES: i64 = 512;

/// The name and start time of the running binary.
#[derive(Debug, Clone, Copy)]
pub struct Program {
    name: &'static str,
    started: SystemTime,
}

/// The resources used by a process, as far as the kernel reports them.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct ProcessUsage {
    /// Resident memory.
    pub resident_bytes: Option<u64>,
    /// CPU time of all threads since startup.
    pub cpu_seconds: Option<f64>,
    /// Bytes read from disk and written to disk.
    pub disk_bytes: Option<(u64, u64)>,
}

impl Program {
    /// Records that the process starts now; `name` is the name of its binary.
    pub fn new(name: &'static str) -> Program {
        Program { name, started: SystemTime::now() }
    }

    /// Writes the build and process metrics.
    ///
    /// # Errors
    /// Writing to the page failed.
    pub fn tell(&self, page: &mut Page<'_>) -> fmt::Result {
        let labels = [("program", self.name), ("version", env!("CARGO_PKG_VERSION"))];
        page.info("build", "Name and version of the binary; always 1.", &labels)?;
        let started = self.started.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        page.gauge(
            "process_start_time_seconds",
            "Start time of the process in seconds since the Unix epoch.",
            started,
        )?;
        let ProcessUsage { resident_bytes, cpu_seconds, disk_bytes } = ProcessUsage::now();
        if let Some(bytes) = resident_bytes {
            page.gauge("process_resident_bytes", "Resident memory of the process.", bytes)?;
        }
        if let Some(seconds) = cpu_seconds {
            page.counter("process_cpu_seconds", "CPU time of the process.", seconds)?;
        }
        if let Some((read, written)) = disk_bytes {
            page.counter("process_read_bytes", "Bytes that the process read from disk.", read)?;
            page.counter("process_written_bytes", "Bytes that the process wrote to disk.", written)?;
        }
        Ok(())
    }
}

impl ProcessUsage {
    /// Returns the current resource usage of this process.
    pub fn now() -> ProcessUsage {
        let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
        let seconds = |time: nix::sys::time::TimeVal| time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6;
        let bytes = |sectors: i64| u64::try_from(sectors * SECTOR_BYTES).unwrap_or_default();
        let status = fs::read_to_string("/proc/self/status").ok();
        ProcessUsage {
            resident_bytes: status.as_deref().and_then(resident_bytes),
            cpu_seconds: usage.map(|usage| seconds(usage.user_time()) + seconds(usage.system_time())),
            disk_bytes: usage.map(|usage| (bytes(usage.block_reads()), bytes(usage.block_writes()))),
        }
    }
}

fn resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_reports_its_resource_usage() {
        assert_eq!(resident_bytes("VmPeak:\t 9 kB\nVmRSS:\t  12 kB\n"), Some(12 * 1024));
        let now = ProcessUsage::now();
        assert!(now.resident_bytes.is_some_and(|bytes| bytes > 100_000), "{now:?}");
        assert!(now.cpu_seconds.is_some() && now.disk_bytes.is_some(), "{now:?}");
    }
}
