//! Parses CREATE and UPDATE bodies into stored attributes, using the oneM2M tables.
//!
//! Addresses in a body are still unresolved: the edge resolves each one, writes the result into the reference, and then
//! calls [`link`].

use super::{
    Dialect,
    values::{not_implemented, text},
};
use banyan_model::{
    Refusal, Representation, ResourceType, StatusCode, Value,
    onem2m::id::{NAME_RULE, is_name},
    onem2m::{
        event, extra,
        filter::parse_time,
        shown::{MEMBER_TYPES, NEVER, STRATEGIES},
        types::{Attribute, Shape, TYPES, Type, number},
    },
    path::SEGMENT_BYTES_MAX,
    tables::Mode,
    time::XsdDuration,
    value::NamedReference,
};
use serde_json::{Value as Json, value::RawValue};
use std::{borrow::Cow, collections::BTreeMap};

/// Names of virtual resources, which no child can have.
const RESERVED: [&str; 4] = ["la", "ol", "fopt", "pcu"];
/// Maximum number of policies of a resource, and of targets of a subscription.
const REFERENCES_MAX: usize = 8;
/// Maximum number of members that are looked up; the operator may allow fewer.
const MEMBERS_MAX: usize = 10_000;

/// The unparsed attributes of a body.
pub(super) type Attributes<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

