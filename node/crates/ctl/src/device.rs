//! `banyan ctl device`: the device registry, and the sessions of managed devices.

mod access;
mod import;
mod list;
mod outcome;
mod record;
mod rejected;
pub(crate) mod root_keys;
mod scls;
mod secrets;
mod wakes;
mod wide;

use crate::{
    CtlError, NodeArguments, client,
    output::Output,
    registry::{self, failed},
    table::{or_dash, table},
    tree::{Tree, missing},
};
use access::{Edits, Named};
use banyan_model::{
    Body, Method, Path, Representation, StatusCode, Value, command_values,
    query::{DEVICE_INFO, OpenCommand},
};
use banyan_program::clock;
use banyan_proto::v1::{ClientSelector, DeviceView};
use banyan_registry::{Protocol, commands};
use clap::{Args, Subcommand};
use list::List;
use serde::Serialize;
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// Polling interval for a running command.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Add the devices in a factory's CSV file; can be run again safely
    ///
    /// Example: banyan ctl device import factory.csv --protocol mqtt --label region=north
    Import(import::Import),
    /// Show a device's state, description, desired values, pending commands and history, and why it fails
    Show {
        /// Name of the device
        #[arg(value_name = "DEVICE")]
        scl: String,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Find and count devices by their facts, labels and last contact
    ///
    /// Example: banyan ctl device list --where model=HG-1 --count-by firmware
    List(List),
    /// Wake a device and wait until it opens a session
    Wake {
        /// ID of the device's scl
        scl: String,
        /// Timeout in seconds
        #[arg(long, default_value_t = 60)]
        seconds: u32,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Wake a device and show the messages of its session, without passwords
    ///
    /// For an MQTT device, shows its packets like `banyan ctl client trace --device`.
    Trace {
        /// Name of the device
        scl: String,
        /// Timeout in seconds for the session to finish; for MQTT, the duration of the trace
        #[arg(long, default_value_t = 300)]
        seconds: u32,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Add a device, with a random secret that is shown only once
    ///
    /// The cluster stores the secret encrypted. If the device already has one, it stays valid until the new one is first
    /// used (with LwM2M and CoAP, it is revoked immediately). A blocked device is accepted again, with only the new secret.
    Add(secrets::Add),
    /// Give a device a new secret; a TR-069 device receives it in its next session
    Rotate(secrets::Rotate),
    /// Reject all credentials of a device, and close its connections at every edge; its data is kept
    ///
    /// Example: banyan ctl device block --where batch=7 --dry-run
    Block(wide::Devices),
    /// Accept the credentials of a blocked device again
    Unblock(wide::Devices),
    /// Block a device, and also revoke its root keys and tokens
    Remove(Named),
    /// Delete a device or a gateway with its credentials and all its data
    Delete(Named),
    /// Set or remove labels
    ///
    /// Example: banyan ctl device label box-7 region=south pilot-
    Label(wide::Labels),
    /// Set or remove desired values that override the presets
    ///
    /// Example: banyan ctl device set box-7 Device.WiFi.SSID.1.SSID=cellar
    Set(Edits),
    /// List the devices whose logins or messages are rejected, and the unknown clients that the edges recently rejected
    #[command(name = "rejected", alias = "strangers")]
    Strangers(NodeArguments),
    /// Execute a command on a device and wait until it completes
    ///
    /// Example: banyan ctl device run box-7 download url=http://files.example.com/firmware-2.0
    Run(Run),
}

#[derive(Args, Debug)]
pub(crate) struct Run {
    /// ID of the device's scl
    scl: String,
    /// Name of the mgmtCmd: reboot, reset, download, or a custom command. LwM2M devices also have read, write, execute,
    /// create, delete, discover, observe, cancel and attributes
    command: String,
    /// Command arguments, each as name=value: path=/3/0 for an LwM2M read, /1/0/1=60 for a write
    arguments: Vec<String>,
    /// Do not wait for the command to complete
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Serialize)]
struct CommandRow {
    command: String,
    name: String,
    status: String,
    results: BTreeMap<String, String>,
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Show { scl, node } => show(&scl, &node, output).await,
        Command::List(list) => list::list(list, output).await,
        Command::Wake { scl, seconds, node } => open_session(&scl, false, seconds, &node, output).await,
        Command::Trace { scl, seconds, node } => trace(scl, seconds, &node, output).await,
        Command::Import(file) => import::import(file, output).await,
        Command::Add(add) => secrets::add(add, output).await,
        Command::Rotate(rotate) => secrets::rotate(rotate, output).await,
        Command::Block(devices) => wide::block(devices, output).await,
        Command::Unblock(devices) => wide::unblock(devices, output).await,
        Command::Remove(named) => access::remove(named, output).await,
        Command::Delete(named) => access::delete(named, output).await,
        Command::Label(labels) => wide::label(labels, output).await,
        Command::Set(edits) => access::set(edits, output).await,
        Command::Strangers(node) => rejected::list(&node, output).await,
        Command::Run(run) => execute(run, output).await,
    }
}

