//! Support for all tests in this binary: sharing the machine, a timeout, and a few requests that must succeed.

use std::fs::File;
use std::io::Write;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use banyan_testkit::{
    form, schema,
    wait::{acquire_unqueued, eventually},
};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::{Device, Reply};
use cluster_tests::process::Process;
use futures_util::future::{LocalBoxFuture, join_all};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Number of shares of the machine. Tests run in parallel while shares are available. Each test waits in its own
/// thread, which `build.rs` provides.
const SHARES: u32 = 12;
const BUSY: u32 = 4;
static MACHINE: Semaphore = Semaphore::const_new(SHARES as usize);
/// Timeout for a newly started process to listen.
const LISTENER_WAIT: Duration = Duration::from_secs(30);
const SET_UP_WAIT: Duration = Duration::from_secs(60);

/// Runs a test with the whole machine to itself, on two threads. The timeout `limit` turns a hang in the product into a
/// failure with logs instead of an endless run. Use it only to assert a duration below 10 s, or if the test saturates
/// two cores throughout.
pub(crate) fn alone<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    run(SHARES, acquire, limit, test);
}

/// Like [`alone`] in the long form, which asserts a duration, and like [`busy`] in the short form.
pub(crate) fn alone_if_long<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    run(form::size(BUSY, SHARES), acquire, limit, test);
}

/// Like [`alone`], for a test that uses more than half a core, for example because it writes continuously.
pub(crate) fn busy<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    run(BUSY, acquire, limit, test);
}

/// Like [`busy`], for the longest tests. They start before the others, two at a time, so that they do not finish last.
pub(crate) fn early<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    static TURNS: Semaphore = Semaphore::const_new(2);
    let queue = async |shares| (TURNS.acquire().await, MACHINE.acquire_many(shares).await);
    run(BUSY, queue, limit, test);
}

/// Like [`alone`], for an ordinary test, which uses about a third of a core.
pub(crate) fn beside<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    run(2, acquire, limit, test);
}

/// Like [`alone`], for a test that mostly waits. Such tests start first, because a single share is free soonest.
pub(crate) fn waiting<F: Future<Output = ()>>(limit: Duration, test: impl FnOnce() -> F) {
    run(1, acquire, limit, test);
}

fn run<F: Future<Output = ()>, Permit>(
    shares: u32,
    acquire: impl AsyncFnOnce(u32) -> Permit,
    limit: Duration,
    test: impl FnOnce() -> F,
) {
    // One type of future, so that the runtime is not compiled again for each test.
    block_on(Box::pin(async {
        let _shares = acquire(shares).await;
        run_within(shares, limit, Box::pin(test())).await;
    }));
}

async fn run_within(shares: u32, limit: Duration, mut test: LocalBoxFuture<'_, ()>) {
    let start = Instant::now();
    // The panic drops the test's future, and with it the cluster, which prints its logs only during a panic.
    assert!(tokio::time::timeout(limit, &mut test).await.is_ok(), "the test took longer than {limit:?}");
    record_time(shares, start.elapsed());
}

fn block_on(test: LocalBoxFuture<'_, ()>) {
    // Build before the timeout starts, because it applies to the product and not to the compiler.
    binaries::build();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(test);
}

/// Appends the test's duration (excluding the wait for shares), share count and name to `target/tmp/test-times.tsv`.
fn record_time(shares: u32, duration: Duration) {
    let line = format!(
        "{:.1}\t{shares}\t{}\n",
        duration.as_secs_f64(),
        thread::current().name().unwrap_or_default()
    );
    let file = File::options()
        .create(true)
        .append(true)
        .open(concat!(env!("CARGO_TARGET_TMPDIR"), "/test-times.tsv"));
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the target directory is writable");
}

async fn acquire(shares: u32) -> SemaphorePermit<'static> {
    acquire_unqueued(&MACHINE, shares).await
}

pub(crate) async fn cluster(config: Config) -> Cluster {
    Cluster::start(binaries::build(), config).await
}

/// Waits until a newly started process accepts connections.
pub(crate) async fn wait_for_listener(process: &Process, address: &str) {
    let attempt = async || {
        TcpStream::connect(address).await.map_err(|error| format!("{address}: {error}\n{}", process.log()))
    };
    eventually(LISTENER_WAIT, attempt).await;
}

/// Asserts that a request returned this status, and returns the response.
#[track_caller]
pub(crate) fn expect(what: &str, status: u16, reply: Result<Reply, cluster_tests::http::Error>) -> Reply {
    match reply {
        Ok(reply) if reply.status == status => reply,
        Ok(reply) => {
            panic!("{what}: expected {status}, got {} {}", reply.status, String::from_utf8_lossy(&reply.body))
        }
        Err(error) => panic!("{what}: expected {status}, got no response: {error}"),
    }
}

/// Creates an application with a container `data`; returns a device that acts as the application, and the path of the
/// container's `contentInstances`.
pub(crate) async fn application(cluster: &Cluster, name: &str) -> (Device, String) {
    let path = format!("/m2m/applications/{name}");
    let mut device = cluster.device(&path);
    expect("register", 201, set_up(&mut device, "/m2m/applications", &body::application(name, None)).await);
    let containers = format!("{path}/containers");
    expect("container", 201, set_up(&mut device, &containers, &body::container("data", None, None)).await);
    (device, format!("{containers}/data/contentInstances"))
}

/// Creates a resource for a test's set-up. A busy machine may cause a 503, which means that nothing was executed.
async fn set_up(device: &mut Device, path: &str, xml: &str) -> Result<Reply, cluster_tests::http::Error> {
    eventually(SET_UP_WAIT, async || match device.create(path, xml).await {
        Ok(reply) if reply.status == 503 => Err(format!("POST {path}: {}", reply.text())),
        result => Ok(result),
    })
    .await
}

/// Creates a member of a collection from each body, sixteen at a time.
pub(crate) async fn create_all(
    cluster: &Cluster,
    issuer: &str,
    collection: &str,
    bodies: impl IntoIterator<Item = String>,
) {
    let bodies = Mutex::new(bodies.into_iter().fuse());
    let next = || bodies.lock().expect("the lock is not poisoned").next();
    let creators = (0..16).map(|_| async {
        let mut device = cluster.device(issuer);
        while let Some(body) = next() {
            expect("a member", 201, set_up(&mut device, collection, &body).await);
        }
    });
    join_all(creators).await;
}

/// Returns errorInfo/additionalInfo of an error response, after checking its status name and schema.
#[track_caller]
pub(crate) fn refusal(what: &str, status_code: &str, reply: &Reply) -> String {
    let text = reply.text();
    assert_eq!(body::element(text, "statusCode"), Some(status_code), "{what}: {text}");
    schema::assert_valid(what, text);
    body::element(text, "additionalInfo").unwrap_or_default().to_owned()
}

/// Returns the peak resident memory of a process.
pub(crate) fn peak_mib(process: u32) -> usize {
    (cluster_tests::process::peak_resident_bytes(process).expect("the process is running") >> 20) as usize
}
