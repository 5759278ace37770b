//! Operations on demand.

use crate::{
    device::{Device, REBOOT, TEMPERATURE, content, reply},
    scl::with_scl,
};
use banyan_coap::protocol::{Code, Kind, option};
use banyan_testkit::wait::until;
use serde_json::{Value, json};

#[test]
fn read_and_discover_return_their_results() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "m", "", |_| {}).await;
        device.state().behave(|_, request, _| match (request.code, request.number(option::ACCEPT)) {
            (_, Some(40)) => Some(content(request, 40, "</3/0/9>;pmin=5")),
            (Code::FETCH, Some(110)) => Some(content(request, 110, r#"[{"n":"/1/0/1","v":60}]"#)),
            (Code::FETCH, _) => Some(reply(request, Code::UNSUPPORTED_FORMAT)),
            _ => None,
        });
        let read = async |path| {
            serde_json::from_str::<Value>(&scl.run("m", "read", &[("path", path)]).await["values"]).unwrap()
        };
        assert_eq!(
            read(TEMPERATURE).await,
            json!([{"path": TEMPERATURE, "value": "21.5", "name": "Sensor Value", "unit": "Cel"}])
        );
        assert_eq!(
            read("/1/0/1,/4").await,
            json!([{"path": "/1/0/1", "value": "60", "name": "Lifetime", "unit": "s"}])
        );
        assert_eq!(device.received(Code::FETCH, "/")[1], r#"[{"n":"/1/0/1"},{"n":"/4"}]"#);
        assert_eq!(scl.run("m", "discover", &[("path", "/3")]).await["links"], "</3/0/9>;pmin=5");
        assert_eq!(scl.run("m", "read", &[("path", "/9")]).await["faultCode"], "4.04");
    });
}

#[test]
fn a_write_is_one_message_and_leaves_text_unchanged() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "m", "", |_| {}).await;
        for (values, code, path, payload) in [
            (&[("/11/0/5", "+4917012345")][..], Code::PUT, "/11/0/5", &b"+4917012345"[..]),
            (&[("/31000/0/1", "12e4")], Code::PUT, "/31000/0/1", b"12e4"),
            (&[("/1/0/2", "5"), ("/1/0/6", "true")], Code::POST, "/1/0", b"\xc1\x02\x05\xc1\x06\x01"),
            (&[("replace", "/1/0"), ("/1/0/2", "5")], Code::PUT, "/1/0", b"\xc1\x02\x05"),
        ] {
            scl.wait_for_success(&scl.execute("m", "write", values).await).await;
            assert_eq!(device.received(code, path), [payload]);
        }
        scl.wait_for_success(&scl.execute("m", "write", &[("/1/0/2", "5"), ("/3/0/14", "Z")]).await).await;
        assert_eq!(device.requests(Code::IPATCH, "/")[0].number(option::CONTENT_FORMAT), Some(112));
    });
}

#[test]
fn invalid_arguments_are_named() {
    with_scl(async |scl| {
        let _device = Device::registered(scl, "m", "", |_| {}).await;
        for (command, arguments, cause) in [
            ("read", &[][..], "path: "),
            ("read", &[("path", "/3"), ("pmin", "1")], "pmin: not an argument"),
            ("observe", &[("path", "/3"), ("pmin", "soon")], "pmin: expected"),
            ("cancel", &[("path", "/3")], "is not observed"),
            ("write", &[("/1/0/1", "daily")], "/1/0/1"),
            ("write", &[("/31000/0/1", "1"), ("/31000/0/2", "2")], "the type is unknown"),
            ("reboot", &[("delaySeconds", "60")], "delaySeconds: not an argument"),
            ("execute", &[("resorce", "/3/0/12")], "resorce: not an argument"),
            ("download", &[("url", "coap://a/b"), ("fileType", "3")], "fileType: not an argument"),
            ("download", &[("url", "coap://a/b"), ("minutes", "1h")], "minutes: "),
            ("delete", &[("path", "/3")], "is not a path like"),
        ] {
            let results = scl.run("m", command, arguments).await;
            assert!(results["faultCode"] == "4.00" && results["faultString"].contains(cause), "{results:?}");
        }
    });
}

#[test]
fn an_observation_outlives_a_register_until_it_is_canceled() {
    const VOLUME: &str = "/3424/0/1";
    with_scl(async |scl| {
        let device = Device::registered(scl, "m", "", |device| device.set(VOLUME, 1234.5)).await;
        scl.wait_for_success(
            &scl.execute("m", "observe", &[("path", VOLUME), ("pmin", "5"), ("st", "")]).await,
        )
        .await;
        assert_eq!(device.register("").await, Code::CREATED);
        scl.wait_for_setup("m").await;
        let queries: Vec<_> =
            device.requests(Code::PUT, VOLUME).iter().map(|put| put.texts(option::URI_QUERY)).collect();
        assert_eq!(queries, [["pmin=5", "st"]; 2]);
        assert_eq!(scl.readings("m", "object3424").await, ["r1,1234.5,m3"; 2]);

        let late = device.state().notification(VOLUME, json!([{"n": VOLUME, "v": 1}]).to_string());
        scl.wait_for_success(&scl.execute("m", "cancel", &[("path", VOLUME)]).await).await;
        assert!(!device.state().observations.contains_key(VOLUME));
        assert_eq!(device.confirm(&late).await, Kind::Reset);
    });
}

#[test]
fn a_request_is_repeated_while_the_device_is_busy() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "m", "", |_| {}).await;
        let mut busy = 0..2;
        device.state().behave(move |_, request, path| {
            (path == REBOOT && busy.next().is_some()).then(|| reply(request, Code::SERVICE_UNAVAILABLE))
        });
        scl.wait_for_success(&scl.execute("m", "reboot", &[]).await).await;
        assert_eq!(device.received(Code::POST, REBOOT).len(), 3);
    });
}

#[test]
fn after_a_lost_response_a_read_is_repeated_and_an_execute_is_not() {
    with_scl(async |scl| {
        let mut device = Device::registered(scl, "m", "", |_| {}).await;
        for (command, code, path, registers, fault) in [
            ("read", Code::GET, "/3/0/1", false, "0"),
            ("execute", Code::POST, "/3303/0/5605", false, "9002"),
            ("execute", Code::POST, "/3/0/12", true, "9002"),
            // The Register shows that the device has restarted.
            ("execute", Code::POST, REBOOT, true, "0"),
        ] {
            device
                .state()
                .behave(move |_, request, target| (target == path).then(|| reply(request, Code::EMPTY)));
            let execution = scl.execute("m", command, &[("path", path)]).await;
            until("the request arrives", || !device.requests(code, path).is_empty()).await;
            device.move_port();
            device.state().behave(|_, _, _| None);
            assert!(if registers { device.register("").await } else { device.update().await }.is_success());
            assert_eq!(scl.results(&execution).await["faultCode"], fault, "{path}");
            let mut requests = device.requests(code, path);
            requests.dedup_by_key(|request| request.id);
            assert_eq!(requests.len(), if code == Code::GET { 2 } else { 1 }, "{path}");
        }
    });
}
