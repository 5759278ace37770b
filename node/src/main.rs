//! The `banyan` binary, with subcommands for a cluster member, an edge, a gateway, a local development cluster, the
//! demo and administration. Exits with 0 on success; otherwise reports the error and exits with 1 (for `ctl` see
//! [`CtlError::exit_code`], for the data commands [`DataError::exit_code`]). A service logs the error, and an
//! interactive command prints it.

use banyan::{
    config, manual,
    roles::{demo, dev, gateway, node},
    telemetry,
};
use banyan_ctl::{CtlError, profile::Profile};
use banyan_data::{DataError, ExportError};
use banyan_program::{core_dumps, exit_reason, log_filter, log_lines, open_files, output};
use clap::{
    CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ContextValue},
};
use serde_json::json;
use std::{env, error::Error, path::PathBuf, process::ExitCode, time::Duration};

/// A CREATE makes a few hundred allocations, so the allocator matters
/// (docs/decisions/0006-mimalloc-without-huge-pages.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Banyan is a replicated IoT server.
///
/// Devices send data over MQTT, CoAP or HTTP, and are managed over LwM2M, TR-069 or OMA DM. Applications read the same
/// data as time series, as live streams, or through the ETSI M2M and oneM2M APIs.
#[derive(Parser)]
#[command(name = "banyan", version = banyan_program::version!())]
struct Program {
    /// Write log lines as JSON. `RUST_LOG` sets the log level (default: `info`; `dev`: `warn`).
    #[arg(long, global = true)]
    log_json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a cluster member.
    Node(Box<config::Arguments>),
    /// Run an edge: serve HTTP, MQTT, CoAP and the device management protocols, and forward requests to the nodes.
    #[command(version = banyan_program::version!())]
    Edge(Box<banyan_edge::Arguments>),
    /// Run a gateway (GSCL): serve device applications from a local resource tree and register at an NSCL.
    Gateway(gateway::Arguments),
    /// Run three nodes, an edge and a gateway in one process on the loopback interface, to try Banyan out.
    Dev(dev::Arguments),
    /// Walk through a sample M2M scenario: send requests to an SCL in open mode, print and check every response.
    Demo {
        /// URL of the sclBase.
        #[arg(long, default_value = "http://127.0.0.1:8080/m2m", value_name = "URL")]
        url: String,
    },
    /// Generate the settings, certificates and keys for a persistent deployment on one or three machines.
    ///
    /// Example: banyan init home --host nscl.example.com
    Init(banyan_ctl::init::Arguments),
    /// Administer a cluster: status, backups, keys, tokens, moves.
    Ctl(banyan_ctl::Arguments),
    #[command(flatten)]
    Data(banyan_data::Command),
    /// List or change the limits at which containers delete their oldest values
    ///
    /// Example: banyan limits '#'
    ///
    /// Example: banyan limits 'home/#' --if-keep 90d --keep none
    Limits(Box<banyan_data::internal::Limits>),
    /// Export readings as they arrive: to Parquet files, or into a command
    ///
    /// Example: banyan export '#' --every 1h --to s3://lake/readings
    ///
    /// Example: banyan export '#' --every 10s --position pg.position --run 'psql -f postgresql.sql'
    Export(Box<banyan_data::Export>),
    /// Save options for `banyan ctl` and the data commands as a named profile.
    Profile(banyan_ctl::profile::Arguments),
    /// Generate the certificates and the key-encryption key for a new cluster.
    ///
    /// Example: banyan certs certs --host nscl.example.com
    Certs(banyan_ctl::certs::Arguments),
    /// Create the Secrets for an installation on Kubernetes; run it in a pod whose service account may create Secrets.
    ///
    /// Existing Secrets are left unchanged. The Helm chart runs this command in a job.
    Secrets(banyan_ctl::secrets::Arguments),
    /// Print a completion script for your shell.
    ///
    /// Example: banyan completions bash > /etc/bash_completion.d/banyan
    Completions {
        /// Shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Write the man pages and completion scripts of banyan and banyan-edge, for packaging.
    #[command(hide = true)]
    Manual {
        /// Output directory, which is installed as `/usr/share`.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
}

impl Command {
    /// Returns the default log filter, used when `RUST_LOG` is not set.
    fn log_filter(&self) -> &'static str {
        match self {
            Command::Dev(arguments) => arguments.log_filter(),
            // These commands print their results, which log lines would clutter.
            Command::Ctl(_) | Command::Data(_) | Command::Limits(_) | Command::Export(_) => "warn",
            _ => "info",
        }
    }

    /// Returns true for an interactive command, and false for a service or a job that runs in a cluster.
    fn is_interactive(&self) -> bool {
        match self {
            Command::Node(arguments) => arguments.check || arguments.print_config || arguments.ready,
            Command::Gateway(arguments) => arguments.ends_at_once(),
            Command::Secrets(_) => false,
            _ => true,
        }
    }
}

/// Subcommands that other servers have, with a hint for each. By spelling alone, clap would suggest `secrets` for
/// `serve`.
const SUBCOMMAND_HINTS: [(&str, &str); 5] = [
    ("serve", SERVING),
    ("server", SERVING),
    ("start", SERVING),
    ("run", SERVING),
    ("status", "`banyan ctl status` shows the state of a cluster"),
];
const SERVING: &str =
    "`banyan dev` starts a local cluster for evaluation, and `banyan node` starts a cluster member";

/// Parses the command line, with a profile's options as defaults. Prints the error and exits if the command line is
/// invalid.
fn parse(profile: Option<&Profile>) -> Program {
    let program = profile.map_or_else(Program::command, |profile| profile.fill(Program::command()));
    let matches = program.try_get_matches();
    matches.and_then(|mut matches| Program::from_arg_matches_mut(&mut matches)).unwrap_or_else(|mut error| {
        let first = env::args().nth(1);
        let hint = SUBCOMMAND_HINTS.iter().find(|(word, _)| Some(*word) == first.as_deref());
        if let Some((_, meant)) = hint.filter(|_| error.get(ContextKind::InvalidSubcommand).is_some()) {
            error.remove(ContextKind::SuggestedSubcommand);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*meant).into()]));
        }
        error.exit()
    })
}

