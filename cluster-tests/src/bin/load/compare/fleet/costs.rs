//! The second table of `load compare fleet`: the CPU time of an import for each protocol and of a login, also with the binaries in
//! `--baseline`. Each build has its own cluster, and the clusters take turns.

use std::path::Path;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{CONNECTED, Fleet, micros};
use crate::compare::ROUNDS;
use cluster_tests::binaries::{self, Binaries};

const PROTOCOLS: [&str; 3] = ["mqtt", "tr069", "lwm2m"];
/// Number of devices of each protocol in a round.
const IMPORTED: u64 = 10_000;
/// Time within which a leader stores the contact time and the history of a login.
const STORED_WITHIN: Duration = Duration::from_secs(20);
/// Time within which a new cluster has moved its leaders.
const STARTUP: Duration = Duration::from_secs(20);
const IDLE_SAMPLE: Duration = Duration::from_secs(10);

/// A cluster with its CPU times so far, in microseconds per device and summed over the rounds.
struct Build {
    name: &'static str,
    fleet: Fleet,
    /// The share of a core that the idle cluster uses, which is subtracted.
    idle: f64,
    imports: [f64; PROTOCOLS.len()],
    login: f64,
    stored_login: f64,
}

pub(in crate::compare) async fn run(
    directory: &Path,
    shards: u64,
    baseline: Option<&Path>,
) -> Result<(), String> {
    let baseline = baseline.map(|programs| ("baseline", Binaries::in_directory(programs)));
    let mut builds = Vec::new();
    for (name, binaries) in [("banyan", binaries::build().clone())].into_iter().chain(baseline) {
        let fleet = Fleet::start(&binaries, directory.join(format!("fleet-{name}")), shards).await?;
        builds.push(Build { name, fleet, idle: 0.0, imports: [0.0; _], login: 0.0, stored_login: 0.0 });
    }
    sleep(STARTUP).await;
    for build in &mut builds {
        let before = build.fleet.cpu()?;
        sleep(IDLE_SAMPLE).await;
        build.idle = (build.fleet.cpu()? - before).div_duration_f64(IDLE_SAMPLE);
    }
    for round in 0..ROUNDS {
        for build in &mut builds {
            build.round(round).await?;
        }
    }
    println!(
        "\n| CPU per device, µs | MQTT import | TR-069 import | LwM2M import | login | login, disconnect and deferred writes |"
    );
    println!("|{}", " --- |".repeat(6));
    for Build { name, imports: [mqtt, tr069, lwm2m], login, stored_login, .. } in &builds {
        let mean = |sum: f64| format!("{:.0}", sum / ROUNDS as f64);
        let import = |sum: f64| format!("{} ({:.1} times MQTT)", mean(sum), sum / mqtt);
        let cells = [mean(*mqtt), import(*tr069), import(*lwm2m), mean(*login), mean(*stored_login)];
        println!("| {name} | {} |", cells.join(" | "));
    }
    if let [new, old] = &builds[..] {
        let [login, stored] = [new.login / old.login, new.stored_login / old.stored_login];
        println!(
            "\nRelative to the baseline, a login costs {login:.2}, and {stored:.2} with its disconnect and deferred writes."
        );
    }
    Ok(())
}

impl Build {
    async fn round(&mut self, round: usize) -> Result<(), String> {
        let mut first = 0;
        // An import costs more in a larger fleet, so each protocol takes each position in turn.
        for (index, protocol) in PROTOCOLS.into_iter().enumerate().cycle().skip(round).take(PROTOCOLS.len()) {
            if protocol == "mqtt" {
                first = self.fleet.size;
            }
            let file = self.fleet.write_file(self.fleet.size..self.fleet.size + IMPORTED)?;
            let start = (self.fleet.settled_cpu().await?, Instant::now());
            self.fleet.import_file(&file, protocol).await?;
            self.fleet.settled_cpu().await?;
            self.imports[index] += self.busy_since(start)? / IMPORTED as f64;
            self.fleet.size += IMPORTED;
        }
        let start = (self.fleet.cpu()?, Instant::now());
        let connections = self.fleet.log_in(0, first..first + CONNECTED, 64).await?;
        self.login += self.busy_since(start)? / CONNECTED as f64;
        drop(connections);
        sleep(STORED_WITHIN).await;
        self.stored_login += self.busy_since(start)? / CONNECTED as f64;
        Ok(())
    }

    /// Returns the microseconds of CPU time that exceed those of the idle cluster.
    fn busy_since(&self, (cpu, at): (Duration, Instant)) -> Result<f64, String> {
        Ok(micros(self.fleet.cpu()? - cpu) - micros(at.elapsed()) * self.idle)
    }
}
