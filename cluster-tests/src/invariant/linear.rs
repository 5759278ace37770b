//! Linearizability of registers: there is a total order of all operations that explains the result of each read, and in
//! which an operation that completed before another one started comes first.
//!
//! The search is Wing and Gong's algorithm with Lowe's memoization: choose an operation that may come next, continue,
//! backtrack when no operation fits, and never examine the same set of chosen operations with the same value twice.
//! Each register is checked separately, which is equivalent to checking all together. The checker is implemented here
//! because the available crates support neither operations with an unknown outcome nor a limit on the search. For a
//! register, some steps need no search:
//!
//! - A read that returns the current value can be chosen immediately: it changes nothing, so it cannot rule out an
//!   order.
//! - A write of unknown outcome whose value was never read can be left out: an order with it is also an order without
//!   it.
//! - If a value was written only once, that write must have happened before the first read of the value ended.
//!
//! Operations that certainly failed must not be in the history.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

mod search;
#[cfg(test)]
mod tests;

/// An operation on a register, with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Set this value.
    Write(String),
    /// Returned this value; `None` if the register was empty.
    Read(Option<String>),
}

/// An operation on a register, with its times, measured from a common origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Name of the register.
    pub register: String,
    /// Number of the client; only for display.
    pub client: u64,
    /// The action, and for a read its result.
    pub action: Action,
    /// Time of the request.
    pub sent_at: Duration,
    /// Time of the response; `None` if the outcome is unknown. Such a write may happen at any time after it was sent,
    /// or never; such a read gives no information.
    pub answered_at: Option<Duration>,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Duration| format!("{:.6}", time.as_secs_f64());
        let until = self.answered_at.map_or("?".to_owned(), seconds);
        write!(f, "{}..{until} client {} ", seconds(self.sent_at), self.client)?;
        match &self.action {
            Action::Write(value) => write!(f, "writes {value}"),
            Action::Read(Some(value)) => write!(f, "reads {value}"),
            Action::Read(None) => f.write_str("reads nothing"),
        }
    }
}

/// Search statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Number of registers with operations.
    pub registers: usize,
    /// Number of operations in the resulting order, without writes of unknown outcome that were never read.
    pub ordered: usize,
    /// Number of writes of unknown outcome that were read.
    pub unknown_seen: usize,
    /// Number of attempts to place an operation in the order.
    pub steps: u64,
}

/// Reason why a history is not known to be linearizable.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// No order exists.
    #[error("{0}")]
    Violation(Violation),
    /// The maximum number of steps was reached. This does not count as a success.
    #[error("gave up on register {register} after {steps} steps")]
    GaveUp {
        /// Name of the register.
        register: String,
        /// Number of steps.
        steps: u64,
    },
}

/// Operations that cannot be ordered.
#[derive(Debug)]
pub struct Violation {
    /// Name of the register.
    pub register: String,
    /// Number of the register's operations, in order of completion, before the first one that cannot be ordered.
    pub prefix: usize,
    /// The operations in that prefix that contradict each other, in the order in which they were sent. Removing any one
    /// of the reads makes the rest linearizable.
    pub operations: Vec<Operation>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { register, prefix, operations } = self;
        write!(
            f,
            "register {register} is not linearizable: after {prefix} operations, these have no valid order:"
        )?;
        for operation in operations {
            write!(f, "\n  {operation}")?;
        }
        Ok(())
    }
}

/// Searches for an order of each register's operations, with at most `steps_max` steps for each register. Registers are
/// empty at the start.
///
/// # Errors
/// The first register, by name, without an order, or for which none was found within the limit.
pub fn check(history: &[Operation], steps_max: u64) -> Result<Figures, Failure> {
    let mut registers: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        registers.entry(&operation.register).or_default().push(operation);
    }
    let mut figures = Figures { registers: registers.len(), ..Figures::default() };
    for (register, operations) in registers {
        let spans = spans(&operations);
        let (result, steps) = search::order(&spans, steps_max);
        match result {
            search::SearchResult::Order => {
                figures.ordered += spans.len();
                figures.unknown_seen +=
                    spans.iter().filter(|span| operations[span.operation].answered_at.is_none()).count();
                figures.steps += steps;
            }
            search::SearchResult::GaveUp => {
                return Err(Failure::GaveUp { register: register.to_owned(), steps });
            }
            search::SearchResult::None => {
                return Err(Failure::Violation(smallest_violation(register, &operations, steps_max)));
            }
        }
    }
    Ok(figures)
}

