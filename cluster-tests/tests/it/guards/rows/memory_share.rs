//! While one tenant has all the memory that it can get, the clients of the others still send and receive large values.

use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::working_client;
use crate::guards::client::{Client, Failure, Reason, Value};
use crate::guards::columns::{AccessMethod, Column, Role};
use crate::guards::matrix::{Cell, Verdict, for_all_columns};
use crate::guards::site::{Server, Site};
use crate::guards::wait::eventually;

/// No timeout ends the incomplete requests that hold the memory.
const SETTINGS: &str = "limits.bodies_bytes_max = 2097152\nlimits.body_bytes_max = 65536\nmqtt.packet_bytes_max = 65536\n\
                        limits.body_timeout_ms = 3600000\nlimits.body_rate_min = 0";
/// Larger than the buffers that are not charged.
const VALUE_BYTES: usize = 17 << 10;
/// Number of cells that fit into the memory that the first tenant leaves free.
const CELLS_MAX: usize = 4;

pub(super) async fn row(site: &Site) -> Vec<Cell> {
    let edge = site.start_edge(SETTINGS).await;
    site.restart_gateway(SETTINGS).await;
    let filled = tokio::try_join!(fill(site, &edge, Role::Edge), fill(site, &edge, Role::Gateway));
    let turns = Semaphore::new(CELLS_MAX);
    for_all_columns(async |column| {
        filled.as_ref().map_err(Verdict::clone)?;
        let account = site.account(column).await?;
        let mut client = working_client(site, site.gateway_or(&edge, column), &account).await?;
        let _turn = turns.acquire().await;
        let text = "a".repeat(VALUE_BYTES);
        if column.way == AccessMethod::FleetEvents {
            // A long text is a reading only within a document.
            let path = account.container.path() + "/readings";
            let document = json!({ "text": text }).to_string();
            site.edge().request("POST", &path, "application/json", &document, &[201]).await?;
            return Ok(client.receive(text.as_bytes()).await?);
        }
        if column.subscribes() {
            site.server(column).store(&account.container, &text).await?;
            return Ok(client.receive(text.as_bytes()).await?);
        }
        eventually(async || client.write(&account.container, &Value::text(&text)).await).await?;
        if column.reads() {
            eventually(async || client.read(&account.container).await).await?;
        }
        Ok(())
    })
    .await
}

/// Starts incomplete requests of one tenant until it has no memory left for even a small one.
async fn fill(site: &Site, edge: &Server, role: Role) -> Result<Vec<TcpStream>, Verdict> {
    let column = Column::first(role, AccessMethod::Http);
    let greedy = site.account(column).await?;
    let endpoint = site.gateway_or(edge, column).endpoint(&greedy);
    let line = format!("POST {}/contentInstances", greedy.container.path());
    let mut sockets = Vec::new();
    eventually(async || {
        for kib in [[32; 32], [1; 32]].concat() {
            let rest = format!("Content-Length: 65536\r\n\r\n{}", "a".repeat(kib << 10));
            sockets.push(endpoint.start_request(&line, &rest).await?);
        }
        match Client::attempt(&endpoint, &greedy.container).await {
            Err(Failure { reason: Reason::Busy, .. }) => Ok(()),
            result => Err(Verdict::from(format!("a request above the budget gets {:?}", result.map(drop)))),
        }
    })
    .await?;
    Ok(sockets)
}
