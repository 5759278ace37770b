//! Selects the newest readings of each name from a container's readings, which arrive newest first.

use crate::hashes;
use banyan_codec::internal::Footprint;
use banyan_codec::readings::{Number, Reading};
use banyan_model::{
    Timestamp,
    name_index::{NameHash, NameTimes},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(crate) struct Newest {
    /// Number of readings to keep of each name.
    count: usize,
    /// The time before a name's newest reading in which its extremes are searched, in milliseconds.
    extremes_ms: Option<u64>,
    names: BTreeMap<Option<Arc<str>>, Kept>,
    /// The size of the kept readings, in bytes.
    bytes: usize,
}

#[derive(Default)]
struct Kept {
    readings: Vec<Reading>,
    extremes: Option<[Number; 2]>,
    is_complete: bool,
}

impl Newest {
    pub(crate) fn new(count: u64, extremes_ms: Option<u64>) -> Newest {
        Newest {
            count: usize::try_from(count).unwrap_or(usize::MAX),
            extremes_ms,
            names: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(crate) fn add(&mut self, reading: Reading) {
        if self.names.get(&reading.name).is_some_and(|kept| kept.is_complete) {
            return;
        }
        let kept = self.names.entry(reading.name.clone()).or_default();
        let newest = kept.readings.first().unwrap_or(&reading);
        let is_recent =
            self.extremes_ms.is_some_and(|length| newest.time.0.abs_diff(reading.time.0) <= length);
        if let Some(number) = reading.value.number().filter(|_| is_recent && newest.unit == reading.unit) {
            let number = &*number;
            let [min, max] = kept.extremes.get_or_insert_with(|| [number.clone(), number.clone()]);
            if number.to_f64() < min.to_f64() {
                *min = number.clone();
            } else if number.to_f64() > max.to_f64() {
                *max = number.clone();
            }
        }
        if kept.readings.len() < self.count {
            self.bytes += reading.footprint();
            kept.readings.push(reading);
        }
        kept.is_complete = kept.readings.len() == self.count && !is_recent;
    }

    /// Returns the time of the newest reading that may still change the result for these names, once all readings after
    /// `position` were added. No names stand for all names.
    pub(crate) fn newest_missing(
        &self,
        names: &[String],
        times: &NameTimes,
        position: Option<Timestamp>,
    ) -> Option<Timestamp> {
        let has_extremes = |newest: &Reading| {
            let start = newest.time.0.saturating_sub_unsigned(self.extremes_ms.unwrap_or(0));
            position.is_some_and(|position| position.0 < start)
        };
        let is_complete = |kept: &Kept| {
            kept.is_complete
                || kept.readings.len() == self.count && kept.readings.first().is_some_and(has_extremes)
        };
        let complete = self.names.iter().filter(|(_, kept)| is_complete(kept));
        let complete: BTreeSet<NameHash> =
            complete.map(|(name, _)| NameHash::of(name.as_deref().unwrap_or_default())).collect();
        let selected = if names.is_empty() { times.keys().copied().collect() } else { hashes(names) };
        let missing = selected.iter().filter(|name| !complete.contains(name));
        missing.filter_map(|name| times.get(name).max(times.get(&NameHash::UNKNOWN))).max().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.names.values().map(|kept| kept.readings.len()).sum()
    }

    /// Returns the readings, sorted by name and then newest first, each with the extremes of its name.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = (Reading, Option<[Number; 2]>)> + use<> {
        self.bytes = 0;
        let names = std::mem::take(&mut self.names).into_values();
        names.flat_map(|Kept { readings, extremes, .. }| {
            readings.into_iter().map(move |reading| (reading, extremes.clone()))
        })
    }
}

impl Footprint for Newest {
    fn footprint(&self) -> usize {
        self.bytes + 2 * self.names.len() * size_of::<Kept>()
    }
}
