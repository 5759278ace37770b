//! The next steps that `banyan init` prints.

use super::{Arguments, Machine, Protocol};
use crate::template::{SERVICE_SETTINGS, shell_word};
use std::path::Path;

/// Commands that let each service read its own files, and then start the services.
const START_SERVICES: &str = "
    systemd-tmpfiles --create banyan.conf
    systemctl enable --now banyan-node banyan-edge
";

/// Returns the next steps. `profile` is the option that the commands need.
pub(super) fn text(arguments: &Arguments, machines: &[Machine], profile: &str) -> String {
    let at = |name: &str| shell_word(&arguments.folder.join(name));
    let [first, others @ ..] = machines else { return String::new() };
    let start = if arguments.local {
        let start = |machine: &Machine| {
            let directory = at(&name(machine));
            ["node", "edge"].map(|role| format!("    banyan {role} --config {directory}/{role}.toml\n"))
        };
        let commands: String = machines.iter().flat_map(start).collect();
        format!("Start the nodes and the edges, each in its own terminal:\n\n{commands}")
    } else if !others.is_empty() {
        let copy = |machine: &Machine| {
            let name = name(machine);
            format!("    scp -r {}/. root@{name}:{SERVICE_SETTINGS}\n", at(&name))
        };
        let copies: String = machines.iter().map(copy).collect();
        format!(
            "Copy each directory to its machine:\n\n{copies}\n\
            Start the services on every machine:\n{START_SERVICES}"
        )
    } else if first.home == Path::new(SERVICE_SETTINGS) {
        format!("Start the services:\n{START_SERVICES}")
    } else {
        format!(
            "Start the node and the edge, each in its own terminal:\n\n    \
            banyan node --config {}\n    banyan edge --config {}\n",
            at("node.toml"),
            at("edge.toml"),
        )
    };
    let gateways = if arguments.enables(Protocol::Gateways) {
        let location = if arguments.local { "--local LOOPBACK_ADDRESS" } else { "--host GATEWAY_HOST" };
        format!("Add a gateway:\n\n    banyan ctl{profile} gateway add gw-1 --out gw-1 {location}\n\n")
    } else {
        String::new()
    };
    format!(
        "{start}\nCheck the status, then store a value and read it back:\n\n    \
        banyan ctl{profile} status\n    \
        banyan put{profile} meter/power 21.5\n    \
        banyan get{profile} meter/power\n\n\
        {gateways}Keep a copy of {kek} in a safe place: it encrypts all keys and device secrets, also in backups.\n",
        kek = if others.is_empty() { at("kek") } else { at(&format!("{}/kek", name(first))) },
    )
}

/// Returns the name of a machine's directory, which is its host name.
fn name(machine: &Machine) -> String {
    machine.folder.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
