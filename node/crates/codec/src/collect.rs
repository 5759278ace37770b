//! Collects the fields of one element or object during parsing. Checks duplicates, choices and limits, and restores the
//! schema order.

use crate::schema::{self, Fields};
use banyan_model::{
    Value,
    tables::{FieldDef, FieldKind, Shape},
    value::Element,
};
use std::borrow::Cow;

/// The reason for rejecting a value, without the element name.
pub(crate) type Reason = Cow<'static, str>;

/// Field values, keyed by their index in the tables.
pub(crate) struct Collector {
    fields: Fields,
    values: Vec<(usize, Value)>,
    /// One bit for each field; a test checks that no type in the tables has 128 or more.
    seen: u128,
    /// Position of the last field found, since documents mostly follow the schema's order.
    hint: usize,
    /// Number of consecutive values of the last field.
    run: usize,
}

impl Collector {
    pub(crate) fn new(fields: Fields) -> Collector {
        Collector { fields, values: Vec::new(), seen: 0, hint: 0, run: 0 }
    }

    /// Returns the first field that matches `is_it`. The search starts at the previous match and wraps around.
    pub(crate) fn find(&mut self, is_it: impl Fn(&FieldDef) -> bool) -> Option<usize> {
        let len = self.fields.len();
        let index = (self.hint..len).chain(0..self.hint).find(|&index| is_it(self.fields.get(index)))?;
        self.hint = index;
        Some(index)
    }

    pub(crate) fn field(&self, index: usize) -> &'static FieldDef {
        self.fields.get(index)
    }

    /// Returns the field for character content, if there is one.
    pub(crate) fn text_field(&self) -> Option<usize> {
        (0..self.fields.len()).find(|&index| self.fields.get(index).kind == FieldKind::Text)
    }

    /// Checks that one more value of this field is allowed. Call it before reading the value, so that no work is
    /// wasted.
    pub(crate) fn admit(&self, index: usize) -> Result<(), Reason> {
        let field = self.fields.get(index);
        if self.seen & (1 << index) != 0 {
            match field.max {
                Some(1) => return Err("appears more than once".into()),
                Some(max) if self.values.iter().filter(|(at, _)| *at == index).count() >= max as usize => {
                    return Err(format!("appears more than {max} times").into());
                }
                _ => {}
            }
        } else if !field.choice.is_empty()
            && let Some((other, _)) =
                self.values.iter().find(|(at, _)| self.fields.get(*at).choice == field.choice)
        {
            return Err(format!("cannot be combined with {}", self.fields.get(*other).name).into());
        }
        Ok(())
    }

    /// Adds a value that `admit` has allowed.
    pub(crate) fn push(&mut self, index: usize, value: Value) {
        self.run = self.ordinal(index);
        self.seen |= 1 << index;
        self.values.push((index, value));
    }

    /// Returns the position of this field's next value among its consecutive values, from 1.
    pub(crate) fn ordinal(&self, index: usize) -> usize {
        if self.values.last().is_some_and(|(last, _)| *last == index) { self.run + 1 } else { 1 }
    }

    /// Adds an element under a wildcard field; all of them are children of one `Value::Any`.
    pub(crate) fn push_foreign(&mut self, index: usize, element: Element) {
        let holder = self.values.iter_mut().find(|(at, _)| *at == index);
        if let Some((_, Value::Any(holder))) = holder {
            holder.children.push(element);
        } else {
            self.push(index, Value::Any(Element { children: vec![element], ..Element::default() }));
        }
    }

    /// Checks that one more element is allowed under a wildcard field.
    pub(crate) fn admit_foreign(&self, index: usize) -> Result<(), Reason> {
        let entry = self.values.iter().find(|(at, _)| *at == index);
        match (entry, self.fields.get(index).max) {
            (Some((_, Value::Any(holder))), Some(max)) if holder.children.len() >= max as usize => {
                Err(format!("too many elements (at most {max})").into())
            }
            _ => Ok(()),
        }
    }

    /// Returns the values of a resource, in the order of the tables. Mandatory attributes are not checked, since they
    /// depend on the method.
    pub(crate) fn finish_resource(mut self) -> Vec<(&'static str, Value)> {
        if !self.values.is_sorted_by_key(|(index, _)| *index) {
            // The sort is stable, so a repeated field keeps its order.
            self.values.sort_by_key(|(index, _)| *index);
        }
        let fields = self.fields;
        self.values.into_iter().map(|(index, value)| (fields.get(index).name, value)).collect()
    }

    /// Returns the values of a struct, in table order. A missing list becomes an empty list, and fields that V1 lacks
    /// are generated (an id from `ordinal`). For any other missing required field, returns the field name and the
    /// reason as an error.
    pub(crate) fn finish_struct(
        mut self,
        owner: &str,
        ordinal: usize,
    ) -> Result<Vec<(&'static str, Value)>, (&'static str, Reason)> {
        for index in 0..self.fields.len() {
            let field = self.fields.get(index);
            if field.min == 0 || self.seen & (1 << index) != 0 || self.alternative_seen(field) {
                continue;
            }
            let value = match field.shape {
                Shape::UriList | Shape::StringList => Value::List(Vec::new()),
                _ if !schema::absent_in_v1(owner, field.name) => {
                    return Err((field.name, "is missing".into()));
                }
                Shape::Uri => Value::Text(String::new()),
                _ => Value::Text(ordinal.to_string()),
            };
            self.push(index, value);
        }
        Ok(self.finish_resource())
    }

    fn alternative_seen(&self, field: &FieldDef) -> bool {
        !field.choice.is_empty()
            && self.values.iter().any(|(at, _)| self.fields.get(*at).choice == field.choice)
    }
}

#[cfg(test)]
mod tests {
    use banyan_model::tables;

    #[test]
    fn every_type_and_struct_fits_the_bit_set() {
        assert!(tables::TYPES.iter().all(|t| t.attributes.len() <= 128));
        assert!(tables::STRUCTS.iter().all(|s| s.fields.len() <= 128));
    }
}
