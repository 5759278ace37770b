//! Configuration files of the members.

use std::path::Path;

use super::{Cluster, CoapAddresses, Config, Member, Mid, Release, free_ports};
use crate::binaries::Binaries;
use crate::disk::Disk;

/// Prefix of host names that resolve to loopback addresses without DNS and end in a number: 0x7f000003 is 127.0.0.3.
const NUMBERED: &str = "0x7f00000";

/// File with the key-encryption key of all nodes.
const KEK: &str = "kek";

impl Cluster {
    /// Writes the configuration of all members without starting them.
    ///
    /// # Panics
    /// The directory cannot be written.
    pub fn prepare(binaries: &Binaries, config: Config) -> Cluster {
        let temporary = config.folder.is_none().then(|| {
            tempfile::Builder::new()
                .prefix("banyan-cluster-")
                .tempdir()
                .expect("the temporary directory can be written")
        });
        let folder = match (&temporary, &config.folder) {
            (Some(temporary), _) => temporary.path().to_owned(),
            (None, Some(folder)) => folder.clone(),
            (None, None) => unreachable!("a temporary directory is created when none is configured"),
        };
        std::fs::create_dir_all(&folder).expect("the cluster's directory can be written");
        let all = config.nodes + config.spares;
        let ports = free_ports(3 * all + 11 * config.edges);
        let mut addresses = ports.iter().map(|port| format!("127.0.0.1:{port}"));
        let mut take = |count: usize| addresses.by_ref().take(count).collect::<Vec<_>>();
        let place = |first: usize, addresses: Vec<String>| -> Vec<String> {
            let host =
                |at: usize| config.lan.as_ref().map_or("127.0.0.1".to_owned(), |lan| lan.address(first + at));
            addresses.iter().enumerate().map(|(at, port)| port.replace("127.0.0.1", &host(at))).collect()
        };
        let mut rpc = place(0, take(all));
        let node_admin = place(0, take(all));
        if config.numbered {
            assert!(all < 10, "numbered host names support at most 9 nodes");
            let port = ports[0];
            rpc = (1..=all).map(|number| format!("{NUMBERED}{number}:{port}")).collect();
        }
        let founders = &rpc[..config.nodes];
        let handover = take(all);
        let http = place(all, take(config.edges));
        let edge_admin = place(all, take(config.edges));
        let mids: Vec<Mid> = (0..config.edges)
            .map(|_| {
                let mut listeners = take(4).into_iter();
                let mut next = || listeners.next().expect("four ports were reserved");
                let psk = next().replace("127.0.0.1", &config.mid_address);
                Mid { psk, bootstrap: next(), tls: next(), https: next() }
            })
            .collect();
        let [mqtt, coap_udp, coap_tcp, coap_dtls, managed_devices] =
            std::array::from_fn(|_| place(all, take(config.edges)));
        if config.keys {
            std::fs::write(folder.join(KEK), "5a".repeat(32))
                .expect("the cluster's directory can be written");
        }
        let member =
            |name: String, program: &Path, first: &[&str], text: String, admin: &str, address: &str| {
                let file = folder.join(format!("{name}.toml"));
                std::fs::write(&file, text).expect("the cluster's directory can be written");
                let mut arguments: Vec<String> = first.iter().map(|&argument| argument.to_owned()).collect();
                arguments.extend(["--config".to_owned(), file.display().to_string()]);
                let admin = admin.to_owned();
                let address = address.to_owned();
                Member {
                    name,
                    program: program.to_owned(),
                    arguments,
                    admin,
                    address,
                    mid: Mid::default(),
                    mqtt: String::new(),
                    coap: CoapAddresses::default(),
                    managed_devices: String::new(),
                    handover: String::new(),
                    place: None,
                    disk: None,
                    release: Release::This,
                    process: None,
                }
            };
        let nodes = (0..all)
            .map(|i| {
                let name = format!("node-{i}");
                let members = match config.numbered {
                    true => Members::Either(founders, &rpc),
                    false if i < config.nodes => Members::Found(founders),
                    false => Members::Join(founders),
                };
                let mut text = node_config(&config, &folder, &name, &rpc[i], &node_admin[i], members, &http);
                if let Some(files) = &config.handover {
                    text.push_str(&handover_config(&handover[i], files));
                }
                let node = member(name, &binaries.node, &["node"], text, &node_admin[i], &rpc[i]);
                let place = config.lan.clone().map(|lan| (lan, i));
                let disk = config.disks.then(|| {
                    Disk::new(&node.name, &folder.join(&node.name), &folder)
                        .expect("the machine has a C compiler")
                });
                if let Some(disk) = disk.as_ref().filter(|_| config.power_cuts) {
                    disk.keep_replaced().expect("the cluster's directory can be written");
                }
                Member { handover: handover[i].clone(), place, disk, ..node }
            })
            .collect();
        let edges = (0..config.edges)
            .map(|i| {
                let mut text = edge_config(&config, &http[i], &edge_admin[i], founders, &mids[i]);
                if config.onem2m {
                    text.push_str("\n[onem2m]\nenabled = true\n");
                    text.push_str(config.onem2m_settings);
                }
                if config.mqtt {
                    text.push_str(&format!("\n[mqtt]\nlisten = {:?}\n{}\n", mqtt[i], config.mqtt_settings));
                }
                let coap = CoapAddresses {
                    udp: coap_udp[i].clone(),
                    tcp: coap_tcp[i].clone(),
                    dtls: coap_dtls[i].clone(),
                };
                if config.coap {
                    text.push_str(&coap_config(&coap, &config.coap_settings));
                }
                let managed_devices = managed_devices[i].clone();
                if config.managed_devices {
                    text.push_str(&format!("\n[devices]\nlisten = {managed_devices:?}\n"));
                }
                let edge = member(format!("edge-{i}"), &binaries.edge, &[], text, &edge_admin[i], &http[i]);
                let place = config.lan.clone().map(|lan| (lan, all + i));
                Member { mid: mids[i].clone(), mqtt: mqtt[i].clone(), coap, managed_devices, place, ..edge }
            })
            .collect();
        Cluster { nodes, edges, config, folder, temporary }
    }
}

