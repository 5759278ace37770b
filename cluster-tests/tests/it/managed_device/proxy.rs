//! A real nginx between devices and an edge sends the requests of all devices over one connection. Each device gets
//! only its own messages.

use std::process::Command;
use std::time::Duration;

use cluster_tests::cluster::{Config, free_ports};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Quirks};
use cluster_tests::device::Device;
use cluster_tests::process::Process;
use tempfile::TempDir;

use super::{Edge, ended, execute, fault_code, registered, sessions, start_for_device};
use crate::support::{cluster, expect, wait_for_listener, waiting};

const INFORM: &str = "<Envelope><Body><Inform><DeviceId><SerialNumber>b</SerialNumber></DeviceId><Event><EventStruct><EventCode>\
    1 BOOT</EventCode></EventStruct></Event></Inform></Body></Envelope>";
/// User `b`, password `open sesame`.
const LOGIN: (&str, &str) = ("authorization", "Basic YjpvcGVuIHNlc2FtZQ==");

struct Proxy {
    address: String,
    _process: Process,
    _folder: TempDir,
}

impl Proxy {
    /// Returns `None` if nginx is not installed.
    async fn start(edge: &str) -> Option<Proxy> {
        let program = ["/usr/sbin/nginx", "/usr/bin/nginx"]
            .into_iter()
            .find(|path| std::path::Path::new(path).exists());
        let Some(program) = program else {
            banyan_testkit::skip::report("nginx", "apt-get install nginx-light");
            return None;
        };
        let dir = tempfile::tempdir().expect("a temporary directory");
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let at = dir.path().display();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary: String = temporary.map(|name| format!("{name}_temp_path {at}/{name};\n")).concat();
        let settings = format!(
            "daemon off;\nmaster_process off;\npid {at}/nginx.pid;\nevents {{}}\nhttp {{\naccess_log off;\n{temporary}\
             upstream edge {{ server {edge}; keepalive 1; }}\n\
             server {{ listen {address}; location / {{ proxy_pass http://edge; proxy_http_version 1.1; \
             proxy_set_header Connection \"\"; }} }}\n}}\n"
        );
        std::fs::write(dir.path().join("nginx.conf"), settings).expect("the directory can be written");
        let mut command = Command::new(program);
        command.args(["-e", "stderr", "-p"]).arg(dir.path()).args(["-c", "nginx.conf"]);
        let process = Process::start("nginx", command, dir.path()).expect("the process starts");
        wait_for_listener(&process, &address).await;
        Some(Proxy { address, _process: process, _folder: dir })
    }
}

#[test]
#[ignore = "gate"]
fn a_device_behind_a_proxy_gets_only_its_own_commands() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a", "b"]).await;
        let Some(proxy) = Proxy::start(&edge.devices).await else { return };
        registered(&cluster, "a").await;
        let mut application = registered(&cluster, "b").await;
        let device = |user, no_cookie| {
            let habits = Quirks { no_cookie, ..Quirks::default() };
            CwmpBox::new(cwmp_box::Config { edge: proxy.address.clone(), habits, ..edge.device(user) })
        };
        let one = device("a", true);
        let other = device("b", false);
        for device in [&one, &other] {
            sessions(device, "1 BOOT").await.expect("a session");
        }
        for _ in 0..5 {
            let reset = execute(&mut application, "/m2m/scls/b/mgmtObjs/reset", &[]).await;
            let both = tokio::join!(sessions(&one, "2 PERIODIC"), sessions(&other, "2 PERIODIC"));
            assert!(matches!(both, (Ok(()), Ok(()))), "{both:?}");
            assert_eq!(fault_code(&ended(&mut application, &reset).await), "0");
        }
        let resets = |device: &CwmpBox| {
            device.effects().iter().filter(|effect| matches!(effect, Effect::Reset)).count()
        };
        assert_eq!((resets(&one), resets(&other)), (0, 5));
    });
}

#[test]
#[ignore = "gate"]
fn a_session_behind_a_proxy_cannot_be_hijacked() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, _) = start_for_device("b").await;
        let Some(proxy) = Proxy::start(&edge.devices).await else { return };
        let mut device = Device::new([&proxy.address], "");
        let mut stranger = Device::new([&proxy.address], "");
        let informed = device.request("POST", "/", &[LOGIN], INFORM.as_bytes()).await;
        let informed = expect("a session", 200, informed);
        let cookie =
            informed.header("set-cookie").and_then(|cookie| cookie.split(';').next()).expect("a cookie");
        expect("not its session", 401, stranger.request("POST", "/", &[], b"").await);
        let cookies = format!("SERVERID=e1; {cookie}");
        let question = device.request("POST", "/", &[("cookie", &cookies)], b"").await;
        assert!(expect("a question", 200, question).text().contains("<cwmp:"), "of the device's own session");
    });
}
