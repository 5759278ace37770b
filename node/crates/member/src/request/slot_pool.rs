//! A pool of slots for work that waits for a server of a client's choice (docs/decisions/0117).
//!
//! Each slot is charged to several [`Owner`]s. An owner gets a further slot only if enough slots stay free, in proportion to
//! those that it holds. A server that hangs therefore leaves slots to the others. An owner whose last job has succeeded
//! may use nearly all slots, so a single customer keeps the throughput of the pool.
//!
//! Equal claims wait in one lane, and a lane waits at the owner that needs the most free slots. Owners are ordered by that
//! need, so the cost of a release does not depend on how much work is waiting for other owners.
//!
//! Invariants: every lane is at exactly one owner; an owner has an account only while it holds a slot or has a lane.

use banyan_model::{Entity, Scl, StatusCode, Uri};
use banyan_net::{TenantId, tenant};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};
use tokio::sync::oneshot;

/// Number of slots that an owner whose last job has succeeded may hold for each slot that it leaves free.
const HEALTHY_RATIO: usize = 63;

/// The tenant that causes a job, and the host that the job waits for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct SlotClaim {
    tenant: Arc<str>,
    host: Arc<str>,
    is_retry: bool,
}

/// The pool; cheap to clone. The default pool is unlimited.
#[derive(Clone)]
pub(crate) struct SlotPool(Arc<Mutex<State>>);

/// A slot, which is returned when the permit is dropped.
pub(crate) struct SlotPermit {
    pool: SlotPool,
    claim: SlotClaim,
    has_succeeded: Option<bool>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Owner {
    /// Has a smaller share than its tenant and its host, so that it blocks neither.
    TenantAtHost(Arc<str>, Arc<str>),
    Tenant(Arc<str>),
    Host(Arc<str>),
    /// All retries together, which leave slots to first attempts however many servers hang.
    Retries,
}

#[derive(Default)]
struct Account {
    held: usize,
    is_healthy: bool,
    /// The lanes that wait for this owner, in the order of their turns.
    lanes: VecDeque<SlotClaim>,
    /// The key in `State::turns`, while there are lanes.
    turn: Option<(Rank, u64)>,
}

/// The lowest rank gets the next slot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    free_min: usize,
    held: usize,
}

type Waiter = oneshot::Sender<SlotPermit>;

#[derive(Default)]
struct State {
    capacity: usize,
    held: usize,
    accounts: HashMap<Owner, Account>,
    lanes: HashMap<SlotClaim, VecDeque<Waiter>>,
    turns: BTreeMap<(Rank, u64), Owner>,
    tickets: u64,
}

impl SlotClaim {
    /// Creates the claim of an entity's first attempt to reach an address.
    pub(crate) fn new(scl: &Scl, entity: &str, address: &str) -> SlotClaim {
        SlotClaim::of_tenant(tenant(scl, &Entity(entity.to_owned())), address)
    }

    /// Like [`SlotClaim::new`], for the name of a tenant.
    pub(crate) fn of_tenant(tenant: &str, address: &str) -> SlotClaim {
        let host = Uri::parse(address).map_or(address, |uri| uri.authority);
        SlotClaim { tenant: tenant.into(), host: host.into(), is_retry: false }
    }

    /// Returns the claim of the attempt that follows this many failures.
    pub(crate) fn after_failures(self, failures: u32) -> SlotClaim {
        SlotClaim { is_retry: failures > 0, ..self }
    }

    pub(crate) fn tenant(&self) -> TenantId {
        TenantId::named(&self.tenant)
    }

    fn owners(&self) -> impl Iterator<Item = Owner> + use<> {
        let SlotClaim { tenant, host, is_retry } = self.clone();
        [Owner::TenantAtHost(tenant.clone(), host.clone()), Owner::Host(host), Owner::Tenant(tenant)]
            .into_iter()
            .chain(is_retry.then_some(Owner::Retries))
    }
}

impl Default for SlotPool {
    fn default() -> SlotPool {
        SlotPool::new(usize::MAX)
    }
}

impl SlotPool {
    pub(crate) fn new(capacity: usize) -> SlotPool {
        SlotPool(Arc::new(Mutex::new(State { capacity: capacity.max(1), ..State::default() })))
    }

    /// Changes the capacity. Permits beyond it stay valid.
    pub(crate) fn resize(&self, capacity: usize) {
        self.change(|state| state.capacity = capacity);
    }

    /// Waits for a slot. Equal claims are served in order.
    pub(crate) async fn acquire(&self, claim: SlotClaim) -> SlotPermit {
        let permit = {
            let mut state = self.0.lock();
            // No waiter is overtaken, because each of them needs more free slots than there are.
            if state.limiting_owner(&claim).0.free_min <= state.free() {
                state.charge(&claim);
                return self.permit(claim);
            }
            let (waiter, permit) = oneshot::channel();
            if !state.lanes.contains_key(&claim) {
                state.enqueue(claim.clone());
            }
            state.lanes.entry(claim).or_default().push_back(waiter);
            permit
        };
        permit.await.expect("the pool drops only waiters that have gone")
    }

