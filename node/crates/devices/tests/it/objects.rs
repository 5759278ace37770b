//! Storing device values, and changing device objects from applications.

use crate::{
    device::{Device, TEMPERATURE, content, message, reply, with_senml},
    scl::with_scl,
};
use banyan_coap::protocol::{Code, option};
use serde_json::json;

async fn send(device: &Device, senml: String) -> Code {
    device.exchange(with_senml(message(Code::POST, "/dp"), senml)).await.code
}

#[test]
fn sent_values_keep_their_time_and_unit() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "sender", "", |_| {}).await;
        let values = json!([
            {"bn": "/3304/0/", "n": "5700", "v": 40, "t": 1_700_000_000},
            {"n": "5700", "v": 41, "t": 1_700_000_060},
        ]);
        assert_eq!(send(&device, values.to_string()).await, Code::CHANGED);
        let table = scl.csv_at("/m2m/scls/sender/containers/humidity/readings").await;
        let rows: Vec<&str> = table.lines().skip(1).collect();
        assert_eq!(
            rows,
            ["2023-11-14T22:13:20Z,humidity,40.0,%RH", "2023-11-14T22:14:20Z,humidity,41.0,%RH"]
        );
        assert_eq!(send(&device, "[{".to_owned()).await, Code::BAD_REQUEST);
    });
}

#[test]
fn values_of_an_unknown_version_and_next_to_an_invalid_one_are_kept() {
    with_scl(async |scl| {
        let device = Device::new(scl, "new");
        assert_eq!(device.register_objects("", r#"</3303>;ver="9.9",</3303/0>"#).await, Code::CREATED);
        scl.wait_for_temperature("new", 21.5).await;
        let values = json!([{"n": "/3303/0/5701", "v": 1}, {"n": "nonsense", "v": 2}, {"n": TEMPERATURE, "vs": "5.25"}]);
        assert_eq!(send(&device, values.to_string()).await, Code::BAD_REQUEST);
        scl.wait_for_text("/m2m/scls/new/containers/temperature/contentInstances/latest/content", "5.25")
            .await;
    });
}

#[test]
fn a_written_lifetime_changes_the_registration() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "brief", "", |device| device.set("/1/0/1", 86_400)).await;
        let server = scl.show("brief", "./1/0").await;
        assert_eq!(device.update().await, Code::CHANGED);
        scl.wait_for_text(&server, "86400").await;
        scl.update(&server, json!({"mgmtObj": {"{urn:banyan:oma-dm}r1": "3600"}})).await;
        scl.wait_for_text("/m2m/scls/brief/mgmtObjs/registration", r#"lifetime":"3600""#).await;
    });
}

#[test]
fn instances_are_created_and_deleted() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "lamps", "", |_| {}).await;
        let lamps = scl.show("lamps", "./3311").await;
        let body = json!({"parameters": {"id": "porch", "{urn:banyan:oma-dm}r5750": "porch"}});
        scl.expect(201, "POST", &lamps, Some(body)).await;
        let porch = format!("{lamps}/porch");
        scl.wait_for_text(&porch, "./3311/7").await;
        assert_eq!(device.state().values["/3311/7/5750"], "porch");
        scl.expect(204, "DELETE", &porch, None).await;
        assert_eq!(device.received(Code::DELETE, "/3311/7"), [""]);
    });
}

