//! An OMA DM device is described in the tree and receives commands, like a TR-069 device.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::body::element;
use cluster_tests::cluster::Config;
use cluster_tests::device::{Device, Reply};
use cluster_tests::http::Error;
use roxmltree::{Document, Node};

use super::strangers::listed;
use super::{Edge, ended, execute, fault_code, start_for_device, start_with};
use crate::support::{beside, expect, waiting};

/// An interior node that contains `SSID`.
const OBJECT: &str = "./Vendor/ACME";

#[test]
fn a_device_with_oma_dm_is_restarted_and_updated() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let mgmt_objs = "/m2m/scls/a/mgmtObjs";
        assert_eq!(session(&edge, "guessed", &[]).await, ["SyncHdr 401"]);
        let commands = session(&edge, "open sesame", &[]).await;
        assert!(commands.contains(&"Get ./DevDetail/FwV".to_owned()), "{commands:?}");
        let reply = expect("it", 200, application.retrieve(&format!("{mgmt_objs}/deviceInfo")).await);
        for (name, value) in [("manufacturer", "ACME"), ("firmwareVersion", "value of ./DevDetail/FwV")] {
            assert_eq!(element(reply.text(), name), Some(value), "{}", reply.text());
        }

        let reboot = execute(&mut application, &format!("{mgmt_objs}/reboot"), &[]).await;
        let download =
            execute(&mut application, &format!("{mgmt_objs}/download"), &[("url", "http://f/1")]).await;
        let commands = session(&edge, "open sesame", &[]).await;
        let executed: Vec<&String> = commands.iter().filter(|command| command.starts_with("Exec")).collect();
        assert_eq!(executed, ["Exec ./Vendor/MSFT/Reboot/RebootNow", "Exec ./FUMO/DownloadAndUpdate"]);
        assert!(
            commands.contains(&"Replace ./FUMO/DownloadAndUpdate/PkgURL http://f/1".to_owned()),
            "{commands:?}"
        );
        assert_eq!(fault_code(&ended(&mut application, &reboot).await), "0");

        let key = download.rsplit('/').next().expect("a name");
        let commands = session(&edge, "open sesame", &[(key, "200")]).await;
        assert!(!commands.iter().any(|command| command.starts_with("Exec")), "not twice: {commands:?}");
        assert_eq!(fault_code(&ended(&mut application, &download).await), "0");
    });
}

#[test]
fn a_device_receives_a_preset_whenever_it_has_another_value() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, edge, _) = start_for_device("a").await;
        cluster.ctl(&["preset", "put", "wifi", &format!("{OBJECT}/SSID=home-{{name}}")], 0).await.unwrap();
        let replace = format!("Replace {OBJECT}/SSID home-a");
        let commands = session(&edge, "open sesame", &[]).await;
        assert!(commands.contains(&replace), "{commands:?}");
        let status = cluster.ctl(&["preset", "show", "wifi"], 0).await.unwrap();
        assert!(status.starts_with("1 in sync"), "{status}");
        // The device always reports the same value, as if its user had changed it back.
        let commands = session(&edge, "open sesame", &[]).await;
        assert!(commands.contains(&replace), "{commands:?}");
        cluster
            .ctl(&["device", "set", "a", &format!("{OBJECT}/SSID=value of {OBJECT}/SSID")], 0)
            .await
            .unwrap();
        let commands = session(&edge, "open sesame", &[]).await;
        assert_eq!(commands.last(), Some(&format!("Get {OBJECT}/SSID")), "{commands:?}");
    });
}