async fn show(scl: &str, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let (tree, registry) = registry::open(node).await?;
    let view = if registry.is_in_use() { registry.device(scl).await.map_err(failed)? } else { None };
    let details = view
        .as_ref()
        .map_or_else(|| json!({}), |view| banyan_registry::show::details(view, &tree.scl, clock::now_ms()));
    let history = record::history(&details);
    let is_application = |view: &&DeviceView| {
        view.record.as_ref().is_some_and(|own| !Protocol::stored(&own.protocol).is_managed())
    };
    if let Some(view) = view.as_ref().filter(is_application) {
        return output.print(details, || {
            table(&["device", scl], record::rows(view, true)) + &record::desired(view) + &history
        });
    }
    let mgmt_objs = mgmt_objs(scl);
    let described = tree.retrieve(&mgmt_objs.child(DEVICE_INFO)).await?;
    if described.is_none() && view.is_none() {
        // A new device has no description yet, so check whether its scl exists.
        let scl = mgmt_objs.parent().unwrap_or_default();
        tree.retrieve(&scl).await?.ok_or_else(|| missing(&scl))?;
    }
    let state = tree.client.device(&mgmt_objs, tree.deadline()).await;
    let state = state.map_err(|error| CtlError::NotPlaced(error.to_string()))?;
    let failure = wakes::latest_failure(scl, node).await?;
    let is_removed = root_keys::status(&tree, scl).await?.is_removed;
    let attributes: BTreeMap<&str, &str> = described
        .iter()
        .flat_map(|described| &described.attributes)
        .filter_map(|(name, value)| match value {
            Value::Text(text) if !matches!(*name, "id" | "accessRightID" | "subscriptionsReference") => {
                Some((*name, text.as_str()))
            }
            _ => None,
        })
        .collect();
    let running: Vec<CommandRow> = state.commands.iter().map(CommandRow::of).collect();
    let address = state.trigger_address.unwrap_or_default();
    let mut report = json!({
        "device": attributes, "wake_address": address, "wake_failure": failure, "commands": running,
        "removed": is_removed,
    });
    details.as_object().into_iter().flatten().for_each(|(key, value)| report[key] = value.clone());
    output.print(report, || {
        let mut rows = view.as_ref().map(|view| record::rows(view, described.is_none())).unwrap_or_default();
        if is_removed {
            let remedy = format!("yes; to accept it again, run `banyan ctl device add {scl}` or `unblock`");
            rows.push(vec!["removed".to_owned(), remedy]);
        }
        rows.push(vec!["wake address".to_owned(), or_dash(&address)]);
        rows.extend(
            failure
                .map(|failure| vec!["wake failure".to_owned(), format!("{}: {}", failure.at, failure.why)]),
        );
        if described.is_none() {
            rows.push(vec![
                "description".to_owned(),
                "none yet; the device has not had a session".to_owned(),
            ]);
        }
        rows.extend(attributes.iter().map(|(name, value)| vec![(*name).to_owned(), (*value).to_owned()]));
        let mut text =
            table(&["device", scl], rows) + &view.as_ref().map(record::desired).unwrap_or_default();
        if !running.is_empty() {
            let row = |command: &CommandRow| {
                let sent_time = command.results.get("sentTime").map_or("-", String::as_str);
                vec![
                    command.command.clone(),
                    command.name.clone(),
                    command.status.clone(),
                    sent_time.to_owned(),
                ]
            };
            text.push('\n');
            text.push_str(&table(
                &["command", "execInstance", "status", "sent"],
                running.iter().map(row).collect(),
            ));
        }
        text + &history
    })
}

async fn trace(name: String, seconds: u32, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let (_, registry) = registry::open(node).await?;
    let view = if registry.is_in_use() { registry.device(&name).await.map_err(failed)? } else { None };
    match view.and_then(|view| view.record).map(|record| Protocol::stored(&record.protocol)) {
        Some(Protocol::Mqtt) => {
            let selector = ClientSelector { device: name, ..ClientSelector::default() };
            client::trace(selector, seconds, client::PACKETS_DEFAULT, node, output).await
        }
        Some(protocol) if !protocol.is_managed() => Err(CtlError::NotPlaced(format!(
            "{name} uses {}, which cannot be traced; `banyan ctl device show` lists its rejected requests",
            protocol.name()
        ))),
        _ => open_session(&name, true, seconds, node, output).await,
    }
}

