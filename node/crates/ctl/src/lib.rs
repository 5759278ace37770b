//! The operator's command line, `banyan ctl`: asks nodes over their gRPC ports and prints the answers as a table or as
//! JSON. [`init`] writes all files for a machine, [`certs`] only certificates, and [`secrets`] makes them Secrets of
//! Kubernetes. [`profile`] saves options.

mod backup;
mod campaign;
pub mod certs;
mod check;
mod device;
mod edges;
mod encryption;
mod explain;
mod feature;
pub mod init;
mod keys;
mod leave;
mod members;
mod new_files;
mod output;
mod place;
pub mod profile;
mod progress;
mod recover;
mod renamed;
mod saf;
mod sealed;
pub mod secrets;
mod status;
mod table;
mod token;
mod top;
mod tree;

#[cfg(test)]
mod tests;

pub use sealed::FileError;

use crate::{members::Members, output::Output};
use banyan_backup::Place;
use banyan_client::{Tls, TransportError, admin};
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

/// Time limit for a question; a step-down adds its own deadline.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two attempts to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Time limit for a question about keys: a node allows itself a minute.
const KEYS_TIMEOUT: Duration = Duration::from_secs(70);

/// Options of `banyan ctl`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Output format
    #[arg(long, short, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    output: Output,
    /// Saved options, as `banyan profile ls` lists them
    #[arg(long = "profile", env = "BANYAN_PROFILE", global = true, value_name = "NAME")]
    _profile: Option<String>,
    #[command(flatten)]
    _connection: EarlyOptions,
    #[command(subcommand)]
    command: Command,
}

