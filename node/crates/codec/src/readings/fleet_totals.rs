//! The rows of a combined query before they are final, in a form that can be added to those of other containers.

use super::{
    Combination, Combined, Combiner, Interval, combine::COLUMNS, decimal::Decimal, footprint::Footprint,
    usage::Usages,
};
use banyan_model::Timestamp;
use std::sync::Arc;

/// The first byte of a floating-point number. That of an exact one is its number of decimals.
const ROUNDED: u8 = u8::MAX;

/// The combined summaries and the combined consumption of some containers.
pub struct FleetTotals {
    /// Takes the readings.
    pub combiner: Combiner,
    usages: Usages,
    combination: Combination,
    interval: Interval,
}

/// The rows of one quantity.
pub struct PartialSeries {
    /// The name of the quantity.
    pub name: Option<Arc<str>>,
    /// Its unit.
    pub unit: Option<Arc<str>>,
    /// The intervals with readings.
    pub summaries: Vec<PartialRow>,
    /// The intervals with consumption, which is the first amount.
    pub consumption: Vec<PartialRow>,
}

/// The row of one interval. A mean is not divided by the number of containers yet.
pub struct PartialRow {
    /// The start of the interval.
    pub time: Timestamp,
    /// The values of the columns.
    pub amounts: Amounts,
    /// Number of readings.
    pub count: u64,
    /// Number of resets.
    pub resets: u64,
    /// Number of containers.
    pub containers: u64,
    /// True if a part of the consumption is estimated.
    pub is_estimated: bool,
}

/// Numbers with all their digits.
pub struct Amounts(pub(super) [Decimal; COLUMNS.len()]);

impl FleetTotals {
    /// Creates the totals of no containers.
    pub fn new(combination: Combination, interval: Interval) -> FleetTotals {
        let combiner = Combiner::new(combination, interval);
        FleetTotals { combiner, usages: Usages::default(), combination, interval }
    }

    /// Returns the totals so far, and starts again.
    #[must_use]
    pub fn take(&mut self) -> FleetTotals {
        std::mem::replace(self, FleetTotals::new(self.combination, self.interval))
    }

    /// Returns the number of rows so far.
    pub fn row_count(&self) -> usize {
        self.combiner.row_count().max(self.usages.row_count())
    }

    /// Adds the consumption of a container.
    pub fn add_usages(&mut self, usages: Usages) {
        self.usages.combine(usages, self.combination);
    }

    /// Adds rows of other containers. It must be called between two containers.
    pub fn add(&mut self, PartialSeries { name, unit, summaries, consumption }: PartialSeries) {
        let quantity = (name, unit);
        self.combiner.add_rows(&quantity, summaries);
        self.usages.add_rows(&quantity, consumption, self.combination);
    }

    /// Returns the rows for [`FleetTotals::add`].
    pub fn into_series(self) -> impl Iterator<Item = PartialSeries> {
        let summaries = self.combiner.into_rows().map(|((name, unit), summaries)| PartialSeries {
            name,
            unit,
            summaries,
            consumption: Vec::new(),
        });
        let consumption = self.usages.into_rows().map(|((name, unit), consumption)| PartialSeries {
            name,
            unit,
            summaries: Vec::new(),
            consumption,
        });
        summaries.chain(consumption)
    }

    /// Returns the final rows, sorted by time and name.
    pub fn finish(self) -> Vec<Combined> {
        let mut rows = self.combiner.finish();
        if self.usages.row_count() > 0 {
            self.usages.join_combined(&mut rows, self.combination);
        }
        rows
    }
}

impl Footprint for FleetTotals {
    fn footprint(&self) -> usize {
        self.combiner.footprint() + self.usages.footprint()
    }
}

impl Amounts {
    /// Returns each number as its kind, the length of its value, and that value without its leading bytes of sign.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for amount in self.0 {
            let (kind, value) = match amount {
                Decimal::Exact { units, decimals } => (decimals as u8, units),
                Decimal::Rounded(number) => (ROUNDED, number.to_bits().into()),
            };
            let sign_bits = if value < 0 { value.leading_ones() } else { value.leading_zeros() };
            let length = if value == 0 { 0 } else { (i128::BITS - sign_bits) / 8 + 1 };
            bytes.extend([kind, length as u8]);
            bytes.extend(&value.to_le_bytes()[..length as usize]);
        }
        bytes
    }

    /// Reverses [`Amounts::encode`]. Returns `None` for other bytes.
    pub fn decode(mut bytes: &[u8]) -> Option<Amounts> {
        let mut amounts = [Decimal::ZERO; COLUMNS.len()];
        for amount in &mut amounts {
            let ([kind, length], rest) = bytes.split_first_chunk()?;
            let value;
            (value, bytes) = rest.split_at_checked((*length).into())?;
            let mut whole = [if value.last().is_some_and(|last| *last >= 0x80) { 0xff } else { 0 }; 16];
            whole.get_mut(..value.len())?.copy_from_slice(value);
            let value = i128::from_le_bytes(whole);
            *amount = match *kind {
                ROUNDED => Decimal::Rounded(f64::from_bits(value.try_into().ok()?)),
                decimals => Decimal::exact(value, decimals.into())?,
            };
        }
        bytes.is_empty().then_some(Amounts(amounts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn amounts_keep_all_their_digits(units: i128, shift in 0..128_u32, decimals in 0..=15_u32, rounded: f64) {
            let mut amounts = [Decimal::ZERO; COLUMNS.len()];
            amounts[1] = Decimal::Exact { units: units >> shift, decimals };
            amounts[6] = Decimal::Rounded(rounded);
            let bytes = Amounts(amounts).encode();
            let Amounts(decoded) = Amounts::decode(&bytes).unwrap();
            let is_same = matches!(decoded[1], Decimal::Exact { units: own, decimals: shown } if (own, shown) == (units >> shift, decimals));
            prop_assert!(is_same);
            prop_assert_eq!(decoded[6].to_f64().to_bits(), rounded.to_bits());
            prop_assert!(Amounts::decode(&bytes[..bytes.len() - 1]).is_none());
        }
    }
}
