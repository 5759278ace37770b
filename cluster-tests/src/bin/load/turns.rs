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
}

impl<'a, W: Worker> Turns<'a, W> {
    pub(super) fn new(what: &'static str, workers: Vec<W>, processes: &'a ObservedProcesses) -> Turns<'a, W> {
        Turns {
            what,
            workers,
            processes,
            measurement: Measurement::default(),
            usage: ResourceUsage::default(),
        }
    }

    /// Measures another turn.
    pub(super) async fn run_turn(&mut self, duration: Duration) -> Result<(), String> {
        let (measurement, usage) = measure(&mut self.workers, self.processes, duration).await?;
        self.measurement.add(&measurement);
        self.usage.add(&usage);
        Ok(())
    }

    pub(super) fn row(&self) -> Row {
        Row::new(self.what, self.workers.len(), &self.measurement, self.usage)
    }
}
