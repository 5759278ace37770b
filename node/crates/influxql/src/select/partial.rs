//! The groups of some containers, in the form in which a node sends them to an edge. Field numbers never change.

use super::{
    Selection,
    aggregate::Accumulator,
    groups::{Groups, WINDOW_BYTES},
    points::Points,
};
use crate::{Budget, Error, database::Tags, value::Value};
use banyan_codec::internal::parse_number;
use prost::{Message, Oneof};
use std::{collections::btree_map::Entry, mem};

#[derive(Message)]
pub(crate) struct PartialResult {
    #[prost(message, repeated, tag = 1)]
    groups: Vec<PartialGroup>,
    /// As in [`Groups::tag_keys`].
    #[prost(message, repeated, tag = 2)]
    tag_keys: Vec<TagKeys>,
    /// The indexes of the inputs that have had a number, and of those that have had another value.
    #[prost(uint32, repeated, tag = 3)]
    inputs_with_numbers: Vec<u32>,
    #[prost(uint32, repeated, tag = 4)]
    inputs_with_others: Vec<u32>,
    /// For each of [`Selection::untyped`].
    #[prost(bool, repeated, tag = 5)]
    is_field: Vec<bool>,
    #[prost(bool, repeated, tag = 6)]
    was_missing: Vec<bool>,
    #[prost(uint64, tag = 7)]
    readings: u64,
    /// True if the database has had rows.
    #[prost(bool, tag = 8)]
    pub(crate) has_rows: bool,
}

#[derive(Message)]
struct PartialGroup {
    #[prost(string, tag = 1)]
    measurement: String,
    #[prost(btree_map = "string, string", tag = 2)]
    tags: Tags,
    #[prost(message, repeated, tag = 3)]
    windows: Vec<Window>,
}

#[derive(Message)]
struct TagKeys {
    #[prost(string, tag = 1)]
    measurement: String,
    #[prost(string, repeated, tag = 2)]
    keys: Vec<String>,
}

/// An [`Accumulator`].
#[derive(Message)]
struct Window {
    #[prost(uint32, tag = 1)]
    input: u32,
    #[prost(sint64, tag = 2)]
    start: i64,
    /// The sum, or the minimum of a range.
    #[prost(double, tag = 3)]
    number: f64,
    /// The time of a selected value.
    #[prost(sint64, tag = 4)]
    time: i64,
    #[prost(oneof = "State", tags = "5, 6, 7, 8, 9, 10")]
    state: Option<State>,
}

#[derive(Oneof)]
enum State {
    #[prost(uint64, tag = 5)]
    Count(u64),
    #[prost(double, tag = 6)]
    Max(f64),
    #[prost(string, tag = 7)]
    Stored(String),
    #[prost(double, tag = 8)]
    Computed(f64),
    #[prost(string, tag = 9)]
    Text(String),
    #[prost(bool, tag = 10)]
    Bool(bool),
}

impl PartialResult {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<PartialResult, Error> {
        PartialResult::decode(bytes).map_err(|_| malformed())
    }
}

impl Selection {
    /// Removes the groups and the current container. `budget` is the one that they were charged to.
    pub(crate) fn take_partial(&mut self, budget: &Budget) -> PartialResult {
        self.points = Points::default();
        let Groups { ids, mut groups, tag_keys, kinds, .. } = mem::take(&mut self.groups);
        let groups = ids.into_iter().map(|((measurement, tags), id)| {
            let inputs = (0..).zip(mem::take(&mut groups[id].windows));
            let windows = inputs.flat_map(|(input, windows)| {
                windows.into_iter().map(move |(start, state)| Window::new(input, start, state))
            });
            PartialGroup { measurement, tags, windows: windows.collect() }
        });
        let tag_keys = tag_keys.into_iter();
        let inputs = |has: fn(&(bool, bool)) -> bool| {
            kinds.iter().filter(|(_, kinds)| has(kinds)).map(|(index, _)| *index as u32).collect()
        };
        PartialResult {
            groups: groups.filter(|group| !group.windows.is_empty()).collect(),
            tag_keys: tag_keys
                .map(|(measurement, keys)| TagKeys { measurement, keys: Vec::from_iter(keys) })
                .collect(),
            inputs_with_numbers: inputs(|kinds| kinds.0),
            inputs_with_others: inputs(|kinds| kinds.1),
            is_field: self.untyped.iter().map(|key| key.is_field).collect(),
            was_missing: self.untyped.iter().map(|key| key.was_missing).collect(),
            readings: budget.readings() as u64,
            has_rows: false,
        }
    }

