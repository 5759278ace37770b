//! The built-in commands that a TR-069 device gets on demand.

use cluster_tests::cwmp_box::{CwmpBox, Effect};
use cluster_tests::file_server::FileServer;
use serde_json::{Value, json};

use super::{LIMIT, config, ctl, import, tr069, try_ctl, until_preset};
use crate::support::{beside, cluster};

#[test]
#[ignore = "gate"]
fn a_tr069_device_reads_parameters_and_uploads_its_log() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        let files = FileServer::start().await;
        let read = async |path: &str| -> Result<Value, String> {
            let output = try_ctl(&cluster, &format!("device run box read path={path}")).await?;
            Ok(serde_json::from_str(output["results"]["values"].as_str().expect("values")).expect("JSON"))
        };
        let code = "Device.DeviceInfo.ProvisioningCode";
        ctl(&cluster, &format!("preset put p --secret {code}=correct-horse")).await;
        tokio::select! {
            () = device.run() => {}
            () = async {
                until_preset(&cluster, "p", "in_sync", 1).await;
                let memory = "Device.DeviceInfo.MemoryStatus.";
                let expected = [("Free", "32768"), ("Total", "65536")].map(|(name, value)| json!({ "path": format!("{memory}{name}"), "value": value }));
                assert_eq!(read(memory).await, Ok(json!(expected)));
                assert_eq!(read(code).await, Ok(json!([{ "path": code, "value": "***" }])));
                for (path, fault) in [("Device.Missing.", "9005"), ("Device.DeviceInfo.MemoryStatus", "9005"), ("time", "9003")] {
                    let error = read(path).await.unwrap_err();
                    assert!(error.contains(fault), "{path}: {error}");
                }
                ctl(&cluster, &format!("device run box upload url={}", files.url("/log"))).await;
            } => {}
        }
        assert!(device.effects().contains(&Effect::Uploaded(files.url("/log"))));
    });
}
