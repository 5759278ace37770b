//! Turns the nodes' delivery jobs into confirmable notifications
//! (docs/decisions/0085-observers-do-not-hold-egress-slots.md).
//!
//! A job occupies one of the edge's `egress.slots`, so it waits only briefly for the acknowledgements, and only a
//! fraction of the slots may wait at all. After that the notifications continue in the background, and the node's next
//! retry of the job collects the result.

use super::{
    Observers,
    contact::{Contact, Transport},
    instances_of, mark,
    observation::{Observation, Phase, Progress},
    state_of, unauthorized,
};
use crate::protocol::{Code, Link, LinkError};
use banyan_edge_core::outbound::Delivery;
use banyan_http::identity::CredentialRef;
use banyan_model::{Entity, Representation, StatusCode, Value};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, delivery_job::What},
};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Time for which a job waits for acknowledgements: one transmission of a confirmable message.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(3);
/// Rounds of pings to an observer of another edge. Together they last about as long as the retransmissions of a notification.
const PING_ROUNDS: usize = 8;

/// The reason why the notifications of a job were not all acknowledged.
enum Failure {
    /// The observer has rejected a notification, or has received the last one.
    Ended,
    /// A confirmable message has timed out (RFC 7641 4.5).
    Silent,
    /// The node has to retry. The second field is the label of the metric.
    Interrupted(String, &'static str),
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Failure {
        match error {
            LinkError::Rejected => Failure::Ended,
            LinkError::Silent => Failure::Silent,
            error => Failure::Interrupted(error.to_string(), "unanswered"),
        }
    }
}

impl Observers {
    /// Sends the notifications of a job. `link_to` returns a plain UDP link.
    pub(in crate::server) async fn notify(
        self: &Arc<Self>,
        job: &DeliveryJob,
        link_to: impl Fn(SocketAddr) -> Option<Link>,
        limit: Duration,
    ) -> Delivery {
        let Some(mut contact) = Contact::parse(&job.contact) else { return gone(job) };
        let entity = self.tree.scl.entity(&job.creator);
        contact.credential = contact.credential.with_entity(&entity);
        let is_last = convert::status(job.status) != Ok(StatusCode::Ok);
        self.absences.record_retry(&job.subscription);
        let own = self.observations.lock().get(&(entity.clone(), contact.name())).cloned();
        let observation = match own.filter(|own| !own.link().is_closed()) {
            Some(own) if own.contact.credential == contact.credential => own,
            None if job.is_for_holder => return Delivery::elsewhere(job.job),
            _ if is_last => return gone(job),
            Some(_) => return unanswered(job, "the subscription is being replaced"),
            None => match self.resume(job, contact, entity, link_to).await {
                Ok(observation) => observation,
                Err(delivery) => return delivery,
            },
        };
        self.absences.remove(&job.subscription);
        if observation.stop.is_cancelled() {
            return if self.remove(&observation) {
                gone(job)
            } else {
                unanswered(job, "the observer has moved")
            };
        }
        self.deliver(job, observation, is_last, limit).await
    }

    /// Takes over an observer that no edge holds, if it uses plain UDP and its credential is still valid.
    async fn resume(
        self: &Arc<Self>,
        job: &DeliveryJob,
        contact: Contact,
        entity: Entity,
        link_to: impl Fn(SocketAddr) -> Option<Link>,
    ) -> Result<Arc<Observation>, Delivery> {
        let way = match &contact.transport {
            Transport::Udp { address, token } => {
                link_to(*address).filter(|_| self.contacts.may_call(*address)).zip(Some(token.clone()))
            }
            Transport::Dtls => None,
            Transport::Tcp => return Err(gone(job)),
        };
        let Some((link, token)) = way else {
            let has_expired = self.absences.has_expired(&job.subscription);
            return Err(if has_expired {
                gone(job)
            } else {
                unanswered(job, "no edge can reach the observer")
            });
        };
        let is_valid = if contact.credential == CredentialRef::default() {
            self.tree.needs_no_credential(&link, &entity)
        } else {
            match self.guard.check(&contact.credential).await {
                Err(refusal) if refusal.status == StatusCode::ServiceUnavailable => {
                    return Err(Delivery::failed(job.job, refusal.info, "failed"));
                }
                result => result.is_ok(),
            }
        };
        if !is_valid {
            tokio::spawn(unauthorized(link, token));
            return Err(gone(job));
        }
        Ok(self.insert(Observation {
            credential: self.guard.watch(&contact.credential),
            subscription: Mutex::new(self.tree.scl.local_path(&job.subscription)),
            stop: CancellationToken::new(),
            responded: None,
            transfer_key: None,
            block_bytes: self.block_bytes,
            progress: Progress::new(link, Bytes::new()),
            contact,
            token,
            entity,
        }))
    }

