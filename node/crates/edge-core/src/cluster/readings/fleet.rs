//! Serves a query for the readings of many containers (docs/decisions/0092).
//!
//! `scope` determines the resources whose containers are read, `pages` fetches those containers from one shard after
//! another, `series` reads one container to its end, and `rows` turns its readings into the rows of the response.
//!
//! Invariant: a response is either complete or fails. Memory holds one page, and the rows that are not per container.

mod newest;
mod pages;
mod rows;
mod scope;
mod series;

use super::{Forwarder, listing_error};
use banyan_client::Client;
use banyan_codec::readings::FleetRows;
use banyan_http::{
    Handler,
    handler::{FleetSelection, FleetStream, RowSelection},
    request::readings::is_container,
};
use banyan_model::{Entity, Method, Refusal, RequestPrimitive, ResponsePrimitive, Scl, StatusCode};
use banyan_net::FairPermit;
use futures_util::{StreamExt, stream};
use pages::Pages;
use rows::Rows;
use std::time::Duration;

/// Number of rows at which a part of the response is sent.
const PART_ROWS: usize = 1_000;

/// Sends the requests of one query.
#[derive(Clone)]
struct Requester {
    client: Client,
    scl: Scl,
    entity: Entity,
    /// Timeout for a page.
    timeout: Duration,
}

struct Query {
    pages: Pages,
    rows: Rows,
    is_complete: bool,
    _permit: FairPermit,
}

/// Starts a query. Any response that contains no readings is returned as the error.
pub(in crate::cluster) async fn read(
    forwarder: &Forwarder,
    request: RequestPrimitive,
    selection: Result<FleetSelection, Refusal>,
) -> Result<FleetStream, ResponsePrimitive> {
    let scope = request.target.parent().unwrap_or_default();
    let retrieve_scope =
        RequestPrimitive::new(Method::Retrieve, scope.clone(), request.requesting_entity.clone());
    let requester = Requester {
        client: forwarder.client.clone(),
        scl: forwarder.contacts.scl.clone(),
        entity: request.requesting_entity.clone(),
        timeout: forwarder.timeout,
    };
    // An application with a point of contact serves this path itself.
    if !is_container(&scope) && scope.segments().first().is_some_and(|first| first == "applications") {
        let response = forwarder.handle(request).await;
        if response.status != StatusCode::NotFound {
            return Err(response);
        }
    }
    let mut selection = selection?;
    let _permit = forwarder.guard.take_listing(&requester.entity).map_err(|full| *full)?;
    let roots = scope::roots(forwarder, &requester, &scope, &mut selection).await?;
    let mut pages = Pages::new(requester.clone(), roots, &selection);
    // A mistyped name must not look like a fleet without readings.
    if !pages.has_next().await? && !scope.holds_subtrees() {
        let response = forwarder.handle(retrieve_scope).await;
        if response.status != StatusCode::Ok {
            return Err(response);
        }
    }
    let is_buffered = matches!(selection.rows, RowSelection::Combined { .. } | RowSelection::Gauges { .. });
    let mut query = Query { pages, rows: Rows::new(requester, selection), is_complete: false, _permit };
    // As long as nothing is sent, an error is the status of the response.
    let mut first = vec![query.next_part().await?];
    while is_buffered && !query.is_complete {
        first.push(query.next_part().await?);
    }
    let rest = stream::try_unfold((query, scope), |(mut query, scope)| async move {
        if query.is_complete {
            return Ok(None);
        }
        let part = query.next_part().await.map_err(|response| listing_error(&scope, response))?;
        Ok(Some((part, (query, scope))))
    });
    Ok(stream::iter(first).map(Ok).chain(rest).boxed())
}

impl Query {
    async fn next_part(&mut self) -> Result<Vec<FleetRows>, ResponsePrimitive> {
        let mut part = Vec::new();
        let mut count = 0;
        while count < PART_ROWS && !self.is_complete {
            if self.rows.is_open() {
                count += self.rows.advance(&mut part).await?;
            } else if let Some(container) = self.pages.next().await? {
                self.rows.open(container);
            } else {
                part.extend(self.rows.finish());
                self.is_complete = true;
            }
            tokio::task::consume_budget().await;
        }
        Ok(part)
    }
}
