//! The black-box conformance suite: requirements of TS 102 921, tested over HTTP on a running cluster.
//!
//! The suite is written from the standard and uses no code of the product: no codec, no model, none of its tables.
//! Cases are data (`conformance/cases/*.txt`, one file for each group of clauses); their bodies are written once and
//! run as XML and as JSON. The same cases run against `banyan dev`, and against three nodes behind two edges that
//! receive the requests in turn. Every XML document in a response is validated with ETSI's schemas if they are
//! available.

mod case;
mod coap;
mod harvest;
mod ledger;
mod node;
mod peer;
mod play;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_tests::binaries;
use cluster_tests::cluster::{Config, free_ports};
use cluster_tests::device::Device;
use cluster_tests::process::Process;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use self::case::Case;
use self::harvest::XmlSamples;
use self::node::Form;
use self::play::{Deployment, play};
use crate::support::{alone, cluster};

/// Number of cases that run concurrently.
const CONCURRENCY: usize = 12;
/// Timeout for a case.
const CASE_WITHIN: Duration = Duration::from_secs(40);
const SUITE_WITHIN: Duration = Duration::from_secs(600);

#[test]
#[ignore = "extended: conformance"]
fn one_process_conforms() {
    alone(SUITE_WITHIN, || run_in_one_process("dev", None));
}

#[test]
#[ignore = "extended: conformance"]
fn one_process_conforms_over_coap() {
    alone(SUITE_WITHIN, || run_in_one_process("CoAP", Some(format!("127.0.0.1:{}", free_ports(1)[0]))));
}

async fn run_in_one_process(name: &'static str, coap: Option<String>) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let edge = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut command = binaries::banyan();
    command.args(["dev", "--listen", &edge, "--authority", &edge, "--data"]).arg(dir.path().join("data"));
    command.args(coap.iter().flat_map(|address| ["--coap", address]));
    command.env("RUST_LOG", "warn");
    let mut process = Process::start("dev", command, dir.path()).expect("the process starts");
    let mut device = Device::new([edge.clone()], "/m2m").with_timeout(Duration::from_secs(2));
    let until = Instant::now() + Duration::from_secs(60);
    while !device.retrieve("/m2m").await.is_ok_and(|reply| reply.status == 200) {
        let ended = process.exit_status().expect("a child can be waited for");
        assert!(ended.is_none() && Instant::now() < until, "dev is not ready:\n{}", process.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    run(name, vec![edge], coap).await;
}

#[test]
#[ignore = "gate"]
fn three_nodes_behind_two_edges_conform() {
    alone(SUITE_WITHIN, || async {
        let cluster = cluster(Config { log: "warn".to_owned(), ..Config::default() }).await;
        run("cluster", cluster.edges(), None).await;
    });
}

/// Result of one case in one representation.
struct CaseResult {
    case: Case,
    form: Form,
    outcome: Result<(), String>,
    took: Duration,
}

async fn run(name: &'static str, edges: Vec<String>, coap: Option<String>) {
    let only = std::env::var("BANYAN_CASES").ok();
    let deployment = Arc::new(Deployment { name, edges, coap, harvest: XmlSamples::default() });
    let started = Instant::now();
    let slots = Arc::new(Semaphore::new(CONCURRENCY));
    let mut running = JoinSet::new();
    for (number, case) in case::all(only.as_deref()).into_iter().enumerate() {
        if deployment.coap.is_some() && !coap::can_play(&case) {
            continue;
        }
        for form in Form::BOTH {
            if case.once && form == Form::Json {
                continue;
            }
            let case = case.clone();
            let deployment = Arc::clone(&deployment);
            let slots = Arc::clone(&slots);
            running.spawn(async move {
                let _slot = slots.acquire_owned().await.expect("nobody closes it");
                let started = Instant::now();
                let outcome = tokio::time::timeout(CASE_WITHIN, play(&case, number, form, deployment)).await;
                let outcome = outcome.unwrap_or_else(|_| Err(format!("takes longer than {CASE_WITHIN:?}")));
                CaseResult { case, form, outcome, took: started.elapsed() }
            });
        }
    }
    let mut results: Vec<CaseResult> = running.join_all().await;
    results.sort_by(|a, b| (&a.case.name, a.form).cmp(&(&b.case.name, b.form)));
    let took = started.elapsed();
    let failures = report(&deployment, &results, took);
    assert!(failures.is_empty(), "{} failures:\n{}", failures.len(), failures.join("\n"));
}

/// Prints the cases that did not pass and returns the unexpected results.
fn report(deployment: &Deployment, results: &[CaseResult], took: Duration) -> Vec<String> {
    let mut not_yet = ledger::not_yet();
    if deployment.coap.is_some() {
        not_yet.extend(coap::DIFFERENCES.map(|(case, reason)| (case.to_owned(), reason.to_owned())));
    }
    let mut failures = Vec::new();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for CaseResult { case, form, outcome, took } in results {
        let expected_failure = not_yet.get(&case.name);
        let word = match (outcome, expected_failure) {
            (Ok(()), None) => "passed",
            (Ok(()), Some(reason)) if reason.starts_with("sometimes:") => "passed",
            (Ok(()), Some(_)) => "passed unexpectedly",
            (Err(_), Some(_)) => "not yet",
            (Err(_), None) => "FAILED",
        };
        *counts.entry(word).or_default() += 1;
        // More than a thousand "passed" lines would hide the others.
        if word != "passed" {
            println!("{word:<20} {form:?} {:>6} ms  {:<10} {}", took.as_millis(), case.clause, case.name);
        }
        match (outcome, expected_failure) {
            (Err(why), None) => failures.push(format!("{} [{form:?}]\n    {why}", case.name)),
            (Err(why), Some(_)) => println!("    {}", why.chars().take(300).collect::<String>()),
            (Ok(()), Some(reason)) if reason.starts_with("sometimes:") => {}
            (Ok(()), Some(reason)) => {
                failures.push(format!("{} [{form:?}] passes: take it off not_yet.txt ({reason})", case.name));
            }
            (Ok(()), None) => {}
        }
    }
    let cases =
        results.iter().map(|result| &result.case.name).collect::<std::collections::BTreeSet<_>>().len();
    println!("\n{}: {cases} cases, {counts:?}, {took:.1?}", deployment.name);
    failures.extend(deployment.harvest.violations());
    failures
}