#[test]
#[ignore = "gate"]
fn a_device_receives_a_secret_once_and_its_mirror_leaves_it_out() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, edge, mut application) =
            start_with(Config { keys: true, ..Config::single() }, "a").await;
        let mirror = format!(
            "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"wifi\"><m2m:moID>wifi</m2m:moID>\
             <m2m:originalMO>{OBJECT}</m2m:originalMO></m2m:mgmtObj>"
        );
        expect("an object", 201, application.create("/m2m/scls/a/mgmtObjs", &mirror).await);
        cluster
            .ctl(&["preset", "put", "wifi", "--secret", &format!("{OBJECT}/SSID=hidden")], 0)
            .await
            .unwrap();
        let replace = format!("Replace {OBJECT}/SSID hidden");
        for is_due in [true, false] {
            let commands = session(&edge, "open sesame", &[]).await;
            assert!(commands.contains(&format!("Get {OBJECT}/SSID")), "{commands:?}");
            assert_eq!(commands.contains(&replace), is_due, "{commands:?}");
            let reply = expect("its leaves", 200, application.retrieve("/m2m/scls/a/mgmtObjs/wifi").await);
            assert_eq!(element(reply.text(), "SSID"), None, "{}", reply.text());
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_device_gets_the_command_of_a_campaign_in_its_first_session() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, edge, _) = start_for_device("a").await;
        let ctl = async |command: &str| cluster.ctl(&command.split(' ').collect::<Vec<_>>(), 0).await;
        let until_shown = async |wanted: &str| {
            eventually(Duration::from_secs(45), async || match ctl("campaign show c").await? {
                shown if shown.contains(wanted) => Ok(()),
                shown => Err(shown),
            })
            .await;
        };
        ctl("campaign start c --where name=a --command reboot").await.unwrap();
        until_shown("1 pending").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        for expected in [1, 0] {
            let commands = session(&edge, "open sesame", &[]).await;
            assert_eq!(
                commands.iter().filter(|command| command.starts_with("Exec")).count(),
                expected,
                "{commands:?}"
            );
        }
        until_shown("finished\n1 of 1 devices: 1 succeeded").await;
    });
}

#[test]
#[ignore = "gate"]
fn a_command_that_is_bound_to_other_firmware_is_not_sent() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        session(&edge, "open sesame", &[]).await;
        for (firmware, executions, code) in [("1.0", 0, "9001"), ("value of ./DevDetail/FwV", 1, "0")] {
            let condition = [("banyan:ifFirmware", firmware)];
            let reboot = execute(&mut application, "/m2m/scls/a/mgmtObjs/reboot", &condition).await;
            let commands = session(&edge, "open sesame", &[]).await;
            let executed = commands.iter().filter(|command| command.starts_with("Exec"));
            assert_eq!(executed.count(), executions, "{commands:?}");
            assert_eq!(fault_code(&ended(&mut application, &reboot).await), code);
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_device_with_a_wrong_password_is_rejected_and_listed() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, edge, _) = start_for_device("a").await;
        let mut device = Device::new([&edge.devices], "");
        let mut path = "/".to_owned();
        let mut statuses = Vec::new();
        for number in 1..=4 {
            let message = message(&edge, number, &credentials("guessed"));
            let headers = [("content-type", "application/vnd.syncml.dm+xml")];
            let reply = device.request("POST", &path, &headers, message.as_bytes()).await.expect("a reply");
            statuses.push(reply.status);
            if reply.status == 200 {
                path = reply_path(reply.text());
            }
        }
        assert_eq!(statuses, [200, 200, 200, 403]);
        listed(&cluster, |list| list.contains("wrong password")).await;
    });
}

