//! Items for the other crates of this workspace. The compatibility promise does not cover them.

pub use crate::onem2m::definitions::specializations::unvalidated_definition;
pub use crate::onem2m::primitive::has_empty_targets;
pub use crate::readings::consumption::{Consumption, TooManyRows};
pub use crate::readings::fleet_totals::{Amounts, FleetTotals, PartialRow, PartialSeries};
pub use crate::readings::footprint::Footprint;
pub use crate::readings::import::influx_write::{DroppedLines, InfluxWrite, LineGroup};
pub use crate::readings::import::options::{
    IMPORT_OPTIONS, inherit_options, is_message, keeps_original, message_options,
};
pub use crate::readings::message::{
    ReadMessage, content_type_of, declared_type, import_message, read_with_options, unreadable_type,
    with_converted_readings,
};
pub use crate::readings::origin::{set_origin, split_origin};
pub use crate::readings::time::may_have_times;
pub use crate::readings::usage::Usages;
pub use crate::readings::{
    batch::{read_message, stored_selection},
    number::parse_number,
    shape::{LONG_NAMES, OWNTRACKS},
    summary::{aligned_interval, interval_end, interval_parts, with_offset},
    totals::{consumption_of, totals_of},
    writer::{fleet::fleet_writer_in, prometheus::GROUPED_SERIES_MAX, writer_in},
    zone::{local_millis, local_time_text},
};
pub use crate::text_encoding::{EncodedText, Evidence};
