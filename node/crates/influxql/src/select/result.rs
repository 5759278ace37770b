//! Turns the collected groups into the series of a result.

use super::{
    Query, Selection,
    aggregate::{Accumulator, Aggregate},
    groups::{Group, RawPoint},
    transform::{self, Transform},
};
use crate::{
    Budget, Error, Response,
    database::Tags,
    response::Table,
    syntax::{Fill, Key, NANOS_PER_MILLI},
    value::{Row, Value},
};
use banyan_model::Timestamp;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

/// The size of a value while its series is being written, in bytes.
const VALUE_BYTES: usize = 2 * size_of::<(i64, Option<Value>)>();

/// The values of an input, in the order of the result.
type Column = Vec<(i64, Option<Value>)>;

impl Selection {
    pub(crate) fn finish(mut self, response: &mut Response, budget: &mut Budget) -> Result<(), Error> {
        self.complete_points(budget)?;
        if let Some((index, _)) = self.groups.kinds.iter().find(|(_, kinds)| **kinds == (false, true)) {
            return Err(not_a_number(&self.query.plan.inputs[*index].key));
        }
        if self.query.plan.has_wildcard {
            self.expand_wildcard();
        }
        let Selection { query, mut groups, .. } = self;
        let mut measurements: BTreeMap<String, BTreeMap<Tags, Group>> = BTreeMap::new();
        for ((measurement, mut tags), id) in groups.ids {
            let group = mem::take(&mut groups.groups[id]);
            if !group.points.is_empty() || group.windows.iter().any(|windows| !windows.is_empty()) {
                let named = query.select.group_by.iter().filter_map(|matcher| matcher.names()).flatten();
                let seen = groups.tag_keys.get(&measurement).into_iter().flatten().map(String::as_str);
                for key in named.chain(seen.filter(|key| query.is_grouped_by(key))) {
                    if !tags.contains_key(key) {
                        budget.charge(2 * size_of::<[String; 2]>() + key.len())?;
                        tags.insert(key.to_owned(), String::new());
                    }
                }
                measurements.entry(measurement).or_default().insert(tags, group);
            }
        }
        let mut all = Vec::new();
        for (measurement, groups) in &mut measurements {
            all.extend(
                query.select.series.of(mem::take(groups)).map(|(tags, group)| (measurement, tags, group)),
            );
        }
        if query.select.is_descending {
            all.reverse();
        }
        for (measurement, tags, group) in all {
            let table = Table {
                name: Some(measurement),
                tags: &tags,
                columns: &query.plan.columns,
                zone: Some(query.select.zone),
            };
            query.write(group, &table, response, budget)?;
        }
        Ok(())
    }

    fn expand_wildcard(&mut self) {
        let tags = self.groups.tag_keys.values().flatten().filter(|key| !self.query.is_grouped_by(key));
        let names: BTreeSet<&String> = tags.chain(self.fields.keys()).collect();
        self.query.input_fields =
            names.iter().map(|name| self.fields.get(*name).copied().unwrap_or(usize::MAX)).collect();
        let key = |name: &String| Key { name: name.clone(), may_be_tag: true, may_be_field: true };
        self.query.plan.expand(names.into_iter().map(key));
    }
}