#[test]
fn an_application_changes_the_nodes_of_a_device() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let mgmt_objs = "/m2m/scls/a/mgmtObjs";
        session(&edge, "open sesame", &[]).await;
        let object = |id: &str, content: &str| {
            format!("<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" {id}>{content}</m2m:mgmtObj>")
        };
        let original = format!("<m2m:moID>wifi</m2m:moID><m2m:originalMO>{OBJECT}</m2m:originalMO>");
        let created = object("m2m:id=\"wifi\"", &original);
        expect("an object", 201, application.create(mgmt_objs, &created).await);
        let commands = session(&edge, "open sesame", &[]).await;
        assert!(commands.contains(&format!("Get {OBJECT}/SSID")), "{commands:?}");
        let wifi = format!("{mgmt_objs}/wifi");
        let reply = expect("its leaves", 200, application.retrieve(&wifi).await);
        assert_eq!(element(reply.text(), "SSID"), Some("value of ./Vendor/ACME/SSID"), "{}", reply.text());

        let changed = object("", "<x:SSID xmlns:x=\"urn:x\">home</x:SSID>");
        let commands = until_done(&edge, application.update(&wifi, &changed)).await;
        assert!(commands.contains(&format!("Replace {OBJECT}/SSID home")), "{commands:?}");

        let guests = "<m2m:parameters xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"guests\"><x:SSID xmlns:x=\"urn:x\">g</x:SSID>\
            </m2m:parameters>";
        expect("a new node", 201, application.create(&wifi, guests).await);
        let commands = session(&edge, "open sesame", &[]).await;
        for command in [format!("Add {OBJECT}/guests"), format!("Add {OBJECT}/guests/SSID g")] {
            assert!(commands.contains(&command), "{command}: {commands:?}");
        }
        let guests = format!("{wifi}/guests");
        let reply = expect("the new node", 200, application.retrieve(&guests).await);
        let original = format!("{OBJECT}/guests");
        assert_eq!(element(reply.text(), "originalMO"), Some(original.as_str()), "{}", reply.text());
        let commands = until_done(&edge, application.delete(&guests)).await;
        assert!(commands.contains(&format!("Delete {original}")), "{commands:?}");
        expect("the new node", 404, application.retrieve(&guests).await);
    });
}

/// A session of the device `a` after its first message.
pub(super) struct OpenSession {
    path: String,
}

impl OpenSession {
    pub(super) async fn begin(edge: &Edge, password: &str) -> OpenSession {
        let mut device = Device::new([&edge.devices], "");
        let reply = send(&mut device, "/", &message(edge, 1, &credentials(password))).await;
        assert!(reply.contains("<Get>"), "the session goes on: {reply}");
        OpenSession { path: reply_path(&reply) }
    }

    /// Sends the second message and returns the HTTP status.
    pub(super) async fn next_message(self, edge: &Edge) -> u16 {
        let headers = [("content-type", "application/vnd.syncml.dm+xml")];
        let mut device = Device::new([&edge.devices], "");
        device
            .request("POST", &self.path, &headers, message(edge, 2, "").as_bytes())
            .await
            .expect("a reply")
            .status
    }
}

/// Returns true if the device `a` can authenticate with this password.
pub(super) async fn logs_in(edge: &Edge, password: &str) -> bool {
    let headers = [("content-type", "application/vnd.syncml.dm+xml")];
    let mut device = Device::new([&edge.devices], "");
    let first = message(edge, 1, &credentials(password));
    let reply = device.request("POST", "/", &headers, first.as_bytes()).await.expect("a reply");
    assert!(matches!(reply.status, 200 | 403), "{}", reply.text());
    reply.text().contains("<Data>212</Data>")
}

/// Opens sessions until `request`, which waits for the device, has succeeded. Returns the server's commands.
async fn until_done(edge: &Edge, request: impl Future<Output = Result<Reply, Error>>) -> Vec<String> {
    let mut request = std::pin::pin!(request);
    let mut all_commands = Vec::new();
    let mut reply = None;
    while reply.is_none() {
        let mut open = std::pin::pin!(session(edge, "open sesame", &[]));
        all_commands.extend(loop {
            tokio::select! {
                answer = &mut request, if reply.is_none() => reply = Some(answer),
                commands = &mut open => break commands,
            }
        });
    }
    let reply = reply.expect("it is done").expect("a reply");
    assert!(matches!(reply.status, 200 | 204), "{}", reply.text());
    all_commands
}

