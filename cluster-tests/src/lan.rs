//! A network for a cluster: every member is in its own network namespace, all are connected by one bridge, and the
//! traffic between any two members can be dropped, in one direction or both.
//!
//! Dropped traffic is sent to an unused link-layer address, as if a switch had forgotten the member: neither side gets
//! an error, and connections stay open and stall. A member can also have a degraded link, which loses some incoming
//! packets, and delays and reorders some outgoing ones. Implemented with `ip` and `tc` (iproute2) and `nft` (nftables),
//! as root.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use crate::network::{PREFIX, UNUSED_MAC, ip, output, remove_orphans};

/// Name of a member's interface in its namespace.
const OWN: &str = "eth0";
/// Rate limit for delayed packets on a degraded link: each counts as at least 4,000 bytes, so they leave at intervals
/// of 32 ms.
const SLOW: [&str; 10] = ["htb", "rate", "1mbit", "burst", "1", "cburst", "1", "mpu", "4000", "quantum"];

/// Number of guest addresses. The hosts use the addresses below them.
pub const GUEST_ADDRESSES: usize = 200;

/// The bridge and its hosts (`places`), each a network namespace. Dropping this value removes them.
#[derive(Debug)]
pub struct Lan {
    bridge: String,
    places: Vec<String>,
    /// The first three numbers of all addresses.
    network: String,
    dropped_routes: Mutex<BTreeSet<(usize, usize)>>,
    bad_places: Mutex<BTreeSet<usize>>,
}

/// A temporary address of this machine. Once it is dropped, its sockets neither send nor receive, and their peers get
/// no FIN, no RST and no ICMP error.
#[derive(Debug)]
pub struct Guest<'a> {
    lan: &'a Lan,
    /// The source address for the clients.
    pub address: IpAddr,
}

impl Drop for Guest<'_> {
    fn drop(&mut self) {
        if let Err(why) = ip(&["addr", "del", &format!("{}/32", self.address), "dev", &self.lan.bridge]) {
            eprintln!("the address {} was not removed: {why}", self.address);
        }
    }
}

