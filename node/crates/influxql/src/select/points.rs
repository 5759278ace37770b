//! Joins the readings of a container into points: the fields that one series has at one time.

use super::{Selection, groups::GroupId};
use crate::{
    Budget, Database, Error,
    database::{Tags, tag_bytes},
    value::Value,
};
use banyan_codec::readings::{Reading, Totals};
use std::{collections::HashMap, sync::Arc};

/// The size of an entry in a map apart from its texts, in bytes.
const ENTRY_BYTES: usize = 256;

type Quantity = (Option<Arc<str>>, Option<Arc<str>>);

/// The series of the current container.
#[derive(Default)]
pub(super) struct Points {
    container: String,
    /// The indexes of a quantity's series and of its field; `None` if the statement does not need it.
    places: HashMap<Quantity, Option<(usize, usize)>>,
    indexes: HashMap<(String, Arc<Tags>), usize>,
    series: Vec<Point>,
    /// The indexes of the series that have an incomplete point, and its time.
    open: Vec<usize>,
    time: i64,
    /// The size of all this, in bytes.
    bytes: usize,
}

/// A series with its incomplete point.
pub(super) struct Point {
    pub(super) group: GroupId,
    pub(super) tags: Arc<Tags>,
    /// True if the tags alone satisfy the condition.
    is_selected: bool,
    /// Each with its index in [`Selection::fields`].
    pub(super) fields: Vec<(usize, Value)>,
}

/// A key in a condition that may be a tag or a field. A point without it has an empty tag, but no field, and only the
/// readings show which one it is.
pub(super) struct UntypedKey {
    name: String,
    /// True if the test holds for an empty tag.
    accepts_empty: bool,
    pub(super) is_field: bool,
    /// True if a point was selected that lacks the key.
    pub(super) was_missing: bool,
}

impl UntypedKey {
    pub(super) fn new(name: &str, accepts_empty: bool) -> UntypedKey {
        UntypedKey { name: name.to_owned(), accepts_empty, is_field: false, was_missing: false }
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        if !(self.is_field && self.was_missing) {
            return Ok(());
        }
        let name = &self.name;
        Err(Error::invalid(format!(
            "some points lack {name:?}, which may be a tag or a field; write {name:?}::field"
        )))
    }
}

impl Point {
    pub(super) fn field(&self, index: usize) -> Option<&Value> {
        self.fields.iter().find(|(own, _)| *own == index).map(|(_, value)| value)
    }
}

impl Selection {
    /// Adds readings that are sorted by time.
    pub(crate) fn add_readings(
        &mut self,
        database: &Database,
        container: &str,
        readings: &[Reading],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        self.enter(container, budget)?;
        for Reading { time, name, value, unit } in readings {
            let Some((series, field)) = self.place(database, (name.clone(), unit.clone()), budget)? else {
                continue;
            };
            // A batch may have several values for one name and time.
            if time.0 != self.points.time || self.points.series[series].field(field).is_some() {
                self.complete_points(budget)?;
                self.points.time = time.0;
            }
            let fields = &mut self.points.series[series].fields;
            if fields.is_empty() {
                self.points.open.push(series);
            }
            fields.push((field, Value::of(value)));
        }
        Ok(())
    }

    pub(crate) fn add_consumption(
        &mut self,
        database: &Database,
        container: &str,
        totals: &[Totals],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        self.enter(container, budget)?;
        for row in totals {
            let quantity = (row.summary.name.clone(), row.summary.unit.clone());
            let place = self.place(database, quantity, budget)?;
            if self.untyped.iter().any(|key| key.is_field) {
                return Err(Error::unsupported("consumption() with a condition on a field"));
            }
            if let Some(((amount, _), (series, field))) =
                banyan_codec::internal::consumption_of(row).zip(place)
            {
                self.points.series[series].fields.push((field, Value::Stored(amount.clone())));
                self.points.open.push(series);
                // The first window may start before the period.
                self.points.time = row.summary.time.0.max(self.query.periods[0].start);
                self.complete_points(budget)?;
            }
        }
        Ok(())
    }

    pub(crate) fn complete_points(&mut self, budget: &mut Budget) -> Result<(), Error> {
        let Selection { query, fields, untyped, points, groups } = self;
        for index in points.open.drain(..) {
            let point = &mut points.series[index];
            let field = |name: &str| point.field(*fields.get(name)?);
            if point.is_selected
                || query
                    .select
                    .filter
                    .condition
                    .as_ref()
                    .is_none_or(|condition| condition.holds(&point.tags, &field))
            {
                for key in untyped.iter_mut().filter(|key| key.accepts_empty && !point.is_selected) {
                    key.was_missing |= field(&key.name).is_none() && !point.tags.contains_key(&key.name);
                    key.check()?;
                }
                groups.add(query, points.time, point, budget)?;
            }
            point.fields.clear();
        }
        Ok(())
    }

    fn enter(&mut self, container: &str, budget: &mut Budget) -> Result<(), Error> {
        if self.points.container != container {
            self.complete_points(budget)?;
            budget.release(self.points.bytes);
            self.points = Points { container: container.to_owned(), ..Points::default() };
        }
        Ok(())
    }

    fn place(
        &mut self,
        database: &Database,
        quantity: Quantity,
        budget: &mut Budget,
    ) -> Result<Option<(usize, usize)>, Error> {
        if let Some(place) = self.points.places.get(&quantity) {
            return Ok(*place);
        }
        let Selection { query, fields, untyped, points, groups } = self;
        let filter = &query.select.filter;
        let mut series = database.series(&points.container, quantity.0.as_deref(), quantity.1.as_deref());
        let mut bytes = ENTRY_BYTES + quantity.0.as_deref().map_or(0, str::len);
        let mut place = None;
        if series.select_measurement(filter) {
            groups.note_tags(query, series.measurement, series.tags.keys(), budget)?;
            for key in untyped.iter_mut().filter(|key| key.name == series.field) {
                key.is_field = true;
                key.check()?;
            }
            if query.plan.has_wildcard && !fields.contains_key(&*series.field) {
                budget.charge(ENTRY_BYTES + series.field.len())?;
                fields.insert(series.field.to_string(), fields.len());
            }
            let holds = filter
                .condition
                .as_ref()
                .map_or(Some(true), |condition| condition.holds_for_series(&series.tags));
            if let Some(field) = fields.get(&*series.field).filter(|_| holds != Some(false)) {
                let tags = Arc::new(series.tags);
                let known = points.series.len();
                let index =
                    *points.indexes.entry((series.measurement.to_owned(), tags.clone())).or_insert(known);
                if index == known {
                    bytes += ENTRY_BYTES + tag_bytes(&tags);
                    let group = groups.group(query, series.measurement, &tags, budget)?;
                    points.series.push(Point {
                        group,
                        tags,
                        is_selected: holds.is_some(),
                        fields: Vec::new(),
                    });
                }
                place = Some((index, *field));
            }
        }
        points.bytes += bytes;
        points.places.insert(quantity, place);
        budget.charge(bytes).map(|()| place)
    }
}
