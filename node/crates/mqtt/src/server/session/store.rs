//! Saves a session in the cluster: its subscriptions, what it has received, and the end of its connection.

use super::{Ending, FINISH_TIMEOUT, Session, Step, publish};
use crate::{
    protocol::DisconnectReason,
    server::{
        batcher::Written,
        document::{Document, DocumentStore, WHILE_CONNECTED},
        inbox::{Backlog, BacklogKind, Dismissal},
        message::Message,
    },
};
use banyan_broker::{Position, address};
use banyan_model::Refusal;
use banyan_proto::v1::{self, BrokerStatus, broker_operation::Kind};
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::time::timeout;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Time for which changes are collected. After a crash of the edge, their QoS 1 messages are delivered again.
const SAVE_DELAY: Duration = Duration::from_secs(1);

/// Number of own messages that a client in the form of release 0.3.0 is not sent back.
const OWN_MESSAGES_MAX: usize = 1_000;
/// Maximum size of the filters whose pending retained messages are saved.
const RETAINED_FILTER_BYTES_MAX: usize = 1 << 20;

const TAKEN_OVER: Ending = Ending::Fenced(DisconnectReason::SessionTakenOver);
const SAVE_FAILED: Ending =
    Ending::Closed(DisconnectReason::ImplementationSpecific, "failed to store the session");

/// The number of the group of each stored subscription, or why the connection must end.
type Saved = BoxFuture<'static, Result<Vec<u64>, Ending>>;

pub(super) struct Store {
    pub(super) form: Form,
    /// True if the session was started with an expiry interval.
    pub(super) is_persistent: bool,
    pub(super) expiry: Duration,
    pub(super) has_will: bool,
    /// The last saved position. It never moves back.
    pub(super) position: Position,
    /// The number of started saves of the progress, and the one that is under way.
    started: u64,
    saving: Option<Saved>,
    /// When the next save starts.
    due: Option<Instant>,
}

/// How the cluster knows the connection.
pub(super) enum Form {
    /// Not at all. A client of version 3 without an id and a will needs a record only for shared subscriptions.
    None,
    Record,
    /// As in release 0.3.0, until the feature `mqtt-broker` is in use. The will exists only at this edge.
    Document(Box<DocumentForm>),
}

pub(super) struct DocumentForm {
    pub(super) store: DocumentStore,
    pub(super) connection: u64,
    pub(super) revision: u64,
    pub(super) has_document: bool,
    pub(super) will: Option<v1::MqttWill>,
    /// The latest messages of a client with a No Local subscription, by address and payload. They are stored without a sender.
    pub(super) own_messages: VecDeque<u64>,
}

impl Store {
    pub(super) fn new(expiry: Duration) -> Store {
        let is_persistent = !expiry.is_zero();
        Store {
            form: Form::None,
            is_persistent,
            expiry,
            has_will: false,
            position: Position::default(),
            started: 0,
            saving: None,
            due: None,
        }
    }

    pub(super) fn is_recorded(&self) -> bool {
        matches!(self.form, Form::Record)
    }

    /// Returns true if QoS 2 must hold across connections.
    pub(super) fn is_exactly_once(&self) -> bool {
        self.is_persistent && self.is_recorded()
    }

    /// Schedules a save. For QoS 2 it starts immediately, and its number is returned; otherwise the result is 0.
    pub(super) fn changed(&mut self, is_exactly_once: bool) -> u64 {
        if is_exactly_once && self.is_exactly_once() {
            self.due = Some(Instant::now());
            return self.started + 1;
        }
        self.due.get_or_insert_with(|| Instant::now() + SAVE_DELAY);
        0
    }

    /// Remembers a message of the client, if No Local cannot rely on its envelope.
    pub(super) fn remember_own(&mut self, publish: &v1::MqttPublish) {
        if let Form::Document(form) = &mut self.form {
            let excess = (form.own_messages.len() + 1).saturating_sub(OWN_MESSAGES_MAX);
            form.own_messages.drain(..excess);
            form.own_messages
                .push_back(xxh3_64_with_seed(&publish.payload, xxh3_64(publish.address.as_bytes())));
        }
    }

    /// Returns true, once, for a message that [`Store::remember_own`] has remembered.
    pub(super) fn is_own(&mut self, message: &Message) -> bool {
        let Form::Document(form) = &mut self.form else { return false };
        let digest = xxh3_64_with_seed(&message.payload, xxh3_64(message.instance.address.as_bytes()));
        let index =
            form.own_messages.iter().position(|own| *own == digest).filter(|_| message.envelope.sender == 0);
        index.and_then(|index| form.own_messages.remove(index)).is_some()
    }

