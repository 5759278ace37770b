//! Reads stored messages from the leaders. A read is retried until it succeeds.

use super::{
    feed::{Feeds, Registration},
    message::Message,
};
use banyan_broker::{Slots, address};
use banyan_net::TenantId;
use banyan_program::backoff::Backoff;
use banyan_proto::v1;
use futures_util::{StreamExt, stream::BoxStream};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use tokio::sync::oneshot;

const BACKOFF_MIN: Duration = Duration::from_millis(30);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The subscriber for which a read is made.
#[derive(Clone)]
pub(super) struct Requester {
    feeds: Arc<Feeds>,
    tenant: TenantId,
}

impl Requester {
    pub(super) fn of(connection: &Registration) -> Requester {
        Requester { feeds: Arc::clone(&connection.feeds), tenant: connection.inbox.memory.tenant() }
    }
}

/// A read that has returned its first page.
pub(super) struct OpenRead {
    /// The requested slots that one shard owns. They start at the first requested slot.
    pub(super) slots: Slots,
    pub(super) first: v1::TopicPage,
    /// After a failure, the stream ends without a last page.
    pub(super) pages: BoxStream<'static, v1::TopicPage>,
}

/// Starts a read of the first shard in `slots`.
pub(super) async fn open(requester: Requester, slots: Slots, read: v1::TopicRead) -> OpenRead {
    let (mut sender, opened) = oneshot::channel();
    // A task of its own, because a session that is busy would otherwise keep a permit that all others need.
    tokio::spawn(async move {
        tokio::select! {
        open = retry(requester, slots, read) => drop(sender.send(open)),
        () = sender.closed() => {}
        }
    });
    match opened.await {
        Ok(open) => open,
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}

async fn retry(Requester { feeds, tenant }: Requester, slots: Slots, read: v1::TopicRead) -> OpenRead {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let permit = feeds.reads_opening.acquire(tenant).await;
        if let Some(leader) = feeds.leader(slots.first)
            && let Some(slots) = leader.slots.overlap(slots)
        {
            let read = v1::TopicRead { shard: leader.shard.0, slots: Some(slots.into()), ..read.clone() };
            let mut pages = feeds.client.read_topics(leader.node, read).await;
            if let Some(first) = pages.next().await {
                return OpenRead { slots, first, pages };
            }
        }
        drop(permit);
        tokio::time::sleep(backoff.failed(rand::random())).await;
    }
}

/// Returns the messages that are in flight to a client and still exist, by their address and order.
pub(super) async fn in_flight(
    requester: Requester,
    wanted: Vec<v1::MqttInFlight>,
) -> HashMap<(String, u64), Arc<Message>> {
    let mut reads: BTreeMap<_, v1::TopicRead> = BTreeMap::new();
    for v1::MqttInFlight { instance, entity, .. } in wanted {
        let Some((slot, instance)) = instance.and_then(|one| Some((address::slot(&one.address)?, one)))
        else {
            continue;
        };
        let read = reads.entry(slot).or_default();
        read.selectors.push(v1::TopicSelector { entity, ..v1::TopicSelector::default() });
        read.instances.push(instance);
    }
    let mut found = HashMap::new();
    for (slot, read) in reads {
        let mut is_complete = false;
        while !is_complete {
            let OpenRead { slots, first, pages } =
                open(requester.clone(), Slots::only(slot), read.clone()).await;
            let mut pages = futures_util::stream::iter([first]).chain(pages);
            while let Some(page) = pages.next().await {
                is_complete = page.is_last;
                let messages = page.messages.into_iter();
                found
                    .extend(messages.map(|one| ((one.address.clone(), one.order), Message::new(one, slots))));
            }
        }
    }
    found
}
