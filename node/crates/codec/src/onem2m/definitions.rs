//! The resource types that clients can create, as data (docs/adding-a-resource.md, docs/decisions/0103).
//!
//! Only edges read these definitions. The nodes store what an edge has validated, so a new row needs no cluster feature.

mod announced;
mod built_in;
pub(crate) mod specializations;

pub(super) use built_in::rows;
pub use specializations::{DefinitionError, Specializations};

use super::value_type::ValueType;
use banyan_model::{
    ResourceType,
    onem2m::{
        series,
        types::{Attribute, Shape, Type, number},
    },
    tables::Mode,
};
use std::sync::Arc;

/// The type number of flexContainer.
pub const FLEX_CONTAINER: u32 = 28;

/// A resource type, or one specialization of mgmtObj or flexContainer.
#[derive(Clone, PartialEq, Debug)]
pub struct Definition {
    pub(super) element: String,
    pub(super) number: u32,
    /// `mgd`, for a management object.
    pub(super) management_definition: Option<i64>,
    /// `cnd`, for a flexContainer.
    pub(super) specialization: Option<String>,
    /// The type numbers of the parents.
    pub(super) parents: Vec<String>,
    /// The type numbers and element names of further children, besides those that name this type as their parent.
    pub(super) children: Vec<String>,
    pub(super) attributes: Vec<Arc<AttributeDefinition>>,
    /// Where the attributes are stored.
    pub(super) layout: Layout,
    /// True if resources of this type have instances.
    pub(super) has_instances: bool,
}

/// The storage layout of a type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    of: &'static Type,
    /// True if the record describes its own type.
    pub(super) is_generic: bool,
}

/// An attribute of a type.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct AttributeDefinition {
    pub(super) name: String,
    pub(super) value: ValueType,
    pub(super) create: Mode,
    pub(super) update: Mode,
    /// The JSON value that a CREATE without the attribute stores.
    pub(super) default: Option<String>,
    pub(super) rules: Rules,
}

/// The column `rules` of the attribute table.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Rules {
    /// `kept`: an UPDATE cannot remove the attribute.
    pub(super) is_kept: bool,
    /// `legacy-optional`: legacy clients may omit the mandatory attribute.
    pub(super) is_legacy_optional: bool,
    /// `only-false`: the feature that `true` requests is not implemented.
    pub(super) is_only_false: bool,
    /// `not-zero`: a limit of 0 is not implemented, because ETSI M2M reads it as no limit.
    pub(super) is_not_zero: bool,
    /// `excludes:NAME`: the two attributes cannot both be set. Setting one resets the other.
    pub(super) excludes: Option<String>,
    /// `announced`: every copy of a resource has the attribute. Without this rule or `local`, `aa` decides.
    pub(super) is_announced: bool,
    /// `local`: no copy has the attribute.
    pub(super) is_local: bool,
    /// `not-copied`: the standard allows the attribute in a copy, but that is not implemented.
    pub(super) is_not_copied: bool,
    /// True for a custom attribute of a flexContainer, which may have the name of another type's attribute.
    pub(super) is_custom: bool,
}

impl Definition {
    /// Returns the built-in types, except flexContainer.
    pub fn built_in() -> &'static [Definition] {
        &built_in::TABLES.types
    }

    /// Returns the built-in type with this element name. For a flexContainer, returns the part that all of them share.
    pub(super) fn of_element(element: &str) -> &'static Definition {
        Definition::built_in()
            .iter()
            .find(|of| of.element == element)
            .unwrap_or(&built_in::TABLES.flex_container)
    }

    /// Returns true if the tables have both types, and do not allow the second below the first. Nodes, remoteCSEs and copies may
    /// have any child, because ETSI M2M creates further ones.
    pub fn excludes_child(parent: u32, child: u32) -> bool {
        let all = || Definition::built_in().iter().chain([&built_in::TABLES.flex_container]);
        let (Some(above), Some(below)) =
            (all().find(|of| of.number == parent), all().find(|of| of.number == child))
        else {
            return false;
        };
        let is_open = [number::NODE, number::REMOTE_CSE].contains(&parent)
            || parent > number::ANNOUNCED
            || (parent, child) == (FLEX_CONTAINER, FLEX_CONTAINER);
        !is_open
            && !below.parents.contains(&parent.to_string())
            && !above.children.contains(&child.to_string())
    }

    /// Returns the element name, such as `m2m:cnt`.
    pub fn element(&self) -> &str {
        &self.element
    }

    /// Returns the containerDefinition (`cnd`) of a flexContainer.
    pub fn specialization(&self) -> Option<&str> {
        self.specialization.as_deref()
    }

    /// Returns the names of the custom attributes of a flexContainer.
    pub fn custom_attributes(&self) -> impl Iterator<Item = &str> {
        let custom = self.attributes.iter().filter(|attribute| attribute.rules.is_custom);
        custom.map(|attribute| attribute.name.as_str())
    }

    /// Returns true if the type has an attribute with this name, other than the universal ones.
    pub fn has_attribute(&self, name: &str) -> bool {
        self.attribute(name).is_some()
    }

    /// Returns true if the type has an attribute with this name whose value or items a filter can compare with a text.
    pub fn has_scalar(&self, name: &str) -> bool {
        use ValueType::{Boolean, Choice, Decimal, Integer, Text};
        let value = self.attribute(name).map(|attribute| match &attribute.value {
            ValueType::List(item) => item,
            value => value,
        });
        matches!(value, Some(Boolean | Integer(_) | Decimal | Text(_) | Choice(_)))
            && self.place(name).is_none_or(|place| place.shape != Shape::Time && name != series::MISSING)
    }

    /// Returns the place of an attribute in the record; `None` if it is stored as a named attribute.
    pub(super) fn place(&self, name: &str) -> Option<&'static Attribute> {
        let is_custom =
            self.specialization.is_some() && self.attribute(name).is_some_and(|own| own.rules.is_custom);
        let released =
            self.layout.of.attribute(name).filter(|attribute| attribute.shape != Shape::Unsupported);
        released.or_else(|| Type::added(name)).filter(|_| !is_custom)
    }

    pub(super) fn attribute(&self, name: &str) -> Option<&AttributeDefinition> {
        self.attributes.iter().map(Arc::as_ref).find(|attribute| attribute.name == name)
    }
}

impl Layout {
    /// Returns the layout of the type with this element name.
    fn of(element: &str, is_instance: bool) -> Layout {
        let is_released = |of: &&Type| of.stored.is_some() || of.number == number::REMOTE_CSE;
        match element.strip_prefix("m2m:").and_then(Type::named).filter(is_released) {
            Some(of) => Layout { of, is_generic: false },
            None => Layout {
                of: Type::named("cin").filter(|_| is_instance).unwrap_or(Type::generic()),
                is_generic: true,
            },
        }
    }

    /// Returns the kind of record.
    pub(super) fn resource_type(self) -> ResourceType {
        self.of.stored.unwrap_or(ResourceType::Scl)
    }

    pub(super) fn is_instance(self) -> bool {
        self.of.number == number::INSTANCE
    }
}

impl PartialEq for Layout {
    fn eq(&self, other: &Layout) -> bool {
        std::ptr::eq(self.of, other.of) && self.is_generic == other.is_generic
    }
}

#[cfg(test)]
mod tests;
