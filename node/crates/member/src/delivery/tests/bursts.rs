//! Tests of the slots for large deliveries, and of the pacing of deliveries.

use super::*;
use crate::delivery::{Jobs, Results};

/// An edge whose node has a notification for each of 100 subscribers, and then a small one for `http://z/1`.
struct Burst {
    state: Arc<Mutex<State>>,
    jobs: Jobs,
    results: Results,
    _stop: watch::Sender<bool>,
}

impl Burst {
    /// Without `common_contact`, each of the subscribers has a host of its own.
    fn start(content: &Notification, common_contact: Option<&str>, deliveries_max: usize) -> Burst {
        let names: String =
            (0..100).map(|number| format!("s{number} 1\n")).chain(["z 1".to_owned()]).collect();
        let mut queues = outbox(&names, Some("/m2m/applications/na"));
        for entry in queues.values_mut().flatten().take(100) {
            let Message::Notify { notification, contact, .. } = &mut entry.message else {
                panic!("{entry:?}")
            };
            *notification = content.clone();
            if let Some(common) = common_contact {
                common.clone_into(contact);
            }
        }
        let told = queues.keys().map(|queue| (queue.clone(), SOON)).collect();
        let state = Arc::new(Mutex::new(State { queues, told, ..State::default() }));
        let list = List::new(state.clone());
        let deliveries = list.ring.subscribe();
        let config = Config { deliveries_max, aggregation_window: Duration::ZERO, ..Config::default() };
        let context = Arc::new(DispatcherContext::new(config));
        let (jobs, results) = context.edges.attach("edge", 256);
        let (stop, stopping) = watch::channel(false);
        tokio::spawn(Dispatcher::new(Arc::new(list), context).run(deliveries, stopping));
        Burst { state, jobs, results, _stop: stop }
    }

    async fn jobs_within_ms(&mut self, ms: u64) -> Vec<DeliveryJob> {
        self.jobs.by_ref().take_until(tokio::time::sleep(Duration::from_millis(ms))).collect().await
    }

    fn respond(&self, job: &DeliveryJob, http_status: u32) {
        self.results.received(DeliveryResult { job: job.job, http_status, ..DeliveryResult::default() });
    }
}

fn attribute(bytes: usize) -> Notification {
    Notification::Attribute { name: "content".to_owned(), value: Value::Text("a".repeat(bytes)) }
}

fn has_small(jobs: &[DeliveryJob]) -> bool {
    jobs.iter().any(|job| job.contact == "http://z/1")
}

#[tokio::test(start_paused = true)]
async fn few_large_deliveries_are_in_flight_and_small_ones_pass_them() {
    let notify = Struct { name: "Notify", fields: vec![("contact", Value::Text("a".repeat(200_000)))] };
    for content in [attribute(200_000), Notification::Member { notify, octets_before: 0 }] {
        let mut burst = Burst::start(&content, None, 64);
        let mut round = burst.jobs_within_ms(1_000).await;
        // One tenant gets three quarters of the 32 slots.
        assert_eq!(round.len(), 24 + 1);
        assert!(has_small(&round));
        while !round.is_empty() {
            assert!(round.len() <= 24 + 1, "{} deliveries", round.len());
            for job in &round {
                burst.respond(job, 200);
            }
            round = burst.jobs_within_ms(1_000).await;
        }
        assert!(burst.state.lock().queues.values().all(Vec::is_empty));
    }
}

#[tokio::test(start_paused = true)]
async fn deliveries_to_a_host_start_slowly_until_it_responds() {
    let mut burst = Burst::start(&Notification::Bare, Some("http://common/"), 1_024);
    let first = burst.jobs_within_ms(2).await;
    assert_eq!(first.len(), 5 + 1);
    assert!(has_small(&first));
    let second = burst.jobs_within_ms(40).await;
    assert_eq!(second.len(), 10);
    burst.respond(&second[0], 404);
    assert_eq!(burst.jobs_within_ms(4).await.len(), 85);
}

#[tokio::test(start_paused = true)]
async fn large_deliveries_to_a_host_start_slowly_until_one_succeeds() {
    let mut burst = Burst::start(&attribute(200_000), Some("http://common/"), 1_024);
    assert_eq!(burst.jobs_within_ms(50).await.len(), 1 + 1);
    for status in [503, 200] {
        let jobs = burst.jobs_within_ms(100).await;
        assert_eq!(jobs.len(), 1);
        burst.respond(&jobs[0], status);
    }
    assert!(burst.jobs_within_ms(100).await.len() > 8);
}

#[tokio::test(start_paused = true)]
async fn the_large_deliveries_of_a_tenant_have_a_limited_bandwidth() {
    let mut burst = Burst::start(&attribute(120_000), None, 1_024);
    let first = burst.jobs_within_ms(10).await;
    assert!((5..20).contains(&first.len()), "{} deliveries", first.len());
    assert!(has_small(&first));
    assert_eq!(first.len() + burst.jobs_within_ms(1_000).await.len(), 101);
}

#[tokio::test]
async fn a_dispatcher_stops_if_its_stop_signal_is_dropped() {
    let list = List::new(Arc::default());
    let deliveries = list.ring.subscribe();
    let context = Arc::new(DispatcherContext::new(Config::default()));
    let (_, stopping) = watch::channel(false);
    let run = Dispatcher::new(Arc::new(list), context).run(deliveries, stopping);
    assert_eq!(futures_util::FutureExt::now_or_never(run), Some(()));
}
