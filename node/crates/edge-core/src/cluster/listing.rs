//! Long listings: the edge requests a page from the leader once the connection has consumed the previous one
//! (docs/decisions/0019).
//!
//! Each page is a separate RETRIEVE that the current leader authorizes again. The only state between two pages is the
//! name at which the next one starts, and the edge stores it. If a page fails, the connection is closed.
//!
//! Invariant: a listing counts toward the limit until its last page is consumed or its connection closes.

use banyan_client::Client;
use banyan_http::handler::{ListingError, Page, Pages};
use banyan_model::{
    Body, RequestPrimitive, StatusCode, Value,
    primitive::{ListPlace, Listing},
};
use banyan_net::FairPermit;
use futures_util::stream;
use std::time::Duration;
use tokio::time::Instant;
use tracing::warn;

/// The long listings of this edge.
#[derive(Clone)]
pub struct Listings {
    /// Timeout for a page.
    timeout: Duration,
}

/// A listing with further pages.
struct OpenListing {
    client: Client,
    request: RequestPrimitive,
    next: Option<ListPlace>,
    timeout: Duration,
    _permit: FairPermit,
}

impl Listings {
    /// `timeout` applies to each page.
    pub fn new(timeout: Duration) -> Listings {
        Listings { timeout }
    }

    /// Returns the pages after the first one of `request`.
    pub(crate) fn rest(
        &self,
        client: &Client,
        request: RequestPrimitive,
        next: ListPlace,
        permit: FairPermit,
    ) -> Pages {
        let client = client.clone();
        let timeout = self.timeout;
        let listing = OpenListing { client, request, next: Some(next), timeout, _permit: permit };
        Pages::new(stream::try_unfold(listing, OpenListing::step))
    }
}

impl OpenListing {
    async fn step(mut self) -> Result<Option<(Page, OpenListing)>, ListingError> {
        let Some(place) = self.next.take() else { return Ok(None) };
        match self.page(place).await {
            Ok(page) => Ok(Some((page, self))),
            Err(why) => {
                warn!(target = %self.request.target, why, "listing aborted");
                Err(ListingError(why))
            }
        }
    }

    async fn page(&mut self, place: ListPlace) -> Result<Page, String> {
        self.request.listing = Listing::From(place.clone());
        let response = self.client.submit(self.request.clone(), Instant::now() + self.timeout).await;
        let response = response.map_err(|failure| failure.to_string())?;
        match (response.status, response.body) {
            (StatusCode::Ok, Body::Attribute { name, value: Value::References(entries) })
                if name == place.list && response.next.as_ref() != Some(&place) =>
            {
                self.next = response.next;
                Ok(Page { list: name, entries })
            }
            (StatusCode::Ok, _) => Err(format!("the node's response is not a page of {}", place.list)),
            (status, _) => Err(format!("{status:?} {}", response.info)),
        }
    }
}
