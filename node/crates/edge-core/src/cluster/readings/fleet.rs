//! Serves a query for the readings of many containers (docs/decisions/0092).
//!
//! `scope` determines the resources whose containers are read, `pages` fetches those containers from the shards, and
//! [`Rows`] turns their readings into the rows of the response. `live` repeats the query for consecutive windows of the feed.
//!
//! Invariant: a response is either complete or fails. Memory holds a few pages, and the rows that are not per container.

mod live;
mod pages;
mod scope;

use super::{Forwarder, fetch_page, listing_error, memory::QueryMemory, run_step};
use banyan_client::Client;
use banyan_codec::internal::{Footprint, GROUPED_SERIES_MAX};
use banyan_codec::readings::FleetRows;
use banyan_http::{
    Handler,
    handler::{FleetSelection, FleetStream, RowSelection},
    request::readings::is_container,
};
use banyan_model::{
    Entity, Method, Path, Refusal, RequestPrimitive, ResponsePrimitive, Scl, StatusCode,
    readings::{READINGS, ReadingsPage, ReadingsQuery, ReadingsRequest},
};
use banyan_series::{PART_ROWS, PageSource, Rows};
use futures_util::{StreamExt, future::BoxFuture, stream};
use pages::{Fetched, Pages};
use std::{sync::Arc, time::Duration};

/// Size in bytes at which a part of the response is sent before it has [`PART_ROWS`]. The main runtime formats a part in
/// one step, during which other requests can wait.
const PART_BYTES: usize = 512 << 10;
/// The first part is longer, because only an error within it can be the status of the response.
const FIRST_PART_ROWS: usize = 1_000;

/// Sends the requests of one query.
#[derive(Clone)]
struct Requester {
    client: Client,
    scl: Scl,
    entity: Entity,
    /// Timeout for a page.
    timeout: Duration,
}

impl PageSource for Requester {
    fn page<'a>(
        &'a self,
        container: &'a Path,
        query: ReadingsQuery,
    ) -> BoxFuture<'a, Result<ReadingsPage, ResponsePrimitive>> {
        let mut request =
            RequestPrimitive::new(Method::Retrieve, container.child(READINGS), self.entity.clone());
        request.readings = Some(ReadingsRequest::Read(query));
        Box::pin(fetch_page(&self.client, request, self.timeout))
    }
}

struct Query {
    pages: Pages,
    rows: Rows,
    is_complete: bool,
    memory: QueryMemory,
    /// The size of the earlier parts that are still in memory, in bytes.
    buffered_bytes: usize,
}

/// Starts a query. Any response that contains no readings is returned as the error.
pub(in crate::cluster) async fn read(
    forwarder: &Forwarder,
    request: RequestPrimitive,
    selection: Result<FleetSelection, Refusal>,
) -> Result<FleetStream, ResponsePrimitive> {
    let scope = request.target.parent().unwrap_or_default();
    let entity = request.requesting_entity.clone();
    // An application with a point of contact serves this path itself.
    if !is_container(&scope) && scope.segments().first().is_some_and(|first| first == "applications") {
        let response = forwarder.handle(request).await;
        if response.status != StatusCode::NotFound {
            return Err(response);
        }
    }
    let selection = selection?;
    if let RowSelection::Live(since) = selection.rows {
        return live::follow(forwarder, entity, scope, selection, since).await;
    }
    let permit = forwarder.guard.take_listing(&entity).map_err(|full| *full)?;
    let is_buffered = matches!(selection.rows, RowSelection::Gauges { .. });
    let query = Query::open(forwarder, &entity, &scope, selection).await?;
    // As long as nothing is sent, an error is the status of the response.
    let (mut part, mut query) = query.next_part(FIRST_PART_ROWS).await?;
    let row_count = |part: &[FleetRows]| part.iter().map(FleetRows::count).sum::<usize>();
    let mut count = row_count(&part);
    let mut first = vec![part];
    // The writer holds back as many gauges, so their memory must be charged.
    while is_buffered && !query.is_complete && count <= GROUPED_SERIES_MAX {
        query.buffered_bytes += first.last().map_or(0, |part| part.footprint());
        (part, query) = query.next_part(PART_ROWS).await?;
        count += row_count(&part);
        first.push(part);
    }
    let rest = stream::try_unfold((query, scope, permit), |(query, scope, permit)| async move {
        if query.is_complete {
            return Ok(None);
        }
        let (part, query) =
            query.next_part(PART_ROWS).await.map_err(|response| listing_error(&scope, response))?;
        Ok(Some((part, (query, scope, permit))))
    });
    Ok(stream::iter(first).map(Ok).chain(rest).boxed())
}

impl Query {
    async fn open(
        forwarder: &Forwarder,
        entity: &Entity,
        scope: &Path,
        mut selection: FleetSelection,
    ) -> Result<Box<Query>, ResponsePrimitive> {
        let requester = Requester {
            client: forwarder.client.clone(),
            scl: forwarder.contacts.scl.clone(),
            entity: entity.clone(),
            timeout: forwarder.timeout,
        };
        let roots = scope::roots(forwarder, &requester, scope, &mut selection).await?;
        let mut pages = Pages::new(requester.clone(), roots, &selection);
        // A mistyped name must not look like a fleet without readings.
        if !pages.has_next().await? && !scope.holds_subtrees() {
            let response = forwarder
                .handle(RequestPrimitive::new(Method::Retrieve, scope.clone(), entity.clone()))
                .await;
            if response.status != StatusCode::Ok {
                return Err(response);
            }
        }
        let mut memory = QueryMemory::new(forwarder, entity);
        memory.charge(pages.page_bytes)?;
        Ok(Box::new(Query {
            pages,
            rows: Rows::new(
                Arc::new(requester),
                forwarder.contacts.scl.clone(),
                selection.readings,
                selection.rows,
            ),
            is_complete: false,
            memory,
            buffered_bytes: 0,
        }))
    }

    async fn next_part(
        mut self: Box<Self>,
        rows_max: usize,
    ) -> Result<(Vec<FleetRows>, Box<Query>), ResponsePrimitive> {
        run_step(async move { Ok((self.read_part(rows_max).await?, self)) }).await
    }

    async fn read_part(&mut self, rows_max: usize) -> Result<Vec<FleetRows>, ResponsePrimitive> {
        let mut part = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        while count < rows_max && bytes < PART_BYTES && !self.is_complete {
            let known = part.len();
            if self.rows.is_open() {
                count += self.rows.advance(&mut part).await?;
            } else if let Some(fetched) = self.pages.next().await? {
                match fetched {
                    Fetched::Container(container) => self.rows.open(container),
                    Fetched::Partial(result) => self.rows.add_partial(result, &mut part)?,
                }
            } else if let Some(rows) = self.rows.next_combined(PART_ROWS) {
                count += rows.count();
                part.push(rows);
            } else {
                self.is_complete = true;
            }
            bytes += part[known..].footprint();
            self.memory
                .charge(self.buffered_bytes + bytes + self.pages.page_bytes + self.rows.footprint())?;
            tokio::task::consume_budget().await;
        }
        Ok(part)
    }
}
