//! The keys, settings, resources and checks that the tests with a real gateway share.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use banyan_proto::v1::{ImportKeys, ProvisionedKey, keys_answer, keys_question};
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::{Device, Reply};
use cluster_tests::process::Process;

use crate::support::expect;

/// Timeout for a change on a busy machine, including a failover.
pub(crate) const WITHIN: Duration = Duration::from_secs(45);
/// M2M-Node-ID of the gateway.
pub(crate) const NODE: [u8; 16] = [0x42; 16];

/// Returns the root key that [`key_settings`] gives the gateway.
pub(crate) fn root_key() -> ProvisionedKey {
    ProvisionedKey { index: 1, kmr: vec![0x17; 32].into(), ..ProvisionedKey::default() }
}

/// Imports [`NODE`] with an sclId and a key, which may be empty.
pub(crate) async fn import_node(nscl: &Cluster, id: &str, key: ProvisionedKey) {
    let key = ProvisionedKey { node: NODE.to_vec().into(), scl_id: Some(id.to_owned()), ..key };
    let import = ImportKeys { keys: vec![key], source: "test".to_owned() };
    let imported = nscl.keys(keys_question::Kind::Import(import)).await;
    let Some(keys_answer::Kind::Imported(imported)) = imported else { panic!("{imported:?}") };
    assert_eq!(imported.refused, [""]);
}

/// Writes the root key to a file, and returns the table `[key]`.
pub(crate) fn key_settings(dir: &Path) -> String {
    let kmr = dir.join("kmr.hex");
    std::fs::write(&kmr, "17".repeat(32)).expect("the directory can be written");
    format!("[key]\nnode_id = \"{}\"\nindex = 1\nkmr_file = \"{}\"\n", "42".repeat(16), kmr.display())
}

/// Returns the settings of every gateway. They end inside the table `[nscl]`.
pub(crate) fn common_settings(id: &str, dir: &Path, address: &str, nscl: &Cluster) -> String {
    format!(
        "data = \"{}\"\nlisten = \"{address}\"\nscl_id = \"{id}\"\npublic_uri = \"http://{id}.example.com\"\n\
         open = true\n[nscl]\nbase = \"http://{}/m2m\"\nscl_id = \"nscl\"\n",
        dir.join("gateway").display(),
        nscl.edges()[0],
    )
}

/// Like [`common_settings`], for a gateway behind NAT that connects to the mId listeners.
pub(crate) fn secure_settings(id: &str, dir: &Path, address: &str, nscl: &Cluster) -> String {
    let common = common_settings(id, dir, address, nscl);
    format!("reach.polling = true\n{common}edges = [\"{}\", \"{}\"]\n", nscl.mid(0).psk, nscl.mid(1).psk)
}

/// Starts a gateway with `command`, which runs the binary. Reusing the directory restarts the same gateway.
pub(crate) fn start_process(mut command: Command, dir: &Path, settings: &str) -> Process {
    let file = dir.join("gateway.toml");
    std::fs::write(&file, settings).expect("the directory can be written");
    command.arg("gateway").arg("--config").arg(file);
    command.env("RUST_LOG", "info,banyan::gateway=debug,banyan::delivery=debug");
    Process::start("gateway", command, dir).expect("the process starts")
}

/// Waits until the NSCL shows the gateway as online, and returns its scl.
pub(crate) async fn wait_online(gateway: &Process, id: &str, nscl: &Cluster) -> Reply {
    let own = format!("/m2m/scls/{id}");
    let mut device = nscl.device(&own);
    let is_online = |reply: &Reply| body::element(reply.text(), "onlineStatus") == Some("ONLINE");
    let attempt = async || match device.retrieve(&own).await {
        Ok(reply) if reply.status == 200 && is_online(&reply) => Ok(reply),
        reply => Err(format!("not registered: {reply:?}\n{}", gateway.log())),
    };
    eventually(WITHIN, attempt).await
}

/// Registers the application whose path the device claims as its identity.
pub(crate) async fn register(mut device: Device) -> Device {
    let application = body::application(device.from().rsplit('/').next().expect("a name"), None);
    expect("register", 201, device.create("/m2m/applications", &application).await);
    device
}

/// Creates a container of a registered application, and gives the `holders` these permission flags on it.
pub(crate) async fn share_container(owner: &mut Device, name: &str, flags: &[&str], holders: &[&str]) {
    let path = owner.from().to_owned();
    let own = body::permission("own", &["READ", "CREATE", "WRITE", "DELETE"], &[&path]);
    let others = body::permission("others", flags, holders);
    let right = body::access_right(Some("shared"), &[own.clone(), others], &[own]);
    expect("right", 201, owner.create(&format!("{path}/accessRights"), &right).await);
    let container = body::container(name, Some(&format!("{path}/accessRights/shared")), None);
    expect("container", 201, owner.create(&format!("{path}/containers"), &container).await);
}
