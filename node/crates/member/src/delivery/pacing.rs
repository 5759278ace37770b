//! Limits the rate at which a tenant's notifications start (docs/decisions/0126).

use super::attempt::QueueAction;
use crate::{
    pacer::{Pacer, cost_of_bytes},
    request::SlotClaim,
};
use banyan_net::{TenantId, TenantMemory};
use std::time::Duration;

/// The intervals between a tenant's attempts for a host that may hang. Each attempt then needs a new connection.
const SMALL_INTERVAL: Duration = Duration::from_millis(4);
const LARGE_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which the end of an attempt suspends the slow start.
const EXEMPTION: Duration = Duration::from_secs(2);

/// The pacers of a node's deliveries.
#[derive(Default)]
pub(super) struct DeliveryPacing {
    small: Pacer<SlotClaim>,
    large: Pacer<SlotClaim>,
    bandwidth: Pacer<TenantId>,
}

impl DeliveryPacing {
    /// Waits until an attempt may read its queue.
    pub(super) async fn slow_start(&self, claim: &SlotClaim, is_large: bool) {
        if is_large {
            self.large.start(claim, LARGE_INTERVAL).await;
        } else {
            self.small.start(claim, SMALL_INTERVAL).await;
        }
    }

    /// Records the outcome of an attempt. A failure also releases the small notifications, because any number of them may
    /// wait, and their host may accept some.
    pub(super) fn record(&self, claim: &SlotClaim, is_large: bool, outcome: &QueueAction) {
        if !matches!(outcome, QueueAction::Large | QueueAction::Lost) {
            self.small.exempt(claim, EXEMPTION);
        }
        if is_large && matches!(outcome, QueueAction::Again(_) | QueueAction::Held(_) | QueueAction::Rest) {
            self.large.exempt(claim, EXEMPTION);
        }
    }

    /// Waits until a job of this size may be sent to an edge.
    pub(super) async fn wait_for_bandwidth(&self, claim: &SlotClaim, bytes: usize) {
        if bytes > TenantMemory::UNCHARGED_BYTES_MAX {
            self.bandwidth.start(&claim.tenant(), cost_of_bytes(bytes)).await;
        }
    }
}