    async fn deliver(
        self: &Arc<Self>,
        job: &DeliveryJob,
        observation: Arc<Observation>,
        is_last: bool,
        limit: Duration,
    ) -> Delivery {
        let earlier = std::mem::replace(&mut observation.progress.lock().phase, Phase::Sending);
        if earlier == Phase::Sending {
            return unanswered(job, "a notification is not acknowledged yet");
        }
        let awaits_peer = Arc::new(Notify::new());
        // A task, so that the notifications outlive the job, also when the stream to the node ends.
        let mut sending = tokio::spawn(Arc::clone(self).send_all(
            Arc::clone(&observation),
            self.pending_instances(job, &observation, is_last),
            is_last,
            Arc::clone(&awaits_peer),
        ));
        let patience = async {
            awaits_peer.notified().await;
            // An observer that has just acknowledged needs no permit. Otherwise dead observers could hold all permits,
            // so that its jobs keep failing and the node keeps backing off.
            let permit = self.waiting_jobs.try_acquire();
            if permit.is_ok() || earlier == Phase::AcknowledgedLate {
                sleep(ACKNOWLEDGED_WITHIN).await;
            }
        };
        let result = tokio::select! {
            biased;
            result = &mut sending => result,
            _ = timeout(limit, patience) => return unanswered(job, "a notification is not acknowledged yet"),
        };
        match result {
            Ok(Ok(())) => {
                let mut progress = observation.progress.lock();
                progress.last_instance = None;
                progress.phase = Phase::Idle;
                Delivery::answered(job.job, http::StatusCode::OK)
            }
            Ok(Err(Failure::Ended | Failure::Silent)) => gone(job),
            Ok(Err(Failure::Interrupted(why, label))) => Delivery::failed(job.job, why, label),
            Err(error) => {
                self.remove(&observation);
                Delivery::failed(job.job, error.to_string(), "failed")
            }
        }
    }

    /// Returns one entry for each notification of a job: the name of a new instance, or `None` for the current state.
    fn pending_instances(
        &self,
        job: &DeliveryJob,
        observation: &Observation,
        is_last: bool,
    ) -> Vec<Option<String>> {
        let target = self.tree.scl.local_path(&observation.contact.path());
        if is_last || target.is_none_or(|target| instances_of(&target).is_none()) {
            return vec![None];
        }
        let ids = instance_ids(job);
        let last = observation.progress.lock().last_instance.clone();
        let acknowledged = ids.iter().position(|id| Some(id) == last.as_ref()).map_or(0, |last| last + 1);
        ids.into_iter().skip(acknowledged).map(Some).collect()
    }