impl Query {
    fn write(
        &self,
        mut group: Group,
        table: &Table<'_>,
        response: &mut Response,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        group.sort_points(self);
        let mut write = |rows: &mut dyn Iterator<Item = Row>, budget: &mut Budget| {
            let rows = self.select.rows.of(rows).map(|(time, inputs)| {
                (self.nanos(time), self.plan.formulas.iter().map(move |formula| formula.evaluate(&inputs)))
            });
            response.add_series(table, rows, budget)
        };
        let inputs = 0..self.plan.inputs.len();
        if !self.plan.has_aggregates() && !self.plan.has_transforms() {
            let row =
                |point: &RawPoint| (point.time, inputs.clone().map(|index| self.raw(point, index)).collect());
            return write(&mut group.points.iter().map(row), budget);
        }
        let charged = budget.bytes();
        let mut windows = group.windows.into_iter();
        let mut columns = Vec::new();
        for index in inputs {
            let column = match windows.next() {
                Some(windows) => self.aggregated(index, windows, budget)?,
                None => {
                    budget.charge(group.points.len() * VALUE_BYTES)?;
                    group.points.iter().map(|point| (point.time, self.raw(point, index))).collect()
                }
            };
            columns.push(self.transformed(index, column)?.into_iter().peekable());
        }
        let column_bytes = budget.bytes() - charged;
        // The value of each column in a row for which it has none.
        let number =
            if let Fill::Number(number) = self.select.fill { Some(Value::Computed(number)) } else { None };
        let mut missing = vec![number; columns.len()];
        let mut rows = std::iter::from_fn(|| {
            let times = columns.iter_mut().filter_map(|column| Some(column.peek()?.0));
            let time = if self.select.is_descending { times.max() } else { times.min() }?;
            let values = columns.iter_mut().zip(&mut missing).map(|(column, missing)| {
                let Some((_, value)) = column.next_if(|(own, _)| *own == time) else {
                    return missing.clone();
                };
                if self.select.fill == Fill::Previous {
                    missing.clone_from(&value);
                }
                value
            });
            Some((time, values.collect()))
        });
        write(&mut rows, budget)?;
        budget.release(column_bytes);
        Ok(())
    }

    /// Converts the time of a row. The one window of a statement without `GROUP BY time()` has the start of the period.
    fn nanos(&self, time: i64) -> i128 {
        if time == Timestamp::FIRST.0 && self.select.windows.is_none() {
            self.select.filter.period.first.unwrap_or(0)
        } else {
            i128::from(time) * NANOS_PER_MILLI
        }
    }

    fn raw(&self, point: &RawPoint, index: usize) -> Option<Value> {
        let key = &self.plan.inputs[index].key;
        let field = point.fields.iter().find(|(field, _)| *field == self.input_fields[index]);
        let tag = || point.tags.as_ref().filter(|_| key.may_be_tag)?.get(&key.name);
        field.map(|(_, value)| value.clone()).or_else(|| Some(Value::Text(tag()?.as_str().into())))
    }

    fn aggregated(
        &self,
        index: usize,
        mut windows: BTreeMap<i64, Accumulator>,
        budget: &mut Budget,
    ) -> Result<Column, Error> {
        let (Some(aggregate), Some(&first)) = (self.plan.inputs[index].aggregate, windows.keys().next())
        else {
            return Ok(Column::new());
        };
        let mut column = Column::new();
        if self.select.windows.is_none() || self.select.fill == Fill::None {
            budget.charge(windows.len() * VALUE_BYTES)?;
            let has_own_time = self.select.windows.is_none() && self.plan.has_one_call();
            column.extend(windows.into_iter().map(|(start, state)| {
                let (time, value) = aggregate.finish(state);
                (time.filter(|_| has_own_time).unwrap_or(start), Some(value))
            }));
        } else {
            let period = &self.periods[index];
            let mut time =
                Timestamp(if self.select.filter.period.first.is_some() { period.start } else { first });
            while time.0 < period.end {
                budget.charge(VALUE_BYTES)?;
                let start = self.interval.begin(time).0;
                column.push((start, windows.remove(&start).map(|state| aggregate.finish(state).1)));
                time = banyan_codec::internal::interval_end(self.interval, time);
            }
        }
        if self.select.is_descending {
            column.reverse();
        }
        let is_count = aggregate == Aggregate::Count && self.select.fill == Fill::Null;
        transform::fill(&mut column, if is_count { Fill::Number(0.0) } else { self.select.fill });
        Ok(column)
    }

    fn transformed(&self, index: usize, column: Column) -> Result<Column, Error> {
        let input = &self.plan.inputs[index];
        if input.transforms.is_empty() {
            return Ok(column);
        }
        let points: Vec<_> =
            column.iter().filter_map(|(time, value)| Some((*time, value.as_ref()?.number()?))).collect();
        if points.is_empty() && column.iter().any(|(_, value)| value.is_some()) {
            return Err(not_a_number(&input.key));
        }
        let points =
            input.transforms.iter().fold(points, |points, transform: &Transform| transform.apply(points));
        Ok(points.into_iter().map(|(time, value)| (time, Some(Value::Computed(value)))).collect())
    }
}

fn not_a_number(key: &Key) -> Error {
    Error::invalid(format!("the field {:?} has no numbers; use first(), last() or count()", key.name))
}
