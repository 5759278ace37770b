//! Queries to the nodes: their status, shard leaders, and the content of their replicas.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use banyan_proto::v1::admin_client::AdminClient;
use banyan_proto::v1::{
    CopyRequest, CopyStart, DirectoryState, GroupStatus, KeysAnswer, KeysQuestion, NodeStatus, StatusRequest,
    copy_piece, keys_answer, keys_question,
};
use banyan_testkit::wait::eventually;
use tonic::transport::{Channel, Endpoint};

use super::Cluster;
use crate::device::Device;
use crate::invariant::replicas::Replica;
use crate::metrics::Metrics;
use crate::process::{POLL, Process};

impl Cluster {
    /// Returns the status of a node and its groups.
    ///
    /// # Errors
    /// The node does not respond in time.
    pub async fn status(&self, index: usize) -> Result<NodeStatus, tonic::Status> {
        Ok(self.admin(index).await?.status(StatusRequest::default()).await?.into_inner())
    }

    /// Returns the newest cluster metadata among the nodes that respond. A single node's copy may be stale, because its
    /// state lags behind its log after a start.
    pub async fn directory(&self) -> Option<DirectoryState> {
        let mut statuses = Vec::new();
        for node in 0..self.len() {
            statuses.extend(self.status(node).await);
        }
        banyan_client::cluster::directory(&statuses)
    }

