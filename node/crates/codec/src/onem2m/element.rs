//! Finds the definition that the body of a CREATE or UPDATE names.

use super::{
    definitions::{Definition, FLEX_CONTAINER, Specializations},
    members::Members,
    values::not_implemented,
};
use banyan_model::{
    Refusal, StatusCode,
    internal::Reason,
    onem2m::{
        extra::DEFINITION,
        generic::SPECIALIZATION,
        types::{Type, number},
    },
};
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::BTreeMap};

/// The flexContainers of TS-0004 for generic and AllJoyn interworking, which are not implemented.
const INTERWORKING: [&str; 10] =
    ["gis", "gio", "ajap", "ajfw", "ajif", "ajmc", "ajmd", "ajpr", "ajso", "ajsw"];

/// The unparsed attributes of a body.
pub(super) type Attributes<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

/// The single member of a body, which is named after the resource type.
#[derive(Debug)]
pub struct Element<'a> {
    name: Cow<'a, str>,
    pub(super) attributes: Attributes<'a>,
}

impl<'a> Element<'a> {
    /// Parses a body.
    ///
    /// # Errors
    /// The body is not a JSON object with one member, or has two values for an attribute.
    pub fn parse(body: &'a [u8]) -> Result<Element<'a>, Refusal> {
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let Members(members): Members<'_, Members<'_, &RawValue>> =
            serde_json::from_slice(body).map_err(|error| {
                let why = match body.trim_ascii_start() {
                    [] => "is missing".to_owned(),
                    [b'<', ..] => "is XML, but was sent as JSON; send it as application/xml".to_owned(),
                    _ if error.is_eof() => {
                        "truncated JSON; Content-Length must count bytes, not characters".to_owned()
                    }
                    _ => format!(r#"expected JSON such as {{"m2m:cnt": {{}}}}: {error}"#),
                };
                Refusal::attribute("body", why)
            })?;
        let Ok([(name, attributes)]) = <[_; 1]>::try_from(members) else {
            return Err(Refusal::attribute(
                "body",
                "must have a single member named after the resource type",
            ));
        };
        Ok(Element { name, attributes: attributes.into_map()? })
    }

    /// Returns the element name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the names of the attributes.
    pub fn attribute_names(&self) -> Vec<String> {
        self.attributes.keys().map(|name| name.clone().into_owned()).collect()
    }

    /// Returns the JSON text of an attribute.
    pub fn attribute(&self, name: &str) -> Option<&'a str> {
        self.attributes.get(name).map(|value| value.get())
    }

    /// Sets an attribute.
    pub fn set_attribute(&mut self, name: &'a str, value: &'a RawValue) {
        self.attributes.insert(name.into(), value);
    }

    /// Returns true if only a specialization of flexContainer can have this name.
    pub fn is_specialization(&self) -> bool {
        self.name.split_once(':').is_some_and(|(prefix, _)| prefix != "m2m" && prefix != "dcfg")
    }

    /// Returns the definitions with this element name, the operator's first.
    pub fn specializations<'d>(&self, added: &'d Specializations) -> impl Iterator<Item = &'d Definition> {
        let name = self.announced_specialization(added).unwrap_or(&self.name);
        added.with_element(name).chain(Specializations::built_in().with_element(name))
    }

    /// Returns the element name of the original, if this is the copy of a flexContainer.
    fn announced_specialization(&self, added: &Specializations) -> Option<&str> {
        self.name.strip_suffix("Annc").filter(|_| added.with_element(&self.name).next().is_none())
    }

    /// Returns the definition for a CREATE of type `number`.
    pub(super) fn for_create<'d>(
        &self,
        number: u32,
        added: &'d Specializations,
    ) -> Result<Cow<'d, Definition>, Refusal> {
        let definition = if self.is_specialization() && number % number::ANNOUNCED == FLEX_CONTAINER {
            let sent = self
                .attributes
                .get(SPECIALIZATION)
                .ok_or_else(|| Refusal::attribute(SPECIALIZATION, "is missing"))?;
            let sent: String = serde_json::from_str(sent.get())
                .map_err(|_| Refusal::attribute(SPECIALIZATION, "must be a string"))?;
            self.specialization(Some(&sent), added)?
        } else {
            self.definition(None, added)?
        };
        if definition.number != number {
            let why = format_args!(
                "is {number}, but the body is an {}, whose type is {}",
                self.name, definition.number
            );
            return Err(Refusal::attribute("ty", why));
        }
        Ok(definition)
    }

    /// Returns the definition for an UPDATE of a resource with this `cnd`, if that is known.
    pub(super) fn for_update<'d>(
        &self,
        cnd: Option<&str>,
        added: &'d Specializations,
    ) -> Result<Cow<'d, Definition>, Refusal> {
        let definition = self.definition(cnd, added);
        if self.name == "m2m:cb" || definition.as_ref().is_ok_and(|of| of.layout.is_instance()) {
            return Err(Refusal::new(
                StatusCode::MethodNotAllowed,
                format!("an {} cannot be updated", self.name),
            ));
        }
        definition.map_err(|unknown| match self.name.strip_prefix("m2m:").and_then(Type::named) {
            Some(_) => not_implemented(&format!("{}: updating this resource type through oneM2M", self.name)),
            None => unknown,
        })
    }

    fn definition<'d>(
        &self,
        cnd: Option<&str>,
        added: &'d Specializations,
    ) -> Result<Cow<'d, Definition>, Refusal> {
        if self.is_specialization() && self.specializations(added).next().is_some() {
            return self.specialization(cnd, added);
        }
        Definition::built_in().iter().find(|of| of.element == self.name).map(Cow::Borrowed).ok_or_else(|| {
            let prefixed =
                Definition::built_in().iter().find(|of| of.element.strip_prefix("m2m:") == Some(&self.name));
            match prefixed {
                Some(of) => Refusal::attribute(
                    "body",
                    format_args!("{} needs its prefix; send {}", self.name, of.element),
                ),
                None if self.name.strip_prefix("m2m:").is_some_and(|name| INTERWORKING.contains(&name)) => {
                    not_implemented(&self.name)
                }
                None => self.unknown_management_object().unwrap_or_else(|| {
                    Refusal::attribute("body", format_args!("unknown resource type {}", self.name))
                }),
            }
        })
    }

    /// Returns the error for an unknown element whose `mgd` is a value of the standard.
    fn unknown_management_object(&self) -> Option<Refusal> {
        let sent: i64 = self.attribute(DEFINITION)?.trim_matches('"').parse().ok()?;
        match Definition::built_in().iter().find(|of| of.management_definition == Some(sent)) {
            Some(of) => Some(Refusal::attribute(
                "body",
                format_args!("unknown resource type {}; for mgd {sent}, send {}", self.name, of.element),
            )),
            None => matches!(sent, 0 | 1_001..=1_032).then(|| not_implemented(&format!("mgd {sent}"))),
        }
    }

    fn specialization<'d>(
        &self,
        cnd: Option<&str>,
        added: &'d Specializations,
    ) -> Result<Cow<'d, Definition>, Refusal> {
        let is_wanted = |of: &&Definition| cnd.is_none_or(|cnd| of.specialization() == Some(cnd));
        let found = self.specializations(added).find(is_wanted).and_then(|of| {
            match self.announced_specialization(added) {
                Some(_) => of.announced_specialization().map(Cow::Owned),
                None => Some(Cow::Borrowed(of)),
            }
        });
        found.ok_or_else(|| {
            let known: Vec<&str> =
                self.specializations(added).filter_map(Definition::specialization).collect();
            let hint =
                if known.is_empty() { String::new() } else { format!("use {}, or ", known.join(" or ")) };
            let why = format!(
                "{} has no definition {}; {hint}add one with `banyan ctl flex add`",
                self.name,
                cnd.unwrap_or_default()
            );
            Reason::UnknownSpecialization.with(why)
        })
    }
}

/// Rejects a CREATE of a type that clients cannot create here.
///
/// # Errors
/// The type does not exist, is not implemented, or is created only by the CSE.
pub fn check_creatable(number: u32) -> Result<(), Refusal> {
    match number {
        _ if [FLEX_CONTAINER, number::ANNOUNCED + FLEX_CONTAINER].contains(&number) => Ok(()),
        _ if Definition::built_in().iter().any(|of| of.number == number) => Ok(()),
        number::CSE_BASE | number::REQUEST | number::FLEX_CONTAINER_INSTANCE => Err(Refusal::new(
            StatusCode::MethodNotAllowed,
            format!("ty: only the CSE creates resources of type {number}"),
        )),
        _ if is_resource_type(number.into()) => {
            Err(not_implemented(&format!("ty={number}: creating this resource type")))
        }
        _ => Err(Refusal::attribute(
            "ty",
            format_args!("{number} is not a resource type; for example, 3 is a container"),
        )),
    }
}

/// Returns true for a type number of the standard, up to release 5.
pub(super) fn is_resource_type(number: i64) -> bool {
    matches!(number, 1..=32 | 34..=70 | 10_001..=10_070)
}
