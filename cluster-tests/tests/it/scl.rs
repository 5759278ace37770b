//! A complete SCL in one process, for tests that need several of them.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::free_ports;
use cluster_tests::device::Device;
use cluster_tests::process::Process;

const READY_WITHIN: Duration = Duration::from_secs(60);

/// `banyan dev` with default settings, except for its SCL-ID and port.
pub(crate) struct Scl {
    pub(crate) address: String,
    pub(crate) process: Process,
    _folder: tempfile::TempDir,
}

impl Scl {
    pub(crate) fn start(id: &str) -> Scl {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let mut command = binaries::banyan();
        command.args(["dev", "--listen", &address, "--scl-id", id]);
        command.env("RUST_LOG", "warn,banyan::delivery=debug");
        let process = Process::start(id, command, dir.path()).expect("the process starts");
        Scl { address, process, _folder: dir }
    }

    pub(crate) async fn wait_ready(&mut self) {
        let mut device = self.device("/m2m");
        let attempt = async || {
            if device.retrieve("/m2m").await.is_ok_and(|reply| reply.status == 200) {
                return Ok(());
            }
            let ended = self.process.exit_status().expect("a child can be waited for");
            let error = format!("not ready:\n{}", self.process.log());
            assert!(ended.is_none(), "{error}");
            Err(error)
        };
        eventually(READY_WITHIN, attempt).await;
    }

    pub(crate) fn base(&self) -> String {
        format!("http://{}/m2m", self.address)
    }

    pub(crate) fn device(&self, from: &str) -> Device {
        Device::new([self.address.clone()], from)
    }
}
