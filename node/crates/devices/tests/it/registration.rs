//! Devices register, sleep, move and leave.

use crate::{
    device::{Device, REBOOT, TEMPERATURE, message},
    scl::{AWAKE, with_scl},
};
use banyan_coap::protocol::{Block, Code, option};
use banyan_model::Timestamp;
use banyan_program::clock;
use banyan_testkit::wait::{TIMEOUT, eventually, until};
use serde_json::{Value, json};
use std::{env, time::Duration};
use tokio::time::sleep;

#[test]
fn a_device_appears_with_its_objects_and_leaves() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "meter", "", |device| device.block_bytes = 16).await;
        scl.wait_for_text("/m2m/scls/meter/mgmtObjs/deviceInfo", r#""manufacturer":"Acme""#).await;
        scl.wait_for_text("/m2m/scls/meter/mgmtObjs/battery/current", r#""battLevel":80"#).await;
        assert_eq!(device.exchange(device.to_registration(Code::DELETE)).await.code, Code::DELETED);
        scl.expect(404, "GET", "/m2m/scls/meter/mgmtObjs/registration", None).await;
        assert_eq!(device.update().await, Code::NOT_FOUND);
    });
}

#[test]
fn a_long_name_gets_a_location_that_zephyr_and_wakaama_accept() {
    with_scl(async |scl| {
        let device = Device::new(scl, &format!("urn:imei:{}", "1234567890".repeat(4)));
        assert_eq!(device.register("").await, Code::CREATED);
        let location = device.state().location.clone();
        let id = location.strip_prefix("rd/").unwrap();
        assert!((1..=12).contains(&id.len()) && !id.contains('/'), "{location}");
        assert_eq!(device.update().await, Code::CHANGED);
    });
}

#[test]
fn a_registration_with_10000_objects_is_rejected() {
    with_scl(async |scl| {
        let device = Device::new(scl, "many");
        let objects = (0..10_000).map(|number| format!("</3303/{number}>")).collect::<Vec<_>>().join(",");
        let mut code = Code::EMPTY;
        for (number, payload) in objects.as_bytes().chunks(1_024).enumerate() {
            let mut request = message(Code::POST, "/rd?ep=many");
            request.payload = payload.to_vec().into();
            let offset = number * 1_024;
            Block { offset, size: 1_024, has_more: offset + 1_024 < objects.len() }
                .write(option::BLOCK1, &mut request);
            code = device.exchange(request).await.code;
        }
        assert_eq!(code, Code::BAD_REQUEST);
        scl.expect(404, "GET", "/m2m/scls/many", None).await;
    });
}

#[test]
fn a_device_is_observed_again_after_each_registration() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "forgetful", "", |_| {}).await;
        device.state().observations.clear();
        device.state().set(TEMPERATURE, 7.5);
        assert_eq!(device.register("").await, Code::CREATED);
        scl.wait_for_temperature("forgetful", 7.5).await;
        device.state().change(TEMPERATURE, 8.5);
        scl.wait_for_temperature("forgetful", 8.5).await;
    });
}

#[test]
fn a_sleeping_device_gets_its_command_once_at_another_address_and_edge_after_a_lost_update() {
    let seconds = env::var("BANYAN_SLEEP_SECONDS").map_or(1, |seconds| seconds.parse().unwrap());
    with_scl(async |scl| {
        let mut device = Device::registered(scl, "sleeper", "&Q", |_| {}).await;
        device.wait_for_silence(3 * AWAKE).await;
        device.state().is_awake = false;
        let execution = scl.execute("sleeper", "reboot", &[]).await;
        sleep(Duration::from_secs(seconds)).await;
        assert!(scl.text_at(&execution).await.contains("INITIATED"));

        device.move_port();
        device.state().server = scl.coap[1];
        // The device misses the response and retransmits the update.
        let update = device.to_registration(Code::POST);
        let datagrams = device.state().datagrams;
        device.state().send(&update);
        until("the response is lost", || device.state().datagrams > datagrams).await;
        assert_eq!(device.exchange(update).await.code, Code::CHANGED);
        scl.wait_for_success(&execution).await;
        assert_eq!(device.received(Code::POST, REBOOT).len(), 1);
        device.wait_for_silence(AWAKE).await;
        device.state().change(TEMPERATURE, 5.5);
        scl.wait_for_temperature("sleeper", 5.5).await;
    });
}

#[test]
fn a_notification_from_a_new_port_is_stored_and_fetches_the_tasks() {
    with_scl(async |scl| {
        let mut device = Device::registered(scl, "hidden", "&b=UQ", |_| {}).await;
        device.wait_for_silence(3 * AWAKE).await;
        device.move_port();
        let execution = scl.execute("hidden", "reboot", &[]).await;
        device.state().change(TEMPERATURE, 7.5);
        scl.wait_for_temperature("hidden", 7.5).await;
        scl.wait_for_success(&execution).await;
    });
}

#[test]
fn each_register_gets_a_new_location_and_needs_a_known_version() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "twice", "", |_| {}).await;
        assert_eq!(device.register("").await, Code::CREATED);
        let old = device.to_registration(Code::POST);
        assert_eq!(device.register("&lwm2m=9.9").await, Code::PRECONDITION_FAILED);
        let mut request = message(Code::POST, "/rd?ep=twice");
        request.add(option::URI_PATH, "");
        assert_eq!(device.exchange(request).await.code, Code::CREATED);
        assert_eq!(device.exchange(old).await.code, Code::NOT_FOUND);
        scl.wait_for_text("/m2m/scls/twice/onlineStatus", "ONLINE").await;
    });
}

#[test]
fn an_update_that_changes_nothing_is_not_written_but_is_the_last_contact() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "steady", "", |_| {}).await;
        let read = async || {
            let response = scl.expect(200, "GET", "/m2m/scls/steady/mgmtObjs/registration", None).await;
            let object: Value = serde_json::from_str(response.body()).unwrap();
            let contact =
                object["mgmtObj"]["{urn:banyan:lwm2m}lastContact"].as_str().and_then(Timestamp::parse);
            (response.headers()["etag"].clone(), contact.unwrap().0)
        };
        let (etag, _) = read().await;
        device.wait_for_silence(AWAKE).await;
        let before = clock::now_ms();
        assert_eq!(device.update().await, Code::CHANGED);
        eventually(TIMEOUT, async || (read().await.1 >= before).then_some(()).ok_or("lastContact is old"))
            .await;
        assert_eq!(read().await.0, etag);
    });
}

#[test]
fn a_registration_of_release_0_3_0_keeps_its_location_and_is_observed_again() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "old", "", |_| {}).await;
        let stored = json!({"mgmtObj": {
            "{urn:banyan:lwm2m}endpoint": "old", "{urn:banyan:lwm2m}version": "1.1", "{urn:banyan:lwm2m}objects": "/3/0 /3303/0",
        }});
        scl.update("/m2m/scls/old/mgmtObjs/registration", stored).await;
        device.state().location = "rd/old".to_owned();
        device.state().set(TEMPERATURE, 7.5);
        assert_eq!(device.update().await, Code::CHANGED);
        scl.wait_for_temperature("old", 7.5).await;
        assert_eq!(device.update().await, Code::CHANGED);
    });
}
