//! Parses CREATE and UPDATE bodies into stored attributes, using the [`Definition`] of the type.
//!
//! Addresses in a body are still unresolved: the edge resolves each one, writes the result into the reference, and then
//! calls [`link`].

use super::{
    Dialect,
    definitions::{AttributeDefinition, Definition, FLEX_CONTAINER, Specializations},
    element::{Attributes, Element, check_creatable},
    members,
    value_type::ValueType,
    values::{not_implemented, text},
};
use banyan_model::{
    Refusal, Representation, ResourceType, StatusCode, Value,
    onem2m::id::{self, NAME_RULE, is_name},
    onem2m::{
        copies, event, extra,
        filter::parse_time,
        generic,
        shown::{MEMBER_TYPES, NEVER, STRATEGIES},
        types::{Attribute, Shape, number},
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
/// The lists for which an empty value is equivalent to an absent attribute.
const OPTIONAL_LISTS: [&str; 7] = ["poa", "macp", "csz", "hsl", "ldv", "obis", "obps"];
/// Maximum number of policies or copies of a resource, and of targets of a subscription.
const REFERENCES_MAX: usize = 8;
/// Maximum number of members that are looked up; the operator may allow fewer.
const MEMBERS_MAX: usize = 10_000;

/// A new resource, or the changes to one, while its attributes are being parsed.
struct Draft<'a> {
    of: &'a Definition,
    resource: Representation,
    /// The attributes that the layout has no place for, as JSON.
    named: BTreeMap<&'a str, Cow<'a, str>>,
}

impl<'a> Draft<'a> {
    fn new(of: &'a Definition) -> Draft<'a> {
        let mut resource = Representation::new(of.layout.resource_type());
        if of.layout.is_generic {
            resource.set(generic::ELEMENT, Value::Text(of.element.clone()));
        }
        Draft { of, resource, named: BTreeMap::new() }
    }

    fn remove(&mut self, name: &'a str) {
        match self.of.place(name) {
            Some(place) => self.resource.set(place.key(self.resource.resource_type), Value::Empty),
            None => drop(self.named.insert(name, "null".into())),
        }
    }

    /// Adds what the nodes must know about the type of a new generic resource.
    fn describe(&mut self) {
        for (name, types) in [(generic::PARENTS, &self.of.parents), (generic::CHILDREN, &self.of.children)] {
            if !types.is_empty() {
                self.resource.set(name, Value::List(types.clone()));
            }
        }
        if self.of.has_instances {
            self.resource.set(generic::HAS_INSTANCES, Value::Bool(true));
        }
        if self.of.number == FLEX_CONTAINER {
            self.resource.set(generic::HAS_STATE, Value::Bool(true));
        }
    }

    fn finish(mut self) -> Representation {
        if !self.named.is_empty() {
            let named = self.named.iter().map(|(name, json)| (*name, json.as_ref())).collect();
            self.resource.set(generic::NAMED, generic::named_value(&named));
        }
        self.resource
    }
}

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
        check_creatable(number)?;
        self.create(number, Element::parse(body)?, name, originator, &Specializations::default())
    }

    /// Like [`Dialect::new_resource`], with the operator's definitions in addition to the built-in ones.
    ///
    /// # Errors
    /// As for [`Dialect::new_resource`].
    pub fn create(
        &self,
        number: u32,
        element: Element<'_>,
        name: Option<&str>,
        originator: &str,
        added: &Specializations,
    ) -> Result<Representation, Refusal> {
        let of = &*element.for_create(number, added)?;
        let mut attributes = element.attributes;
        let mut draft = Draft::new(of);
        let sent_name = attributes.remove("rn").map(|name| parsed("rn", name)).transpose()?;
        let sent_name =
            sent_name.as_ref().filter(|name| !name.is_null()).map(|name| text("rn", name)).transpose()?;
        if !self.is_old && sent_name.zip(name).is_some_and(|(in_body, in_header)| in_body != in_header) {
            return Err(Refusal::attribute("rn", "differs from X-M2M-NM; omit the header"));
        }
        let name = sent_name.or(name);
        if let Some(name) = name {
            check_name(name)?;
            // The id of these types is the ID of their originator.
            let is_id =
                ![number::AE, number::REMOTE_CSE, number::ANNOUNCED + number::CSE_BASE].contains(&number);
            draft.resource.set(if is_id { "id" } else { extra::NAME }, Value::Text(name.to_owned()));
        }
        if self.is_old && number == number::INSTANCE {
            // A published client library misspells `cnf` as `cnt`, and its server ignored the attribute.
            attributes.remove("cnt");
        }
        // An unnamed instance needs no oneM2M type attribute, so it takes no more space than an ETSI M2M instance.
        if number != number::INSTANCE || name.is_some() {
            draft.resource.set(extra::TYPE, Value::Long(number.into()));
        }
        for attribute in &of.attributes {
            let is_needed =
                attribute.create == Mode::Mandatory && !(self.is_old && attribute.rules.is_legacy_optional);
            if is_needed && !attributes.contains_key(attribute.name.as_str()) {
                return Err(Refusal::attribute(&attribute.name, "is missing"));
            }
            if let Some(default) = &attribute.default {
                self.store(&mut draft, attribute, default)?;
            }
        }
        for (name, raw) in &attributes {
            let attribute = writable(of, name, |attribute| attribute.create)?;
            let is_mandatory_custom = of.specialization.is_some() && attribute.rules.is_kept;
            match (&attribute.value, raw.get()) {
                (ValueType::Content, _) => {}
                (ValueType::Creator, "null") => draft.resource.set("cr", Value::Text(originator.to_owned())),
                (_, "null") if attribute.create != Mode::Mandatory && !is_mandatory_custom => {}
                (_, json) => self.store(&mut draft, attribute, json)?,
            }
        }
        exclusions(of, &attributes)?;
        if of.layout.is_generic || number == number::REMOTE_CSE {
            draft.describe();
        }
        let mut resource = draft.finish();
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
        self.update(Element::parse(body)?, None, &Specializations::default())
    }

    /// Like [`Dialect::changes`], with the operator's definitions. `cnd` selects among those with the same element name.
    ///
    /// # Errors
    /// As for [`Dialect::changes`].
    pub fn update(
        &self,
        element: Element<'_>,
        cnd: Option<&str>,
        added: &Specializations,
    ) -> Result<Representation, Refusal> {
        let of = &*element.for_update(cnd, added)?;
        let attributes = element.attributes;
        if attributes.contains_key(extra::POLICIES) && attributes.len() > 1 && of.number < number::ANNOUNCED {
            return Err(Refusal::attribute(extra::POLICIES, "must be the only attribute in the UPDATE"));
        }
        let mut draft = Draft::new(of);
        draft.resource.set(extra::TYPE, Value::Long(of.number.into()));
        if let Some(definition) = of.management_definition {
            draft.resource.set(extra::DEFINITION, Value::Long(definition));
        }
        if let Some(specialization) = &of.specialization {
            draft.resource.set(generic::SPECIALIZATION, Value::Text(specialization.clone()));
        }
        for (name, raw) in &attributes {
            let attribute = writable(of, name, |attribute| attribute.update)?;
            match raw.get() {
                "null" if attribute.create == Mode::Mandatory || attribute.rules.is_kept => {
                    return Err(Refusal::attribute(name, "cannot be removed"));
                }
                // Such an attribute is never stored.
                "null" if attribute.value == ValueType::Unsupported => {}
                "null" => draft.remove(&attribute.name),
                json => self.store(&mut draft, attribute, json)?,
            }
        }
        for excluded in exclusions(of, &attributes)? {
            match excluded.value {
                ValueType::Boolean => self.store(&mut draft, excluded, "false")?,
                _ => draft.remove(&excluded.name),
            }
        }
        let mut changes = draft.finish();
        self.derive(of, &attributes, &mut changes, false)?;
        Ok(changes)
    }

    /// Validates the JSON text of an attribute, and puts the value in its place.
    fn store<'a>(
        &self,
        draft: &mut Draft<'a>,
        attribute: &'a AttributeDefinition,
        json: &'a str,
    ) -> Result<(), Refusal> {
        let AttributeDefinition { name, value: of, rules, .. } = attribute;
        if *of == ValueType::Unsupported {
            return Err(not_implemented(name));
        }
        let mut value: Json = serde_json::from_str(json).map_err(|error| Refusal::attribute(name, error))?;
        let is_converted = self.conform(name, of, &mut value)?;
        members::check_nested(name, json)?;
        if rules.is_only_false && value == true {
            return Err(not_implemented(&format!("{name}: true")));
        }
        if rules.is_not_zero && value == 0 && !self.is_old {
            let why = format!(
                "{name}: a limit of 0 is not implemented; for no limit, omit the attribute or send null"
            );
            return Err(Refusal::new(StatusCode::NotImplemented, why));
        }
        // The text that was sent has all digits of its numbers.
        let json = if is_converted { Cow::Owned(value.to_string()) } else { Cow::Borrowed(json) };
        match draft.of.place(name) {
            Some(place) => {
                let stored = self.value(place, &value, &json)?.unwrap_or(Value::Empty);
                draft.resource.set(place.key(draft.resource.resource_type), stored);
            }
            None => drop(draft.named.insert(name, json)),
        }
        Ok(())
    }

    /// Converts a valid value to its stored form. Returns `None` for a value that is equivalent to an absent attribute.
    fn value(&self, attribute: &Attribute, value: &Json, json: &str) -> Result<Option<Value>, Refusal> {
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
            Shape::Json => Value::Text(json.to_owned()),
            Shape::Creator | Shape::Content | Shape::Unsupported => return Err(not_implemented(name)),
        }))
    }

    fn list(&self, attribute: &Attribute, value: &Json) -> Result<Option<Value>, Refusal> {
        let name = attribute.name;
        let texts = match value {
            // ACME takes a single address for `nfu`.
            Json::String(target) if [extra::END_TARGET, extra::FORWARDING_TARGETS].contains(&name) => {
                vec![target.clone()]
            }
            _ => self.texts(name, value)?,
        };
        let most = if name == extra::MEMBERS { MEMBERS_MAX } else { REFERENCES_MAX };
        match attribute.shape {
            _ if texts.is_empty() && name != extra::MEMBERS => {
                let is_tolerated = self.is_old && name != extra::TARGETS || OPTIONAL_LISTS.contains(&name);
                if is_tolerated {
                    Ok(None)
                } else {
                    Err(Refusal::attribute(name, "must not be an empty list; use null to remove it"))
                }
            }
            _ if texts.len() > most
                && (attribute.shape == Shape::References || name == copies::ADDRESSES) =>
            {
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
        of: &Definition,
        attributes: &Attributes<'_>,
        resource: &mut Representation,
        is_new: bool,
    ) -> Result<(), Refusal> {
        if let Some(name) =
            extra::texts(resource, copies::ATTRIBUTES).iter().find(|name| !of.may_announce(name))
        {
            if of.attribute(name).is_some_and(|attribute| attribute.rules.is_not_copied) {
                return Err(not_implemented(&format!("aa: announcing {name}")));
            }
            let why = format_args!("{name} is not an attribute that the copy of an {} can have", of.element);
            return Err(Refusal::attribute(copies::ATTRIBUTES, why));
        }
        if let Some(custodian) = resource.get(extra::CUSTODIAN_ID) {
            let entity = match custodian {
                Value::Text(id) => id::entity(self.scl, self.names, id).map(|entity| Value::Text(entity.0)),
                _ => Some(Value::Empty),
            };
            let why =
                "is not an AE-ID or CSE-ID; write it without the provider, such as Cmeter or /id-mn/Cmeter";
            resource
                .set(extra::CUSTODIAN, entity.ok_or_else(|| Refusal::attribute(extra::CUSTODIAN_ID, why))?);
        }
        match of.number {
            FLEX_CONTAINER if is_new && resource.get(extra::KEEPS_HISTORY).is_none() => {
                let is_set = |name: &&str| attributes.get(*name).is_some_and(|raw| raw.get() != "null");
                let limit = ["mni", "mbs", "mia"].into_iter().find(is_set);
                limit.map_or(Ok(()), |name| {
                    Err(Refusal::attribute(name, "limits the history of a flexContainer, so it needs fcied"))
                })
            }
            _ if of.layout.is_instance() => self.content(attributes, resource),
            number::REMOTE_CSE => {
                // ETSI M2M must not send its requests to these addresses.
                for (shared, own) in [("link", "cb"), ("pocs", "poa")] {
                    resource.remove(shared).into_iter().for_each(|value| resource.set(own, value));
                }
                Ok(())
            }
            number::POLICY => self.policy(attributes, resource),
            // The rules of a copy are only shown. The original is evaluated.
            copy if copy == number::ANNOUNCED + number::POLICY => {
                let sent = attributes.iter().filter(|(_, raw)| raw.get() != "null");
                let sent = sent.map(|(name, raw)| (name.clone(), *raw)).collect();
                self.policy(&sent, &mut Representation::new(ResourceType::AccessRight))
            }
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
            _ if of.management_definition.is_some()
                && resource.long(extra::DEFINITION) != of.management_definition =>
            {
                Err(Refusal::attribute(
                    extra::DEFINITION,
                    format_args!("does not match the type {}", of.element),
                ))
            }
            _ => Ok(()),
        }
    }

    fn application(&self, application: &mut Representation) -> Result<(), Refusal> {
        if !self.is_old && application.text("api").is_some_and(|api| !api.starts_with(['N', 'R', 'r'])) {
            return Err(Refusal::attribute("api", "must start with N, or with R for a registered App-ID"));
        }
        if application.get("poa").is_some() {
            let is_called = |uri: &&String| {
                !uri.starts_with('/')
                    && event::is_served(uri)
                    && !event::is_mqtt_target(uri)
                    && !uri.contains(char::is_whitespace)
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

/// Returns an attribute that a client may set.
fn writable<'a>(
    of: &'a Definition,
    name: &str,
    mode: fn(&AttributeDefinition) -> Mode,
) -> Result<&'a AttributeDefinition, Refusal> {
    match of.attribute(name) {
        Some(attribute) if mode(attribute) != Mode::NotPermitted => Ok(attribute),
        None if is_of_later_release(of, name) => Err(not_implemented(name)),
        None if !["rn", "ri", "pi", "ty", "ct", "lt"].contains(&name) => {
            Err(Refusal::attribute(name, format_args!("is not an attribute of an {}", of.element)))
        }
        _ => Err(Refusal::attribute(name, "cannot be set by this request")),
    }
}

/// Returns true for an attribute that a type has from release 4 or 5 on. The tables omit these attributes, because an operator's
/// flexContainer may have custom attributes with the same names.
fn is_of_later_release(of: &Definition, name: &str) -> bool {
    match name {
        "ast" => of.has_attribute(copies::ADDRESSES) || of.has_attribute(copies::ORIGINAL),
        "mbis" => of.has_instances,
        "subi" => of.number % number::ANNOUNCED == number::CONTAINER,
        _ => false,
    }
}

/// Returns the attributes that the body excludes, or rejects a body that also sets one of them.
fn exclusions<'a>(
    of: &'a Definition,
    attributes: &Attributes<'_>,
) -> Result<Vec<&'a AttributeDefinition>, Refusal> {
    let is_set = |name: &str| {
        let value = attributes.get(name).map(|raw| raw.get().trim_matches('"'));
        value.is_some_and(|value| value != "null" && !value.eq_ignore_ascii_case("false"))
    };
    let mut excluded = Vec::new();
    for attribute in &of.attributes {
        let Some(other) = attribute.rules.excludes.as_deref().filter(|_| is_set(&attribute.name)) else {
            continue;
        };
        if is_set(other) {
            return Err(Refusal::attribute(
                &attribute.name,
                format_args!("cannot be set together with {other}; send only one of them"),
            ));
        }
        excluded.extend(of.attribute(other));
    }
    Ok(excluded)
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
