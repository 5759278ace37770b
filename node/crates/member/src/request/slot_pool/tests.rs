use super::{SlotClaim, SlotPermit, SlotPool};
use futures_util::{FutureExt, future::BoxFuture};

const SLOTS: usize = 256;

/// Jobs that finish only when the test says so.
struct Jobs<'a> {
    waiting: Vec<BoxFuture<'a, SlotPermit>>,
    running: Vec<SlotPermit>,
}

impl<'a> Jobs<'a> {
    /// Starts 1,000 jobs. A `*` in a name stands for the number of the job.
    fn start(pool: &'a SlotPool, tenant: &str, host: &str, failures: u32) -> Jobs<'a> {
        let job = |number: usize| {
            let [tenant, host] = [tenant, host].map(|name| name.replace('*', &number.to_string()));
            let claim = SlotClaim::of_tenant(&tenant, &format!("http://{host}/{number}"));
            pool.acquire(claim.after_failures(failures)).boxed()
        };
        let mut jobs = Jobs { waiting: (0..1_000).map(job).collect(), running: Vec::new() };
        jobs.count();
        jobs
    }

    /// Returns the number of jobs that have a slot.
    fn count(&mut self) -> usize {
        self.waiting.retain_mut(|job| job.now_or_never().map(|permit| self.running.push(permit)).is_none());
        self.running.len()
    }

    fn finish(&mut self, count: usize, has_succeeded: bool) {
        for _ in 0..count {
            self.count();
            self.running.remove(0).release(has_succeeded);
        }
    }
}

#[test]
fn jobs_that_hang_leave_slots_to_the_others() {
    for ((tenant, host, failures), (other_tenant, other_host, other_failures), expected) in [
        (("bob", "b", 0), ("alice", "a", 0), [128, 64]),
        (("bob", "b", 0), ("alice", "b", 0), [128, 64]),
        (("bob", "b", 0), ("bob", "a", 0), [128, 64]),
        (("bob", "b*", 0), ("alice", "a", 0), [192, 32]),
        (("bob", "b*", 1), ("alice", "a", 1), [192, 32]),
        (("device*", "b", 0), ("alice", "a", 0), [192, 32]),
        (("device*", "b*", 1), ("alice", "a", 0), [224, 16]),
    ] {
        let pool = SlotPool::new(SLOTS);
        let mut hanging = Jobs::start(&pool, tenant, host, failures);
        hanging.finish(10, false);
        let mut others = Jobs::start(&pool, other_tenant, other_host, other_failures);
        assert_eq!(
            [hanging.count(), others.count()],
            expected,
            "{tenant} {host}, {other_tenant} {other_host}"
        );
        drop((hanging, others));
        let state = pool.0.lock();
        assert_eq!([state.held, state.accounts.len(), state.lanes.len(), state.turns.len()], [0; 4]);
    }
}

#[test]
fn a_healthy_server_gets_nearly_all_slots_until_it_fails() {
    for (tenant, host, share) in [("bob", "b", 128), ("bob", "b*", 192), ("device*", "b", 192)] {
        let pool = SlotPool::new(SLOTS);
        let mut jobs = Jobs::start(&pool, tenant, host, 0);
        jobs.finish(1, true);
        assert_eq!(jobs.count(), 252);
        assert_eq!(Jobs::start(&pool, "alice", "a", 0).count(), 2);
        jobs.finish(200, false);
        assert_eq!(jobs.count(), share);
    }
}

#[test]
fn busy_tenants_converge_on_equal_shares() {
    let pool = SlotPool::new(SLOTS);
    let mut bob = Jobs::start(&pool, "bob", "b*", 0);
    bob.finish(1, true);
    let mut alice = Jobs::start(&pool, "alice", "a", 0);
    alice.finish(1, true);
    bob.finish(200, true);
    assert_eq!([bob.count(), alice.count()], [127, 127]);
}

#[test]
fn a_resized_pool_serves_its_waiters_with_the_new_capacity() {
    let pool = SlotPool::new(1);
    let mut jobs = Jobs::start(&pool, "device*", "host*", 0);
    pool.resize(8);
    assert_eq!(jobs.count(), 8);
    pool.resize(2);
    jobs.finish(10, true);
    assert_eq!(jobs.count(), 2);
}
