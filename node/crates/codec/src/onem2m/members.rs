//! Reads the members of a JSON object. A map would silently drop all but the last value of a repeated name.

use banyan_model::Refusal;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::BTreeMap, fmt};

/// All members of an object, in their order.
pub(super) struct Members<'a, T>(pub(super) Vec<(Cow<'a, str>, T)>);

/// A name that is copied only if it has escapes.
#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'a> Members<'a, &'a RawValue> {
    /// Returns the members by name, and rejects a name that has several values.
    pub(super) fn into_map(self) -> Result<BTreeMap<Cow<'a, str>, &'a RawValue>, Refusal> {
        let mut map = BTreeMap::<_, &RawValue>::new();
        for (name, value) in self.0 {
            if map.get(&name).is_some_and(|earlier| earlier.get() != value.get()) {
                return Err(Refusal::attribute(
                    &name,
                    "occurs more than once, with different values; send only one",
                ));
            }
            map.insert(name, value);
        }
        Ok(map)
    }
}

/// Rejects a value of an attribute in which any object has several values for a name.
pub(super) fn check_nested(attribute: &str, json: &str) -> Result<(), Refusal> {
    let invalid = |error| Refusal::attribute(attribute, error);
    let values: Vec<&RawValue> = match json.as_bytes().first() {
        Some(b'[') => serde_json::from_str(json).map_err(invalid)?,
        Some(b'{') => {
            let members: Members<'_, &RawValue> = serde_json::from_str(json).map_err(invalid)?;
            members
                .into_map()
                .map_err(|error| Refusal::attribute(attribute, error.info))?
                .into_values()
                .collect()
        }
        _ => return Ok(()),
    };
    values.into_iter().try_for_each(|value| check_nested(attribute, value.get()))
}

impl<'a, T: Deserialize<'a>> Deserialize<'a> for Members<'a, T> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a, T: Deserialize<'a>> Visitor<'a> for Members<'a, T> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((Name(name), value)) = map.next_entry()? {
            self.0.push((name, value));
        }
        Ok(self)
    }
}
