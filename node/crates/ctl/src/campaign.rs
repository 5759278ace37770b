//! `banyan ctl campaign`: executes a command on many devices.

mod summary;
mod switch;
mod targets;

use crate::{
    CtlError, NodeArguments,
    output::Output,
    registry,
    review::Review,
    table::table,
    tree::{Tree, missing},
};
use banyan_model::{Body, Method, Path, Representation, ResourceType, Value};
use banyan_registry::{
    campaign::{
        SEARCH_STRING, collection,
        elements::{self, element},
        name_at, plain_secret,
    },
    times,
};
use clap::{Args, Subcommand, value_parser};
use futures_util::{StreamExt, TryStreamExt, future::ready, stream};
use serde_json::json;
use summary::Summary;
use targets::Targets;

/// Number of campaigns that `list` reads concurrently.
const READS_MAX: usize = 32;
const UNSELECTABLE_NAME: &str = "a selector cannot contain this campaign's name, so the campaign keeps no result per device and waits only \
                                 --minutes for each; choose a name without =, ! and *";

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Execute a command on every device of a group or a selector, in stages
    ///
    /// Example: banyan ctl campaign start firmware-2 --where model=HG-1 --expect firmware=2.0 --command download url=http://files.example.com/2.0
    Start(Box<Start>),
    /// Show a campaign's progress and some of its failures
    Show(CampaignName),
    /// Pause a campaign: stop sending the command to more devices
    Pause(CampaignName),
    /// Resume a paused campaign, or continue a stopped one without its failed devices
    Resume(CampaignName),
    /// Send the command again to the devices that have failed, and continue the campaign
    ///
    /// Example: banyan ctl campaign retry firmware-2 --where region=north
    Retry(switch::Retry),
    /// List all campaigns
    List(NodeArguments),
    /// Delete a finished or paused campaign
    Delete(CampaignName),
}

#[derive(Args, Debug)]
pub(crate) struct CampaignName {
    /// Name of the campaign
    name: String,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Start {
    /// Name for the campaign
    name: String,
    /// Name of the group, whose members are the devices' scl resources
    #[arg(long, required_unless_present = "conditions", conflicts_with = "conditions")]
    group: Option<String>,
    /// Select the devices from the registry: KEY=VALUE, KEY!=VALUE or KEY=PREFIX*; can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Name of the mgmtCmd on each device: reboot, reset, download, or a custom command
    #[arg(long)]
    command: String,
    /// Command arguments, each as name=value
    #[arg(value_parser = argument)]
    arguments: Vec<String>,
    /// Firmware version that a device must report to count as a success; devices that already run it are skipped
    #[arg(long, value_name = "VERSION")]
    target_version: Option<String>,
    /// The same as --target-version VERSION
    #[arg(long, value_name = "firmware=VERSION", value_parser = firmware, conflicts_with = "target_version")]
    expect: Option<String>,
    /// Stages as percentages of the devices; each stage starts when the previous one has succeeded
    #[arg(long, value_delimiter = ',', default_value = "1,10,100", value_name = "PERCENT", value_parser = value_parser!(u32).range(1..=100))]
    stages: Vec<u32>,
    /// Maximum number of devices that execute the command concurrently; devices that cannot be woken can exceed it
    #[arg(long, default_value_t = 50, value_name = "DEVICES", value_parser = value_parser!(u32).range(..=1_000))]
    at_once: u32,
    /// Stop the campaign when the failure rate exceeds this percentage
    #[arg(long, default_value_t = 5, value_name = "PERCENT", value_parser = value_parser!(u32).range(..=100))]
    stop_above: u32,
    /// Number of attempts per device
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(..=10))]
    tries: u32,
    /// Timeout in minutes for a device to fetch the command, and again to complete it
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u32).range(..=7 * 24 * 60))]
    minutes: u32,
    /// Daily time window (UTC) in which devices receive the command, such as 01:00-05:00
    #[arg(long, value_parser = window)]
    window: Option<String>,
    #[command(flatten)]
    review: Review,
    #[command(flatten)]
    node: NodeArguments,
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Start(start) => begin(*start, output).await,
        Command::Show(CampaignName { name, node }) => show(&Tree::open(&node).await?, &name, output).await,
        Command::Pause(named) => switch::pause(named, output).await,
        Command::Resume(named) => switch::resume(named, output).await,
        Command::Retry(retry) => switch::retry(retry, output).await,
        Command::List(node) => list(&Tree::open(&node).await?, output).await,
        Command::Delete(CampaignName { name, node }) => {
            delete(&Tree::open(&node).await?, &name, output).await
        }
    }
}

fn firmware(text: &str) -> Result<String, &'static str> {
    let version = text.strip_prefix("firmware=").filter(|version| !version.is_empty());
    version.map(str::to_owned).ok_or("expected firmware=VERSION")
}

fn argument(text: &str) -> Result<String, &'static str> {
    if text.contains('=') { Ok(text.to_owned()) } else { Err("expected name=value") }
}

fn window(text: &str) -> Result<String, String> {
    times::window(text).map(|_| text.to_owned())
}

