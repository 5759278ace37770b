//! One tenant can have all connections of a listener, and loses one when another tenant connects.

use std::collections::HashMap;

use tokio::sync::Mutex;

use super::pool::first_end;
use crate::guards::client::{Client, Reason};
use crate::guards::columns::{AccessMethod, Column, Transport, columns};
use crate::guards::matrix::{Cell, exempt, for_all_columns, require};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

const CONNECTIONS_MAX: usize = 3;

pub(super) async fn row(site: &Site) -> Vec<Cell> {
    let settings = format!("limits.connections_max = {CONNECTIONS_MAX}\ndrain_timeout_ms = 500");
    let edge = site.start_edge(&settings).await;
    site.reserve_gateway_accounts(2).await;
    site.restart_gateway(&settings).await;
    // A cell fills its listener, so the columns of one listener take turns.
    let listener = |column: Column| (column.is_gateway(), column.listener);
    let turns: HashMap<_, _> = columns().map(|column| (listener(column), Mutex::new(()))).collect();
    for_all_columns(async |column| {
        exempt(matches!(column.transport, Transport::Udp | Transport::Dtls), "UDP has no connections")?;
        exempt(column.is_poll(), "a poll holds its connection like the column Events")?;
        exempt(column.way == AccessMethod::Bootstrap, "a connection ends with its bootstrap")?;
        let _turn = turns[&listener(column)].lock().await;
        check(site, site.gateway_or(&edge, column), column).await
    })
    .await
}

async fn check(site: &Site, server: &Server, column: Column) -> Cell {
    let greedy = site.account(column).await?;
    let modest = site.account(column).await?;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        clients.push(
            eventually(async || Client::attempt(&server.endpoint(&greedy), &greedy.container).await).await?,
        );
    }
    let admitted =
        eventually(async || Client::attempt(&server.endpoint(&modest), &modest.container).await).await;
    let _admitted = admitted.map_err(|failure| format!("another tenant is locked out: {failure}"))?;
    let end = first_end(&mut clients).await;
    let is_closed =
        end.as_ref().is_some_and(|failure| matches!(failure.reason, Reason::Closed | Reason::Busy));
    require(is_closed, || format!("the first tenant has not lost a connection: {end:?}"))
}
