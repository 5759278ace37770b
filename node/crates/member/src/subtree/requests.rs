//! Requests to a shard that this node leads. Writes pass through their subtree's actor and enter the log; reads use a
//! view of the state on the caller's thread.

pub(super) mod audit;
pub(super) mod authorise;
pub(super) mod broker;
pub(super) mod import;
mod onem2m;
pub(super) mod read;
pub(super) mod registry;
pub(super) mod scan_permission;
pub(super) mod topics;
pub(super) mod write;

mod actor;
mod aggregation;
mod batch_limit;
mod content_size;
mod device_records;
mod device_scls;
mod discover;
mod explain;
mod fleet;
mod known_readers;
mod reader_filter;
pub(super) mod reading_names;
mod readings;
mod references;
mod scl_removal;
mod time_repair;

pub use explain::Explanation;
