//! Collects a page of connections from their tasks.

use super::{Command, Inspection, LiveConnection, LiveTable, Selector};
use crate::server::reads::{self, OpenRead, Requester};
use banyan_broker::{
    Slots,
    listing::{COUNTED_MAX, PAGE_BYTES, ROWS_MAX},
};
use banyan_model::{Scl, path::Slot};
use banyan_proto::v1;
use futures_util::{StreamExt, stream};
use prost::Message;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

/// Number of connections that are inspected concurrently.
const CONCURRENCY_MAX: usize = 16;
/// Time for counting the backlogs of one page.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

impl LiveTable {
    pub(super) async fn list(&self, query: v1::LiveClientQuery, scl: &Scl) -> v1::LiveClientPage {
        let limit = query.limit.clamp(1, ROWS_MAX) as usize;
        let mut found = self.find(&Selector::new(query.selector, scl), query.after, limit + 1).await;
        let next = if found.len() > limit { found[limit - 1].0 } else { 0 };
        found.truncate(limit);
        let deadline = Instant::now() + COUNT_TIMEOUT;
        let inspect = |(_, connection)| inspect(connection, query.with_details, deadline);
        let inspections: Vec<_> = found.into_iter().map(inspect).collect();
        let mut clients = stream::iter(inspections).buffered(CONCURRENCY_MAX);
        let mut page = v1::LiveClientPage { clients: Vec::new(), next };
        let mut bytes = 0;
        while let Some(client) = clients.next().await {
            let Some(client) = client else { continue };
            if let Some(last) = page.clients.last().filter(|_| bytes >= PAGE_BYTES) {
                page.next = last.serial;
                break;
            }
            bytes += client.encoded_len();
            page.clients.push(client);
        }
        page
    }
}

/// Returns `None` if the connection has ended.
async fn inspect(
    connection: Arc<LiveConnection>,
    with_details: bool,
    deadline: Instant,
) -> Option<v1::LiveClient> {
    let (reply, replied) = oneshot::channel();
    connection.send(Command::Inspect { with_details, reply });
    let Inspection { mut client, requester, unread } = replied.await.ok()?;
    if !unread.is_empty() {
        let counted = timeout_at(deadline, count(requester, unread, &mut client.backlog)).await;
        client.has_uncounted |= counted != Ok(true);
    }
    Some(client)
}

/// Adds the messages that some reads return to `count`. Returns false if there may be more.
async fn count(requester: Requester, mut unread: Vec<(Slots, v1::TopicRead)>, count: &mut u64) -> bool {
    while let Some((wanted, read)) = unread.pop() {
        let OpenRead { slots, first: mut page, mut pages } =
            reads::open(requester.clone(), wanted, read.clone()).await;
        if slots.last < wanted.last {
            unread.push((Slots { first: Slot(slots.last.0 + 1), ..wanted }, read));
        }
        loop {
            *count += page.messages.len() as u64;
            if *count >= COUNTED_MAX || !page.undecided_slots.is_empty() {
                return false;
            }
            if page.is_last {
                break;
            }
            let Some(next) = pages.next().await else { return false };
            page = next;
        }
    }
    true
}
