//! A gateway behind NAT receives forwarded requests through its pollingChannel, and its responses are relayed.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::json;

use crate::support::{beside, cluster};

const CHANNEL: &str = "cse-in/id-nat/h";

#[test]
fn a_request_reaches_a_gateway_through_its_polling_channel() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let edges = cluster.edges();
        let mut gateway = Application::new(&edges[1], "/id-nat");
        let mut client = Application::new(&edges[0], "Capp");
        let registration = json!({ "m2m:csr": { "cb": "/id-nat/nat", "rr": false, "srv": ["3"] } });
        gateway.create("cse-in", 16, &registration).await.expect("a response").expect(2001);
        let channel = json!({ "m2m:pch": { "rn": "h" } });
        gateway.create("cse-in/id-nat", 15, &channel).await.expect("a response").expect(2001);

        // Nobody polls, so this request expires and is never delivered.
        client
            .send("DELETE", "~/id-nat/nat/door", "X-M2M-RET: 500\r\n", "")
            .await
            .expect("a response")
            .expect(4008);
        let search = client.retrieve("~/id-nat/nat?fu=1&ty=3+4&lbl=7&rn=a*&rcn=11");
        let found = json!({ "m2m:uril": ["nat/a"] });
        let (response, request) = tokio::join!(search, gateway.respond_to_next(CHANNEL, 2000, &found));
        assert_eq!(response.expect("a response").expect(2000), found);
        let criteria = json!({ "fu": 1, "ty": [3, 4], "lbl": ["7"], "atr": [{ "nm": "rn", "val": "a*" }] });
        let expected = [json!(2), json!("/id-nat/nat"), json!("/id-in/Capp"), json!(11), criteria];
        assert_eq!(["op", "to", "fr", "rcn", "fc"].map(|name| request[name].clone()), expected);

        let (instance, error) = (json!({ "m2m:cin": { "con": "1" } }), json!({ "m2m:dbg": "full" }));
        let create = client.create("~/id-nat/nat/data", 4, &instance);
        let (response, request) = tokio::join!(create, gateway.respond_to_next(CHANNEL, 4103, &error));
        let response = response.expect("a response");
        assert_eq!((response.status, response.expect(4103)), (403, error));
        assert_eq!((&request["ty"], &request["pc"]), (&json!(4), &instance));

        let late = json!({ "m2m:rsp": { "rsc": 2001, "rqi": request["rqi"] } }).to_string();
        let uri = format!("{CHANNEL}/pcu");
        gateway.send("POST", &uri, "", &late).await.expect("a response").expect(4004);
        client.send("POST", &uri, "", &late).await.expect("a response").expect(4103);
    });
}
