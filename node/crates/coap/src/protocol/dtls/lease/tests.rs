//! Edges that share one session through the registry's real rules, while changes are lost, delayed and left unconfirmed.

use super::*;
use banyan_model::{Body, RequestId, Scl, Timestamp, apply::Journal, memory::Memory};
use banyan_registry::{apply, dtls};
use proptest::prelude::*;
use prost::Message;
use std::collections::HashSet;

const IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

#[derive(Default)]
struct Cluster {
    memory: Memory,
    journal: Journal,
}

impl Cluster {
    fn apply(&mut self, change: Change) -> Outcome {
        let key = Some(v1::DtlsSessionKey { ip: vec![1; 16].into(), entity: 1, id: 1 });
        let sealed = if change.needs_secrets() { "keys" } else { "" }.into();
        let change = change.message(v1::DtlsSession { key, sealed, ..Default::default() });
        let kind = Some(v1::registry_operation::Kind::Dtls(Box::new(change)));
        let batch = v1::RegistryBatch {
            operations: vec![v1::RegistryOperation { name: String::new(), kind }],
            ..Default::default()
        };
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: Timestamp(1),
        };
        let place = apply::Place { scl: &scl, at: Timestamp(1), owns: &|_| true };
        let outcome =
            apply::apply(&self.memory, place, RequestId::default(), batch, &mut self.journal).unwrap();
        self.memory.write(outcome.changes);
        let Body::Raw { bytes, .. } = outcome.response.body else { panic!("no results") };
        Outcome::of(v1::RegistryResults::decode(bytes).unwrap().results[0].status())
    }

    fn stored(&self) -> Option<v1::DtlsSession> {
        let query = v1::DtlsQuery { ip: vec![1; 16].into(), ..Default::default() };
        dtls::search(&self.memory, &query).unwrap().sessions.pop()
    }
}

struct Edge {
    lease: Lease,
    progress: Progress,
    accepted: HashSet<u64>,
}

impl Edge {
    fn new(lease: Lease, next_received: u64, next_sent: u64) -> Edge {
        let progress = Progress { next_received, next_sent, ip: Some(IP), heard_ms: 0, now_ms: 0 };
        Edge { lease, progress, accepted: HashSet::new() }
    }

    fn take_over(cluster: &mut Cluster, sequence: u64) -> Option<Edge> {
        let stored = cluster.stored().filter(|stored| sequence >= stored.received)?;
        let (lease, next_sent, change) = Lease::take_over(&stored, 0, IP, Some(sequence), 0);
        (cluster.apply(change) == Outcome::Applied).then(|| Edge::new(lease, sequence + 1, next_sent))
    }

    /// Returns the number of changes.
    fn receive(&mut self, cluster: &mut Cluster, now_ms: i64) -> u32 {
        self.progress = Progress {
            next_received: self.progress.next_received + 1,
            heard_ms: now_ms,
            now_ms,
            ..self.progress
        };
        let Some(change) = self.lease.renew(self.progress) else { return 0 };
        assert!(self.lease.complete(change, cluster.apply(change), now_ms));
        1
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The device's next record, or the copy of one that is this much older.
    Receive(u64),
    Send(u64),
    Renew {
        is_delayed: bool,
        is_confirmed: bool,
    },
    Supersede,
    Drain,
    Release,
    Crash,
    ApplyDelayed,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => Just(Step::Receive(0)),
        8 => (1..40_u64).prop_map(Step::Receive),
        2 => (1..SEND_RANGE).prop_map(Step::Send),
        6 => (prop::bool::weighted(0.2), prop::bool::weighted(0.8))
            .prop_map(|(is_delayed, is_confirmed)| Step::Renew { is_delayed, is_confirmed }),
        1 => prop::sample::select(&[Step::Supersede, Step::Drain, Step::Release, Step::Crash, Step::ApplyDelayed]),
    ]
}

