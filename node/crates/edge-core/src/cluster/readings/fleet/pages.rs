//! Fetches the containers of a query from one shard after another, or from several if the nodes evaluate them.

use super::Requester;
use banyan_client::RequestError;
use banyan_codec::readings::Column;
use banyan_http::handler::{FleetSelection, RowSelection};
use banyan_model::{
    Path, Refusal, ResponsePrimitive, StatusCode,
    readings::{ReadingsOrder, ReadingsQuery},
};
use banyan_proto::{convert::ConversionError, v1};
use banyan_series::{Container, delegate};
use prost::Message as _;
use std::collections::VecDeque;
use tokio::{task::JoinSet, time::Instant};

/// Number of roots that one request carries. It also carries the further roots in the last one's slot.
const ROOTS_PER_REQUEST: usize = 256;
/// Size of a container's first page, in bytes.
const FIRST_PAGE_BYTES: u32 = 256 << 10;
/// Size of a first page of which only the start may be needed, in bytes.
const MARGIN_BYTES: u32 = 16 << 10;

/// Number of shards that evaluate containers for one query at the same time.
const CONCURRENT_SHARDS: usize = 6;

#[allow(clippy::large_enum_variant, reason = "it is consumed immediately")]
pub(super) enum Fetched {
    Container(Container),
    /// Containers that a node has combined or aggregated.
    Partial(v1::PartialResult),
}

/// A position, and the last slot that is read from there.
type Cursor = (v1::FleetPlace, u64);

pub(super) struct Pages {
    requester: Requester,
    /// The query without its roots and its position.
    query: v1::FleetQuery,
    /// Sorted by slot.
    roots: Vec<Path>,
    /// The ranges of slots that have no request. Each has at most one, so a single range is read in order.
    unread: VecDeque<Cursor>,
    requests: JoinSet<(Result<v1::FleetPage, RequestError>, u64)>,
    partial: Option<v1::PartialResult>,
    fetched: VecDeque<v1::FleetContainer>,
    /// The size of the pages in memory, in bytes.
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
            names: selection.readings.names.clone(),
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
        let unread = ranges(&requester, delegate(selection, &mut query));
        Pages {
            requester,
            query,
            roots,
            unread,
            requests: JoinSet::new(),
            partial: None,
            fetched: VecDeque::new(),
            page_bytes: 0,
            skips_unreachable: banyan_http::internal::skips_unreachable(selection),
        }
    }

    /// Returns true if there is a further container with selected instances.
    pub(super) async fn has_next(&mut self) -> Result<bool, ResponsePrimitive> {
        while self.fetched.is_empty() && self.partial.is_none() {
            self.send_requests();
            let Some(response) = self.requests.join_next().await else { return Ok(false) };
            let (page, last_slot) =
                response.map_err(|error| Refusal::new(StatusCode::InternalServerError, error.to_string()))?;
            let mut page = page.map_err(|error| failure(&error))?;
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
            // The other responses may be as large as this one.
            self.page_bytes = page.encoded_len() * (1 + self.requests.len());
            if let Some(next) = page.next.filter(|next| next.slot <= last_slot) {
                self.unread.push_front((next, last_slot));
            }
            (self.fetched, self.partial) = (page.containers.into(), page.partial);
        }
        Ok(true)
    }

    pub(super) async fn next(&mut self) -> Result<Option<Fetched>, ResponsePrimitive> {
        self.has_next().await?;
        if let Some(partial) = self.partial.take() {
            return Ok(Some(Fetched::Partial(partial)));
        }
        let container = self.fetched.pop_front().map(Container::try_from).transpose();
        Ok(container.map_err(|error: ConversionError| failure(&error.into()))?.map(Fetched::Container))
    }

    /// Requests the next pages. They are tasks, because the edge may spend longer than their timeout on one container.
    fn send_requests(&mut self) {
        while self.requests.len() < CONCURRENT_SHARDS
            && let Some((from, last_slot)) = self.unread.pop_front()
        {
            let Some(query) = self.query_at(from, last_slot) else { continue };
            let (client, deadline) = (self.requester.client.clone(), Instant::now() + self.requester.timeout);
            let request = async move { (client.fleet_page(query, deadline).await, last_slot) };
            self.requests.spawn(banyan_trace::within(banyan_trace::current(), request));
        }
    }

    /// Returns the query for the first position from `from` up to the slot `end` that has a root.
    fn query_at(&self, mut from: v1::FleetPlace, end: u64) -> Option<v1::FleetQuery> {
        let (roots, last_slot) = if self.roots.iter().any(Path::holds_subtrees) {
            (&self.roots[..], end)
        } else {
            let rest = &self.roots[self.roots.partition_point(|root| root.slot().0 < from.slot)..];
            let rest = &rest[..rest.partition_point(|root| root.slot().0 <= end)];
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

/// Divides the slots among the shards if they are `read_concurrently`. The ranges stay complete if shards are split or merged.
fn ranges(requester: &Requester, read_concurrently: bool) -> VecDeque<Cursor> {
    let mut starts = vec![0];
    if read_concurrently && let Some(map) = &*requester.client.map().borrow() {
        starts.extend(map.shards.shards.iter().map(|shard| shard.first.0));
        starts.sort_unstable();
        starts.dedup();
    }
    let ends = starts.iter().skip(1).map(|next| next - 1).chain([u64::MAX]);
    starts.iter().map(|slot| v1::FleetPlace { slot: *slot, ..v1::FleetPlace::default() }).zip(ends).collect()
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