    fn permit(&self, claim: SlotClaim) -> SlotPermit {
        SlotPermit { pool: self.clone(), claim, has_succeeded: None }
    }

    /// Changes the state, and serves the waiters that can have a slot afterward.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let served: Vec<_> = {
            let mut state = self.0.lock();
            change(&mut state);
            std::iter::from_fn(|| state.serve_next()).collect()
        };
        for (claim, waiter) in served {
            // If the waiter has just gone, dropping the permit returns the slot.
            drop(waiter.send(self.permit(claim)));
        }
    }
}

impl SlotPermit {
    pub(crate) fn claim(&self) -> &SlotClaim {
        &self.claim
    }

    /// Returns the slot, with the outcome of its job.
    pub(crate) fn release(mut self, has_succeeded: bool) {
        self.has_succeeded = Some(has_succeeded);
    }

    /// Returns the slot of a request, which has succeeded if its server has responded.
    pub(crate) fn release_after(self, status: StatusCode) {
        self.release(!matches!(status, StatusCode::GatewayTimeout | StatusCode::BadGateway));
    }
}

impl Drop for SlotPermit {
    fn drop(&mut self) {
        self.pool.change(|state| {
            state.held -= 1;
            for owner in self.claim.owners() {
                state.update(owner, |account| {
                    account.held -= 1;
                    account.is_healthy = self.has_succeeded.unwrap_or(account.is_healthy);
                });
            }
        });
    }
}

impl Account {
    fn rank(&self, owner: &Owner) -> Rank {
        let reserve = match owner {
            _ if self.held == 0 => 0,
            Owner::Retries => (self.held + 1).div_ceil(7),
            _ if self.is_healthy => (self.held + 1) / HEALTHY_RATIO,
            Owner::Tenant(_) | Owner::Host(_) => (self.held + 1).div_ceil(3),
            Owner::TenantAtHost(..) => self.held + 1,
        };
        Rank { free_min: reserve + 1, held: self.held }
    }
}

impl State {
    fn free(&self) -> usize {
        self.capacity.saturating_sub(self.held)
    }

    fn limiting_owner(&self, claim: &SlotClaim) -> (Rank, Owner) {
        let unused = Account::default();
        let ranks =
            claim.owners().map(|owner| (self.accounts.get(&owner).unwrap_or(&unused).rank(&owner), owner));
        ranks.max_by_key(|(rank, _)| *rank).expect("every claim has owners")
    }

    fn charge(&mut self, claim: &SlotClaim) {
        self.held += 1;
        claim.owners().for_each(|owner| self.update(owner, |account| account.held += 1));
    }

    fn enqueue(&mut self, lane: SlotClaim) {
        let (_, owner) = self.limiting_owner(&lane);
        self.update(owner, |account| account.lanes.push_back(lane));
    }

    /// Charges a slot to the next waiter that may have one.
    fn serve_next(&mut self) -> Option<(SlotClaim, Waiter)> {
        loop {
            let free = self.free();
            let (_, owner) = self.turns.first_key_value().filter(|((rank, _), _)| rank.free_min <= free)?;
            let owner = owner.clone();
            let lane = self.accounts[&owner].lanes[0].clone();
            let mut waiters = self.lanes.remove(&lane).expect("a lane with a turn has waiters");
            let mut served = None;
            if self.limiting_owner(&lane).0.free_min <= free {
                served = std::iter::from_fn(|| waiters.pop_front()).find(|waiter| !waiter.is_closed());
            }
            if served.is_some() {
                self.charge(&lane);
            }
            self.update(owner, |account| drop(account.lanes.pop_front()));
            if !waiters.is_empty() {
                self.lanes.insert(lane.clone(), waiters);
                self.enqueue(lane.clone());
            }
            if let Some(waiter) = served {
                return Some((lane, waiter));
            }
        }
    }

    /// Changes an account, and with it the turn of its owner.
    fn update(&mut self, owner: Owner, change: impl FnOnce(&mut Account)) {
        let account = self.accounts.entry(owner.clone()).or_default();
        change(account);
        let before = account.turn.take();
        if let Some(turn) = &before {
            self.turns.remove(turn);
        }
        if !account.lanes.is_empty() {
            self.tickets += 1;
            let rank = account.rank(&owner);
            let turn = before.filter(|(old, _)| *old == rank).unwrap_or((rank, self.tickets));
            account.turn = Some(turn);
            self.turns.insert(turn, owner);
        } else if account.held == 0 {
            self.accounts.remove(&owner);
        }
    }
}

#[cfg(test)]
mod tests;