/// Asks a device to open a session, and prints the session's messages if `is_traced` is set.
async fn open_session(
    scl: &str,
    is_traced: bool,
    seconds: u32,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    let tree = Tree::open(node).await?;
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    let opened = tree.client.open_session(&mgmt_objs(scl), is_traced, deadline).await;
    let opened = match opened {
        Ok(opened) if opened.status == StatusCode::Ok => Ok(opened.body),
        Ok(refused) => Err(refused.info),
        Err(error) => Err(error.to_string()),
    };
    let messages = match opened {
        Ok(Body::Raw { bytes, .. }) => String::from_utf8_lossy(&bytes).into_owned(),
        Ok(_) => String::new(),
        Err(info) => {
            let failure = match wakes::latest_failure(scl, node).await {
                Ok(Some(failure)) => format!("; {}: {}", failure.at, failure.why),
                Ok(None) => String::new(),
                Err(error) => format!("; failed to fetch the edges' reports: {error}"),
            };
            return Err(CtlError::NotPlaced(info + &failure));
        }
    };
    output.print(json!({ "opened": true, "messages": messages }), || {
        if is_traced { messages.clone() } else { format!("{scl} opened a session\n") }
    })
}

async fn execute(run: Run, output: Output) -> Result<(), CtlError> {
    let tree = Tree::open(&run.node).await?;
    let command = mgmt_objs(&run.scl).child(run.command.as_str());
    let body = arguments(&run.arguments)?;
    create_on_demand(&tree, &run.scl, &run.command).await?;
    let started = tree.ask(Method::Execute, &command.child("execEnable"), body).await?;
    let started = started.ok_or_else(|| missing(&command))?;
    let instance =
        started.resource_uri.and_then(|uri| tree.scl.local_path(&uri)).ok_or_else(|| missing(&command))?;
    loop {
        let exec_instance = tree.retrieve(&instance).await?.ok_or_else(|| missing(&instance))?;
        let status = exec_instance.text("execStatus").unwrap_or_default();
        if status == "FINISHED" || run.no_wait {
            let results = results(&exec_instance);
            let code = results.get("faultCode").cloned().unwrap_or_default();
            let fault = format!("{code} {}", results.get("faultString").map_or("", String::as_str));
            output.print(
                json!({ "execInstance": instance.to_string(), "status": status, "results": results }),
                || match status {
                    "FINISHED" if code == "0" => {
                        outcome::returned(&results).unwrap_or_else(|| "done\n".to_owned())
                    }
                    "FINISHED" => outcome::returned(&results).unwrap_or_default(),
                    status => format!("{instance}: {status}\n"),
                },
            )?;
            return if status == "FINISHED" && code != "0" {
                Err(CtlError::NotPlaced(fault.replace(char::is_control, " ")))
            } else {
                Ok(())
            };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Creates a built-in command that a TR-069 device gets only when it is needed.
async fn create_on_demand(tree: &Tree, scl: &str, name: &str) -> Result<(), CtlError> {
    let Some(command) = commands::resource(&commands::TR069, name, &tree.scl, scl) else { return Ok(()) };
    let collection = mgmt_objs(scl);
    let device = tree.retrieve(&collection.parent().unwrap_or_default()).await?;
    let is_tr069 =
        device.is_some_and(|device| device.text("mgmtProtocolType").is_some_and(|kind| kind.contains("069")));
    if is_tr069 && tree.retrieve(&collection.child(name)).await?.is_none() {
        tree.ask(Method::Create, &collection, Body::Representation(command)).await?;
    }
    Ok(())
}

impl CommandRow {
    fn of(open: &OpenCommand) -> CommandRow {
        let name =
            |path: Option<Path>| path.and_then(|path| path.name().map(str::to_owned)).unwrap_or_default();
        let command = open.path.parent().and_then(|collection| collection.parent());
        CommandRow {
            command: name(command),
            name: name(Some(open.path.clone())),
            status: open.representation.text("execStatus").unwrap_or_default().to_owned(),
            results: results(&open.representation),
        }
    }
}

fn mgmt_objs(scl: &str) -> Path {
    Path::scl_base().child("scls").child(scl).child("mgmtObjs")
}

/// Returns the results of an execInstance by name.
fn results(instance: &Representation) -> BTreeMap<String, String> {
    let results = command_values::pairs(instance.get("execResult"));
    results.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Builds execReqArgs from `name=value` arguments.
fn arguments(given: &[String]) -> Result<Body, CtlError> {
    if given.is_empty() {
        return Ok(Body::None);
    }
    let argument = |given: &String| match given.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(CtlError::NotPlaced(format!("invalid argument {given:?}; expected name=value"))),
    };
    let arguments: Vec<_> = given.iter().map(argument).collect::<Result<_, _>>()?;
    let value = command_values::arguments(arguments);
    Ok(Body::Attribute { name: "execReqArgs".to_owned(), value })
}