impl Dialect<'_> {
    /// Parses the CREATE body for resource type `number`. `name` is used if the body specifies no name. `originator` is
    /// the value for `cr`.
    ///
    /// # Errors
    /// `NotImplemented` for standard features that this release lacks, otherwise `BadRequest`. The message names the
    /// cause.
    pub fn new_resource(
        &self,
        number: u32,
        body: &[u8],
        name: Option<&str>,
        originator: &str,
    ) -> Result<Representation, Refusal> {
        if !TYPES.iter().any(|of| of.number == number && of.stored.is_some()) {
            return Err(not_implemented(&format!("ty={number}: creating this resource type")));
        }
        let (of, mut attributes) = attributes(body)?;
        let Some(resource_type) = of.stored.filter(|_| of.number == number) else {
            return Err(Refusal::attribute(
                "ty",
                format_args!("is {number}, but the body is an m2m:{}", of.name),
            ));
        };
        let mut resource = Representation::new(resource_type);
        let sent_name = attributes.remove("rn").map(|name| parsed("rn", name)).transpose()?;
        let name = sent_name.as_ref().map(|name| text("rn", name)).transpose()?.or(name);
        if let Some(name) = name {
            check_name(name)?;
            resource.set(if number == number::AE { extra::NAME } else { "id" }, Value::Text(name.to_owned()));
        }
        if self.is_old && number == number::INSTANCE {
            // A published client library misspells `cnf` as `cnt`, and its server ignored the attribute.
            attributes.remove("cnt");
        }
        // An unnamed instance needs no oneM2M type attribute, so it takes no more space than an ETSI M2M instance.
        if number != number::INSTANCE || name.is_some() {
            resource.set(extra::TYPE, Value::Long(number.into()));
        }
        let is_missing = |attribute: &&Attribute| {
            attribute.create == Mode::Mandatory && !attributes.contains_key(attribute.name)
        };
        let is_needed = |attribute: &&Attribute| {
            !self.is_old || !["api", "rr", "srv", "mnm", "mid"].contains(&attribute.name)
        };
        if let Some(attribute) = of.attributes.iter().filter(is_missing).find(is_needed) {
            return Err(Refusal::attribute(attribute.name, "is missing"));
        }
        for (name, raw) in &attributes {
            let attribute = writable(of, name, |attribute| attribute.create)?;
            let value = match attribute.shape {
                Shape::Content => continue,
                Shape::Creator if raw.get() == "null" => Some(Value::Text(originator.to_owned())),
                _ if raw.get() == "null" && self.is_old && attribute.create != Mode::Mandatory => None,
                _ => self.value(attribute, &parsed(name, raw)?, raw)?,
            };
            if let Some(value) = value {
                resource.set(attribute.key(resource_type), value);
            }
        }
        self.derive(of, &attributes, &mut resource, true)?;
        // A new resource has no attributes to remove.
        resource.attributes.retain(|(_, value)| *value != Value::Empty);
        Ok(resource)
    }

    /// Parses an UPDATE body. An attribute to be removed has the value [`Value::Empty`].
    ///
    /// # Errors
    /// As for [`Dialect::new_resource`]; `MethodNotAllowed` for an instance.
    pub fn changes(&self, body: &[u8]) -> Result<Representation, Refusal> {
        let (of, attributes) = attributes(body)?;
        let resource_type = match of.stored {
            Some(ResourceType::ContentInstance) | None
                if [number::INSTANCE, number::CSE_BASE].contains(&of.number) =>
            {
                let why = format!("an m2m:{} cannot be updated", of.name);
                return Err(Refusal::new(StatusCode::MethodNotAllowed, why));
            }
            Some(resource_type) => resource_type,
            None => {
                return Err(not_implemented(&format!(
                    "m2m:{}: updating this resource type through oneM2M",
                    of.name
                )));
            }
        };
        if attributes.contains_key(extra::POLICIES) && attributes.len() > 1 {
            return Err(Refusal::attribute(extra::POLICIES, "must be the only attribute in the UPDATE"));
        }
        let mut changes = Representation::new(resource_type);
        changes.set(extra::TYPE, Value::Long(of.number.into()));
        if let Some(definition) = of.definition {
            changes.set(extra::DEFINITION, Value::Long(definition));
        }
        for (name, raw) in &attributes {
            let attribute = writable(of, name, |attribute| attribute.update)?;
            let value = match parsed(name, raw)? {
                Json::Null if attribute.create == Mode::Mandatory => {
                    return Err(Refusal::attribute(name, "cannot be removed"));
                }
                Json::Null => None,
                value => self.value(attribute, &value, raw)?,
            };
            changes.set(attribute.key(resource_type), value.unwrap_or(Value::Empty));
        }
        self.derive(of, &attributes, &mut changes, false)?;
        Ok(changes)
    }

    /// Parses an attribute value. Returns `None` for a value that is equivalent to an absent attribute.
    fn value(&self, attribute: &Attribute, value: &Json, raw: &RawValue) -> Result<Option<Value>, Refusal> {
        let name = attribute.name;
        Ok(Some(match attribute.shape {
            Shape::Text => Value::Text(text(name, value)?.to_owned()),
            Shape::Bool => Value::Bool(self.truth(name, value)?),
            Shape::Number => Value::Long(self.number(name, value)?),
            Shape::Seconds => {
                let millis = self.number(name, value)?.unsigned_abs().saturating_mul(1_000);
                Value::Duration(XsdDuration { millis, ..XsdDuration::default() })
            }
            Shape::Time => match parse_time(text(name, value)?) {
                Some(time) if time.0 >= NEVER.0 - 365 * 86_400_000 => return Ok(None),
                Some(time) => Value::Datetime(time),
                None => {
                    return Err(Refusal::attribute(
                        name,
                        "invalid time; expected a time such as 20261223T130122",
                    ));
                }
            },
            Shape::List | Shape::References => return self.list(attribute, value),
            Shape::Json if value.is_null() => return Err(Refusal::attribute(name, "must not be null")),
            Shape::Json => Value::Text(raw.get().to_owned()),
            Shape::Creator => {
                return Err(Refusal::attribute(name, "must be null; the server sets it to the originator"));
            }
            Shape::Content | Shape::Unsupported => return Err(not_implemented(name)),
        }))
    }

    fn list(&self, attribute: &Attribute, value: &Json) -> Result<Option<Value>, Refusal> {
        let name = attribute.name;
        let texts = match value {
            Json::String(target) if name == extra::END_TARGET => vec![target.clone()],
            _ => self.texts(name, value)?,
        };
        let most = if name == extra::MEMBERS { MEMBERS_MAX } else { REFERENCES_MAX };
        match attribute.shape {
            _ if texts.is_empty() && name != extra::MEMBERS => {
                let is_tolerated = self.is_old && name != extra::TARGETS || name == "poa";
                if is_tolerated {
                    Ok(None)
                } else {
                    Err(Refusal::attribute(name, "must not be an empty list; use null to remove it"))
                }
            }
            Shape::References if texts.len() > most => {
                Err(Refusal::attribute(name, format_args!("has more than {most} entries")))
            }
            Shape::References => Ok(Some(Value::References(
                texts.into_iter().map(|id| NamedReference { id, uri: String::new() }).collect(),
            ))),
            _ => Ok(Some(Value::List(texts))),
        }
    }

    /// Checks type-specific rules and adds derived attributes.
    fn derive(
        &self,
        of: &Type,
        attributes: &Attributes<'_>,
        resource: &mut Representation,
        is_new: bool,
    ) -> Result<(), Refusal> {
        match of.number {
            number::INSTANCE => self.content(attributes, resource),
            number::POLICY => self.policy(attributes, resource),
            number::SUBSCRIPTION => self.subscription(attributes, resource, is_new),
            number::AE => self.application(resource),
            number::GROUP if is_new => {
                let strategy = resource.remove("csy").unwrap_or(Value::Long(1));
                let strategy = STRATEGIES.iter().find(|(_, number)| Value::Long(*number) == strategy);
                let (strategy, _) = strategy.ok_or_else(|| Refusal::attribute("csy", "must be 1, 2 or 3"))?;
                resource.set("consistencyStrategy", Value::Text((*strategy).to_owned()));
                set_member_type(resource, resource.long("mt").unwrap_or(0));
                Ok(())
            }
            number::POLLING_CHANNEL if is_new => {
                resource.set("channelType", Value::Text("LONG_POLLING".to_owned()));
                Ok(())
            }
            number::MGMT_OBJ if resource.long(extra::DEFINITION) != of.definition => Err(Refusal::attribute(
                extra::DEFINITION,
                format_args!("does not match the type m2m:{}", of.name),
            )),
            _ => Ok(()),
        }
    }

    fn application(&self, application: &mut Representation) -> Result<(), Refusal> {
        if !self.is_old && application.text("api").is_some_and(|api| !api.starts_with(['N', 'R', 'r'])) {
            return Err(Refusal::attribute("api", "must start with N, or with R for a registered App-ID"));
        }
        if application.get("poa").is_some() {
            let is_called = |uri: &&String| {
                !uri.starts_with('/') && event::is_served(uri) && !uri.contains(char::is_whitespace)
            };
            let first = extra::texts(application, "poa").iter().find(is_called);
            application.set("aPoC", first.map_or(Value::Empty, |uri| Value::Text(uri.clone())));
        }
        Ok(())
    }
}

