//! The state of one observation at the edge that can reach its observer.

use super::contact::Contact;
use crate::protocol::Link;
use banyan_edge_core::guard::CredentialWatch;
use banyan_model::{Entity, Path};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The observer and the name of its subscription. Any subscriber can write any contact, so the name alone is not enough.
pub(super) type ObservationKey = (Entity, String);

pub(super) struct Observation {
    pub(super) contact: Contact,
    /// The path of the subscription, once it is known to exist.
    pub(super) subscription: Mutex<Option<Path>>,
    /// Identifies the observer's requests for the later blocks of a notification. `None` if this edge resumed the
    /// observation, because a contact does not store all options of the request.
    pub(super) transfer_key: Option<u64>,
    pub(super) block_bytes: usize,
    pub(super) token: Bytes,
    pub(super) entity: Entity,
    pub(super) credential: CredentialWatch,
    /// Cancelled when nothing more may be sent: the observation has ended, or has been replaced or evicted.
    pub(super) stop: CancellationToken,
    /// Cancelled once the response to the GET has been sent, which no notification may overtake. `None` if this edge
    /// resumed the observation.
    pub(super) responded: Option<CancellationToken>,
    pub(super) progress: Mutex<Progress>,
}

pub(super) struct Progress {
    pub(super) link: Link,
    /// The hash of the state that the observer received last.
    pub(super) state: Bytes,
    /// The last instance that the observer has acknowledged from a job that the node will retry.
    pub(super) last_instance: Option<String>,
    pub(super) phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Idle,
    /// The notifications of a job are being sent.
    Sending,
    /// The observer acknowledged the notifications after their job had released its slot, so the node will retry that
    /// job.
    AcknowledgedLate,
}

impl Progress {
    pub(super) fn new(link: Link, state: Bytes) -> Mutex<Progress> {
        Mutex::new(Progress { link, state, last_instance: None, phase: Phase::Idle })
    }
}

impl Observation {
    pub(super) fn key(&self) -> ObservationKey {
        (self.entity.clone(), self.contact.name())
    }

    pub(super) fn link(&self) -> Link {
        self.progress.lock().link.clone()
    }
}
