//! The measurement of one server with one fleet.

use std::ops::Range;
use std::time::{Duration, Instant};

use cluster_tests::process::{cpu_time, peak_resident_bytes, statistic};
use cluster_tests::wide::{Fallible, Fleet};
use tokio::time::sleep;

use super::server::Server;
use super::{Variant, WideOptions};

/// A small fleet gets more rounds, up to this many writes.
const WRITES_MIN: u64 = 200_000;
/// Time in which a node writes the changes of a turn to its state.
const WRITE_BEHIND: Duration = Duration::from_millis(1_500);
/// Time in which a server writes its buffers to disk and compacts its files.
const SETTLE: Duration = Duration::from_secs(6);
const MIB: f64 = 1_048_576.0;

/// The columns of a row, with their names.
type Figures = Vec<(&'static str, f64)>;

pub(super) struct Row {
    server: Server,
    fleet: Fleet,
    variant: Variant,
    /// The measured rounds, whose values the server must hold at the end.
    rounds: Range<u64>,
    stored_before: f64,
    latencies: Vec<Duration>,
    elapsed: Duration,
    /// The increases of [`totals`] during the turns.
    increases: Figures,
    replaced_in: Option<Duration>,
}

impl Row {
    /// Registers the devices, and fills their containers if the variant needs that.
    pub(super) async fn prepare(server: Server, devices: u64, options: &WideOptions) -> Fallible<Row> {
        let fleet = server.fleet(options.variant, devices)?;
        let count = options.rounds.max(WRITES_MIN.div_ceil(devices));
        let (first, limit) = match options.variant {
            Variant::Retention => (count, Some(("maxNrOfInstances", count.into()))),
            Variant::Age => (0, Some(("maxInstanceAge", "P1Y".into()))),
            _ => (0, None),
        };
        fleet.register(limit).await?;
        fleet.report(0..first).await?;
        sleep(SETTLE).await;
        Ok(Row {
            stored_before: server.stored_bytes()?,
            server,
            fleet,
            variant: options.variant,
            rounds: first..first + count,
            latencies: Vec::new(),
            elapsed: Duration::ZERO,
            increases: Figures::new(),
            replaced_in: None,
        })
    }

    /// Sends one of `turns` equal parts of the rounds.
    pub(super) async fn take_turn(&mut self, turn: u64, turns: u64) -> Fallible<()> {
        let first_round = |turn| self.rounds.start + (self.rounds.end - self.rounds.start) * turn / turns;
        let rounds = first_round(turn)..first_round(turn + 1);
        let before = totals(&self.server).await?;
        let report = async {
            let start = Instant::now();
            Ok((self.fleet.report(rounds).await?, start.elapsed()))
        };
        let is_replacing = self.variant == Variant::Replacement;
        let replace = async { if is_replacing { self.server.replace_node().await } else { Ok(None) } };
        let ((latencies, elapsed), replaced_in) = tokio::try_join!(report, replace)?;
        self.latencies.extend(latencies);
        self.elapsed += elapsed;
        self.replaced_in = replaced_in;
        sleep(if turn + 1 == turns { SETTLE } else { WRITE_BEHIND }).await;
        // The totals of a killed process are gone.
        if !is_replacing {
            let after = totals(&self.server).await?;
            self.increases.resize(after.len(), ("", 0.0));
            for (increase, ((label, after), (_, before))) in
                self.increases.iter_mut().zip(after.into_iter().zip(before))
            {
                *increase = (label, increase.1 + after - before);
            }
        }
        Ok(())
    }

    /// Restarts the node, checks the stored values, and returns all figures.
    pub(super) async fn finish(self) -> Fallible<Figures> {
        let Row { mut server, fleet, mut latencies, stored_before, .. } = self;
        let writes = latencies.len() as f64;
        latencies.sort_unstable();
        let mut figures = vec![
            ("bytes stored per device before the writes", stored_before / fleet.devices as f64),
            ("writes per second", writes / self.elapsed.as_secs_f64()),
            ("p99, ms", latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3),
        ];
        figures.extend(self.replaced_in.map(|time| ("seconds to replace a node", time.as_secs_f64())));
        figures.extend(self.increases.into_iter().map(|(label, increase)| (label, increase / writes)));
        figures.push(("bytes stored per value", (server.stored_bytes()? - stored_before) / writes));
        let peak = server
            .node_pids()
            .into_iter()
            .try_fold(0, |peak, pid| peak_resident_bytes(pid).map(|own| own.max(peak)))?;
        figures.push(("peak memory of a node, MiB", peak as f64 / MIB));
        for (part, label) in [("page_table", "page table, MiB"), ("log_index", "index of the Raft logs, MiB")]
        {
            figures.extend(server.memory_bytes(part).await?.map(|bytes| (label, bytes / MIB)));
        }
        figures.push(("state, MiB", server.stored_bytes()? / MIB));
        figures.extend(server.log_bytes()?.map(|bytes| ("Raft log files, MiB", bytes / MIB)));
        if let Some(pid) = server.kill_and_restart().await {
            figures
                .push(("MiB read until a killed node is ready", statistic(pid, "io", "rchar")? as f64 / MIB));
            figures.push(("peak memory until it is ready, MiB", peak_resident_bytes(pid)? as f64 / MIB));
        }
        let before = cpu(&server)?;
        fleet.check(self.rounds).await?;
        figures.push(("CPU for the sum of all values, s", (cpu(&server)? - before).as_secs_f64()));
        let before = cpu(&server)?;
        if let Some(bytes) = server.back_up().await? {
            figures.push(("backup, MiB", bytes / MIB));
            figures.push(("CPU for the backup, s", (cpu(&server)? - before).as_secs_f64()));
        }
        Ok(figures)
    }
}

/// Returns counters, with the names that their increases have when divided by the writes.
async fn totals(server: &Server) -> Fallible<Figures> {
    let io =
        |name| server.node_pids().into_iter().map(|pid| statistic(pid, "io", name)).sum::<Result<u64, _>>();
    let mut totals = vec![
        ("CPU per write, us", cpu(server)?.as_secs_f64() * 1e6),
        // The client always does the same, so this shows whether the machine's speed differs between two rows.
        ("CPU of the client per write, us", cpu_time(std::process::id())?.as_secs_f64() * 1e6),
        ("read calls per write", io("syscr")? as f64),
        ("bytes written per write", io("write_bytes")? as f64),
    ];
    totals.extend(server.changed_keys().await?.map(|count| ("changed keys per write and replica", count)));
    Ok(totals)
}

fn cpu(server: &Server) -> std::io::Result<Duration> {
    server.pids().into_iter().map(cpu_time).sum()
}
