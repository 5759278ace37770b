//! What XML needs beyond JSON: the namespaces, the order of elements, and the types of their text.
//!
//! The definition of a resource type has these facts for its attributes. `tables/onem2m/xml.csv` has them for the primitives,
//! and for the structures that code validates.

use crate::onem2m::{
    definitions::{Definition, rows},
    value_type::ValueType,
};
use std::sync::LazyLock;

const BASE: &str = "http://www.onem2m.org/xml/protocols";
/// The prefixes of TS-0023, with the last segments of their namespaces.
const DOMAINS: [(&str, &str); 11] = [
    ("agd", "agriculturedomain"),
    ("cid", "citydomain"),
    ("cod", "commondomain"),
    ("hed", "healthdomain"),
    ("hod", "homedomain"),
    ("ind", "industrydomain"),
    ("mad", "managementdomain"),
    ("mdd", "metadata"),
    ("psd", "publicsafetydomain"),
    ("rad", "railwaydomain"),
    ("ved", "vehiculardomain"),
];
/// The attributes that precede those of a resource's own type.
const LEADING: [&str; 14] =
    ["ty", "ri", "pi", "ct", "lt", "lbl", "acpi", "et", "lnk", "daci", "at", "aa", "st", "cr"];

static MEMBERS: LazyLock<Vec<Member>> = LazyLock::new(|| {
    let member = |[elements, name, value, repeated]: [String; 4]| Member {
        value: ValueType::parse(&value, &|_| None).expect("the table has only basic types"),
        is_repeated: !repeated.is_empty(),
        elements,
        name,
    };
    rows(include_str!("../../../tables/onem2m/xml.csv")).map(member).collect()
});

/// A member of a structure.
pub(super) struct Member {
    /// The names of the structures that have it.
    elements: String,
    pub(super) name: String,
    pub(super) value: ValueType,
    /// True if each item of the list is an element. Otherwise spaces separate the items of a list.
    pub(super) is_repeated: bool,
}

/// Returns the members of the structure with this element name, in their order.
pub(super) fn members(element: &str) -> impl Iterator<Item = &'static Member> {
    let name = element.strip_prefix("m2m:").unwrap_or(element);
    MEMBERS.iter().filter(move |member| member.elements.split(' ').any(|own| own == name))
}

/// Returns the names of an element's children, in their order. Any others follow them.
pub(super) fn order(element: &str) -> Vec<&'static str> {
    let mut names: Vec<&str> = members(element).map(|member| member.name.as_str()).collect();
    if names.is_empty() && element.contains(':') {
        names.extend(LEADING);
        names.extend(
            Definition::of_element(element).attributes.iter().map(|attribute| attribute.name.as_str()),
        );
    }
    names
}

/// Returns the namespace of a prefix. One that the standard does not define gets a URN.
pub(super) fn namespace(prefix: &str) -> String {
    match DOMAINS.iter().find(|(known, _)| *known == prefix) {
        Some((_, domain)) => format!("{BASE}/{domain}"),
        None if prefix == "m2m" => BASE.to_owned(),
        None => format!("urn:onem2m:{prefix}"),
    }
}

/// Returns the prefix that JSON has for a namespace of the standard.
pub(super) fn prefix(namespace: &str) -> Option<&'static str> {
    match namespace.strip_prefix(BASE)?.strip_prefix('/') {
        Some(domain) => DOMAINS.iter().find(|(_, known)| *known == domain).map(|(prefix, _)| *prefix),
        None => Some("m2m"),
    }
}
