//! The operator's command line, `banyan ctl`: queries nodes over gRPC and prints the responses as tables or JSON.
//! [`init`] writes all files for a machine, [`certs`] writes only certificates, and [`secrets`] creates Kubernetes
//! Secrets. [`profile`] saves options.

mod audit;
mod backup;
mod campaign;
pub mod certs;
mod check;
mod client;
mod definitions;
mod device;
mod device_ca;
mod edges;
mod encryption;
mod explain;
mod failover;
mod feature;
mod flex;
mod gateway;
pub mod init;
mod keys;
mod leave;
mod members;
mod new_files;
mod object;
mod output;
mod place;
mod preset;
pub mod profile;
mod progress;
mod recover;
mod registry;
mod renamed;
mod restore;
mod review;
mod saf;
mod sealed;
pub mod secrets;
mod shard_time;
mod status;
mod table;
mod template;
mod token;
mod top;
mod tree;
mod usage;
mod verify;

#[cfg(test)]
mod tests;

pub use sealed::FileError;

use crate::{members::Members, output::Output};
use banyan_backup::Place;
use banyan_client::{Actor, Tls, TransportError, admin};
use banyan_http::SendError;
use banyan_model::{Scl, Timestamp};
use banyan_net::tls::TlsError;
use banyan_proto::v1::{
    KeysQuestion, NodeStatus, StatusRequest, StepDownRequest, admin_client::AdminClient, keys_answer,
    keys_question,
};
use clap::{Args, Subcommand};
use futures_util::future::LocalBoxFuture;
use std::{error::Error, io, path::PathBuf, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, transport::Channel};

/// RPC timeout; a step-down adds its own deadline.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between connection attempts.
const CONNECT_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Timeout for key requests; the node's own timeout is one minute.
const KEYS_TIMEOUT: Duration = Duration::from_secs(70);

/// Options of `banyan ctl`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Output format
    #[arg(long, short, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    output: Output,
    /// Profile with saved options; see `banyan profile ls`
    #[arg(long = "profile", env = "BANYAN_PROFILE", global = true, value_name = "NAME")]
    _profile: Option<String>,
    #[command(flatten)]
    _connection: EarlyOptions,
    #[command(subcommand)]
    command: Command,
}

/// Duplicates the options of [`NodeArguments`], so that they can also appear before the subcommand. clap passes their
/// values on to the subcommand's options of the same name.
#[derive(Args, Debug)]
struct EarlyOptions {
    #[arg(long, global = true, hide = true, value_parser = address)]
    node: Option<String>,
    #[arg(long, global = true, hide = true)]
    connect_seconds: Option<u32>,
    #[arg(long, global = true, hide = true)]
    ca: Option<PathBuf>,
    #[arg(long, global = true, hide = true)]
    certificate: Option<PathBuf>,
    #[arg(long, global = true, hide = true)]
    key: Option<PathBuf>,
}