    /// Sends notifications one after the other, and ends the observation if the observer is gone.
    async fn send_all(
        self: Arc<Self>,
        observation: Arc<Observation>,
        instances: Vec<Option<String>>,
        is_last: bool,
        awaits_peer: Arc<Notify>,
    ) -> Result<(), Failure> {
        let sending = async {
            if let Some(responded) = &observation.responded
                && !responded.is_cancelled()
            {
                awaits_peer.notify_one();
                responded.cancelled().await;
            }
            for instance in instances {
                self.send(&observation, instance.as_deref(), is_last, &awaits_peer).await?;
                observation.progress.lock().last_instance = instance;
            }
            Ok(())
        };
        let result = observation.stop.run_until_cancelled(sending).await.unwrap_or_else(|| Err(stopped()));
        match result {
            Ok(()) => observation.progress.lock().phase = Phase::AcknowledgedLate,
            Err(Failure::Interrupted(..)) => observation.progress.lock().phase = Phase::Idle,
            // The device may have a new session at another edge, which shares the subscription.
            Err(Failure::Silent) if observation.contact.transport == Transport::Dtls => {
                self.remove(&observation);
                return Err(stopped());
            }
            // After a final notification, the subscription is already deleted, and one with the same name would be a
            // new one.
            Err(Failure::Ended | Failure::Silent) if is_last => drop(self.remove(&observation)),
            Err(Failure::Ended | Failure::Silent) => self.end(&observation).await,
        }
        result
    }

    async fn send(
        &self,
        observation: &Observation,
        instance: Option<&str>,
        is_last: bool,
        awaits_peer: &Notify,
    ) -> Result<(), Failure> {
        if let Some(key) = observation.transfer_key {
            self.blocks.downloaded(key, || awaits_peer.notify_one()).await;
        }
        let link = observation.link();
        if self
            .tree
            .is_removed(&link)
            .await
            .map_err(|error| Failure::Interrupted(error.to_string(), "failed"))?
        {
            tokio::spawn(unauthorized(link, observation.token.clone()));
            return Err(Failure::Ended);
        }
        let request = observation.contact.request(instance);
        let mut response =
            self.tree.handle_unmetered(request, &link, Some(&observation.entity)).await.message;
        if response.code.class() == 5 || response.code == Code::TOO_MANY_REQUESTS {
            return Err(Failure::Interrupted(
                format!("reading the observed resource failed with {}", response.code),
                "failed",
            ));
        }
        let state = state_of(&response);
        let is_evicted = instance.is_some() && response.code == Code::NOT_FOUND;
        if is_evicted || (state == observation.progress.lock().state && !is_last) {
            return Ok(());
        }
        let continues = response.code.is_success() && !is_last;
        if continues {
            mark(&mut response);
        }
        let size = link.block_bytes(observation.block_bytes, &response);
        let mut notification = self.blocks.notification(observation.transfer_key, response, size);
        notification.token = observation.token.clone();
        if !link.is_reliable() {
            awaits_peer.notify_one();
        }
        let link = proved(&link).await?;
        observation.progress.lock().link = link.clone();
        if observation.credential.has_ended() {
            return Err(stopped());
        }
        link.confirm(notification).await?;
        observation.progress.lock().state = state;
        if continues { Ok(()) } else { Err(Failure::Ended) }
    }
}

/// Verifies the address of a resumed observer. Other observers are already verified.
async fn proved(link: &Link) -> Result<Link, LinkError> {
    for _ in 1..PING_ROUNDS {
        if let Ok(link) = link.proved().await {
            return Ok(link);
        }
    }
    link.proved().await
}

/// Returns the names of the instances in a notification, oldest first.
fn instance_ids(job: &DeliveryJob) -> Vec<String> {
    let Some(What::Representation(wire)) = &job.what else { return Vec::new() };
    let collection = Representation::try_from(wire.clone())
        .ok()
        .and_then(|mut all| all.remove("contentInstanceCollection"));
    let Some(Value::Struct(collection)) = collection else { return Vec::new() };
    let id = |instance: &Value| match instance {
        Value::Resource(instance) => instance.text("id").map(str::to_owned),
        _ => None,
    };
    collection.all("contentInstance").filter_map(id).collect()
}

fn stopped() -> Failure {
    Failure::Interrupted("this edge no longer serves the observer".to_owned(), "unanswered")
}

/// Returns the result that makes the node end the subscription.
fn gone(job: &DeliveryJob) -> Delivery {
    Delivery::answered(job.job, http::StatusCode::GONE)
}

fn unanswered(job: &DeliveryJob, why: &str) -> Delivery {
    Delivery::failed(job.job, why.to_owned(), "unanswered")
}
