//! The chaos runner: starts a cluster, injects faults for a given time, and reports whether every guarantee held. See
//! `cargo chaos --help`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use banyan_storage::planted::Bug;
use clap::{Parser, ValueEnum};
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::chaos::{CORRUPTING_RELAY, Fault, Options, Report, run, undetected_corruptions};
use cluster_tests::repeat::Seed;

/// The defaults of `--seconds` and `--round-seconds`.
const DEFAULT_SECONDS: (u64, u64) = (60, 60);
/// The defaults with `--planted`, where a run ends as soon as a round has caught the bug.
const PLANTED_SECONDS: (u64, u64) = (600, 15);

/// Run a local cluster of four nodes and two edges under load while injecting process, disk, clock and network faults.
/// Prints the operations, faults, checks and violations, and fails if there was a violation.
#[derive(Parser)]
struct Arguments {
    /// Duration of the run in seconds (default: 60). With `--planted`, the timeout for catching each bug (default:
    /// 600).
    #[arg(long)]
    seconds: Option<u64>,
    /// Duration of a round in seconds (default: 60, or 15 with `--planted`). After each round, all faults are repaired
    /// and all invariants are checked. The next round uses new subtrees.
    #[arg(long)]
    round_seconds: Option<u64>,
    /// Seed that determines the faults and their timing (default: a random seed, which is printed).
    #[arg(long)]
    seed: Option<u64>,
    /// Comma-separated kinds of faults to inject (default: all).
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KINDS")]
    faults: Vec<Fault>,
    /// Directory with the binaries `banyan` and `banyan-edge` (default: build them, as for the tests).
    #[arg(long)]
    programs: Option<PathBuf>,
    /// Plant this bug in the nodes, and fail if no checker catches it; `all` plants each bug in turn. The binaries must
    /// be built with debug assertions, as for the tests. `corrupting-relay` instead puts a faulty relay between the
    /// clients and the edges.
    #[arg(long, value_name = "BUG", value_parser = parse_planted)]
    planted: Option<PlantedBugs>,
}

#[derive(Clone)]
struct PlantedBugs(Vec<&'static str>);

fn parse_planted(text: &str) -> Result<PlantedBugs, String> {
    let names: Vec<&str> = Bug::ALL.into_iter().map(Bug::name).chain([CORRUPTING_RELAY]).collect();
    if text == "all" {
        return Ok(PlantedBugs(names));
    }
    let name = names.iter().find(|name| **name == text);
    name.map(|name| PlantedBugs(vec![name]))
        .ok_or_else(|| format!("expected one of: all, {}", names.join(", ")))
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(dir) = &arguments.programs {
        binaries::use_directory(dir);
    }
    let binaries = binaries::build();
    let seed = arguments.seed.unwrap_or_else(rand::random);
    let success = match &arguments.planted {
        None => guarantees_hold(binaries, &arguments, seed).await,
        Some(PlantedBugs(bugs)) => catches(binaries, bugs, &arguments, seed).await,
    };
    if success { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl Arguments {
    fn kinds(&self) -> Vec<Fault> {
        if self.faults.is_empty() {
            Fault::PROCESS_FAULTS.into_iter().chain(Fault::LONG_FAULTS).chain(Fault::NETWORK_FAULTS).collect()
        } else {
            self.faults.clone()
        }
    }

    /// Returns the options of a run, and its seed with the command that reproduces the run.
    fn prepare(&self, planted: Option<&'static str>, seed: u64) -> (Options, Seed) {
        let defaults = if planted.is_some() { PLANTED_SECONDS } else { DEFAULT_SECONDS };
        let seconds = self.seconds.unwrap_or(defaults.0);
        let round_seconds = self.round_seconds.unwrap_or(defaults.1);
        let mut command =
            format!("cargo chaos --seconds {seconds} --round-seconds {round_seconds} --seed {seed}");
        let names =
            self.faults.iter().filter_map(|fault| Some(fault.to_possible_value()?.get_name().to_owned()));
        let names: Vec<String> = names.collect();
        if !names.is_empty() {
            command.push_str(&format!(" --faults {}", names.join(",")));
        }
        if let Some(name) = planted {
            command.push_str(&format!(" --planted {name}"));
        }
        let options = Options {
            kinds: self.kinds(),
            length: Duration::from_secs(seconds),
            round: Duration::from_secs(round_seconds),
            planted,
        };
        (options, Seed::new(seed, command))
    }
}

async fn guarantees_hold(binaries: &Binaries, arguments: &Arguments, seed: u64) -> bool {
    let (options, seed) = arguments.prepare(None, seed);
    println!("{}", seed.command());
    let report = run(binaries, options, &seed).await;
    println!("\n{report}");
    report.violations.is_empty()
}

/// Runs with each bug until a checker detects it, and prints the checker's name.
async fn catches(binaries: &Binaries, bugs: &[&'static str], arguments: &Arguments, seed: u64) -> bool {
    let mut lines = Vec::new();
    let mut all = true;
    for &name in bugs {
        let (options, seed) = arguments.prepare(Some(name), seed);
        println!("{}", seed.command());
        let start = Instant::now();
        let Report { violations, .. } = run(binaries, options, &seed).await;
        all &= !violations.is_empty();
        if name == CORRUPTING_RELAY {
            let undetected = undetected_corruptions(&violations);
            all &= undetected.is_empty();
            lines.extend(undetected.iter().map(|checker| format!("{name:<26} not caught by {checker}")));
        }
        let mut checkers = violations.iter().map(|violation| violation.checker.as_str()).collect::<Vec<_>>();
        checkers.dedup();
        let what = violations.first().and_then(|violation| violation.what.lines().next()).unwrap_or_default();
        lines.push(if checkers.is_empty() {
            format!("{name:<26} not caught in {:.0} s", start.elapsed().as_secs_f64())
        } else {
            let by = checkers.join(", ");
            format!("{name:<26} caught after {:.0} s by {by}: {what}", start.elapsed().as_secs_f64())
        });
    }
    println!("\n{}", lines.join("\n"));
    all
}
