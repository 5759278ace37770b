//! Every edge stores every notification once and in order, or does not acknowledge it.

use crate::{
    device::{Device, TEMPERATURE, content, message, reply, with_senml},
    scl::{AWAKE, Scl, with_scl},
};
use banyan_coap::protocol::{Code, Kind, Message, option};
use banyan_testkit::wait::until;
use serde_json::json;

fn temperature(device: &Device, value: f64) -> Message {
    device.state().notification(TEMPERATURE, json!([{"n": TEMPERATURE, "v": value}]).to_string())
}

async fn temperatures(scl: &Scl, device: &str) -> Vec<f64> {
    let readings = scl.readings(device, "temperature").await;
    readings.iter().map(|reading| reading.split(',').nth(1).unwrap().parse().unwrap()).collect()
}

#[test]
fn an_edge_that_has_never_seen_the_device_stores_its_values_and_sends_its_commands() {
    with_scl(async |scl| {
        let mut device =
            Device::registered(scl, "roamer", "&Q", |device| device.set("/3303/0/5701", "K")).await;
        let sender = Device::registered(scl, "sender", "", |_| {}).await;
        device.move_port();
        device.state().server = scl.coap[1];
        assert_eq!(device.confirm(&temperature(&device, 280.5)).await, Kind::Acknowledgement);
        assert_eq!(
            scl.readings("roamer", "temperature").await,
            ["temperature,21.5,K", "temperature,280.5,K"]
        );
        assert_eq!(device.requests(Code::GET, TEMPERATURE).len(), 1);

        sender.wait_for_silence(AWAKE).await;
        sender.state().server = scl.coap[1];
        assert_eq!(sender.send_values(json!([{"n": TEMPERATURE, "v": 1.5}])).await.code, Code::CHANGED);
        assert_eq!(temperatures(scl, "sender").await, [21.5, 1.5]);
        scl.wait_for_success(&scl.execute("sender", "read", &[("path", "/3/0")]).await).await;
    });
}

#[test]
fn a_retransmission_to_another_edge_from_another_port_is_stored_once() {
    with_scl(async |scl| {
        let mut device = Device::registered(scl, "echo", "", |_| {}).await;
        let timed = json!([{"n": TEMPERATURE, "v": 0.5, "t": 1_700_000_000}]).to_string();
        let timed = device.state().notification(TEMPERATURE, timed);
        let notifications = [timed, temperature(&device, 1.5), temperature(&device, 1.5)];
        let send = with_senml(message(Code::POST, "/dp"), r#"[{"n":"/3304/0/5700","v":40.5,"t":-5}]"#);
        for edge in [0, 1, 0] {
            device.move_port();
            device.state().server = scl.coap[edge];
            for notification in &notifications {
                assert_eq!(device.confirm(notification).await, Kind::Acknowledgement);
            }
            assert_eq!(device.exchange(send.clone()).await.code, Code::CHANGED);
        }
        assert_eq!(temperatures(scl, "echo").await, [0.5, 21.5, 1.5, 1.5]);
        assert_eq!(scl.readings("echo", "humidity").await, ["humidity,40.5,%RH"]);
    });
}

#[test]
fn a_burst_is_stored_in_order() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "burst", "", |_| {}).await;
        let values: Vec<f64> = (21..100).map(|number| f64::from(number) + 0.5).collect();
        values[1..].iter().for_each(|value| device.state().change(TEMPERATURE, *value));
        scl.wait_for_temperature("burst", 99.5).await;
        assert_eq!(temperatures(scl, "burst").await, values);
    });
}

#[test]
fn an_overtaken_value_does_not_become_the_newest() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "late", "", |_| {}).await;
        let [mut first, second, third] = [1.5, 2.5, 3.5].map(|value| temperature(&device, value));
        first.kind = Kind::NonConfirmable;
        device.confirm(&third).await;
        device.state().send(&first);
        assert_eq!(device.confirm(&second).await, Kind::Acknowledgement);
        assert_eq!(temperatures(scl, "late").await, [21.5, 2.5, 3.5]);
    });
}

