//! The oneM2M JSON serialization (docs/standard/onem2m/requests.md 4): CREATE and UPDATE bodies, representations, and
//! notifications. The model crate defines the names and tables.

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
