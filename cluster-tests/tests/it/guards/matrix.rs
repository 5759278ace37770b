//! Collects and prints the results of all cells.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use futures_util::future::join_all;

use crate::guards::client::Failure;
use crate::guards::columns::{AccessMethod, Column, columns};

/// The rows of the matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Guard {
    Expiry,
    Revocation,
    RevocationInSpace,
    RevocationWhileLinkIsDown,
    RevocationWhileNodeRestarts,
    FailedLookup,
    Rotation,
    FileEntryChanged,
    FileEntryDeleted,
    DeviceRemoved,
    DeviceDeleted,
    RegistryImport,
    RegistryBlock,
    RegistryUnblock,
    RegistryRotation,
    RegistryDeletion,
    RegistryRestore,
    ReadOnly,
    BlockOfListedCredential,
    BlockOfClusterCredential,
    RegistryOnlyForOperator,
    BootstrapKey,
    ReusedName,
    ReusedNameInSpace,
    PasswordHash,
    JwtExpiry,
    JwtBlock,
    RatePerIdentity,
    RatePerSource,
    RateOfFailedLogins,
    RateKeepsSubscription,
    RequestSize,
    ContentSize,
    ReadingsCount,
    LabelsCount,
    ConnectionsPerSource,
    PoolLimit,
    PoolShare,
    ConnectionShare,
    MemoryShare,
    Host,
    Origin,
    ExistenceHidden,
    OwnOriginator,
    ValuesDelivered,
}

/// The result of a cell: `Ok` if its check has passed.
pub(crate) type Cell = Result<(), Verdict>;

#[derive(Clone, Debug)]
pub(crate) enum Verdict {
    Failed(String),
    NotApplicable(&'static str),
}

impl Verdict {
    /// Names the part of a check that has failed.
    pub(crate) fn context(self, part: &str) -> Verdict {
        match self {
            Verdict::Failed(why) => Verdict::Failed(format!("{part}: {why}")),
            exemption @ Verdict::NotApplicable(_) => exemption,
        }
    }
}

impl From<String> for Verdict {
    fn from(why: String) -> Verdict {
        Verdict::Failed(why)
    }
}

impl From<Failure> for Verdict {
    fn from(failure: Failure) -> Verdict {
        Verdict::Failed(format!("a required step failed: {failure}"))
    }
}

/// Marks a cell as not applicable if the condition holds.
pub(crate) fn exempt(condition: bool, why: &'static str) -> Cell {
    if condition { Err(Verdict::NotApplicable(why)) } else { Ok(()) }
}

/// Fails a cell unless the condition holds.
pub(crate) fn require(condition: bool, why: impl FnOnce() -> String) -> Cell {
    if condition { Ok(()) } else { Err(Verdict::Failed(why())) }
}

/// Runs a function for all columns concurrently, except for the listeners to which no guard applies.
pub(crate) async fn for_all_columns<T>(
    check: impl AsyncFn(Column) -> Result<T, Verdict>,
) -> Vec<Result<T, Verdict>> {
    let cell = async |column: Column| {
        exempt(
            column.way == AccessMethod::Stun,
            "STUN has no credentials, and reads and stores no resource",
        )?;
        exempt(column.way == AccessMethod::Admin, "health and metrics only; the console has its own tests")?;
        check(column).await
    };
    join_all(columns().map(|column| Box::pin(cell(column)))).await
}

#[derive(Default)]
pub(crate) struct Matrix {
    rows: RefCell<BTreeMap<Guard, Vec<Cell>>>,
    crashes: RefCell<Vec<String>>,
}

impl Matrix {
    /// Runs the cells of a row concurrently and records them.
    pub(crate) async fn row(&self, guard: Guard, check: impl AsyncFn(Column) -> Cell) {
        self.record(guard, for_all_columns(check).await);
    }

    /// Records a row, with its cells in the order of the columns.
    pub(crate) fn record(&self, guard: Guard, cells: Vec<Cell>) {
        assert_eq!(cells.len(), columns().count(), "{guard:?} needs a cell for each column");
        eprintln!("{guard:?} is done");
        failures_of(guard, &cells).for_each(|failure| eprintln!("    {failure}"));
        assert!(self.rows.borrow_mut().insert(guard, cells).is_none(), "{guard:?} ran twice");
    }

    /// Records panics and unexpected exits of the processes.
    pub(crate) fn record_crashes(&self, crashes: Vec<String>) {
        self.crashes.borrow_mut().extend(crashes);
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        let mut failures = self.crashes.borrow().clone();
        for (guard, cells) in self.rows.borrow().iter() {
            failures.extend(failures_of(*guard, cells));
        }
        failures
    }
}

fn failures_of(guard: Guard, cells: &[Cell]) -> impl Iterator<Item = String> {
    columns().zip(cells).filter_map(move |(column, cell)| match cell {
        Err(Verdict::Failed(why)) => Some(format!("{guard:?} / {column}: {why}")),
        _ => None,
    })
}

/// Prints the matrix transposed, because the columns do not fit on one line.
impl fmt::Display for Matrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows.borrow();
        let letter = |guard: Guard| ('A'..='Z').chain('a'..='z').nth(guard as usize).unwrap_or('?');
        for (guard, cells) in rows.iter() {
            let passed = cells.iter().filter(|cell| cell.is_ok()).count();
            let failed = cells.iter().filter(|cell| matches!(cell, Err(Verdict::Failed(_)))).count();
            writeln!(
                f,
                "{}  {:<28} {passed:>2} ok, {failed:>2} failed",
                letter(*guard),
                format!("{guard:?}")
            )?;
        }
        write!(f, "\n{:<40}", "")?;
        rows.keys().try_for_each(|guard| write!(f, "{:>5}", letter(*guard)))?;
        let mut reasons = Vec::new();
        for (index, column) in columns().enumerate() {
            write!(f, "\n{column:<40}")?;
            for cells in rows.values() {
                let text = match &cells[index] {
                    Ok(()) => "ok".to_owned(),
                    Err(Verdict::Failed(_)) => "FAIL".to_owned(),
                    Err(Verdict::NotApplicable(why)) => {
                        if !reasons.contains(why) {
                            reasons.push(*why);
                        }
                        format!("({})", 1 + reasons.iter().take_while(|other| *other != why).count())
                    }
                };
                write!(f, "{text:>5}")?;
            }
        }
        writeln!(f, "\n\nNot applicable:")?;
        reasons.iter().enumerate().try_for_each(|(index, why)| writeln!(f, "({}) {why}", index + 1))
    }
}
