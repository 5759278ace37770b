//! Tests of the codec: golden files, the project's samples, generated round trips, lenient reading and hostile input.

mod consumption;
mod edition;
mod emitted;
#[path = "../../../model/tests/it/every_type.rs"]
mod every_type;
mod golden;
mod hostile;
mod import;
mod influx_write;
mod listing;
mod openapi;
mod reading;
mod readings;
mod regular;
mod round_trip;
mod sample;
mod totals;
mod written;
