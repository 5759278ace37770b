//! The results of a run, as a table and as JSON.

use std::time::Duration;

use serde::Serialize;

use crate::observe::{ObservedProcesses, ResourceUsage};
use crate::pace::{Measurement, Pace, Worker, drive};

/// A row of the table.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Row {
    /// Name of the measurement.
    pub(crate) what: String,
    /// Number of connections.
    pub(crate) connections: usize,
    /// Successful requests per second.
    pub(crate) per_second: f64,
    /// Median latency in milliseconds.
    pub(crate) p50_ms: f64,
    /// 99th percentile in milliseconds.
    pub(crate) p99_ms: f64,
    /// Longest latency in milliseconds.
    pub(crate) max_ms: f64,
    /// Number of successful requests.
    pub(crate) succeeded: u64,
    /// Number of failed requests by reason.
    pub(crate) errors: std::collections::BTreeMap<String, u64>,
    /// CPU time per request in microseconds, over all observed processes.
    pub(crate) cpu_us_per_request: Option<f64>,
    /// Resident memory of all observed processes at the end, in MiB.
    pub(crate) resident_mib: Option<f64>,
    /// Acknowledged requests per sync of one node's log.
    pub(crate) requests_per_sync: Option<f64>,
}

impl Row {
    /// Creates a row from a measurement and the resource usage during it.
    pub(crate) fn new(
        what: impl Into<String>,
        connections: usize,
        measurement: &Measurement,
        usage: ResourceUsage,
    ) -> Row {
        let succeeded = measurement.succeeded();
        let each = |total: f64| if succeeded == 0 { 0.0 } else { total / succeeded as f64 };
        Row {
            what: what.into(),
            connections,
            per_second: measurement.rate(),
            p50_ms: measurement.quantile_ms(0.5),
            p99_ms: measurement.quantile_ms(0.99),
            max_ms: measurement.latency_us.max() as f64 / 1_000.0,
            succeeded,
            errors: measurement.errors.clone(),
            cpu_us_per_request: usage.cpu.map(|cpu| each(cpu.as_secs_f64() * 1e6)),
            resident_mib: usage.resident_bytes.map(|bytes| bytes as f64 / f64::from(1 << 20)),
            requests_per_sync: usage.syncs.filter(|syncs| *syncs > 0.0).map(|syncs| succeeded as f64 / syncs),
        }
    }
}

/// Measures a row: a warm-up of a fifth of the time, then the measurement with its resource usage.
///
/// # Errors
/// An observed process has exited.
pub(crate) async fn row<W: Worker>(
    what: &str,
    workers: &mut [W],
    processes: &ObservedProcesses,
    duration: Duration,
) -> Result<(Row, Measurement), String> {
    let (measurement, usage) = measure(workers, processes, duration).await?;
    let row = Row::new(what, workers.len(), &measurement, usage);
    eprintln!("{} at {}: {:.0}/s", row.what, row.connections, row.per_second);
    Ok((row, measurement))
}

/// Measures the workers after a warm-up of a fifth of the time.
pub(super) async fn measure<W: Worker>(
    workers: &mut [W],
    processes: &ObservedProcesses,
    duration: Duration,
) -> Result<(Measurement, ResourceUsage), String> {
    drive(workers, Pace::Closed, duration / 5).await;
    let before = processes.sample().await.map_err(|e| e.to_string())?;
    let measurement = drive(workers, Pace::Closed, duration).await;
    let after = processes.sample().await.map_err(|e| e.to_string())?;
    Ok((measurement, processes.usage(&before, &after)))
}

/// Formats the rows as a Markdown table, which is also readable as plain text.
pub(crate) fn table(rows: &[Row]) -> String {
    let mut lines = vec![
        "| what                     |    c |  per s | p50 ms | p99 ms |  max ms | errors | CPU us | RSS MiB | per sync |"
            .to_owned(),
        "|--------------------------|-----:|-------:|-------:|-------:|--------:|-------:|-------:|--------:|---------:|"
            .to_owned(),
    ];
    let optional =
        |value: Option<f64>, decimals: usize| value.map_or("-".to_owned(), |v| format!("{v:.decimals$}"));
    for row in rows {
        lines.push(format!(
            "| {:<24} | {:>4} | {:>6.0} | {:>6.2} | {:>6.2} | {:>7.1} | {:>6} | {:>6} | {:>7} | {:>8} |",
            row.what,
            row.connections,
            row.per_second,
            row.p50_ms,
            row.p99_ms,
            row.max_ms,
            row.errors.values().sum::<u64>(),
            optional(row.cpu_us_per_request, 0),
            optional(row.resident_mib, 0),
            optional(row.requests_per_sync, 1),
        ));
    }
    for row in rows.iter().filter(|row| !row.errors.is_empty()) {
        lines.push(format!("errors of {} at {}: {:?}", row.what, row.connections, row.errors));
    }
    lines.join("\n")
}
