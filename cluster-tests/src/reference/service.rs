//! A node, an edge or a gateway of the reference installation, across its restarts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use banyan_testkit::wait::eventually;

use super::TIMEOUT;
use crate::binaries::Binaries;
use crate::device::Device;
use crate::disk::Disk;
use crate::fault::Signal;
use crate::metrics::Metrics;
use crate::process::Process;

/// A service with its settings, its log and its wall clock.
#[derive(Debug)]
pub struct Service {
    /// The address on which the service listens, at the usual ports.
    pub host: String,
    /// The binaries for the next start.
    pub binaries: Binaries,
    /// The deliberate bug for the next start.
    pub planted: Option<String>,
    /// The variables for the backup's store.
    pub(super) environment: Vec<(&'static str, String)>,
    role: &'static str,
    directory: PathBuf,
    logs: PathBuf,
    shim: Disk,
    process: Option<Process>,
}

impl Service {
    /// Creates a stopped service. `role` is the subcommand of `banyan`, and `directory` has the settings.
    pub(super) fn new(
        role: &'static str,
        host: &str,
        binaries: &Binaries,
        directory: &Path,
        logs: &Path,
    ) -> Service {
        Service {
            host: host.to_owned(),
            binaries: binaries.clone(),
            planted: None,
            environment: Vec::new(),
            role,
            directory: directory.to_owned(),
            logs: logs.to_owned(),
            shim: Disk::new(&format!("{role}-{host}"), directory, logs).expect("the shim compiles"),
            process: None,
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.role, self.host)
    }

    /// Starts the process, and waits until it is ready.
    pub async fn start(&mut self) {
        self.spawn();
        self.wait_until_ready().await;
    }

    /// Starts the process without waiting.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "{} is already running", self.name());
        let mut command = Command::new(&self.binaries.node);
        command.args([self.role, "--config"]).arg(self.settings_file()).envs(self.shim.environment());
        command.envs(self.environment.clone());
        command.envs(self.planted.iter().map(|bug| ("BANYAN_PLANTED", bug)));
        self.process = Some(Process::start(&self.name(), command, &self.logs).expect("the binary starts"));
    }

    /// Waits until `/readyz` returns 200.
    pub async fn wait_until_ready(&mut self) {
        eventually(TIMEOUT, async || {
            let process = self.process.as_mut().expect("the service was started");
            let status = process.exit_status().expect("the process is a child");
            assert_eq!(status, None, "{} has exited", self.name());
            self.readiness().await
        })
        .await;
    }

    /// Waits until the process has exited by itself, and returns its exit code.
    pub async fn wait_for_exit(&mut self) -> Option<i32> {
        let mut process = self.process.take().expect("the service was started");
        let exited = async || process.exit_status().expect("the process is a child").ok_or("still running");
        eventually(TIMEOUT, exited).await.code()
    }

    /// Sends a signal, and waits until the process has exited. After SIGTERM, the exit status must be 0.
    pub async fn stop(&mut self, signal: Signal) {
        let mut process = self.process.take().expect("the service was started");
        process.signal(signal).expect("the process is running");
        let exited = async || process.exit_status().expect("the process is a child").ok_or("still running");
        let status = eventually(TIMEOUT, exited).await;
        assert!(signal != Signal::Terminate || status.success(), "{}: {status}", self.name());
    }

    /// Stops the process with a signal, starts it again, and waits until it is ready.
    pub async fn restart(&mut self, signal: Signal) {
        self.stop(signal).await;
        self.start().await;
    }

    /// Sets the skew of the wall clock, immediately and for later starts; negative: behind.
    pub fn set_clock_ahead(&self, seconds: i64) {
        self.shim.set_clock_ahead(seconds);
    }

    /// Makes every sync of the service's data take this much longer.
    pub fn delay_syncs(&self, delay: Duration) {
        self.shim.delay_syncs(delay);
    }

    /// Returns the process ID, unless the service is stopped.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Queries `/readyz`.
    ///
    /// # Errors
    /// The reason why the service is not ready.
    pub async fn readiness(&self) -> Result<(), String> {
        match Device::new([self.admin_address()], "").retrieve("/readyz").await {
            Ok(reply) if reply.status == 200 => Ok(()),
            Ok(reply) => Err(format!("{}: {}", self.name(), reply.text())),
            Err(error) => Err(format!("{}: {error}", self.name())),
        }
    }

    /// Returns the current metrics.
    pub async fn metrics(&self) -> Metrics {
        eventually(TIMEOUT, async || Metrics::read(&self.admin_address()).await).await
    }

    /// Returns the log of all starts.
    pub fn log(&self) -> String {
        let file = self.logs.join(format!("{}.log", self.name()));
        fs::read_to_string(file).unwrap_or_else(|error| format!("(no log: {error})"))
    }

    /// Returns the path of a file next to the settings.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Returns the CA certificate with which clients verify the service.
    pub fn ca(&self) -> PathBuf {
        self.file(if self.role == "gateway" { "gateway-ca.pem" } else { "https-ca.pem" })
    }

    /// Returns the path of the settings.
    pub fn settings_file(&self) -> PathBuf {
        self.file(&format!("{}.toml", self.role))
    }

    /// Changes the settings for the next start, in a test of a setting or of an older installation.
    pub fn edit_settings(&self, edit: impl FnOnce(&mut toml::Table)) {
        let mut settings = self.settings();
        edit(&mut settings);
        fs::write(self.settings_file(), settings.to_string()).expect("the settings are writable");
    }

    /// Returns the address in a top-level setting.
    pub(super) fn address(&self, setting: &str) -> Option<String> {
        Some(self.settings().get(setting)?.as_str()?.to_owned())
    }

    fn admin_address(&self) -> String {
        self.address("admin").expect("the settings have an admin address")
    }

    /// Reads the settings file.
    pub fn settings(&self) -> toml::Table {
        let text = fs::read_to_string(self.settings_file()).expect("the settings were generated");
        text.parse().expect("the settings are TOML")
    }
}
