//! The report of a run: operations by kind and outcome, faults by kind, checks and violations.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::invariant::linear::Operation;
use crate::oracle::{Answer, Write};

/// Maximum number of reasons shown for a kind of operation.
const REASONS_SHOWN: usize = 3;

/// Name of the operation that updates an accessRight.
pub(super) const RIGHT: &str = "accessRight update";

/// Number of operations of one kind, by outcome.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// All operations, including those that could not be sent.
    pub tried: u64,
    /// Operations with a 2xx response.
    pub acknowledged: u64,
    /// Operations with a 4xx response.
    pub refused: u64,
    /// Operations with 408, 5xx or no response, which may have been executed.
    pub unknown: u64,
    /// Reasons why operations were not acknowledged.
    pub reasons: BTreeMap<String, u64>,
}

impl Tally {
    /// Counts an operation.
    pub fn add(&mut self, response: &Answer) {
        self.tried += 1;
        let reason = match response {
            Answer::Acknowledged => {
                self.acknowledged += 1;
                return;
            }
            Answer::Refused(status) => {
                self.refused += 1;
                format!("status {status}")
            }
            Answer::Unknown(why) => {
                self.unknown += 1;
                why.clone()
            }
        };
        *self.reasons.entry(reason).or_default() += 1;
    }

    /// Counts the operations in the writers' histories.
    pub fn of(histories: &[Vec<Write>]) -> Tally {
        let mut tally = Tally::default();
        histories.iter().flatten().for_each(|write| tally.add(&write.answer));
        tally
    }

    /// Adds another tally.
    pub fn join(&mut self, other: Tally) {
        self.tried += other.tried;
        self.acknowledged += other.acknowledged;
        self.refused += other.refused;
        self.unknown += other.unknown;
        for (why, count) in other.reasons {
            *self.reasons.entry(why).or_default() += count;
        }
    }
}

/// A violated guarantee.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Name of the checker that detected it.
    pub checker: String,
    /// Description of the violation.
    pub what: String,
    /// Time since the start of the run.
    pub after: Duration,
}

/// Result of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Duration of the run, including checks.
    pub took: Duration,
    /// Number of checked rounds.
    pub rounds: u64,
    /// Tallies by kind of operation.
    pub operations: BTreeMap<String, Tally>,
    /// Number of faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// Number of items that each checker has compared.
    pub checked: BTreeMap<String, u64>,
    /// Longest time from the last fault of a round until every register was available through every edge.
    pub serves_after: Duration,
    /// Resident memory of the largest node and of this process, each as (last round, peak).
    pub resident: [(u64, u64); 2],
    /// Register operations of the last round, for tests that check that a forged operation would be detected.
    pub history: Vec<Operation>,
    /// Violations; empty if all guarantees held.
    pub violations: Vec<Violation>,
}

impl Report {
    pub(super) fn count(&mut self, kind: &str, tally: Tally) {
        self.operations.entry(kind.to_owned()).or_default().join(tally);
    }

    pub(super) fn count_checked(&mut self, what: &str, count: usize) {
        *self.checked.entry(what.to_owned()).or_default() += count as u64;
    }

    /// Fails if an operation was rejected unexpectedly.
    pub(super) fn check_refusals(&self) -> Result<(), String> {
        // An accessRight update is rejected if the previous update was applied but its response was lost.
        let refusals = self.operations.iter().filter(|(kind, tally)| tally.refused > 0 && *kind != RIGHT);
        let refusals: Vec<String> =
            refusals.map(|(kind, tally)| format!("{kind}: {:?}", tally.reasons)).collect();
        if refusals.is_empty() { Ok(()) } else { Err(refusals.join("\n")) }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { took, rounds, operations, faults, checked, serves_after, resident, violations, .. } =
            self;
        writeln!(f, "{rounds} rounds in {:.0} s", took.as_secs_f64())?;
        writeln!(
            f,
            "\n{:<26}{:>9}{:>14}{:>10}{:>9}",
            "operations", "attempted", "acknowledged", "rejected", "unknown"
        )?;
        for (kind, Tally { tried, acknowledged, refused, unknown, reasons }) in operations {
            write!(f, "  {kind:<24}{tried:>9}{acknowledged:>14}{refused:>10}{unknown:>9}")?;
            let mut reasons: Vec<_> = reasons.iter().collect();
            reasons.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
            for (at, (why, count)) in reasons.iter().take(REASONS_SHOWN).enumerate() {
                write!(f, "{}{count} {why}", if at == 0 { "  " } else { ", " })?;
            }
            writeln!(f)?;
        }
        writeln!(f, "\nfaults: {}", faults.values().sum::<u64>())?;
        for (kind, count) in faults {
            writeln!(f, "  {kind:<40}{count:>5}")?;
        }
        writeln!(f, "\nchecked")?;
        for (what, count) in checked {
            writeln!(f, "  {what:<60}{count:>9}")?;
        }
        writeln!(f, "\navailable through every edge within {serves_after:.1?} of a round's last fault")?;
        let [(node, node_most), (this, this_most)] = resident.map(|(last, most)| (last >> 20, most >> 20));
        writeln!(
            f,
            "memory: largest node {node} MiB (peak {node_most}), chaos runner {this} MiB (peak {this_most})"
        )?;
        writeln!(f, "\nviolations: {}", violations.len())?;
        for Violation { checker, what, after } in violations {
            writeln!(f, "  {checker}, after {:.0} s: {what}", after.as_secs_f64())?;
        }
        Ok(())
    }
}