/// Derives the ETSI M2M attributes from resolved references.
pub fn link(resource: &mut Representation) {
    let first = |resource: &Representation, name| {
        resource.get(name)?;
        Some(
            extra::references(resource, name)
                .first()
                .map_or(Value::Empty, |first| Value::Text(first.uri.clone())),
        )
    };
    for (name, attribute) in [
        (extra::POLICIES, "accessRightID"),
        (extra::MEMBER_POLICIES, "membersContentAccessRightID"),
        (extra::TARGETS, "contact"),
    ] {
        // A subscription has no accessRightID.
        if let Some(value) =
            first(resource, name).filter(|_| resource.resource_type.attribute(attribute).is_some())
        {
            resource.set(attribute, value);
        }
    }
    if resource.get(extra::MEMBERS).is_some() {
        let members = extra::references(resource, extra::MEMBERS).iter().map(|member| member.uri.clone());
        resource.set("members", Value::List(members.collect()));
    }
}

/// Sets a group's member type from its oneM2M number; 0 means mixed. ETSI clients see a type that ETSI M2M lacks as
/// mixed.
pub fn set_member_type(group: &mut Representation, number: i64) {
    let name = MEMBER_TYPES.iter().find(|(_, known)| *known == number).map(|(name, _)| *name);
    group.set("memberType", Value::Text(name.unwrap_or("MIXED").to_owned()));
    if name.is_some() {
        group.remove("mt");
    } else {
        group.set("mt", Value::Long(number));
    }
}

/// Returns the type that a body names, and its attributes.
fn attributes(body: &[u8]) -> Result<(&'static Type, Attributes<'_>), Refusal> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let mut types: BTreeMap<Cow<'_, str>, Attributes<'_>> =
        serde_json::from_slice(body).map_err(|error| {
            if body.is_empty() {
                Refusal::attribute("body", "is missing")
            } else if error.is_eof() {
                Refusal::attribute("body", "truncated JSON; Content-Length must count bytes, not characters")
            } else {
                Refusal::attribute(
                    "body",
                    format_args!(r#"expected JSON such as {{"m2m:cnt": {{}}}}: {error}"#),
                )
            }
        })?;
    let (Some((name, attributes)), true) = (types.pop_first(), types.is_empty()) else {
        return Err(Refusal::attribute("body", "must have a single member named after the resource type"));
    };
    let of = name.strip_prefix("m2m:").and_then(Type::named);
    Ok((
        of.ok_or_else(|| Refusal::attribute("body", format_args!("unknown resource type {name}")))?,
        attributes,
    ))
}

/// Returns an attribute that a client may set.
fn writable(of: &Type, name: &str, mode: fn(&Attribute) -> Mode) -> Result<&'static Attribute, Refusal> {
    match of.attribute(name) {
        Some(attribute) if attribute.shape == Shape::Unsupported => Err(not_implemented(name)),
        Some(attribute) if mode(attribute) != Mode::NotPermitted => Ok(attribute),
        None if !["rn", "ri", "pi", "ty", "ct", "lt", "aei"].contains(&name) => {
            Err(Refusal::attribute(name, format_args!("is not an attribute of an m2m:{}", of.name)))
        }
        _ => Err(Refusal::attribute(name, "cannot be set by this request")),
    }
}

pub(super) fn parsed(name: &str, raw: &RawValue) -> Result<Json, Refusal> {
    serde_json::from_str(raw.get()).map_err(|error| Refusal::attribute(name, error))
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if !is_name(name) {
        Err(Refusal::attribute("rn", NAME_RULE))
    } else if name.len() > SEGMENT_BYTES_MAX {
        Err(Refusal::attribute("rn", format_args!("has more than {SEGMENT_BYTES_MAX} characters")))
    } else if RESERVED.contains(&name) {
        Err(Refusal::attribute("rn", format_args!("{name} is reserved for a virtual resource")))
    } else {
        Ok(())
    }
}
