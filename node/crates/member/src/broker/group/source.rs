//! The messages of a shared subscription in one shard: first the stored ones, then new ones as they are applied.

use crate::{
    broker::read::Reader,
    subtree::{EventQueue, ShardError, ShardEvent, ShardHandle},
};
use banyan_broker::{Position, Slots};
use banyan_proto::v1::{self, feed_event::Kind};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Maximum size of the new messages that wait for the members. Beyond it, they are read from the containers later.
const QUEUE_BYTES_MAX: usize = 8 << 20;
const RIGHTS_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

struct Source {
    shard: ShardHandle,
    slots: Slots,
    selectors: Vec<v1::TopicSelector>,
    start: Position,
    /// The order of the last message that was sent.
    sent: u64,
    output: mpsc::Sender<v1::TopicMessage>,
}

/// Sends every message after `start` to `output`, in order. The caller cancels it.
pub(super) async fn run(
    shard: ShardHandle,
    slots: Slots,
    selectors: Vec<v1::TopicSelector>,
    start: Position,
    output: mpsc::Sender<v1::TopicMessage>,
) {
    let mut source = Source { shard, slots, selectors, start, sent: 0, output };
    loop {
        if let Err(error) = source.follow().await {
            tracing::debug!(shard = source.shard.id().0, %error, "shared subscription was interrupted");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Source {
    /// Follows the shard until the source is detached.
    async fn follow(&mut self) -> Result<(), ShardError> {
        let (queue, mut events) = EventQueue::new(QUEUE_BYTES_MAX);
        let mut attachment = self.shard.attach(self.slots, None, 0, queue)?;
        attachment.add(0, self.selectors.clone());
        attachment.sync(0);
        let mut is_synced = false;
        while let Some((_, event, _permit)) = events.recv().await {
            match event {
                ShardEvent::Plain(Kind::Synced(synced)) => {
                    self.catch_up(synced.order).await?;
                    is_synced = true;
                }
                ShardEvent::Matches(matches) if is_synced => {
                    for one in matches {
                        let deadline = Instant::now() + RIGHTS_TIMEOUT;
                        let route = &one.routes[0];
                        if self.shard.may_receive(&route.entity, &one.container, route.kind, deadline).await?
                        {
                            self.send(one.message).await;
                        }
                    }
                }
                ShardEvent::Detached => break,
                ShardEvent::Plain(_) | ShardEvent::Matches(_) => {}
            }
        }
        Ok(())
    }

    async fn catch_up(&mut self, until: u64) -> Result<(), ShardError> {
        let mut after = self.start.clone();
        after.update(self.slots, |order| order.max(self.sent));
        let selector =
            |one: &v1::TopicSelector| v1::TopicSelector { after: Some((&after).into()), ..one.clone() };
        let selectors = self.selectors.iter().map(selector).collect();
        let mut reader = Reader::new(self.shard.clone(), self.slots, selectors, until, false);
        loop {
            let page = reader.page().await?;
            for message in page.messages {
                self.send(message).await;
            }
            if page.is_last {
                return Ok(());
            }
        }
    }

    async fn send(&mut self, message: v1::TopicMessage) {
        self.sent = message.order;
        // The dispatcher owns both the receiver and this future.
        let _ = self.output.send(message).await;
    }
}
