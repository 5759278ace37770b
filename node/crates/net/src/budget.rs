//! The memory budget that the clients of all protocols share (docs/decisions/0118).
//!
//! A tenant's *allowance* is three quarters of what the other tenants leave free. Requests may use all of it, output that
//! waits for a slow client three quarters, and queues that can be read again from the nodes half. Full queues therefore
//! never block the output that drains them, and output never blocks the acknowledgements that release it.

use crate::TenantId;
use banyan_model::{Refusal, StatusCode};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

const KIB: usize = 1024;

/// Memory budget for the requests of clients, and for the responses and messages that wait for them.
#[derive(Clone, Debug)]
pub struct Budget(TenantMemory);

/// The part of a [`Budget`] that one tenant may use.
#[derive(Clone, Debug)]
pub struct TenantMemory {
    ledger: Arc<Mutex<Ledger>>,
    tenant: TenantId,
}

/// Memory that is reserved until the share is dropped.
#[derive(Debug, Default)]
pub struct Share(Option<(TenantMemory, Usage)>);

#[derive(Debug)]
struct Ledger {
    capacity: usize,
    /// A tenant may use this many bytes whenever they are free, so that the largest request fits into a small budget.
    allowance_min: usize,
    total: Usage,
    /// Only tenants that hold a share have an entry.
    tenants: BTreeMap<TenantId, Usage>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    bytes: usize,
    /// The part of `bytes` that is output.
    output: usize,
}

impl Budget {
    /// Creates a budget of `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Budget {
        fair_budget(bytes_max, bytes_max)
    }

    /// Grows a share to `length` bytes.
    ///
    /// # Errors
    /// `ServiceUnavailable` if the budget is exhausted.
    pub fn grow(&self, share: &mut Share, length: usize) -> Result<(), Refusal> {
        self.0.grow(share, length)
    }
}

/// Creates a budget that a single tenant cannot use up, unless it has room for only one request of `request_bytes_max`.
pub fn fair_budget(bytes_max: usize, request_bytes_max: usize) -> Budget {
    let ledger = Ledger {
        capacity: bytes_max,
        allowance_min: request_bytes_max.saturating_add(KIB),
        total: Usage::default(),
        tenants: BTreeMap::new(),
    };
    Budget(TenantMemory { ledger: Arc::new(Mutex::new(ledger)), tenant: TenantId::ANONYMOUS })
}

/// Changes the capacity of a budget. Shares beyond it stay valid.
pub fn resize_budget(budget: &Budget, bytes_max: usize) {
    budget.0.ledger.lock().capacity = bytes_max;
}

/// Returns the bytes of output that all tenants have charged to a budget.
pub fn budget_output(budget: &Budget) -> usize {
    budget.0.ledger.lock().total.output
}

impl TenantMemory {
    /// Size up to which a buffer need not be charged, because it counts as a part of its connection.
    pub const UNCHARGED_BYTES_MAX: usize = 16 * KIB;
    /// The reason that a client gets if its request is rejected for lack of memory.
    pub const EXHAUSTED: &str = "this client's share of the edge's memory is used up (limits.bodies_bytes_max); retry later, or with less data";

    /// Returns a tenant's part of a budget.
    pub fn new(budget: &Budget, tenant: TenantId) -> TenantMemory {
        TenantMemory { ledger: Arc::clone(&budget.0.ledger), tenant }
    }

    /// Returns the tenant.
    pub fn tenant(&self) -> TenantId {
        self.tenant
    }

    /// Grows the share of a request to `length` bytes. A share stays with the tenant that has reserved it first.
    ///
    /// # Errors
    /// `ServiceUnavailable` if the tenant's allowance is exhausted.
    pub fn grow(&self, share: &mut Share, length: usize) -> Result<(), Refusal> {
        let (owner, reserved) = share.0.get_or_insert_with(|| (self.clone(), Usage::default()));
        let more = length.div_ceil(KIB).saturating_mul(KIB).saturating_sub(reserved.bytes);
        let fits = |ledger: &Ledger, own: Usage| own.bytes.saturating_add(more) <= ledger.allowance(own);
        if more > 0 && !owner.add_if(Usage { bytes: more, output: 0 }, fits) {
            return Err(Refusal::new(StatusCode::ServiceUnavailable, TenantMemory::EXHAUSTED));
        }
        reserved.bytes += more;
        Ok(())
    }

    /// Reserves memory for queued data that the edge could also fetch again later.
    pub fn reserve_queued(&self, bytes: usize) -> Option<Share> {
        self.reserve_if(Usage { bytes, output: 0 }, |ledger, own| {
            own.bytes + bytes <= ledger.allowance(own) / 2
                && ledger.total.bytes + bytes <= ledger.capacity / 4 * 3
        })
    }

    /// Reserves memory for output that can wait or be rejected.
    pub fn reserve_output(&self, bytes: usize) -> Option<Share> {
        self.reserve_if(Usage { bytes, output: bytes }, |ledger, own| ledger.fits_output(own, bytes))
    }

    /// Reserves memory for data that will become output, within the limits of output. The share does not count as output,
    /// because its stream would then wait for itself. It is at most a quarter of the budget, so that any size can fit.
    pub fn reserve_incoming(&self, bytes: usize) -> Option<Share> {
        let bytes = bytes.min(self.ledger.lock().capacity / 4);
        self.reserve_if(Usage { bytes, output: 0 }, |ledger, own| {
            own.bytes + bytes <= ledger.allowance(own) / 4 * 3
                && ledger.total.bytes + bytes <= ledger.capacity / 8 * 7
        })
    }

    /// Returns true if [`TenantMemory::reserve_output`] would succeed.
    pub fn fits_output(&self, bytes: usize) -> bool {
        let ledger = self.ledger.lock();
        ledger.fits_output(ledger.usage(self.tenant), bytes)
    }

