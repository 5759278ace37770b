//! Object definitions that are stored in the cluster.

use crate::{
    device::{Device, message, with_senml},
    scl::{Scl, with_scl},
};
use banyan_coap::protocol::Code;
use banyan_testkit::wait::{TIMEOUT, eventually};
use serde_json::{Value, json};

const COLLECTION: &str = "/m2m/scls/mgmtObjs";
const STORED: &str = "/m2m/scls/mgmtObjs/lwm2m-objects";

fn definition(unit: &str) -> Value {
    let item = format!("<Item ID='1'><Name>Flow</Name><Type>Float</Type><Units>{unit}</Units></Item>");
    let object = format!("<Name>Valve</Name><ObjectID>33000</ObjectID><Resources>{item}</Resources>");
    json!({"mgmtObj": {"{urn:banyan:lwm2m:objects}definitions": format!("<LWM2M><Object>{object}</Object></LWM2M>")}})
}

/// Sends a value, and compares the reading that it becomes.
async fn send(scl: &Scl, device: &Device, expected: &str) -> Result<(), String> {
    let request = with_senml(message(Code::POST, "/dp"), r#"[{"n":"/33000/0/1","v":2}]"#);
    assert_eq!(device.exchange(request).await.code, Code::CHANGED);
    let table = scl.csv_at("/m2m/scls/valve/containers/object33000/readings?newest=1").await;
    if table.trim_end().ends_with(expected) { Ok(()) } else { Err(table) }
}

#[test]
fn an_edge_follows_the_stored_definitions_from_its_first_value() {
    with_scl(async |scl| {
        let mut new = definition("l/s");
        new["mgmtObj"]["id"] = "lwm2m-objects".into();
        new["mgmtObj"]["moID"] = "urn:banyan:lwm2m:objects".into();
        scl.expect(201, "POST", COLLECTION, Some(new)).await;
        let device = Device::registered(scl, "valve", "", |_| {}).await;
        send(scl, &device, "r1,2.0,l/s").await.unwrap();
        scl.update(STORED, definition("m3/s")).await;
        eventually(TIMEOUT, async || send(scl, &device, "r1,2.0,m3/s").await).await;
        scl.expect(204, "DELETE", STORED, None).await;
        eventually(TIMEOUT, async || send(scl, &device, "r1,2,").await).await;
    });
}