    /// Runs `banyan ctl` with these arguments against a node, and returns its output.
    ///
    /// # Errors
    /// The command fails. The error contains its standard error output.
    pub async fn ctl(&self, words: &[&str], node: usize) -> Result<String, String> {
        let mut command = tokio::process::Command::new(&self.nodes[node].program);
        command.arg("ctl").args(words).args(["--node", &self.nodes[node].address]).kill_on_drop(true);
        // Ignore the developer's own profile, which points to a different cluster.
        command.env("BANYAN_PROFILE", "");
        let output = command.output().await.map_err(|error| error.to_string())?;
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// Returns the number of the shard that owns a request path.
    ///
    /// # Panics
    /// The first node does not respond, or has no shard map.
    pub async fn shard(&self, path: &str) -> u64 {
        let status = self.status(0).await.expect("a running node responds");
        shard_of(path, &status).expect("a ready node has the shard map")
    }

    /// Returns the leader of a path's shard, querying all nodes.
    ///
    /// # Panics
    /// No leader within 20 s.
    pub async fn leader(&self, path: &str) -> usize {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.leader_among(path, &all).await
    }

    /// Returns the index of the node that leads the shard of `/m2m/<path>`, once one of `nodes` reports that it is the
    /// leader. A deposed leader may still report that, so choose which nodes to query.
    ///
    /// # Panics
    /// No leader within 20 s.
    pub async fn leader_among(&self, path: &str, nodes: &[usize]) -> usize {
        self.leader_of(path, nodes, |status| shard_of(path, status)).await
    }

    /// Returns the index of the node that leads the key group.
    ///
    /// # Panics
    /// No leader within 20 s.
    pub async fn leader_of_keys(&self) -> usize {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.leader_of("keys", &all, |status| Some(status.directory.as_ref()?.keys.as_ref()?.shard)).await
    }

    async fn leader_of(
        &self,
        what: &str,
        nodes: &[usize],
        group: impl Fn(&NodeStatus) -> Option<u64>,
    ) -> usize {
        let until = Instant::now() + Duration::from_secs(20);
        let mut last_status = String::new();
        while Instant::now() < until {
            let mut ids = BTreeMap::new();
            let mut leader = None;
            for &index in nodes {
                let Ok(status) = self.status(index).await else { continue };
                let Some(node) = &status.node else { continue };
                ids.insert(node.node, index);
                let shard = group(&status);
                let leads = |group: &&GroupStatus| Some(group.group) == shard && group.role == "Leader";
                if let Some(group) = status.groups.iter().find(leads) {
                    leader = Some((group.term, index)).max(leader);
                }
                last_status = format!("{status:?}");
            }
            if let Some((_, index)) = leader {
                return index;
            }
            tokio::time::sleep(POLL).await;
        }
        panic!(
            "none of the nodes {nodes:?} became leader of the shard of {what} within 20 s; last status: {last_status}"
        );
    }

    /// Transfers the leadership of a request path's shard to `to`, and waits until the transfer is complete.
    ///
    /// # Panics
    /// The transfer does not succeed.
    pub async fn transfer(&self, path: &str, to: usize) {
        let shard = self.shard(path).await.to_string();
        let words = ["shard", "transfer", &shard, self.node_rpc(to), "--wait-s", "20"];
        if let Err(why) = self.ctl(&words, 0).await {
            panic!("failed to transfer the leadership of shard {shard} ({path}) to node-{to}: {why}");
        }
    }

    /// Sends an operator's request to the key group, through the first node that responds.
    ///
    /// # Panics
    /// The request is rejected, or no node responds within 20 s.
    pub async fn keys(&self, question: keys_question::Kind) -> Option<keys_answer::Kind> {
        let until = Instant::now() + Duration::from_secs(20);
        loop {
            let mut failures = Vec::new();
            for index in (0..self.nodes.len()).filter(|&index| self.nodes[index].process.is_some()) {
                match self.ask_keys(index, question.clone()).await {
                    Ok(KeysAnswer { kind: Some(keys_answer::Kind::Refused(refused)) }) => {
                        panic!("the key group rejected the request: {}", refused.why)
                    }
                    Ok(response) => return response.kind,
                    Err(failure) => failures.push(failure),
                }
            }
            assert!(Instant::now() < until, "no node responded for the key group: {failures:?}");
            tokio::time::sleep(POLL).await;
        }
    }

    async fn ask_keys(&self, index: usize, kind: keys_question::Kind) -> Result<KeysAnswer, tonic::Status> {
        let question = KeysQuestion { kind: Some(kind) };
        Ok(self.admin(index).await?.keys(question).await?.into_inner())
    }

    /// Returns every replica of every group, as stored on its node. The content of each replica is saved in the
    /// cluster's directory, so that differences can be inspected.
    ///
    /// # Errors
    /// A node does not respond.
    pub async fn replicas(&self) -> Result<Vec<Replica>, tonic::Status> {
        let mut replicas = Vec::new();
        for node in 0..self.len() {
            let status = self.status(node).await?;
            let id = status.node.map(|node| node.node).unwrap_or_default();
            for GroupStatus { group, voters, learners, .. } in status.groups {
                // Skip replicas that have moved off this node, because the node is about to delete them.
                if voters.contains(&id) || learners.contains(&id) {
                    replicas.push(self.replica(node, group).await?);
                }
            }
        }
        Ok(replicas)
    }

    async fn replica(&self, node: usize, group: u64) -> Result<Replica, tonic::Status> {
        let question = CopyRequest { group, own_replica: true };
        let mut pieces = self.admin(node).await?.copy(question).await?.into_inner();
        let mut start = CopyStart::default();
        let mut data = Vec::new();
        while let Some(piece) = pieces.message().await? {
            match piece.kind {
                Some(copy_piece::Kind::Start(this)) => start = this,
                Some(copy_piece::Kind::Data(piece)) => data.extend_from_slice(&piece),
                None => {}
            }
        }
        let file = self.folder.join(format!("group-{group}-of-node-{node}"));
        std::fs::write(&file, data)?;
        let rows = banyan_storage::internal::snapshot_rows(&file).map_err(std::io::Error::other)?;
        let mut checksum = crc32fast::Hasher::new();
        std::hash::Hash::hash(&rows, &mut checksum);
        let bytes = rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        Ok(Replica {
            group,
            node,
            last_applied: (start.term, start.index),
            bytes,
            checksum: checksum.finalize(),
        })
    }

    /// Waits until every replica of every shard sleeps.
    ///
    /// # Panics
    /// Some replica is still awake after `within`, or a node does not return its metrics.
    pub async fn wait_asleep(&self, within: Duration) {
        eventually(within, async || match self.asleep().await {
            asleep if asleep == self.config.shards * self.nodes.len() as u64 => Ok(()),
            asleep => Err(format!("only {asleep} replicas are asleep")),
        })
        .await;
    }

    /// Returns the number of sleeping replicas on all nodes.
    ///
    /// # Panics
    /// A node does not return its metrics.
    pub async fn asleep(&self) -> u64 {
        let mut asleep = 0.0;
        for node in &self.nodes {
            let metrics = Metrics::read(&node.admin).await.expect("a running node returns its metrics");
            asleep += metrics.sum("banyan_groups_asleep").expect("a node exports banyan_groups_asleep");
        }
        asleep as u64
    }

    async fn admin(&self, index: usize) -> Result<AdminClient<Channel>, tonic::Status> {
        let unavailable = |e: tonic::transport::Error| tonic::Status::unavailable(e.to_string());
        let node = &self.nodes[index];
        // Callers go on to the next node if a fault has silenced this one. Any other node is merely slow.
        let may_be_silent = node.place.is_some() || node.process.as_ref().is_some_and(Process::is_frozen);
        let timeout = Duration::from_secs(if may_be_silent { 2 } else { 10 });
        let endpoint = Endpoint::from_shared(format!("http://{}", node.address))
            .map_err(unavailable)?
            .connect_timeout(timeout / 2)
            .timeout(timeout);
        Ok(AdminClient::new(endpoint.connect().await.map_err(unavailable)?))
    }
}

/// Returns true if `/readyz` returns 200.
pub async fn is_ready(admin: &str) -> bool {
    let mut device = Device::new([admin], "").with_timeout(Duration::from_secs(1));
    device.request("GET", "/readyz", &[], b"").await.is_ok_and(|reply| reply.status == 200)
}

/// Returns the shard that owns a request path, according to the map in a node's status.
fn shard_of(path: &str, status: &NodeStatus) -> Option<u64> {
    let directory = status.directory.as_ref()?;
    let below = path.strip_prefix("/m2m").unwrap_or(path);
    let slot = banyan_model::path::Path::parse(below)?.subtree().slot().0;
    let shard = directory.shards.iter().find(|shard| (shard.first_slot..=shard.last_slot).contains(&slot))?;
    Some(shard.shard)
}
