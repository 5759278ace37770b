//! Resource usage during a run: CPU time and memory of processes, and syncs of the nodes' logs.

use std::time::Duration;

use cluster_tests::metrics::Metrics;
use cluster_tests::process::{cpu_time, resident_bytes};

/// Name of the metric that counts a node's log syncs: one for each awaited write to disk.
pub(crate) const SYNCS: &str = "banyan_log_syncs_total";

/// The observed processes and nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObservedProcesses {
    /// Process ids.
    pub(crate) pids: Vec<u32>,
    /// Admin addresses of the nodes.
    pub(crate) admins: Vec<String>,
}

/// Counters at one point in time.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageSample {
    cpu: Duration,
    /// Total resident memory of all processes.
    pub(crate) resident_bytes: u64,
    syncs: Option<f64>,
}

/// The difference between two samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResourceUsage {
    /// Total CPU time of the observed processes; `None` if there are none.
    pub(crate) cpu: Option<Duration>,
    /// Total resident memory of all processes at the second sample.
    pub(crate) resident_bytes: Option<u64>,
    /// Average number of syncs per node; `None` if no node reports them.
    pub(crate) syncs: Option<f64>,
}

impl ResourceUsage {
    /// Adds the usage of a later run.
    pub(crate) fn add(&mut self, later: &ResourceUsage) {
        self.cpu = later.cpu.map(|cpu| cpu + self.cpu.unwrap_or_default());
        self.resident_bytes = later.resident_bytes;
        self.syncs = later.syncs.map(|syncs| syncs + self.syncs.unwrap_or_default());
    }
}

/// Traffic into and out of a network namespace since its creation, without the loopback interface.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs)]
pub(crate) struct Traffic {
    pub(crate) received: u64,
    pub(crate) sent: u64,
}

/// Returns the traffic of the namespace in which a process runs.
///
/// # Errors
/// The process has exited.
pub(crate) fn traffic(pid: u32) -> Result<Traffic, String> {
    let file = format!("/proc/{pid}/net/dev");
    let text = std::fs::read_to_string(&file).map_err(|error| format!("{file}: {error}"))?;
    let mut all = Traffic::default();
    for (_, numbers) in
        text.lines().filter_map(|line| line.split_once(':')).filter(|(name, _)| name.trim() != "lo")
    {
        // Eight numbers for incoming traffic, then those for outgoing traffic.
        let numbers: Vec<u64> = numbers.split_whitespace().map_while(|number| number.parse().ok()).collect();
        all.received += numbers.first().unwrap_or(&0);
        all.sent += numbers.get(8).unwrap_or(&0);
    }
    Ok(all)
}

impl ObservedProcesses {
    /// Reads the counters.
    ///
    /// # Errors
    /// An observed process has exited.
    pub(crate) async fn sample(&self) -> std::io::Result<UsageSample> {
        let mut sample = UsageSample::default();
        for pid in &self.pids {
            sample.cpu += cpu_time(*pid)?;
            sample.resident_bytes += resident_bytes(*pid)?;
        }
        let mut total = 0.0;
        for admin in &self.admins {
            let metrics = Metrics::read(admin).await.map_err(std::io::Error::other)?;
            let Some(syncs) = metrics.sum(SYNCS) else { return Ok(sample) };
            total += syncs;
        }
        sample.syncs = (!self.admins.is_empty()).then_some(total);
        Ok(sample)
    }

    /// Returns the usage between two samples.
    pub(crate) fn usage(&self, before: &UsageSample, after: &UsageSample) -> ResourceUsage {
        let observed = !self.pids.is_empty();
        let nodes = self.admins.len() as f64;
        ResourceUsage {
            cpu: observed.then(|| after.cpu.saturating_sub(before.cpu)),
            resident_bytes: observed.then_some(after.resident_bytes),
            syncs: after.syncs.zip(before.syncs).map(|(after, before)| (after - before) / nodes),
        }
    }
}
