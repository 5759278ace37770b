//! Readings: measured values with their time, name and unit, in the forms in which devices, programs and spreadsheets
//! write them.
//!
//! A batch of readings is the content of one contentInstance and is stored octet by octet, so the same octets are read
//! twice: [`NewBatch::read`] checks them when they arrive and refuses what is nearly right, [`stored`] reads them again
//! for every answer and refuses nothing. Content of other kinds has no readings, and that is no error.
//!
//! Times that the content does not name (a value alone, a time relative to now, a clock without a zone) are counted
//! from a point that only the arrival knows. The [`MeasuredSpan`](banyan_model::readings::MeasuredSpan) that is stored with
//! the batch tells that point later.

mod batch;
mod builder;
mod document;
mod json;
mod members;
mod number;
mod place;
mod query;
mod reading;
mod shape;
mod summary;
mod table;
mod time;
mod writer;

pub use batch::{NewBatch, stored, stored_for_writer};
pub use builder::{Arrival, READINGS_MAX};
pub use document::JsonKind;
pub use number::Number;
pub use query::{duration, point_in_time};
pub use reading::{Reading, Value};
pub use summary::{Interval, Summarizer, Summary};
pub use time::Zone;
pub use writer::{Format, Writer, csv_name, csv_text};
