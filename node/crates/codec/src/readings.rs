//! Readings: measured values with a time, name and unit, in the formats that devices, applications and spreadsheets
//! produce.
//!
//! A batch of readings is the content of one contentInstance and is stored verbatim, so the same bytes are parsed
//! twice. [`NewBatch::read`] validates them on arrival and rejects a malformed batch. [`stored`] parses them again for
//! every response and never fails. Other kinds of content have no readings, which is not an error.
//!
//! If the content has no absolute time (a bare value, a relative time, or a local time without a zone), times are
//! relative to a reference that is known only on arrival. The [`MeasuredSpan`](banyan_model::readings::MeasuredSpan)
//! stored with the batch preserves that reference, or else a parameter of its media type does.

pub(crate) mod batch;
mod builder;
mod combine;
pub(crate) mod consumption;
mod counter;
mod decimal;
mod deletion;
mod document;
mod excel;
pub(crate) mod fleet_totals;
pub(crate) mod footprint;
pub mod import;
mod json;
mod members;
pub(crate) mod message;
mod names;
pub(crate) mod number;
pub(crate) mod origin;
mod place;
mod query;
mod reading;
mod regular;
mod samples;
pub(crate) mod shape;
pub mod sparkplug;
pub(crate) mod summary;
mod table;
pub(crate) mod time;
pub(crate) mod totals;
pub(crate) mod usage;
pub(crate) mod writer;
pub(crate) mod zone;

pub use batch::{NewBatch, stored, stored_for_writer};
pub use builder::{Arrival, FORECAST_MAX_MS, READINGS_MAX};
pub use combine::{Combination, Combined, Combiner};
pub use deletion::Deletion;
pub use document::JsonKind;
pub use names::stored_names;
pub use number::Number;
pub use query::{duration, point_in_time, point_in_time_in};
pub use reading::{Reading, Value};
pub use samples::Samples;
pub use summary::{Interval, Summarizer, Summary};
pub use time::Zone;
pub use totals::{Column, Totalizer, Totals};
pub use writer::{FleetLayout, FleetRows, FleetWriter, Format, Writer, csv_name, csv_text};
pub use zone::TimeZone;
