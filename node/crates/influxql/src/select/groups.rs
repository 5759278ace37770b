//! Collects the points of each series in the result: aggregated per window, or else as they are.

use super::{Query, aggregate::Accumulator, points::Point};
use crate::{
    Budget, Error,
    database::{Tags, tag_bytes},
    value::Value,
};
use banyan_model::Timestamp;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::Range,
    sync::Arc,
};

/// The size of a window in a map, whose nodes are half empty, in bytes.
pub(super) const WINDOW_BYTES: usize = 2 * size_of::<(i64, Accumulator)>();
/// The size of an entry in a map apart from its texts, in bytes.
const ENTRY_BYTES: usize = 128;
/// Number of points beyond twice a limit at which the surplus is dropped.
const SURPLUS_POINTS: usize = 64;

pub(super) type GroupId = usize;

#[derive(Default)]
pub(super) struct Groups {
    /// By measurement and by the tags that `GROUP BY` matches.
    pub(super) ids: BTreeMap<(String, Tags), GroupId>,
    pub(super) groups: Vec<Group>,
    /// The tag keys of each measurement, if `GROUP BY` or the columns have a wildcard.
    pub(super) tag_keys: BTreeMap<String, BTreeSet<String>>,
    /// For each input, whether it has had a number, and whether it has had another value.
    pub(super) kinds: BTreeMap<usize, (bool, bool)>,
    /// The start of the window that was used last, and times that are known to be in it.
    window_start: i64,
    window: Range<i64>,
}

#[derive(Default)]
pub(super) struct Group {
    /// For each input, by the start of the window.
    pub(super) windows: Vec<BTreeMap<i64, Accumulator>>,
    pub(super) points: Vec<RawPoint>,
}

pub(super) struct RawPoint {
    pub(super) time: i64,
    /// Present if a column may be a tag.
    pub(super) tags: Option<Arc<Tags>>,
    pub(super) fields: Vec<(usize, Value)>,
}

impl Groups {
    pub(super) fn note_tags<'k>(
        &mut self,
        query: &Query,
        measurement: &str,
        keys: impl Iterator<Item = &'k String>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if query.plan.has_wildcard || query.select.group_by.iter().any(|matcher| matcher.names().is_none()) {
            for key in keys {
                if self.tag_keys.entry(measurement.to_owned()).or_default().insert(key.clone()) {
                    budget.charge(ENTRY_BYTES + measurement.len() + key.len())?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn group(
        &mut self,
        query: &Query,
        measurement: &str,
        tags: &Tags,
        budget: &mut Budget,
    ) -> Result<GroupId, Error> {
        let tags = tags
            .iter()
            .filter(|(key, _)| query.is_grouped_by(key))
            .map(|(key, value)| (key.clone(), value.clone()));
        Ok(match self.ids.entry((measurement.to_owned(), tags.collect())) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => {
                let inputs = if query.plan.has_aggregates() { query.plan.inputs.len() } else { 0 };
                // The smallest node of a map has room for eleven entries.
                budget.charge(
                    2 * ENTRY_BYTES
                        + measurement.len()
                        + tag_bytes(&entry.key().1)
                        + inputs * 5 * WINDOW_BYTES,
                )?;
                self.groups.push(Group {
                    windows: (0..inputs).map(|_| BTreeMap::new()).collect(),
                    points: Vec::new(),
                });
                *entry.insert(self.groups.len() - 1)
            }
        })
    }

    pub(super) fn add(
        &mut self,
        query: &Query,
        time: i64,
        point: &Point,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let group = &mut self.groups[point.group];
        if group.windows.is_empty() {
            return group.add_raw(query, time, point, budget);
        }
        if !self.window.contains(&time) {
            let end = banyan_codec::internal::interval_end(query.interval, Timestamp(time));
            (self.window_start, self.window) = (query.interval.begin(Timestamp(time)).0, time..end.0);
        }
        for (index, input) in query.plan.inputs.iter().enumerate() {
            let Some((aggregate, value)) = input.aggregate.zip(point.field(query.input_fields[index])) else {
                continue;
            };
            if !query.periods[index].contains(&time) {
                continue;
            }
            let mut number = 0.0;
            if aggregate.needs_numbers() {
                let (has_number, has_other) = self.kinds.entry(index).or_default();
                let Some(own) = value.number() else {
                    *has_other = true;
                    continue;
                };
                (number, *has_number) = (own, true);
            }
            match group.windows[index].entry(self.window_start) {
                Entry::Vacant(entry) => {
                    budget.charge(
                        WINDOW_BYTES + entry.insert(aggregate.start(time, value, number)).heap_bytes(),
                    )?;
                }
                Entry::Occupied(mut entry) => {
                    budget.release(entry.get().heap_bytes());
                    aggregate.add(entry.get_mut(), time, value, number);
                    budget.charge(entry.get().heap_bytes())?;
                }
            }
        }
        Ok(())
    }
}

impl Group {
    fn add_raw(&mut self, query: &Query, time: i64, point: &Point, budget: &mut Budget) -> Result<(), Error> {
        let is_column =
            |(field, _): &&(usize, Value)| query.plan.has_wildcard || query.input_fields.contains(field);
        let fields: Vec<_> = point.fields.iter().filter(is_column).cloned().collect();
        if fields.is_empty() {
            return Ok(());
        }
        let has_tag = query.plan.has_wildcard
            || query.plan.inputs.iter().any(|input| point.tags.contains_key(&input.key.name));
        let point = RawPoint { time, tags: has_tag.then(|| point.tags.clone()), fields };
        budget.charge(point.bytes())?;
        self.points.push(point);
        let needed = query.select.rows.end();
        if self.points.len() > needed.saturating_mul(2).saturating_add(SURPLUS_POINTS)
            && !query.plan.has_transforms()
        {
            self.sort_points(query);
            budget.release(self.points.drain(needed..).map(|point| point.bytes()).sum());
        }
        Ok(())
    }

    pub(super) fn sort_points(&mut self, query: &Query) {
        self.points.sort_by_key(|point| if query.select.is_descending { -point.time } else { point.time });
    }
}

impl RawPoint {
    fn bytes(&self) -> usize {
        let fields = self.fields.iter().map(|(_, value)| size_of::<(usize, Value)>() + value.heap_bytes());
        2 * size_of::<RawPoint>() + fields.sum::<usize>() + self.tags.as_deref().map_or(0, tag_bytes)
    }
}
