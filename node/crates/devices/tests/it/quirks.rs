//! Devices that deviate from the standard.

use crate::{
    device::{Device, Quirk, REBOOT, message},
    scl::{AWAKE, with_scl},
};
use banyan_coap::protocol::{Code, option};
use serde_json::json;

#[test]
fn a_device_that_supports_only_text_is_described() {
    with_scl(async |scl| {
        let _device =
            Device::registered(scl, "plain", "", |device| device.quirk = Some(Quirk::OnlyText)).await;
        scl.wait_for_text("/m2m/scls/plain/mgmtObjs/deviceInfo", r#""manufacturer":"Acme""#).await;
    });
}

#[test]
fn the_first_of_two_responses_wins() {
    with_scl(async |scl| {
        let device =
            Device::registered(scl, "twice", "", |device| device.quirk = Some(Quirk::RespondsTwice)).await;
        scl.wait_for_success(&scl.execute("twice", "reboot", &[]).await).await;
        assert_eq!(device.received(Code::POST, REBOOT).len(), 1);
    });
}

#[test]
fn a_notification_may_come_before_the_response_to_its_write() {
    with_scl(async |scl| {
        let _device =
            Device::registered(scl, "hasty", "", |device| device.quirk = Some(Quirk::NotifiesFirst)).await;
        let sensor = scl.show("hasty", "./3303/0").await;
        scl.update(&sensor, json!({"mgmtObj": {"{urn:banyan:oma-dm}r5700": "9.5"}})).await;
        scl.wait_for_temperature("hasty", 9.5).await;
    });
}

#[test]
fn an_unknown_notification_gets_no_reset() {
    with_scl(async |scl| {
        let device = Device::new(scl, "unknown");
        let mut notification = message(Code::CONTENT, "");
        notification.payload = "1".into();
        notification.set_number(option::OBSERVE, 7);
        device.state().send(&notification);
        device.wait_for_silence(4 * AWAKE).await;
        assert_eq!(device.state().datagrams, 0);
    });
}
