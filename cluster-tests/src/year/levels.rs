//! The figures that must level off, or stay within a limit.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;

use super::archive;
use super::fleet::Fleet;
use super::site::Site;

const CHART_VALUES: &str = include_str!("../../../helm/banyan/values.yaml");
const MIB: f64 = (1 << 20) as f64;

/// What a figure must satisfy.
#[derive(Clone, Copy)]
enum Rule {
    /// The median of the last fifth of the run exceeds that of the middle fifth by at most a share plus an amount.
    Level { share: f64, amount: f64 },
    /// No sample exceeds this limit.
    Limit(f64),
}

const KEYS: Rule = Rule::Level { share: 0.02, amount: 20.0 };
const SERIES: Rule = Rule::Level { share: 0.02, amount: 0.0 };
const MEMORY: Rule = Rule::Level { share: 0.2, amount: 8.0 };
const DISK: Rule = Rule::Level { share: 0.25, amount: 4.0 };
const CPU: Rule = Rule::Level { share: 0.5, amount: 0.1 };

#[derive(Default)]
pub(super) struct Levels {
    figures: BTreeMap<String, Figure>,
    /// The CPU seconds of each process ID at the last sample.
    cpu: BTreeMap<u32, f64>,
    census_days: Vec<u32>,
}

struct Figure {
    rule: Rule,
    by_day: BTreeMap<u32, f64>,
}

impl Levels {
    pub(super) async fn sample_processes(&mut self, site: &Site) -> Result<(), String> {
        let log_limit = Rule::Limit(banyan_storage::Config::default().log_bytes_max as f64 / MIB);
        let day = site.day;
        for (name, service) in site.services() {
            let role = name.split('-').next().expect("a name starts with the role");
            let pid = service.pid().expect("the service is running");
            let metrics = service.metrics().await;
            let metric =
                |metric| metrics.sum(metric).ok_or_else(|| format!("{name} does not export {metric}"));
            let cpu = metric("banyan_process_cpu_seconds_total")?;
            let today = cpu - self.cpu.insert(pid, cpu).unwrap_or(0.0);
            self.add(format!("CPU per day, all {role}s, s"), CPU, day, today);
            self.add(format!("metric series, all {role}s"), SERIES, day, metrics.samples().len() as f64);
            // The kernel loads and evicts the pages of the binary, so only anonymous memory shows a trend.
            self.add(format!("anonymous memory, {name}, MiB"), MEMORY, day, status_mib(pid, "RssAnon:"));
            if role != "gateway" {
                self.add(
                    format!("peak memory, {name}, MiB"),
                    Rule::Limit(limit_mib(role)),
                    day,
                    status_mib(pid, "VmHWM:"),
                );
            }
            if role != "edge" {
                let log = metric("banyan_log_disk_bytes")? / MIB;
                self.add(format!("disk, log of {name}, MiB"), log_limit, day, log);
                let rest = metric("banyan_disk_bytes")? / MIB - log;
                self.add(format!("disk, rest of {name}, MiB"), DISK, day, rest);
            }
        }
        let archive = archive::bytes(&site.installation.path("archive"))
            .map_err(|error| format!("archive: {error}"))?;
        self.add("disk, continuous backup, MiB".to_owned(), DISK, day, archive as f64 / MIB);
        Ok(())
    }

    pub(super) fn sample_keys(&mut self, day: u32, counts: BTreeMap<String, u32>, fleet: &Fleet) {
        self.census_days.push(day);
        for (kind, count) in counts {
            let rule = match kind.as_str() {
                // A deleted device leaves its blocked record, its revocation and its link (decision 95).
                "shard Zd" | "shard Zh" | "keys A" | "shard j" => Rule::Limit(fleet.names().into()),
                // Audit records are kept for 400 days. Only the operator's actions may add any.
                "shard Za" => Rule::Limit((2 * fleet.changes).into()),
                "keys L" => Rule::Limit(day.into()),
                _ => KEYS,
            };
            self.add(format!("keys, {kind}"), rule, day, count.into());
        }
        // A kind that a census did not find had no keys on that day.
        for (_, figure) in self.figures.iter_mut().filter(|(name, _)| name.starts_with("keys")) {
            for day in &self.census_days {
                figure.by_day.entry(*day).or_default();
            }
        }
    }