/// The options of [`NodeArguments`], so that they may stand before the subcommand, too. clap passes their values on to the
/// subcommand's options of the same name.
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
    /// Returns true if the output, and so the reason of a failure, is JSON.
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
        /// Ask only this node: its own state, its groups and its storage
        #[arg(long)]
        here: bool,
        /// Exit with 3 if a member does not answer, and name it
        #[arg(long, conflicts_with = "here")]
        expect_all: bool,
        /// List all members and groups, not only the first hundred of each that need a hand
        #[arg(long, conflicts_with = "here")]
        all: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show members, shards, leaders, rates, latencies, queues, moves and deliveries live, in full screen
    ///
    /// `?` lists the keys, `q` quits. Without a terminal it prints the current state once and exits.
    ///
    /// Example: banyan ctl top --node node-0:7000 node-1:7000
    #[command(verbatim_doc_comment)]
    Top(top::Top),
    /// List the edges, with their connections and the requests of the last minute
    ///
    /// An edge whose setting `egress.slots` is 0 is not in the list.
    Edges {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Make a node hand over its leaderships, before it is stopped
    StepDown {
        #[command(flatten)]
        node: NodeArguments,
        /// Time limit for the hand-over, in milliseconds
        #[arg(long, default_value_t = 5_000, value_name = "MILLISECONDS")]
        deadline_ms: u32,
    },
    /// Move, split and re-lead shards
    #[command(subcommand)]
    Shard(place::ShardCommand),
    /// Drain, replace and remove members
    #[command(subcommand)]
    Node(place::NodeCommand),
    /// Recover a cluster that has permanently lost a majority (may lose acknowledged writes)
    ///
    /// Without `--lost` it changes nothing: it reports which groups have no majority, what is left of each and what may
    /// be lost. With `--lost` it reports the same and asks for confirmation before it acts.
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
    /// List the requests stored for unreachable SCLs, by SCL and requestingEntity
    Saf {
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show managed devices, and execute their commands
    #[command(subcommand)]
    Device(device::Command),
    /// Execute a command on a whole group of devices, in stages, until too many fail
    #[command(subcommand)]
    Campaign(campaign::Command),
    /// Test the whole path through an edge: register an application, write, read, discover, and clean up
    ///
    /// Example: banyan ctl check --edge https://nscl.example.com:8443
    Check(check::Check),
    /// Show whether an entity may access a resource, and which accessRight decides that; exit with 1 if it may not
    ///
    /// Example: banyan ctl explain --from meterReader --method retrieve /m2m/applications/heating/containers/DATA
    Explain(explain::Explain),
    /// Copy the state of the whole cluster into a folder or an object store, while the cluster serves
    ///
    /// For `s3://bucket/prefix` the usual variables give credentials and endpoint: AWS_ACCESS_KEY_ID,
    /// AWS_SECRET_ACCESS_KEY, AWS_REGION, and AWS_ENDPOINT_URL for a store that is not Amazon's.
    ///
    /// Example: banyan ctl backup s3://backups/monday --node node-0:7000
    #[command(verbatim_doc_comment)]
    Backup {
        /// Folder (created if missing) or s3://bucket/prefix; must not hold a backup yet
        place: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Check that a backup is complete and undamaged; exit with 1 if it is not
    Verify {
        /// Folder or s3://bucket/prefix
        place: PathBuf,
    },
}

#[derive(Args, Clone, Debug)]
struct NodeArguments {
    /// Address of the node's gRPC port, host:port
    #[arg(long, env = "BANYAN_NODE", default_value = "127.0.0.1:7000", value_name = "HOST:PORT", value_parser = address)]
    node: String,
    /// Seconds to keep trying to connect, from the start of the command; 0 tries once
    #[arg(long, env = "BANYAN_CONNECT_SECONDS", default_value_t = 0, value_name = "SECONDS")]
    connect_seconds: u32,
    #[arg(skip = Instant::now())]
    start: Instant,
    #[command(flatten)]
    tls: TlsArguments,
}

/// Refuses an empty address, as a script has it whose variable is not set.
fn address(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("--node or BANYAN_NODE must be host:port, as node-0:7000"),
        address => Ok(address.to_owned()),
    }
}

/// Options for TLS between the command and nodes.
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
        "{0} expects TLS: give --ca, --certificate and --key, set BANYAN_CA, BANYAN_CERTIFICATE and BANYAN_KEY, or use a --profile that has them"
    )]
    TlsExpected(String),
    /// The node does not encrypt its port, and the command has certificates.
    #[error(
        "{0} does not use TLS: leave out --ca, --certificate and --key, and unset BANYAN_CA, BANYAN_CERTIFICATE and BANYAN_KEY; --profile '' uses no saved ones"
    )]
    PlaintextExpected(String),
    /// The node refused the request.
    #[error("{node} refuses: {}: {}", status.code(), status.message())]
    Refused {
        /// The node.
        node: String,
        /// Its status and message.
        status: Box<Status>,
    },
    /// The connection broke before the answer came.
    #[error(
        "the connection to {node} broke before it answered, so the command may have been carried out: `banyan ctl status` shows it"
    )]
    Unanswered {
        /// The node.
        node: String,
        /// The cause.
        #[source]
        source: Box<Status>,
    },
    /// The node does not answer in time.
    #[error("{0} does not answer in time")]
    Timeout(String),
    /// Members that do not answer although all of them should.
    #[error("members that do not answer: {}", .0.join(", "))]
    Missing(Vec<String>),
    /// The node is still a leader after the step-down.
    #[error("the node still leads {0} groups")]
    StillLeads(usize),
    /// Members that do not answer, so that their part is missing in the output.
    #[error("{0} members do not answer: what they lead is not in the list")]
    Silent(usize),
    /// The answer does not match the question: the node runs another release.
    #[error("{0} answers something else than was asked")]
    Unexpected(String),
    /// A file cannot be read or written.
    #[error("{} cannot be used", file.display())]
    File {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The content of a key file is invalid.
    #[error("{} cannot be used", file.display())]
    Keys {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: FileError,
    },
    /// The cluster refused some keys of an import.
    #[error("{0} keys were refused")]
    NotTaken(usize),
    /// The cluster does not know this M2M node.
    #[error("there is no M2M node {0}")]
    NoSuchNode(String),
    /// No member has this number or address.
    #[error("there is no member {0}: `banyan ctl status` shows their numbers and addresses")]
    NoSuchMember(String),
    /// The requested placement is not possible.
    #[error("refused: {0}")]
    NotPlaced(String),
    /// The directory has no leader, so that no placement can be changed.
    #[error("refused: nobody leads the directory: a majority of its voters is needed")]
    Leaderless,
    /// The directory had no leader until the wait was over.
    #[error(
        "not done: nobody leads the directory, a majority of its voters is needed; then give the command again"
    )]
    NotLeft,
    /// The change is recorded and continues, but was not done when the wait was over.
    #[error("not done yet, but it goes on: {0}")]
    NotDone(String),
    /// The node does not know the cluster's settings yet, and so not the path of sclBase.
    #[error("{0} has not heard of a cluster yet")]
    NotFounded(String),
    /// A group has no leader.
    #[error("no member leads group {0}")]
    NoLeader(u64),
    /// The copy of a group broke off.
    #[error("the copy of group {group} from {node} broke off: {why}")]
    Broken {
        /// The group.
        group: u64,
        /// The node.
        node: String,
        /// The cause.
        why: String,
    },
    /// The shard map or the cluster changed during the backup.
    #[error("the shards were changed meanwhile, or it is another cluster: make the backup again")]
    ShardsChanged,
    /// The address of a backup is invalid.
    #[error("no backup")]
    Place(#[from] banyan_backup::PlaceError),
    /// A backup cannot be written.
    #[error("no backup was made")]
    Backup(#[from] banyan_backup::WriteError),
    /// The backup cannot be opened.
    #[error("no backup")]
    NoBackup(#[from] banyan_backup::OpenError),
    /// Files of the backup are missing or damaged.
    #[error("{0} files of the backup are missing or damaged: it cannot be restored")]
    Faults(usize),
    /// The address is invalid or belongs to another SCL.
    #[error("{0} is not below the sclBase of this SCL")]
    Elsewhere(String),
    /// The explained request would be refused.
    #[error("the request would be refused with {0}")]
    NotAllowed(String),
    /// The profiles cannot be used.
    #[error(transparent)]
    Profile(#[from] profile::ProfileError),
    /// A step of `banyan ctl check` failed.
    #[error("failed to {step}: look at {look}")]
    Check {
        /// The step.
        step: &'static str,
        /// A hint where to look for the cause.
        look: &'static str,
        /// The failure itself.
        #[source]
        source: Box<CtlError>,
    },
    /// The CA certificates for the edge cannot be used.
    #[error("the edge's certificate cannot be checked")]
    EdgeCa(#[source] TlsError),
    /// The name of the SCL makes no valid address.
    #[error("{0} cannot be asked for")]
    EdgeAddress(String),
    /// The edge does not answer.
    #[error("the edge does not answer")]
    EdgeSilent(#[source] SendError),
    /// The edge answered with an error, or with something that a working SCL does not answer.
    #[error("the edge answered {status}: {said}")]
    EdgeAnswered {
        /// The HTTP status.
        status: u16,
        /// The body.
        said: String,
    },
    /// The operating system gives no random numbers.
    #[error("no random numbers can be drawn")]
    Random,
    /// The terminal cannot show a live view.
    #[error("the terminal cannot be used: --once prints what there is as text")]
    Terminal(#[source] io::Error),
    /// Standard output cannot be written.
    #[error("the answer cannot be printed")]
    Print(#[source] io::Error),
}

impl CtlError {
    /// Returns the exit code of the process: 3 if a node or member does not answer, 4 if the request was refused, 5 if
    /// the change continues but was not done when the wait was over, else 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            CtlError::Check { source, .. } => source.exit_code(),
            CtlError::Transport { .. }
            | CtlError::Unanswered { .. }
            | CtlError::TlsExpected(_)
            | CtlError::PlaintextExpected(_)
            | CtlError::Timeout(_)
            | CtlError::Missing(_) => 3,
            CtlError::Refused { .. } | CtlError::NotPlaced(_) | CtlError::Leaderless => 4,
            CtlError::NotDone(_) | CtlError::NotLeft | CtlError::StillLeads(_) => 5,
            _ => 1,
        }
    }
}

/// Runs the command and prints the answer.
///
/// # Errors
/// [`CtlError`].
pub fn run(arguments: Arguments) -> LocalBoxFuture<'static, Result<(), CtlError>> {
    Box::pin(ask_and_print(arguments))
}

async fn ask_and_print(arguments: Arguments) -> Result<(), CtlError> {
    let Arguments { output, command, .. } = arguments;
    match command {
        Command::Status { here: false, expect_all, all, node } => {
            let members = Members::find(&node).await?;
            let cluster = status::Cluster::of(members.directory(), &members.answers);
            output.print(&cluster, || {
                status::shown(&cluster, if all { usize::MAX } else { status::ROWS_MAX })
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
        Command::Saf { node } => saf::run(&node, output).await?,
        Command::Device(command) => device::run(command, output).await?,
        Command::Campaign(command) => campaign::run(command, output).await?,
        Command::Check(check) => check::run(check, output).await?,
        Command::Explain(explain) => explain::run(explain, output).await?,
        Command::Backup { place, node } => backup::run(Place::at(&place)?, &node, output).await?,
        Command::Verify { place } => backup::verify(Place::at(&place)?, output).await?,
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
    /// The same options for another node.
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

    /// Returns the id and the path of the SCL.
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

    /// Returns the answer of the keys' group.
    async fn keys(&self, kind: keys_question::Kind) -> Result<Option<keys_answer::Kind>, CtlError> {
        let question = KeysQuestion { kind: Some(kind) };
        Ok(self.within(KEYS_TIMEOUT, async |mut admin| admin.keys(question).await).await?.kind)
    }

    async fn within<T>(
        &self,
        wait: Duration,
        question: impl AsyncFnOnce(AdminClient<Channel>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, CtlError> {
        self.ask_by(wait, async |channel| question(admin(channel)).await).await
    }

    /// Asks over a new connection.
    async fn ask_by<T>(
        &self,
        wait: Duration,
        question: impl AsyncFnOnce(Channel) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, CtlError> {
        let exchange = async {
            let channel = self.connect().await?;
            match question(channel).await {
                Ok(answer) => Ok(answer.into_inner()),
                Err(status) => Err(self.explained(self.refused(status)).await),
            }
        };
        timeout(wait + self.patience(), exchange).await.map_err(|_| CtlError::Timeout(self.node.clone()))?
    }

    /// Time that is left to connect.
    fn patience(&self) -> Duration {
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
                    if !self.patience().is_zero() =>
                {
                    sleep(CONNECT_PAUSE).await;
                }
                error => return Err(error),
            }
        }
    }

    fn refused(&self, status: Status) -> CtlError {
        let node = self.node.clone();
        let source = Box::new(status);
        // A status from the node has no source; one that tonic makes of a broken connection has.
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
