//! Lists the connected clients, edge by edge and in the order in which they connected.

use super::{LiveClients, LiveError, PageRequest, SubscriptionRow, invalid_cursor, subscriptions, time};
use banyan_proto::v1::{self, live_reply, live_request};
use futures_util::{StreamExt, stream};
use prost::Message;
use serde::Serialize;

/// Number of edges that are queried concurrently.
const EDGES_MAX: usize = 8;
/// Size at which a page is full.
const PAGE_BYTES: usize = 4 << 20;

/// A page of connected clients.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct ClientPage {
    pub clients: Vec<ClientRow>,
    pub next: Option<String>,
    pub unresponsive: Vec<String>,
}

/// A connected client; docs/live-clients.md describes the fields.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct ClientRow {
    pub client_id: String,
    pub user: String,
    pub device: String,
    pub entity: String,
    pub session: String,
    pub address: String,
    pub edge: String,
    pub version: String,
    pub keep_alive_seconds: u64,
    pub connected: String,
    pub persistent: bool,
    pub subscription_count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions: Option<Vec<SubscriptionRow>>,
    pub in_flight: u64,
    pub in_flight_max: u64,
    pub backlog: u64,
    pub backlog_exact: bool,
    /// The edge's ID and its number for the connection.
    #[serde(skip)]
    pub(super) connection: (u64, u64),
}

impl LiveClients {
    /// Returns a page of the connected clients.
    ///
    /// # Errors
    /// The cursor is invalid.
    pub async fn clients(&self, request: &PageRequest) -> Result<ClientPage, LiveError> {
        let (first_edge, after) = match &request.after {
            Some(text) => parse_cursor(text).ok_or_else(|| invalid_cursor(text))?,
            None => (0, 0),
        };
        let ask = |id: u64| async move {
            let query = v1::LiveClientQuery {
                selector: Some(request.selector.clone()),
                after: if id == first_edge { after } else { 0 },
                limit: request.limit,
                with_details: request.with_details,
            };
            match self.nodes.ask_edge(id, live_request::Kind::List(query)).await? {
                live_reply::Kind::Clients(listed) => Ok((id, listed)),
                _ => Err(self.nodes.unexpected(id)),
            }
        };
        let queries: Vec<_> = self.nodes.edges.range(first_edge..).map(|(id, _)| ask(*id)).collect();
        let mut replies = stream::iter(queries).buffered(EDGES_MAX);
        let mut page =
            ClientPage { clients: Vec::new(), next: None, unresponsive: self.nodes.unresponsive.clone() };
        let mut bytes = 0;
        while let Some(reply) = replies.next().await {
            let Ok((edge, listed)) = reply.map_err(|failure| page.unresponsive.push(failure)) else {
                continue;
            };
            for client in listed.clients {
                if page.clients.len() >= request.limit as usize || bytes >= PAGE_BYTES {
                    page.next = Some(cursor(edge, client.serial.saturating_sub(1)));
                    return Ok(page);
                }
                bytes += client.encoded_len();
                page.clients.push(self.row(edge, client, request.with_details));
            }
            if listed.next != 0 {
                page.next = Some(cursor(edge, listed.next));
                break;
            }
        }
        Ok(page)
    }

    fn row(&self, edge: u64, client: v1::LiveClient, with_details: bool) -> ClientRow {
        ClientRow {
            client_id: client.client_id,
            user: client.user,
            device: client.device,
            entity: client.entity,
            session: client.session,
            address: client.address,
            edge: self.nodes.edges[&edge].name.clone(),
            version: client.version,
            keep_alive_seconds: client.keep_alive_seconds,
            connected: time(client.connected_ms),
            persistent: client.is_persistent,
            subscription_count: client.subscription_count,
            subscriptions: subscriptions(client.subscriptions, with_details),
            in_flight: client.in_flight,
            in_flight_max: client.in_flight_max,
            backlog: client.backlog,
            backlog_exact: !client.has_uncounted,
            connection: (edge, client.serial),
        }
    }
}

fn cursor(edge: u64, serial: u64) -> String {
    format!("{edge:016x}-{serial}")
}

fn parse_cursor(text: &str) -> Option<(u64, u64)> {
    let (edge, serial) = text.split_once('-')?;
    Some((u64::from_str_radix(edge, 16).ok()?, serial.parse().ok()?))
}
