//! Secret values over MQTT, and without a key. `reference::secret_values` searches for leaks.

use cluster_tests::cluster::Config;
use cluster_tests::mqtt::QoS;

use super::presets::desired;
use super::{LIMIT, config, connect, ctl, import, try_ctl, until_preset};
use crate::support::{beside, cluster};

#[test]
#[ignore = "gate"]
fn an_mqtt_device_receives_each_version_of_a_secret_and_confirms_it() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "mqtt", &["plug"]).await;
        ctl(&cluster, "preset put plugs interval=60 --secret pin=4711").await;
        let mut plug = connect(&cluster, 1, "plug").await.unwrap();
        plug.subscribe("desired", QoS::AtLeastOnce).await.unwrap();
        let document = desired(&mut plug).await;
        assert_eq!(document, r#"{"interval":60,"pin":"4711"}"#);
        plug.publish("reported", &document, QoS::AtLeastOnce).await.unwrap();
        until_preset(&cluster, "plugs", "in_sync", 1).await;
        assert_eq!(ctl(&cluster, "device show plug").await["reported"]["pin"], "***");

        ctl(&cluster, "preset set plugs --secret pin=0815").await;
        assert_eq!(desired(&mut plug).await, r#"{"interval":60,"pin":"0815"}"#);
        until_preset(&cluster, "plugs", "pending", 1).await;
    });
}

#[test]
#[ignore = "gate"]
fn without_a_key_an_explicit_secret_is_rejected_and_a_password_is_stored_as_before() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let error = try_ctl(&cluster, "preset put a --secret Device.X.Pin=4711").await.unwrap_err();
        assert!(error.contains("set keys.kek") && !error.contains("4711"), "{error}");
        assert_eq!(ctl(&cluster, "preset put a Device.X.Password=4711").await["state"], "created");
    });
}
