//! The device registry, presets and the audit log, as functions without I/O (docs/decisions/0095).
//!
//! - [`device`]: a device's name, protocol and address; [`commands`] has its built-in commands
//! - [`values`]: labels, facts and desired values
//! - [`secrets`]: passwords and keys; [`password_hash`] has the hashes of other brokers, and [`bootstrap`] the rotation of LwM2M keys
//! - [`Selector`]: the conditions of `--where`; [`wide`] has the outcome of a change by selector
//! - [`presets`]: the desired values of a device, with their templates and [`wildcards`]; [`documents`] has their form for MQTT,
//!   and [`profile`] the settings for LwM2M
//! - [`campaign`]: which devices get the command of a campaign, and their results
//! - [`secret_values`]: desired values that are stored encrypted; [`masking`] keeps them out of reports, faults and traces
//! - [`history`]: a device's connections, rejections and command results
//! - [`records`]: the stored tables; [`apply`] changes them, and [`search`] and [`audit`] read them
//! - [`dtls`]: the stored DTLS sessions
//! - [`import`]: device files
//! - [`show`]: JSON and CSV for `banyan ctl` and the HTTP API; [`times`] parses their durations
//!
//! The stored records are the protobuf messages themselves. This crate is internal, and not covered by the compatibility
//! promise.

pub mod apply;
pub mod audit;
pub mod bootstrap;
pub mod campaign;
pub mod commands;
pub mod device;
pub mod documents;
pub mod dtls;
pub mod history;
pub mod import;
pub mod masking;
pub mod password_hash;
pub mod presets;
pub mod profile;
pub mod records;
pub mod search;
pub mod secret_values;
pub mod secrets;
mod selector;
pub mod show;
mod template;
pub mod times;
pub mod values;
pub mod wide;
pub mod wildcards;

#[cfg(test)]
mod tests;

pub use device::Protocol;
pub use selector::{Exclusion, Selector};

/// Maximum number of operations in a batch.
pub const OPERATIONS_MAX: usize = 128;
