//! Firmware updates through object 5.

use crate::{
    device::{
        DELIVERY_METHOD, Device, PACKAGE, PACKAGE_URI, Quirk, UPDATE, UPDATE_RESULT, UPDATE_STATE, reply,
    },
    scl::{AWAKE, with_scl},
};
use banyan_coap::protocol::{Block, Code, option};
use banyan_testkit::{form, wait::until};
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

const URL: &str = "coap://files.invalid/2.0";

/// Serves one file over HTTP until the test ends, and returns its URL.
async fn serve(file: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/package", listener.local_addr().unwrap());
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", file.len());
    let response = [head.as_bytes(), &file].concat();
    tokio::spawn(async move {
        loop {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            lines.into_inner().write_all(&response).await.unwrap();
        }
    });
    url
}

fn random_bytes(length: usize) -> Vec<u8> {
    let mut rng = StdRng::seed_from_u64(form::seed());
    (0..length).map(|_| rng.random()).collect()
}

#[test]
fn firmware_is_pulled() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "puller", "", |_| {}).await;
        scl.wait_for_success(&scl.execute("puller", "download", &[("url", URL)]).await).await;
        assert_eq!(device.received(Code::PUT, PACKAGE_URI), [URL]);
        assert_eq!(device.received(Code::POST, UPDATE), [""]);
    });
}

#[test]
fn an_update_that_is_bound_to_other_firmware_is_not_sent() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "updated", "", |_| {}).await;
        device.state().set("/3/0/3", "3.0");
        let bound_to = |firmware| [("url", URL), ("banyan:ifFirmware", firmware)];
        let results = scl.run("updated", "download", &bound_to("1.0")).await;
        assert_eq!([&results["faultCode"], &results["firmwareChangedTo"]], ["9001", "3.0"], "{results:?}");
        assert!(device.received(Code::PUT, PACKAGE_URI).is_empty());
        // The campaign's next turn depends on the stored version.
        scl.wait_for_text("/m2m/devices/updated", r#""firmware":"3.0""#).await;

        scl.wait_for_success(&scl.execute("updated", "download", &bound_to("3.0")).await).await;
        assert_eq!(device.received(Code::PUT, PACKAGE_URI), [URL]);
    });
}

#[test]
fn a_device_that_keeps_ending_the_observation_of_its_state_causes_no_loop() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "curt", "", |_| {}).await;
        device.state().behave(|device, request, path| match path {
            PACKAGE_URI if request.code == Code::PUT => {
                device.set(UPDATE_STATE, 1);
                Some(reply(request, Code::CHANGED))
            }
            UPDATE_STATE if request.value(option::OBSERVE).is_some() => {
                let response = device.read(request, path);
                device.send(&response);
                let mut end = device.notification(path, "");
                end.code = Code::NOT_FOUND;
                Some(end)
            }
            _ => None,
        });
        scl.execute("curt", "download", &[("url", URL)]).await;
        until("the observation is renewed", || device.requests(Code::GET, UPDATE_STATE).len() > 1).await;
        device.wait_for_silence(2 * AWAKE).await;
    });
}

#[test]
fn firmware_is_pushed_in_the_blocks_that_the_device_wants() {
    with_scl(async |scl| {
        let package = random_bytes(20_001);
        let url = serve(package.clone()).await;
        for (name, quirk) in [("pushed", None), ("picky", Some(Quirk::RejectsLargeBlocks))] {
            let device = Device::registered(scl, name, "", |device| {
                (device.block_bytes, device.quirk) = (64, quirk);
                device.set(DELIVERY_METHOD, 1);
            })
            .await;
            scl.wait_for_success(&scl.execute(name, "download", &[("url", &url)]).await).await;
            assert!(device.state().package == package, "{name} has received another package");
            // Some networks drop larger datagrams.
            assert_eq!(device.received(Code::PUT, PACKAGE).iter().map(Bytes::len).max(), Some(512));
        }
    });
}

#[test]
fn an_unfinished_update_is_cleared_before_the_next() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "again", "", |_| {}).await;
        device.state().set(UPDATE_STATE, 1);
        scl.wait_for_success(&scl.execute("again", "download", &[("url", URL)]).await).await;
        assert_eq!(device.received(Code::PUT, PACKAGE_URI), ["", URL]);
        assert!(device.received(Code::PUT, PACKAGE).is_empty());
    });
}

