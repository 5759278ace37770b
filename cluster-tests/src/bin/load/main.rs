//! The load generator. See `load --help`; `cargo load compare` prints comparisons with etcd and with a no-op HTTP
//! server.
//!
//! The generator runs on one thread, because it shares the machine with the processes that it measures. A worker is a
//! connection with one request in flight. A run drives many workers concurrently, either as fast as responses arrive
//! ([`pace::Pace::Closed`]) or on a fixed schedule ([`pace::Pace::Fixed`]). On a schedule, latency is measured from the
//! time when a request was due, not from when it could be sent, so that a server cannot hide a stall (no coordinated
//! omission).

mod attack;
mod command;
mod compare;
mod devices;
mod discovery;
mod disk;
mod etcd;
mod failover;
mod gateways;
mod handshakes;
mod idle;
mod idle_server;
mod members;
mod neighbor;
mod nodes;
mod observe;
mod onem2m;
mod overload;
mod pace;
mod rates;
mod report;
mod soak;
mod space;
mod throttle;
mod tracing;
mod turns;
mod work;

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use command::Devices;
use observe::ObservedProcesses;
use pace::{Measurement, Pace, Worker, drive};
use report::{Row, table};
use work::{Container, HttpWorker, Work, set_up};

#[derive(Parser)]
#[command(about = "Load generator for Banyan and the baselines that it is compared with")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Send requests to running edges, or to another HTTP server.
    Run(Run),
    /// Put random values into a running etcd.
    Etcd(Etcd),
    /// Run a no-op HTTP server until stopped.
    DoNothing {
        /// Address to listen on.
        #[arg(long, default_value = "127.0.0.1:0")]
        listen: SocketAddr,
    },
    /// Register many gateways over mId with pre-shared keys and keep them registered.
    Gateways(gateways::Options),
    /// Measure TLS handshakes with pre-shared keys, for each cipher suite, and with certificates.
    Handshakes(handshakes::Options),
    /// Write random root keys for `gateways`, in the format that `banyan ctl keys seal` reads.
    GatewayKeys(gateways::KeyOptions),
    /// Simulate many TR-069 devices that send Informs to an edge.
    Devices(devices::Options),
    /// Start a cluster, write to size-limited containers, and measure the size of the data directory.
    Space(space::Options),
    /// Start a cluster, make clients of every protocol vanish without closing their connections, and check that memory
    /// usage levels off. Requires root.
    Soak(soak::Options),
    /// Run the reference installation through simulated days, and check its data, resource usage and alerts. Requires
    /// root and promtool.
    Year(cluster_tests::year::Options),
    /// Start the reference installation, and measure one customer while another deletes a large tree or exhausts a pool.
    Neighbor(neighbor::Options),
    /// Start a cluster and the baseline servers, compare them, and print the tables.
    Compare(compare::Options),
}

#[derive(Clone, Copy, ValueEnum)]
enum RequestKind {
    /// CREATE contentInstances.
    Create,
    /// RETRIEVE latest.
    Latest,
    /// A mix of both; see --reads-percent.
    Mix,
    /// CREATE a command and wait until the subscribed device is notified; one device per connection.
    Command,
}

#[derive(clap::Args)]
struct LoadOptions {
    /// Connection counts, one row for each. Every connection has one request in flight.
    #[arg(short, long, value_delimiter = ',', default_value = "64")]
    connections: Vec<usize>,
    /// Seconds per row, after a warm-up of a fifth of that time.
    #[arg(short, long, default_value_t = 10.0)]
    seconds: f64,
    /// Requests per second on a fixed schedule (default: each connection sends its next request as soon as it has a
    /// response).
    #[arg(short, long)]
    rate: Option<f64>,
    /// Size of the random content in bytes.
    #[arg(long, default_value_t = 256)]
    bytes: usize,
    /// Process ids whose CPU time and memory are reported.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Admin addresses of nodes whose disk syncs are reported.
    #[arg(long, value_delimiter = ',')]
    admins: Vec<String>,
    /// Seed for the random contents.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
}

#[derive(clap::Args)]
struct Run {
    /// Kind of requests.
    #[arg(value_enum)]
    what: RequestKind,
    /// HTTP addresses, host:port; connections are spread over them.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:8080")]
    edges: Vec<String>,
    /// Number of containers, each in its own application.
    #[arg(long, default_value_t = 64)]
    containers: usize,
    /// Name used in the application names; runs with the same name share their containers.
    #[arg(long, default_value = "run")]
    name: String,
    /// Percentage of retrieves in a mix.
    #[arg(long, default_value_t = 80)]
    reads_percent: u8,
    /// Local address at which the edges can reach the devices of `command`.
    #[arg(long, default_value = "127.0.0.1")]
    contact: String,
    /// Do not create containers; use this with the `do-nothing` server.
    #[arg(long)]
    no_set_up: bool,
    #[command(flatten)]
    load: LoadOptions,
}

