//! The servers of `load compare wide`.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::binaries::Binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::influxdb::InfluxDb;
use cluster_tests::metrics::Metrics;
use cluster_tests::reference::{self, Installation, Service};
use cluster_tests::wide::{Fallible, Fleet, Protocol};

use super::Variant;
use crate::disk::allocated;

const JOINED_WITHIN: Duration = Duration::from_secs(60);

pub(super) enum Server {
    Open(Box<Cluster>),
    Secure(Box<Installation>),
    InfluxDb(InfluxDb),
}

impl Server {
    /// Starts InfluxDB if there are no binaries.
    pub(super) async fn start(
        binaries: Option<&Binaries>,
        variant: Variant,
        shards: u64,
        dir: &Path,
    ) -> Fallible<Server> {
        let Some(binaries) = binaries else { return Ok(Server::InfluxDb(InfluxDb::start(dir).await?)) };
        if variant == Variant::Secure {
            let options =
                reference::Options { cluster_binaries: Some(binaries.clone()), ..Default::default() };
            let mut site = Installation::init(options).await;
            site.start_cluster().await;
            return Ok(Server::Secure(Box::new(site)));
        }
        let config = Config {
            nodes: if variant == Variant::Replacement { 3 } else { 1 },
            shards,
            mqtt: variant == Variant::Mqtt,
            folder: Some(dir.to_owned()),
            log: "warn".to_owned(),
            ..Config::single()
        };
        Ok(Server::Open(Box::new(Cluster::start(binaries, config).await)))
    }

    /// Returns devices that this server admits.
    pub(super) fn fleet(&self, variant: Variant, devices: u64) -> Fallible<Fleet> {
        let (address, protocol) = match self {
            Server::InfluxDb(influxdb) => (influxdb.address.clone(), Protocol::InfluxDb),
            Server::Open(cluster) if variant == Variant::Mqtt => {
                (cluster.edges().remove(0), Protocol::Mqtt(cluster.mqtt(0).to_owned()))
            }
            Server::Open(cluster) => (cluster.edges().remove(0), Protocol::Http),
            Server::Secure(site) => {
                let edge = &site.edges[0];
                let token = fs::read_to_string(edge.file("token"))?.trim().to_owned();
                (
                    format!("{}:8443", edge.host),
                    Protocol::Https(banyan_net::tls::client(&edge.ca(), None)?, token),
                )
            }
        };
        let fleet = Fleet { devices, address, protocol };
        if let Server::Secure(site) = self {
            fs::write(site.path("meters.csv"), fleet.device_file())?;
            site.ctl("device import meters.csv --protocol http");
        }
        Ok(fleet)
    }

    pub(super) fn node_pids(&self) -> Vec<u32> {
        match self {
            Server::Open(cluster) => cluster.node_pids(),
            Server::Secure(site) => site.nodes.iter().filter_map(Service::pid).collect(),
            Server::InfluxDb(influxdb) => vec![influxdb.process.id()],
        }
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        match self {
            Server::Open(cluster) => cluster.pids(),
            Server::Secure(site) => site.nodes.iter().chain(&site.edges).filter_map(Service::pid).collect(),
            Server::InfluxDb(_) => self.node_pids(),
        }
    }

    /// Returns the size of the first node's data, without the log that each server trims by itself.
    pub(super) fn stored_bytes(&self) -> Fallible<f64> {
        let directory = match self {
            Server::Open(cluster) => cluster.data(0).join("state"),
            Server::Secure(site) => site.nodes[0].file("data/state"),
            Server::InfluxDb(influxdb) => influxdb.data.clone(),
        };
        Ok(allocated(&directory)? as f64)
    }

    /// Returns `None` if the server does not count them.
    pub(super) async fn changed_keys(&self) -> Fallible<Option<f64>> {
        Ok(self.metrics().await?.and_then(|metrics| metrics.sum("banyan_state_changes_total")))
    }

    /// Returns a part of the first node's memory, if the server reports it.
    pub(super) async fn memory_bytes(&self, part: &str) -> Fallible<Option<f64>> {
        let parts = self.metrics().await?.map(|metrics| metrics.by_label("banyan_memory_used_bytes", "part"));
        Ok(parts.and_then(|parts| parts.get(part).copied()))
    }

    async fn metrics(&self) -> Fallible<Option<Metrics>> {
        Ok(match self {
            Server::Open(cluster) => Some(Metrics::read(&cluster.node_admins()[0]).await?),
            Server::Secure(site) => Some(site.nodes[0].metrics().await),
            Server::InfluxDb(_) => None,
        })
    }

    /// Returns the new process of an open cluster's first node, once it is ready.
    pub(super) async fn kill_and_restart(&mut self) -> Option<u32> {
        let Server::Open(cluster) = self else { return None };
        cluster.kill_node(0);
        cluster.start_node(0);
        cluster.wait_node(0).await;
        cluster.node_pids().first().copied()
    }

    /// Returns the size of the Raft log files of an open cluster's first node.
    pub(super) fn log_bytes(&self) -> Fallible<Option<f64>> {
        let Server::Open(cluster) = self else { return Ok(None) };
        Ok(Some(allocated(&cluster.data(0).join("log"))? as f64))
    }

    /// Backs up an open cluster, and returns the size. A backup consists of the snapshots that a new replica would receive.
    pub(super) async fn back_up(&self) -> Fallible<Option<f64>> {
        let Server::Open(cluster) = self else { return Ok(None) };
        let directory = tempfile::tempdir_in(cluster.folder())?;
        let backup = directory.path().join("backup");
        cluster.ctl(&["backup", &backup.display().to_string()], 0).await?;
        Ok(Some(allocated(&backup)? as f64))
    }

    /// Replaces the third node of an open cluster with an empty one, as in docs/repair.md. Returns the time that this took.
    pub(super) async fn replace_node(&mut self) -> Fallible<Option<Duration>> {
        let Server::Open(cluster) = self else { return Ok(None) };
        let start = Instant::now();
        cluster.kill_node(2);
        fs::remove_dir_all(cluster.data(2))?;
        let settings = cluster.folder().join("node-2.toml");
        fs::write(&settings, fs::read_to_string(&settings)?.replace("founders =", "join ="))?;
        cluster.start_node(2);
        eventually(JOINED_WITHIN, async || match cluster.directory().await {
            Some(state) if state.members.len() == 4 => Ok(()),
            _ => Err("the new node has not joined"),
        })
        .await;
        cluster.ctl(&["node", "replace", cluster.node_rpc(2), "--wait-s", "3600"], 0).await?;
        cluster.wait_node(2).await;
        Ok(Some(start.elapsed()))
    }
}
