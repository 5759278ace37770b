//! A network namespace behind a link that can be cut. The namespace has two veth pairs: a WAN, which a test cuts and
//! repairs, and a LAN, over which the test can always reach the processes in the namespace.
//!
//! Implemented with `ip` (iproute2), as root. Names and addresses are derived from the process id and are removed on
//! drop. The next process removes the leftovers of a killed one.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

/// Prefix of the test namespaces: `banyan-<process>-<number>`.
pub(crate) const PREFIX: &str = "banyan-";
/// Addresses are from 198.18.0.0/15, which is reserved for network tests; each namespace has eight of them.
const PLACES: u32 = 1 << 14;
/// An unused link-layer address.
pub(crate) const UNUSED_MAC: &str = "02:00:00:00:00:01";

/// How a link is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The interface in the namespace is down: processes there get errors, but the other side does not.
    Down,
    /// All traffic is lost in both directions, without an error.
    Silent,
}

/// A network namespace. Dropping this value removes it, and processes that still run there lose their network.
#[derive(Debug)]
pub struct Namespace {
    name: String,
    /// Interfaces on the outside: WAN, LAN.
    outside: [String; 2],
    first: u32,
    cut: Option<Cut>,
}

impl Namespace {
    /// Creates a namespace with both links up.
    ///
    /// # Errors
    /// This machine does not support network namespaces.
    pub fn new() -> Result<Namespace, String> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let process = std::process::id();
        remove_orphans()?;
        // Names of interfaces have at most 15 characters.
        let outside = ["w", "l"].map(|kind| format!("by{kind}{process:x}-{number}"));
        let first = process.wrapping_add(number) % PLACES * 8;
        let place = Namespace { name: format!("{PREFIX}{process}-{number}"), outside, first, cut: None };
        ip(&["netns", "add", &place.name])?;
        // From here on, dropping `place` cleans up.
        place.inside(&["link", "set", "lo", "up"])?;
        for (name, inner, at) in [(&place.outside[0], "wan", 1), (&place.outside[1], "lan", 5)] {
            ip(&["link", "add", name, "type", "veth", "peer", "name", inner, "netns", &place.name])?;
            ip(&["addr", "add", &format!("{}/30", place.address(at)), "dev", name])?;
            ip(&["link", "set", name, "up"])?;
            place.inside(&["addr", "add", &format!("{}/30", place.address(at + 1)), "dev", inner])?;
            place.inside(&["link", "set", inner, "up"])?;
        }
        Ok(place)
    }

    /// Returns this machine's WAN address, at which processes in the namespace reach servers.
    pub fn wan_address(&self) -> String {
        self.address(1)
    }

    /// Returns the namespace's LAN address, at which a test reaches servers in the namespace.
    pub fn lan_address(&self) -> String {
        self.address(6)
    }

    /// Returns a command that runs a binary in the namespace. `ip` execs the binary, so the child process is the binary
    /// itself.
    pub fn command(&self, program: &std::path::Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).arg(program);
        command
    }

    /// Cuts the WAN.
    ///
    /// # Panics
    /// The WAN is already cut, or `ip` fails.
    pub fn cut(&mut self, cut: Cut) {
        assert_eq!(self.cut.replace(cut), None, "the link is already cut");
        match cut {
            Cut::Down => self.inside(&["link", "set", "wan", "down"]).expect("the link can be set down"),
            Cut::Silent => {
                // Frames to an unused address: every receiver drops them.
                let to = |at| [self.address(at), UNUSED_MAC.to_owned()];
                let neighbour = |dev: &str, [to, nobody]: [String; 2]| {
                    ["neigh", "replace", &to, "lladdr", &nobody, "dev", dev, "nud", "permanent"]
                        .map(str::to_owned)
                };
                run(&neighbour(&self.outside[0], to(2))).expect("the neighbor entry can be replaced");
                self.run_inside(&neighbour("wan", to(1))).expect("the neighbor entry can be replaced");
            }
        }
    }

    /// Repairs the WAN.
    ///
    /// # Panics
    /// The WAN is not cut, or `ip` fails.
    pub fn repair(&mut self) {
        match self.cut.take().expect("the link is cut") {
            Cut::Down => self.inside(&["link", "set", "wan", "up"]).expect("the link can be set up"),
            Cut::Silent => {
                ip(&["neigh", "del", &self.address(2), "dev", &self.outside[0]])
                    .expect("the neighbor entry can be deleted");
                self.inside(&["neigh", "del", &self.address(1), "dev", "wan"])
                    .expect("the neighbor entry can be deleted");
            }
        }
    }

    fn address(&self, at: u32) -> String {
        let host = self.first + at;
        format!("198.{}.{}.{}", 18 + (host >> 16), (host >> 8) & 255, host & 255)
    }

    fn inside(&self, arguments: &[&str]) -> Result<(), String> {
        self.run_inside(&arguments.iter().map(|&argument| argument.to_owned()).collect::<Vec<_>>())
    }

    fn run_inside(&self, arguments: &[String]) -> Result<(), String> {
        let within = ["-n".to_owned(), self.name.clone()];
        run(&[&within[..], arguments].concat())
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // Interfaces outlive a deleted namespace while a process still runs in it. Some may not have been created.
        for name in &self.outside {
            let _ = ip(&["link", "del", name]);
        }
        if let Err(why) = ip(&["netns", "del", &self.name]) {
            eprintln!("failed to remove a network namespace: {why}");
        }
    }
}

