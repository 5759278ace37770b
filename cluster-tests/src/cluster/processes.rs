//! Starting, freezing, stopping and killing the members.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use super::{Cluster, Config, Member, is_ready, tail};
use crate::binaries::Binaries;
use crate::disk::FaultCounts;
use crate::fault::Signal;
use crate::process::{POLL, Process};

/// Timeout for a process to become ready; a debug build replays its log slowly.
const READY_WITHIN: Duration = Duration::from_secs(40);
/// Timeout for a node to log that a sync or a write has failed.
const NOTICES_WITHIN: Duration = Duration::from_secs(5);
/// Message that a node logs before it exits because of its disk: the current text, and that of older releases.
const DISK_FAILURE: [&str; 2] = ["fatal storage error", "storage ended trust"];

/// Release of a node. Releases other than the current one are simulated: see `banyan_proto::release::next`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Release {
    /// The release under test.
    #[default]
    This,
    /// A release with an additional feature, which changes every command.
    Next,
    /// Like `Next`, but uses the feature before all members support it.
    Hasty,
}

impl Cluster {
    /// Starts all processes and waits until they are ready.
    ///
    /// # Panics
    /// A process exits or is not ready in time; its log is printed.
    pub async fn start(binaries: &Binaries, config: Config) -> Cluster {
        let mut cluster = Cluster::prepare(binaries, config);
        cluster.start_all();
        cluster.wait_ready().await;
        cluster
    }

    /// Starts every stopped member except the spares.
    ///
    /// # Panics
    /// A process cannot be started.
    pub fn start_all(&mut self) {
        for member in self.nodes[..self.config.nodes].iter_mut().chain(&mut self.edges) {
            if member.process.is_none() {
                member.start(&self.folder, &self.config);
            }
        }
    }

    /// Restarts a node with its existing data, without waiting for it to become ready.
    ///
    /// # Panics
    /// The node is already running.
    pub fn start_node(&mut self, index: usize) {
        self.nodes[index].start(&self.folder, &self.config);
    }

    /// Sets the number of runtime threads of the nodes that start from now on.
    pub fn set_worker_threads(&mut self, threads: usize) {
        const VARIABLE: &str = "BANYAN_NODE_WORKER_THREADS";
        self.config.environment.retain(|(name, _)| *name != VARIABLE);
        self.config.environment.push((VARIABLE, threads.to_string()));
    }

    /// Starts a node that is expected to fail at startup, and returns its exit status and new log lines.
    ///
    /// # Panics
    /// The node is still running after `within`.
    pub fn start_node_to_fail(&mut self, index: usize, within: Duration) -> (ExitStatus, String) {
        let before = self.node_log(index).len();
        self.start_node(index);
        let mut process = self.nodes[index].process.take().expect("the node was just started");
        let status = process.wait(within).expect("a node with unusable data exits");
        (status, self.node_log(index)[before..].to_owned())
    }

    /// Sets the binary that a node runs from its next start.
    pub fn set_binary(&mut self, index: usize, binaries: &Binaries) {
        self.nodes[index].program.clone_from(&binaries.node);
    }

    /// Sets the release that a node runs from its next start.
    pub fn set_release(&mut self, index: usize, release: Release) {
        self.nodes[index].release = release;
    }

    /// Waits until `/readyz` returns 200 on every running member.
    ///
    /// # Panics
    /// A member exits or is not ready in time.
    pub async fn wait_ready(&mut self) {
        let until = Instant::now() + READY_WITHIN;
        for member in self.nodes.iter_mut().chain(&mut self.edges) {
            if member.process.is_some() {
                wait_member(member, until).await;
            }
        }
    }

    /// Waits until one node is ready.
    ///
    /// # Panics
    /// The node exits or is not ready in time.
    pub async fn wait_node(&mut self, index: usize) {
        wait_member(&mut self.nodes[index], Instant::now() + READY_WITHIN).await;
    }

