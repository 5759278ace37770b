//! Fetches the containers of a query from one shard after another.

use super::Requester;
use banyan_client::RequestError;
use banyan_codec::readings::Column;
use banyan_http::handler::{FleetSelection, RowSelection};
use banyan_model::{
    Path, Refusal, ResponsePrimitive, StatusCode, Timestamp,
    name_index::NameTimes,
    readings::{ReadingsOrder, ReadingsPage, ReadingsQuery},
};
use banyan_proto::{convert::ConversionError, v1};
use prost::Message as _;
use std::{collections::VecDeque, ops::Range};
use tokio::time::Instant;

/// Number of roots that one request carries. It also carries the further roots in the last one's slot.
const ROOTS_PER_REQUEST: usize = 256;
/// Size of a container's first page, in bytes.
const FIRST_PAGE_BYTES: u32 = 256 << 10;
/// Size of a first page of which only the start may be needed, in bytes.
const MARGIN_BYTES: u32 = 16 << 10;

/// A container with the first page of its selected instances.
pub(super) struct Container {
    pub(super) path: Path,
    pub(super) page: ReadingsPage,
    /// The start of the period that the page was selected for.
    pub(super) since: Option<Timestamp>,
    /// The newest instances before the period, if the query needs them.
    pub(super) preceding: Option<ReadingsPage>,
    pub(super) has_gap: bool,
    /// True if no instance after the page overlaps its last one.
    pub(super) is_disjoint: bool,
    pub(super) name_times: NameTimes,
    /// The part of an arrival window in which a deleted container at this path may have received instances.
    pub(super) lost: Option<Range<Timestamp>>,
    /// The time within an arrival window at which a container at this path was deleted.
    pub(super) removed: Option<Timestamp>,
}

pub(super) struct Pages {
    requester: Requester,
    /// The query without its roots and its position.
    query: v1::FleetQuery,
    /// Sorted by slot.
    roots: Vec<Path>,
    /// `None` after the last page.
    next: Option<v1::FleetPlace>,
    fetched: VecDeque<v1::FleetContainer>,
    /// The size of the last page, in bytes.
    pub(super) page_bytes: usize,
    skips_unreachable: bool,
}

impl Pages {
    pub(super) fn new(requester: Requester, roots: Vec<Path>, selection: &FleetSelection) -> Pages {
        let (since, until) = (selection.readings.since, selection.readings.until);
        let oldest_first =
            ReadingsQuery { since, until, octets_max: FIRST_PAGE_BYTES, ..ReadingsQuery::default() };
        // The readings of the newest instance are final once the next instance is known.
        let newest_two =
            ReadingsQuery { order: ReadingsOrder::NewestFirst, instances_max: 2, ..oldest_first.clone() };
        let mut query = v1::FleetQuery {
            entity: requester.entity.0.clone(),
            pattern: selection.pattern.clone(),
            search_strings: selection.search_strings.clone(),
            measured: Some((&oldest_first).into()),
            reports_undecided: true,
            ..v1::FleetQuery::default()
        };
        let mut select_newest = |count: u32, within_ms: Option<u64>| {
            // Without names, the node chooses the size of the page from the container's names.
            let instances_max = if selection.readings.names.is_empty() { 0 } else { count.saturating_add(1) };
            query.measured = Some((&ReadingsQuery { instances_max, ..newest_two.clone() }).into());
            query.newest = count;
            query.within_ms = within_ms;
        };
        match &selection.rows {
            RowSelection::All | RowSelection::Live(_) => {}
            RowSelection::Newest { count, within_ms } => {
                select_newest(u32::try_from(*count).unwrap_or(u32::MAX), *within_ms);
            }
            RowSelection::Gauges { extremes_ms, within_ms } => {
                select_newest(if extremes_ms.is_some() { 16 } else { 1 }, *within_ms);
            }
            RowSelection::Summaries { columns, .. } | RowSelection::Combined { columns, .. }
                if columns.contains(&Column::Consumption) =>
            {
                // A container without readings in the period has consumption if it has readings on both sides.
                let margin = ReadingsQuery { octets_max: MARGIN_BYTES, ..ReadingsQuery::default() };
                if until.is_some() {
                    query.measured = Some((&ReadingsQuery { since, ..margin.clone() }).into());
                }
                let preceding = ReadingsQuery { until: since, order: ReadingsOrder::NewestFirst, ..margin };
                query.preceding = since.map(|_| (&preceding).into());
            }
            RowSelection::Summaries { columns, .. } | RowSelection::Combined { columns, .. } => {
                let preceding = ReadingsQuery { since: None, until: since, ..newest_two };
                query.preceding =
                    (since.is_some() && columns.contains(&Column::Increase)).then(|| (&preceding).into());
            }
            RowSelection::Arrived(window) => {
                query.arrived = Some(v1::ArrivalWindow { since_ms: window.start.0, until_ms: window.end.0 })
            }
        }
        Pages {
            requester,
            query,
            roots,
            next: Some(v1::FleetPlace::default()),
            fetched: VecDeque::new(),
            page_bytes: 0,
            skips_unreachable: banyan_http::internal::skips_unreachable(selection),
        }
    }

