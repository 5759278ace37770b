//! Closes the connection of one client, or deletes its persistent session.

use super::{ClientRow, LiveClients, LiveError, PageRequest, merged};
use crate::Actor;
use banyan_model::{Entity, Method, RequestPrimitive, StatusCode};
use banyan_proto::v1::{self, live_reply, live_request};
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// Number of matches that an error lists.
const MATCHES_MAX: u32 = 5;
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a disconnect.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct Disconnection {
    pub session: String,
    /// False if the client was not connected.
    pub disconnected: bool,
    pub session_deleted: bool,
    /// Further clients may match there.
    pub unresponsive: Vec<String>,
}

impl LiveClients {
    /// Disconnects the one client that a selector matches, on behalf of the task's actor.
    ///
    /// # Errors
    /// [`LiveError`]. A session is deleted only if no other one can match.
    pub async fn disconnect(
        &self,
        selector: v1::ClientSelector,
        deletes_session: bool,
    ) -> Result<Disconnection, LiveError> {
        super::check_selects(&selector)?;
        let request = PageRequest { selector, limit: MATCHES_MAX, ..PageRequest::default() };
        let connected = self.clients(&request).await?;
        let mut sessions: BTreeSet<String> =
            connected.clients.iter().map(|one| one.session.clone()).collect();
        let mut unresponsive = connected.unresponsive;
        let mut is_persistent = connected.clients.iter().any(|client| client.persistent);
        if deletes_session {
            let offline = self.find_sessions(&request).await?;
            is_persistent |= !offline.sessions.is_empty();
            sessions.extend(offline.sessions.into_iter().map(|offline| offline.session));
            unresponsive = merged(unresponsive, offline.unresponsive);
            unresponsive
                .extend(offline.next.map(|_| "the search of the offline sessions has timed out".to_owned()));
        }
        let is_certain = unresponsive.is_empty() || !request.selector.session.is_empty();
        let session = only_one(sessions, &unresponsive)?;
        let session_deleted = deletes_session && is_persistent;
        let mut disconnected = false;
        if !session_deleted {
            for client in &connected.clients {
                disconnected |= self.close(client).await?;
            }
        } else if is_certain {
            // The shard's leader then closes the connection.
            self.delete(&session).await?;
            disconnected = !connected.clients.is_empty();
        } else {
            let missing = unresponsive.join("; ");
            let why =
                format!("further sessions may match ({missing}); select this one by its session {session}");
            return Err(LiveError::Unavailable(why));
        }
        Ok(Disconnection { session, disconnected, session_deleted, unresponsive })
    }

    async fn close(&self, client: &ClientRow) -> Result<bool, LiveError> {
        let (edge, serial) = client.connection;
        let base = &self.nodes.map.scl.base;
        let disconnect = v1::LiveDisconnect {
            serial,
            actor: Some(
                Actor::current(base).unwrap_or(v1::Actor { name: base.clone(), source: String::new() }),
            ),
            client_id: client.client_id.clone(),
            device: client.device.clone(),
            address: client.address.clone(),
        };
        match self.nodes.ask_edge(edge, live_request::Kind::Disconnect(disconnect)).await {
            Ok(live_reply::Kind::Disconnected(was_connected)) => Ok(was_connected),
            Ok(_) => Err(LiveError::Unavailable(self.nodes.unexpected(edge))),
            Err(failure) => Err(LiveError::Unavailable(failure)),
        }
    }

    async fn delete(&self, session: &str) -> Result<(), LiveError> {
        let scl = &self.nodes.map.scl;
        let path = scl
            .local_path(session)
            .ok_or_else(|| LiveError::Invalid(format!("invalid session {session}")))?;
        let request = RequestPrimitive::new(Method::Delete, path, Entity(scl.base.clone()));
        let response = self.client.submit(request, Instant::now() + DELETE_TIMEOUT).await?;
        match response.status {
            StatusCode::Ok | StatusCode::Deleted => Ok(()),
            StatusCode::NotFound => {
                Err(LiveError::NotFound(format!("the session {session} has already ended")))
            }
            status => Err(LiveError::Unavailable(format!(
                "failed to delete {session}: {status:?} {}",
                response.info
            ))),
        }
    }
}

fn only_one(sessions: BTreeSet<String>, unresponsive: &[String]) -> Result<String, LiveError> {
    match <[String; 1]>::try_from(Vec::from_iter(sessions)) {
        Ok([session]) => Ok(session),
        Err(sessions) if !sessions.is_empty() => Err(LiveError::Ambiguous(format!(
            "several clients match; select one by its device or its session: {}",
            sessions.join(", ")
        ))),
        Err(_) if unresponsive.is_empty() => Err(LiveError::NotFound("no client matches".to_owned())),
        Err(_) => Err(LiveError::Unavailable(format!(
            "no client was found, but the search is incomplete: {}",
            unresponsive.join("; ")
        ))),
    }
}
