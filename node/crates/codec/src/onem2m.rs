//! The oneM2M serializations (docs/standard/onem2m/requests.md 4): CREATE and UPDATE bodies, representations, and
//! notifications. `definitions` has the resource types, and the model crate has their storage layout.

mod announcement;
mod body;
mod conform;
mod content;
pub(crate) mod definitions;
mod element;
mod members;
mod notification;
mod plain_instance;
mod policy;
pub(crate) mod primitive;
mod represent;
mod serialization;
mod subscription;
mod value_type;
mod values;
pub mod verbatim;

pub use announcement::CopyBody;
pub use body::{link, set_member_type};
pub use definitions::{Definition, DefinitionError, FLEX_CONTAINER, Specializations};
pub use element::{Element, check_creatable};
pub use primitive::Primitive;
pub use serialization::Serialization;
pub use values::duration;

use banyan_model::{Scl, onem2m::id::CseNames};

/// Converts JSON that a client stored into a value.
type JsonReader = fn(&[u8]) -> Option<serde_json::Value>;

/// Determines how requests from one client are parsed and how its responses are formatted.
#[derive(Clone, Copy, Debug)]
pub struct Dialect<'a> {
    /// The names of the CSE.
    pub names: &'a CseNames,
    /// The names of the same server as an SCL.
    pub scl: &'a Scl,
    /// True for a legacy client, which specifies no release or one before 3. Such clients were written for lenient
    /// servers and cannot parse fractional seconds.
    pub is_old: bool,
}

#[cfg(test)]
mod tests;