proptest! {
    #[test]
    fn no_two_edges_accept_or_send_the_same_sequence_number(steps in prop::collection::vec((0..3_usize, step()), 0..400)) {
        let mut cluster = Cluster::default();
        let mut edges = [Some(Edge::new(Lease::new(0), 1, 1)), None, None];
        let mut newest = 0_u64;
        let mut accepted = HashSet::new();
        let mut sent: Vec<std::ops::Range<u64>> = Vec::new();
        let mut delayed = Vec::new();
        for (index, step) in steps {
            newest += u64::from(matches!(step, Step::Receive(0)));
            if let (Step::Receive(age), None) = (step, &edges[index]) {
                edges[index] = Edge::take_over(&mut cluster, newest.saturating_sub(age));
            }
            let Some(edge) = &mut edges[index] else { continue };
            edge.progress.now_ms += UNSTORED_RETRY_MS;
            let mut is_kept = true;
            match step {
                Step::Receive(age) => {
                    let sequence = newest.saturating_sub(age);
                    edge.progress.next_received = edge.progress.next_received.max(sequence + 1);
                    edge.lease.is_superseded = false;
                    if (edge.lease.floor..edge.lease.receive_limit()).contains(&sequence) && edge.accepted.insert(sequence) {
                        prop_assert!(accepted.insert(sequence), "record {} was accepted twice", sequence);
                    }
                }
                Step::Send(count) => {
                    let range = edge.progress.next_sent..edge.lease.send_limit().min(edge.progress.next_sent + count);
                    let overlaps = |other: &&std::ops::Range<u64>| other.start.max(range.start) < other.end.min(range.end);
                    prop_assert_eq!(sent.iter().find(overlaps), None);
                    edge.progress.next_sent = range.end;
                    sent.push(range);
                }
                Step::Renew { is_delayed, is_confirmed } => {
                    let Some(change) = edge.lease.renew(edge.progress) else { continue };
                    // The cluster's deduplication rejects a delayed change once it has applied a later one of that edge.
                    delayed.retain(|earlier: &Change| is_delayed || earlier.holder != change.holder || !earlier.needs_secrets());
                    delayed.extend(is_delayed.then_some(change));
                    let outcome = (!is_delayed).then(|| cluster.apply(change)).filter(|_| is_confirmed);
                    is_kept = edge.lease.complete(change, outcome.unwrap_or(Outcome::Unknown), edge.progress.now_ms);
                }
                Step::Supersede => edge.lease.is_superseded = true,
                Step::Drain => edge.lease.is_draining = true,
                Step::Release => {
                    edge.lease.release(edge.progress).map(|change| cluster.apply(change));
                    is_kept = false;
                }
                Step::Crash => is_kept = false,
                Step::ApplyDelayed => _ = delayed.pop().map(|change| cluster.apply(change)),
            }
            edges[index].take_if(|_| !is_kept);
        }
    }
}

#[test]
fn after_a_release_no_record_is_skipped_and_after_a_crash_at_most_one_range() {
    for is_released in [true, false] {
        let mut cluster = Cluster::default();
        let mut edge = Edge::new(Lease::new(0), 1, 1);
        edge.receive(&mut cluster, 0);
        if is_released {
            cluster.apply(edge.lease.release(edge.progress).unwrap());
        }
        assert!(Edge::take_over(&mut cluster, 1).is_none(), "the accepted record causes no takeover");
        let floors = [2, 3].map(|sequence| Edge::take_over(&mut cluster, sequence).unwrap().lease.floor);
        let limit = 2 + RECEIVE_RANGE;
        assert_eq!(floors, if is_released { [2, limit + 1] } else { [limit, limit] });
    }
}

#[test]
fn a_release_stores_a_session_whose_removal_is_in_flight() {
    let mut cluster = Cluster::default();
    let mut edge = Edge::new(Lease::new(0), 1, 1);
    edge.receive(&mut cluster, 0);
    edge.lease.is_superseded = true;
    cluster.apply(edge.lease.renew(edge.progress).unwrap());
    assert_eq!(cluster.stored(), None);
    cluster.apply(edge.lease.release(edge.progress).unwrap());
    assert_eq!(Edge::take_over(&mut cluster, 2).unwrap().lease.floor, 2);
}

#[test]
fn no_record_is_skipped_after_one_at_a_draining_edge() {
    let mut cluster = Cluster::default();
    let mut edge = Edge::new(Lease::new(0), 1, 1);
    edge.receive(&mut cluster, 0);
    edge.lease.is_draining = true;
    assert_eq!([0; 2].map(|now_ms| edge.receive(&mut cluster, now_ms)), [1, 1]);
    assert_eq!(Edge::take_over(&mut cluster, 4).unwrap().lease.floor, 4);
}

#[test]
fn a_takeover_repeats_no_nonce_if_the_cluster_has_lost_the_previous_one() {
    let stored = v1::DtlsSession { send_limit: SEND_RANGE, ..Default::default() };
    let (lost, ..) = Lease::take_over(&stored, 0, IP, None, 60_000);
    let (_, next_sent, _) = Lease::take_over(&stored, 0, IP, None, 61_000);
    assert!(next_sent >= lost.send_limit());
}

#[test]
fn a_year_of_reports_costs_less_than_one_change_for_ten_and_never_expires() {
    for interval_ms in [DAY_MS / 24, DAY_MS] {
        let mut cluster = Cluster::default();
        let mut edge = Edge::new(Lease::new(0), 1, 1);
        let reports = 365 * DAY_MS / interval_ms;
        let mut changes = 0;
        for now_ms in (0..reports).map(|report| report * interval_ms) {
            changes += edge.receive(&mut cluster, now_ms);
            assert!(cluster.stored().unwrap().expires_ms >= now_ms + 2 * DAY_MS);
        }
        assert!(i64::from(changes) * 10 < reports, "{changes} changes for {reports} reports");
    }
}

#[test]
fn a_session_that_the_cluster_rejects_continues_without_limits() {
    let mut edge = Edge::new(Lease::new(0), 1, 1);
    let change = edge.lease.renew(edge.progress).unwrap();
    assert_eq!(edge.lease.receive_limit(), 1 + RECEIVE_RANGE);
    assert!(edge.lease.complete(change, Outcome::NotApplied, 0));
    assert_eq!((edge.lease.receive_limit(), edge.lease.send_limit()), (u64::MAX, u64::MAX));
    assert!(edge.lease.release(edge.progress).is_none());
}