    /// Returns true if there is a further container with selected instances.
    pub(super) async fn has_next(&mut self) -> Result<bool, ResponsePrimitive> {
        while self.fetched.is_empty()
            && let Some(query) = self.next.take().and_then(|from| self.query_at(from))
        {
            let deadline = Instant::now() + self.requester.timeout;
            let mut page =
                self.requester.client.fleet_page(query, deadline).await.map_err(|error| failure(&error))?;
            page.containers.retain(|container| !(container.is_undecided && self.skips_unreachable));
            if let Some(container) = page.containers.iter().find(|container| container.is_undecided) {
                let path = container.path.clone().map(Path::from).unwrap_or_default();
                let info = format!(
                    "the permissions for {} are at an SCL that does not respond, so the result would be incomplete; \
                     retry later, or leave such containers out with unreachable=skip (banyan get --skip-unreachable)",
                    self.requester.scl.address(&path)
                );
                return Err(Refusal::new(StatusCode::ServiceUnavailable, info).into());
            }
            self.page_bytes = page.encoded_len();
            (self.fetched, self.next) = (page.containers.into(), page.next);
        }
        Ok(!self.fetched.is_empty())
    }

    pub(super) async fn next(&mut self) -> Result<Option<Container>, ResponsePrimitive> {
        self.has_next().await?;
        let Some(v1::FleetContainer {
            path,
            page,
            preceding,
            since_ms,
            has_gap,
            is_disjoint,
            name_times,
            lost,
            removed_ms,
            is_undecided: _,
        }) = self.fetched.pop_front()
        else {
            return Ok(None);
        };
        let undecodable = |error: ConversionError| failure(&error.into());
        Ok(Some(Container {
            path: path.map(Path::from).unwrap_or_default(),
            page: page.unwrap_or_default().try_into().map_err(undecodable)?,
            since: since_ms.map(Timestamp),
            preceding: preceding.map(TryInto::try_into).transpose().map_err(undecodable)?,
            has_gap,
            is_disjoint,
            name_times: name_times.unwrap_or_default().into(),
            lost: lost.map(|period| Timestamp(period.since_ms)..Timestamp(period.until_ms)),
            removed: removed_ms.map(Timestamp),
        }))
    }

    /// Returns the query for the first position from `from` on that has a root.
    fn query_at(&self, mut from: v1::FleetPlace) -> Option<v1::FleetQuery> {
        let (roots, last_slot) = if self.roots.iter().any(Path::holds_subtrees) {
            (&self.roots[..], u64::MAX)
        } else {
            let rest = &self.roots[self.roots.partition_point(|root| root.slot().0 < from.slot)..];
            let (first, last) = (rest.first()?.slot(), rest[rest.len().min(ROOTS_PER_REQUEST) - 1].slot());
            if first.0 > from.slot {
                from = v1::FleetPlace { slot: first.0, ..v1::FleetPlace::default() };
            }
            (&rest[..rest.partition_point(|root| root.slot() <= last)], last.0)
        };
        Some(v1::FleetQuery {
            roots: roots.iter().map(Into::into).collect(),
            from: Some(from),
            last_slot,
            ..self.query.clone()
        })
    }
}

fn failure(error: &RequestError) -> ResponsePrimitive {
    if let RequestError::Refused(why) = error {
        let info =
            format!("a node has rejected the query ({why}); all nodes must run release 0.4.0 or later");
        return Refusal::new(StatusCode::ServiceUnavailable, info).into();
    }
    ResponsePrimitive {
        info: format!("a shard did not respond, so the result would be incomplete: {error}"),
        ..error.response()
    }
}
