//! Lists the offline sessions of the shards that this node leads.

use super::Broker;
use crate::subtree::{ShardError, ShardHandle};
use banyan_broker::listing::{PAGE_BYTES, ROWS_MAX};
use banyan_proto::v1;
use prost::Message;

/// Number of steps after which the search of one shard ends the page.
const STEPS_MAX: usize = 40;

impl Broker {
    /// Returns a page. It does not cover a shard that cannot be read, which the caller reports.
    pub(crate) async fn offline_sessions(
        &self,
        mut query: v1::OfflineSessionQuery,
    ) -> v1::OfflineSessionPage {
        query.limit = query.limit.clamp(1, ROWS_MAX);
        let mut page = v1::OfflineSessionPage::default();
        for shard in self.led_shards() {
            match add_shard(&mut page, &shard, &query).await {
                Ok(()) => page.shards.push(shard.id().0),
                Err(error) => {
                    tracing::debug!(shard = shard.id().0, %error, "failed to list offline sessions")
                }
            }
        }
        page
    }
}

async fn add_shard(
    page: &mut v1::OfflineSessionPage,
    shard: &ShardHandle,
    query: &v1::OfflineSessionQuery,
) -> Result<(), ShardError> {
    let mut after = query.after.to_vec();
    for _ in 0..STEPS_MAX {
        let (sessions, next) = shard.offline_sessions(query, &after)?;
        page.sessions.extend(sessions);
        trim(page, query.limit as usize);
        tokio::task::yield_now().await;
        match next {
            Some(next) if page.until.is_empty() || next < page.until => after = next,
            _ => return Ok(()),
        }
    }
    page.until = after.into();
    trim(page, query.limit as usize);
    Ok(())
}

/// Sorts a page, and ends it where it is full.
fn trim(page: &mut v1::OfflineSessionPage, limit: usize) {
    let v1::OfflineSessionPage { sessions, until, .. } = page;
    sessions.retain(|session| until.is_empty() || session.key <= *until);
    sessions.sort_by(|one, other| one.key.cmp(&other.key));
    let mut bytes = 0;
    let last = sessions.iter().zip(1..).position(|(session, count)| {
        bytes += session.encoded_len();
        count >= limit || bytes >= PAGE_BYTES
    });
    if let Some(last) = last {
        *until = sessions[last].key.clone();
        sessions.truncate(last + 1);
    }
}
