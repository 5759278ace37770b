//! A gateway forwards its instances to a container below its scl, and is stopped or killed every few seconds.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::Run;
use super::round_context::{RoundContext, SERVES_WITHIN, create, is_running, poll_until, until_success};
use crate::body;
use crate::cluster::free_ports;
use crate::device::Device;
use crate::fault::Signal;
use crate::process::Process;
use crate::subscriber::contents;

const INSTANCES: &str = "/m2m/containers/data/contentInstances";
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
const WRITES_PER_START: usize = 20;

/// The workload of a round.
pub(super) struct Gateway {
    scl: String,
    writer: JoinHandle<(Site, usize)>,
}

struct Site {
    process: Process,
    binary: PathBuf,
    address: String,
    directory: TempDir,
}

impl Gateway {
    pub(super) async fn start(context: &RoundContext<'_>, binary: &Path) -> Gateway {
        let id = format!("r{}-site", context.round);
        let scl = format!("/m2m/scls/{id}");
        let edges = context.cluster.edges();
        let origin = format!("http://{}", edges[0]);
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let directory = tempfile::tempdir().expect("a temporary directory");
        // The default backoff is as long as the time that the cluster has for its recovery.
        let settings = format!(
            "data = {:?}\nlisten = {address:?}\nscl_id = {id:?}\npublic_uri = \"http://{id}.invalid\"\nopen = true\n\
             reach.polling = true\ndelivery.retry_max_ms = 1000\n\
             [nscl]\nbase = \"{origin}/m2m\"\nscl_id = \"nscl\"\nplaintext = true\nedges = {edges:?}\n",
            directory.path().join("data"),
        );
        std::fs::write(directory.path().join("gateway.toml"), settings).expect("the directory is writable");
        let site =
            Site { process: spawn(binary, directory.path()), binary: binary.to_owned(), address, directory };
        let container = body::container("data", None, None);
        create(&mut context.cluster.device("/m2m"), &format!("{scl}/containers"), &container).await;
        create(&mut site.device(), "/m2m/containers", &container).await;
        let subscription =
            body::subscription("copy", &format!("{origin}{scl}/containers/data/contentInstances"));
        create(&mut site.device(), &format!("{INSTANCES}/subscriptions"), &subscription).await;
        Gateway { scl, writer: tokio::spawn(site.write(Arc::clone(&context.stop))) }
    }

    /// Checks that the copy has every instance once and in order, and then removes the site.
    pub(super) async fn end(self, run: &mut Run<'_>) {
        let (site, count) = self.writer.await.expect("the gateway accepts its writes");
        let mut operator = run.cluster.device("/m2m");
        let copy = format!("{}/containers/data/contentInstances", self.scl);
        let verdict = poll_until(Instant::now() + SERVES_WITHIN, async || {
            let values = contents(operator.retrieve(&copy).await.map_err(|error| error.to_string())?.text());
            if values.iter().cloned().eq((1..=count).map(|value| value.to_string())) {
                return Ok(());
            }
            Err(format!("{copy} has {values:?} instead of 1 to {count}\n{}", site.process.log()))
        });
        if run.judge("gateway", verdict.await).is_some() {
            run.report.count_checked("instances forwarded by a gateway", count);
        }
        drop(site);
        until_success("DELETE of the gateway's scl", async || match operator.delete(&self.scl).await {
            Ok(reply) if matches!(reply.status, 200 | 204 | 404) => Ok(()),
            reply => Err(format!("{reply:?}")),
        })
        .await;
    }
}

impl Site {
    fn device(&self) -> Device {
        Device::new([self.address.clone()], "/m2m")
    }

    /// Stores the values from 1 on, and returns their number.
    async fn write(mut self, stop: Arc<AtomicBool>) -> (Site, usize) {
        let mut count = 0;
        while count == 0 || is_running(&stop) {
            count += 1;
            let instance = body::content_instance(Some(&format!("v{count}")), &count.to_string());
            store(self.device(), &instance).await;
            if count % WRITES_PER_START == 0 {
                let signal = [Signal::Kill, Signal::Terminate][count / WRITES_PER_START % 2];
                self.process.signal(signal).expect("the gateway is running");
                while self.process.exit_status().expect("the gateway is a child").is_none() {
                    tokio::time::sleep(WRITE_INTERVAL).await;
                }
                self.process = spawn(&self.binary, self.directory.path());
            }
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        (self, count)
    }
}

/// Retries while the gateway starts. 409 means that the response to an earlier attempt was lost.
async fn store(mut device: Device, instance: &str) {
    let until = Instant::now() + SERVES_WITHIN;
    loop {
        match device.create(INSTANCES, instance).await {
            Ok(reply) if matches!(reply.status, 201 | 409) => return,
            reply => assert!(Instant::now() < until, "the gateway does not store an instance: {reply:?}"),
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

fn spawn(binary: &Path, directory: &Path) -> Process {
    let mut command = Command::new(binary);
    command.args(["gateway", "--config"]).arg(directory.join("gateway.toml"));
    Process::start("gateway", command, directory).expect("the gateway starts")
}
