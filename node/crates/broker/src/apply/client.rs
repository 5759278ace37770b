//! The life of a client: connections, takeover, the will, and the expiry of its session (MQTT 5, 3.1.2.5, 3.1.4, 4.1).
//!
//! Invariants: a client has at most one connection, and only that connection changes the session. A connection starts only
//! once the will of the previous one is published or canceled.

use super::{Applied, Context, message::FENCE_SECONDS, result};
use crate::records::{self, CLIENT, ClosedConnection, PROGRESS};
use banyan_model::{Path, TreeView, key::Key, record::Record};
use banyan_proto::v1::{self, BrokerStatus};
use bytes::Bytes;

/// A client's record, with the time of its stored timer.
struct Client<'a> {
    session: &'a Path,
    record: v1::MqttClientRecord,
    timer: Option<i64>,
}

/// Returns the time at which the record needs attention next.
fn due(record: &v1::MqttClientRecord) -> Option<i64> {
    match record {
        v1::MqttClientRecord { id: Some(_), .. } => None,
        v1::MqttClientRecord { will: Some(_), will_due_ms, .. } => Some(*will_due_ms),
        v1::MqttClientRecord { session: 1.., expires_at_ms, .. } => Some(*expires_at_ms),
        v1::MqttClientRecord { fence_until_ms, .. } => (*fence_until_ms > 0).then_some(*fence_until_ms),
    }
}

