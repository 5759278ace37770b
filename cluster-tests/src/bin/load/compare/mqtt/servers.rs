//! The servers that are compared, each with empty storage and on the loopback interface.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::{Instant, sleep, timeout};

use super::Setup;
use super::client::Client;
use super::failure::{Failure, within};
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::cluster::{Cluster, Config, free_ports};
use cluster_tests::process::{Process, cpu_time, resident_bytes};

/// Time after which a server has completed the work that it defers; longer than Banyan's `write_behind_ms`.
pub(super) const DEFERRED_WORK: Duration = Duration::from_millis(1_200);
/// Share of a core below which a server counts as idle.
const IDLE_CORES: f64 = 0.15;
const SETTLE_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);
/// Timeout for one connection attempt to a starting server. NATS does not respond while JetStream elects its leaders.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);
const NATS_SERVERS: usize = 3;

/// A kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Contestant {
    /// Three nodes and an edge in open mode.
    Banyan,
    /// The same cluster with the binaries in --baseline.
    Baseline,
    /// One Mosquitto process without persistence.
    Mosquitto,
    /// Three NATS servers with JetStream, file storage and three replicas.
    Nats,
}

impl Contestant {
    /// Returns the name in the tables.
    pub(super) fn name(self) -> &'static str {
        match self {
            Contestant::Banyan => "Banyan",
            Contestant::Baseline => "baseline",
            Contestant::Mosquitto => "Mosquitto",
            Contestant::Nats => "NATS",
        }
    }

    /// Returns true for the servers to which the goals apply.
    pub(super) fn is_banyan(self) -> bool {
        matches!(self, Contestant::Banyan | Contestant::Baseline)
    }
}

/// A running server. Dropping this value kills its processes.
pub(super) struct Server {
    pub(super) contestant: Contestant,
    /// Address of the MQTT listener.
    pub(super) address: String,
    processes: Processes,
}

enum Processes {
    Banyan(Box<Cluster>),
    Other(Vec<Process>),
}

impl Server {
    /// Starts a server in a new directory, and waits until it accepts MQTT connections.
    pub(super) async fn start(contestant: Contestant, setup: &Setup<'_>) -> Result<Server, Failure> {
        std::fs::create_dir_all(setup.dir)?;
        let prefix = format!("mqtt-{}-", contestant.name().to_lowercase());
        let dir = tempfile::Builder::new().prefix(&prefix).tempdir_in(setup.dir)?.keep();
        let (address, processes) = match contestant {
            Contestant::Banyan => banyan(binaries::build(), &dir, setup).await?,
            Contestant::Baseline => {
                let baseline = setup.options.baseline.as_ref().expect("the options have been validated");
                let binaries = Binaries::in_directory(baseline);
                banyan(&binaries, &dir, setup).await?
            }
            Contestant::Mosquitto => mosquitto(&dir)?,
            Contestant::Nats => nats(&dir)?,
        };
        let mut server = Server { contestant, address, processes };
        within(setup.options.timeout_seconds, "starting the server", server.wait_ready()).await?;
        if contestant.is_banyan() {
            // The shards and the edge start to use the features shortly after the metadata group has enabled them.
            server.settle().await?;
        }
        Ok(server)
    }

    /// Returns the CPU time that all processes have used.
    pub(super) fn cpu_time(&self) -> Result<Duration, Failure> {
        Ok(self.pids().into_iter().map(cpu_time).sum::<Result<_, _>>()?)
    }

    /// Returns the resident memory of all processes.
    pub(super) fn resident_bytes(&self) -> Result<u64, Failure> {
        Ok(self.pids().into_iter().map(resident_bytes).sum::<Result<_, _>>()?)
    }

    /// Waits until the server has completed its background work. A server that stays busy is measured as it is.
    pub(super) async fn settle(&self) -> Result<(), Failure> {
        let until = Instant::now() + SETTLE_MAX;
        loop {
            let before = self.cpu_time()?;
            sleep(DEFERRED_WORK).await;
            let cores = self.cpu_time()?.saturating_sub(before).div_duration_f64(DEFERRED_WORK);
            if cores < IDLE_CORES {
                return Ok(());
            }
            if Instant::now() > until {
                eprintln!("{} still uses {cores:.2} cores without any load", self.contestant.name());
                return Ok(());
            }
        }
    }

    fn pids(&self) -> Vec<u32> {
        match &self.processes {
            Processes::Banyan(cluster) => cluster.pids(),
            Processes::Other(processes) => processes.iter().map(Process::id).collect(),
        }
    }

