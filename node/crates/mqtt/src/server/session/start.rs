//! Starts the session of an authenticated client: takes over from its previous connection, and restores its state.

use super::{
    Ending, Reading, Session,
    deliver::Outgoing,
    publish::{self, Publisher},
    requests::{Continuation, Requests},
    store::{DocumentForm, Form, Store},
    subscribe::Subscriptions,
    window::Window,
};
use crate::{
    protocol::{
        Accept, Connect, LastWill, LoginRefusal, MessageRefusal, RefusalCause, SESSION_EXPIRY_MAX, Version,
        describe,
    },
    server::{
        Service,
        batcher::Origin,
        content::Classifier,
        document::{DocumentStore, UNLIMITED},
        inbox::{Backlog, BacklogKind},
        live::{ClientNames, LiveConnection, session_hash},
        login::AuthenticatedClient,
    },
};
use aws_lc_rs::digest::{SHA256, digest};
use banyan_edge_core::presence::Cause;
use banyan_model::Path;
use banyan_net::{Share, TenantId};
use banyan_program::{backoff::Backoff, clock};
use banyan_proto::v1::{self, BrokerStatus, TraceDirection, broker_operation::Kind};
use banyan_registry::{Protocol, device};
use bytes::Bytes;
use socket2::{Socket, TcpKeepalive};
use std::{future::poll_fn, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::debug;

/// Timeout for starting the session in the cluster. PubSubClient waits 15 s for the CONNACK.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the edge of the previous connection to end it, with the client's last acknowledgements.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time for the leaders to confirm the subscriptions of a resumed session.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between the attempts while the previous connection ends or its will is published.
const BACKOFF_MIN: Duration = Duration::from_millis(4);
const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// TCP keepalive interval for clients without an MQTT keep-alive. Mobile networks drop idle connections.
const PROBE_EVERY: Duration = Duration::from_secs(120);

/// Why a session does not start.
enum Failure {
    /// No CONNACK is sent, because some clients never reconnect after "server unavailable".
    Unavailable,
    Rejected(MessageRefusal),
}

impl From<Ending> for Failure {
    fn from(_: Ending) -> Failure {
        Failure::Unavailable
    }
}

/// The state with which a session continues.
#[derive(Default)]
struct Resumed {
    is_present: bool,
    subscriptions: Vec<v1::MqttSubscription>,
    progress: v1::MqttProgress,
}

/// Accepts or rejects a client.
pub(super) async fn start(
    service: &Arc<Service>,
    client: AuthenticatedClient,
    address: SocketAddr,
    options: Option<Socket>,
) -> Option<Box<Session>> {
    let AuthenticatedClient { link, mut connect, entity, incarnation, user, credential, cluster } = client;
    if let Some(socket) = options.filter(|_| connect.keep_alive.is_none()) {
        probe(&socket);
    }
    let assigned = connect.client_id.is_empty().then(|| format!("{:032x}", rand::random::<u128>()));
    let client_id = assigned.as_deref().unwrap_or(&connect.client_id);
    let mut topics =
        cluster.topics.for_device(&cluster.scl, (&entity, incarnation), user.as_deref(), client_id);
    connect.will.iter().for_each(|will| topics.set_will(&will.message.topic));
    let memory = service.guard.memory(TenantId::of(&cluster.scl, &entity));
    let feed = cluster.feeds.register(topics.session().slot(), memory);
    let origin = Arc::new(Origin {
        client: session_hash(topics.session()),
        entity: entity.0.clone(),
        client_id: connect.client_id.clone(),
        address,
    });
    let device = cluster.scl.local_path(&entity.0);
    let names = ClientNames {
        client_id: client_id.into(),
        user: user.unwrap_or_default().into(),
        device: device.as_ref().and_then(device::name_at).unwrap_or_default().into(),
        session: origin.client,
        address,
    };
    let live = LiveConnection::new(names, &feed.inbox);
    let client = service.clients.enter(topics.session().clone(), &origin, &feed.inbox).await;
    let window = Window::new(connect.receive_max, service.limits.in_flight_max, rand::random());
    let mut session = Box::new(Session {
        service: Arc::clone(service),
        cluster,
        origin,
        entity,
        credential,
        presence: None,
        topics,
        client,
        feed,
        live,
        connected_ms: clock::now_ms(),
        link,
        reading: Reading::Open,
        share: Share::default(),
        requests: Requests::default(),
        publisher: Publisher::default(),
        subscriptions: Subscriptions::default(),
        outgoing: Outgoing::new(window),
        store: Store::new(connect.session_expiry),
        api: None,
    });
    session.attach_traces();
    session.link.wire.trace(TraceDirection::In, || describe::connect(&connect));
    let accepted = session.resume(&mut connect).await.and_then(|is_session_present| {
        let accept = Accept {
            assigned_client_id: assigned.as_deref(),
            is_session_present,
            session_expiry: connect.session_expiry,
            has_shared_subscriptions: !matches!(session.store.form, Form::Document(_)),
        };
        if session.link.wire.accept(&accept) { Ok(()) } else { Err(Failure::Unavailable) }
    });
    if let Err(failure) = accepted {
        session.reject(failure).await;
        return None;
    }
    session.presence = device.and_then(|device| service.guard.presence().connect(&device, Protocol::Mqtt));
    if let Some(presence) = &session.presence {
        presence.record(Cause::Connected, "MQTT", address, clock::now_ms());
    }
    session.link.wire.resume(std::time::Instant::now());
    Some(session)
}

/// Enables TCP keepalive, so that the kernel detects when an idle client is gone.
fn probe(socket: &Socket) {
    let probes = TcpKeepalive::new().with_time(PROBE_EVERY).with_interval(PROBE_EVERY / 4);
    if let Err(failure) = socket.set_tcp_keepalive(&probes) {
        debug!(%failure, "failed to enable TCP keepalive");
    }
}

impl Session {
    /// Starts the connection in the cluster, and returns true if it continues a stored session.
    async fn resume(&mut self, connect: &mut Connect) -> Result<bool, Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        let client = digest(&SHA256, self.topics.session().to_string().as_bytes());
        let client = Bytes::copy_from_slice(&client.as_ref()[..16]);
        self.subscriptions.sender =
            client.iter().take(8).fold(1, |sender, byte| sender << 7 ^ u64::from(*byte));
        let will = connect.will.take().and_then(|will| self.will(will, &client));
        if connect.client_id.is_empty() && connect.version != Version::V5 && will.is_none() {
            // The client does not learn its id, so no other connection can have it.
            return Ok(false);
        }
        let result = self.connect(connect.is_clean, will.clone(), deadline).await?;
        let stop = self.service.stop.clone();
        let loading = async {
            let resumed = match result.connected {
                Some(connected) => self.resume_record(*connected, client, will.is_some()).await?,
                None => self.resume_document(connect.is_clean, will).await,
            };
            self.restore_state(resumed).await
        };
        let loaded = stop.run_until_cancelled(timeout_at(deadline, loading)).await;
        loaded.and_then(Result::ok).unwrap_or(Err(Failure::Unavailable))
    }

    /// Returns the stored form of a will. One that cannot be published is reported now, because it may never be due.
    fn will(&self, LastWill { message, delay }: LastWill, client: &Bytes) -> Option<v1::MqttWill> {
        if self.is_api_topic(&message.topic) {
            self.report(&message.topic, "will: messages on this topic are requests, which cannot be stored");
            return None;
        }
        let report =
            |refusal: &MessageRefusal| self.report(&message.topic, &format!("will: {}", refusal.why));
        let destination = self.topics.place(&message.topic).inspect_err(report).ok()??;
        let content = publish::classify(&mut Classifier::default(), &message, &destination);
        let mut publish = *self.operation(&message, content, destination, self.subscriptions.sender);
        publish.writer = Some(v1::MqttWriter { client: client.clone(), ..v1::MqttWriter::default() });
        Some(v1::MqttWill { publish: Some(publish), delay_seconds: delay.as_secs() })
    }

    /// Records the connection once the previous one has ended. The result has no `connected` during an upgrade.
    async fn connect(
        &mut self,
        is_clean: bool,
        will: Option<v1::MqttWill>,
        deadline: Instant,
    ) -> Result<v1::BrokerResult, Failure> {
        let lifetime_seconds = UNLIMITED.as_secs();
        let creation = v1::MqttCreation {
            parent_age_seconds_max: 0,
            lifetime_seconds,
            member: self.topics.member(),
            ..self.cluster.creation
        };
        let mut connect = v1::MqttConnect {
            session: Some(self.topics.session().into()),
            id: Some(self.feed.id()),
            is_clean,
            expiry_seconds: self.store.expiry.as_secs(),
            will,
            is_forced: false,
            ignores_expiry: false,
            entity: self.topics.session_entity().0.clone(),
            creation: self.store.is_persistent.then_some(creation),
        };
        let handover_until = Instant::now() + HANDOVER_TIMEOUT;
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let mut written = self.write_to_session(Kind::Connect(Box::new(connect.clone())));
            let result = match self.service.stop.run_until_cancelled(timeout_at(deadline, &mut written)).await
            {
                Some(Ok(result)) => result,
                _ => written.abandon().ok_or(Failure::Unavailable)?,
            };
            match result.status() {
                BrokerStatus::Done => {
                    self.store.form = Form::Record;
                    return Ok(result);
                }
                BrokerStatus::UpgradePending => return Ok(result),
                BrokerStatus::Wait => sleep(backoff.failed(rand::random())).await,
                _ => return Err(Failure::Rejected(publish::refusal(result))),
            }
            connect.is_forced = Instant::now() >= handover_until;
        }
    }

    /// Records a connection that has had no record so far, because its shared subscription needs one.
    pub(super) fn record_late(&mut self) {
        let session = Some(self.topics.session().into());
        let connect = v1::MqttConnect {
            session,
            id: Some(self.feed.id()),
            is_clean: true,
            ..v1::MqttConnect::default()
        };
        let written = self.write_to_session(Kind::Connect(Box::new(connect)));
        self.requests
            .wait_for(async { Continuation::Recorded(written.await.connected.map(|one| one.connection)) });
    }

    fn document_store(&self) -> DocumentStore {
        let client = self.feed.feeds.client.clone();
        DocumentStore::new(client, self.topics.session().clone(), self.topics.session_entity().clone())
    }

    async fn resume_record(
        &mut self,
        connected: v1::MqttConnected,
        client: Bytes,
        has_will: bool,
    ) -> Result<Resumed, Failure> {
        let v1::MqttConnected {
            connection,
            must_fence,
            session,
            is_session_present,
            subscriptions,
            progress,
            document,
        } = connected;
        self.store.has_will = has_will;
        self.feed.confirm(connection, has_will);
        let fence = if must_fence { connection } else { 0 };
        let expiry_max = self.service.session_expiry_max;
        let offline_seconds_max = if expiry_max > SESSION_EXPIRY_MAX { expiry_max.as_secs() } else { 0 };
        self.publisher.writer =
            Some(v1::MqttWriter { client, connection, fence, session, offline_seconds_max });
        let store = self.document_store();
        let stored = if document == 0 { None } else { store.read().await };
        let Some(mut stored) = stored else {
            return Ok(Resumed {
                is_present: is_session_present,
                subscriptions,
                progress: progress.unwrap_or_default(),
            });
        };
        let document =
            store.take_over(&mut stored).await.map_err(|refusal| Failure::Rejected(refusal.into()))?;
        let (subscriptions, progress) = stored.into_session();
        let import = v1::MqttSave {
            subscribe: subscriptions.clone(),
            progress: Some(Box::new(progress.clone())),
            document,
            ..v1::MqttSave::default()
        };
        self.saved(self.write_save(import)).await?;
        Ok(Resumed { is_present: true, subscriptions, progress })
    }

    async fn resume_document(&mut self, is_clean: bool, will: Option<v1::MqttWill>) -> Resumed {
        let store = self.document_store();
        let stored = store.read().await;
        let has_document = stored.is_some();
        self.store.form = Form::Document(Box::new(DocumentForm {
            store,
            connection: rand::random(),
            revision: 0,
            has_document,
            will,
            own_messages: Default::default(),
        }));
        let Some(stored) = stored.filter(|_| !is_clean) else { return Resumed::default() };
        let (subscriptions, progress) = stored.into_session();
        Resumed { is_present: true, subscriptions, progress }
    }

    async fn restore_state(
        &mut self,
        Resumed { is_present, subscriptions, progress }: Resumed,
    ) -> Result<bool, Failure> {
        let v1::MqttProgress { position, in_flight, retained, release_subtrees, seen } = progress;
        self.store.position = position.as_ref().into();
        self.outgoing.seen =
            seen.into_iter().map(|seen| (seen.address, (seen.order, seen.sequence))).collect();
        self.publisher.release_subtrees = release_subtrees.into_iter().map(Path::from).collect();
        self.publisher.inherited_subtrees = self.publisher.release_subtrees.len();
        self.publisher.is_registered =
            self.store.is_persistent && self.topics.owner() == self.topics.session_entity();
        self.restore_in_flight(in_flight);
        let position = self.store.position.clone();
        let forbidden = self.restore(subscriptions, &position).map_err(Failure::Rejected)?;
        // These come before the messages that the feeds have just started to queue.
        for v1::MqttRetainedDue { filter, slots, after, until } in retained.into_iter().rev() {
            if let Some(subscription) = self.subscriptions.get(&filter) {
                let kind = BacklogKind::Retained(Arc::clone(subscription));
                self.feed.inbox.return_backlog(Backlog { slots: slots.into(), after, until, kind });
            }
        }
        // A document records the connection that owns it.
        let owns_document =
            matches!(&self.store.form, Form::Document(form) if form.has_document || self.store.is_persistent);
        if owns_document || !forbidden.is_empty() {
            self.write_subscriptions(Vec::new(), forbidden).await?;
        }
        // Messages that are stored before the subscriptions are active count as missed while offline, so those with QoS 0
        // are skipped. A shard without a leader must not delay the CONNACK for long, though.
        let _ = timeout(RESTORE_TIMEOUT, poll_fn(|context| self.subscriptions.poll_restored(context))).await;
        Ok(is_present)
    }

    /// Closes a connection that was not accepted. A stored session stays as it is.
    async fn reject(mut self: Box<Self>, failure: Failure) {
        if let Failure::Rejected(MessageRefusal { cause, why }) = failure {
            self.report("", &why);
            if cause == RefusalCause::Right {
                self.link.wire.reject(&LoginRefusal::NotAuthorized(why));
            } else {
                self.link.wire.reject_over_quota(&why);
            }
        } else {
            self.link
                .wire
                .trace(TraceDirection::None, || "closed: failed to start the session".to_owned().into());
        }
        if self.store.is_recorded() {
            let session = Some(self.topics.session().into());
            let disconnect =
                v1::MqttDisconnect { session, id: Some(self.feed.id()), ..v1::MqttDisconnect::default() };
            drop(self.write_to_session(Kind::Disconnect(disconnect)));
        }
        self.unsubscribe_all();
        let Session { link, client, .. } = *self;
        drop(client);
        link.end().await;
    }
}
