//! The data model of a device: its parameters by their full names.
//!
//! A name with `{i}`, the standard's notation for tables, is a template: AddObject copies it, and it is otherwise
//! invisible.

use std::collections::BTreeMap;
use std::iter::once;
use std::ops::Bound;

use super::message::code;
use super::quirks::Quirks;

/// Placeholder for the row number in a template's names.
const ROW: &str = "{i}";

/// Type of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Text,
    Boolean,
    Int,
    UnsignedInt,
    DateTime,
    Base64,
}

impl Kind {
    /// Returns the name of the type in XML Schema.
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Text => "string",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::UnsignedInt => "unsignedInt",
            Kind::DateTime => "dateTime",
            Kind::Base64 => "base64",
        }
    }

    fn has(self, value: &str, habits: Quirks) -> bool {
        match self {
            Kind::Text | Kind::Base64 => true,
            Kind::Boolean if habits.numeric_booleans => matches!(value, "0" | "1"),
            Kind::Boolean => matches!(value, "0" | "1" | "true" | "false"),
            Kind::Int => value.parse::<i32>().is_ok(),
            Kind::UnsignedInt => value.parse::<u32>().is_ok(),
            Kind::DateTime => {
                value.get(10..11) == Some("T") && !(habits.whole_seconds && value.contains('.'))
            }
        }
    }
}

/// A parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter {
    /// The value as text.
    pub value: String,
    /// The type.
    pub kind: Kind,
    /// True if the server may set it.
    pub is_writable: bool,
    /// Whether changes are not reported (0), reported with the next Inform (1) or reported immediately (2).
    pub notification: u8,
}

impl Parameter {
    /// Creates a parameter that only the device itself changes.
    pub fn read_only(kind: Kind, value: &str) -> Parameter {
        Parameter { value: value.to_owned(), kind, is_writable: false, notification: 0 }
    }

    /// Creates a parameter that the server may set.
    pub fn writable(kind: Kind, value: &str) -> Parameter {
        Parameter { is_writable: true, ..Parameter::read_only(kind, value) }
    }
}

/// All parameters, and the templates of tables.
#[derive(Clone, Debug, Default)]
pub(super) struct DataModel(BTreeMap<String, Parameter>);

impl FromIterator<(String, Parameter)> for DataModel {
    fn from_iter<I: IntoIterator<Item = (String, Parameter)>>(parameters: I) -> DataModel {
        DataModel(parameters.into_iter().collect())
    }
}

impl DataModel {
    /// Returns the parameter with this name.
    pub(super) fn get(&self, name: &str) -> Option<&Parameter> {
        self.find(name).map(|(_, parameter)| parameter)
    }

    fn find(&self, name: &str) -> Option<(&str, &Parameter)> {
        let entry = self.0.get_key_value(name).filter(|_| !name.contains(ROW));
        entry.map(|(name, parameter)| (name.as_str(), parameter))
    }

    /// Returns the parameter with this name, to change it.
    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Parameter> {
        self.0.get_mut(name).filter(|_| !name.contains(ROW))
    }