/// How a node becomes a cluster member.
enum Members<'a> {
    Found(&'a [String]),
    Join(&'a [String]),
    /// Both lists: the initial members, and the members through which to join.
    Either(&'a [String], &'a [String]),
}

/// Returns the configuration file of a node.
fn node_config(
    config: &Config,
    dir: &Path,
    name: &str,
    rpc: &str,
    admin: &str,
    members: Members<'_>,
    authorities: &[String],
) -> String {
    let members = match members {
        Members::Found(founders) => format!("founders = {founders:?}"),
        Members::Join(members) => format!("join = {members:?}"),
        Members::Either(founders, all) => {
            format!("founders = {founders:?}\njoin = {all:?}\nadvertise = {rpc:?}")
        }
    };
    let listen = rpc.replace(NUMBERED, "127.0.0.");
    // Also accept the cluster's name, for clients that connect to a port other than the HTTP port.
    let authorities: Vec<&str> = authorities.iter().map(String::as_str).chain(["nscl"]).collect();
    let mut text = format!(
        "data = {data:?}\nlisten = {listen:?}\nadmin = {admin:?}\n{members}\nauthorities = {authorities:?}\nshards = {shards}\n{inside}",
        inside = inside(config, "tls", banyan_client::NODE_NAME),
        data = dir.join(name).display().to_string(),
        shards = config.shards,
    );
    if let Some(wait) = config.majority_wait_ms {
        text.insert_str(0, &format!("majority_wait_ms = {wait}\n"));
    }
    if let Some(backup) = &config.restore {
        // A top-level key must precede the first table.
        text.insert_str(0, &format!("restore = {:?}\n", backup.display().to_string()));
    }
    if let Some(until) = &config.restore_until {
        text.insert_str(0, &format!("restore_until = {until:?}\n"));
    }
    if config.restore_read_only {
        text.insert_str(0, "restore_read_only = true\n");
    }
    if !config.backup.is_empty() {
        text.push_str(&format!("\n[backup]\n{}\n", config.backup));
    }
    text.push_str("\n[raft]\n");
    for (key, value) in [
        ("snapshot_after_entries", config.snapshot_after_entries),
        ("log_keep_entries", config.log_keep_entries),
        ("hibernate_after_ms", config.hibernate_after_ms),
    ] {
        if let Some(value) = value {
            text.push_str(&format!("{key} = {value}\n"));
        }
    }
    text.push_str(&format!("\n[placement]\nleader_return_ms = {}\n", config.leader_return_ms));
    if let Some(after) = config.node_gone_after_ms {
        text.push_str(&format!("node_gone_after_ms = {after}\n"));
    }
    if let Some(after) = config.features_after_ms {
        text.push_str(&format!("features_after_ms = {after}\n"));
    }
    let delivery = [
        ("rights_check_ms", config.rights_check_ms),
        ("positions_ms", config.positions_ms),
        ("refused_give_up_after_ms", config.refused_give_up_after_ms),
    ];
    let delivery = delivery.into_iter().filter_map(|(name, value)| Some(format!("{name} = {}\n", value?)));
    let delivery: String = delivery.collect();
    if !delivery.is_empty() {
        text.push_str(&format!("\n[delivery]\n{delivery}"));
    }
    if !config.storage.is_empty() {
        text.push_str(&format!("\n[storage]\n{}\n", config.storage));
    }
    if !config.request.is_empty() {
        text.push_str(&format!("\n[request]\n{}\n", config.request));
    }
    if config.keys {
        text.push_str(&format!("\n[keys]\nkek = {:?}\n", dir.join(KEK).display().to_string()));
    }
    text
}

/// Returns additional settings for the last table, `[keys]`, of a node that accepts key handovers.
fn handover_config(listen: &str, files: &Path) -> String {
    let file = |name: &str| files.join(name).display().to_string();
    format!(
        "handover_listen = {listen:?}\nhandover_certificate = {:?}\nhandover_key = {:?}\nhandover_ca = {:?}\n",
        file("edge.pem"),
        file("edge.key"),
        file("ca.pem"),
    )
}

/// Returns the configuration file of an edge. It uses open mode unless tokens are required, because the tests claim
/// their own identities.
fn edge_config(config: &Config, http: &str, admin: &str, nodes: &[String], mid: &Mid) -> String {
    let mut text = format!("listen = {http:?}\nadmin = {admin:?}\nnodes = {nodes:?}\n");
    text.push_str(if config.tokens { "plaintext_credentials = true\n" } else { "open = true\n" });
    if let Some(period) = config.drain_period_ms {
        text.push_str(&format!("drain_period_ms = {period}\n"));
    }
    if config.devices.is_some() {
        text.push_str(&format!("listen_tls = {:?}\n", mid.https));
    }
    text.push_str(&inside(config, "node_tls", banyan_client::EDGE_NAME));
    if config.keys {
        text.push_str(&format!("\n[mid]\nlisten_psk = {:?}\n", mid.psk));
    }
    if let Some(scl) = config.trusted_gateway {
        text.push_str(&format!(
            "\n[mid]\nlisten_plain = {:?}\ni_trust_this_network = true\n\n[[mid.plain]]\nsource = \"127.0.0.1\"\nscl = {scl:?}\n",
            mid.psk
        ));
    }
    if let Some(devices) = &config.devices {
        let file = |name: &str| devices.join(name).display().to_string();
        text.push_str(&format!(
            "listen_bootstrap = {:?}\nlisten_tls = {:?}\ncertificate = {:?}\nkey = {:?}\ndevice_ca = {:?}\ndevice_crl = {:?}\n",
            mid.bootstrap,
            mid.tls,
            file("edge.pem"),
            file("edge.key"),
            file("ca.pem"),
            file("crl.pem"),
        ));
        text.push_str(&format!(
            "\n[tls]\ncertificate = {:?}\nkey = {:?}\nclient_ca = {:?}\nclient_crl = {:?}\n",
            file("edge.pem"),
            file("edge.key"),
            file("ca.pem"),
            file("crl.pem"),
        ));
    }
    text
}

fn coap_config(CoapAddresses { udp, tcp, dtls }: &CoapAddresses, settings: &str) -> String {
    format!("\n[coap]\nlisten = {udp:?}\nlisten_tcp = {tcp:?}\nlisten_dtls = {dtls:?}\n{settings}\n")
}

/// Returns the settings for connections inside the cluster: plain text, or a table with the files of this role.
fn inside(config: &Config, table: &str, role: &str) -> String {
    let Some(dir) = &config.mutual else { return "plaintext = true\n".to_owned() };
    let file = |name: String| dir.join(name).display().to_string();
    format!(
        "\n[{table}]\nca = {:?}\ncertificate = {:?}\nkey = {:?}\n",
        file("ca.pem".to_owned()),
        file(format!("{role}.pem")),
        file(format!("{role}.key")),
    )
}
