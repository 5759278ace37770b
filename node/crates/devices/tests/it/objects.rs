//! Storing device values, and changing device objects from applications.

use crate::{
    device::{Device, TEMPERATURE, message, with_senml},
    scl::with_scl,
};
use banyan_coap::protocol::Code;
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
        assert_eq!(send(&device, values.to_string()).await, Code::CHANGED);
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
