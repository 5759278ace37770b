//! One source cannot use up the connections of a listener.

use super::{needs_limits, working_client};
use crate::client::{Client, Failure, Reason};
use crate::columns::{Column, Transport};
use crate::matrix::{Cell, Verdict, exempt};
use crate::site::{Server, Site};
use crate::wait::eventually;

const CONNECTIONS_MAX: usize = 3;

pub(super) async fn start_edge(site: &Site) -> Server {
    site.start_edge(&format!("limits.source_connections_max = {CONNECTIONS_MAX}")).await
}

pub(super) async fn check(site: &Site, edge: &Server, column: Column) -> Cell {
    needs_limits(column)?;
    exempt(matches!(column.transport, Transport::Udp | Transport::Dtls), "UDP has no connections")?;
    let account = site.account(column).await?;
    let endpoint = edge.endpoint(&account);
    drop(working_client(site, edge, &account).await?);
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
    working_client(site, edge, &site.account(column).await?).await.map(drop)
}
