//! The default soft limit on open files is far too low for an edge, so the process raises it.

use std::process::Command;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::free_ports;
use cluster_tests::process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::beside;

const CONNECTIONS: usize = 400;
const WITHIN: Duration = Duration::from_secs(30);

#[test]
fn more_connections_than_the_soft_limit_allows_are_served() {
    beside(Duration::from_secs(120), || async {
        let binaries = binaries::build();
        let edge = ["--node", "127.0.0.1:1", "--plaintext", "--open"];
        let programs = [
            ("edge", &binaries.edge, edge.as_slice()),
            // Nodes and gateways use the same binary.
            ("dev", &binaries.node, &["dev", "--verbose"]),
        ];
        for (name, program, arguments) in programs {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let address = format!("127.0.0.1:{}", free_ports(1)[0]);
            let mut command = Command::new("sh");
            command.args(["-c", "ulimit -Sn 256; exec \"$@\"", "sh"]).arg(program).args(arguments);
            command.args(["--listen", &address]).current_dir(dir.path());
            let mut process = Process::start(name, command, dir.path()).expect("it can be started");
            eventually(WITHIN, async || match process.log() {
                log if log.contains("edge started") => Ok(()),
                log => Err(format!("{name} does not start:\n{log}")),
            })
            .await;
            let mut idle = Vec::with_capacity(CONNECTIONS);
            for _ in 0..CONNECTIONS {
                idle.push(TcpStream::connect(&address).await.expect("the kernel takes a connection"));
            }
            let response = tokio::time::timeout(WITHIN, ask(&address)).await;
            let response = response.unwrap_or_else(|_| panic!("{name} does not respond:\n{}", process.log()));
            assert!(response.starts_with("HTTP/1.1 "), "{name}: {response}");
            assert!(!process.log().contains("failed to accept"), "{name}:\n{}", process.log());
            process.kill().expect("a child can be killed");
        }
    });
}

async fn ask(address: &str) -> String {
    let mut connection = TcpStream::connect(address).await.expect("the kernel takes a connection");
    let request = b"GET /m2m HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";
    connection.write_all(request).await.expect("the request can be sent");
    let mut response = String::new();
    connection.read_to_string(&mut response).await.expect("the answer is text");
    response
}