    /// Charges output that must be sent, even if that overdraws the allowance.
    pub fn charge_output(&self, bytes: usize) -> Share {
        self.reserve_if(Usage { bytes, output: bytes }, |_, _| true).unwrap_or_default()
    }

    /// Charges a buffer like [`TenantMemory::charge_output`], until its last clone or slice is dropped.
    pub fn charged(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ChargedBytes { _share: self.charge_output(bytes.len()), bytes })
    }

    fn reserve_if(&self, usage: Usage, fits: impl FnOnce(&Ledger, Usage) -> bool) -> Option<Share> {
        self.add_if(usage, fits).then(|| Share(Some((self.clone(), usage))))
    }

    fn add_if(&self, more: Usage, fits: impl FnOnce(&Ledger, Usage) -> bool) -> bool {
        let mut ledger = self.ledger.lock();
        let own = ledger.usage(self.tenant);
        let fits = fits(&ledger, own);
        if fits {
            ledger
                .set(self.tenant, Usage { bytes: own.bytes + more.bytes, output: own.output + more.output });
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let Some((owner, reserved)) = &self.0 else { return };
        let mut ledger = owner.ledger.lock();
        let own = ledger.usage(owner.tenant);
        ledger.set(
            owner.tenant,
            Usage { bytes: own.bytes - reserved.bytes, output: own.output - reserved.output },
        );
    }
}

impl Ledger {
    fn usage(&self, tenant: TenantId) -> Usage {
        self.tenants.get(&tenant).copied().unwrap_or_default()
    }

    fn set(&mut self, tenant: TenantId, new: Usage) {
        let old =
            if new.bytes == 0 { self.tenants.remove(&tenant) } else { self.tenants.insert(tenant, new) };
        let old = old.unwrap_or_default();
        self.total.bytes = self.total.bytes - self.counted(old) + self.counted(new);
        self.total.output = self.total.output - old.output + new.output;
    }

    /// Returns the bytes of a tenant that reduce the allowance of the others. An overdraft stops only its own tenant.
    fn counted(&self, own: Usage) -> usize {
        own.bytes.min(self.part_of(self.capacity))
    }

    fn allowance(&self, own: Usage) -> usize {
        self.part_of(self.capacity.saturating_sub(self.total.bytes - self.counted(own)))
    }

    fn part_of(&self, free: usize) -> usize {
        (free / 4 * 3).max(free.min(self.allowance_min))
    }

    /// The last eighth of the budget is kept for requests. Output that exceeds a limit by itself fits once no other output
    /// counts toward that limit, because it could otherwise never be sent.
    fn fits_output(&self, own: Usage, bytes: usize) -> bool {
        let fits_edge = self.total.output == 0 || self.total.bytes + bytes <= self.capacity / 8 * 7;
        fits_edge && (own.output == 0 || own.bytes + bytes <= self.allowance(own) / 4 * 3)
    }
}

struct ChargedBytes {
    bytes: Bytes,
    _share: Share,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::from_fn;

    fn tenants(kib: usize) -> [TenantMemory; 2] {
        let budget = fair_budget(kib * KIB, 3 * KIB);
        ["alice", "bob"].map(|name| TenantMemory::new(&budget, TenantId::named(name)))
    }

    fn fill(memory: &TenantMemory) -> Vec<Share> {
        let request = || {
            let mut share = Share::default();
            memory.grow(&mut share, KIB).ok().map(|()| share)
        };
        from_fn(request).collect()
    }

    #[test]
    fn a_tenant_leaves_a_quarter_to_the_others_and_dropped_shares_leave_nothing() {
        let [alice, bob] = tenants(64);
        assert_eq!([fill(&bob), fill(&alice)].each_ref().map(Vec::len), [48, 12]);
        let ledger = bob.ledger.lock();
        assert_eq!((ledger.total.bytes, ledger.tenants.len()), (0, 0));
    }

    #[test]
    fn queues_leave_room_for_output_and_output_for_requests() {
        let [_, bob] = tenants(64);
        let queued: Vec<_> = from_fn(|| bob.reserve_queued(KIB)).collect();
        let output: Vec<_> = from_fn(|| bob.reserve_output(KIB)).collect();
        assert_eq!([queued.len(), output.len(), fill(&bob).len()], [24, 12, 12]);
    }

    #[test]
    fn incoming_data_of_any_size_fits_and_blocks_neither_its_output_nor_requests() {
        let [_, bob] = tenants(64);
        let incoming: Vec<_> = from_fn(|| bob.reserve_incoming(100 * KIB)).collect();
        let requests = fill(&bob);
        assert_eq!((incoming.len(), requests.len(), bob.fits_output(0)), (2, 16, true));
    }

    #[test]
    fn an_overdraft_stops_only_its_tenant_until_the_last_slice_is_dropped() {
        let [alice, bob] = tenants(64);
        let slice = bob.charged(vec![0; 100 * KIB].into()).slice(..1);
        assert_eq!((fill(&bob).len(), bob.fits_output(0)), (0, false));
        assert!(alice.fits_output(KIB));
        assert_eq!(fill(&alice).len(), 12);
        drop(slice);
        assert_eq!(fill(&bob).len(), 48);
    }

    #[test]
    fn a_small_budget_admits_the_largest_request_and_one_output_of_any_size() {
        let [alice, bob] = tenants(4);
        assert_eq!(fill(&bob).len(), 4);
        let outputs = [bob.reserve_output(9 * KIB), alice.reserve_output(9 * KIB)];
        assert_eq!(outputs.each_ref().map(Option::is_some), [true, false]);
    }
}
