//! The request rate limits per identity and per source.

use std::time::Instant;

use super::prepare;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::Column;
use crate::guards::matrix::{Cell, require};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

const BURST: f64 = 2.0;
const REQUESTS: u32 = 10;

pub(super) const LIMITS: [&str; 3] =
    ["identity_requests_per_second", "source_requests_per_second", "handshakes_per_second"];

/// Returns the settings for limits of one per second.
pub(super) fn settings(limits: &[&str]) -> String {
    limits
        .iter()
        .fold("poll_timeout_ms = 50".to_owned(), |settings, limit| format!("{settings}\nlimits.{limit} = 1"))
}

/// The edge may delay a request or reject it with the protocol's code for "try again later".
pub(super) async fn check(site: &Site, edge: &Server, column: Column) -> Cell {
    let server = site.gateway_or(edge, column);
    let account = site.account(column).await?;
    let container = &account.container;
    prepare(site, &account).await?;
    let mut client = eventually(async || Client::connect(&server.endpoint(&account)).await).await?;
    eventually(async || client.request(container).await).await?;
    stays_within_limit(async || match client.request(container).await {
        Ok(()) => Ok(true),
        Err(Failure { reason: Reason::Throttled | Reason::Busy, .. }) => Ok(false),
        Err(failure) => Err(format!("a request above the limit gets {failure}")),
    })
    .await?;
    let recovery = eventually(async || client.request(container).await).await;
    Ok(recovery.map_err(|failure| format!("after the limit the client keeps getting {failure}"))?)
}

/// Sends requests as fast as possible. `request` returns true if the rate limiter let it through. A slow machine only
/// raises the number that may pass.
pub(super) async fn stays_within_limit(mut request: impl AsyncFnMut() -> Result<bool, String>) -> Cell {
    let start = Instant::now();
    let mut passed = 0;
    for _ in 0..REQUESTS {
        passed += u32::from(request().await?);
    }
    let seconds = start.elapsed().as_secs_f64();
    require(f64::from(passed) <= BURST + seconds + 1.0, || {
        format!("{passed} of {REQUESTS} requests passed a limit of 1 per second in {seconds:.1} s")
    })
}
