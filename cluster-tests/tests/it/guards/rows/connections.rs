//! One source cannot use up the connections of a listener.

use super::working_client;
use crate::guards::client::{Client, Failure, Reason};
use crate::guards::columns::{Column, Transport};
use crate::guards::matrix::{Cell, Verdict, exempt};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

const CONNECTIONS_MAX: usize = 3;

pub(super) fn settings() -> String {
    format!("limits.source_connections_max = {CONNECTIONS_MAX}")
}

pub(super) async fn check(site: &Site, edge: &Server, column: Column) -> Cell {
    let server = site.gateway_or(edge, column);
    exempt(matches!(column.transport, Transport::Udp | Transport::Dtls), "UDP has no connections")?;
    let account = site.account(column).await?;
    let endpoint = server.endpoint(&account);
    drop(working_client(site, server, &account).await?);
    let _sockets = eventually(async || {
        let mut sockets = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            sockets.push(endpoint.open_socket().await?);
        }
        match Client::attempt(&endpoint, &account.container).await {
            Err(Failure { reason: Reason::Closed, .. }) => Ok(sockets),
            result => Err(Verdict::from(format!("a connection above the limit gets {:?}", result.map(drop)))),
        }
    })
    .await?;
    working_client(site, server, &site.account(column).await?).await.map(drop)
}