impl Arguments {
    /// Returns true if the output, including errors, is JSON.
    pub fn prints_json(&self) -> bool {
        matches!(self.output, Output::Json)
    }
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Show members, shards, leaders, replication progress and moves, as reported by every member
    ///
    /// Example: banyan ctl status -o json | jq '.groups[] | select(.state == "leaderless")'
    Status {
        /// Query only this node, for its own state, groups and storage
        #[arg(long)]
        here: bool,
        /// Exit with 3 and list the unresponsive members, if there are any
        #[arg(long, conflicts_with = "here")]
        expect_all: bool,
        /// List all members and groups; by default, each table shows 100 rows, starting with those that need attention
        #[arg(long, conflicts_with = "here")]
        all: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show a live, full-screen view of members, shards, leaders, rates, latencies, queues, moves and deliveries
    ///
    /// Press `?` for the key bindings and `q` to quit. Without a terminal, prints the current state once and exits.
    ///
    /// Example: banyan ctl top --node node-0:7000 node-1:7000
    #[command(verbatim_doc_comment)]
    Top(top::Top),
    /// List the edges, with their connections and their requests in the last minute
    ///
    /// Edges with `egress.slots` set to 0 are not listed.
    Edges {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Transfer a node's leaderships to other members, before stopping it
    StepDown {
        #[command(flatten)]
        node: NodeArguments,
        /// Timeout for the leadership transfers, in milliseconds
        #[arg(long, default_value_t = 5_000, value_name = "MILLISECONDS")]
        deadline_ms: u32,
    },
    /// Move, split and merge shards, and transfer their leadership
    #[command(subcommand)]
    Shard(place::ShardCommand),
    /// Drain, replace and remove members
    #[command(subcommand)]
    Node(place::NodeCommand),
    /// Recover a cluster that has permanently lost its quorum (may lose acknowledged writes)
    ///
    /// Without `--lost`, this is a dry run: it reports which groups have no quorum, what remains of each, and
    /// what may be lost. With `--lost`, it prints the same report and asks for confirmation before it acts.
    ///
    /// Example: banyan ctl recover --lost node-1:7000 --lost node-2:7000 --node node-0:7000
    #[command(verbatim_doc_comment)]
    Recover(recover::Recover),
    /// List features of newer releases, and enable them
    #[command(subcommand)]
    Feature(feature::Command),
    /// Manage the root keys of M2M nodes
    #[command(subcommand)]
    Keys(keys::Command),
    /// Manage the bearer tokens of applications
    #[command(subcommand)]
    Token(token::Command),
    /// List the applications and devices that store the most data
    Usage {
        #[command(flatten)]
        node: NodeArguments,
        /// Number of subtrees to list
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        top: u32,
    },
    /// List the store-and-forward requests for unreachable SCLs, by SCL and requestingEntity
    Saf {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Import, find, block and configure devices, and execute commands on them
    #[command(subcommand)]
    Device(device::Command),
    /// List, show, disconnect and trace MQTT clients
    ///
    /// Example: banyan ctl client show plug-1
    #[command(subcommand)]
    Client(client::Command),
    /// Add gateways
    #[command(subcommand)]
    Gateway(gateway::Command),
    /// Keep the settings of many devices as desired
    #[command(subcommand)]
    Preset(preset::Command),
    /// Manage LwM2M object definitions: the names, types and units of resources
    #[command(subcommand)]
    Object(object::Command),
    /// Manage oneM2M flexContainer definitions: their attributes and children
    #[command(subcommand)]
    Flex(flex::Command),
    /// Show who has changed what, and when
    ///
    /// Example: banyan ctl audit --since 1d --device box-7
    Audit(audit::Audit),
    /// Execute a command on many devices in stages, and stop if too many fail
    #[command(subcommand)]
    Campaign(campaign::Command),
    /// Run an end-to-end test through an edge: register an application, write, read, discover, and clean up
    ///
    /// Example: banyan ctl check --edge https://nscl.example.com:8443
    Check(check::Check),
    /// Show whether an entity may access a resource, and which accessRight applies; exits with 1 if access is denied
    ///
    /// Example: banyan ctl explain --from meterReader --method retrieve /m2m/applications/heating/containers/DATA
    Explain(explain::Explain),
    /// Back up the running cluster to a directory or an object store
    ///
    /// For `s3://bucket/prefix`, the usual environment variables set the credentials and endpoint:
    /// AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, and AWS_ENDPOINT_URL for other S3-compatible stores.
    ///
    /// Example: banyan ctl backup s3://backups/monday --node node-0:7000
    #[command(verbatim_doc_comment)]
    Backup {
        /// Directory (created if missing) or s3://bucket/prefix; must not already contain a backup
        place: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Restore a deleted application, gateway or container from an earlier time, while the cluster runs
    ///
    /// Adds the resources that are missing, and leaves the others as they are. To continue after an interruption, run
    /// the command again with the same time and without --replace.
    ///
    /// Example: banyan ctl restore /m2m/applications/heating --at 2026-12-01T09:41:00Z --dry-run
    Restore(restore::Restore),
    /// Make a read-only restored cluster accept writes, and fence the cluster that it replaces; or cancel a demotion
    ///
    /// The old cluster becomes permanently read-only. Never promote a rehearsal.
    Promote {
        /// Also if the old cluster still runs or has later writes, or its archive is unreachable
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Make the cluster read-only for a planned move, and wait until its archive has every write
    ///
    /// Prints the settings for the new cluster. `banyan ctl promote` on this cluster cancels the move.
    Demote {
        /// Maximum time to wait
        #[arg(long, default_value_t = 600, value_name = "SECONDS")]
        wait_s: u32,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Verify that a backup is complete and intact; exits with 1 if it is not
    ///
    /// For the archive of a continuous backup, also prints the times that can be restored.
    Verify {
        /// Directory or s3://bucket/prefix
        place: PathBuf,
    },
}

#[derive(Args, Clone, Debug)]
struct NodeArguments {
    /// Address of the node's gRPC port, host:port
    #[arg(long, env = "BANYAN_NODE", default_value = "127.0.0.1:7000", value_name = "HOST:PORT", value_parser = address)]
    node: String,
    /// Seconds to retry connecting, counted from the start of the command; 0 disables retries
    #[arg(long, env = "BANYAN_CONNECT_SECONDS", default_value_t = 0, value_name = "SECONDS")]
    connect_seconds: u32,
    #[arg(skip = Instant::now())]
    start: Instant,
    #[command(flatten)]
    tls: TlsArguments,
}

/// Rejects an empty address, which typically comes from an unset variable in a script.
fn address(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("--node or BANYAN_NODE must be host:port, such as node-0:7000"),
        address => Ok(address.to_owned()),
    }
}

/// TLS options for connections to nodes.
#[derive(Args, Clone, Debug, Default)]
struct TlsArguments {
    /// CA certificates of the cluster, PEM; without --ca, --certificate and --key the connection is not encrypted
    #[arg(long, env = "BANYAN_CA", requires_all = ["certificate", "key"], value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Certificate of a node or an edge, PEM
    #[arg(long, env = "BANYAN_CERTIFICATE", requires_all = ["ca", "key"], value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// Private key of the certificate, PEM
    #[arg(long, env = "BANYAN_KEY", requires_all = ["ca", "certificate"], value_name = "FILE")]
    key: Option<PathBuf>,
}

impl TlsArguments {
    fn files(&self) -> Option<Tls> {
        match (&self.ca, &self.certificate, &self.key) {
            (Some(ca), Some(certificate), Some(key)) => {
                Some(Tls { ca: ca.clone(), certificate: certificate.clone(), key: key.clone() })
            }
            _ => None,
        }
    }
}

/// Failure of a command.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    /// The node cannot be reached.
    #[error("{node} is not reachable")]
    Transport {
        /// The node.
        node: String,
        /// The cause.
        #[source]
        source: TransportError,
    },
    /// The node expects TLS, and the command has no certificates.
    #[error(
        "{0} requires TLS: pass --ca, --certificate and --key, set BANYAN_CA, BANYAN_CERTIFICATE and BANYAN_KEY, or use a --profile that has them"
    )]
    TlsExpected(String),
    /// The node does not use TLS, but the command has certificates.
    #[error(
        "{0} does not use TLS: omit --ca, --certificate and --key, and unset BANYAN_CA, BANYAN_CERTIFICATE and BANYAN_KEY; --profile '' ignores saved options"
    )]
    PlaintextExpected(String),
    /// The node rejected the request, or could not complete it.
    #[error("{node} {}: {}: {}", verdict(status), status.code(), status.message())]
    Refused {
        /// The node.
        node: String,
        /// Its status and message.
        status: Box<Status>,
    },
    /// The connection was lost before the response arrived.
    #[error(
        "lost the connection to {node} before it responded, so the command may have been executed; check `banyan ctl status`"
    )]
    Unanswered {
        /// The node.
        node: String,
        /// The cause.
        #[source]
        source: Box<Status>,
    },
    /// The request to the node timed out.
    #[error("request to {0} timed out")]
    Timeout(String),
    /// Some members did not respond, although all were expected to.
    #[error("unresponsive members: {}", .0.join(", "))]
    Missing(Vec<String>),
    /// The node is still a leader after the step-down.
    #[error("the node still leads {0} groups")]
    StillLeads(usize),
    /// Some members did not respond, so the output is incomplete.
    #[error("{0} members did not respond; the list omits the shards that they lead")]
    Silent(usize),
    /// The response does not match the request, because the node runs another release.
    #[error("unexpected response from {0}; it may run a different release")]
    Unexpected(String),
    /// A file cannot be read or written.
    #[error("failed to access {}", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The content of a key file is invalid.
    #[error("cannot use {}", file.display())]
    Keys {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: FileError,
    },
    /// The cluster rejected some keys of an import.
    #[error("{0} keys were rejected")]
    NotTaken(usize),
    /// The cluster does not know this M2M node.
    #[error("M2M node {0} not found")]
    NoSuchNode(String),
    /// No member has this ID or address.
    #[error("member {0} not found; `banyan ctl status` lists the member IDs and addresses")]
    NoSuchMember(String),
    /// The requested placement or operation is not possible.
    #[error("rejected: {0}")]
    NotPlaced(String),
    /// The metadata group has no leader, so placement cannot change.
    #[error("rejected: the metadata group has no leader; it needs a quorum of its voters")]
    Leaderless,
    /// The metadata group had no leader until the wait timed out.
    #[error(
        "not done: the metadata group has no leader; restore a quorum of its voters, then run the command again"
    )]
    NotLeft,
    /// The change is recorded and still in progress, but the wait timed out.
    #[error("not done yet, continuing in the background: {0}")]
    NotDone(String),
    /// The node does not have the cluster's settings yet, including the path of sclBase.
    #[error("{0} has not joined a cluster yet")]
    NotFounded(String),
    /// A group has no leader.
    #[error("group {0} has no leader")]
    NoLeader(u64),
    /// The copy of a group was interrupted.
    #[error("failed to copy group {group} from {node}: {why}")]
    Broken {
        /// The group.
        group: u64,
        /// The node.
        node: String,
        /// The cause.
        why: String,
    },
    /// The shard map or the cluster changed during the backup.
    #[error("the shard map or the cluster ID changed during the backup; run the backup again")]
    ShardsChanged,
    /// The address of a backup is invalid.
    #[error("cannot access the backup")]
    Place(#[from] banyan_backup::PlaceError),
    /// A backup cannot be written.
    #[error("failed to create the backup")]
    Backup(#[from] banyan_backup::WriteError),
    /// The backup cannot be opened.
    #[error("failed to open the backup")]
    NoBackup(#[from] banyan_backup::OpenError),
    /// Backup files are missing or corrupt.
    #[error("{0} backup files are missing or corrupt; the backup cannot be restored")]
    Faults(usize),
    /// The address is invalid or belongs to another SCL.
    #[error("{0} is not below the sclBase of this SCL")]
    Elsewhere(String),
    /// The explained request would be rejected.
    #[error("the request would be rejected with {0}")]
    NotAllowed(String),
    /// The profiles cannot be used.
    #[error(transparent)]
    Profile(#[from] profile::ProfileError),
    /// A step of `banyan ctl check` failed.
    #[error("failed to {step}; check {look}")]
    Check {
        /// The step.
        step: &'static str,
        /// A hint on what to check.
        look: &'static str,
        /// The failure itself.
        #[source]
        source: Box<CtlError>,
    },
    /// The CA certificates for the edge cannot be used.
    #[error("failed to set up TLS for the connection to the edge")]
    EdgeCa(#[source] TlsError),
    /// The SCL's path does not form a valid URL.
    #[error("cannot build a valid request for {0}")]
    EdgeAddress(String),
    /// The edge did not respond.
    #[error("no response from the edge")]
    EdgeSilent(#[source] SendError),
    /// The edge returned an error, or a response that a working SCL would not return.
    #[error("the edge returned {status}: {said}")]
    EdgeAnswered {
        /// The HTTP status.
        status: u16,
        /// The body.
        said: String,
    },
    /// The operating system's random number generator failed.
    #[error("failed to generate random numbers")]
    Random,
    /// The terminal cannot show a live view.
    #[error("cannot use the terminal; pass --once to print the current state as text")]
    Terminal(#[source] io::Error),
    /// Standard output cannot be written.
    #[error("failed to write to standard output")]
    Print(#[source] io::Error),
}

impl CtlError {
    /// Returns the process exit code: 3 if a node or member did not respond, 4 if the request was rejected, 5 if the
    /// change is still in progress after the wait, and 1 otherwise.
    pub fn exit_code(&self) -> u8 {
        match self {
            CtlError::Check { source, .. } => source.exit_code(),
            CtlError::Transport { .. }
            | CtlError::Unanswered { .. }
            | CtlError::TlsExpected(_)
            | CtlError::PlaintextExpected(_)
            | CtlError::Timeout(_)
            | CtlError::Missing(_) => 3,
            CtlError::Refused { status, .. } if is_outcome_unknown(status) => 3,
            CtlError::Refused { .. } | CtlError::NotPlaced(_) | CtlError::Leaderless => 4,
            CtlError::NotDone(_) | CtlError::NotLeft | CtlError::StillLeads(_) => 5,
            _ => 1,
        }
    }
}

/// Returns true if a request may take effect despite this status, as when its log entry is waiting for a quorum.
fn is_outcome_unknown(status: &Status) -> bool {
    matches!(status.code(), tonic::Code::Unavailable | tonic::Code::DeadlineExceeded)
}

fn verdict(status: &Status) -> &'static str {
    if is_outcome_unknown(status) {
        "could not complete the request, which may still take effect"
    } else {
        "rejected the request"
    }
}

/// Runs the command and prints the result.
///
/// # Errors
/// [`CtlError`].
pub fn run(arguments: Arguments) -> LocalBoxFuture<'static, Result<(), CtlError>> {
    Box::pin(audit::actor().run(run_command(arguments)))
}

async fn run_command(arguments: Arguments) -> Result<(), CtlError> {
    let Arguments { output, command, .. } = arguments;
    if output == Output::Csv
        && !matches!(command, Command::Audit(_) | Command::Device(device::Command::List(_)))
    {
        return Err(CtlError::NotPlaced(
            "-o csv is supported only by `device list` and `audit`; use -o json".to_owned(),
        ));
    }
    match command {
        Command::Status { here: false, expect_all, all, node } => {
            let members = Members::find(&node).await?;
            let cluster = status::Cluster::of(members.directory(), &members.answers);
            let shards_ahead_ms = &shard_time::ahead(&members.answers);
            let failover =
                &banyan_client::internal::FailoverStatus::of(members.directory().as_ref(), &members.answers);
            output.print(status::Report { cluster: &cluster, shards_ahead_ms, failover }, || {
                status::shown(
                    &cluster,
                    &failover::status_lines(failover),
                    if all { usize::MAX } else { status::ROWS_MAX },
                ) + &shard_time::attention(shards_ahead_ms)
            })?;
            let silent = status::silent(&cluster);
            if expect_all && !silent.is_empty() {
                return Err(CtlError::Missing(silent));
            }
        }
        Command::Status { here: true, node, .. } => {
            let status = node.ask(TIMEOUT, None).await?;
            output.print(status::here(&status), || table::status(&status))?;
        }
        Command::Top(top) => top::run(top, output).await?,
        Command::Edges { node } => edges::run(&node, output).await?,
        Command::Shard(command) => place::shard(command, output).await?,
        Command::Node(command) => place::node(command, output).await?,
        Command::Recover(command) => recover::run(command, output).await?,
        Command::Feature(command) => feature::run(command, output).await?,
        Command::Keys(command) => keys::run(command, output).await?,
        Command::Token(command) => token::run(command, output).await?,
        Command::Usage { node, top } => usage::run(&node, top, output).await?,
        Command::Saf { node } => saf::run(&node, output).await?,
        Command::Device(command) => device::run(command, output).await?,
        Command::Client(command) => client::run(command, output).await?,
        Command::Gateway(command) => gateway::run(command, output).await?,
        Command::Preset(command) => preset::run(command, output).await?,
        Command::Object(command) => object::run(command, output).await?,
        Command::Flex(command) => flex::run(command, output).await?,
        Command::Audit(audit) => audit::run(audit, output).await?,
        Command::Campaign(command) => campaign::run(command, output).await?,
        Command::Check(check) => check::run(check, output).await?,
        Command::Explain(explain) => explain::run(explain, output).await?,
        Command::Backup { place, node } => backup::run(Place::at(&place)?, &node, output).await?,
        Command::Restore(restore) => restore::run(restore, output).await?,
        Command::Promote { force, node } => failover::promote(force, &node, output).await?,
        Command::Demote { wait_s, node } => {
            failover::demote(Duration::from_secs(wait_s.into()), &node, output).await?
        }
        Command::Verify { place } => verify::run(Place::at(&place)?, output).await?,
        Command::StepDown { node, deadline_ms } => {
            let wait = TIMEOUT + Duration::from_millis(deadline_ms.into());
            let status = node.ask(wait, Some(StepDownRequest { deadline_ms })).await?;
            output.print(status::here(&status), || table::status(&status))?;
            let groups_led = status.groups.iter().filter(|group| group.role == "Leader").count();
            if groups_led > 0 {
                return Err(CtlError::StillLeads(groups_led));
            }
        }
    }
    Ok(())
}

impl NodeArguments {
    /// Returns the same options for another node.
    fn at(&self, address: &str) -> NodeArguments {
        NodeArguments { node: address.to_owned(), ..self.clone() }
    }

    /// Returns the node's status, after a step-down if one is requested.
    async fn ask(&self, wait: Duration, step_down: Option<StepDownRequest>) -> Result<NodeStatus, CtlError> {
        self.within(wait, async |mut admin| match step_down {
            None => admin.status(StatusRequest::default()).await,
            Some(request) => admin.step_down(request).await,
        })
        .await
    }

    async fn status(&self, request: StatusRequest) -> Result<NodeStatus, CtlError> {
        self.within(TIMEOUT, async |mut admin| admin.status(request).await).await
    }

    /// Returns the SCL's ID and base path.
    async fn scl(&self) -> Result<Scl, CtlError> {
        let settings = self.ask(TIMEOUT, None).await?.directory.and_then(|directory| directory.settings);
        let settings = settings.ok_or_else(|| CtlError::NotFounded(self.node.clone()))?;
        Ok(Scl {
            id: settings.scl_id,
            base: settings.scl_base,
            authorities: settings.authorities,
            founded_at: Timestamp(settings.founded_at_ms),
        })
    }

    /// Sends a request to the key group and returns the response.
    async fn keys(&self, kind: keys_question::Kind) -> Result<Option<keys_answer::Kind>, CtlError> {
        let question = KeysQuestion { kind: Some(kind) };
        Ok(self
            .within(KEYS_TIMEOUT, async |mut admin| admin.keys(Actor::request(question)).await)
            .await?
            .kind)
    }

    async fn within<T>(
        &self,
        wait: Duration,
        question: impl AsyncFnOnce(AdminClient<Channel>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, CtlError> {
        self.call_with_timeout(wait, async |channel| question(admin(channel)).await).await
    }

    /// Sends an RPC over a new connection.
    async fn call_with_timeout<T>(
        &self,
        wait: Duration,
        question: impl AsyncFnOnce(Channel) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, CtlError> {
        let exchange = async {
            let channel = self.connect().await?;
            match question(channel).await {
                Ok(response) => Ok(response.into_inner()),
                Err(status) => Err(self.explained(self.refused(status)).await),
            }
        };
        timeout(wait + self.connect_time_left(), exchange)
            .await
            .map_err(|_| CtlError::Timeout(self.node.clone()))?
    }

    /// Returns the remaining time for connection attempts.
    fn connect_time_left(&self) -> Duration {
        Duration::from_secs(self.connect_seconds.into()).saturating_sub(self.start.elapsed())
    }

    async fn connect(&self) -> Result<Channel, CtlError> {
        let tls = self.tls.files();
        loop {
            let source = match banyan_client::connect(&self.node, tls.as_ref()).await {
                Ok(channel) => return Ok(channel),
                Err(source) => source,
            };
            match self.explained(CtlError::Transport { node: self.node.clone(), source }).await {
                CtlError::Transport { source: TransportError::Connection(_), .. }
                    if !self.connect_time_left().is_zero() =>
                {
                    sleep(CONNECT_RETRY_DELAY).await;
                }
                error => return Err(error),
            }
        }
    }

    fn refused(&self, status: Status) -> CtlError {
        let node = self.node.clone();
        let source = Box::new(status);
        // A status sent by the node has no source, unlike a status that tonic creates for a broken connection.
        if source.source().is_some() {
            CtlError::Unanswered { node, source }
        } else {
            CtlError::Refused { node, status: source }
        }
    }

    fn unexpected(&self) -> CtlError {
        CtlError::Unexpected(self.node.clone())
    }
}
