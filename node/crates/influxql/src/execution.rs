//! Runs one statement on the rows of fleet queries.

use crate::{
    Budget, Database, Error, Response, Statement, StatementSource,
    select::{Selection, partial::PartialResult},
    show::Listing,
    syntax::Kind,
};
use banyan_codec::readings::{FleetRows, Interval};
use banyan_model::Timestamp;

/// A fleet query that a statement needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// The containers.
    pub pattern: String,
    /// The names of the readings; empty for all.
    pub names: Vec<String>,
    /// The inclusive start of the period.
    pub since: Option<Timestamp>,
    /// The exclusive end of the period.
    pub until: Option<Timestamp>,
    /// The rows.
    pub kind: ScanKind,
    /// If set, the nodes may aggregate the rows with a [`PartialExecution`](crate::PartialExecution).
    pub statement: Option<StatementSource>,
}

/// The rows of a [`Scan`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ScanKind {
    /// All readings.
    Readings,
    /// The newest reading of each container and name.
    Newest,
    /// Summaries with the column `consumption`.
    Consumption(Interval),
}

/// A statement and what it has collected.
pub struct Execution {
    database: Database,
    state: State,
    has_rows: bool,
    source: StatementSource,
}

enum State {
    Select(Box<Selection>),
    Show(Box<Listing>),
}

impl Execution {
    /// Plans a statement other than `CREATE DATABASE`.
    ///
    /// # Errors
    /// The statement needs a database, or has a function or a combination that is not supported.
    pub fn new(statement: Statement, database: Option<Database>) -> Result<Execution, Error> {
        let state = match statement.kind {
            Kind::Select(select) => State::Select(Selection::new(*select)?.into()),
            Kind::Show(show) => State::Show(Listing::new(*show)?.into()),
            Kind::CreateDatabase => return Err(Error::invalid("CREATE DATABASE has no result")),
        };
        let database = match &state {
            State::Show(listing) if listing.lists_databases() => Database::everything(),
            _ => database.ok_or_else(|| Error::invalid("database name required"))?,
        };
        let source =
            StatementSource { text: statement.text, database: database.name.clone(), now: statement.now };
        Ok(Execution { database, state, has_rows: false, source })
    }

    /// Returns the database that the statement reads.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Returns the fleet queries whose rows [`Execution::add`] needs.
    pub fn scans(&self) -> Vec<Scan> {
        match &self.state {
            State::Select(selection) => {
                let statement = selection.has_aggregates().then_some(&self.source);
                let scans = selection.scans(&self.database).into_iter();
                scans.map(|scan| Scan { statement: statement.cloned(), ..scan }).collect()
            }
            State::Show(listing) => listing.scans(&self.database),
        }
    }

    /// Returns true once the database has had rows, which shows that it exists.
    pub fn has_rows(&self) -> bool {
        self.has_rows
    }

    /// Adds the next rows of a scan.
    ///
    /// # Errors
    /// A limit is exceeded.
    pub fn add(&mut self, rows: &FleetRows, budget: &mut Budget) -> Result<(), Error> {
        if let (State::Select(selection), FleetRows::Aggregated(bytes)) = (&mut self.state, rows) {
            let result = PartialResult::from_bytes(bytes)?;
            self.has_rows |= result.has_rows;
            return selection.add_partial(result, budget);
        }
        budget.count_readings(rows.count())?;
        let database = &self.database;
        let (FleetRows::Readings { container, .. } | FleetRows::Totals { container, .. }) = rows else {
            return Ok(());
        };
        if !database.contains(container) {
            return Ok(());
        }
        self.has_rows = true;
        match (&mut self.state, rows) {
            (State::Select(selection), FleetRows::Readings { readings, .. }) => {
                selection.add_readings(database, container, readings, budget)
            }
            (State::Select(selection), FleetRows::Totals { totals, .. }) => {
                selection.add_consumption(database, container, totals, budget)
            }
            (State::Show(listing), FleetRows::Readings { readings, .. }) => {
                listing.add(database, container, readings, budget)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn selection(&mut self) -> Option<&mut Selection> {
        if let State::Select(selection) = &mut self.state { Some(selection) } else { None }
    }

    /// Adds the result to a response. Afterwards, only the response is charged to the budget.
    ///
    /// # Errors
    /// A limit is exceeded, or a function got no value of its type. The response is then unchanged.
    pub fn finish(self, response: &mut Response, budget: &mut Budget) -> Result<(), Error> {
        response.add_result(|response| match self.state {
            State::Select(selection) => selection.finish(response, budget),
            State::Show(listing) => listing.finish(response, budget),
        })?;
        budget.release(budget.bytes().saturating_sub(response.len()));
        Ok(())
    }
}
