//! Starts Debian's InfluxDB 1 with the database `load`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::cluster::free_ports;
use crate::device::Device;
use crate::process::Process;

const START_ATTEMPTS: usize = 100;

/// A server, which is killed when this value is dropped.
#[derive(Debug)]
pub struct InfluxDb {
    /// The process.
    pub process: Process,
    /// `host:port` of its HTTP API.
    pub address: String,
    /// The directory with its compressed files.
    pub data: PathBuf,
}

impl InfluxDb {
    /// Starts a server with its files in `dir`.
    ///
    /// # Errors
    /// `influxd` is not installed, or does not start.
    pub async fn start(dir: &Path) -> Result<InfluxDb, String> {
        let ports = free_ports(2);
        // The cache is written to the compressed files after two idle seconds instead of ten minutes.
        let settings = format!(
            "reporting-enabled = false\nbind-address = '127.0.0.1:{}'\n[meta]\ndir = 'meta'\n[monitor]\nstore-enabled = false\n\
             [data]\ndir = 'data'\nwal-dir = 'wal'\ncache-snapshot-write-cold-duration = '2s'\nquery-log-enabled = false\n\
             max-values-per-tag = 0\nmax-series-per-database = 0\n\
             [http]\nbind-address = '127.0.0.1:{}'\nlog-enabled = false\n",
            ports[0], ports[1]
        );
        fs::create_dir_all(dir)
            .and_then(|()| fs::write(dir.join("influxdb.conf"), settings))
            .map_err(|error| error.to_string())?;
        let mut command = Command::new("influxd");
        command.args(["-config", "influxdb.conf"]).current_dir(dir);
        let process = Process::start("influxd", command, dir)
            .map_err(|error| format!("influxd: {error}; apt-get install influxdb"))?;
        let address = format!("127.0.0.1:{}", ports[1]);
        for _ in 0..START_ATTEMPTS {
            let reply =
                Device::new([&address], "").request("POST", "/query?q=create+database+load", &[], b"").await;
            if reply.is_ok_and(|reply| reply.status == 200) {
                return Ok(InfluxDb { process, address, data: dir.join("data") });
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Err("influxd did not start".to_owned())
    }
}
