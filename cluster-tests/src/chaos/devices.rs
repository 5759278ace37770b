//! An operator that adds devices to the registry, and a client that pages through them. A search must not skip or repeat
//! a device while shards split and merge, and a device and its audit record must be stored together.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::Run;
use super::report::Tally;
use super::round_context::{RoundContext, is_running, until_success};
use crate::device::Device;
use crate::oracle::{Answer, judge};

const ADD_DELAY: Duration = Duration::from_millis(250);
const SEARCH_DELAY: Duration = Duration::from_millis(500);
/// Number of devices per page; small, so that a search spans faults.
const PAGE: usize = 20;

/// The names of the devices whose addition was acknowledged.
type Acknowledged = Arc<Mutex<BTreeSet<String>>>;

pub(super) struct Devices {
    round: u64,
    acknowledged: Acknowledged,
    operator: JoinHandle<(Vec<String>, Tally)>,
    searcher: JoinHandle<(Result<usize, String>, Tally)>,
}

impl Devices {
    pub(super) fn start(context: &RoundContext<'_>) -> Devices {
        let (round, acknowledged) = (context.round, Acknowledged::default());
        let shared = || (context.device("/m2m"), round, Arc::clone(&acknowledged), Arc::clone(&context.stop));
        let (operator, searcher) = (tokio::spawn(add(shared())), tokio::spawn(search(shared())));
        Devices { round, acknowledged, operator, searcher }
    }

    pub(super) async fn end(self, run: &mut Run<'_>) {
        let (sent, tally) = self.operator.await.expect("the operator does not panic");
        run.report.count("device add", tally);
        let (verdict, tally) = self.searcher.await.expect("the searcher does not panic");
        run.report.count("device search", tally);
        if let Some(searches) = run.judge("device search", verdict) {
            run.report.count_checked("device searches complete", searches);
        }
        let mut client = run.cluster.device("/m2m");
        let ignored = &mut Tally::default();
        let stored = until_success("a search", async || list(&mut client, self.round, ignored).await).await;
        let mut verdict = check(&self.acknowledged.lock(), &stored);
        for name in &sent {
            let path = format!("/m2m/audit?device={name}");
            let audit = until_success(&path, async || get(&mut client, &path, ignored).await).await;
            let records = audit["records"].as_array().map_or(0, Vec::len);
            if records != usize::from(stored.contains(name)) {
                verdict =
                    Err(format!("{name} has {records} audit records; stored: {}", stored.contains(name)));
            }
        }
        if run.judge("device registry", verdict).is_some() {
            run.report.count_checked("devices stored with one audit record", stored.len());
        }
    }
}

/// Adds devices until the round ends, each with one attempt, and returns their names.
async fn add(
    (mut client, round, acknowledged, stop): (Device, u64, Acknowledged, Arc<AtomicBool>),
) -> (Vec<String>, Tally) {
    let (mut sent, mut tally) = (Vec::new(), Tally::default());
    while is_running(&stop) {
        let name = format!("r{round}-device{}", sent.len());
        // A certificate's name is stored in another shard than the device.
        let body =
            format!(r#"{{"protocol":"mqtt","certificate":"cn-{name}","labels":{{"round":"{round}"}}}}"#);
        let answer =
            judge(&client.request("PUT", &format!("/m2m/devices/{name}"), &[], body.as_bytes()).await);
        tally.add(&answer);
        if answer == Answer::Acknowledged {
            acknowledged.lock().insert(name.clone());
        } else {
            client.switch_edge();
        }
        sent.push(name);
        sleep(ADD_DELAY).await;
    }
    (sent, tally)
}

/// Searches until the round ends, and returns the number of complete searches or the first violation.
async fn search(
    (mut client, round, acknowledged, stop): (Device, u64, Acknowledged, Arc<AtomicBool>),
) -> (Result<usize, String>, Tally) {
    let (mut searches, mut tally) = (0, Tally::default());
    while is_running(&stop) {
        let expected = acknowledged.lock().clone();
        if let Ok(found) = list(&mut client, round, &mut tally).await {
            if let Err(violation) = check(&expected, &found) {
                return (Err(violation), tally);
            }
            searches += 1;
        }
        sleep(SEARCH_DELAY).await;
    }
    (Ok(searches), tally)
}

fn check(expected: &BTreeSet<String>, found: &[String]) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    if let Some(name) = found.iter().find(|name| !seen.insert(*name)) {
        return Err(format!("{name} is listed twice"));
    }
    match expected.iter().find(|name| !seen.contains(name)) {
        Some(name) => Err(format!("{name} was acknowledged, and is not listed")),
        None => Ok(()),
    }
}

/// Returns the names on all pages of a round's devices.
async fn list(client: &mut Device, round: u64, tally: &mut Tally) -> Result<Vec<String>, String> {
    let (mut names, mut after) = (Vec::new(), String::new());
    loop {
        let page =
            get(client, &format!("/m2m/devices?where=round%3D{round}&limit={PAGE}{after}"), tally).await?;
        let devices = page["devices"].as_array().into_iter().flatten();
        names.extend(devices.filter_map(|device| device["name"].as_str()).map(str::to_owned));
        let Some(next) = page["next"].as_str() else { return Ok(names) };
        after = format!("&after={next}");
    }
}

async fn get(client: &mut Device, path: &str, tally: &mut Tally) -> Result<Value, String> {
    let reply = client.request("GET", path, &[], b"").await;
    let answer = judge(&reply);
    tally.add(&answer);
    match reply {
        Ok(reply) if answer == Answer::Acknowledged => {
            serde_json::from_slice(&reply.body).map_err(|error| error.to_string())
        }
        _ => {
            client.switch_edge();
            Err(format!("{answer:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_repeated_device_is_a_violation() {
        let verdict = |found: &[&str]| {
            check(&["a".to_owned()].into(), &found.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(
            [&["a", "b"][..], &["b"], &["a", "a"]].map(|found| verdict(found).is_ok()),
            [true, false, false]
        );
    }
}
