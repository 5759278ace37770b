//! Devices that are hard to wake: behind a NAT that changes their port, or with their own connection request
//! credentials.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use cluster_tests::body::element;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter};
use data_encoding::HEXLOWER;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

use super::{TIMEOUT, ended, execute, fault_code, sessions, start_for_device};
use crate::support::{expect, waiting};

#[test]
fn a_device_behind_nat_is_woken_through_the_port_that_it_keeps_open() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, mut edge, mut application) = start_for_device("a").await;
        let server: SocketAddr = edge.devices.parse().expect("an address");
        edge.restart_with(&format!("devices.listen_udp = \"{server}\"\n")).await;

        let port = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let outside = port.local_addr().expect("an address");
        port.send_to(&[&[0, 1, 0, 0][..], &[7; 16]].concat(), server).await.expect("a binding request");
        let response = received(&port, server).await;
        let mapped = [&[0, 1, 0, 8, 0, 1][..], &outside.port().to_be_bytes(), &[127, 0, 0, 1]].concat();
        assert_eq!((&response[..2], &response[4..32]), (&[1, 1][..], &[&[7; 16][..], &mapped].concat()[..]));

        let name = "Device.ManagementServer.UDPConnectionRequestAddress".to_owned();
        let parameters = vec![(name, Parameter::read_only(Kind::Text, &outside.to_string()))];
        let device = CwmpBox::new(cwmp_box::Config { parameters, ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("a session");
        let scl = expect("the scl", 200, application.retrieve("/m2m/scls/a").await);
        assert_eq!(element(scl.text(), "remTriggerAddr"), Some(format!("udp://{outside}").as_str()));

        // The NAT assigns the device another port.
        let moved = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let change = [&[0, 1, 0, 4][..], &[8; 16], &[0xC0, 0x02, 0, 0]].concat();
        moved.send_to(&change, server).await.expect("a binding request");
        received(&moved, server).await;

        let command = execute(&mut application, "/m2m/scls/a/mgmtObjs/reboot", &[]).await;
        let request = String::from_utf8(received(&moved, server).await).expect("a text");
        let place = moved.local_addr().expect("an address");
        assert!(request.starts_with(&format!("GET http://{place}?")), "{request}");
        let request = String::from_utf8(received(&port, server).await).expect("a text");
        let query =
            request.strip_prefix(&format!("GET http://{outside}?")).expect("a request for this device");
        let values: Vec<&str> =
            query.split([' ', '&']).filter_map(|pair| Some(pair.split_once('=')?.1)).collect();
        let [time, number, user, nonce, signature] = values[..] else { panic!("{request}") };
        let password = device.value("Device.ManagementServer.ConnectionRequestPassword").expect("a password");
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, password.as_bytes());
        let mac = hmac::sign(&key, [time, number, user, nonce].concat().as_bytes());
        let expected = HEXLOWER.encode(mac.as_ref());
        assert!(!password.is_empty() && user == "a" && signature == expected, "{request}");

        sessions(&device, "6 CONNECTION REQUEST").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &command).await), "0");
        assert!(device.effects().contains(&Effect::Rebooted));
    });
}

/// Returns the next datagram, which must come from this address.
async fn received(port: &UdpSocket, from: SocketAddr) -> Vec<u8> {
    let mut datagram = [0; 1_500];
    let received = tokio::time::timeout(TIMEOUT, port.recv_from(&mut datagram)).await;
    let (length, sender) = received.expect("a datagram in time").expect("a datagram");
    assert_eq!(sender, from, "a NAT drops datagrams from other senders");
    datagram[..length].to_vec()
}

/// Handles connection requests as agents written in C do: matches the header case-sensitively, folds its own header
/// over several lines, and closes the connection instead of sending the final empty line. Only `user` may wake the
/// device. Sends a message on `accepted` for each accepted request.
async fn agent(listener: TcpListener, user: &str, accepted: tokio::sync::mpsc::Sender<()>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            match stream.read_u8().await {
                Ok(byte) => request.push(byte),
                Err(_) => break,
            }
        }
        let request = String::from_utf8_lossy(&request).into_owned();
        let is_accepted = request.contains(&format!("Authorization: Digest username=\"{user}\""));
        let response = if is_accepted {
            "HTTP/1.1 200 OK\r\n"
        } else {
            "HTTP/1.1 401 Unauthorized\nWWW-Authenticate: Digest\n   realm=\"box\",\n   qop=\"auth\",\n   nonce=\"n\"\n"
        };
        stream.write_all(response.as_bytes()).await.expect("the edge reads it");
        if is_accepted && accepted.send(()).await.is_err() {
            return;
        }
    }
}

#[test]
#[ignore = "gate"]
fn a_device_with_its_own_credentials_is_woken_with_the_configured_ones() {
    waiting(Duration::from_secs(180), || async {
        let (cluster, mut edge, mut application) = start_for_device("a").await;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/", listener.local_addr().expect("an address"));
        let (accepts, mut accepted) = tokio::sync::mpsc::channel(8);
        tokio::spawn(agent(listener, "factory", accepts));
        let name = "Device.ManagementServer.ConnectionRequestURL".to_owned();
        let parameters = vec![(name, Parameter::read_only(Kind::Text, &url))];
        let device = CwmpBox::new(cwmp_box::Config { parameters, ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("a session");

        let refused = "the device rejected the credentials";
        let wake = ["device", "wake", "a", "--seconds", "5"];
        cluster.ctl(&wake, 0).await.expect_err("the device does not connect");
        let until = Instant::now() + TIMEOUT;
        loop {
            let output = cluster.ctl(&["device", "show", "a"], 0).await.expect("the device");
            if output.contains("wake failure") && output.contains(refused) {
                break;
            }
            assert!(Instant::now() < until, "{output}");
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        let why = cluster.ctl(&wake, 0).await.expect_err("the device does not connect");
        assert!(why.contains(refused), "{why}");
        let strangers = cluster.ctl(&["device", "rejected"], 0).await.expect("a list");
        assert!(!strangers.contains(refused), "{strangers}");

        edge.restart_with("devices.wake_user = \"factory\"\ndevices.wake_password = \"secret\"\n").await;
        let command = execute(&mut application, "/m2m/scls/a/mgmtObjs/reboot", &[]).await;
        tokio::time::timeout(TIMEOUT, accepted.recv()).await.expect("a connection request").expect("it runs");
        sessions(&device, "6 CONNECTION REQUEST").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &command).await), "0");
    });
}
