//! Reads the tables in `tables/onem2m`. They are part of the binary, so an invalid row is a defect that every test finds.

use super::{AttributeDefinition, Definition, FLEX_CONTAINER, Layout, Rules};
use crate::onem2m::value_type::{Member, ValueType};
use banyan_model::tables::Mode;
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

pub(super) static TABLES: LazyLock<Tables> = LazyLock::new(|| {
    Tables::read(
        include_str!("../../../tables/onem2m/types.csv"),
        include_str!("../../../tables/onem2m/attributes.csv"),
        include_str!("../../../tables/onem2m/values.csv"),
    )
});

pub(super) struct Tables {
    pub(super) types: Vec<Definition>,
    /// The part that all specializations of flexContainer share.
    pub(super) flex_container: Definition,
    /// The attribute that every announced type has.
    pub(super) link: Arc<AttributeDefinition>,
    values: BTreeMap<String, ValueType>,
}

impl Tables {
    pub(super) fn read(types: &str, attributes: &str, values: &str) -> Tables {
        let values = read_values(values);
        let attributes: Vec<_> = rows(attributes).map(|row| read_attribute(row, &values)).collect();
        let definition = |[element, number, mgd, parents, children, includes]: [String; 6]| {
            let is_own = |owner: &str| owner == element || words(&includes).any(|group| group == owner);
            let own = attributes.iter().filter(|(owner, _)| is_own(owner));
            Definition {
                number: number.parse().expect("a type has a number"),
                management_definition: (!mgd.is_empty()).then(|| mgd.parse().expect("mgd is a number")),
                specialization: None,
                parents: words(&parents).map(str::to_owned).collect(),
                children: words(&children).map(str::to_owned).collect(),
                attributes: own.map(|(_, attribute)| Arc::clone(attribute)).collect(),
                layout: Layout::of(&element, is_own("isInstance")),
                has_instances: is_own("hasInstances"),
                element,
            }
        };
        let (mut flex_container, mut types): (Vec<_>, Vec<_>) =
            rows(types).map(definition).partition(|of| of.number == FLEX_CONTAINER);
        let link = attributes.iter().find(|(owner, _)| owner == "copy").map(|(_, link)| Arc::clone(link));
        let link = link.expect("the group copy has a row");
        types.extend(types.iter().filter_map(|of| of.announced(&link)).collect::<Vec<_>>());
        Tables { types, link, flex_container: flex_container.pop().expect("flexContainer has a row"), values }
    }

    /// Parses the notation of a value type.
    pub(super) fn value_type(&self, text: &str) -> Option<ValueType> {
        ValueType::parse(text, &|name| self.values.get(name).cloned())
    }
}

/// Reads the named value types. A row may use the types of the rows above it.
fn read_values(table: &str) -> BTreeMap<String, ValueType> {
    let mut values = BTreeMap::new();
    for [name, member, value, occurs] in rows(table) {
        let mut value = value_type(&value, &values);
        if !member.is_empty() {
            let earlier = match values.get(&name) {
                Some(ValueType::Structure(members)) => &members[..],
                _ => &[],
            };
            let member = Member { name: member, value, is_mandatory: mode(&occurs) == Mode::Mandatory };
            value = ValueType::Structure(earlier.iter().cloned().chain([member]).collect());
        }
        values.insert(name, value);
    }
    values
}

/// Returns an attribute with the type or group that has it.
fn read_attribute(
    [owner, name, value, create, update, default, rules]: [String; 7],
    values: &BTreeMap<String, ValueType>,
) -> (String, Arc<AttributeDefinition>) {
    let value = match value.as_str() {
        "content" => ValueType::Content,
        "creator" => ValueType::Creator,
        "unsupported" => ValueType::Unsupported,
        notation => value_type(notation, values),
    };
    let attribute = AttributeDefinition {
        name,
        value,
        create: mode(&create),
        update: mode(&update),
        default: Some(default).filter(|default| !default.is_empty()),
        rules: read_rules(&rules),
    };
    (owner, Arc::new(attribute))
}

fn read_rules(text: &str) -> Rules {
    let mut rules = Rules::default();
    for rule in words(text) {
        match rule {
            "kept" => rules.is_kept = true,
            "legacy-optional" => rules.is_legacy_optional = true,
            "announced" => rules.is_announced = true,
            "local" => rules.is_local = true,
            "not-copied" => rules.is_not_copied = true,
            "only-false" => rules.is_only_false = true,
            "not-zero" => rules.is_not_zero = true,
            _ => rules.excludes = Some(rule.strip_prefix("excludes:").expect("the rule is known").to_owned()),
        }
    }
    rules
}

fn value_type(text: &str, values: &BTreeMap<String, ValueType>) -> ValueType {
    ValueType::parse(text, &|name| values.get(name).cloned())
        .unwrap_or_else(|| panic!("unknown value type {text}"))
}

fn mode(text: &str) -> Mode {
    match text {
        "M" => Mode::Mandatory,
        "O" => Mode::Optional,
        "NP" => Mode::NotPermitted,
        other => panic!("unknown mode {other}"),
    }
}

pub(in crate::onem2m) fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [String; N]> {
    csv::Reader::from_reader(table.as_bytes()).into_records().map(|row| {
        let row = row.expect("every row has the columns of the header");
        std::array::from_fn(|column| row[column].to_owned())
    })
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace()
}
