//! Partial addressing below an attribute (TS 102 921 10.39, docs/standard/procedures.md 6): selecting and editing parts
//! of it.
//!
//! An accessor continues from an attribute with field names (`announceTo/sclList`) and list entries. An entry with a
//! simple value is named by its value (`members/%2Fm2m%2Fx`), an aPoCPath by its path, and any other entry by its id
//! (`permissions/p1/permissionFlags/READ`). The tables determine the kind of each segment, so an accessor can be
//! validated without a value. A repeated field with sibling fields cannot be addressed, because its entries have no
//! names.

use crate::{
    Refusal, StatusCode, Value,
    tables::{AttributeDef, FieldDef, FieldKind, Mode, Shape, struct_def},
    value::Struct,
};

/// The part that an accessor selects.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Part<'a> {
    /// A single element.
    Element {
        /// Its name.
        name: &'static str,
        /// Its value.
        value: &'a Value,
    },
    /// A simple value in a list. The response only confirms that it exists.
    Member,
}

/// A change of one attribute at an accessor.
#[derive(Clone, PartialEq, Debug)]
pub enum Edit {
    /// Adds an entry to the list.
    Add(Value),
    /// Replaces the value, or sets an optional field.
    Put(Value),
    /// Removes the entry, the optional field, or the whole attribute.
    Remove,
}

/// Returns the part that the segments below an attribute select, or `None`.
pub fn select<'a>(field: &'static FieldDef, value: &'a Value, at: &[String]) -> Option<Part<'a>> {
    let Some((first, rest)) = at.split_first() else {
        return Some(Part::Element { name: field.name, value });
    };
    let below = child(field, first)?;
    match value {
        Value::List(entries) => (rest.is_empty() && entries.contains(first)).then_some(Part::Member),
        Value::Struct(fields) => match &fields.fields.get(find(fields, field, first)?)?.1 {
            Value::Text(_) if entry(field).is_some() => rest.is_empty().then_some(Part::Member),
            found => select(below, found, rest),
        },
        _ => None,
    }
}

