//! Stores messages, unless they come from a replaced connection or repeat a QoS 2 message.
//!
//! Both checks must be atomic with the write, and a client writes to other subtrees than that of its session. Each subtree
//! therefore keeps a record for a client, but only while it has a fence or unreleased packet IDs there.

use super::{Applied, Context, rejection, result};
use crate::records::{self, WRITER};
use banyan_model::{
    Content, Path, StatusCode, TreeView, apply::NewMessage, envelope::Annotations,
    internal::set_search_strings, key::Key, value::ContentForm,
};
use banyan_proto::v1::{self, BrokerStatus};
use bytes::Bytes;

/// How long a fence lasts. An edge closes a connection long before, if it cannot confirm that it is still current.
pub(super) const FENCE_SECONDS: u64 = 15 * 60;
/// How long unreleased packet IDs are kept at least. They outlast the time for which their session can be offline by a day.
const PACKET_ID_SECONDS: u64 = 8 * DAY_SECONDS;
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The record of a client in this subtree.
struct Writer {
    suffix: Bytes,
    record: v1::MqttWriterRecord,
    is_changed: bool,
    packet_id_seconds: u64,
}

impl<V: TreeView> Context<'_, V> {
    pub(super) fn publish(&mut self, container: &Path, publish: v1::MqttPublish) -> Applied<V> {
        let mut writer = match &publish.writer {
            Some(writer) => match self.admit(writer)? {
                None => return Ok(result(BrokerStatus::Fenced)),
                writer => writer,
            },
            None => None,
        };
        let packet_id = publish.packet_id;
        if writer.as_ref().is_some_and(|writer| writer.record.packet_ids.contains(&packet_id)) {
            self.store_writer(writer);
            return Ok(result(BrokerStatus::Duplicate));
        }
        let is_text = std::str::from_utf8(&publish.payload).is_ok();
        let mut message = NewMessage::new(Content {
            content_type: Some(publish.content_type),
            bytes: publish.payload,
            form: if is_text { ContentForm::Text } else { ContentForm::Binary },
        });
        message.span = publish.span.and_then(|span| span.try_into().ok());
        message.is_retained = publish.is_retained;
        message.annotations = Annotations::new(Some(publish.envelope), publish.readings_type);
        set_search_strings(&mut message, publish.search_strings);
        message.names = publish.names.map(Into::into).unwrap_or_default();
        match self.tree.append(container, message)? {
            Ok(sequence) => {
                self.hints.stored.push((container.clone(), sequence));
                if let Some(limits) = publish.queue {
                    self.enqueue(container, sequence, limits)?;
                }
            }
            Err(error) if error.status == StatusCode::NotModified => {}
            Err(refusal) => {
                self.lacks_container |= publish.expects_container && refusal.status == StatusCode::NotFound;
                return Ok(rejection(refusal));
            }
        }
        if publish.keeps_container {
            self.schedule_removal(container, |_| None)?;
        }
        if let Some(writer) = writer.as_mut().filter(|_| packet_id != 0) {
            writer.record.packet_ids.push(packet_id);
            writer.is_changed = true;
        }
        self.store_writer(writer);
        Ok(result(BrokerStatus::Done))
    }

    pub(super) fn release(&mut self, release: &v1::MqttRelease) -> Applied<V> {
        let Some(writer) = &release.writer else { return Ok(super::malformed()) };
        let Some(mut writer) = self.admit(writer)? else { return Ok(result(BrokerStatus::Fenced)) };
        if let Some(index) = writer.record.packet_ids.iter().position(|id| *id == release.packet_id) {
            writer.record.packet_ids.remove(index);
            writer.is_changed = true;
        }
        self.store_writer(Some(writer));
        Ok(result(BrokerStatus::Done))
    }

    /// Returns the client's record with the writer's fence and session, or `None` if the writer has been replaced.
    fn admit(&self, writer: &v1::MqttWriter) -> Result<Option<Writer>, V::Error> {
        let suffix = records::suffix(WRITER, &writer.client);
        let stored = records::get(self.tree.view(), &Key::broker(&self.subtree, &suffix))?;
        let mut record: v1::MqttWriterRecord = stored.unwrap_or_default();
        if writer.connection < record.fence {
            return Ok(None);
        }
        let is_changed = writer.fence > record.fence;
        if is_changed {
            record.fence = writer.fence;
            record.fence_until_ms = self.after(FENCE_SECONDS);
        }
        // A will has no session, and must not change that of the client.
        if writer.session > record.session {
            record.session = writer.session;
            record.packet_ids.clear();
        }
        let packet_id_seconds = PACKET_ID_SECONDS.max(writer.offline_seconds_max.saturating_add(DAY_SECONDS));
        Ok(Some(Writer { suffix, record, is_changed, packet_id_seconds }))
    }

    fn store_writer(&mut self, writer: Option<Writer>) {
        let Some(Writer { suffix, mut record, is_changed: true, packet_id_seconds }) = writer else { return };
        let subtree = self.subtree.clone();
        let before = (record.expires_at_ms > 0).then_some(record.expires_at_ms);
        let after = if record.packet_ids.is_empty() {
            (record.fence_until_ms > self.now()).then_some(record.fence_until_ms)
        } else {
            Some(self.after(packet_id_seconds))
        };
        self.reschedule(&subtree, &suffix, before, after);
        let key = Key::broker(&subtree, &suffix);
        match after {
            Some(after) => {
                record.expires_at_ms = after;
                self.tree.put(key, records::encode(&record));
            }
            None => self.tree.delete(key),
        }
    }

    pub(super) fn writer_timer(&mut self, subtree: &Path, timer: &v1::MqttTimer) -> Result<(), V::Error> {
        let key = Key::broker(subtree, &timer.suffix);
        let record: Option<v1::MqttWriterRecord> = records::get(self.tree.view(), &key)?;
        if record.is_some_and(|record| record.expires_at_ms == timer.at_ms) {
            self.tree.delete(key);
        }
        Ok(())
    }
}