    /// Returns the process ids of all running members.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes
            .iter()
            .chain(&self.edges)
            .filter_map(|member| member.process.as_ref())
            .map(Process::id)
            .collect()
    }

    /// Returns the process ids of the running nodes.
    pub fn node_pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|member| member.process.as_ref()).map(Process::id).collect()
    }

    /// Sends a signal to a node, for example to freeze or resume it.
    ///
    /// # Panics
    /// The node is not running.
    pub fn signal_node(&mut self, index: usize, signal: Signal) {
        let process = self.nodes[index].process.as_ref().expect("only a running node can be signaled");
        process.signal(signal).expect("a running child can be signaled");
    }

    /// Sends a signal to an edge, for example to freeze or resume it.
    ///
    /// # Panics
    /// The edge is not running.
    pub fn signal_edge(&mut self, index: usize, signal: Signal) {
        let process = self.edges[index].process.as_ref().expect("only a running edge receives a signal");
        process.signal(signal).expect("a running child receives a signal");
    }

    /// Stops a node gracefully with SIGTERM, and waits until it has exited.
    ///
    /// # Panics
    /// The node is not running, or is still running after `within`.
    pub fn stop_node(&mut self, index: usize, within: Duration) -> ExitStatus {
        let mut process = self.nodes[index].process.take().expect("only a running node can be stopped");
        process.signal(Signal::Terminate).expect("a running child can be signaled");
        process.wait(within).expect("a node exits after SIGTERM")
    }

    /// Like [`Cluster::stop_node`], without blocking.
    ///
    /// # Errors
    /// The node is still running after `within`.
    ///
    /// # Panics
    /// The node is not running.
    pub async fn leave(&mut self, index: usize, within: Duration) -> Result<(), String> {
        self.signal_node(index, Signal::Terminate);
        let until = Instant::now() + within;
        let process = self.nodes[index].process.as_mut().expect("the node was just signaled");
        while process.exit_status().map_err(|error| error.to_string())?.is_none() {
            if Instant::now() > until {
                return Err(format!("node-{index} is still running {within:?} after SIGTERM"));
            }
            tokio::time::sleep(POLL).await;
        }
        self.nodes[index].process = None;
        Ok(())
    }

    /// Returns true if a node has exited, in which case it can be restarted.
    ///
    /// # Panics
    /// The node was not running.
    pub fn has_ended(&mut self, index: usize) -> bool {
        let process = self.nodes[index].process.as_mut().expect("only a running node can exit");
        let has_ended = process.exit_status().expect("a child can be waited for").is_some();
        if has_ended {
            self.nodes[index].process = None;
        }
        has_ended
    }

    /// Waits until a node exits on its own.
    ///
    /// # Panics
    /// The node is not running, or is still running after `within`.
    pub fn wait_for_exit(&mut self, index: usize, within: Duration) -> ExitStatus {
        let mut process = self.nodes[index].process.take().expect("only a running node can exit");
        process.wait(within).expect("the node exits")
    }

    /// If a node's disk has failed a sync or a write since the counts in `before`, waits until the node has exited, so
    /// that it can be restarted. The node may take a while to notice, and keeps running if it did not need that write.
    ///
    /// # Panics
    /// The node is not running, or neither exits nor becomes ready.
    pub async fn end_if_disk_failed(&mut self, index: usize, before: FaultCounts) {
        let start = Instant::now();
        let FaultCounts { syncs_failed, writes_failed, .. } = self.disk(index).injected();
        let disk_failed = syncs_failed > before.syncs_failed || writes_failed > before.writes_failed;
        loop {
            let process = self.nodes[index].process.as_mut().expect("only a running node can exit");
            if process.exit_status().expect("a child can be waited for").is_some() {
                self.nodes[index].process = None;
                return;
            }
            let ends = self
                .node_log(index)
                .rsplit("node started")
                .next()
                .is_some_and(|life| DISK_FAILURE.iter().any(|text| life.contains(*text)));
            let may_end = ends || disk_failed && start.elapsed() < NOTICES_WITHIN;
            if !may_end && is_ready(&self.nodes[index].admin).await {
                return;
            }
            assert!(start.elapsed() < READY_WITHIN, "node-{index} neither exited nor became ready");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills a node with SIGKILL and waits until it has exited.
    ///
    /// # Panics
    /// The node is not running.
    pub fn kill_node(&mut self, index: usize) {
        let mut process = self.nodes[index].process.take().expect("only a running node can be killed");
        process.kill().expect("a child can be killed");
    }

    /// Kills an edge with SIGKILL and waits until it has exited.
    ///
    /// # Panics
    /// The edge is not running.
    pub fn kill_edge(&mut self, index: usize) {
        let mut process = self.edges[index].process.take().expect("only a running edge can be killed");
        process.kill().expect("a child can be killed");
    }

    /// Kills every node and edge, as simultaneously as signals allow, then waits until all have exited.
    ///
    /// # Panics
    /// A child cannot be waited for.
    pub fn kill_all(&mut self) {
        let members = self.nodes.iter_mut().chain(&mut self.edges);
        let mut processes: Vec<Process> = members.filter_map(|member| member.process.take()).collect();
        for process in &processes {
            process.signal(Signal::Kill).expect("a running child can be signaled");
        }
        for process in &mut processes {
            process.wait(Duration::from_secs(10)).expect("a killed process exits");
        }
    }

    /// Cuts the power of these nodes: kills them, as simultaneously as signals allow, and discards the writes that they
    /// had not synced. Returns the number of those writes.
    ///
    /// # Panics
    /// A node is not running, or the cluster was started without [`Config::power_cuts`].
    pub fn cut_power(&mut self, nodes: &[usize]) -> u64 {
        nodes.iter().for_each(|&node| self.signal_node(node, Signal::Kill));
        nodes.iter().for_each(|&node| {
            self.wait_for_exit(node, Duration::from_secs(10));
        });
        nodes
            .iter()
            .map(|&node| self.disk(node).lose_unsynced().expect("the test's own files can be modified"))
            .sum()
    }
}

impl Member {
    fn start(&mut self, logs: &Path, config: &Config) {
        assert!(self.process.is_none(), "{} is already running", self.name);
        let mut command = match &self.place {
            Some((lan, place)) => lan.command(*place, &self.program),
            None => Command::new(&self.program),
        };
        command.args(&self.arguments).env("RUST_LOG", &config.log).envs(config.environment.iter().cloned());
        if let Some(bug) = config.planted {
            command.env("BANYAN_PLANTED", bug);
        }
        if let Some(disk) = &self.disk {
            command.envs(disk.environment());
        }
        match self.release {
            Release::This => {}
            Release::Next => drop(command.env("BANYAN_RELEASE", "next")),
            Release::Hasty => drop(command.env("BANYAN_RELEASE", "hasty")),
        }
        let process = Process::start(&self.name, command, logs);
        self.process =
            Some(process.unwrap_or_else(|e| panic!("failed to start {}: {e}", self.program.display())));
    }
}

async fn wait_member(member: &mut Member, until: Instant) {
    loop {
        let process = member.process.as_mut().expect("only a running member becomes ready");
        if let Some(status) = process.exit_status().expect("a child can be waited for") {
            panic!("{} exited with {status} before it was ready:\n{}", member.name, tail(&process.log()));
        }
        if is_ready(&member.admin).await {
            return;
        }
        let process = member.process.as_ref().expect("the process is still running");
        assert!(
            Instant::now() < until,
            "{} did not become ready in time:\n{}",
            member.name,
            tail(&process.log())
        );
        tokio::time::sleep(POLL).await;
    }
}