    /// Adds the groups of other containers.
    pub(crate) fn add_partial(&mut self, result: PartialResult, budget: &mut Budget) -> Result<(), Error> {
        let Selection { query, untyped, groups, .. } = self;
        budget.count_readings(usize::try_from(result.readings).unwrap_or(usize::MAX))?;
        for ((key, is_field), was_missing) in untyped.iter_mut().zip(result.is_field).zip(result.was_missing)
        {
            key.is_field |= is_field;
            key.was_missing |= was_missing;
            key.check()?;
        }
        let index = |input: u32| Some(input as usize).filter(|index| *index < query.plan.inputs.len());
        for input in result.inputs_with_numbers {
            groups.kinds.entry(index(input).ok_or_else(malformed)?).or_default().0 = true;
        }
        for input in result.inputs_with_others {
            groups.kinds.entry(index(input).ok_or_else(malformed)?).or_default().1 = true;
        }
        for TagKeys { measurement, keys } in &result.tag_keys {
            groups.note_tags(query, measurement, keys.iter(), budget)?;
        }
        for PartialGroup { measurement, tags, windows } in result.groups {
            let id = groups.group(query, &measurement, &tags, budget)?;
            for window in windows {
                let (index, start) = (index(window.input).ok_or_else(malformed)?, window.start);
                let (aggregate, state) =
                    query.plan.inputs[index].aggregate.zip(window.into_state()).ok_or_else(malformed)?;
                match groups.groups[id].windows[index].entry(start) {
                    Entry::Vacant(entry) => budget.charge(WINDOW_BYTES + entry.insert(state).heap_bytes())?,
                    Entry::Occupied(mut entry) => {
                        budget.release(entry.get().heap_bytes());
                        aggregate.merge(entry.get_mut(), state).then_some(()).ok_or_else(malformed)?;
                        budget.charge(entry.get().heap_bytes())?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Window {
    fn new(input: u32, start: i64, state: Accumulator) -> Window {
        let (number, time, state) = match state {
            Accumulator::Total { sum, count } => (sum, 0, State::Count(count)),
            Accumulator::Range { min, max } => (min, 0, State::Max(max)),
            Accumulator::Selected { time, value } => {
                let state = match value {
                    Value::Stored(number) => State::Stored(number.as_str().to_owned()),
                    Value::Computed(number) => State::Computed(number),
                    Value::Text(text) => State::Text(text.to_string()),
                    Value::Bool(value) => State::Bool(value),
                };
                (0.0, time, state)
            }
        };
        Window { input, start, number, time, state: Some(state) }
    }

    fn into_state(self) -> Option<Accumulator> {
        let value = match self.state? {
            State::Count(count) => return Some(Accumulator::Total { sum: self.number, count }),
            State::Max(max) => return Some(Accumulator::Range { min: self.number, max }),
            State::Stored(text) => Value::Stored(parse_number(&text)?),
            State::Computed(number) => Value::Computed(number),
            State::Text(text) => Value::Text(text.into()),
            State::Bool(value) => Value::Bool(value),
        };
        Some(Accumulator::Selected { time: self.time, value })
    }
}

fn malformed() -> Error {
    Error::invalid("a node has sent a malformed partial result")
}