async fn begin(start: Start, output: Output) -> Result<(), CtlError> {
    let (tree, registry) = registry::open(&start.node).await?;
    let mut devices: Vec<_> = start.conditions.iter().map(|condition| ("where", condition.clone())).collect();
    let targets = match &start.group {
        Some(group) => {
            let group = Path::scl_base().child("groups").child(group.as_str());
            devices.push(("group", tree.scl.address(&group)));
            Targets::of_group(&tree, &group).await?
        }
        None => {
            let mut targets = Targets::of_selector(&registry, &start.conditions, start.review).await?;
            targets.warn_of_overlaps(&registry, &start.conditions).await?;
            if name_at(&path(&start.name)).is_none() {
                targets.warnings.push(UNSELECTABLE_NAME.to_owned());
            }
            targets
        }
    };
    if start.review.force {
        devices.push(("force", "true".to_owned()));
    } else {
        targets.check_command(&tree, &start.command).await?;
    }
    let question = format!("Send them the command {}?", start.command);
    if !start.review.confirm(&targets.preview.to_json(&targets.warnings), &question, output)? {
        return Ok(());
    }
    let stages: Vec<String> = start.stages.iter().map(u32::to_string).collect();
    let arguments = start.arguments.into_iter().map(|argument| ("argument", argument));
    let wishes = [
        ("command", start.command),
        ("stages", stages.join(" ")),
        ("atOnce", start.at_once.to_string()),
        ("stopAbove", start.stop_above.to_string()),
        ("tries", start.tries.to_string()),
        ("minutes", start.minutes.to_string()),
    ];
    let window = start.window.map(|window| ("window", window));
    let version = start.target_version.or(start.expect).map(|version| ("version", version));
    let children = devices
        .into_iter()
        .chain(wishes)
        .chain(window)
        .chain(version)
        .chain(arguments)
        .map(element)
        .collect();
    let mut campaign = Representation::new(ResourceType::MgmtObj);
    campaign.set("id", Value::Text(start.name.clone()));
    campaign.set("moID", Value::Text("campaign".to_owned()));
    campaign.set("searchStrings", Value::List(vec![SEARCH_STRING.to_owned()]));
    elements::set(&mut campaign, children);
    let has_secret = campaign.elements().iter().any(|element| plain_secret(element).is_some());
    tree.ask(Method::Create, &collection(), Body::Representation(campaign)).await?;
    if has_secret {
        warn_of_plain_secrets(&tree, &start.name).await?;
    }
    output.print(json!({ "campaign": start.name, "matches": targets.preview.matches }), || {
        format!("started; to see the progress, run: banyan ctl campaign show {}\n", start.name)
    })
}

/// Names the secret arguments of a campaign that the cluster could not encrypt.
async fn warn_of_plain_secrets(tree: &Tree, name: &str) -> Result<(), CtlError> {
    let stored = tree.retrieve(&path(name)).await?.ok_or_else(|| missing(&path(name)))?;
    for (argument, _) in stored.elements().iter().filter_map(plain_secret) {
        eprintln!(
            "warning: the argument {argument} is stored in plain text; encryption needs keys.kek and the feature fleet-operations"
        );
    }
    Ok(())
}

async fn show(tree: &Tree, name: &str, output: Output) -> Result<(), CtlError> {
    let summary = Summary::read(tree, name).await?.ok_or_else(|| missing(&path(name)))?;
    output.print(json!(summary), || summary.to_string())
}

async fn list(tree: &Tree, output: Output) -> Result<(), CtlError> {
    let collection = tree.retrieve(&collection()).await?;
    let mut names: Vec<String> = match collection.as_ref().and_then(|all| all.get("mgmtObjCollection")) {
        Some(Value::References(members)) => members.iter().map(|member| member.id.clone()).collect(),
        _ => Vec::new(),
    };
    names.sort();
    let summaries = stream::iter(&names).map(|name| Summary::read(tree, name)).buffered(READS_MAX);
    let campaigns: Vec<Summary> =
        summaries.try_filter_map(|summary| ready(Ok(summary))).try_collect().await?;
    output.print(json!({ "campaigns": campaigns }), || {
        let row = |of: &Summary| {
            let counts = [of.devices, of.succeeded, of.failed, of.unreached, of.pending]
                .map(|count| count.to_string());
            [of.campaign.clone(), of.shown_state().to_owned()].into_iter().chain(counts).collect()
        };
        let header = ["CAMPAIGN", "STATE", "DEVICES", "SUCCEEDED", "FAILED", "UNREACHED", "PENDING"];
        table(&header, campaigns.iter().map(row).collect())
    })
}

async fn delete(tree: &Tree, name: &str, output: Output) -> Result<(), CtlError> {
    let summary = Summary::read(tree, name).await?.ok_or_else(|| missing(&path(name)))?;
    // Only the campaign itself can withdraw the commands that it has queued.
    if summary.state == "running" || summary.running > 0 {
        return Err(CtlError::NotPlaced(format!(
            "campaign {name} is still active: pause it, and wait until `banyan ctl campaign show {name}` reports 0 running"
        )));
    }
    tree.ask(Method::Delete, &path(name), Body::None).await?;
    output.print(json!({ "campaign": name, "state": "deleted" }), || "deleted\n".to_owned())
}

fn path(name: &str) -> Path {
    collection().child(name)
}