    pub(super) fn is_saved(&self, number: u64) -> bool {
        number + u64::from(self.saving.is_some()) <= self.started
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due
    }
}

impl Session {
    /// Saves the progress when it is due, one save at a time.
    pub(super) fn save(&mut self, context: &mut Context<'_>) -> Step {
        if let Some(saving) = &mut self.store.saving {
            let Poll::Ready(saved) = saving.poll_unpin(context) else { return Ok(false) };
            self.store.saving = None;
            return saved.map(|_| true);
        }
        if self.store.due.take_if(|due| *due <= Instant::now()).is_none() {
            return Ok(false);
        }
        self.store.started += 1;
        self.store.saving = Some(if self.store.is_recorded() {
            let written = self.write_progress();
            self.saved(written)
        } else {
            self.write_document(true)
        });
        Ok(true)
    }

    pub(super) fn write_progress(&mut self) -> Written {
        let progress = Some(Box::new(self.progress()));
        self.write_save(v1::MqttSave { progress, ..v1::MqttSave::default() })
    }

    pub(super) fn write_subscriptions(
        &mut self,
        subscribe: Vec<v1::MqttSubscription>,
        unsubscribe: Vec<String>,
    ) -> Saved {
        if !self.store.is_recorded() {
            return self.write_document(true);
        }
        let written = self.write_save(v1::MqttSave { subscribe, unsubscribe, ..v1::MqttSave::default() });
        self.saved(written)
    }

    pub(super) fn write_save(&self, save: v1::MqttSave) -> Written {
        let session = Some(self.topics.session().into());
        self.write_to_session(Kind::Save(v1::MqttSave { session, id: Some(self.feed.id()), ..save }))
    }

    pub(super) fn write_to_session(&self, operation: Kind) -> Written {
        self.cluster.batcher.write(&self.topics.session().subtree().path(), operation, &self.origin)
    }

    pub(super) fn saved(&self, written: Written) -> Saved {
        let report = self.failure_reporter();
        let outcome = move |result: v1::BrokerResult| match result.status() {
            BrokerStatus::Done => Ok(result.group_numbers),
            BrokerStatus::Fenced => Err(TAKEN_OVER),
            _ => Err(report(&publish::refusal(result).why)),
        };
        written.map(outcome).boxed()
    }

    fn failure_reporter(&self) -> impl Fn(&str) -> Ending + Send + use<> {
        let metrics = Arc::clone(&self.service.metrics);
        let origin = Arc::clone(&self.origin);
        move |why| {
            metrics.report(&origin, "", &format!("failed to store the session: {why}"));
            SAVE_FAILED
        }
    }

    pub(super) fn write_document(&mut self, is_connected: bool) -> Saved {
        let progress = self.progress();
        let report = self.failure_reporter();
        let Form::Document(form) = &mut self.store.form else { return async { Ok(Vec::new()) }.boxed() };
        form.revision += 1;
        form.has_document = true;
        let document = Document::new(
            form.connection,
            is_connected,
            self.subscriptions.all().map(|one| &**one),
            &progress,
        );
        let lifetime = if is_connected { WHILE_CONNECTED } else { self.store.expiry };
        let written = form.store.clone().write(document, form.revision, lifetime);
        let outcome = move |written: Result<bool, Refusal>| match written {
            Ok(true) => Ok(Vec::new()),
            Ok(false) => Err(TAKEN_OVER),
            Err(refusal) => Err(report(&refusal.info)),
        };
        written.map(outcome).boxed()
    }

