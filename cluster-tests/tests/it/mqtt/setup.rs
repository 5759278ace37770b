//! Clusters with MQTT settings, cases that share a cluster, and the HTTP requests of the MQTT tests.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use banyan_testkit::wait::TIMEOUT;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::{Device, Reply};
use cluster_tests::oracle::stored_within;

use super::connect::PASSWORD;

/// Timeout for a test.
pub(super) const LIMIT: Duration = Duration::from_secs(180);
/// The user whose entity is `/m2m`.
pub(super) const OPERATOR: &str = "operator";

/// Runs cases concurrently on one cluster, and names all that fail. Each case needs its own topics and client IDs.
macro_rules! run_cases {
    ($cluster:expr, [$($case:ident),+ $(,)?]) => {{
        use futures_util::FutureExt;
        let cases = [$(
            std::panic::AssertUnwindSafe($case($cluster))
                .catch_unwind()
                .map(|result| result.err().map(|_| stringify!($case)))
                .boxed_local()
        ),+];
        let failures: Vec<&str> = futures_util::future::join_all(cases).await.into_iter().flatten().collect();
        assert!(failures.is_empty(), "these cases failed: {failures:#?}");
    }};
}
pub(super) use run_cases;

/// One node and two edges in open mode.
pub(super) fn two_edges() -> Config {
    Config { nodes: 1, ..Config::default() }
}

/// Starts a cluster whose edges all have these settings, which continue the table `[mqtt]`.
pub(super) async fn start(config: Config, settings: &str) -> Cluster {
    let edges = config.edges;
    start_with_edges(config, &vec![settings; edges]).await
}

/// Like [`start`], with one edge for each of the settings.
pub(super) async fn start_with_edges(config: Config, settings: &[&str]) -> Cluster {
    let mut cluster = prepare(config, settings);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

/// Starts one node whose `[policy]` has these settings, and one edge.
pub(super) async fn start_with_policy(config: Config, policy: &str, settings: &str) -> Cluster {
    let mut cluster = prepare(Config { nodes: 1, ..config }, &[settings]);
    let file = OpenOptions::new().append(true).open(cluster.folder().join("node-0.toml"));
    file.and_then(|mut file| writeln!(file, "\n[policy]\n{policy}")).expect("the node has a settings file");
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

/// Like [`start_with_edges`], without starting the processes.
pub(super) fn prepare(config: Config, settings: &[&str]) -> Cluster {
    let cluster = Cluster::prepare(binaries::build(), Config { mqtt: true, edges: settings.len(), ..config });
    for (edge, settings) in settings.iter().enumerate() {
        let file = OpenOptions::new().append(true).open(cluster.folder().join(format!("edge-{edge}.toml")));
        file.and_then(|mut file| writeln!(file, "{settings}")).expect("the edge has a settings file");
    }
    cluster
}

/// Returns `[[credentials]]` for [`OPERATOR`], and for users that are named like their applications.
pub(super) fn credentials(users: &[impl AsRef<str>]) -> String {
    let entry = |user: &str, entity: &str| {
        format!("\n[[credentials]]\nuser = {user:?}\npassword = {PASSWORD:?}\nentity = {entity:?}\n")
    };
    let users = users.iter().map(AsRef::as_ref).map(|user| entry(user, &format!("/m2m/applications/{user}")));
    entry(OPERATOR, "/m2m") + &users.collect::<String>()
}

/// Returns the path of the container for a topic of the operator.
pub(super) fn container(topic: &str) -> String {
    let (application, levels) = topic.split_once('/').expect("the topic has several levels");
    format!("/m2m/applications/{application}/containers/{}", levels.replace('/', "/subcontainers/"))
}

/// Returns the payloads that are stored for a topic in open mode, the oldest first.
pub(super) async fn stored(cluster: &Cluster, topic: &str) -> Vec<String> {
    stored_within(&mut cluster.device("/m2m"), &(container(topic) + "/contentInstances"), TIMEOUT).await
}

/// Returns the value of the header `Authorization` for a user.
pub(super) fn authorization(user: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{PASSWORD}")))
}

/// Sends a request with an XML body, or with none, as one of the users in [`credentials`].
pub(super) async fn request(cluster: &Cluster, user: &str, method: &str, path: &str, xml: &str) -> Reply {
    let authorization = authorization(user);
    let headers = [("authorization", authorization.as_str()), ("content-type", "application/xml")];
    let reply = Device::new(cluster.edges(), "").request(method, path, &headers, xml.as_bytes()).await;
    reply.unwrap_or_else(|error| panic!("{method} {path}: {error}"))
}
