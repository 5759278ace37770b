//! Finds the names in a batch, for the container's [index](banyan_model::name_index).

use super::{Samples, stored};
use banyan_model::{
    Timestamp,
    name_index::{NameHash, NameSet},
    readings::MeasuredSpan,
};

/// Returns the names of the readings that [`stored`] returns for the same arguments.
pub fn stored_names(
    media_type: Option<&str>,
    bytes: &[u8],
    created: Timestamp,
    span: Option<MeasuredSpan>,
) -> NameSet {
    let readings = match Samples::stored(media_type, bytes, span) {
        Some(samples) => samples.firsts().collect(),
        None => stored(media_type, bytes, created, span),
    };
    readings.iter().map(|reading| NameHash::of(reading.name.as_deref().unwrap_or_default())).collect()
}
