//! Counts the allocations of one create in a whole cluster: an edge, three nodes, and the messages between them.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use allocation_counter::measure;
use banyan::roles::dev;
use clap::Parser;
use cluster_tests::body;
use cluster_tests::cluster::free_ports;
use cluster_tests::device::Device;
use cluster_tests::http;
use cluster_tests::onem2m::Application;
use cluster_tests::wide::{Fleet, Protocol};
use futures_util::future::LocalBoxFuture;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::sleep;

/// Number of requests per round.
const COUNT: u64 = 200;
/// Followers apply the last entries after the response, which must not count as idle work.
const FOLLOWERS_APPLY_WITHIN: Duration = Duration::from_millis(100);

/// About 8% above the measured count, because a busy machine batches fewer messages and entries together.
const CREATE_MAX: u64 = 400;
const ONEM2M_CREATE_MAX: u64 = 440;
const COLD_CREATE_MAX: u64 = 600;

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    dev: dev::Arguments,
}

/// Runs all of `banyan dev` on this thread, because allocations are counted per thread.
struct Cluster {
    runtime: Runtime,
    program: LocalBoxFuture<'static, Result<(), dev::DevError>>,
}

impl Cluster {
    fn new(edge: &str, data: &Path) -> Cluster {
        let options =
            ["dev".as_ref(), "--listen".as_ref(), edge.as_ref(), "--data".as_ref(), data.as_os_str()];
        let program = dev::run(Program::parse_from(options).dev);
        Cluster { runtime: Builder::new_current_thread().enable_all().build().expect("a runtime"), program }
    }

    /// Returns the number of allocations made while `client` runs on another thread.
    fn allocations(&mut self, client: impl FnOnce() + Send + 'static) -> u64 {
        let (end, ended) = oneshot::channel();
        let client = thread::spawn(move || {
            client();
            end.send(())
        });
        let serve = async {
            tokio::select! {
                stopped = &mut self.program => panic!("the cluster stopped: {stopped:?}"),
                _ = ended => {}
            }
        };
        let counted = measure(|| self.runtime.block_on(serve));
        client.join().expect("the client succeeds").expect("the cluster serves until the end");
        counted.count_total
    }

    /// Returns the allocations per request. The application `a` sends the requests, over ETSI M2M or oneM2M.
    fn allocations_of_one(
        &mut self,
        edge: &str,
        request: impl AsyncFn(&mut Device, &mut Application) + Clone + Send + 'static,
    ) -> u64 {
        let mut round = || {
            let (edge, request) = (edge.to_owned(), request.clone());
            let start = Instant::now();
            let requesting = self.allocations(move || {
                client(&edge, async |device| {
                    let mut application = Application::new(&edge, "Cetsi-a");
                    for _ in 0..COUNT {
                        request(device, &mut application).await;
                    }
                    sleep(FOLLOWERS_APPLY_WITHIN).await;
                });
            });
            let took = start.elapsed();
            requesting.saturating_sub(self.allocations(move || thread::sleep(took))) / COUNT
        };
        // The first round warms the caches. The others differ only because of other load on the machine.
        round();
        (0..3).map(|_| round()).min().expect("three rounds")
    }
}

/// Returns the allocations for the value of a device whose records have left the read cache.
fn cold_allocations(cluster: &mut Cluster, edge: &str) -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let fleet = Fleet { devices: 4 * COUNT, address: edge.to_owned(), protocol: Protocol::Http };
    cluster.allocations(move || {
        client(&fleet.address, async |_| {
            fleet.register(None).await.expect("the meters register");
            fleet.report(0..1).await.expect("the meters report");
        });
    });
    let instance = body::content_instance(None, &"x".repeat(256));
    let address = edge.to_owned();
    cluster.allocations_of_one(edge, async move |device, _| {
        let meter = format!("/m2m/applications/m{}", NEXT.fetch_add(1, Ordering::Relaxed));
        if device.from() != "/m2m" {
            *device = Device::new([&address], "/m2m");
        }
        let path = format!("{meter}/containers/values/contentInstances");
        assert_eq!(create(device, &path, &instance).await.expect("a response"), 201);
    })
}

async fn create(device: &mut Device, path: &str, xml: &str) -> Result<u16, http::Error> {
    device.create(path, xml).await.map(|reply| reply.status)
}

/// Runs a client on its own single-threaded runtime.
fn client(edge: &str, requests: impl AsyncFnOnce(&mut Device)) {
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(requests(&mut Device::new([edge], "/m2m/applications/a")));
}

#[test]
#[ignore = "gate"]
fn a_create_in_a_cluster_allocates_no_more_than_before() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let edge = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut cluster = Cluster::new(&edge, dir.path());
    let starting = edge.clone();
    cluster.allocations(move || {
        client(&starting, async |device| {
            let start = Instant::now();
            while !matches!(create(device, "/m2m/applications", &body::application("a", None)).await, Ok(201))
            {
                assert!(start.elapsed() < Duration::from_secs(60), "the cluster did not become ready");
                sleep(Duration::from_millis(50)).await;
            }
            let container = body::container("c", None, Some(10));
            assert_eq!(
                create(device, "/m2m/applications/a/containers", &container).await.expect("a response"),
                201
            );
        });
    });
    let instance = body::content_instance(None, &"x".repeat(256));
    let each = cluster.allocations_of_one(&edge, async move |device, _| {
        let path = "/m2m/applications/a/containers/c/contentInstances";
        assert_eq!(create(device, path, &instance).await.expect("a response"), 201);
    });
    let instance = json!({ "m2m:cin": { "con": "x".repeat(256) } });
    let by_onem2m = cluster.allocations_of_one(&edge, async move |_, application| {
        application.create("cse-in/a/c", 4, &instance).await.expect("a response").expect(2001);
    });
    let cold = cold_allocations(&mut cluster, &edge);
    println!("cluster: {each} allocations, {by_onem2m} by oneM2M, {cold} without caches");
    assert!(cold <= COLD_CREATE_MAX, "{cold} allocations without caches, the limit is {COLD_CREATE_MAX}");
    assert!(each <= CREATE_MAX, "{each} allocations, the limit is {CREATE_MAX}");
    assert!(
        by_onem2m <= ONEM2M_CREATE_MAX,
        "{by_onem2m} allocations over oneM2M, the limit is {ONEM2M_CREATE_MAX}"
    );
}
