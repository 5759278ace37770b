//! Tests of the slots for large deliveries.

use super::*;

#[tokio::test(start_paused = true)]
async fn few_large_deliveries_are_in_flight_and_small_ones_pass_them() {
    let names: String = (0..100).map(|number| format!("s{number} 1\n")).chain(["z 1".to_owned()]).collect();
    let mut queues = outbox(&names, Some("/m2m/applications/na"));
    for entry in queues.values_mut().flatten().take(100) {
        let Message::Notify { notification, .. } = &mut entry.message else { panic!("{entry:?}") };
        let value = Value::Text("a".repeat(200_000));
        *notification = Notification::Attribute { name: "content".to_owned(), value };
    }
    let told = queues.keys().map(|queue| (queue.clone(), SOON)).collect();
    let state = Arc::new(Mutex::new(State { queues, told, ..State::default() }));
    let list = List::new(state.clone());
    let deliveries = list.ring.subscribe();
    let context = Arc::new(DispatcherContext::new(Config { deliveries_max: 64, ..Config::default() }));
    let (mut jobs, results) = context.edges.attach("edge", 256);
    let (_stop, stopping) = watch::channel(false);
    tokio::spawn(Dispatcher::new(Arc::new(list), context).run(deliveries, stopping));

    let mut in_flight = async || -> Vec<DeliveryJob> {
        jobs.by_ref().take_until(tokio::time::sleep(Duration::from_secs(1))).collect().await
    };
    let mut round = in_flight().await;
    // One tenant gets three quarters of the 32 slots.
    assert_eq!(round.len(), 24 + 1);
    assert!(round.iter().any(|job| job.contact == "http://z/1"));
    while !round.is_empty() {
        assert!(round.len() <= 24 + 1, "{} deliveries", round.len());
        for job in round {
            results.received(DeliveryResult { job: job.job, http_status: 200, ..DeliveryResult::default() });
        }
        round = in_flight().await;
    }
    assert!(state.lock().queues.values().all(Vec::is_empty));
}