fn main() -> ExitCode {
    let profile = Profile::with_name(env::args_os());
    let (profile_name, options) = profile.as_ref().ok().cloned().flatten().unzip();
    let program = parse(options.as_ref());
    if let Command::Edge(arguments) = program.command {
        return banyan_edge::program::run(*arguments);
    }
    let directives = log_filter::directives(program.command.log_filter());
    telemetry::start_with(&directives, program.log_json, log_lines::stderr);
    if let Some(problem) = log_filter::problem() {
        tracing::error!(problem, "RUST_LOG is invalid");
    }
    core_dumps::off();
    open_files::raise();
    let prints_json = match &program.command {
        Command::Ctl(arguments) => arguments.prints_json(),
        Command::Data(command) => command.prints_json(),
        Command::Limits(limits) => limits.prints_json(),
        _ => false,
    };
    let is_interactive = program.command.is_interactive();
    let outcome = match profile {
        Ok(_) => run(program.command),
        Err(error) => Err(CtlError::from(error).into()),
    };
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    let exit_code = exit_code(&*failure);
    if program.log_json || !is_interactive && !exit_reason::print(&*failure) {
        let advice = exit_reason::advice(&*failure);
        tracing::error!(error = &*failure, advice, "banyan exiting");
    } else if prints_json {
        output::note(json!({ "error": exit_reason::sentence(&*failure), "exit_code": exit_code }));
    } else if is_interactive {
        exit_reason::print_always(&*failure);
        if let Some(name) = profile_name.filter(|_| may_be_caused_by_profile(&*failure)) {
            output::note(format_args!(
                "the command used the profile {name}; to run it without a profile, add --profile ''"
            ));
        }
    }
    ExitCode::from(exit_code)
}

/// Returns true if the address or the credentials that a profile supplies could explain a failure.
fn may_be_caused_by_profile(failure: &(dyn Error + 'static)) -> bool {
    let of_export =
        if let Some(ExportError::Data(error)) = failure.downcast_ref() { Some(error) } else { None };
    matches!(
        of_export.or(failure.downcast_ref()),
        Some(DataError::Silent { .. } | DataError::Tls(_) | DataError::Refused { status: 401..=403, .. })
    )
}

/// Returns the exit code for a failure.
fn exit_code(failure: &(dyn Error + 'static)) -> u8 {
    let of_ctl = failure.downcast_ref().map(CtlError::exit_code);
    let of_export = failure.downcast_ref().map(ExportError::exit_code);
    of_ctl.or(of_export).or_else(|| failure.downcast_ref().map(DataError::exit_code)).unwrap_or(1)
}

fn run(command: Command) -> Result<(), Box<dyn Error>> {
    let workers = match &command {
        Command::Node(arguments) => arguments.workers()?,
        Command::Gateway(arguments) => arguments.workers()?,
        Command::Dev(_) => std::thread::available_parallelism().map_or(1, usize::from),
        Command::Edge(_)
        | Command::Demo { .. }
        | Command::Init(_)
        | Command::Ctl(_)
        | Command::Data(_)
        | Command::Limits(_)
        | Command::Export(_)
        | Command::Profile(_)
        | Command::Certs(_)
        | Command::Secrets(_)
        | Command::Completions { .. }
        | Command::Manual { .. } => 1,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build()?;
    let outcome: Result<(), Box<dyn Error>> = runtime.block_on(async {
        let exporting = match &command {
            Command::Node(_) => banyan_trace::start("banyan-node")?,
            Command::Gateway(_) => banyan_trace::start("banyan-gateway")?,
            Command::Dev(_) => banyan_trace::start("banyan-dev")?,
            _ => None,
        };
        match command {
            Command::Node(arguments) => node::run(*arguments).await?,
            Command::Edge(_) => unreachable!("main() runs the edge on its own runtime"),
            Command::Gateway(arguments) => gateway::run(arguments).await?,
            Command::Dev(arguments) => dev::run(arguments).await?,
            Command::Demo { url } => demo::play(&url, None).await?,
            Command::Init(arguments) => banyan_ctl::init::run(&arguments)?,
            Command::Ctl(arguments) => banyan_ctl::run(arguments).await?,
            Command::Data(command) => banyan_data::run(command).await?,
            Command::Limits(limits) => limits.run().await?,
            Command::Export(export) => export.run().await?,
            Command::Profile(arguments) => banyan_ctl::profile::run(arguments)?,
            Command::Certs(arguments) => banyan_ctl::certs::run(&arguments)?,
            Command::Secrets(arguments) => banyan_ctl::secrets::run(arguments).await?,
            Command::Completions { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Program::command(), "banyan", &mut script);
                output::print(String::from_utf8(script)?)?;
            }
            Command::Manual { folder } => {
                manual::write(Program::command(), &folder)?;
                // The man page for `banyan-edge` overwrites that for `banyan edge`, which has the same file name. It is
                // correct for both commands.
                manual::write(banyan_edge::Arguments::command(), &folder)?;
            }
        }
        if let Some(exporting) = exporting {
            exporting.end().await;
        }
        Ok(())
    });
    // A thread that still waits for a hung disk must not keep the process alive.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}
