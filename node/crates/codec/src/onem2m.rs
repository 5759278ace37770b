//! The JSON of oneM2M (docs/standard/onem2m/requests.md 4): bodies that create and change resources, representations, and
//! notifications. The model has the names and the tables.

mod body;
mod content;
mod notification;
mod policy;
mod represent;
mod subscription;
mod values;
pub mod verbatim;

pub use body::{link, set_member_type};

use banyan_model::{Scl, onem2m::id::CseNames};

/// Turns stored JSON of a client into a value.
type JsonReader = fn(&[u8]) -> Option<serde_json::Value>;

/// The way in which one client is read and answered.
#[derive(Clone, Copy, Debug)]
pub struct Dialect<'a> {
    /// The names of the CSE.
    pub names: &'a CseNames,
    /// The names of the same as SCL.
    pub scl: &'a Scl,
    /// True for a client that names no release, or one before 3. Such clients were written for servers that take much, and
    /// read no fraction of a second.
    pub is_old: bool,
}

#[cfg(test)]
mod tests;