#[test]
fn a_send_keeps_its_valid_values_and_is_acknowledged_only_if_all_are_stored() {
    with_scl(async |scl| {
        let device = Device::new(scl, "m");
        assert_eq!(
            device.register_objects("", r#"</lwm2m>;rt="oma.lwm2m",</lwm2m/3303/0>"#).await,
            Code::CREATED
        );
        for (values, code) in [
            (json!([{"n": "/lwm2m/3303/0/5700", "v": 21.5}]), Code::CHANGED),
            (json!([{"n": "/d01/3303/0/5700", "v": 9.5}]), Code::BAD_REQUEST),
            (
                json!([{"n": TEMPERATURE, "v": 1.5}, {"n": TEMPERATURE, "v": 2.5, "t": 500_000}]),
                Code::BAD_REQUEST,
            ),
            (json!([{"bn": "/3328/0/", "n": "5700", "v": 1.5}, {"n": "5701", "vs": "kW"}]), Code::CHANGED),
            (json!([{"n": "/3328/0/5700", "v": 2.5}]), Code::CHANGED),
        ] {
            assert_eq!(device.send_values(values.clone()).await.code, code, "{values}");
        }
        assert_eq!(scl.readings("m", "temperature").await, ["temperature,21.5,Cel", "temperature,1.5,Cel"]);
        assert_eq!(scl.readings("m", "power").await, ["power,1.5,kW", "power,2.5,kW"]);
    });
}

#[test]
fn a_new_mirror_is_read_immediately_with_types_names_and_units() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "water", "", |_| {}).await;
        // Instance 0 has the float 1234.5 in resource 1, and two bytes in a resource without a definition.
        let tlv = b"\x08\x00\x0a\xc4\x01\x44\x9a\x50\x00\xc2\xc8\x30\x39";
        device
            .state()
            .behave(move |_, request, path| (path == "/3424").then(|| content(request, 11_542, &tlv[..])));
        let text = scl.wait_for_text(&scl.show("water", "./3424").await, "i0.r1").await;
        for expected in
            [r#"i0.r1":"1234.5""#, r#"i0.r1.label":"Cumulated water volume, m3""#, r#"i0.r200":"3039""#]
        {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    });
}

#[test]
fn the_values_of_one_put_are_written_in_one_message() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "apn", "", |device| device.set("/11/0/0", "old")).await;
        let profile = scl.show("apn", "./11/0").await;
        scl.wait_for_text(&profile, "old").await;
        let values = json!({"mgmtObj": {"{urn:banyan:oma-dm}r0": "0123", "{urn:banyan:oma-dm}r1": "1.10"}});
        scl.update(&profile, values).await;
        assert_eq!(device.received(Code::POST, "/11/0"), [&b"\xc4\x000123\xc4\x011.10"[..]]);
        scl.wait_for_text(&profile, "r0.label").await;
    });
}

#[test]
fn a_write_before_the_first_contact_waits_for_the_device() {
    with_scl(async |scl| {
        scl.set_profile(json!({"lwm2m.awake": "93s"})).await;
        scl.expect(201, "PUT", "/m2m/devices/late", Some(json!({"protocol": "lwm2m"}))).await;
        let sensor = scl.show("late", "./3303/0").await;
        let write = scl.update(&sensor, json!({"mgmtObj": {"{urn:banyan:oma-dm}r5750": "roof"}}));
        let mut write = std::pin::pin!(write);
        assert!(tokio::time::timeout(crate::scl::AWAKE, &mut write).await.is_err());
        let (device, ()) = tokio::join!(Device::registered(scl, "late", "", |_| {}), write);
        assert_eq!(device.received(Code::PUT, "/3303/0/5750"), ["roof"]);
    });
}

#[test]
fn zephyr_gets_the_id_of_a_new_instance() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "zephyr", "", |_| {}).await;
        device.state().behave(|_, request, _| {
            let has_id = request.number(option::CONTENT_FORMAT).map(|_| request.payload[0] >> 6 == 0)?;
            Some(reply(request, if has_id { Code::CREATED } else { Code::BAD_REQUEST }))
        });
        let lamps = scl.show("zephyr", "./3311").await;
        let body = json!({"parameters": {"id": "a", "{urn:banyan:oma-dm}instance": "5", "{urn:banyan:oma-dm}r5750": "a"}});
        scl.expect(201, "POST", &lamps, Some(body)).await;
        scl.wait_for_text(&format!("{lamps}/a"), "./3311/5").await;
        for expected in ["/3311/0", "/3311/1"] {
            assert_eq!(
                scl.run("zephyr", "create", &[("path", "/3311"), ("5750", "b")]).await["path"],
                expected
            );
        }
    });
}
