use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use super::*;

const LEADER: u64 = 2;
const THREE: &[u64] = &[1, 2, 3];

/// The append streams of node 2, under CPU contention.
struct Leader {
    contention: CpuContention,
    streams: BTreeMap<u64, SparePace>,
}

impl Leader {
    /// `configs` are the sets of voters. Each follower has responded once, after the given milliseconds.
    fn new(configs: &[&[u64]], round_trips: &[(u64, u64)]) -> Leader {
        let configs: Vec<BTreeSet<NodeId>> =
            configs.iter().map(|voters| voters.iter().copied().map(NodeId).collect()).collect();
        let followers = Arc::new(Followers::default());
        followers.set_members(NodeId(LEADER), &Membership::new_with_defaults(configs, []));
        let contention = CpuContention::default();
        contention.set(true);
        let now = Instant::now();
        let stream = |&(node, millis): &(u64, u64)| {
            let mut pace = SparePace::new(followers.clone(), NodeId(node), contention.clone(), now);
            pace.sent(100, now);
            pace.responded(None, now + Duration::from_millis(millis));
            (node, pace)
        };
        let streams = round_trips.iter().map(stream).collect();
        Leader { contention, streams }
    }

    fn of_three() -> Leader {
        Leader::new(&[THREE], &[(1, 5), (3, 5)])
    }

    fn stream(&mut self, node: u64) -> &mut SparePace {
        self.streams.get_mut(&node).expect("the node is a follower")
    }

    /// Returns the followers whose new entries wait.
    fn delayed(&mut self) -> Vec<u64> {
        let mut cx = Context::from_waker(Waker::noop());
        self.streams.iter_mut().filter_map(|(node, pace)| pace.waits(&mut cx).then_some(*node)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn entries_wait_only_for_followers_that_a_prompt_quorum_does_not_need() {
    let check = |configs: &[&[u64]], round_trips: &[(u64, u64)], delayed: &[u64], why: &str| {
        assert_eq!(Leader::new(configs, round_trips).delayed(), delayed, "{why}");
    };
    check(&[THREE], &[(1, 5), (3, 5)], &[1], "node 3 follows the leader in the order");
    check(&[THREE], &[(1, 5), (3, 11)], &[], "node 3 is much slower");
    check(&[THREE], &[(1, 50), (3, 50)], &[], "a round trip takes longer than the interval");
    check(&[THREE], &[(1, 5)], &[], "node 3 has no stream");
    check(&[THREE], &[(1, 5), (4, 5)], &[], "a learner is not part of a quorum");
    check(&[&[1, 2]], &[(1, 5)], &[], "two voters");
    check(&[&[1, 2, 3, 4]], &[(1, 5), (3, 5), (4, 5)], &[1], "four voters");
    check(&[&[1, 2, 3, 4, 5]], &[(1, 5), (3, 5), (4, 5), (5, 5)], &[1, 5], "five voters");
    check(&[&[1, 2, 3, 4, 5]], &[(1, 5), (4, 5), (5, 5)], &[1], "one of five voters is down");
    check(&[THREE, &[1, 2, 4]], &[(1, 5), (3, 5), (4, 5)], &[], "joint consensus");
    check(&[&[1, 3, 4]], &[(1, 5), (3, 5), (4, 5)], &[], "the leader was removed");
}

#[tokio::test(start_paused = true)]
async fn nothing_waits_on_an_idle_machine_or_while_a_follower_fails_or_catches_up() {
    let mut leader = Leader::of_three();
    leader.contention.set(false);
    assert!(leader.delayed().is_empty(), "idle cores");

    let mut leader = Leader::of_three();
    leader.streams.remove(&3);
    assert!(leader.delayed().is_empty(), "a closed stream");

    for node in [1, 3] {
        let mut leader = Leader::of_three();
        leader.stream(node).sent(LARGE_APPEND_BYTES, Instant::now());
        assert!(leader.delayed().is_empty(), "node {node} catches up");
    }

    let mut leader = Leader::of_three();
    leader.stream(3).sent(100, Instant::now());
    tokio::time::advance(INTERVAL).await;
    assert!(leader.delayed().is_empty(), "a missing response");
    leader.stream(3).responded(None, Instant::now());
    assert_eq!(leader.delayed(), [1], "the follower has recovered");
}

#[tokio::test(start_paused = true)]
async fn waiting_entries_are_due_at_the_next_multiple_of_the_interval() {
    let epoch = Instant::now();
    let mut leader = Leader::of_three();
    for (arrival_ms, intervals) in [(15, 1), (79, 2), (130, 4)] {
        tokio::time::sleep_until(epoch + Duration::from_millis(arrival_ms)).await;
        poll_fn(|cx| if leader.stream(1).waits(cx) { Poll::Pending } else { Poll::Ready(()) }).await;
        assert_eq!(epoch.elapsed(), INTERVAL * intervals);
        leader.stream(1).sent(100, Instant::now());
    }
}
