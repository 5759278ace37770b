//! Representations of resources, and their addresses.

use super::{Definition, Dialect, FLEX_CONTAINER, JsonReader, content, verbatim};
use banyan_model::{
    Path, Representation, Timestamp, Value,
    onem2m::{
        address, device, extra, generic,
        id::resource_id,
        series,
        shown::ShownResource,
        statistics,
        types::{Shape, number},
    },
};
use serde_json::{Map, Value as Json, json, value::RawValue};
use std::collections::{BTreeMap, BTreeSet};

impl Dialect<'_> {
    /// Formats a time in the oneM2M format: `20261223T130122,153`.
    pub fn time(&self, time: Timestamp) -> String {
        let basic = time.basic_digits();
        let length = if self.is_old { "20261223T130122".len() } else { basic.len() };
        basic[..length].iter().copied().map(char::from).collect()
    }

    /// Formats a time that a client can set. Such a time usually has no fraction, and is then returned as it was sent.
    pub(super) fn settable_time(&self, time: Timestamp) -> String {
        Dialect { is_old: self.is_old || time.0 % 1_000 == 0, ..*self }.time(time)
    }

    /// Formats the times in an attribute of a timeSeries or its event.
    pub(super) fn times(&self, view: &Representation, name: &str) -> Vec<String> {
        series::times(view, name).into_iter().map(|time| self.time(Timestamp(time))).collect()
    }

    /// Returns the attributes of CSEBase. `address` is its point of access.
    pub fn cse_base(&self, address: &str, now: Timestamp) -> Map<String, Json> {
        let names = self.names;
        let creation_time = self.time(self.scl.founded_at);
        let creatable = Definition::built_in()
            .iter()
            .map(|of| of.number)
            .chain([FLEX_CONTAINER, number::ANNOUNCED + FLEX_CONTAINER]);
        let attributes = [
            ("rn", json!(names.name)),
            ("ri", json!(names.id)),
            ("pi", json!("")),
            ("ty", json!(number::CSE_BASE)),
            ("ct", json!(creation_time)),
            ("lt", json!(creation_time)),
            ("ctm", json!(self.time(now))),
            ("csi", json!(format!("/{}", names.id))),
            ("cst", json!(1)),
            ("csz", json!(["application/json", "application/xml", "application/cbor"])),
            (
                "srt",
                json!(
                    creatable
                        .chain([number::CSE_BASE, number::REQUEST, number::FLEX_CONTAINER_INSTANCE])
                        .collect::<BTreeSet<_>>()
                ),
            ),
            ("srv", json!(["2a", "3", "4"])),
            ("poa", json!([address])),
        ];
        attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns the path, type name (such as `m2m:cnt`) and attributes of a view, or `None` if oneM2M has no such type.
    ///
    /// JSON that a client stored is parsed, which rounds long numbers. Responses use [`Dialect::verbatim_representation`].
    pub fn representation(&self, view: &Representation) -> Option<(Path, String, Map<String, Json>)> {
        self.represent(view, parse)
    }

    /// Like [`Dialect::representation`], but client JSON is kept as placeholders for [`verbatim::to_text`].
    pub fn verbatim_representation(
        &self,
        view: &Representation,
    ) -> Option<(Path, String, Map<String, Json>)> {
        self.represent(view, verbatim::wrap)
    }

    pub(super) fn represent(
        &self,
        view: &Representation,
        read: JsonReader,
    ) -> Option<(Path, String, Map<String, Json>)> {
        let view = &*device::retyped(view);
        let ShownResource { of, path, attributes } = ShownResource::new(self.scl, &self.names.id, view)?;
        let is_history = view.long(extra::TYPE) == Some(number::FLEX_CONTAINER_INSTANCE.into());
        let mut shown = Map::new();
        for (name, value) in attributes {
            let value = match value {
                Value::Text(json)
                    if of.attribute(name).is_some_and(|attribute| attribute.shape == Shape::Json) =>
                {
                    read(json.as_bytes())?
                }
                Value::List(named) if name == generic::NAMED => {
                    for (name, json) in generic::entries(&named) {
                        shown.insert(name.to_owned(), read(json.as_bytes())?);
                    }
                    continue;
                }
                Value::Text(originator) if is_history && name == "cr" => {
                    shown.insert("org".to_owned(), originator.into());
                    continue;
                }
                Value::Content(state) if is_history => {
                    let members: BTreeMap<String, &RawValue> = serde_json::from_slice(&state.bytes).ok()?;
                    for (name, json) in members {
                        shown.insert(name, read(json.get().as_bytes())?);
                    }
                    continue;
                }
                Value::List(_) if name == series::MISSING => self.times(view, name).into(),
                Value::Text(text) => text.into(),
                Value::Long(number) => number.into(),
                Value::Bool(truth) => truth.into(),
                Value::Datetime(time) if matches!(name, "ct" | "lt") => self.time(time).into(),
                Value::Datetime(time) => self.settable_time(time).into(),
                Value::List(mut targets) if name == extra::END_TARGET => targets.pop().into(),
                Value::List(texts) => texts.into(),
                Value::Struct(permissions) => self.rules(&permissions),
                Value::Content(_) if extra::is_set(view, generic::LACKS_CONTENT) => continue,
                Value::Content(stored) => {
                    let (value, format) = content::shown(view, &stored, read);
                    shown.insert("cnf".to_owned(), format.into());
                    value
                }
                _ => continue,
            };
            shown.insert(name.to_owned(), value);
        }
        let counters = statistics::by_target(view).map(|(target, [events, deliveries])| {
            json!({ "tg": target, "rqs": deliveries, "rsr": deliveries, "noec": events })
        });
        if let counters @ [_, ..] = counters.collect::<Vec<_>>().as_slice() {
            shown.insert("nsi".to_owned(), counters.into());
        }
        // A generic record has the attributes of its layout, of which its type may lack some.
        if let Some(of) =
            view.text(generic::ELEMENT).map(Definition::of_element).filter(|of| of.number != FLEX_CONTAINER)
        {
            shown.retain(|name, _| {
                of.has_attribute(name) || !["st", "cs", "cnf", "cni", "cbs"].contains(&name.as_str())
            });
        }
        Some((path, generic::element(view)?, shown))
    }

    /// Returns the structured address of a resource, or its resource-ID if it has none. `root_name` is the name of the
    /// application at or above the resource, if that differs from the application's id.
    pub fn structured_address(&self, path: &Path, root_name: Option<&str>) -> String {
        match address::names(path, root_name) {
            Some(names) => [self.names.name.as_str()].into_iter().chain(names).collect::<Vec<_>>().join("/"),
            None => resource_id(path),
        }
    }
}

pub(super) fn parse(text: &[u8]) -> Option<Json> {
    serde_json::from_slice(text).ok()
}
