//! Workloads that are measured in alternating turns, because the machine's speed changes within a minute.

use std::time::Duration;

use crate::observe::{ObservedProcesses, ResourceUsage};
use crate::pace::{Measurement, Worker};
use crate::report::{Row, measure};

/// Maximum length of a turn. A shorter turn would end before the cluster has flushed the state of its creates.
pub(super) const TURN: Duration = Duration::from_secs(2);

/// One row's workload, and the accumulated measurements of its turns.
pub(super) struct Turns<'a, W> {
    what: &'static str,
    workers: Vec<W>,
    processes: &'a ObservedProcesses,
    measurement: Measurement,
    usage: ResourceUsage,
    /// The requests per second in each turn.
    rates: Vec<f64>,
}

impl<'a, W: Worker> Turns<'a, W> {
    pub(super) fn new(what: &'static str, workers: Vec<W>, processes: &'a ObservedProcesses) -> Turns<'a, W> {
        Turns {
            what,
            workers,
            processes,
            measurement: Measurement::default(),
            usage: ResourceUsage::default(),
            rates: Vec::new(),
        }
    }

    /// Measures another turn.
    pub(super) async fn run_turn(&mut self, duration: Duration) -> Result<(), String> {
        let (measurement, usage) = measure(&mut self.workers, self.processes, duration).await?;
        self.measurement.add(&measurement);
        self.usage.add(&usage);
        self.rates.push(Row::new(self.what, self.workers.len(), &measurement, usage).per_second);
        Ok(())
    }

    /// Returns the standard error of the throughput relative to a workload with which this one has alternated.
    pub(super) fn ratio_error(&self, baseline: &Turns<'_, W>) -> Option<f64> {
        let ratios: Vec<f64> =
            self.rates.iter().zip(&baseline.rates).map(|(own, other)| own / other).collect();
        standard_error(&ratios)
    }

    pub(super) fn row(&self) -> Row {
        Row::new(self.what, self.workers.len(), &self.measurement, self.usage)
    }
}

/// Returns the standard error of the mean, which needs two samples.
fn standard_error(samples: &[f64]) -> Option<f64> {
    let count = samples.len() as f64;
    let mean = samples.iter().sum::<f64>() / count;
    let squares: f64 = samples.iter().map(|sample| (sample - mean).powi(2)).sum();
    (samples.len() > 1).then(|| (squares / (count - 1.0) / count).sqrt())
}
