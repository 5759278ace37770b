//! A gateway or an application behind NAT receives requests through its pollingChannel, and responds there.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::onem2m::Application;
use serde_json::{Value as Json, json};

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

#[test]
fn a_subscription_needs_the_consent_of_an_application_that_polls() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let edges = cluster.edges();
        let mut target = Application::new(&edges[1], "Cpoller");
        let mut subscriber = Application::new(&edges[0], "CAdmin");
        let registration = json!({ "m2m:ae": { "api": "Npoller", "rr": false, "srv": ["3"] } });
        target.create("cse-in", 2, &registration).await.expect("a response").expect(2001);
        target
            .create("Cpoller", 15, &json!({ "m2m:pch": { "rn": "h" } }))
            .await
            .expect("a response")
            .expect(2001);
        let subscription = json!({ "m2m:sub": { "rn": "s", "nu": ["Cpoller"] } });

        let respond_without_status = async {
            target.retrieve("Cpoller/h/pcu").await.expect("a response").expect(2000);
            target.send("POST", "Cpoller/h/pcu", "", "").await.expect("a response");
        };
        let (response, ()) =
            tokio::join!(subscriber.create("Cpoller", 23, &subscription), respond_without_status);
        response.expect("a response").expect(5204);
        for (consent, code) in [(4103, 5204), (2000, 2001)] {
            let create = subscriber.create("Cpoller", 23, &subscription);
            let (response, request) =
                tokio::join!(create, target.respond_to_next("Cpoller/h", consent, &Json::Null));
            assert_eq!(request["pc"]["m2m:sgn"]["vrq"], true);
            response.expect("a response").expect(code);
        }
    });
}
