//! A client for each protocol that sends one value, and reports whether it was acknowledged.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use banyan_coap::protocol::{Code, option};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::body::{element, elements};
use cluster_tests::coap;
use cluster_tests::cwmp_box::{self, CwmpBox};
use cluster_tests::device::Device;
use cluster_tests::reference::{Client, Installation, Tunnel};
use serde_json::json;
use tokio::process::Command;

use super::failover::password;
use super::forwarding::{self, METER};

pub(super) const PROTOCOLS: [&str; 8] =
    ["http", "mqtt", "coap", "onem2m", "lwm2m", "tr069", "oma-dm", "gateway"];
pub(super) const VALVE_KEY: &str = "sixteen-byte-key";
const SENML_JSON: u32 = 110;

pub(super) async fn onem2m(client: &Client, method: &str, path: &str, kind: u8, body: &str) -> Option<u16> {
    let content_type = format!("application/json;ty={kind}");
    let headers =
        [("x-m2m-origin", "CAdmin"), ("x-m2m-ri", "1"), ("x-m2m-rvi", "3"), ("content-type", &content_type)];
    let headers = if body.is_empty() { &headers[..3] } else { &headers };
    client.try_request(method, path, headers, body).await.ok().map(|reply| reply.status)
}

/// Sends a value, and returns true if it was acknowledged.
pub(super) async fn send(site: &Installation, protocol: &str, value: usize) -> bool {
    let value = value.to_string();
    let edge = &site.edges[1];
    let mut command;
    match protocol {
        "http" => {
            let path = format!("{METER}/containers/http/readings");
            return site
                .application("meter")
                .try_request("POST", &path, &[], &value)
                .await
                .is_ok_and(|reply| reply.status == 201);
        }
        "onem2m" => {
            let instance = json!({"m2m:cin": {"rn": format!("v{value}"), "con": value}}).to_string();
            return onem2m(&site.administrator(), "POST", "/cse-in/moved", 4, &instance).await == Some(201);
        }
        "lwm2m" => {
            let sent = tokio::time::timeout(Duration::from_secs(10), send_over_lwm2m(site, &value)).await;
            return matches!(sent, Ok(Ok(true)));
        }
        "gateway" => {
            forwarding::measure(site, value.parse().expect("a number")).await;
            return true;
        }
        "oma-dm" => return send_over_oma_dm(site, &value).await.is_some(),
        "tr069" => {
            let tunnel = Tunnel::open(edge, 7547).await;
            let device = CwmpBox::new(cwmp_box::Config {
                edge: tunnel.address.to_string(),
                serial: "box".to_owned(),
                user: "box".to_owned(),
                password: password(site, "box"),
                ..cwmp_box::Config::default()
            });
            device.change("Device.DeviceInfo.SoftwareVersion", &value);
            return device.session(["1 BOOT"]).await.is_ok();
        }
        "mqtt" => {
            command = Command::new("mosquitto_pub");
            command.args([
                "-h",
                &edge.host,
                "-p",
                "8883",
                "-u",
                "meter",
                "-P",
                &password(site, "meter"),
                "-i",
                "meter",
            ]);
            command.args(["-q", "1", "-t", "mqtt", "-m", &value, "-d", "--cafile"]).arg(edge.ca());
        }
        _ => {
            command = Command::new("coap-client-openssl");
            command.args(["-u", "valve", "-k", VALVE_KEY, "-m", "post", "-e", &value, "-v", "6"]);
            command.arg(format!(
                "coaps://{}/m2m/applications/valve/containers/coap/contentInstances",
                edge.host
            ));
        }
    }
    let Ok(output) = tokio::time::timeout(Duration::from_secs(10), command.kill_on_drop(true).output()).await
    else {
        return false;
    };
    let output = String::from_utf8_lossy(&output.expect("the client runs").stdout).into_owned();
    output.contains("received PUBACK") || output.contains("c:2.01")
}

async fn send_over_lwm2m(site: &Installation, value: &str) -> std::io::Result<bool> {
    let edge = SocketAddr::new(site.edges[1].host.parse().expect("an IP address"), 5684);
    let mut device =
        coap::Client::dtls(Ipv4Addr::LOCALHOST.into(), edge, "sensor", VALVE_KEY.as_bytes()).await?;
    let mut register = coap::request(Code::POST, "/rd?ep=sensor&lt=3600&lwm2m=1.1");
    register.payload = "</1/0>,</3303/0>".into();
    let mut send = coap::request(Code::POST, "/dp");
    send.set_number(option::CONTENT_FORMAT, SENML_JSON);
    send.payload = format!(r#"[{{"n":"/3303/0/5700","v":{value}}}]"#).into();
    Ok(device.send(register).await?.code.is_success() && device.send(send).await?.code.is_success())
}

/// Runs a session of a device that reports the value as its manufacturer, and has no other node.
async fn send_over_oma_dm(site: &Installation, value: &str) -> Option<()> {
    let tunnel = Tunnel::open(&site.edges[1], 7547).await;
    let mut device = Device::new([&tunnel.address.to_string()], "");
    let mut path = "/".to_owned();
    let mut login = format!(
        "<Cred><Meta><Type xmlns=\"syncml:metinf\">syncml:auth-basic</Type></Meta><Data>{}</Data></Cred>",
        BASE64_STANDARD.encode(format!("phone:{}", password(site, "phone")))
    );
    let mut commands = format!(
        "<Alert><CmdID>1</CmdID><Data>1201</Data></Alert><Replace><CmdID>2</CmdID><Item><Source>\
         <LocURI>./DevInfo/Man</LocURI></Source><Data>{value}</Data></Item></Replace>"
    );
    for number in 1..20 {
        let message = format!(
            "<SyncML xmlns=\"SYNCML:SYNCML1.2\"><SyncHdr><VerDTD>1.2</VerDTD><VerProto>DM/1.2</VerProto>\
             <SessionID>{value}</SessionID><MsgID>{number}</MsgID><Target><LocURI>http://nscl/</LocURI></Target>\
             <Source><LocURI>phone</LocURI></Source>{login}</SyncHdr><SyncBody>{commands}<Final/></SyncBody></SyncML>"
        );
        let headers = [("content-type", "application/vnd.syncml.dm+xml")];
        let reply = device.request("POST", &path, &headers, message.as_bytes()).await.ok();
        let reply = reply.filter(|reply| reply.status == 200)?;
        let not_found = |get| {
            let id = element(get, "CmdID").expect("a command has an ID");
            format!(
                "<Status><CmdID>{id}</CmdID><MsgRef>{number}</MsgRef><CmdRef>{id}</CmdRef><Cmd>Get</Cmd><Data>404</Data></Status>"
            )
        };
        commands = elements(reply.text(), "Get").map(not_found).collect();
        if commands.is_empty() {
            return Some(());
        }
        path = format!("/?{}", element(reply.text(), "RespURI")?.split_once('?')?.1);
        login.clear();
    }
    panic!("the session does not end");
}