/// Removes the namespaces of processes that have exited, together with their interfaces.
pub(crate) fn remove_orphans() -> Result<(), String> {
    // Tests start concurrently, and only one can remove a namespace.
    static REMOVAL: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _removal = REMOVAL.lock();
    let namespaces = ip(&["netns", "list"])?;
    for name in namespaces.lines().filter_map(|line| line.split_whitespace().next()) {
        let process = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        if process.is_some_and(|process| !std::path::Path::new("/proc").join(process).exists()) {
            ip(&["netns", "del", name])?;
        }
    }
    Ok(())
}

pub(crate) fn ip(arguments: &[&str]) -> Result<String, String> {
    output(Command::new("ip").args(arguments))
}

fn run(arguments: &[String]) -> Result<(), String> {
    output(Command::new("ip").args(arguments)).map(drop)
}

pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let Output { status, stdout, stderr } =
        command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() {
        Ok(String::from_utf8_lossy(&stdout).into_owned())
    } else {
        Err(format!("{command:?}: {status}, {}", String::from_utf8_lossy(&stderr).trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "gate"]
    fn the_wan_is_reachable_until_it_is_cut_and_again_after_repair() {
        let mut place = match Namespace::new() {
            Ok(place) => place,
            Err(why) => return banyan_testkit::skip::report("namespaces", why),
        };
        let listener =
            std::net::TcpListener::bind((place.wan_address(), 0)).expect("the WAN has our address");
        let port = listener.local_addr().expect("it is bound").port();
        let reaches = |place: &Namespace| {
            let connect = format!("exec 3<>/dev/tcp/{}/{port}", place.wan_address());
            let mut command = place.command(std::path::Path::new("timeout"));
            command.args(["1", "bash", "-c", &connect]).output().expect("bash runs").status.success()
        };
        for cut in [Cut::Down, Cut::Silent] {
            assert!(reaches(&place), "before it is cut: {cut:?}");
            place.cut(cut);
            assert!(!reaches(&place), "{cut:?}");
            place.repair();
        }
        assert!(reaches(&place), "after the repair");
        let name = place.name.clone();
        drop(place);
        // Compare whole names, because another test's namespace may have the same prefix.
        let namespaces = ip(&["netns", "list"]).expect("namespaces");
        let is_left = namespaces.lines().any(|line| line.split_whitespace().next() == Some(&name));
        assert!(!is_left, "nothing is left behind: {namespaces}");
    }
}
