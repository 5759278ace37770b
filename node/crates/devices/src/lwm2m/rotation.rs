//! Asks a device to bootstrap, so that it fetches its new key (LwM2M 1.2 Core 6.1.3.4).

use super::{requester::SessionError, session::Lwm2mSession};
use banyan_coap::protocol::Code;
use banyan_edge_core::presence::Cause;
use banyan_management::lwm2m::ResourcePath;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;
use tracing::warn;

const SERVER_OBJECT: u16 = 1;
const BOOTSTRAP_REQUEST_TRIGGER: u16 = 9;
/// Minimum interval between the triggers for one key. After a failed bootstrap, it registers again immediately.
const TRIGGER_EVERY: Duration = Duration::from_secs(3_600);
/// The interval after a trigger that got no response.
const RETRY_AFTER: Duration = Duration::from_secs(300);
const DEVICES_MAX: NonZeroUsize = NonZeroUsize::new(20_000).expect("more than 0");

/// The earliest time of the next trigger, by the identity of the new key.
pub(super) struct BootstrapTriggers(Mutex<LruCache<Vec<u8>, Instant>>);

impl BootstrapTriggers {
    pub(super) fn new() -> BootstrapTriggers {
        BootstrapTriggers(Mutex::new(LruCache::sparse(DEVICES_MAX)))
    }

    fn is_due(&self, identity: &[u8]) -> bool {
        self.0.lock().peek(identity).is_none_or(|next| *next <= Instant::now())
    }

    fn delay(&self, identity: &[u8], by: Duration) {
        self.0.lock().put(identity.to_vec(), Instant::now() + by);
    }
}

impl Lwm2mSession<'_> {
    pub(super) async fn trigger_bootstrap(&mut self) -> Result<(), SessionError> {
        let server = self.server;
        let device = &self.device.path;
        let account = server
            .guard
            .accounts()
            .at(device)
            .await
            .map_err(|error| SessionError::Tree(error.to_string()))?;
        let Some((identity, key)) = account.and_then(|account| account.key_to_bootstrap()) else {
            return Ok(());
        };
        // The registry learns a moment after the handshake that the device has its new key.
        let has_other_key = self.requester.link.owner().is_some_and(|owner| *owner.key != key);
        if !has_other_key || self.requester.link.has_certificate() || !server.triggers.is_due(&identity) {
            return Ok(());
        }
        let objects = self.record.registration.objects.iter();
        let mut instances: Vec<_> =
            objects.filter(|path| matches!(path.ids(), [SERVER_OBJECT, _])).cloned().collect();
        if instances.is_empty() {
            instances.push(ResourcePath::of(&[SERVER_OBJECT, 0]));
        }
        self.ensure_awake().await?;
        // A device may start its bootstrap without a response.
        server.triggers.delay(&identity, RETRY_AFTER);
        let mut result = Ok(());
        // The instances of other servers deny access.
        for instance in instances {
            let trigger = instance.child(BOOTSTRAP_REQUEST_TRIGGER);
            result = self.requester.call(Code::POST, &trigger).await?.map(drop);
            if result.is_ok() {
                break;
            }
        }
        server.triggers.delay(&identity, TRIGGER_EVERY);
        if let Err(fault) = result {
            let detail = format!(
                "key rotation: {} {}; make the device bootstrap by other means",
                fault.code, fault.text
            );
            warn!(%device, detail, "failed to trigger the bootstrap of an LwM2M device");
            server.guard.presence().record(device, Cause::CommandFailed, &detail, None);
        }
        Ok(())
    }
}
