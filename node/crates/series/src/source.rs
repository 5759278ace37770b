//! Where the instances of a query come from.

use crate::wire;
use banyan_codec::readings::Totals;
use banyan_model::{
    Path, ResponsePrimitive, Timestamp,
    name_index::NameTimes,
    readings::{ReadingsPage, ReadingsQuery},
};
use banyan_proto::{convert::ConversionError, v1};
use futures_util::future::BoxFuture;
use std::ops::Range;

/// Fetches the pages after a container's first one.
pub trait PageSource: Send + Sync {
    /// Returns a page, or the response that ends the query.
    fn page<'a>(
        &'a self,
        container: &'a Path,
        query: ReadingsQuery,
    ) -> BoxFuture<'a, Result<ReadingsPage, ResponsePrimitive>>;
}

/// A container with the first page of its selected instances.
#[derive(Default)]
pub struct Container {
    /// The path of the container.
    pub path: Path,
    /// The first page.
    pub page: ReadingsPage,
    /// The start of the period that the page was selected for.
    pub since: Option<Timestamp>,
    /// The newest instances before the period, if the query needs them.
    pub preceding: Option<ReadingsPage>,
    /// True if instances of an arrival window may have been evicted before the page.
    pub has_gap: bool,
    /// True if no instance after the page overlaps its last one.
    pub is_disjoint: bool,
    /// The index of the container, if the query wants the newest readings.
    pub name_times: Option<NameTimes>,
    /// The part of an arrival window in which a deleted container at this path may have received instances.
    pub lost: Option<Range<Timestamp>>,
    /// The time within an arrival window at which a container at this path was deleted.
    pub removed: Option<Timestamp>,
    /// All rows of the container, if a node has summarized it.
    pub totals: Vec<Totals>,
}

impl TryFrom<v1::FleetContainer> for Container {
    type Error = ConversionError;

    fn try_from(container: v1::FleetContainer) -> Result<Container, ConversionError> {
        Ok(Container {
            path: container.path.map(Path::from).unwrap_or_default(),
            page: container.page.unwrap_or_default().try_into()?,
            since: container.since_ms.map(Timestamp),
            preceding: container.preceding.map(TryInto::try_into).transpose()?,
            has_gap: container.has_gap,
            is_disjoint: container.is_disjoint,
            name_times: container.name_times.map(Into::into),
            lost: container.lost.map(|period| Timestamp(period.since_ms)..Timestamp(period.until_ms)),
            removed: container.removed_ms.map(Timestamp),
            totals: wire::decode_totals(container.totals)
                .ok_or(ConversionError::Missing("a valid summary"))?,
        })
    }
}

impl From<Container> for v1::FleetContainer {
    fn from(container: Container) -> v1::FleetContainer {
        v1::FleetContainer {
            path: Some((&container.path).into()),
            page: Some(container.page.into()),
            since_ms: container.since.map(|since| since.0),
            preceding: container.preceding.map(Into::into),
            has_gap: container.has_gap,
            is_disjoint: container.is_disjoint,
            name_times: container.name_times.map(Into::into),
            lost: container
                .lost
                .map(|lost| v1::ArrivalWindow { since_ms: lost.start.0, until_ms: lost.end.0 }),
            removed_ms: container.removed.map(|removed| removed.0),
            is_undecided: false,
            totals: container.totals.iter().map(wire::encode_totals).collect(),
        }
    }
}