/// Returns the field that an accessor names according to the tables, whatever the value is.
pub fn field_at(field: &'static FieldDef, at: &[String]) -> Option<&'static FieldDef> {
    at.iter().try_fold(field, |field, segment| child(field, segment))
}

/// Returns the repeated field of a list: `searchString` in searchStrings, `permission` in permissions. `None` if the
/// field is not a list.
pub fn entry(field: &'static FieldDef) -> Option<&'static FieldDef> {
    let fields = match field.shape {
        Shape::UriList | Shape::StringList => struct_def(field.xsd_type.strip_prefix("m2m:")?)?.fields,
        Shape::Struct(name) => struct_def(name)?.fields,
        _ => return None,
    };
    match fields {
        [only] if only.max != Some(1) => Some(only),
        _ => None,
    }
}

/// Returns the name of an entry; `None` if it has none and cannot be addressed.
pub fn entry_name(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text),
        Value::Struct(fields) => match fields.get("id").or_else(|| fields.get("path"))? {
            // An aPoCPath may be written with or without its leading slash.
            Value::Text(text) => Some(text.strip_prefix('/').unwrap_or(text)),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the attribute after an edit; `None` if it was removed. Every replica applies the edit to the current value,
/// so simultaneous edits of different entries all survive.
///
/// # Errors
/// NOT_FOUND if nothing is selected, CONFLICT if the entry exists already, BAD_REQUEST for a mandatory part.
pub fn edited(
    attribute: &'static AttributeDef,
    current: Option<&Value>,
    at: &[String],
    edit: &Edit,
) -> Result<Option<Value>, Refusal> {
    let field = &attribute.field;
    let must_stay = attribute.create == Mode::Mandatory || attribute.update == Mode::Mandatory;
    let stays = || Refusal::attribute(field.name, "is mandatory and cannot be removed");
    let mut value = match (current, edit) {
        (Some(_), Edit::Remove) if at.is_empty() => {
            return if must_stay { Err(stays()) } else { Ok(None) };
        }
        (Some(current), _) => current.clone(),
        (None, Edit::Add(_)) if at.is_empty() => empty(field)?,
        (None, _) => return Err(Refusal::not_found()),
    };
    apply(field, &mut value, at, edit)?;
    if must_stay && *edit == Edit::Remove && is_empty(&value) {
        return Err(stays());
    }
    Ok(Some(value))
}

fn apply(field: &'static FieldDef, value: &mut Value, at: &[String], edit: &Edit) -> Result<(), Refusal> {
    let Some((first, rest)) = at.split_first() else {
        return match edit {
            Edit::Add(added) => add(field, value, added),
            Edit::Put(put) => {
                *value = put.clone();
                Ok(())
            }
            // A value is removed from its parent, one level up, and cannot remove itself.
            Edit::Remove => Err(Refusal::attribute(field.name, "cannot be removed")),
        };
    };
    let below = child(field, first).ok_or_else(Refusal::not_found)?;
    let is_entry = entry(field).is_some();
    match value {
        Value::List(entries) => {
            let position = entries.iter().position(|entry| entry == first).ok_or_else(Refusal::not_found)?;
            allow_only_removal(below, rest, edit)?;
            entries.remove(position);
            Ok(())
        }
        Value::Struct(fields) => {
            let position = find(fields, field, first);
            match (position, rest, edit) {
                (Some(found), _, _) if is_entry && matches!(fields.fields[found].1, Value::Text(_)) => {
                    allow_only_removal(below, rest, edit)?;
                    fields.fields.remove(found);
                    Ok(())
                }
                (Some(found), [], Edit::Remove) => {
                    if !is_entry && below.min > 0 {
                        let why = format_args!("{} is mandatory and cannot be removed", below.name);
                        return Err(Refusal::attribute(field.name, why));
                    }
                    fields.fields.remove(found);
                    Ok(())
                }
                (Some(found), ..) => apply(below, &mut fields.fields[found].1, rest, edit),
                (None, [], Edit::Put(put)) if !is_entry => {
                    insert(fields, below, put.clone());
                    Ok(())
                }
                (None, ..) => Err(Refusal::not_found()),
            }
        }
        _ => Err(Refusal::not_found()),
    }
}

fn add(field: &'static FieldDef, value: &mut Value, added: &Value) -> Result<(), Refusal> {
    let name = entry_name(added);
    let check_absent = |is_there: bool| {
        if is_there {
            Err(Refusal::new(
                StatusCode::Conflict,
                format!("{}: {} already exists", field.name, name.unwrap_or_default()),
            ))
        } else {
            Ok(())
        }
    };
    match (value, added, entry(field)) {
        (Value::List(entries), Value::Text(text), Some(_)) => {
            check_absent(entries.contains(text))?;
            entries.push(text.clone());
            Ok(())
        }
        (Value::Struct(fields), added, Some(entry)) => {
            check_absent(name.is_some() && fields.fields.iter().any(|(_, known)| entry_name(known) == name))?;
            fields.fields.push((entry.name, added.clone()));
            Ok(())
        }
        _ => Err(Refusal::attribute(field.name, "is not a list, so no entry can be added")),
    }
}

/// Allows only the removal of a simple entry: its value is its name, so there is nothing else to write.
fn allow_only_removal(entry: &FieldDef, rest: &[String], edit: &Edit) -> Result<(), Refusal> {
    match (rest, edit) {
        ([], Edit::Remove) => Ok(()),
        ([], _) => {
            let why = "a list entry cannot be updated; remove it and add a new one";
            Err(Refusal::attribute(entry.name, why))
        }
        _ => Err(Refusal::not_found()),
    }
}

/// Returns the field one segment below, according to the tables.
fn child(field: &'static FieldDef, segment: &str) -> Option<&'static FieldDef> {
    if let Some(entry) = entry(field) {
        return Some(entry);
    }
    let Shape::Struct(name) = field.shape else { return None };
    let fields = struct_def(name)?.fields.iter();
    fields.into_iter().find(|f| f.name == segment && f.max == Some(1) && f.kind == FieldKind::Element)
}

/// Returns the position of the field that a segment names in a struct.
fn find(fields: &Struct, of: &'static FieldDef, segment: &str) -> Option<usize> {
    let is_entry = entry(of).is_some();
    let segment_name = segment.strip_prefix('/').unwrap_or(segment);
    fields.fields.iter().position(|(name, value)| match (is_entry, value) {
        (true, Value::Text(text)) => text == segment,
        (true, value) => entry_name(value) == Some(segment_name),
        (false, _) => *name == segment,
    })
}

/// Inserts a field in the order of the tables.
fn insert(fields: &mut Struct, field: &'static FieldDef, value: Value) {
    let order = struct_def(fields.name).map_or(&[][..], |def| def.fields);
    let rank = |name: &str| order.iter().position(|field| field.name == name).unwrap_or(usize::MAX);
    let at = fields.fields.iter().position(|(name, _)| rank(name) > rank(field.name));
    fields.fields.insert(at.unwrap_or(fields.fields.len()), (field.name, value));
}

fn empty(field: &'static FieldDef) -> Result<Value, Refusal> {
    match (field.shape, entry(field)) {
        (Shape::UriList | Shape::StringList, _) => Ok(Value::List(Vec::new())),
        (Shape::Struct(name), Some(_)) => Ok(Value::Struct(Struct { name, fields: Vec::new() })),
        _ => Err(Refusal::not_found()),
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::List(entries) => entries.is_empty(),
        Value::Struct(fields) => fields.fields.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
