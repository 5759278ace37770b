//! The operator's access to MQTT clients, for `banyan ctl` and the edges' HTTP API (docs/decisions/0144).
//!
//! Every call queries all nodes, and reaches each edge through one of them. A result names each node, edge and shard that it
//! does not cover. The JSON form of the results is that of the API and of `banyan ctl client -o json`.

mod clients;
mod disconnect;
mod groups;
mod nodes;
mod sessions;
mod trace;

pub use clients::{ClientPage, ClientRow};
pub use disconnect::Disconnection;
pub use groups::{GroupPage, GroupRow, MemberRow};
pub use sessions::{SessionPage, SessionRow};
pub use trace::{PacketRow, Trace, TraceBatch};

use crate::{Client, RequestError, client::until_failure};
use banyan_model::{Timestamp, placement::NodeId};
use banyan_proto::v1::{self, live_clients_client::LiveClientsClient};
use futures_util::{Stream, stream::BoxStream};
use nodes::Nodes;
use serde::Serialize;
use tonic::Status;

/// The nodes and edges that have responded when the handle was opened.
pub struct LiveClients {
    client: Client,
    nodes: Nodes,
}

/// The part of a listing to return.
#[derive(Clone, Default)]
pub struct PageRequest {
    /// The clients to list.
    pub selector: v1::ClientSelector,
    /// The cursor in `next` of the previous page.
    pub after: Option<String>,
    /// The maximum number of rows.
    pub limit: u32,
    /// True to list the subscriptions, and to count the stored part of a backlog.
    pub with_details: bool,
}

/// Failure of a call.
#[derive(Debug, thiserror::Error)]
pub enum LiveError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// No client matches.
    #[error("{0}")]
    NotFound(String),
    /// Several clients match.
    #[error("{0}")]
    Ambiguous(String),
    /// A node or an edge that the call needs did not respond. The call can be repeated.
    #[error("{0}")]
    Unavailable(String),
    /// The request to delete a session has failed.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// A subscription of a client.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct SubscriptionRow {
    pub filter: String,
    pub qos: u32,
}

impl LiveClients {
    /// Connects to all nodes.
    ///
    /// # Errors
    /// No node responds.
    pub async fn open(client: &Client) -> Result<LiveClients, LiveError> {
        Ok(LiveClients { client: client.clone(), nodes: Nodes::connect(client).await? })
    }
}

/// Opens an edge's stream of requests from a node. The stream ends at the first failure.
pub async fn serve_requests(
    client: &Client,
    node: NodeId,
    replies: impl Stream<Item = v1::LiveReply> + Send + 'static,
) -> BoxStream<'static, v1::LiveRequest> {
    until_failure(match client.connect(node).await {
        Ok(channel) => LiveClientsClient::new(channel).serve(replies).await,
        Err(error) => Err(Status::unavailable(error.to_string())),
    })
}

fn subscriptions(listed: Vec<v1::ListedSubscription>, with_details: bool) -> Option<Vec<SubscriptionRow>> {
    let row = |v1::ListedSubscription { filter, qos }| SubscriptionRow { filter, qos };
    with_details.then(|| listed.into_iter().map(row).collect())
}

fn time(at_ms: i64) -> String {
    Timestamp(at_ms).to_string()
}

fn invalid_cursor(cursor: &str) -> LiveError {
    LiveError::Invalid(format!("after: invalid cursor {cursor:?}; pass `next` of the previous page"))
}

/// Joins two lists of what has not responded.
pub fn merged(mut unresponsive: Vec<String>, more: Vec<String>) -> Vec<String> {
    unresponsive.extend(more);
    unresponsive.sort();
    unresponsive.dedup();
    unresponsive
}

/// Rejects a selector that matches every client.
///
/// # Errors
/// The selector is empty.
pub fn check_selects(selector: &v1::ClientSelector) -> Result<(), LiveError> {
    if *selector == v1::ClientSelector::default() {
        return Err(LiveError::Invalid("specify a client ID, a device or a session".to_owned()));
    }
    Ok(())
}
