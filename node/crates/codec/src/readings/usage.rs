//! The consumption per interval and quantity, and how it joins the other columns of summaries.

use super::{
    Combination, Combined, Number, Totals,
    combine::COLUMNS,
    decimal::Decimal,
    fleet_totals::{Amounts, PartialRow},
    footprint::Footprint,
    reading::Quantity,
};
use banyan_model::Timestamp;
use std::collections::{BTreeMap, btree_map::Entry};

/// The consumption of one interval and quantity.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    amount: Decimal,
    pub(super) is_estimated: bool,
    containers: u64,
}

/// The columns `consumption` and `estimated`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Consumed {
    pub(super) amount: Number,
    pub(super) is_estimated: bool,
}

/// The consumption of one container, or the combined consumption of many.
#[derive(Default)]
pub struct Usages(BTreeMap<(Timestamp, Quantity), Usage>);

impl Usage {
    pub(super) const NOTHING: Usage = Usage { amount: Decimal::ZERO, is_estimated: false, containers: 1 };

    pub(super) fn add(&mut self, amount: Decimal, is_estimated: bool) {
        self.amount = self.amount.plus(amount);
        self.is_estimated |= is_estimated;
    }

    fn consumed(self, divisor: u64) -> Option<Consumed> {
        Some(Consumed {
            amount: self.amount.divided_by(divisor).to_number()?,
            is_estimated: self.is_estimated,
        })
    }
}

impl Usages {
    pub(super) fn insert(&mut self, time: Timestamp, quantity: Quantity, usage: Usage) {
        self.0
            .entry((time, quantity))
            .and_modify(|known| known.add(usage.amount, usage.is_estimated))
            .or_insert(usage);
    }

    /// Returns the number of rows.
    pub(super) fn row_count(&self) -> usize {
        self.0.len()
    }

    /// Adds the consumption of another container.
    pub(super) fn combine(&mut self, other: Usages, combination: Combination) {
        self.add_all(other.0, combination);
    }

    /// Adds the consumption of other containers.
    pub(super) fn add_rows(&mut self, quantity: &Quantity, rows: Vec<PartialRow>, combination: Combination) {
        let usage =
            |PartialRow { time, amounts: Amounts([amount, ..]), containers, is_estimated, .. }| {
                ((time, quantity.clone()), Usage { amount, is_estimated, containers })
            };
        self.add_all(rows.into_iter().map(usage), combination);
    }

    pub(super) fn into_rows(self) -> impl Iterator<Item = (Quantity, Vec<PartialRow>)> {
        let mut series: BTreeMap<Quantity, Vec<PartialRow>> = BTreeMap::new();
        for ((time, quantity), Usage { amount, is_estimated, containers }) in self.0 {
            let mut amounts = Amounts([Decimal::ZERO; COLUMNS.len()]);
            amounts.0[0] = amount;
            let row = PartialRow { time, amounts, count: 0, resets: 0, containers, is_estimated };
            series.entry(quantity).or_default().push(row);
        }
        series.into_iter()
    }

    fn add_all(
        &mut self,
        usages: impl IntoIterator<Item = ((Timestamp, Quantity), Usage)>,
        combination: Combination,
    ) {
        for (key, usage) in usages {
            match self.0.entry(key) {
                Entry::Vacant(entry) => _ = entry.insert(usage),
                Entry::Occupied(entry) => {
                    let known = entry.into_mut();
                    known.amount = combination.add(known.amount, usage.amount);
                    known.is_estimated |= usage.is_estimated;
                    known.containers += usage.containers;
                }
            }
        }
    }

    /// Adds the consumption to the totals of its container, with further rows for the intervals without readings.
    pub fn join_totals(mut self, rows: &mut Vec<Totals>) {
        let key =
            |Totals { summary, .. }: &Totals| (summary.time, (summary.name.clone(), summary.unit.clone()));
        for row in rows.iter_mut() {
            row.consumed = self.0.remove(&key(row)).and_then(|usage| usage.consumed(1));
        }
        for ((time, quantity), usage) in self.0 {
            rows.push(Totals::without_readings(time, quantity, usage.consumed(1)));
        }
        rows.sort_by_key(key);
    }

    /// Like [`Usages::join_totals`], for the rows of many containers.
    pub(super) fn join_combined(mut self, rows: &mut Vec<Combined>, combination: Combination) {
        let key = |row: &Combined| (row.time, row.quantity.clone());
        let consumed = |usage: Usage| usage.consumed(combination.divisor(usage.containers));
        for row in rows.iter_mut() {
            row.consumed = self.0.remove(&key(row)).and_then(consumed);
        }
        for ((time, quantity), usage) in self.0 {
            rows.push(Combined::without_readings(time, quantity, consumed(usage)));
        }
        rows.sort_by_key(key);
    }
}

impl Footprint for Usages {
    fn footprint(&self) -> usize {
        // The nodes of a map are half empty.
        2 * self.0.len() * size_of::<(Timestamp, Quantity, Usage)>()
    }
}
