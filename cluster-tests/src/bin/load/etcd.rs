//! etcd as a baseline: three members on the loopback interface, and puts of random values through its v3 API.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tonic::transport::{Channel, Endpoint};

use crate::pace::Worker;
use cluster_tests::cluster::free_ports;
use cluster_tests::process::Process;

mod api;

use api::{Client, PutRequest};

/// Timeout for agreeing on a leader. On a busy machine, a killed member can take more than 20 s to rejoin.
const LEADER_WITHIN: Duration = Duration::from_secs(60);

/// Three etcd processes.
#[derive(Debug)]
pub(crate) struct EtcdCluster {
    members: Vec<Process>,
    arguments: Vec<Vec<String>>,
    endpoints: Vec<String>,
    folder: PathBuf,
}

impl EtcdCluster {
    /// Starts three members with their data in `dir` and these additional arguments, and waits until puts succeed.
    ///
    /// # Errors
    /// Debian's `etcd-server` is not installed, or no put succeeded within 20 s.
    pub(crate) async fn start(dir: &Path, further: &[&str]) -> std::io::Result<EtcdCluster> {
        let ports = free_ports(6);
        let peer = |i: usize| format!("http://127.0.0.1:{}", ports[i]);
        let client = |i: usize| format!("http://127.0.0.1:{}", ports[3 + i]);
        let all = (0..3).map(|i| format!("e{i}={}", peer(i))).collect::<Vec<_>>().join(",");
        let arguments = |i: usize| {
            let peer = peer(i);
            let client = client(i);
            let data = dir.join(format!("e{i}")).display().to_string();
            let own = [
                ["--name", &format!("e{i}")],
                ["--data-dir", &data],
                ["--listen-peer-urls", &peer],
                ["--initial-advertise-peer-urls", &peer],
                ["--listen-client-urls", &client],
                ["--advertise-client-urls", &client],
                ["--initial-cluster", &all],
                ["--initial-cluster-state", "new"],
                ["--log-level", "error"],
            ];
            own.iter().flatten().chain(further).map(|argument| (*argument).to_owned()).collect()
        };
        let arguments: Vec<Vec<String>> = (0..3).map(arguments).collect();
        let members = arguments.iter().enumerate().map(|(i, arguments)| member(i, arguments, dir));
        let members = members.collect::<std::io::Result<Vec<Process>>>()?;
        let endpoints = (0..3).map(client).collect();
        let cluster = EtcdCluster { members, arguments, endpoints, folder: dir.to_owned() };
        let until = Instant::now() + Duration::from_secs(20);
        loop {
            let mut workers = cluster.workers(3, 3, 16, 0)?;
            let mut answered = 0;
            for worker in &mut workers {
                answered += usize::from(worker.step().await.is_ok());
            }
            if answered == workers.len() {
                return Ok(cluster);
            }
            if Instant::now() > until {
                let logs: String = cluster.members.iter().map(Process::log).collect();
                return Err(std::io::Error::other(format!("etcd accepted no put within 20 s\n{logs}")));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Process ids of the members.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Process::id).collect()
    }

    /// Returns the index of the leader, once all three members are running and agree on it.
    ///
    /// # Errors
    /// The members do not agree on a leader within a minute.
    pub(crate) async fn leader(&self) -> Result<usize, String> {
        let until = Instant::now() + LEADER_WITHIN;
        loop {
            let mut ids = Vec::new();
            let mut leaders = Vec::new();
            for endpoint in &self.endpoints {
                if let Ok((id, leader)) = status(endpoint).await {
                    ids.push(id);
                    leaders.push(leader);
                }
            }
            let leader = ids.iter().position(|id| leaders.iter().all(|leader| leader == id));
            match leader.filter(|_| ids.len() == self.endpoints.len()) {
                Some(leader) => return Ok(leader),
                None if Instant::now() > until => {
                    return Err(format!("etcd has no leader after {LEADER_WITHIN:?}"));
                }
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Kills a member with SIGKILL.
    ///
    /// # Errors
    /// Waiting for the process fails.
    pub(crate) fn kill(&mut self, member: usize) -> Result<(), String> {
        self.members[member].kill().map(drop).map_err(|error| error.to_string())
    }

    /// Restarts a killed member with its existing data.
    ///
    /// # Errors
    /// The process cannot be started.
    pub(crate) fn restart(&mut self, member: usize) -> Result<(), String> {
        let process = self::member(member, &self.arguments[member], &self.folder);
        self.members[member] = process.map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Returns `count` workers with one put in flight each, over `connections` connections that are spread over the
    /// members.
    ///
    /// # Errors
    /// Cannot fail with the addresses that [`EtcdCluster::start`] generates.
    pub(crate) fn workers(
        &self,
        count: usize,
        connections: usize,
        value_bytes: usize,
        seed: u64,
    ) -> std::io::Result<Vec<EtcdWorker>> {
        workers(&self.endpoints, count, connections, value_bytes, seed)
    }
}

fn member(number: usize, arguments: &[String], dir: &Path) -> std::io::Result<Process> {
    let mut command = Command::new("etcd");
    command.args(arguments);
    Process::start(&format!("etcd-{number}"), command, dir)
}

/// Returns the id of the member at this endpoint, and the id of its leader.
async fn status(endpoint: &str) -> Result<(u64, u64), tonic::Status> {
    let unavailable = |error: tonic::transport::Error| tonic::Status::unavailable(error.to_string());
    let endpoint = Endpoint::from_shared(endpoint.to_owned()).map_err(unavailable)?;
    let endpoint = endpoint.connect_timeout(Duration::from_secs(1)).timeout(Duration::from_secs(1));
    let status = Client::new(endpoint.connect().await.map_err(unavailable)?).status().await?;
    Ok((status.header.map_or(0, |header| header.member_id), status.leader))
}

/// Returns workers for any etcd; endpoints have the form `http://address:port`.
///
/// # Errors
/// An endpoint is not a valid URI.
pub(crate) fn workers(
    endpoints: &[String],
    count: usize,
    connections: usize,
    value_bytes: usize,
    seed: u64,
) -> std::io::Result<Vec<EtcdWorker>> {
    let channels = (0..connections.clamp(1, count.max(1)))
        .map(|i| {
            let endpoint = Endpoint::from_shared(endpoints[i % endpoints.len()].clone())
                .map_err(std::io::Error::other)?
                .connect_timeout(Duration::from_secs(2))
                .tcp_nodelay(true);
            Ok(endpoint.connect_lazy())
        })
        .collect::<std::io::Result<Vec<Channel>>>()?;
    Ok((0..count)
        .map(|index| EtcdWorker {
            client: Client::new(channels[index % channels.len()].clone()),
            rng: SmallRng::seed_from_u64(seed.wrapping_add(index as u64)),
            value_bytes,
        })
        .collect())
}

/// A worker with one put in flight.
#[derive(Debug)]
pub(crate) struct EtcdWorker {
    client: Client,
    rng: SmallRng,
    value_bytes: usize,
}

impl Worker for EtcdWorker {
    /// Puts a new key with a random value: like a create of a contentInstance, it overwrites nothing.
    async fn step(&mut self) -> Result<(), String> {
        let mut value = vec![0; self.value_bytes];
        self.rng.fill_bytes(&mut value);
        let key = format!("load/{:016x}", self.rng.next_u64());
        let request = PutRequest { key: Bytes::from(key), value: Bytes::from(value) };
        self.client.put(request).await.map_err(|status| format!("grpc {}", status.code()))
    }
}