    fn add(&mut self, name: String, rule: Rule, day: u32, value: f64) {
        let figure = self.figures.entry(name).or_insert(Figure { rule, by_day: BTreeMap::new() });
        figure.rule = rule;
        *figure.by_day.entry(day).or_default() += value;
    }

    /// Prints the figures after a quarter, half and all of the days, and checks their rules.
    pub(super) fn report(&self, days: u32) -> Result<(), String> {
        let shown = [days / 4, days / 2, days];
        println!("\n| figure | day {} | day {} | day {days} | check |", shown[0], shown[1]);
        println!("| --- | --- | --- | --- | --- |");
        let mut failures = Vec::new();
        for (name, figure) in &self.figures {
            let cells = shown.map(|day| {
                let (_, value) = figure.by_day.range(..=day).next_back().expect("an earlier sample");
                rounded(*value).to_string()
            });
            let verdict = figure.check(days).inspect_err(|why| failures.push(format!("{name} {why}")));
            println!(
                "| {name} | {} | {} |",
                cells.join(" | "),
                verdict.unwrap_or_else(|why| format!("FAILED: {why}"))
            );
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }
}

impl Figure {
    fn check(&self, days: u32) -> Result<String, String> {
        match self.rule {
            Rule::Limit(limit) => match self.by_day.iter().find(|(_, value)| **value > limit) {
                Some((day, value)) => Err(format!("was {value:.0} on day {day}, above the limit of {limit}")),
                None => Ok(format!("at most {limit}")),
            },
            Rule::Level { share, amount } => {
                let middle = self.median(days * 2 / 5..=days * 3 / 5);
                let end = self.median(days * 4 / 5..=days);
                if end <= middle * (1.0 + share) + amount {
                    Ok(format!("level: {middle}, then {end}"))
                } else {
                    Err(format!("grew from {middle} to {end}"))
                }
            }
        }
    }

    fn median(&self, days: RangeInclusive<u32>) -> f64 {
        let mut values: Vec<f64> = self.by_day.range(days).map(|(_, value)| *value).collect();
        values.sort_by(f64::total_cmp);
        rounded(values[(values.len() - 1) / 2])
    }
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// Returns the chart's memory limit for `node` or `edge`.
fn limit_mib(role: &str) -> f64 {
    let mut section = CHART_VALUES.lines().skip_while(|line| line.strip_suffix(':') != Some(role));
    let limit = section.find_map(|line| line.trim().strip_prefix("limits: {memory: ")?.strip_suffix("i}"));
    let limit = limit.expect("the chart limits the memory");
    let number: f64 = limit.trim_end_matches(['G', 'M']).parse().expect("the limit is in Gi or Mi");
    if limit.ends_with('G') { number * 1024.0 } else { number }
}

fn status_mib(pid: u32, field: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process is running");
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_suffix("kB")?.trim().parse::<f64>().ok());
    kib.expect("Linux reports the field") / 1024.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(rule: Rule, value: impl Fn(u32) -> u32) -> bool {
        Figure { rule, by_day: (1..=400).map(|day| (day, value(day).into())).collect() }.check(400).is_ok()
    }

    #[test]
    fn steady_growth_fails_but_a_warm_up_or_a_sawtooth_does_not() {
        for rule in [KEYS, SERIES, MEMORY, DISK, CPU] {
            assert!(!passes(rule, |day| day));
            assert!(passes(rule, |day| day.min(150)));
            assert!(passes(rule, |day| 100 + day % 10 * 20));
        }
    }

    #[test]
    fn one_day_above_the_memory_limit_of_the_chart_fails() {
        assert!(passes(Rule::Limit(limit_mib("node")), |_| 600));
        assert!(!passes(Rule::Limit(limit_mib("edge")), |day| if day == 7 { 600 } else { 100 }));
    }
}
