//! Requests per second for each source, identity and tenant, counted across all listeners.
//!
//! A listener counts the source before it checks a credential, so that failed logins count too. It rejects a request if its
//! protocol can ask the client to retry, and waits otherwise. Deliveries to subscribers are never counted.

use super::Guard;
use banyan_model::{Entity, ResponsePrimitive, Scl};
use banyan_net::{ConnectionSlot, RequestRates, TenantId};
use std::{net::SocketAddr, time::Duration};
use tokio::time::sleep;

/// Maximum backoff when several clients wait for one bucket.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The result of counting a request. The error specifies how long the client has to wait.
type Admission = Result<(), Box<ResponsePrimitive>>;

impl Guard {
    /// Returns the buckets, for a binding that counts its own requests.
    pub(crate) fn rates(&self) -> RequestRates {
        self.rates.clone()
    }

    /// Counts a request against the limit of its source.
    pub fn count_source(&self, address: SocketAddr) -> Admission {
        self.rates.by_address(address, &self.metrics.refused)
    }

    /// Counts a request against the limits of its identity and tenant, and the current connection toward the tenant's share.
    pub fn count_entity(&self, scl: &Scl, entity: &Entity) -> Admission {
        ConnectionSlot::current().claim(|| TenantId::of(scl, entity));
        self.rates.by_entity(scl, || entity.clone(), &self.metrics.refused)
    }

    /// Waits until the source may make a request, and counts it.
    pub async fn wait_source(&self, address: SocketAddr) {
        wait(|| self.count_source(address)).await;
    }

    /// Waits until the identity and its tenant may make a request, and counts it.
    pub async fn wait_entity(&self, scl: &Scl, entity: &Entity) {
        wait(|| self.count_entity(scl, entity)).await;
    }
}

/// Retries until a request is admitted. Without the backoff, every waiting client would wake up for each new token.
async fn wait(count: impl Fn() -> Admission) {
    let mut backoff = Duration::ZERO;
    while let Err(rejection) = count() {
        // `retry_after_ms` is rounded down.
        let delay = Duration::from_millis(u64::from(rejection.retry_after_ms.unwrap_or_default()) + 1);
        sleep(delay + backoff.mul_f64(rand::random())).await;
        backoff = (2 * backoff + delay).min(BACKOFF_MAX);
    }
}
