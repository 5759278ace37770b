//! Validates a value against its type. Legacy clients send numbers and booleans as strings and a single item instead of
//! a list, so the result is the value in its standard form.

use super::{
    Dialect,
    value_type::{Member, ValueType},
    values::{members, text},
};
use banyan_model::Refusal;
use serde_json::Value as Json;

/// Maximum length of a value that an error message repeats.
const QUOTED_BYTES_MAX: usize = 60;

impl Dialect<'_> {
    /// Converts the value of the attribute `name` to its standard form, and returns true if that changed it.
    pub(super) fn conform(&self, name: &str, of: &ValueType, value: &mut Json) -> Result<bool, Refusal> {
        let is_changed = self.is_old && convert_legacy(of, value);
        let is_valid = match (of, &mut *value) {
            (ValueType::List(item), Json::Array(items)) => {
                let conform = |changed: bool, value| Ok(self.conform(name, item, value)? | changed);
                return items.iter_mut().try_fold(is_changed, conform);
            }
            (ValueType::Structure(known), Json::Object(_)) => {
                return self.conform_members(name, known, value);
            }
            (ValueType::Text(format), Json::String(_)) => {
                // Legacy servers checked no syntax, and their clients cannot be changed.
                let text = text(name, value)?;
                self.is_old || (format.accepts)(text)
            }
            (ValueType::Choice(choices), Json::String(text)) => self.is_old || choices.contains(text),
            (ValueType::Integer(ranges), value) => {
                value.as_i64().is_some_and(|number| ranges.iter().any(|range| range.contains(&number)))
            }
            (ValueType::Any, value) => !value.is_null(),
            (ValueType::Boolean, Json::Bool(_)) | (ValueType::Decimal, Json::Number(_)) => true,
            _ => false,
        };
        if is_valid {
            return Ok(is_changed);
        }
        let sent = value.to_string();
        let sent = &sent[..sent.floor_char_boundary(QUOTED_BYTES_MAX)];
        Err(Refusal::attribute(name, format_args!("invalid value {sent}; expected {of}")))
    }

    fn conform_members(&self, name: &str, known: &[Member], value: &mut Json) -> Result<bool, Refusal> {
        let names: Vec<&str> = known.iter().map(|member| member.name.as_str()).collect();
        members(name, value, &names, &[])?;
        let mut is_changed = false;
        for member in known {
            match value.get_mut(&member.name) {
                Some(value) => {
                    is_changed |= self.conform(&format!("{name}: {}", member.name), &member.value, value)?
                }
                None if member.is_mandatory => {
                    return Err(Refusal::attribute(
                        name,
                        format_args!("the member {} is missing", member.name),
                    ));
                }
                None => {}
            }
        }
        if let (false, Some(kind), Some(coordinates)) =
            (self.is_old, value["typ"].as_i64(), value["crd"].as_str())
        {
            check_geometry(name, kind, coordinates)?;
        }
        Ok(is_changed)
    }
}

/// Checks that the coordinates of a location have the form of its geometry type. A polygon is a list of rings, as in GeoJSON, or
/// a single ring, as ACME expects.
fn check_geometry(name: &str, kind: i64, coordinates: &str) -> Result<(), Refusal> {
    fn is_list(value: &Json, length_min: usize, is_item: fn(&Json) -> bool) -> bool {
        value.as_array().is_some_and(|items| items.len() >= length_min && items.iter().all(is_item))
    }
    fn is_point(value: &Json) -> bool {
        is_list(value, 2, Json::is_number)
    }
    fn is_line(value: &Json) -> bool {
        is_list(value, 2, is_point)
    }
    fn is_ring(value: &Json) -> bool {
        let position = |point: &Json| [0, 1, 2].map(|axis| point[axis].as_f64());
        is_list(value, 4, is_point)
            && value.as_array().and_then(|points| points.last()).map(position) == Some(position(&value[0]))
    }
    fn is_polygon(value: &Json) -> bool {
        is_ring(value) || is_list(value, 1, is_ring)
    }
    let value = &serde_json::from_str(coordinates).unwrap_or_default();
    let (is_valid, expected) = match kind {
        1 => (is_point(value), "one position"),
        2 => (is_line(value), "a line of at least two positions"),
        3 => (is_polygon(value), "a closed ring of at least four positions"),
        4 => (is_list(value, 1, is_point), "a list of positions"),
        5 => (is_list(value, 1, is_line), "a list of lines"),
        _ => (is_list(value, 1, is_polygon), "a list of polygons"),
    };
    if is_valid {
        Ok(())
    } else {
        Err(Refusal::attribute(name, format_args!("crd: does not match typ {kind}; expected {expected}")))
    }
}

/// Returns true if the value was in a legacy form.
fn convert_legacy(of: &ValueType, value: &mut Json) -> bool {
    *value = match (of, &*value) {
        (ValueType::List(_), Json::Array(_)) => return false,
        (ValueType::List(_), Json::String(text)) if text.is_empty() => Json::Array(Vec::new()),
        (ValueType::List(_), _) => Json::Array(vec![value.take()]),
        (ValueType::Boolean | ValueType::Integer(_) | ValueType::Decimal, Json::String(text)) => {
            let text = text.trim();
            match text.parse::<i64>().map(Json::from).or_else(|_| text.to_ascii_lowercase().parse()) {
                Ok(scalar @ (Json::Bool(_) | Json::Number(_))) => scalar,
                _ => return false,
            }
        }
        _ => return false,
    };
    true
}
