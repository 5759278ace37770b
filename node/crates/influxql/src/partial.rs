//! Runs a statement on the containers of a node, so that only their aggregates travel to the edge.

use crate::{Budget, Database, Error, Execution, Scan, parse, select::partial::PartialResult};
use banyan_codec::readings::FleetRows;
use banyan_model::Timestamp;
use prost::Message;
use std::mem;

/// What a node needs to run a statement with aggregates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StatementSource {
    /// The statement.
    pub text: String,
    /// The name of its database.
    pub database: String,
    /// The value of `now()`.
    pub now: Timestamp,
}

/// The aggregates of the complete containers, apart from those of the current one, which can therefore be abandoned.
pub struct PartialExecution {
    scan: Scan,
    current: (Execution, Budget),
    complete: (Execution, Budget),
}

impl PartialExecution {
    /// Returns `None` if this release cannot run the statement, or if it has no aggregates.
    pub fn new(source: &StatementSource) -> Option<PartialExecution> {
        let start = || {
            let statement = parse(&source.text, source.now).ok()?.pop()?;
            Some((Execution::new(statement, Database::parse(&source.database).ok()).ok()?, unshared_budget()))
        };
        let (current, complete) = (start()?, start()?);
        let scan = current.0.scans().pop().filter(|scan| scan.statement.is_some())?;
        Some(PartialExecution { scan, current, complete })
    }

    /// Returns a scan of the statement. All of them select the same rows from their containers.
    pub fn scan(&self) -> &Scan {
        &self.scan
    }

    /// Adds rows of the current container.
    ///
    /// # Errors
    /// As for [`Execution::add`].
    pub fn add(&mut self, rows: &FleetRows) -> Result<(), Error> {
        let (execution, budget) = &mut self.current;
        execution.add(rows, budget)
    }

    /// Returns the memory of the current container and of the complete ones, in bytes.
    pub fn bytes(&self) -> [usize; 2] {
        [self.current.1.bytes(), self.complete.1.bytes()]
    }

    /// Discards the current container.
    pub fn abandon_container(&mut self) {
        take(&mut self.current);
    }

    /// Ends the current container. Returns false, and discards it, if it causes an error or needs more than `bytes_max`.
    /// That and the complete containers together must stay within the limit of a [`Budget`].
    pub fn end_container(&mut self, bytes_max: usize) -> bool {
        let (execution, budget) = &mut self.current;
        let is_valid =
            execution.selection().is_some_and(|selection| selection.complete_points(budget).is_ok())
                && budget.bytes() <= bytes_max;
        let own = take(&mut self.current);
        let (execution, budget) = &mut self.complete;
        // Within the limit, an error precedes any change of the groups.
        is_valid && execution.selection().is_some_and(|selection| selection.add_partial(own, budget).is_ok())
    }

    /// Returns the content of a `FleetRows::Aggregated` with the complete containers.
    pub fn finish(mut self) -> Vec<u8> {
        let mut result = take(&mut self.complete);
        result.has_rows = self.current.0.has_rows();
        result.encode_to_vec()
    }
}

/// The caller limits the memory by [`PartialExecution::bytes`].
fn unshared_budget() -> Budget {
    Budget::new(|_| true)
}

fn take((execution, budget): &mut (Execution, Budget)) -> PartialResult {
    let budget = mem::replace(budget, unshared_budget());
    execution.selection().map(|selection| selection.take_partial(&budget)).unwrap_or_default()
}
