//! A collector receives all spans of a traced request, including the resulting notification.

use std::time::Duration;

use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::collector::{Collector, Span};
use cluster_tests::subscriber::Subscriber;

use crate::support::{application, cluster, expect, waiting};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CALLER: &str = "b7ad6b7169203331";

#[test]
fn a_request_is_traced_to_the_subscriber() {
    waiting(Duration::from_secs(60), || async {
        let collector = Collector::start().await;
        let subscriber = Subscriber::start().await;
        let environment = vec![
            ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint.clone()),
            ("OTEL_BSP_SCHEDULE_DELAY", "100".to_owned()),
        ];
        let cluster = cluster(Config { environment, ..Config::default() }).await;
        let (mut device, collection) = application(&cluster, "traced").await;
        let subscription = body::subscription("s", &subscriber.contact("/notify"));
        let subscribed = device.create(&format!("{collection}/subscriptions"), &subscription).await;
        expect("subscription", 201, subscribed);

        let traceparent = format!("00-{TRACE}-{CALLER}-01");
        let headers = [("content-type", "text/plain"), ("traceparent", traceparent.as_str())];
        expect("create", 201, device.request("POST", &collection, &headers, b"21.5").await);
        // Each process exports its spans independently, in any order. A retry adds spans.
        let is_whole = |steps: &[Span]| {
            let count = |name: &str| steps.iter().filter(|step| step.name == name).count();
            let has_parent =
                |step: &Span| step.parent == CALLER || steps.iter().any(|other| other.id == step.parent);
            count("POST") >= 2 && count("decide") >= 1 && steps.iter().all(has_parent)
        };
        let steps = collector.wait(TRACE, Duration::from_secs(20), is_whole).await;
        let steps = steps.unwrap_or_else(|steps| panic!("only these came: {steps:#?}"));

        let way = |id: &str| {
            let mut id = id.to_owned();
            let mut way = Vec::new();
            while let Some(step) = steps.iter().find(|step| step.id == id) {
                way.push(format!("{} {}", step.program, step.name));
                id = step.parent.clone();
            }
            assert_eq!(id, CALLER, "the trace starts at the caller's span: {steps:#?}");
            way.reverse();
            way.join(", ")
        };
        // The first notification reports the subscription itself.
        let notifications = subscriber.wait("/notify", Duration::from_secs(30), |all| all.len() == 2).await;
        let notifications = notifications.unwrap_or_else(|all| panic!("{} notifies", all.len()));
        let last = notifications[1].traceparent.strip_prefix(&format!("00-{TRACE}-")).unwrap_or_default();
        assert_eq!(
            way(last.trim_end_matches("-01")),
            "banyan-edge POST, banyan-node request, banyan-node commit, banyan-node notify, banyan-edge POST"
        );
        assert!(steps.iter().any(|step| step.name == "decide"), "{steps:#?}");
    });
}
