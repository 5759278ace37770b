//! A reader that polls for values newer than its last one misses none, even though one container collects the values of
//! two meters and the second meter's values arrive late.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::device::Device;
use cluster_tests::subscriber::contents;

use crate::support::{beside, cluster, expect};

const M2M: &str = "xmlns:m2m=\"http://uri.etsi.org/m2m\"";
/// Time for the members of a new cluster to enable the features of their release.
const AGREE_WITHIN: Duration = Duration::from_secs(60);

/// Returns a notification about one instance of another container.
fn notify(id: &str, created: &str) -> String {
    let instance = format!(
        "<m2m:contentInstance {M2M} m2m:id=\"{id}\"><m2m:creationTime>{created}</m2m:creationTime>\
         <m2m:content><m2m:textContent>{id}</m2m:textContent></m2m:content></m2m:contentInstance>"
    );
    let instance = STANDARD.encode(instance);
    format!(
        "<m2m:notify {M2M} xmlns:xmime=\"http://www.w3.org/2005/05/xmlmime\"><m2m:statusCode>STATUS_OK</m2m:statusCode>\
         <m2m:representation xmime:contentType=\"application/xml\">{instance}</m2m:representation>\
         <m2m:subscriptionReference>/m2m/meter</m2m:subscriptionReference></m2m:notify>"
    )
}

/// Returns the contents of all instances created after `than`, and the newest creation time.
async fn newer(device: &mut Device, instances: &str, than: &str) -> (Vec<String>, String) {
    let reply = device.retrieve(&format!("{instances}?createdAfter={than}")).await.expect("a response");
    let text = reply.text();
    let last = body::elements(text, "contentInstance").last();
    let time = last.and_then(|last| body::element(last, "creationTime")).unwrap_or(than);
    (contents(text), time.to_owned())
}

#[test]
fn a_reader_that_polls_for_newer_values_misses_none() {
    beside(Duration::from_secs(150), || async {
        let cluster = cluster(Config::default()).await;
        let mut scl = cluster.device("/m2m");
        let began = Instant::now();
        for round in 0.. {
            let container = body::container(&format!("c{round}"), None, None);
            expect("container", 201, scl.create("/m2m/containers", &container).await);
            let instances = format!("/m2m/containers/c{round}/contentInstances");
            let mut read = Vec::new();
            let mut last = "2000-01-01T00:00:00Z".to_owned();
            for value in ["a", "b", "c", "d", "e", "f"] {
                let body = notify(value, "2026-01-01T00:00:00Z");
                expect("notify", 204, scl.create(&instances, &body).await);
                let (values, time) = newer(&mut scl, &instances, &last).await;
                read.extend(values);
                last = time;
            }
            if read == ["a", "b", "c", "d", "e", "f"] {
                return;
            }
            assert!(began.elapsed() < AGREE_WITHIN, "missed: {read:?}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    });
}
