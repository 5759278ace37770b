//! Evaluates the chart's alert rules with promtool.
//!
//! The rules need hours of samples, but a simulated day lasts seconds. Each evaluation therefore stretches one scrape: gauges
//! keep their values, and counters rise evenly by their increase since the previous check. An alert that resolves by
//! itself within a minute of real time has not fired.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::site::Site;
use crate::metrics::Metrics;

const RULES: &str = include_str!("../../../helm/banyan/files/alerts.yaml");
const STEP_S: u32 = 120;
/// The rules are evaluated in the middle and at the end, so half of this span must cover the longest `for`.
const SPAN_S: u32 = 6 * 3_600;
const STEPS: u32 = SPAN_S / STEP_S;
const SETTLES_WITHIN: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(300);
const START_TIME: &str = "banyan_process_start_time_seconds";

#[derive(Default)]
pub(super) struct Monitor {
    /// The metrics of each process at its last check.
    previous: BTreeMap<String, Metrics>,
    checked_day: u32,
}

impl Monitor {
    /// Waits until exactly these alerts fire.
    pub(super) async fn expect(&mut self, site: &Site, expected: &BTreeSet<&str>) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let mut current = BTreeMap::new();
            let mut series = Vec::new();
            for (name, service) in site.services() {
                if service.pid().is_some() {
                    current.insert(name.clone(), service.metrics().await);
                }
                series.extend(stretch(&name, self.previous.get(&name), current.get(&name), site.now_s()));
            }
            let firing = evaluate(site, series)?;
            if firing.iter().eq(expected) {
                self.previous.extend(current);
                self.checked_day = site.day;
                return Ok(());
            }
            // A further check on the same day covers only the moment of a restart, so a counter must keep rising to count.
            if self.checked_day == site.day {
                self.previous.extend(current);
            }
            if start.elapsed() > SETTLES_WITHIN {
                return Err(format!("the alerts {firing:?} fire instead of {expected:?}"));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Returns the input series of one process. `current` is `None` if the process is down.
fn stretch(instance: &str, previous: Option<&Metrics>, current: Option<&Metrics>, now_s: u64) -> Vec<Value> {
    let target = format!(r#"namespace="year",job="banyan",instance="{instance}""#);
    let up = u8::from(current.is_some());
    let mut series = vec![json!({"series": format!("up{{{target}}}"), "values": format!("{up}+0x{STEPS}")})];
    let Some(metrics) = current.or(previous) else { return series };
    let previous = previous.filter(|previous| previous.sum(START_TIME) == metrics.sum(START_TIME));
    for (sample, &value) in metrics.samples() {
        let (name, labels) = sample.split_once('{').unwrap_or((sample, "}"));
        // With a day's requests in seconds, the latency histograms would measure only the machine.
        if name.ends_with("_bucket") || !RULES.contains(name) {
            continue;
        }
        let is_time = name.ends_with("_time_seconds") || name.ends_with("_timestamp_seconds");
        let values = if current.is_none() {
            format!("{value} stale")
        } else if name.ends_with("_total") {
            let before = previous.and_then(|previous| previous.samples().get(sample)).unwrap_or(&0.0);
            format!("0+{}x{STEPS}", (value - before).max(0.0) / f64::from(STEPS))
        } else if is_time && value > 0.0 {
            // The clock of promtool starts at 0.
            format!("{}+0x{STEPS}", value - now_s as f64 + f64::from(SPAN_S))
        } else {
            format!("{value}+0x{STEPS}")
        };
        series.push(json!({"series": format!("{name}{{{target},{labels}"), "values": values}));
    }
    series
}

/// Returns the firing alerts. promtool prints them as the failure of a test that expects none.
fn evaluate(site: &Site, series: Vec<Value>) -> Result<BTreeSet<String>, String> {
    let query = json!({"expr": r#"ALERTS{alertstate="firing"}"#, "eval_time": format!("{SPAN_S}s")});
    let test = json!({
        "rule_files": ["alerts.yaml"],
        "evaluation_interval": format!("{}s", SPAN_S / 2),
        "tests": [{"interval": format!("{STEP_S}s"), "input_series": series, "promql_expr_test": [query]}],
    });
    let file = site.installation.path("scrape.json");
    std::fs::write(site.installation.path("alerts.yaml"), RULES).expect("the directory is writable");
    std::fs::write(&file, test.to_string()).expect("the directory is writable");
    let output = Command::new("promtool").args(["test", "rules"]).arg(file).output();
    let output = output.map_err(|error| format!("cannot run promtool: {error}; install Prometheus"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let names = text.split("alertname=\"").skip(1).filter_map(|rest| rest.split('"').next());
    let firing: BTreeSet<String> = names.map(str::to_owned).collect();
    if output.status.success() == firing.is_empty() { Ok(firing) } else { Err(format!("promtool: {text}")) }
}