#[test]
#[ignore = "gate"]
fn another_client_cannot_continue_a_device_session() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, mut edge, _) = start_for_device("a").await;
        let mut device = Device::new([&edge.devices], "");
        let mut stranger = Device::new([&edge.devices], "");
        let first_reply = send(&mut device, "/", &message(&edge, 1, &credentials("open sesame"))).await;
        assert!(first_reply.contains("<Get>"), "{first_reply}");
        let refused = send(&mut stranger, "/", &message(&edge, 2, "")).await;
        assert!(refused.contains("<Data>407</Data>") && !refused.contains("<Get>"), "{refused}");
        // Other devices may share the connection to the edge, unless `devices.direct` declares that there is no proxy.
        let unknown = send(&mut device, "/", &message(&edge, 2, "")).await;
        assert!(unknown.contains("<Data>407</Data>"), "{unknown}");
        let gone_on = send(&mut device, &reply_path(&first_reply), &message(&edge, 2, "")).await;
        assert!(!gone_on.contains("<Data>407</Data>"), "{gone_on}");
        // A device that ignores RespURI would otherwise be challenged forever.
        let headers = [("content-type", "application/vnd.syncml.dm+xml")];
        let login = message(&edge, 3, &credentials("open sesame"));
        let reply = device.request("POST", "/", &headers, login.as_bytes()).await;
        expect("a device that ignores the address", 403, reply);
        listed(&cluster, |list| list.contains("the device ignores RespURI")).await;

        edge.restart_with("devices.direct = true\n").await;
        let mut device = Device::new([&edge.devices], "");
        send(&mut device, "/", &message(&edge, 1, &credentials("open sesame"))).await;
        let gone_on = send(&mut device, "/", &message(&edge, 2, "")).await;
        assert!(!gone_on.contains("<Data>407</Data>"), "{gone_on}");
    });
}

/// Returns a message from the device `a` that starts or continues a session.
fn message(edge: &Edge, number: u32, credentials: &str) -> String {
    format!(
        "<SyncML xmlns=\"SYNCML:SYNCML1.2\"><SyncHdr><VerDTD>1.2</VerDTD><VerProto>DM/1.2</VerProto><SessionID>1</SessionID>\
         <MsgID>{number}</MsgID><Target><LocURI>http://{}/</LocURI></Target><Source><LocURI>a</LocURI></Source>{credentials}\
         </SyncHdr><SyncBody><Alert><CmdID>1</CmdID><Data>1201</Data></Alert><Final/></SyncBody></SyncML>",
        edge.devices
    )
}

/// Returns the credentials of the device `a`.
fn credentials(password: &str) -> String {
    let login = BASE64_STANDARD.encode(format!("a:{password}"));
    format!(
        "<Cred><Meta><Format xmlns=\"syncml:metinf\">b64</Format><Type xmlns=\"syncml:metinf\">syncml:auth-basic</Type></Meta>\
         <Data>{login}</Data></Cred>"
    )
}

async fn send(device: &mut Device, path: &str, message: &str) -> String {
    let headers = [("content-type", "application/vnd.syncml.dm+xml")];
    let reply = device.request("POST", path, &headers, message.as_bytes()).await;
    expect("a message", 200, reply).text().to_owned()
}

/// Returns the path of the RespURI, where the server expects further messages.
fn reply_path(reply: &str) -> String {
    let address = element(reply, "RespURI").expect("an address");
    let path = address.splitn(4, '/').last().expect("a path");
    format!("/{path}")
}