    async fn wait_ready(&mut self) -> Result<(), Failure> {
        while !matches!(timeout(ATTEMPT_MAX, Client::connect(&self.address, "ready")).await, Ok(Ok(_))) {
            if let Processes::Other(processes) = &mut self.processes {
                for process in processes {
                    if let Some(status) = process.exit_status()? {
                        eprintln!("{}", process.log());
                        return Err(Failure::Failed(format!("{} exited with {status}", process.name())));
                    }
                }
            }
            sleep(POLL).await;
        }
        Ok(())
    }
}

async fn banyan(binaries: &Binaries, dir: &Path, setup: &Setup<'_>) -> Result<(String, Processes), Failure> {
    if let Some(missing) = [&binaries.node, &binaries.edge].into_iter().find(|binary| !binary.is_file()) {
        return Err(Failure::Failed(format!("{} does not exist", missing.display())));
    }
    let connections_max = setup.options.connections_max(1) + super::OTHER_FILES;
    let config = Config {
        edges: 1,
        shards: setup.shards,
        folder: Some(dir.to_owned()),
        log: "warn".to_owned(),
        mqtt: true,
        features_after_ms: Some(0),
        environment: vec![
            ("BANYAN_EDGE_LIMITS__CONNECTIONS_MAX", connections_max.to_string()),
            // All clients have the same source address.
            ("BANYAN_EDGE_LIMITS__SOURCE_CONNECTIONS_MAX", "0".to_owned()),
        ],
        ..Config::default()
    };
    let cluster = Cluster::start(binaries, config).await;
    within(setup.options.timeout_seconds, "waiting for the cluster to enable its features", async {
        while !has_all_features(&cluster).await {
            sleep(POLL).await;
        }
        Ok(())
    })
    .await?;
    Ok((cluster.mqtt(0).to_owned(), Processes::Banyan(Box::new(cluster))))
}

async fn has_all_features(cluster: &Cluster) -> bool {
    cluster.directory().await.is_some_and(|directory| {
        let mut supported = directory.members.iter().flat_map(|member| &member.features);
        !directory.features.is_empty() && supported.all(|feature| directory.features.contains(feature))
    })
}

fn mosquitto(dir: &Path) -> Result<(String, Processes), Failure> {
    let port = free_ports(1)[0];
    // The window is the same as Banyan's, and the queue is long enough that Mosquitto drops no message.
    let config = format!(
        "listener {port} 127.0.0.1\n\
         allow_anonymous true\n\
         persistence false\n\
         set_tcp_nodelay true\n\
         max_inflight_messages 100\n\
         max_queued_messages 1000000\n\
         log_type error\n\
         log_type warning\n"
    );
    let process = spawn("mosquitto", "mosquitto", &config, dir)?;
    Ok((format!("127.0.0.1:{port}"), Processes::Other(vec![process])))
}

fn nats(dir: &Path) -> Result<(String, Processes), Failure> {
    let addresses: Vec<String> =
        free_ports(3 * NATS_SERVERS).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let (cluster, others) = addresses.split_at(NATS_SERVERS);
    let (clients, mqtt) = others.split_at(NATS_SERVERS);
    let routes: Vec<String> = cluster.iter().map(|address| format!("nats://{address}")).collect();
    let start = |index: usize| {
        let name = format!("nats-{index}");
        let config = format!(
            "server_name: {name:?}\n\
             listen: {:?}\n\
             jetstream {{ store_dir: {:?} }}\n\
             cluster {{ name: load, listen: {:?}, routes: {routes:?} }}\n\
             mqtt {{ listen: {:?}, stream_replicas: {NATS_SERVERS} }}\n",
            clients[index],
            dir.join(&name),
            cluster[index],
            mqtt[index],
        );
        spawn("nats-server", &name, &config, dir)
    };
    let processes = (0..NATS_SERVERS).map(start).collect::<Result<_, _>>()?;
    Ok((mqtt[0].clone(), Processes::Other(processes)))
}

/// Writes a configuration file and starts a binary with it.
fn spawn(binary: &str, name: &str, config: &str, dir: &Path) -> Result<Process, Failure> {
    let file = dir.join(format!("{name}.conf"));
    std::fs::write(&file, config)?;
    // Debian installs both servers in a directory that is only in the PATH of root.
    let installed = Path::new("/usr/sbin").join(binary);
    let mut command = Command::new(if installed.is_file() { &installed } else { Path::new(binary) });
    command.arg("-c").arg(file);
    Process::start(name, command, dir).map_err(|error| {
        Failure::Failed(format!("failed to start {binary}: {error}; install it, or omit it from --servers"))
    })
}
