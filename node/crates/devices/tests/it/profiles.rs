//! Profiles: presets that configure how the server treats a device.

use crate::{
    device::{Device, TEMPERATURE},
    scl::{PROFILE, with_scl},
};
use banyan_coap::protocol::{Code, option};
use banyan_testkit::wait::until;
use serde_json::json;

const VOLUME: &str = "/3424/2/1";

#[test]
fn observations_and_attributes_follow_the_profile() {
    with_scl(async |scl| {
        scl.set_profile(json!({
            "lwm2m.observe": "/3424/*/1", "lwm2m.attributes": "/3424/*/1?pmin=60&pmax=3600",
            "lwm2m.readings": "names", "lwm2m.format": "senml-json",
        }))
        .await;
        let device = Device::new(scl, "water");
        device.state().set(VOLUME, 1234.5);
        assert_eq!(device.register_objects("", "</3/0>,</3303/0>,</3424/2>").await, Code::CREATED);
        scl.wait_for_text("/m2m/devices/water", "in-sync").await;
        assert_eq!(device.state().observations.keys().collect::<Vec<_>>(), [VOLUME]);
        assert_eq!(device.requests(Code::GET, VOLUME)[0].number(option::ACCEPT), Some(110));
        assert_eq!(scl.readings("water", "object3424-2").await, ["cumulated-water-volume-r1,1234.5,m3"]);

        scl.set_profile(json!({"lwm2m.observe": TEMPERATURE, "lwm2m.attributes": "/3424/*/1?pmax=600"}))
            .await;
        device.state().server = scl.coap[1];
        assert_eq!(device.update().await, Code::CHANGED);
        until("the observation is replaced", || device.state().observations.keys().eq([TEMPERATURE])).await;
        let queries: Vec<_> =
            device.requests(Code::PUT, VOLUME).iter().map(|put| put.texts(option::URI_QUERY)).collect();
        assert_eq!(queries, [["pmin=60", "pmax=3600"], ["pmin", "pmax=600"]]);
    });
}

#[test]
fn a_setting_that_is_invalid_or_that_a_device_rejects_is_reported() {
    with_scl(async |scl| {
        scl.set_profile(json!({"lwm2m.observe": "/3303/0/5700 /3303/0/9"})).await;
        let _device = Device::registered(scl, "m", "", |_| {}).await;
        scl.wait_for_text(PROFILE, "4.04 the device rejected GET /3303/0/9").await;
        let response = scl.expect(400, "PUT", PROFILE, Some(json!({"values": {"lwm2m.awak": "5s"}}))).await;
        assert!(response.body().contains("unknown setting"), "{response:?}");
    });
}

#[test]
fn a_wildcard_in_a_value_stands_for_the_registered_instances() {
    with_scl(async |scl| {
        scl.set_profile(json!({"/3303/*/5750": "cellar"})).await;
        let device = Device::new(scl, "m");
        device.state().set("/3303/4/5750", "attic");
        assert_eq!(device.register_objects("", "</3/0>,</3303/0>,</3303/4>").await, Code::CREATED);
        scl.wait_for_text("/m2m/devices/m", "in-sync").await;
        assert_eq!(
            ["/3303/0/5750", "/3303/4/5750"].map(|path| device.state().values[path].clone()),
            ["cellar"; 2]
        );
    });
}

#[test]
fn a_secret_reaches_the_device_but_no_mirror_result_reading_or_fault() {
    const NAME: &str = "/3303/0/5750";
    with_scl(async |scl| {
        scl.set_profile(json!({"lwm2m.readings": "ids"})).await;
        for (preset, resource) in [("name", NAME), ("number", "/1/0/1")] {
            let body = json!({"values": {resource: {"$secret": "hush-hush"}}});
            scl.expect(201, "PUT", &format!("/m2m/presets/{preset}"), Some(body)).await;
        }
        let device = Device::registered(scl, "m", "", |device| device.set(NAME, "factory")).await;
        let fault = scl.wait_for_text("/m2m/presets/number", "4.00").await;
        assert_eq!(device.state().values[NAME], "hush-hush");
        let mirror = scl.wait_for_text(&scl.show("m", "./3303/0").await, "r5700").await;
        let result = scl.run("m", "read", &[("path", "/3303/0")]).await["values"].clone();
        assert_eq!(device.send_values(json!([{"n": NAME, "vs": "hush-hush"}])).await.code, Code::CHANGED);
        let readings = scl.readings("m", "object3303").await.concat();
        assert!(
            !mirror.contains("r5750") && result.contains("***") && readings.contains("***"),
            "{mirror} {result} {readings}"
        );
        for text in [fault, mirror, result, readings] {
            assert!(!text.contains("hush"), "{text}");
        }
    });
}