    fn below<'a>(&'a self, path: &str) -> impl Iterator<Item = (&'a str, &'a Parameter)> + use<'a> {
        let path = path.to_owned();
        let from = self.0.range::<str, _>((Bound::Included(path.as_str()), Bound::Unbounded));
        from.take_while(move |(name, _)| name.starts_with(&path))
            .map(|(name, parameter)| (name.as_str(), parameter))
    }

    /// Returns the parameter with this name, or all below a path that ends with a dot; `None` if there is no such name
    /// or path.
    pub(super) fn select(&self, name: &str) -> Option<Vec<(&str, &Parameter)>> {
        if !is_path(name) {
            return self.find(name).map(|found| vec![found]);
        }
        let mut below = self.below(name).peekable();
        below.peek()?;
        Some(below.filter(|(name, _)| !name.contains(ROW)).collect())
    }

    /// Returns the names of the objects and parameters at and below a path, or only those directly below it, and
    /// whether the server may change them. `None` if there is no such path.
    pub(super) fn names(&self, path: &str, next_level: bool) -> Option<BTreeMap<&str, bool>> {
        if !is_path(path) {
            return self.find(path).map(|(name, parameter)| BTreeMap::from([(name, parameter.is_writable)]));
        }
        let mut below = self.below(path).peekable();
        below.peek()?;
        let mut names = BTreeMap::new();
        for (name, parameter) in below {
            let prefix = name.split(ROW).next().unwrap_or_default();
            let ends = prefix.match_indices('.').map(|(at, _)| at + 1).chain(once(prefix.len()));
            let first = if next_level { path.len() + 1 } else { path.len().max(1) };
            let levels = if next_level { 1 } else { usize::MAX };
            for end in ends.filter(|end| *end >= first).take(levels) {
                let name = &prefix[..end];
                let is_writable =
                    if is_path(name) { self.is_changeable(name) } else { parameter.is_writable };
                names.insert(name, is_writable);
            }
        }
        Some(names)
    }

    /// Returns true for tables, to which rows are added, and for their rows, which can be deleted.
    fn is_changeable(&self, object: &str) -> bool {
        self.is_table(object) || self.is_row(object)
    }

    fn is_table(&self, object: &str) -> bool {
        self.below(&format!("{object}{ROW}.")).next().is_some()
    }

    fn is_row(&self, object: &str) -> bool {
        let parts = object.strip_suffix('.').and_then(|object| object.rsplit_once('.'));
        parts.is_some_and(|(table, row)| row.parse::<u32>().is_ok() && self.is_table(&format!("{table}.")))
    }

    /// Returns the fault code if the server cannot set this value. `kind` is the type that the server specified.
    pub(super) fn refusal(&self, name: &str, kind: &str, value: &str, habits: Quirks) -> Option<u16> {
        match self.get(name) {
            None => Some(code::INVALID_NAME),
            Some(parameter) if !parameter.is_writable => Some(code::NOT_WRITABLE),
            Some(parameter) if kind != parameter.kind.name() => Some(code::INVALID_TYPE),
            Some(parameter) => (!parameter.kind.has(value, habits)).then_some(code::INVALID_VALUE),
        }
    }

    /// Adds a row to a table and returns its number; `None` if there is no such table.
    pub(super) fn add_row(&mut self, table: &str) -> Option<u32> {
        let template = format!("{table}{ROW}.");
        let row =
            self.below(table).filter_map(|(name, _)| name[table.len()..].split('.').next()?.parse().ok());
        let row = row.max().unwrap_or(0) + 1;
        let copy = |(name, parameter): (&str, &Parameter)| {
            (format!("{table}{row}.{}", &name[template.len()..]), parameter.clone())
        };
        let new_parameters: Vec<_> = self.below(&template).map(copy).collect();
        let exists = !new_parameters.is_empty();
        self.0.extend(new_parameters);
        exists.then_some(row)
    }

    /// Deletes a row of a table. Returns false if there is none of this name.
    pub(super) fn delete_row(&mut self, row: &str) -> bool {
        let exists = self.is_row(row) && self.below(row).next().is_some();
        if exists {
            self.0.retain(|name, _| !name.starts_with(row));
        }
        exists
    }
}

/// Returns true for the name of an object, and for the empty name, which selects everything.
pub(super) fn is_path(name: &str) -> bool {
    name.is_empty() || name.ends_with('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn model() -> DataModel {
        let names = ["D.A.X", "D.A.Y", "D.T.{i}.On", "D.T.{i}.Sub.{i}.Z", "D.Z"];
        names.map(|name| (name.to_owned(), Parameter::writable(Kind::Boolean, "0"))).into_iter().collect()
    }

    #[test]
    fn names_are_listed_by_level() {
        let model = model();
        let check = |path: &str, next_level: bool, expected: &[&str]| {
            let names = model.names(path, next_level).map(|names| names.into_keys().collect::<Vec<_>>());
            assert_eq!(names.unwrap_or_default(), expected, "{path}");
        };
        check("", true, &["D."]);
        check("D.", true, &["D.A.", "D.T.", "D.Z"]);
        check("D.", false, &["D.", "D.A.", "D.A.X", "D.A.Y", "D.T.", "D.Z"]);
        check("D.A.X", false, &["D.A.X"]);
        check("D.T.", true, &[]);
        assert_eq!(model.names("D.B.", true), None);
        assert_eq!(model.names("D.T.{i}.On", false), None, "a template is not a parameter");
    }

    #[test]
    fn rows_are_added_and_deleted() {
        let mut model = model();
        assert_eq!(
            (model.add_row("D.T."), model.add_row("D.T."), model.add_row("D.A.")),
            (Some(1), Some(2), None)
        );
        assert_eq!(model.add_row("D.T.2.Sub."), Some(1));
        let names: Vec<_> = model.select("D.T.").unwrap().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["D.T.1.On", "D.T.2.On", "D.T.2.Sub.1.Z"]);
        assert_eq!(model.names("D.T.", true), Some(BTreeMap::from([("D.T.1.", true), ("D.T.2.", true)])));
        assert!(model.delete_row("D.T.2.") && !model.delete_row("D.T.2.") && !model.delete_row("D.A."));
        assert_eq!(model.select("D.T.").map(|found| found.len()), Some(1));
    }
}