impl Lan {
    /// Creates a bridge with this number of hosts, reachable from this machine.
    ///
    /// # Errors
    /// This machine does not support network namespaces.
    pub fn new(places: usize) -> Result<Lan, String> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let process = std::process::id();
        remove_orphans()?;
        // 100.64.0.0/10 is shared address space, which is not used elsewhere.
        let network = format!("100.{}.{}", 64 + (process >> 8) % 64, process & 255);
        let mut lan = Lan {
            bridge: format!("byb{process:x}-{number}"),
            places: Vec::new(),
            network,
            dropped_routes: Mutex::default(),
            bad_places: Mutex::default(),
        };
        ip(&["link", "add", &lan.bridge, "type", "bridge"])?;
        // From here on, dropping `lan` cleans up.
        ip(&["addr", "add", &format!("{}.254/24", lan.network), "dev", &lan.bridge])?;
        ip(&["link", "set", &lan.bridge, "up"])?;
        for at in 0..places {
            let name = format!("{PREFIX}{process}-{number}-{at}");
            let outside = format!("byv{process:x}{number}-{at}");
            ip(&["netns", "add", &name])?;
            lan.places.push(name.clone());
            ip(&["link", "add", &outside, "type", "veth", "peer", "name", OWN, "netns", &name])?;
            ip(&["link", "set", &outside, "master", &lan.bridge])?;
            ip(&["link", "set", &outside, "up"])?;
            ip(&["-n", &name, "addr", "add", &format!("{}/24", lan.address(at)), "dev", OWN])?;
            ip(&["-n", &name, "link", "set", "lo", "up"])?;
            ip(&["-n", &name, "link", "set", OWN, "up"])?;
        }
        Ok(lan)
    }

    /// Returns the number of hosts.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns true if there are no hosts.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Returns the address of a host.
    pub fn address(&self, place: usize) -> String {
        format!("{}.{}", self.network, place + 1)
    }

    /// Returns this machine's address in the network, for servers of the test.
    pub fn host(&self) -> String {
        format!("{}.254", self.network)
    }

    /// Gives this machine another address in the network, for clients that vanish when the value is dropped. Addresses
    /// are reused after [`GUEST_ADDRESSES`] numbers.
    ///
    /// # Errors
    /// `ip` fails.
    pub fn guest(&self, number: usize) -> Result<Guest<'_>, String> {
        let address = format!("{}.{}", self.network, 253 - number % GUEST_ADDRESSES);
        ip(&["addr", "add", &format!("{address}/32"), "dev", &self.bridge])?;
        Ok(Guest { lan: self, address: address.parse().expect("a valid IPv4 address") })
    }

    /// Returns a command that runs a binary on a host. `ip` execs the binary, so the child process is the binary
    /// itself.
    pub fn command(&self, place: usize, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.places[place]]).arg(program);
        command
    }

    /// Drops all traffic from `from` to `to`. The other direction is not affected.
    ///
    /// # Panics
    /// `ip` fails.
    pub fn drop_traffic(&self, from: usize, to: usize) {
        if from != to && self.dropped_routes.lock().insert((from, to)) {
            let place = &self.places[from];
            let address = self.address(to);
            let neighbour =
                ["neigh", "replace", &address, "lladdr", UNUSED_MAC, "dev", OWN, "nud", "permanent"];
            ip(&[&["-n", place], &neighbour[..]].concat()).expect("the neighbor entry can be replaced");
        }
    }

    /// Drops all traffic between the two groups of hosts.
    ///
    /// # Panics
    /// `ip` fails.
    pub fn partition(&self, one: &[usize], other: &[usize]) {
        for (&a, &b) in one.iter().flat_map(|a| other.iter().map(move |b| (a, b))) {
            self.drop_traffic(a, b);
            self.drop_traffic(b, a);
        }
    }

    /// Degrades a host's link: `loss_percent` of the incoming packets are lost, and `delay_percent` of the outgoing
    /// packets are delayed and overtaken by the others.
    ///
    /// # Errors
    /// This machine does not support traffic control or nftables.
    pub fn degrade_link(&self, place: usize, loss_percent: u8, delay_percent: u8) -> Result<(), String> {
        if !self.bad_places.lock().insert(place) {
            return Ok(());
        }
        let name = &self.places[place];
        let tc = |words: &[&str]| {
            output(Command::new("tc").args(["-n", &self.places[place]]).args(words)).map(drop)
        };
        // Packets without a class are not delayed.
        tc(&["qdisc", "add", "dev", OWN, "root", "handle", "1:", "htb", "default", "0"])?;
        let class = ["class", "add", "dev", OWN, "parent", "1:", "classid", "1:1"];
        tc(&[&class[..], &SLOW, &["2000"]].concat())?;
        // nft rejects a comparison with 100, which the random number never reaches.
        let share = |percent| {
            if percent < 100 { format!("numgen random mod 100 < {percent}") } else { String::new() }
        };
        let (lost, delayed) = (share(loss_percent), share(delay_percent));
        let rules = format!(
            "add table inet line
             add chain inet line in {{ type filter hook prerouting priority 0; }}
             add chain inet line out {{ type filter hook postrouting priority 0; }}
             add rule inet line in iifname {OWN} {lost} drop
             add rule inet line out oifname {OWN} {delayed} meta priority set 1:1"
        );
        output(Command::new("ip").args(["netns", "exec", name, "nft", &rules])).map(drop)
    }

    /// Heals all partitions and repairs all degraded links.
    ///
    /// # Panics
    /// `ip` fails.
    pub fn repair(&self) {
        for place in std::mem::take(&mut *self.bad_places.lock()) {
            let name = &self.places[place];
            // If setting up the degraded link failed, only some of its rules exist.
            let _ = output(Command::new("tc").args(["-n", name, "qdisc", "del", "dev", OWN, "root"]));
            let _ = output(Command::new("ip").args(["netns", "exec", name, "nft", "delete table inet line"]));
        }
        for (from, to) in std::mem::take(&mut *self.dropped_routes.lock()) {
            ip(&["-n", &self.places[from], "neigh", "del", &self.address(to), "dev", OWN])
                .expect("the neighbor entry can be deleted");
        }
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        // Interfaces disappear with their namespaces, or a moment later. Some may not have been created.
        for name in &self.places {
            if let Err(why) = ip(&["netns", "del", name]) {
                eprintln!("failed to remove a network namespace: {why}");
            }
        }
        let _ = ip(&["link", "del", &self.bridge]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "gate"]
    fn traffic_between_hosts_is_dropped_in_one_direction_until_repaired() {
        let lan = match Lan::new(3) {
            Ok(lan) => lan,
            Err(why) => return banyan_testkit::skip::report("namespaces", why),
        };
        // Nothing listens on the port: a reachable host resets the connection immediately, and an unreachable one does
        // not respond. The reset travels in the other direction, so both directions must work.
        let reaches = |from: usize, to: usize| {
            let connect = format!("exec 3<>/dev/tcp/{}/7", lan.address(to));
            let mut command = lan.command(from, Path::new("timeout"));
            let status = command.args(["1", "bash", "-c", &connect]).output().expect("bash runs").status;
            status.code() != Some(124)
        };
        assert!(reaches(0, 1) && reaches(1, 2));
        lan.drop_traffic(0, 1);
        assert!(!reaches(0, 1) && !reaches(1, 0), "one direction is enough");
        assert!(reaches(0, 2) && reaches(1, 2), "others are reached");
        lan.repair();
        assert!(reaches(0, 1));
        lan.partition(&[0], &[1, 2]);
        assert!(!reaches(0, 1) && !reaches(2, 0) && reaches(1, 2));
    }

    #[test]
    #[ignore = "gate"]
    fn a_degraded_link_is_slow_until_repaired() {
        let lan = match Lan::new(2) {
            Ok(lan) => lan,
            Err(why) => return banyan_testkit::skip::report("namespaces", why),
        };
        // Connects to a closed port, which takes one packet in each direction.
        let measure = || {
            let connect = format!("for i in $(seq 40); do (exec 3<>/dev/tcp/{}/7); done", lan.address(1));
            let start = std::time::Instant::now();
            lan.command(0, Path::new("bash")).args(["-c", &connect]).output().expect("bash runs");
            start.elapsed()
        };
        let good = measure();
        if let Err(why) = lan.degrade_link(1, 0, 100) {
            return banyan_testkit::skip::report("traffic-control", why);
        }
        let bad = measure();
        lan.repair();
        let mended = measure();
        assert!(
            bad > std::time::Duration::from_secs(1),
            "40 responses, 32 ms each: {bad:?}, before {good:?}"
        );
        assert!(mended < bad / 2, "{mended:?}");
    }
}
