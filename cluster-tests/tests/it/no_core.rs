//! A process that is killed by a signal leaves no core dump, which would contain the keys in its memory.

use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;

use crate::support::beside;

const WITHIN: Duration = Duration::from_secs(30);
const ABORTED: i32 = 6;

/// Returns the soft and hard limit for core dumps of a process.
fn limits_of_core(pid: u32) -> Option<(String, String)> {
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let mut words =
        limits.lines().find_map(|line| line.strip_prefix("Max core file size"))?.split_whitespace();
    Some((words.next()?.to_owned(), words.next()?.to_owned()))
}

#[test]
#[ignore = "gate"]
fn an_aborted_process_leaves_no_core() {
    beside(Duration::from_secs(120), || async {
        let binaries = binaries::build();
        let dir = tempfile::tempdir().expect("a temporary directory");
        let edge = ["--listen", "127.0.0.1:0", "--node", "127.0.0.1:1", "--plaintext", "--open"];
        let programs = [
            ("edge", &binaries.edge, edge.as_slice()),
            // Nodes and gateways use the same binary.
            ("dev", &binaries.node, &["dev", "--verbose", "--listen", "127.0.0.1:0"]),
        ];
        for (name, program, arguments) in programs {
            // Start the process with a limit that would allow a core dump.
            let mut command = Command::new("sh");
            command.args(["-c", "ulimit -c unlimited; exec \"$@\"", "sh"]).arg(program).args(arguments);
            command.current_dir(dir.path());
            let mut process = Process::start(name, command, dir.path()).expect("it can be started");
            eventually(WITHIN, async || match process.log() {
                log if log.contains("edge started") => Ok(()),
                log => Err(format!("{name} does not start:\n{log}")),
            })
            .await;
            assert!(!process.log().contains("ulimit"), "nothing is tested:\n{}", process.log());
            let limits = limits_of_core(process.id()).expect("a running process has limits");
            assert_eq!(limits, ("0".to_owned(), "0".to_owned()), "{name}");

            process.signal(Signal::Abort).expect("a running child takes a signal");
            let status = process.wait(WITHIN).expect("an aborted process ends");
            assert_eq!((status.signal(), status.core_dumped()), (Some(ABORTED), false), "{name}: {status}");
            println!("{name}: {status}, no core");
        }
    });
}
