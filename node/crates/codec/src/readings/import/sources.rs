//! Detects a table that mixes the rows of several meters, although no two rows have the same time.

use super::{Options, quoted};
use crate::readings::place::ErrorLocation;
use banyan_model::{Refusal, Timestamp};
use std::collections::{HashMap, HashSet};

/// Rejects a column `name` whose cells name different sources in the same period. A replaced meter only follows its
/// predecessor, so both are one series.
pub(super) fn check<'g>(
    name: &str,
    rows: impl Iterator<Item = (&'g str, Timestamp)>,
    options: &Options,
) -> Result<(), Refusal> {
    let mut periods: HashMap<&str, (Timestamp, Timestamp)> = HashMap::new();
    let mut times = HashSet::new();
    for (source, time) in rows.filter(|(source, _)| !source.is_empty()) {
        if !times.insert(time) {
            // Rows with the same time are compared later, which gives a more precise error.
            return Ok(());
        }
        let (first, last) = periods.entry(source).or_insert((time, time));
        (*first, *last) = (time.min(*first), time.max(*last));
    }
    let mut periods: Vec<_> = periods.into_iter().collect();
    periods.sort_unstable_by_key(|(_, period)| *period);
    let overlap = periods.windows(2).find(|pair| pair[1].1.0 < pair[0].1.1);
    let Some([(one, _), (other, _)]) = overlap else { return Ok(()) };
    Err(ErrorLocation::Top.reject(format_args!(
        "the rows of {} and {} cover the same period, so they seem to be different series; separate them with {}",
        quoted(one),
        quoted(other),
        options.spelled("name-column", name),
    )))
}