#[derive(clap::Args)]
struct Etcd {
    /// Client URLs of the members.
    #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Maximum number of HTTP/2 connections, shared by the puts in flight.
    #[arg(long, default_value_t = 3)]
    channels: usize,
    #[command(flatten)]
    load: LoadOptions,
}

fn main() -> std::process::ExitCode {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(run(arguments.command)),
        Err(error) => Err(error.to_string()),
    };
    match result {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("load: {why}");
            std::process::ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> Result<(), String> {
    match command {
        Command::Run(run) => send(run).await,
        Command::Etcd(etcd) => put(etcd).await,
        Command::DoNothing { listen } => {
            let listener = tokio::net::TcpListener::bind(listen).await.map_err(|e| e.to_string())?;
            println!("{}", listener.local_addr().map_err(|e| e.to_string())?);
            idle_server::serve(listener).await.map_err(|e| e.to_string())
        }
        Command::Gateways(options) => gateways::run(options).await,
        Command::Handshakes(options) => handshakes::run(options).await,
        Command::GatewayKeys(options) => gateways::make_keys(&options),
        Command::Devices(options) => devices::run(options).await,
        Command::Space(options) => space::run(options).await,
        Command::Soak(options) => soak::run(options).await,
        Command::Year(options) => Box::pin(cluster_tests::year::run(options)).await,
        Command::Neighbor(options) => Box::pin(neighbor::run(options)).await,
        Command::Compare(options) => compare::run(options).await,
    }
}

async fn send(run: Run) -> Result<(), String> {
    let (work, name) = match run.what {
        RequestKind::Command => {
            let count = run.load.connections.iter().copied().max().unwrap_or_default();
            let name = format!("{}-command", run.name);
            let devices = Devices::subscribed(count, &run.edges, &run.contact, &name, run.load.bytes).await?;
            let operators = |count| Ok(devices.operators(count, run.load.seed));
            return rows(&run.load, "command to notify", operators).await;
        }
        RequestKind::Create => (Work::Create, "create".to_owned()),
        RequestKind::Latest => (Work::Latest, "latest".to_owned()),
        RequestKind::Mix => {
            (Work::Mix { reads_percent: run.reads_percent }, format!("mix {}% reads", run.reads_percent))
        }
    };
    let containers: Rc<[Container]> = if run.no_set_up {
        Rc::from([Container::new(&run.edges[0], "/m2m/nothing", "/m2m/nothing", run.load.bytes)])
    } else {
        set_up(&run.edges[0], &run.name, run.containers, run.load.bytes).await?.into()
    };
    let load = run.load;
    rows(&load, &name, |count| Ok(HttpWorker::many(&run.edges, &containers, work, count, load.seed))).await
}

async fn put(options: Etcd) -> Result<(), String> {
    let load = options.load;
    rows(&load, "etcd put", |count| {
        etcd::workers(&options.endpoints, count, options.channels, load.bytes, load.seed)
            .map_err(|e| e.to_string())
    })
    .await
}

async fn rows<W: Worker>(
    load: &LoadOptions,
    name: &str,
    mut workers: impl FnMut(usize) -> Result<Vec<W>, String>,
) -> Result<(), String> {
    let processes = ObservedProcesses { pids: load.pids.clone(), admins: load.admins.clone() };
    let pace = load.rate.map_or(Pace::Closed, |per_second| Pace::Fixed { per_second });
    let mut rows = Vec::new();
    for &count in &load.connections {
        let mut workers = workers(count)?;
        let duration = Duration::from_secs_f64(load.seconds);
        drive(&mut workers, pace, duration / 5).await;
        let before = processes.sample().await.map_err(|e| e.to_string())?;
        let measurement: Measurement = drive(&mut workers, pace, duration).await;
        let after = processes.sample().await.map_err(|e| e.to_string())?;
        rows.push(Row::new(name, count, &measurement, processes.usage(&before, &after)));
    }
    if load.json {
        println!("{}", serde_json::to_string_pretty(&rows).map_err(|e| e.to_string())?);
    } else {
        println!("{}", table(&rows));
    }
    Ok(())
}
