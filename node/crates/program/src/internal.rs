//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::confirmed_clock::{
    ClockReading, ComparisonSchedule, has_node, jump, register_node, system_ms, system_offset_seconds,
    uptime_ms,
};
pub use crate::{
    large_work::{SpareCore, is_large, process_in_turn},
    query_threads::on_query_threads,
};
