//! Reports mId rejections to the key group's audit log.
//!
//! Requests do not wait for the report, because nothing depends on it: the group itself audits key operations. If the
//! queue is full, events are only counted, so a peer that is rejected constantly causes at most one report at a time.

use crate::{cluster::KEYS_TIMEOUT, metrics::Metrics};
use banyan_client::Client;
use banyan_net::Peer;
use banyan_proto::v1::{self, AuditEvent};
use std::sync::Arc;
use tokio::{sync::mpsc, time::Instant};
use tracing::warn;

const WAITING_MAX: usize = 256;
/// Maximum length of peer-supplied text in an event, in bytes.
const DETAIL_MAX: usize = 256;

/// Sends events to the audit log.
#[derive(Clone, Debug)]
pub struct Audit {
    events: mpsc::Sender<AuditEvent>,
    metrics: Arc<Metrics>,
}

impl Audit {
    /// Starts the task that sends the events; it exits when the last `Audit` is dropped.
    pub(crate) fn new(client: Client, metrics: Arc<Metrics>) -> Audit {
        let (events, mut queue) = mpsc::channel(WAITING_MAX);
        tokio::spawn(async move {
            while let Some(event) = queue.recv().await {
                if let Err(failure) = client.audit(event, Instant::now() + KEYS_TIMEOUT).await {
                    warn!(%failure, "failed to record an mId rejection in the audit log");
                }
            }
        });
        Audit { events, metrics }
    }

    pub fn record_refusal(&self, what: &str, peer: &Peer, detail: &str) {
        let session = peer.session.as_deref();
        let mut detail = detail.escape_default().to_string();
        detail.truncate(detail.floor_char_boundary(DETAIL_MAX));
        let event = AuditEvent {
            what: what.to_owned(),
            node: session.map(|session| session.node.0.to_vec().into()).unwrap_or_default(),
            key: session.map(|session| v1::KeyRef::from(&session.key)),
            source: peer.address.to_string(),
            result: "refused".to_owned(),
            detail,
        };
        if self.events.try_send(event).is_err() {
            self.metrics.audit_lost.inc();
        }
    }
}
