//! The reference installation with small disks, retention, expiring credentials and a calendar.

use std::time::Duration;

use banyan_testkit::{certificates::Factory, wait::eventually};
use tempfile::TempDir;

use super::credentials::{self, Credential};
use super::{DAY_S, Options};
use crate::reference::{self, Client, Installation, Service, TIMEOUT, Tunnel};
use crate::small_disk::SmallDisk;

/// BanyanDiskFills fires below 2 GiB of free space, so a node can use 1 GiB.
const DISK_BYTES: u64 = 3 << 30;
const SCRAPE_DELAY: Duration = Duration::from_millis(50);

pub(super) struct Site {
    pub(super) options: Options,
    pub(super) day: u32,
    ahead_s: u32,
    pub(super) installation: Installation,
    /// The disks of the nodes, which must be dropped after the processes and before their mount points.
    pub(super) disks: Vec<SmallDisk>,
    _mount_points: TempDir,
    pub(super) administrator: Client,
    pub(super) ca: Factory,
    /// The tunnels to each edge.
    pub(super) mqtt: Vec<Tunnel>,
    pub(super) tr069: Vec<Tunnel>,
    pub(super) is_gateway_cut_off: bool,
}

impl Site {
    pub(super) async fn start(options: Options) -> Result<Site, String> {
        let mut installation = Installation::init(reference::Options::default()).await;
        let ca = credentials::install_ca(&installation);
        let mount_points = TempDir::with_prefix("banyan-disks-").expect("a temporary directory");
        let mut disks = Vec::new();
        for node in &mut installation.nodes {
            let disk = mount_points.path().join(&node.host);
            disks.push(SmallDisk::new(&disk, DISK_BYTES)?);
            node.edit_settings(|settings| settings["data"] = disk.join("data").display().to_string().into());
            node.planted.clone_from(&options.planted);
            let key_days = Credential::RootKey.lifetime_days(&options);
            set(node, "keys", "kmr_lifetime_days", key_days);
            // A jump would skip the time at which the gateway renews a connection key of one day.
            set(node, "keys", "connection_lifetime_s", key_days * DAY_S);
            // These intervals follow the monotonic clock, on which a simulated day lasts seconds.
            set(node, "backup", "interval_ms", 500);
            set(node, "backup", "snapshot_after_ms", 10_000);
        }
        let mut mqtt = Vec::new();
        let mut tr069 = Vec::new();
        for edge in &installation.edges {
            set(edge, "mqtt", "age_days_max", options.retention_days());
            mqtt.push(Tunnel::open(edge, 8883).await);
            tr069.push(Tunnel::open(edge, 7547).await);
        }
        let administrator = installation.administrator();
        let mut site = Site {
            options,
            day: 0,
            ahead_s: 0,
            disks,
            _mount_points: mount_points,
            installation,
            administrator,
            ca,
            mqtt,
            tr069,
            is_gateway_cut_off: false,
        };
        credentials::issue_certificates(&site);
        site.installation.start_cluster().await;
        site.installation.add_gateway();
        // The gateway measures its lease with the monotonic clock too.
        set(&site.installation.gateway, "registration", "lifetime_ms", 6_000);
        site.installation.gateway.start().await;
        Ok(site)
    }

    pub(super) async fn start_next_day(&mut self) {
        self.day += 1;
        self.advance_clocks(DAY_S).await;
    }

    /// Advances the clocks, and waits until the nodes and the edges use the new time.
    pub(super) async fn advance_clocks(&mut self, seconds: u32) {
        self.ahead_s += seconds;
        self.installation.set_clocks_ahead(self.ahead_s.into());
        for service in self.installation.nodes.iter().chain(&self.installation.edges) {
            wait_for_clock(service).await;
        }
    }

    /// Returns the simulated Unix time.
    pub(super) fn now_s(&self) -> u64 {
        banyan_program::clock::since_1970().as_secs() + u64::from(self.ahead_s)
    }

    /// Returns the retention as a maxInstanceAge.
    pub(super) fn retention(&self) -> String {
        format!("P{}D", self.options.retention_days())
    }

    /// Returns all services with names that are the same in every run.
    pub(super) fn services(&self) -> impl Iterator<Item = (String, &Service)> {
        let Installation { nodes, edges, gateway, .. } = &self.installation;
        let nodes = nodes.iter().zip(1..).map(|(node, number)| (format!("node-{number}"), node));
        let edges = edges.iter().zip(1..).map(|(edge, number)| (format!("edge-{number}"), edge));
        nodes.chain(edges).chain([("gateway".to_owned(), gateway)])
    }
}

/// Waits until a service trusts its system clock, which a quorum or the NSCL must confirm after a jump.
pub(super) async fn wait_for_clock(service: &Service) {
    eventually(TIMEOUT, async || {
        if seconds_behind(service).await == 0.0 {
            return Ok(());
        }
        tokio::time::sleep(SCRAPE_DELAY).await;
        Err(format!("{} has not followed the clocks", service.host))
    })
    .await;
}

/// Returns the number of days that a service has not followed.
pub(super) async fn days_behind(service: &Service) -> u32 {
    (seconds_behind(service).await / f64::from(DAY_S)).round() as u32
}

/// Releases without the metric follow every jump.
async fn seconds_behind(service: &Service) -> f64 {
    service.metrics().await.sum("banyan_system_clock_offset_seconds").unwrap_or(0.0).abs()
}

/// Changes a setting for the next start.
pub(super) fn set(service: &Service, table: &str, key: &str, value: impl Into<toml::Value>) {
    service.edit_settings(|settings| {
        let table = settings.entry(table).or_insert_with(|| toml::Table::new().into());
        table.as_table_mut().expect("a table").insert(key.to_owned(), value.into());
    });
}
