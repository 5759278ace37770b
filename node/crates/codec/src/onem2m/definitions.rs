//! The resource types that clients can create, as data (docs/adding-a-resource.md, docs/decisions/0103).
//!
//! Only edges read these definitions. The nodes store what an edge has validated, so a new row needs no cluster feature.

mod built_in;
mod specializations;

pub use specializations::{DefinitionError, Specializations};

use super::value_type::ValueType;
use banyan_model::{
    onem2m::types::{Attribute, Shape, Type},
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
}

/// The storage layout of a type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout(pub(super) &'static Type);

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
}

impl Definition {
    /// Returns the built-in types, except flexContainer.
    pub fn built_in() -> &'static [Definition] {
        &built_in::TABLES.types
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
        let common = built_in::TABLES.flex_container.attributes.len();
        let custom = self.attributes.iter().skip(common).filter(|_| self.specialization.is_some());
        custom.map(|attribute| attribute.name.as_str())
    }

    /// Returns true if the type has an attribute with this name, other than the universal ones.
    pub fn has_attribute(&self, name: &str) -> bool {
        self.attribute(name).is_some()
    }

    /// Returns true if the type has an attribute with this name that a filter can compare with a text.
    pub fn has_scalar(&self, name: &str) -> bool {
        use ValueType::{Boolean, Choice, Decimal, Integer, Text};
        let value = self.attribute(name).map(|attribute| &attribute.value);
        matches!(value, Some(Boolean | Integer(_) | Decimal | Text(_) | Choice(_)))
            && self.layout.attribute(name).is_none_or(|place| place.shape != Shape::Time)
    }

    pub(super) fn attribute(&self, name: &str) -> Option<&AttributeDefinition> {
        self.attributes.iter().map(Arc::as_ref).find(|attribute| attribute.name == name)
    }
}

impl Layout {
    /// Returns the layout of the type with this element name.
    fn of(element: &str) -> Layout {
        let released = element.strip_prefix("m2m:").and_then(Type::named).filter(|of| of.stored.is_some());
        Layout(released.unwrap_or(Type::generic()))
    }

    /// Returns true if the record describes its own type.
    pub(super) fn is_generic(self) -> bool {
        std::ptr::eq(self.0, Type::generic())
    }

    /// Returns the place of an attribute; `None` if it is stored as a named attribute.
    pub(super) fn attribute(self, name: &str) -> Option<&'static Attribute> {
        self.0.attribute(name).filter(|attribute| attribute.shape != Shape::Unsupported)
    }
}

impl PartialEq for Layout {
    fn eq(&self, other: &Layout) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

#[cfg(test)]
mod tests;