/// Runs a session in which the device `a` reports the results in `ends`, and returns the server's commands. The device
/// accepts every command, but only starts an update without finishing it.
async fn session(edge: &Edge, password: &str, ends: &[(&str, &str)]) -> Vec<String> {
    let mut device = Device::new([&edge.devices], "");
    let credentials = credentials(password);
    let item = |node: &str, value: &str| {
        format!("<Item><Source><LocURI>{node}</LocURI></Source><Data>{value}</Data></Item>")
    };
    let alert = |(key, code): &(&str, &str)| {
        let end = item("./FUMO/DownloadAndUpdate", code);
        format!("<Alert><CmdID>9</CmdID><Data>1226</Data><Correlator>{key}</Correlator>{end}</Alert>")
    };
    let mut parts = format!(
        "<Alert><CmdID>1</CmdID><Data>1201</Data></Alert><Replace><CmdID>2</CmdID>{}{}</Replace>{}",
        item("./DevInfo/DevId", "a"),
        item("./DevInfo/Man", "ACME"),
        ends.iter().map(alert).collect::<String>()
    );
    let mut all_commands = Vec::new();
    let mut path = "/".to_owned();
    for message in 1..20 {
        let credentials = if message == 1 { credentials.as_str() } else { "" };
        let body = format!(
            "<SyncML xmlns=\"SYNCML:SYNCML1.2\"><SyncHdr><VerDTD>1.2</VerDTD><VerProto>DM/1.2</VerProto><SessionID>{}</SessionID>\
             <MsgID>{message}</MsgID><Target><LocURI>http://{}/</LocURI></Target><Source><LocURI>a</LocURI></Source>{credentials}\
             </SyncHdr><SyncBody>{parts}<Final/></SyncBody></SyncML>",
            ends.len(),
            edge.devices
        );
        let reply = send(&mut device, &path, &body).await;
        path = reply_path(&reply);
        let document = Document::parse(&reply).expect("XML");
        let body = document.descendants().find(|node| node.has_tag_name("SyncBody"));
        let body = body.or_else(|| document.descendants().find(|node| node.tag_name().name() == "SyncBody"));
        let commands: Vec<Node<'_, '_>> = body.expect("a body").children().filter(Node::is_element).collect();
        let status = commands.iter().find(|command| text(command, "Cmd") == "SyncHdr").expect("a status");
        if text(status, "Data") == "401" {
            return vec!["SyncHdr 401".to_owned()];
        }
        let header = format!(
            "<Status><CmdID>1</CmdID><MsgRef>{message}</MsgRef><CmdRef>0</CmdRef><Cmd>SyncHdr</Cmd><Data>212</Data></Status>"
        );
        parts = header;
        let mut is_last = true;
        for (number, command) in commands.iter().enumerate() {
            let name = command.tag_name().name();
            if !matches!(name, "Get" | "Replace" | "Exec" | "Add" | "Delete") {
                continue;
            }
            is_last = false;
            let node = text(command, "LocURI");
            let value = text(command, "Data");
            let id = text(command, "CmdID");
            all_commands.push(format!("{name} {node} {value}").trim().to_owned());
            let status = if node.starts_with("./FUMO") && name == "Exec" { 202 } else { 200 };
            let of =
                format!("<CmdID>{}</CmdID><MsgRef>{message}</MsgRef><CmdRef>{id}</CmdRef>", 2 * number + 2);
            parts.push_str(&format!("<Status>{of}<Cmd>{name}</Cmd><Data>{status}</Data></Status>"));
            if name == "Get" {
                let value = match node.as_str() {
                    OBJECT => format!(
                        "<Item><Source><LocURI>{node}</LocURI></Source><Meta><Format xmlns=\"syncml:metinf\">node</Format></Meta>\
                         <Data>SSID</Data></Item>"
                    ),
                    _ => item(&node, &format!("value of {node}")),
                };
                let of = of.replacen(&(2 * number + 2).to_string(), &(2 * number + 3).to_string(), 1);
                parts.push_str(&format!("<Results>{of}{value}</Results>"));
            }
        }
        if is_last {
            return all_commands;
        }
    }
    panic!("the session does not end: {all_commands:?}");
}

/// Returns the text of the first element with this name; empty if there is none.
fn text(node: &Node<'_, '_>, name: &str) -> String {
    let element = node.descendants().find(|inner| inner.tag_name().name() == name);
    element.and_then(|element| element.text()).unwrap_or_default().to_owned()
}