/// An operation, reduced to what the search needs.
#[derive(Clone, Copy, Debug)]
struct Span {
    /// Index among the operations of the register.
    operation: usize,
    write: bool,
    /// Number of the value; 0 means empty.
    value: u32,
    sent_at: Duration,
    /// `Duration::MAX` if it may happen at any time.
    ends: Duration,
}

/// Returns the operations that must be ordered, sorted by send time, each with the time by which it must have taken
/// effect.
fn spans(operations: &[&Operation]) -> Vec<Span> {
    let mut numbers: HashMap<&str, u32> = HashMap::new();
    let mut writes_of: HashMap<u32, usize> = HashMap::new();
    let mut first_read: HashMap<u32, Duration> = HashMap::new();
    let mut all = Vec::with_capacity(operations.len());
    for (index, operation) in operations.iter().enumerate() {
        let (write, value) = match &operation.action {
            Action::Write(value) => (true, Some(value)),
            Action::Read(value) => (false, value.as_ref()),
        };
        let new = u32::try_from(numbers.len() + 1).expect("the number of operations fits in u32");
        let value = value.map_or(0, |value| *numbers.entry(value).or_insert(new));
        if write {
            *writes_of.entry(value).or_default() += 1;
        } else if let Some(answered_at) = operation.answered_at {
            first_read
                .entry(value)
                .and_modify(|first| *first = answered_at.min(*first))
                .or_insert(answered_at);
        }
        let ends = operation.answered_at.unwrap_or(Duration::MAX);
        all.push(Span { operation: index, write, value, sent_at: operation.sent_at, ends });
    }
    all.retain(|span| span.ends != Duration::MAX || (span.write && first_read.contains_key(&span.value)));
    for span in all.iter_mut().filter(|span| span.ends == Duration::MAX && writes_of[&span.value] == 1) {
        // A read that completed before the write was sent is a violation, but even then the write must not end before
        // it starts.
        span.ends = first_read[&span.value].max(span.sent_at);
    }
    all.sort_by_key(|span| (span.sent_at, span.ends));
    all
}

/// Returns a minimal subset of the operations that is still not linearizable.
fn smallest_violation(register: &str, operations: &[&Operation], steps_max: u64) -> Violation {
    let has_no_order =
        |part: &[&Operation]| search::order(&spans(part), steps_max).0 == search::SearchResult::None;
    // Cut the history at a point in time: keep the completed operations, and treat writes in flight as having an
    // unknown outcome. If one cut has no order, no later cut has one, so a binary search finds the first such point.
    let at = |moment: Duration| -> Vec<Operation> {
        let requests = operations.iter().filter(|operation| operation.sent_at <= moment);
        requests
            .map(|&operation| Operation {
                answered_at: operation.answered_at.filter(|&answered| answered <= moment),
                ..operation.clone()
            })
            .filter(|operation| {
                operation.answered_at.is_some() || matches!(operation.action, Action::Write(_))
            })
            .collect()
    };
    let mut moments: Vec<Duration> =
        operations.iter().filter_map(|operation| operation.answered_at).collect();
    moments.sort_unstable();
    let first = moments.partition_point(|&moment| !has_no_order(&at(moment).iter().collect::<Vec<_>>()));
    let prefix = at(moments[first.min(moments.len() - 1)]);

    // Reads can be removed one by one, and so can writes whose reads are gone: an order of the whole set also orders
    // the rest.
    let mut remaining: Vec<&Operation> = prefix.iter().collect();
    for reads in [true, false] {
        let mut chunk = remaining.len().next_power_of_two();
        while chunk > 0 {
            let mut from = 0;
            while from < remaining.len() {
                let read_values: HashSet<&str> = remaining
                    .iter()
                    .filter_map(|operation| match &operation.action {
                        Action::Read(value) => value.as_deref(),
                        Action::Write(_) => None,
                    })
                    .collect();
                let may_go = |operation: &Operation| match &operation.action {
                    Action::Read(_) => reads,
                    Action::Write(value) => !reads && !read_values.contains(value.as_str()),
                };
                let to = (from + chunk).min(remaining.len());
                let rest: Vec<&Operation> = remaining
                    .iter()
                    .enumerate()
                    .filter(|&(index, operation)| !(from..to).contains(&index) || !may_go(operation))
                    .map(|(_, &operation)| operation)
                    .collect();
                if rest.len() < remaining.len() && has_no_order(&rest) {
                    remaining = rest;
                } else {
                    from = to;
                }
            }
            chunk /= 2;
        }
    }
    let mut violation: Vec<Operation> = remaining.into_iter().cloned().collect();
    violation.sort_by_key(|operation| operation.sent_at);
    Violation { register: register.to_owned(), prefix: prefix.len(), operations: violation }
}
