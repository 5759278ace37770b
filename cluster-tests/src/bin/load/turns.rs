//! Works that take turns, because the machine's speed changes within a minute.

use std::time::Duration;

use crate::observe::{ObservedProcesses, ResourceUsage};
use crate::pace::{Measurement, Worker};
use crate::report::{Row, measure};

/// Longest turn. A shorter one would end before the cluster has written the state of its creates.
pub(super) const TURN: Duration = Duration::from_secs(2);

/// One row, and the sum of its turns so far.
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
