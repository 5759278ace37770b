//! `load devices`: many TR-069 devices that send Informs to an edge. In the first round each device has just booted; in
//! the second it sends a periodic Inform.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::observe::ObservedProcesses;
use crate::pace::{Pace, Worker, drive};
use crate::report::{Row, table};
use cluster_tests::cwmp_box::{Config, CwmpBox};
use cluster_tests::device::Device;

/// Number of connections that create scls.
const CREATORS: usize = 32;

/// Options of `load devices`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Address of the edge's `devices.listen`.
    #[arg(long, default_value = "127.0.0.1:7547")]
    edge: String,
    /// Number of devices. The devices and their scls are named box-0, box-1 and so on.
    #[arg(long, default_value_t = 10_000)]
    count: usize,
    /// Duration of a round in seconds. Each device sends one Inform per round.
    #[arg(long, default_value_t = 60.0)]
    within: f64,
    /// HTTP address of an edge through which to create the scls first (default: assume that they exist).
    #[arg(long, value_name = "ADDRESS")]
    create_scls: Option<String>,
    /// Password of all devices.
    #[arg(long, default_value = "open sesame")]
    password: String,
    /// Only write the devices' credentials, in the format of the edge's `--credentials` option. An edge in open mode
    /// needs none.
    #[arg(long, value_name = "FILE")]
    credentials_out: Option<PathBuf>,
    /// Process ids of nodes and edges, whose CPU time and memory are reported.
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    /// Admin addresses of nodes whose disk syncs are reported.
    #[arg(long, value_delimiter = ',')]
    admins: Vec<String>,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
}

/// Sends Informs from all devices, and prints a row for each round.
///
/// # Errors
/// The credentials cannot be written, an scl cannot be created, or an observed process has exited.
pub(crate) async fn run(options: Options) -> Result<(), String> {
    if let Some(file) = &options.credentials_out {
        let result = std::fs::write(file, credentials(options.count, &options.password));
        return result.map_err(|error| format!("{}: {error}", file.display()));
    }
    if let Some(edge) = &options.create_scls {
        let creations = (0..options.count).map(|number| create_scl(edge, number, &options.password));
        stream::iter(creations).buffer_unordered(CREATORS).try_collect::<()>().await?;
    }
    let device = |number| InformingDevice { device: CwmpBox::new(config(&options, number)), event: "1 BOOT" };
    let mut devices: Vec<InformingDevice> = (0..options.count).map(device).collect();
    let processes = ObservedProcesses { pids: options.pids.clone(), admins: options.admins.clone() };
    let pace = Pace::Fixed { per_second: options.count as f64 / options.within };
    let mut rows = Vec::new();
    for (what, event) in [("session after a start", "1 BOOT"), ("periodic session", "2 PERIODIC")] {
        for device in &mut devices {
            device.event = event;
        }
        let before = processes.sample().await.map_err(|error| error.to_string())?;
        let measurement = drive(&mut devices, pace, Duration::from_secs_f64(options.within)).await;
        let after = processes.sample().await.map_err(|error| error.to_string())?;
        rows.push(Row::new(what, options.count, &measurement, processes.usage(&before, &after)));
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&rows).map_err(|error| error.to_string())?);
    } else {
        println!("{}", table(&rows));
    }
    Ok(())
}

fn name(number: usize) -> String {
    format!("box-{number}")
}

fn config(options: &Options, number: usize) -> Config {
    Config {
        edge: options.edge.clone(),
        serial: name(number),
        user: name(number),
        password: options.password.clone(),
        ..Config::default()
    }
}

/// Returns the `[[credentials]]` tables for all devices.
fn credentials(count: usize, password: &str) -> String {
    let mut tables = String::new();
    let password = toml::Value::from(password);
    for name in (0..count).map(name) {
        let _ = writeln!(
            tables,
            "[[credentials]]\nuser = \"{name}\"\npassword = {password}\nentity = \"/m2m/scls/{name}\"\n"
        );
    }
    tables
}

/// Creates a device's scl, with the device as the requestingEntity. An existing scl is kept.
async fn create_scl(edge: &str, number: usize, password: &str) -> Result<(), String> {
    let name = name(number);
    let scl = format!(
        "<m2m:scl xmlns:m2m=\"http://uri.etsi.org/m2m\" sclId=\"{name}\">\
         <m2m:link>http://{name}.example.com/m2m</m2m:link>\
         <m2m:mgmtProtocolType>BBF_TR069</m2m:mgmtProtocolType><m2m:sclType>GSCL</m2m:sclType></m2m:scl>"
    );
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}")));
    let headers = [("content-type", "application/xml"), ("authorization", login.as_str())];
    let mut device = Device::new([edge], &format!("/m2m/scls/{name}"));
    let reply = device.request("POST", "/m2m/scls", &headers, scl.as_bytes()).await;
    match reply.map_err(|error| format!("{edge}: {error}"))? {
        reply if matches!(reply.status, 201 | 409) => Ok(()),
        reply => Err(format!("{name}: {} {}", reply.status, String::from_utf8_lossy(&reply.body))),
    }
}

/// A device and the event code of its next Inform.
struct InformingDevice {
    device: CwmpBox,
    event: &'static str,
}

impl Worker for InformingDevice {
    async fn step(&mut self) -> Result<(), String> {
        // Boxed, because a session future takes several kilobytes and most devices have no active session.
        let session = Box::pin(self.device.session([self.event]));
        session.await.map(drop).map_err(|error| error.to_string())
    }
}