#[test]
fn an_update_fails_if_the_device_does_not_clear_the_previous_one() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "stubborn", "", |_| {}).await;
        device.state().set(UPDATE_RESULT, 5);
        device.state().rejections = vec![(Code::PUT, PACKAGE_URI), (Code::PUT, PACKAGE)];
        let execution = scl.execute("stubborn", "download", &[("url", URL)]).await;
        scl.wait_for_text(&execution, "failed to clear the previous firmware update").await;
        assert!(!device.received(Code::PUT, PACKAGE_URI).contains(&URL.into()));
    });
}

#[test]
fn an_update_continues_after_the_device_has_rejected_reads() {
    with_scl(async |scl| {
        let device = Device::registered(scl, "shy", "", |device| device.is_slow_to_download = true).await;
        let execution = scl.execute("shy", "download", &[("url", URL)]).await;
        until("the download starts", || device.state().values[UPDATE_STATE] == 1).await;
        device.state().rejections = vec![(Code::GET, "/5/0"), (Code::GET, UPDATE_STATE)];
        let reads = device.received(Code::GET, UPDATE_STATE).len();
        assert_eq!(device.update().await, Code::CHANGED);
        until("a read is rejected", || device.received(Code::GET, UPDATE_STATE).len() > reads).await;
        assert!(scl.text_at(&execution).await.contains("STARTED"));
        // The server reads the object resource by resource.
        device.state().rejections = vec![(Code::GET, "/5/0")];
        device.state().change(UPDATE_STATE, 2);
        scl.wait_for_success(&execution).await;
    });
}

#[test]
#[ignore = "gate"]
fn an_interrupted_push_resumes_at_another_edge() {
    with_scl(async |scl| {
        scl.set_profile(serde_json::json!({"lwm2m.response_timeout": "3s", "lwm2m.block_bytes": "256"}))
            .await;
        let package = random_bytes(5_000);
        let url = serve(package.clone()).await;
        let mut device = Device::registered(scl, "deaf", "", |_| {}).await;
        device.state().behave(|device, request, _| {
            (device.package.len() == 1_280).then(|| reply(request, Code::EMPTY))
        });
        let execution = scl.execute("deaf", "download", &[("url", &url), ("method", "push")]).await;
        scl.wait_for_text(&execution, r#""1280""#).await;
        device.move_port();
        device.state().behave(|_, _, _| None);
        device.state().server = scl.coap[1];
        assert_eq!(device.update().await, Code::CHANGED);
        scl.wait_for_success(&execution).await;
        assert!(device.state().package == package);
        let blocks = device.requests(Code::PUT, PACKAGE);
        assert_eq!(
            blocks.iter().filter(|put| Block::of(put, option::BLOCK1).unwrap().offset == 0).count(),
            1
        );
        assert!(blocks.iter().all(|put| put.token == blocks[0].token));
        scl.wait_for_text("/m2m/scls/deaf/mgmtObjs/deviceInfo", r#""firmwareVersion":"2.0""#).await;
    });
}

/// Anjay Lite ignores an empty URI, appends every block, and reports no transfer. This device also never clears its result.
#[test]
fn a_push_whose_edge_has_vanished_starts_again_despite_an_earlier_success() {
    with_scl(async |scl| {
        let package = random_bytes(5_000);
        let url = serve(package.clone()).await;
        let mut device = Device::registered(scl, "lite", "", |device| device.set(UPDATE_RESULT, 1)).await;
        let first_edge = scl.coap[0];
        device.state().behave(move |device, request, path| {
            match (path, Block::of(request, option::BLOCK1)) {
                (PACKAGE_URI, _) => {}
                (PACKAGE, None) => device.package.clear(),
                (PACKAGE, Some(block)) if block.offset > 1_000 && device.server == first_edge => {
                    return Some(reply(request, Code::EMPTY));
                }
                (PACKAGE, Some(block)) => {
                    device.package.extend(&request.payload);
                    device.set(UPDATE_STATE, if block.has_more { 0 } else { 2 });
                }
                _ => return None,
            }
            Some(reply(request, Code::CHANGED))
        });
        let execution = scl.execute("lite", "download", &[("url", &url), ("method", "push")]).await;
        until("the push stalls", || device.state().package.len() == 1_024).await;
        device.move_port();
        device.state().server = scl.coap[1];
        assert_eq!(device.update().await, Code::CHANGED);
        scl.wait_for_success(&execution).await;
        assert!(device.state().package == package);
        assert_eq!(device.received(Code::POST, UPDATE).len(), 1);
    });
}

#[test]
fn an_update_to_another_version_than_the_expected_one_fails() {
    with_scl(async |scl| {
        let _device = Device::registered(scl, "other", "", |_| {}).await;
        let results = scl.run("other", "download", &[("url", URL), ("version", "3.0")]).await;
        assert_eq!(results["faultString"], r#"version: the device runs "2.0" instead of "3.0""#);
    });
}
