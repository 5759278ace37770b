//! Adds messages to the [queue](crate::queue) of a topic, and removes those beyond its limits.

use super::Context;
use crate::{
    queue,
    records::{self, QUEUE},
};
use banyan_model::{
    Path, TreeView, envelope,
    internal::keeps_less,
    key::Key,
    record::{Instance, Record},
};
use banyan_proto::v1;
use bytes::Bytes;

/// Maximum number of messages that a write or a timer removes. The next one continues.
const REMOVALS_MAX: usize = 64;
/// Minimum interval between the timers of a queue that keeps up with its expiry.
const EXPIRY_INTERVAL_SECONDS: u64 = 60 * 60;

impl<V: TreeView> Context<'_, V> {
    /// Queues a message that was just stored, unless the container itself keeps it for long enough.
    pub(super) fn enqueue(
        &mut self,
        container: &Path,
        sequence: u64,
        limits: v1::MqttQueueLimits,
    ) -> Result<(), V::Error> {
        let v1::MqttQueueLimits { messages_max, bytes_max, age_seconds_max } = limits;
        if !keeps_less(&self.tree, container, (messages_max, bytes_max, age_seconds_max))? {
            return Ok(());
        }
        let Some(Record::Instance(message)) = self.tree.view().get(&Key::instance(container, sequence))?
        else {
            return Ok(());
        };
        let stored = queue::record(self.tree.view(), container)?;
        let mut record = stored.unwrap_or(v1::MqttQueueRecord { first: sequence, ..Default::default() });
        record.messages += 1;
        record.bytes += message.content_size;
        record.age_seconds_max = age_seconds_max;
        self.tree.put(queue::key(container, sequence), Record::Instance(message));
        for _ in 0..REMOVALS_MAX {
            if record.messages <= messages_max && record.bytes <= bytes_max {
                break;
            }
            let Some(oldest) = queue::next(self.tree.view(), container, record.first, sequence)? else {
                break;
            };
            self.dequeue(container, &mut record, &oldest);
            record.overflow_order = envelope::order(&oldest);
            record.overflow_sequence = oldest.sequence;
        }
        let due = if stored.is_some() { record.due_ms } else { self.after(age_seconds_max) };
        self.store_queue(container, record, stored.map(|stored| stored.due_ms), due);
        Ok(())
    }

    pub(super) fn queue_timer(&mut self, container: &Path, timer: &v1::MqttTimer) -> Result<(), V::Error> {
        // The timer outlives a container that a client deletes.
        let record =
            queue::record(self.tree.view(), container)?.filter(|record| record.due_ms == timer.at_ms);
        let Some(mut record) = record else { return Ok(()) };
        let mut due = self.after(1);
        for _ in 0..REMOVALS_MAX {
            let Some(oldest) = queue::next(self.tree.view(), container, record.first, u64::MAX)? else {
                self.tree.delete(Key::broker(container, QUEUE));
                return Ok(());
            };
            let stored = envelope::time_of(envelope::order(&oldest)).0;
            let expires = stored.saturating_add_unsigned(record.age_seconds_max.saturating_mul(1_000));
            if expires > self.now() {
                due = expires.max(self.after(EXPIRY_INTERVAL_SECONDS));
                break;
            }
            self.dequeue(container, &mut record, &oldest);
        }
        self.store_queue(container, record, None, due);
        Ok(())
    }

    fn dequeue(&mut self, container: &Path, record: &mut v1::MqttQueueRecord, oldest: &Instance) {
        self.tree.delete(queue::key(container, oldest.sequence));
        record.first = oldest.sequence + 1;
        record.messages -= 1;
        record.bytes -= oldest.content_size;
    }

    fn store_queue(
        &mut self,
        container: &Path,
        record: v1::MqttQueueRecord,
        timer: Option<i64>,
        due_ms: i64,
    ) {
        self.reschedule(container, &Bytes::from_static(QUEUE), timer, Some(due_ms));
        self.tree
            .put(Key::broker(container, QUEUE), records::encode(&v1::MqttQueueRecord { due_ms, ..record }));
    }
}
