//! Presets reach TR-069 and MQTT devices, and their status follows what the devices report.

use banyan_testkit::wait::eventually;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter};
use cluster_tests::mqtt::{Connection, QoS};
use tokio::time::timeout;

use super::{LIMIT, TIMEOUT, config, connect, ctl, import, tr069, until_listed, until_preset};
use crate::support::{beside, cluster};

const SSID: &str = "Device.WiFi.SSID.1.SSID";

#[test]
fn a_tr069_device_has_its_values_after_its_first_contact_a_local_change_and_a_reset() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box-4711"]).await;
        ctl(&cluster, &format!("preset put wifi --where model=M5 {SSID}=home-{{serial:4}}")).await;
        ctl(&cluster, "preset put wrong Device.Unknown=1").await;
        let factory_new = || {
            let parameters = vec![(SSID.to_owned(), Parameter::writable(Kind::Text, "factory"))];
            CwmpBox::new(cwmp_box::Config { parameters, ..tr069(&cluster, 0, "box-4711") })
        };
        let device = factory_new();
        device.session(["0 BOOTSTRAP"]).await.unwrap();
        assert_eq!(device.value(SSID).unwrap(), "home-4711");
        until_preset(&cluster, "wifi", "in_sync", 1).await;
        let status = until_preset(&cluster, "wrong", "rejected", 1).await;
        assert!(status["rejections"][0]["fault"].as_str().unwrap().contains("9005"), "{status}");

        device.session(["2 PERIODIC"]).await.unwrap();
        let sets = device
            .effects()
            .into_iter()
            .filter(|effect| matches!(effect, Effect::Set(name, _) if name == SSID));
        assert_eq!(sets.count(), 1);

        device.change(SSID, "changed by the user");
        device.session(["1 BOOT"]).await.unwrap();
        assert_eq!(device.value(SSID).unwrap(), "home-4711");

        let device = factory_new();
        device.session(["0 BOOTSTRAP"]).await.unwrap();
        assert_eq!(device.value(SSID).unwrap(), "home-4711");

        ctl(&cluster, &format!("device set box-4711 {SSID}=cellar")).await;
        device.session(["2 PERIODIC"]).await.unwrap();
        assert_eq!(device.value(SSID).unwrap(), "cellar");
        until_preset(&cluster, "wifi", "overridden", 1).await;
    });
}

#[test]
#[ignore = "gate"]
fn an_mqtt_device_is_in_sync_while_it_reports_the_desired_values() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "mqtt", &["plug"]).await;
        ctl(&cluster, "preset put plugs --where protocol=mqtt interval=60 mode=eco").await;
        let mut plug = connect(&cluster, 1, "plug").await.unwrap();
        plug.subscribe("desired", QoS::AtLeastOnce).await.unwrap();
        assert_eq!(desired(&mut plug).await, r#"{"interval":60,"mode":"eco"}"#);
        until_preset(&cluster, "plugs", "pending", 1).await;

        let reported = r#"{"interval":60.0,"mode":"eco","firmware":"1.2","region":"south"}"#;
        plug.publish("reported", reported, QoS::AtLeastOnce).await.unwrap();
        until_preset(&cluster, "plugs", "in_sync", 1).await;
        until_listed(&cluster, "--where firmware=1.2 --where region=", &["plug"]).await;
        // A report adds to the earlier ones.
        plug.publish("reported", r#"{"firmware":"1.3"}"#, QoS::AtLeastOnce).await.unwrap();
        until_listed(&cluster, "--where firmware=1.3 --where preset:plugs=in-sync", &["plug"]).await;
        plug.publish("reported", r#"{"interval":5,"mode":"eco"}"#, QoS::AtLeastOnce).await.unwrap();
        until_preset(&cluster, "plugs", "pending", 1).await;

        ctl(&cluster, "preset put plugs --where protocol=mqtt interval=5").await;
        assert_eq!(desired(&mut plug).await, r#"{"interval":5}"#);
        ctl(&cluster, "device set plug interval=7").await;
        assert_eq!(desired(&mut plug).await, r#"{"interval":7}"#);

        ctl(&cluster, "device delete plug").await;
        eventually(TIMEOUT, async || connect(&cluster, 0, "plug").await.err().ok_or("it is accepted")).await;
        until_listed(&cluster, "", &[]).await;
    });
}

pub(super) async fn desired(device: &mut Connection) -> String {
    let message =
        timeout(TIMEOUT, device.receive()).await.expect("the desired values arrive").expect("a message");
    device.acknowledge(&message).await.expect("the connection is open");
    message.payload
}
