//! Bootstrap.

use crate::{
    device::{Device, content, message, reply},
    scl::{Scl, with_scl},
};
use banyan_coap::protocol::Code;
use banyan_testkit::wait::until;
use serde_json::json;

/// Bootstraps a device that lists these accounts, or rejects Bootstrap-Discover.
async fn bootstrap(scl: &Scl, accounts: Option<&'static str>) -> Device {
    let device = Device::new(scl, "new");
    device.state().behave(move |_, request, _| {
        let response = || {
            accounts.map_or_else(|| reply(request, Code::BAD_REQUEST), |links| content(request, 40, links))
        };
        (request.code == Code::GET).then(response)
    });
    assert_eq!(device.exchange(message(Code::POST, "/bs?ep=new")).await.code, Code::CHANGED);
    until("the bootstrap finishes", || !device.received(Code::POST, "/bs").is_empty()).await;
    device
}

#[test]
fn the_bootstrap_account_is_not_overwritten() {
    with_scl(async |scl| {
        for (accounts, written) in [
            (Some(r#"</>;lwm2m=1.1,</0>;ver=1.1,</0/1>,</0/2>;ssid=1;uri="coap://old""#), "/0/0"),
            (Some("lwm2m=1.0,</0/0>,</0/1>;ssid=7"), "/0/1"),
            (None, "/0/1"),
        ] {
            let device = bootstrap(scl, accounts).await;
            let paths: Vec<_> = device.state().requests.iter().map(|(path, _)| path.clone()).collect();
            assert_eq!(paths, ["/0", "/0", "/1", written, "/1/0", "/bs"]);
        }
    });
}

#[test]
fn the_profile_has_the_values() {
    with_scl(async |scl| {
        scl.set_profile(json!({
            "lwm2m.bootstrap.lifetime": "1d", "lwm2m.bootstrap.binding": "UQ", "lwm2m.bootstrap.uri": "coap://a",
            "lwm2m.bootstrap.security_instance": "4", "lwm2m.bootstrap/1/0/6": "false", "lwm2m.bootstrap/11/0/1": "iot",
        }))
        .await;
        let device = bootstrap(scl, None).await;
        assert!(device.received(Code::PUT, "/0/4")[0].starts_with(b"\xc8\x00\x08coap://a"));
        assert_eq!(
            device.received(Code::PUT, "/1/0"),
            [&b"\xc1\x00\x01\xc4\x01\x00\x01\x51\x80\xc1\x06\x00\xc2\x07UQ"[..]]
        );
        assert_eq!(device.received(Code::PUT, "/11/0"), [&b"\xc3\x01iot"[..]]);
    });
}

#[test]
fn one_device_cannot_take_all_sessions() {
    with_scl(async |scl| {
        let device = Device::new(scl, "looping");
        // An empty acknowledgement keeps each bootstrap waiting for a response.
        device.state().behave(|_, request, _| Some(reply(request, Code::EMPTY)));
        let request = || message(Code::POST, "/bs?ep=looping");
        for _ in 0..8 {
            assert_eq!(device.exchange(request()).await.code, Code::CHANGED);
        }
        tokio::select! {
            biased;
            response = device.exchange(request()) => panic!("the ninth bootstrap got {response:?}"),
            _ = bootstrap(scl, None) => {}
        }
    });
}
