//! Lists the persistent sessions that are offline, about in the order in which they expire.

use super::{LiveClients, LiveError, PageRequest, SubscriptionRow, invalid_cursor, subscriptions, time};
use banyan_model::Path;
use banyan_proto::v1;
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use std::time::{Duration, Instant};

/// Time after which a search that has found nothing returns its cursor.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// A page of offline sessions.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct SessionPage {
    pub sessions: Vec<SessionRow>,
    pub next: Option<String>,
    pub unresponsive: Vec<String>,
}

/// An offline session; docs/live-clients.md describes the fields.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct SessionRow {
    pub client_id: String,
    pub owner: String,
    pub session: String,
    pub disconnected: String,
    pub expires: String,
    pub subscription_count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions: Option<Vec<SubscriptionRow>>,
    pub in_flight: u64,
}

impl LiveClients {
    /// Returns a page of the offline sessions. It may have fewer rows than the limit although more follow.
    ///
    /// # Errors
    /// The cursor is invalid.
    pub async fn sessions(&self, request: &PageRequest) -> Result<SessionPage, LiveError> {
        let after = request.after.as_deref().unwrap_or_default();
        let mut query = v1::OfflineSessionQuery {
            selector: Some(request.selector.clone()),
            after: BASE64URL_NOPAD.decode(after.as_bytes()).map_err(|_| invalid_cursor(after))?.into(),
            limit: request.limit,
            with_details: request.with_details,
        };
        let mut unresponsive = self.nodes.unresponsive.clone();
        let start = Instant::now();
        loop {
            let ask = |mut node: super::nodes::Service| {
                let query = query.clone();
                async move { node.sessions(query).await }
            };
            let pages = self.nodes.ask_leaders(ask, |page| &page.shards, &mut unresponsive).await;
            let mut until = pages.iter().map(|page| page.until.clone()).filter(|key| !key.is_empty()).min();
            let mut found: Vec<_> = pages.into_iter().flat_map(|page| page.sessions).collect();
            found.retain(|session| until.as_ref().is_none_or(|until| session.key <= until));
            found.sort_by(|one, other| one.key.cmp(&other.key));
            // Two nodes can report a shard while its leader changes.
            found.dedup_by(|one, other| one.key == other.key);
            if found.len() > request.limit as usize {
                found.truncate(request.limit as usize);
                until = found.last().map(|last| last.key.clone());
            }
            match until {
                Some(until) if found.is_empty() && start.elapsed() < SEARCH_TIMEOUT => query.after = until,
                _ => {
                    let sessions =
                        found.into_iter().map(|one| self.session_row(one, request.with_details)).collect();
                    return Ok(SessionPage {
                        sessions,
                        next: until.map(|key| BASE64URL_NOPAD.encode(&key)),
                        unresponsive,
                    });
                }
            }
        }
    }

    /// Like [`LiveClients::sessions`], but continues until it has as many rows as the limit, or until a timeout.
    ///
    /// # Errors
    /// The cursor is invalid.
    pub async fn find_sessions(&self, request: &PageRequest) -> Result<SessionPage, LiveError> {
        let start = Instant::now();
        let mut all = self.sessions(request).await?;
        while all.next.is_some()
            && all.sessions.len() < request.limit as usize
            && start.elapsed() < SEARCH_TIMEOUT
        {
            let limit = request.limit - all.sessions.len() as u32;
            let page = self.sessions(&PageRequest { after: all.next, limit, ..request.clone() }).await?;
            all.sessions.extend(page.sessions);
            all.next = page.next;
            all.unresponsive = super::merged(all.unresponsive, page.unresponsive);
        }
        Ok(all)
    }

    fn session_row(&self, session: v1::OfflineSession, with_details: bool) -> SessionRow {
        SessionRow {
            client_id: session.client_id,
            owner: session.owner,
            session: self.nodes.map.scl.address(&Path::from(session.session.unwrap_or_default())),
            disconnected: time(session.disconnected_ms),
            expires: time(session.expires_ms),
            subscription_count: session.subscription_count,
            subscriptions: subscriptions(session.subscriptions, with_details),
            in_flight: session.in_flight,
        }
    }
}
