//! The documents that this CSE exchanges with others: the copies of announced resources, and remote policies
//! (docs/decisions/0105).

use super::{Definition, Dialect, element::Element, verbatim};
use banyan_model::{
    Refusal, Representation,
    onem2m::{copies, extra, generic, id::resource_id, policy::EVERYBODY, types::number},
    tables::Mode,
};
use serde_json::{Map, Value as Json, json};

/// The attributes whose values are addresses.
const ADDRESSES: [&str; 4] = [extra::POLICIES, extra::MEMBERS, extra::MEMBER_POLICIES, "nl"];
const RULE_SETS: [&str; 2] = ["pv", "pvs"];

/// The bodies of the requests that make a copy equal to its original.
#[derive(Debug)]
#[non_exhaustive]
pub struct CopyBody {
    /// The number of the announced type.
    pub number: u32,
    /// The body of the CREATE.
    pub create: String,
    /// The bodies of the UPDATEs. A change of `acpi` needs a request of its own.
    pub updates: Vec<String>,
}

impl Dialect<'_> {
    /// Returns the copy with this name of a resource. An attribute in `changed` that the copy must not have is removed.
    pub fn copy(&self, view: &Representation, name: &str, changed: &[String]) -> Option<CopyBody> {
        let (path, element, mut attributes) = self.verbatim_representation(view)?;
        let of = Definition::of_element(&element);
        let selected = extra::texts(view, copies::ATTRIBUTES);
        attributes.retain(|name, _| {
            selected.contains(name)
                || of.attribute(name).is_some_and(|attribute| attribute.rules.is_announced)
        });
        qualify(&self.names.id, &mut attributes);
        let number = generic::type_number(view)?;
        let element = Definition::announced_element(&element, number);

        // The definition of a flexContainer lacks its custom attributes, all of which can be updated.
        let is_updatable = |name: &str| {
            of.attribute(name)
                .is_none_or(|attribute| attribute.update != Mode::NotPermitted && of.may_announce(name))
        };
        let mut changes: Map<String, Json> = changed.iter().map(|name| (name.clone(), Json::Null)).collect();
        changes.extend(attributes.clone());
        changes.retain(|name, _| is_updatable(name));
        let policies = changes.remove_entry(extra::POLICIES).filter(|(name, _)| changed.contains(name));
        let updates =
            [changes, policies.into_iter().collect()].into_iter().filter(|changes| !changes.is_empty());
        let updates = updates.map(|changes| verbatim::to_text(&json!({ &element: changes }))).collect();

        attributes.insert("rn".to_owned(), name.into());
        attributes
            .insert(copies::ORIGINAL.to_owned(), format!("/{}/{}", self.names.id, resource_id(&path)).into());
        let create = verbatim::to_text(&json!({ element: attributes }));
        Some(CopyBody { number: number::ANNOUNCED + number, create, updates })
    }

    /// Parses the accessControlPolicy in a response of the CSE `cse`, whose relative IDs are those of its own AEs.
    ///
    /// # Errors
    /// The response is no policy, or has a rule that this CSE cannot evaluate.
    pub fn remote_policy(&self, cse: &str, response: &[u8]) -> Result<Representation, Refusal> {
        let response: Json =
            serde_json::from_slice(response).map_err(|error| Refusal::attribute("body", error))?;
        let policy = response["m2m:acp"].as_object();
        let mut policy = policy.cloned().ok_or_else(|| Refusal::attribute("body", "is not an m2m:acp"))?;
        policy.retain(|name, _| RULE_SETS.contains(&name.as_str()));
        qualify(cse, &mut policy);
        let body = json!({ "m2m:acp": policy }).to_string();
        self.create(number::POLICY, Element::parse(body.as_bytes())?, None, "", &Default::default())
    }
}

/// Puts the CSE-ID before each relative address and originator.
fn qualify(cse: &str, attributes: &mut Map<String, Json>) {
    let qualify_one = |value: &mut Json| {
        // An AE-ID that starts with S is unique within the provider.
        match value.as_str() {
            Some(EVERYBODY) | None => {}
            Some(id) if id.starts_with('/') => {}
            Some(id) if id.starts_with('S') && !id.contains('/') => *value = format!("/{id}").into(),
            Some(id) => *value = format!("/{cse}/{id}").into(),
        }
    };
    let qualify_all = |value: &mut Json| match value {
        Json::Array(items) => items.iter_mut().for_each(qualify_one),
        one => qualify_one(one),
    };
    for (name, value) in attributes {
        if ADDRESSES.contains(&name.as_str()) {
            qualify_all(value);
        } else if RULE_SETS.contains(&name.as_str()) {
            verbatim::parse_in_place(value);
            let rules = value.get_mut("acr").and_then(Json::as_array_mut).into_iter().flatten();
            rules.filter_map(|rule| rule.get_mut("acor")).for_each(qualify_all);
        }
    }
}
