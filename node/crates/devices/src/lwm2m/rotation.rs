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
const DEVICES_MAX: NonZeroUsize = NonZeroUsize::new(20_000).expect("more than 0");

/// The time of the last trigger, by the identity of the new key.
pub(super) struct BootstrapTriggers(Mutex<LruCache<Vec<u8>, Instant>>);

impl BootstrapTriggers {
    pub(super) fn new() -> BootstrapTriggers {
        BootstrapTriggers(Mutex::new(LruCache::sparse(DEVICES_MAX)))
    }

    fn is_due(&self, identity: &[u8]) -> bool {
        self.0.lock().peek(identity).is_none_or(|last| last.elapsed() >= TRIGGER_EVERY)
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
        let instance = self.record.registration.objects.iter().find_map(|path| match path.ids() {
            [SERVER_OBJECT, instance] => Some(*instance),
            _ => None,
        });
        let trigger =
            ResourcePath::of(&[SERVER_OBJECT, instance.unwrap_or_default(), BOOTSTRAP_REQUEST_TRIGGER]);
        self.ensure_awake().await?;
        server.triggers.0.lock().put(identity, Instant::now());
        if let Err(fault) = self.requester.call(Code::POST, &trigger).await? {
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