    /// Returns what the session has received: everything that has reached the inbox and is no longer in it.
    fn progress(&mut self) -> v1::MqttProgress {
        let (mut position, mut backlogs) = self.feed.progress(self.subscriptions.positioned());
        if let Some(reader) = &self.outgoing.reader {
            backlogs.insert(0, reader.backlog.clone());
        }
        backlogs.extend(self.outgoing.deferred.backlogs().cloned());
        let mut retained = Vec::new();
        let mut retained_bytes = 0;
        for Backlog { slots, after, until, kind } in backlogs {
            match kind {
                BacklogKind::Retained(subscription) => {
                    retained_bytes += subscription.options.filter.len();
                    if retained_bytes <= RETAINED_FILTER_BYTES_MAX {
                        let filter = subscription.options.filter.clone();
                        retained.push(v1::MqttRetainedDue {
                            filter,
                            slots: Some(slots.into()),
                            after,
                            until,
                        });
                    }
                }
                BacklogKind::Missed | BacklogKind::Offline(_) => {
                    position.update(slots, |order| order.min(after))
                }
            }
        }
        self.store.position.raise(&position);
        let position = &self.store.position;
        let seen = &mut self.outgoing.seen;
        seen.retain(|address, (order, _)| {
            address::slot(address).is_some_and(|slot| *order > position.at(slot))
        });
        let seen = seen.iter().map(|(address, (order, sequence))| v1::InstanceRef {
            address: address.clone(),
            sequence: *sequence,
            order: *order,
        });
        let in_flight = self.outgoing.window.entries().filter_map(|entry| {
            Some(v1::MqttInFlight { is_received: entry.is_received, ..(**entry.stored.as_ref()?).clone() })
        });
        v1::MqttProgress {
            position: Some(position.into()),
            seen: seen.collect(),
            in_flight: in_flight.collect(),
            retained,
            release_subtrees: self.publisher.release_subtrees.iter().map(Into::into).collect(),
        }
    }

    /// Records the end of the connection. With `is_abrupt`, some of its writes may still be under way.
    pub(super) fn store_end(&mut self, publishes_will: bool, is_abrupt: bool) -> BoxFuture<'static, ()> {
        let is_kept = self.store.is_persistent && !self.store.expiry.is_zero();
        match &self.store.form {
            Form::None => async {}.boxed(),
            Form::Record => {
                let disconnect = v1::MqttDisconnect {
                    session: Some(self.topics.session().into()),
                    id: Some(self.feed.id()),
                    publishes_will,
                    expiry_seconds: Some(self.store.expiry.as_secs()),
                    progress: is_kept.then(|| Box::new(self.progress())),
                    is_abrupt,
                };
                // After the timeout, the batcher continues alone.
                timeout(FINISH_TIMEOUT, self.write_to_session(Kind::Disconnect(disconnect))).map(drop).boxed()
            }
            Form::Document(_) => self.end_document(is_kept, publishes_will),
        }
    }

    fn end_document(&mut self, is_kept: bool, publishes_will: bool) -> BoxFuture<'static, ()> {
        let saved = is_kept.then(|| self.write_document(false));
        let report = self.failure_reporter();
        let Form::Document(form) = std::mem::replace(&mut self.store.form, Form::None) else {
            return async {}.boxed();
        };
        let DocumentForm { store, connection, has_document, will, .. } = *form;
        // Returns false if the client has resumed its session at another edge.
        let saving = async move {
            match saved {
                Some(saved) => saved.await != Err(TAKEN_OVER),
                None if has_document && store.is_owned_by(connection).await => {
                    if let Err(refusal) = store.delete().await {
                        report(&refusal.info);
                    }
                    true
                }
                None => true,
            }
        };
        let will = will.filter(|_| publishes_will).and_then(|will| Some((will.publish?, will.delay_seconds)));
        let expiry = self.store.expiry;
        let service = Arc::clone(&self.service);
        let cluster = Arc::clone(&self.cluster);
        let origin = Arc::clone(&self.origin);
        let inbox = Arc::clone(&self.feed.inbox);
        async move {
            // After a timeout, the next connection resumes from the last saved document.
            let is_current = timeout(FINISH_TIMEOUT, saving).await.unwrap_or(true);
            // The will would otherwise follow the messages of the new connection.
            let Some((will, delay_seconds)) = will.filter(|_| is_current) else { return };
            let delay = Duration::from_secs(delay_seconds).min(expiry);
            let is_back = poll_fn(|context| match inbox.watch(context) {
                Err(Dismissal::TakenOver) => Poll::Ready(()),
                _ => Poll::Pending,
            });
            if !delay.is_zero()
                && service.stop.run_until_cancelled(timeout(delay, is_back)).await == Some(Ok(()))
            {
                return;
            }
            let written = cluster.batcher.write(
                &publish::subtree(&will.address),
                Kind::Publish(Box::new(will)),
                &origin,
            );
            match timeout(FINISH_TIMEOUT, written).await {
                Ok(result) if result.status() == BrokerStatus::Done => {}
                Ok(result) => {
                    service.metrics.report(&origin, "", &format!("will: {}", publish::refusal(result).why))
                }
                Err(_) => drop(service.metrics.messages.lost.inc()),
            }
        }
        .boxed()
    }
}