#[test]
fn a_value_that_cannot_be_stored_is_not_acknowledged_and_its_observation_is_renewed() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "garbled", "", |_| {}).await;
        let notification = device.state().notification(TEMPERATURE, "[{");
        device.state().set(TEMPERATURE, 2.5);
        assert_eq!(device.confirm(&notification).await, Kind::Reset);
        scl.wait_for_temperature("garbled", 2.5).await;
    });
}

#[test]
fn an_observation_that_ends_during_the_setup_is_renewed_without_a_loop() {
    with_scl(async |scl| {
        let device = Device::new(scl, "hasty");
        device.state().behave(|device, request, path| {
            (path == TEMPERATURE).then(|| {
                let response = device.read(request, path);
                device.send(&response);
                device.notification(path, "[{")
            })
        });
        assert_eq!(device.register("").await, Code::CREATED);
        let requests = || device.requests(Code::GET, TEMPERATURE).len();
        until("the observation is renewed", || requests() > 1).await;
        device.wait_for_silence(2 * AWAKE).await;
        let before = requests();
        assert_eq!(device.update().await, Code::CHANGED);
        until("the Update renews it again", || requests() > before).await;
    });
}

#[test]
fn an_observation_with_an_invalid_first_value_is_renewed() {
    with_scl(async |scl| {
        let device = Device::new(scl, "cold");
        device.state().behave(|device, request, path| {
            (path == TEMPERATURE).then(|| with_senml(device.read(request, path), "[{"))
        });
        assert_eq!(device.register("").await, Code::CREATED);
        until("the temperature is observed", || !device.requests(Code::GET, TEMPERATURE).is_empty()).await;
        scl.wait_for_setup("cold").await;
        device.state().behave(|_, _, _| None);
        let notification = device.state().notification(TEMPERATURE, "[{");
        device.state().set(TEMPERATURE, 2.5);
        assert_eq!(device.confirm(&notification).await, Kind::Reset);
        scl.wait_for_temperature("cold", 2.5).await;
    });
}

#[test]
fn observations_keep_their_tokens_and_are_not_repeated_for_new_objects() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "growing", "", |device| device.set("/3304/0/5700", 40)).await;
        let mut update = device.to_registration(Code::POST);
        update.payload = "</3303/0>,</3304/0>".into();
        assert_eq!(device.exchange(update).await.code, Code::CHANGED);
        until("the new instance is observed", || device.state().observations.contains_key("/3304/0/5700"))
            .await;
        assert!(!device.state().observations.contains_key("/3/0/9"));
        device.state().server = scl.coap[1];
        assert_eq!(device.register("").await, Code::CREATED);
        scl.wait_for_setup("growing").await;
        let [first, second] = &device.requests(Code::GET, TEMPERATURE)[..] else {
            panic!("expected two requests")
        };
        assert_eq!(first.token, second.token);
    });
}

#[test]
fn a_device_without_senml_chooses_its_format() {
    with_scl(async |scl| {
        // {[3303, 0, 5700]: 21.5} in LwM2M CBOR.
        let cbor = b"\xa1\x83\x19\x0c\xe7\x00\x19\x16\x44\xf9\x4d\x60";
        let device = Device::registered(scl, "lite", "&lwm2m=1.2", |device| {
            device.behave(move |_, request, path| match request.number(option::ACCEPT) {
                Some(_) => Some(reply(request, Code::NOT_ACCEPTABLE)),
                None => (path == TEMPERATURE).then(|| content(request, 11_544, &cbor[..])),
            });
        })
        .await;
        let accepted = |path| {
            device
                .requests(Code::GET, path)
                .iter()
                .map(|read| read.number(option::ACCEPT))
                .collect::<Vec<_>>()
        };
        assert_eq!(accepted("/3/0"), [Some(112), Some(110), None]);
        assert_eq!(accepted(TEMPERATURE), [None]);
    });
}
