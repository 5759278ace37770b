//! A cluster of real processes on the loopback interface: three `banyan node`, two `banyan-edge`, and files in a
//! temporary directory.
//!
//! Tests always wait for a condition (`/readyz`), never for a fixed time. If a test panics, the last lines of every
//! process's log are printed and the directory is kept. Dropping the cluster kills the processes that it started, by
//! process id.

mod addresses;
mod config;
mod files;
mod processes;
mod queries;

pub use addresses::{CoapAddresses, Mid, free_ports};
pub use config::Config;
pub use processes::Release;
pub use queries::is_ready;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use crate::disk::Disk;
use crate::lan::Lan;
use crate::process::Process;

/// Number of lines of each log that a failing test prints.
const LOG_LINES_SHOWN: usize = 60;

/// The running cluster.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Member>,
    edges: Vec<Member>,
    config: Config,
    folder: PathBuf,
    temporary: Option<TempDir>,
}

/// A node or edge, with everything that is needed to restart it with the same configuration.
#[derive(Debug)]
struct Member {
    name: String,
    program: PathBuf,
    arguments: Vec<String>,
    /// Address of the admin HTTP server.
    admin: String,
    /// Service address: gRPC for a node, HTTP for an edge.
    address: String,
    /// Addresses at which an edge listens for SCLs.
    mid: Mid,
    /// Address at which an edge listens for MQTT.
    mqtt: String,
    /// Addresses at which an edge listens for CoAP.
    coap: CoapAddresses,
    /// Address at which an edge listens for TR-069 and OMA DM.
    managed_devices: String,
    /// Address at which a node accepts keys.
    handover: String,
    /// The LAN and the host on it where the member runs.
    place: Option<(Arc<Lan>, usize)>,
    /// The member's data disk, if faults can be injected into it.
    disk: Option<Disk>,
    release: Release,
    process: Option<Process>,
}

impl Cluster {
    /// Returns the number of nodes, without spares.
    pub fn len(&self) -> usize {
        self.config.nodes
    }

    /// Returns true if there is no node, which never happens.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns the number of shards.
    pub fn shards(&self) -> u64 {
        self.config.shards
    }

    /// Returns the directory with configuration, data and logs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns a node's data directory.
    pub fn data(&self, node: usize) -> PathBuf {
        self.folder.join(&self.nodes[node].name)
    }

    /// Returns the disk of a node's data.
    ///
    /// # Panics
    /// The cluster was started without `disks`.
    pub fn disk(&self, node: usize) -> &Disk {
        self.nodes[node].disk.as_ref().expect("the cluster was started with disks that can fail")
    }

    /// Returns the content of a node's audit log.
    ///
    /// # Panics
    /// The file cannot be read.
    pub fn audit(&self, node: usize) -> String {
        let file = self.folder.join(format!("node-{node}")).join("audit.jsonl");
        std::fs::read_to_string(file).expect("a node that led the key group has an audit log")
    }

    /// Returns the log of a node, over all its starts.
    pub fn node_log(&self, node: usize) -> String {
        std::fs::read_to_string(self.folder.join(format!("{}.log", self.nodes[node].name)))
            .unwrap_or_default()
    }

    /// Returns the log of an edge, over all its starts.
    pub fn edge_log(&self, edge: usize) -> String {
        std::fs::read_to_string(self.folder.join(format!("{}.log", self.edges[edge].name)))
            .unwrap_or_default()
    }

    /// Prints the tail of every log and keeps the directory, for debugging a failure.
    pub fn keep(&mut self) {
        for member in self.nodes.iter().chain(&self.edges) {
            let log = std::fs::read_to_string(self.folder.join(format!("{}.log", member.name)));
            eprintln!("\n--- {}\n{}", member.name, tail(&log.unwrap_or_default()));
        }
        if let Some(temporary) = self.temporary.take() {
            eprintln!("\ndata and logs are kept in {}", temporary.keep().display());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep();
        }
        // Processes are killed when their handles are dropped; SIGKILL also works on frozen processes.
    }
}

fn tail(log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
}
