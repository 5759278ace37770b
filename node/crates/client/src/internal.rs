//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::registry::access::device_access;
pub use crate::remote_clock::{NodeClocks, RemoteClock};
pub use crate::usage::{USAGE_TIMEOUT, UsageLine, UsageReport};