impl<V: TreeView> Context<'_, V> {
    pub(super) fn connect(&mut self, session: &Path, connect: v1::MqttConnect) -> Applied<V> {
        let Some(id) = connect.id else { return Ok(super::malformed()) };
        let mut client = self.load(session)?;
        if let Some(previous) = client.record.id {
            if !connect.is_forced {
                return Ok(result(BrokerStatus::Wait));
            }
            self.hints.closed.push(ClosedConnection {
                id: previous,
                slot: session.slot(),
                is_takeover: true,
            });
            self.tree.delete(records::connection_key(previous, session));
            self.end_connection(&mut client, true)?;
        }
        let is_expired = client.record.expires_at_ms <= self.now() && !connect.ignores_expiry;
        let is_resumed = !connect.is_clean && client.record.session != 0 && !is_expired;
        if client.record.will.is_some() && (!is_resumed || client.record.will_due_ms <= self.now()) {
            client.record.will_due_ms = client.record.will_due_ms.min(self.now());
            self.store(client);
            return Ok(result(BrokerStatus::Wait));
        }
        let mut instances = match self.tree.view().get(&Key::instances(session))? {
            Some(Record::Instances(instances)) => Some(instances),
            _ => None,
        };
        // The container of a session document of release 0.3.0 has that session's expirationTime.
        if instances.take_if(|instances| connect.is_clean && instances.count > 0).is_some() {
            self.end_session(&mut client)?;
        }
        if connect.expiry_seconds > 0 && instances.is_none() {
            // The container has ended with the previous session. The leader creates it before the next attempt.
            self.store(client);
            return Ok(result(BrokerStatus::Wait));
        }
        let is_new_document = |sequence: &u64| *sequence != client.record.document;
        let document =
            instances.as_ref().map(|instances| instances.latest).filter(is_new_document).unwrap_or(0);
        if !is_resumed {
            self.clear_session(session)?;
        }

        if client.record.will.is_some() {
            // The leader may have read the canceled will a moment ago, and be about to publish it.
            client.record.fence_until_ms = self.after(FENCE_SECONDS);
        }
        let connection = self.tree.next_order();
        let record = &mut client.record;
        record.id = Some(id);
        record.connection = connection;
        record.expiry_seconds = connect.expiry_seconds;
        record.will = connect.will;
        if !is_resumed {
            record.session = connection;
        }
        let connected = v1::MqttConnected {
            connection,
            must_fence: record.fence_until_ms > self.now(),
            session: record.session,
            is_session_present: is_resumed,
            subscriptions: if is_resumed { self.subscriptions(session)? } else { Vec::new() },
            progress: records::get(self.tree.view(), &Key::broker(session, PROGRESS))?,
            document,
        };
        self.tree.put(records::connection_key(id, session), records::encode(&v1::Path::from(session)));
        self.hints.has_connected = true;
        self.store(client);
        Ok(v1::BrokerResult { connected: Some(Box::new(connected)), ..result(BrokerStatus::Done) })
    }

    pub(super) fn save(&mut self, session: &Path, save: v1::MqttSave) -> Applied<V> {
        let mut client = self.load(session)?;
        if save.id.is_none() || client.record.id != save.id {
            return Ok(result(BrokerStatus::Fenced));
        }
        if save.document != 0 {
            self.clear_session(session)?;
            client.record.document = save.document;
        }
        if save.discards_will {
            client.record.will = None;
        }
        if save.document != 0 || save.discards_will {
            self.store(client);
        }
        for filter in &save.unsubscribe {
            self.unsubscribe(session, filter)?;
        }
        let numbers = save.subscribe.into_iter().map(|subscription| self.subscribe(session, subscription));
        let group_numbers = numbers.collect::<Result<_, _>>()?;
        self.store_progress(session, save.progress.as_deref());
        Ok(v1::BrokerResult { group_numbers, ..result(BrokerStatus::Done) })
    }

    pub(super) fn disconnect(&mut self, session: &Path, disconnect: &v1::MqttDisconnect) -> Applied<V> {
        let Some(id) = disconnect.id else { return Ok(super::malformed()) };
        self.tree.delete(records::connection_key(id, session));
        if disconnect.is_abrupt {
            self.hints.closed.push(ClosedConnection { id, slot: session.slot(), is_takeover: false });
        }
        let mut client = self.load(session)?;
        if client.record.id != Some(id) {
            return Ok(result(BrokerStatus::Fenced));
        }
        if !disconnect.publishes_will {
            client.record.will = None;
        }
        if let Some(seconds) = disconnect.expiry_seconds {
            client.record.expiry_seconds = seconds;
        }
        self.store_progress(session, disconnect.progress.as_deref());
        self.end_connection(&mut client, disconnect.is_abrupt)?;
        self.store(client);
        Ok(result(BrokerStatus::Done))
    }

    pub(super) fn client_timer(&mut self, session: &Path, timer: &v1::MqttTimer) -> Result<(), V::Error> {
        let mut client = self.load(session)?;
        // The caller has deleted this timer.
        client.timer.take_if(|at| *at == timer.at_ms);
        if client.record.id.is_none() {
            if client.record.connection == timer.published_will {
                client.record.will = None;
            }
            if client.record.session != 0 && client.record.expires_at_ms <= timer.at_ms {
                self.end_session(&mut client)?;
            }
            if client.record.fence_until_ms <= timer.at_ms {
                client.record.fence_until_ms = 0;
            }
        }
        self.store(client);
        Ok(())
    }

    fn end_connection(&mut self, client: &mut Client<'_>, is_abrupt: bool) -> Result<(), V::Error> {
        let record = &mut client.record;
        record.id = None;
        record.expires_at_ms = self.after(record.expiry_seconds);
        let delay = record.will.as_ref().map_or(0, |will| will.delay_seconds);
        record.will_due_ms = self.after(delay.min(record.expiry_seconds));
        if is_abrupt {
            record.fence_until_ms = self.after(FENCE_SECONDS);
        }
        if record.expiry_seconds == 0 { self.end_session(client) } else { Ok(()) }
    }

    /// Deletes the session with its container. That also deletes the client's record, which the caller stores again.
    fn end_session(&mut self, client: &mut Client<'_>) -> Result<(), V::Error> {
        client.record.session = 0;
        client.record.document = 0;
        self.clear_session(client.session)?;
        self.schedule_removal(client.session, |_| None)?;
        self.tree.delete_container(client.session)
    }

    fn store_progress(&mut self, session: &Path, progress: Option<&v1::MqttProgress>) {
        if let Some(progress) = progress {
            self.tree.put(Key::broker(session, PROGRESS), records::encode(progress));
        }
    }

    fn load<'p>(&self, session: &'p Path) -> Result<Client<'p>, V::Error> {
        let record = records::client(self.tree.view(), session)?.unwrap_or_default();
        Ok(Client { session, timer: due(&record), record })
    }

    fn store(&mut self, Client { session, record, timer }: Client<'_>) {
        let next = due(&record);
        self.reschedule(session, &Bytes::from_static(CLIENT), timer, next);
        let key = Key::broker(session, CLIENT);
        if record.id.is_some() || next.is_some() {
            self.tree.put(key, records::encode(&record));
        } else {
            self.tree.delete(key);
        }
    }
}
