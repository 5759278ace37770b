//! Evaluates `SHOW` statements from the newest reading of each name.

use crate::{
    Budget, Database, Error, Response, Scan, ScanKind,
    condition::Test,
    database::Tags,
    response::Table,
    syntax::{Show, Subject},
    value::Value,
};
use banyan_codec::readings::{self, Reading};
use std::collections::{BTreeMap, BTreeSet};

/// The size of an entry in a map apart from its texts, in bytes.
const ENTRY_BYTES: usize = 160;

pub(crate) struct Listing {
    show: Show,
    /// The rows of each series in the result.
    tables: BTreeMap<String, BTreeSet<Vec<String>>>,
}

impl Listing {
    pub(crate) fn new(show: Show) -> Result<Listing, Error> {
        let mut has_field = false;
        if let Some(condition) = &show.filter.condition {
            condition.visit(&mut |key, test| has_field |= !key.may_be_tag || !matches!(test, Test::Text(..)));
        }
        if has_field {
            return Err(Error::unsupported("a condition on a field in SHOW"));
        }
        Ok(Listing { show, tables: BTreeMap::new() })
    }

    pub(crate) fn lists_databases(&self) -> bool {
        matches!(self.show.subject, Subject::Databases)
    }

    pub(crate) fn scans(&self, database: &Database) -> Vec<Scan> {
        if let Subject::RetentionPolicies = self.show.subject {
            return Vec::new();
        }
        let (since, until) = (self.show.filter.period.since(), self.show.filter.period.until());
        let scan = |pattern| Scan {
            pattern,
            names: Vec::new(),
            since,
            until,
            kind: ScanKind::Newest,
            statement: None,
        };
        database.patterns(&self.show.filter).into_iter().map(scan).collect()
    }

    pub(crate) fn add(
        &mut self,
        database: &Database,
        container: &str,
        readings: &[Reading],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        let Show { subject, filter, .. } = &self.show;
        let mut insert = |table: &str, row: &[&str]| {
            let is_new = self
                .tables
                .entry(table.to_owned())
                .or_default()
                .insert(row.iter().map(|cell| (*cell).to_owned()).collect());
            budget.charge(
                usize::from(is_new)
                    * (ENTRY_BYTES + table.len() + row.iter().map(|cell| cell.len()).sum::<usize>()),
            )
        };
        for Reading { name, value, unit, .. } in readings {
            let mut series = database.series(container, name.as_deref(), unit.as_deref());
            if !series.select_measurement(filter)
                || filter
                    .condition
                    .as_ref()
                    .is_some_and(|condition| !condition.holds(&series.tags, &|_| None))
            {
                continue;
            }
            match subject {
                Subject::Databases if container.starts_with('/') => {}
                Subject::Databases => insert("databases", &[Database::name_of(container)])?,
                Subject::RetentionPolicies => {}
                Subject::Measurements => insert("measurements", &[series.measurement])?,
                Subject::FieldKeys => insert(series.measurement, &[&series.field, type_name(value)])?,
                Subject::TagKeys => {
                    series.tags.keys().try_for_each(|key| insert(series.measurement, &[key]))?
                }
                Subject::TagValues(keys, is_negated) => {
                    let mut tags = series.tags.iter().filter(|(key, _)| keys.matches(key) != *is_negated);
                    tags.try_for_each(|(key, value)| insert(series.measurement, &[key, value]))?;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn finish(self, response: &mut Response, budget: &mut Budget) -> Result<(), Error> {
        let columns: &[&str] = match self.show.subject {
            Subject::Databases | Subject::Measurements => &["name"],
            Subject::RetentionPolicies => &["name", "duration", "shardGroupDuration", "replicaN", "default"],
            Subject::FieldKeys => &["fieldKey", "fieldType"],
            Subject::TagKeys => &["tagKey"],
            Subject::TagValues(..) => &["key", "value"],
        };
        let columns: Vec<String> = columns.iter().map(|column| (*column).to_owned()).collect();
        let table = Table { name: None, tags: &Tags::new(), columns: &columns, zone: None };
        let text = |text: &str| Some(Value::Text(text.into()));
        if let Subject::RetentionPolicies = self.show.subject {
            // Grafana needs a policy for its menu. These are the values of InfluxDB's default one.
            let row = [
                text("autogen"),
                text("0s"),
                text("168h0m0s"),
                Some(Value::Computed(1.0)),
                Some(Value::Bool(true)),
            ];
            return response.add_series(&table, [(0, row)].into_iter(), budget);
        }
        for (name, rows) in &self.tables {
            let rows = self.show.rows.of(rows).map(|row| (0, row.iter().map(|cell| text(cell))));
            response.add_series(&Table { name: Some(name), ..table }, rows, budget)?;
        }
        Ok(())
    }
}

fn type_name(value: &readings::Value) -> &'static str {
    match value {
        readings::Value::Number(_) => "float",
        readings::Value::Text(_) => "string",
        readings::Value::Bool(_) => "boolean",
    }
}
