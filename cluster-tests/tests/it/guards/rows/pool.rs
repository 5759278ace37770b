//! The pools of streams, polls, MQTT subscriptions and DTLS sessions. A client that exceeds a pool's limit gets an
//! error, and capacity remains for other identities. Each column has its own processes, because it fills their pools.

use std::time::Duration;

use futures_util::future::select_all;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::working_client;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::{AccessMethod, Column, Transport};
use crate::guards::matrix::{Cell, Matrix, Verdict, exempt, for_all_columns, require};
use crate::guards::site::{Account, Options, Server, Site};
use crate::guards::wait::{event_timeout, eventually};

/// Below the limit on service connections per M2M node, because each mId client opens one.
const POOL: usize = 5;
const SITES_MAX: usize = 4;

/// Returns the cells for the limit of each pool, and those for the share of one identity.
pub(super) async fn rows(matrix: &Matrix) -> (Vec<Cell>, Vec<Cell>) {
    let sites = Semaphore::new(SITES_MAX);
    let results = for_all_columns(async |column| {
        let is_session = column.transport == Transport::Dtls;
        exempt(
            !is_session && column.way == AccessMethod::CoapObserve,
            "an observation is a subscription in the tree",
        )?;
        exempt(
            column.way == AccessMethod::OneM2mWebSocketNotify,
            "the subscription is in the tree, and the WebSocket counts as a connection",
        )?;
        exempt(!is_session && !column.subscribes(), "the client uses no pool with a configurable limit")?;
        let has_gateway = column.is_gateway();
        exempt(
            has_gateway && is_session && column.way != AccessMethod::Coap,
            "the column Coap checks the same pool",
        )?;
        let _permit = sites.acquire().await;
        // The node's pool is larger, so that a stream reaches the edge's limit first.
        let node_settings = format!("request.observers_max = {}", 8 * POOL);
        let edge_settings = format!(
            "limits.streams_max = {POOL}\nlimits.polls_max = {POOL}\nlimits.identity_watches_max = {POOL}\n\
             coap.sessions_max = {POOL}"
        );
        let gateway_settings = edge_settings.clone();
        let site = Site::start(Options {
            listed: 2,
            has_gateway,
            node_settings,
            edge_settings,
            gateway_settings,
            ..Options::default()
        })
        .await;
        let edge = site.server(column);
        let cells = if is_session {
            sessions(&site, edge, column).await
        } else {
            subscriptions(&site, edge, column).await
        };
        site.finish(matrix);
        cells
    })
    .await;
    results
        .into_iter()
        .map(|cells| cells.unwrap_or_else(|verdict| (Err(verdict.clone()), Err(verdict))))
        .unzip()
}

async fn subscriptions(site: &Site, edge: &Server, column: Column) -> Result<(Cell, Cell), Verdict> {
    let greedy = site.account(column).await?;
    let mut clients = vec![working_client(site, edge, &greedy).await?];
    let limit = match fill(edge, &greedy, &mut clients).await? {
        Some(Failure { reason: Reason::Busy, .. }) => Ok(()),
        Some(failure) => {
            Err(format!("subscription {} with a pool of {POOL} gets {failure}", clients.len() + 1).into())
        }
        None => Err(format!("{} subscriptions are accepted with a pool of {POOL}", clients.len()).into()),
    };
    let share = working_client(site, edge, &site.account(column).await?).await.map(drop);
    Ok((limit, share.map_err(|verdict| format!("another identity is locked out: {verdict:?}").into())))
}

/// Subscribes until the first rejection, and returns it.
async fn fill(
    edge: &Server,
    account: &Account,
    clients: &mut Vec<Client>,
) -> Result<Option<Failure>, Verdict> {
    let mut account = account.clone();
    for number in 0..POOL {
        // A channel accepts only a few polls, so each poll gets its own channel. An AE can have only one channel.
        if account.column.way == AccessMethod::LongPoll {
            account.container.name = format!("c{number}");
            let container = json!({"container": {"id": account.container.name}});
            edge.create(&format!("{}/containers", account.container.owner), &container).await?;
        }
        let connected = eventually(async || match Client::connect(&edge.endpoint(&account)).await {
            // This client subscribes to its topics when it connects.
            Err(full @ Failure { reason: Reason::Busy, .. }) if account.column.has_primitives() => {
                Ok(Err(full))
            }
            other => other.map(Ok),
        });
        let mut client = match connected.await? {
            Ok(client) => client,
            Err(full) => return Ok(Some(full)),
        };
        eventually(async || client.prepare(&account.container).await).await?;
        if let Err(failure) = client.subscribe(&account.container).await {
            return Ok(Some(failure));
        }
        clients.push(client);
    }
    if !account.column.is_poll() || first_end(clients).await.is_none() {
        return Ok(None);
    }
    // A poll is rejected only in its response. The rejected clients poll again, in case the positive control still held
    // a slot in the pool.
    sleep(Duration::from_secs(1)).await;
    Ok(first_end(clients).await)
}

/// A session above the limit evicts the session that has been idle longest, but never one of an identity with few
/// sessions.
async fn sessions(site: &Site, edge: &Server, column: Column) -> Result<(Cell, Cell), Verdict> {
    let modest = site.account(column).await?;
    let greedy = site.account(column).await?;
    let mut established = working_client(site, edge, &modest).await?;
    let mut clients = Vec::new();
    for _ in 0..=POOL {
        clients.push(eventually(async || Client::connect(&edge.endpoint(&greedy)).await).await?);
    }
    let end = first_end(&mut clients).await;
    let is_closed = end.as_ref().is_some_and(|failure| failure.reason == Reason::Closed);
    let limit = require(is_closed, || format!("no session above the limit of {POOL} is closed: {end:?}"));
    let share = established.request(&modest.container).await;
    Ok((
        limit,
        share.map_err(|failure| format!("the session of another identity has ended: {failure}").into()),
    ))
}

pub(super) async fn first_end(clients: &mut [Client]) -> Option<Failure> {
    let end = async |client: &mut Client| loop {
        if let Err(failure) = client.next().await {
            return failure;
        }
    };
    let first = select_all(clients.iter_mut().map(|client| Box::pin(end(client))));
    timeout(event_timeout(), first).await.ok().map(|(failure, ..)| failure)
}
