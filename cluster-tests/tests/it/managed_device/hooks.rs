//! The operator's webhooks: one sends an SMS to a device, and the other returns its location.

use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use cluster_tests::body;
use cluster_tests::cluster::Config;
use cluster_tests::fake::Server;
use http::{Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use parking_lot::Mutex;
use serde_json::Value;

use super::{Edge, TIMEOUT, execute};
use crate::support::{application, cluster, expect, waiting};

const POSITION: &str = r#"{"type": "Feature", "geometry": {"type": "Point", "coordinates": [9.25, 48.5]},
    "properties": {"accuracy": 50}}"#;

#[test]
fn hooks_wake_and_locate_a_device() {
    waiting(Duration::from_secs(120), || async {
        let questions: Arc<Mutex<Vec<Value>>> = Arc::default();
        let shared = Arc::clone(&questions);
        let hook = Server::start(move |request: http::Request<hyper::body::Incoming>| {
            let shared = Arc::clone(&shared);
            async move {
                let login = request.headers().get(header::AUTHORIZATION).cloned();
                let question = request.into_body().collect().await.expect("a body").to_bytes();
                let question: Value = serde_json::from_slice(&question).expect("JSON");
                let is_position = question.get("device").is_some();
                shared.lock().push(question);
                let mut response =
                    Response::new(Full::new(Bytes::from(if is_position { POSITION } else { "" })));
                if login.is_none_or(|login| login != "Bearer t") {
                    *response.status_mut() = StatusCode::UNAUTHORIZED;
                }
                response
            }
        })
        .await;
        let cluster = cluster(Config { positions_ms: Some(500), ..Config::single() }).await;
        let mut edge = Edge::start(&cluster, &["a"]).await;
        let address = format!("http://{}/", hook.authority);
        edge.restart_with(&format!(
            "devices.wake_hook = {address:?}\ndevices.location_hook = {address:?}\ndevices.hook_token = \"t\"\n"
        ))
        .await;
        let mut owner = cluster.device("/m2m/scls/a");
        let scl = body::scl("a", "http://a.example.com/m2m");
        let more = "<m2m:remTriggerAddr>tel:+15550100</m2m:remTriggerAddr>";
        let scl = scl.replacen("<m2m:link>", &format!("{more}<m2m:link>"), 1);
        expect("register", 201, owner.create("/m2m/scls", &scl).await);
        let target =
            "<m2m:locTargetDevice xmlns:m2m=\"http://uri.etsi.org/m2m\">+15550100</m2m:locTargetDevice>";
        expect("its name", 200, owner.update("/m2m/scls/a/locTargetDevice", target).await);

        let command = "<m2m:mgmtCmd xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"reboot\"><m2m:cmdType>REBOOT</m2m:cmdType>\
            <m2m:execEnable>x</m2m:execEnable></m2m:mgmtCmd>";
        expect("a command", 201, owner.create("/m2m/scls/a/mgmtObjs", command).await);
        execute(&mut owner, "/m2m/scls/a/mgmtObjs/reboot", &[]).await;
        let start = Instant::now();
        let sms_request = async || {
            let questions = questions.lock();
            let sms = questions.iter().find(|question| question["to"] == "tel:+15550100");
            sms.cloned().ok_or_else(|| format!("no SMS: {questions:?}"))
        };
        let sms = eventually(TIMEOUT, sms_request).await;
        assert_eq!(sms["scl"], "a");
        let notification =
            BASE64_STANDARD.decode(sms["notification"].as_str().expect("a text")).expect("Base64");
        assert!(notification.ends_with(b"\x06banyan"), "{notification:?}");

        // An application that may read the deviceInfo also gets the location.
        let described = "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"deviceInfo\"><m2m:moID>x</m2m:moID></m2m:mgmtObj>";
        expect("a description", 201, owner.create("/m2m/scls/a/mgmtObjs", described).await);
        let (mut fleet, _) = application(&cluster, "fleet").await;
        let permission = body::permission("fleet", &["READ"], &["/m2m/applications/fleet"]);
        let right = body::access_right(Some("r"), &[permission], &[]);
        expect("a right", 201, owner.create("/m2m/scls/a/accessRights", &right).await);
        let id = "<m2m:accessRightID xmlns:m2m=\"http://uri.etsi.org/m2m\">/m2m/scls/a/accessRights/r</m2m:accessRightID>";
        let governed = "/m2m/scls/a/mgmtObjs/deviceInfo/accessRightID";
        expect("assign the accessRight", 200, owner.update(governed, id).await);
        let container = "<m2m:locationContainer xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"a\"><m2m:searchStrings><m2m:searchString>\
            /m2m/scls/a</m2m:searchString></m2m:searchStrings><m2m:locationContainerType>LOCATION_SERVER_BASED\
            </m2m:locationContainerType></m2m:locationContainer>";
        expect("a container", 201, fleet.create("/m2m/applications/fleet/containers", container).await);
        let latest = "/m2m/applications/fleet/containers/a/contentInstances/latest/content";
        let read_position = async || {
            let reply = fleet.request("GET", latest, &[("accept", "*/*")], b"").await.expect("a reply");
            if reply.status == 200 { Ok(reply) } else { Err(format!("no position: {:?}", questions.lock())) }
        };
        let reply = eventually(TIMEOUT.saturating_sub(start.elapsed()), read_position).await;
        let position: Value = serde_json::from_slice(&reply.body).expect("JSON");
        assert_eq!((&position["lat"], &position["src"]), (&48.5.into(), &"server".into()), "{position}");
        assert!(questions.lock().iter().any(|question| question["device"] == "+15550100"));
    });
}
