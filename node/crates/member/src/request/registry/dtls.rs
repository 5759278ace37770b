//! Seals and opens the keys of DTLS sessions (docs/decisions/0097).

use super::Failure;
use crate::{
    clock,
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_proto::{release::LaterFeature, v1};
use banyan_registry::dtls;
use std::time::Instant;

impl RequestRouter {
    /// Prepares a change for the log.
    pub(super) async fn seal_session(
        &self,
        shard: &ShardHandle,
        change: &mut v1::DtlsChange,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if !shard.group().uses_later(LaterFeature::DtlsSessions) {
            return Err(ShardError::busy("the shard does not use the feature `dtls-sessions` yet").into());
        }
        let Some(session) = &mut change.session else { return Ok(()) };
        session.cluster = self.cluster_id()?;
        session.sealed = match dtls::take_secrets(session) {
            Some(secrets) => self.device_secrets(deadline).await?.seal_session(session, &secrets)?.into(),
            None => bytes::Bytes::new(),
        };
        Ok(())
    }

    /// Returns the valid sessions that a query selects, with their keys.
    pub(super) async fn open_sessions(
        &self,
        shard: &ShardHandle,
        query: &v1::DtlsQuery,
        deadline: Instant,
    ) -> Result<v1::DtlsPage, Failure> {
        let mut page = shard.read_records(dtls::slot(&query.ip), |view| dtls::search(view, query))?;
        let cluster = self.cluster_id()?;
        let now_ms = clock::now().0;
        // The cluster from which this one was restored may have used any sequence number since its backup.
        page.sessions.retain(|session| session.cluster == cluster && session.expires_ms > now_ms);
        if page.sessions.is_empty() {
            return Ok(page);
        }
        let secrets = self.device_secrets(deadline).await?;
        page.sessions.retain_mut(|session| {
            let opened = secrets.open_session(session);
            session.sealed.clear();
            session.secrets = opened
                .inspect_err(|error| tracing::warn!(%error, "cannot decrypt a stored DTLS session"))
                .ok();
            session.secrets.is_some()
        });
        Ok(page)
    }

    fn cluster_id(&self) -> Result<u64, ShardError> {
        let cluster = self.inner.views.borrow().as_ref().map(|view| view.map.cluster);
        cluster.ok_or(ShardError::busy("the node has no cluster metadata yet"))
    }
}
