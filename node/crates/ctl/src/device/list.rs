//! `banyan ctl device list`: searches the registry.

use super::{mgmt_objs, scls};
use crate::{
    CtlError, NodeArguments,
    output::Output,
    registry::{self, failed},
    table::{or_dash, table},
    tree::Tree,
};
use banyan_client::registry::{DeviceList, Registry, Search};
use banyan_program::output::note;
use banyan_proto::v1::{DeviceCount, DeviceView};
use banyan_registry::{Protocol, history, show, times, values};
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

const LIMIT_DEFAULT: usize = 1_000;
/// Number of concurrent requests for the pending commands.
const CONCURRENT_REQUESTS: usize = 32;

#[derive(Args, Debug)]
pub(crate) struct List {
    /// KEY=VALUE, KEY!=VALUE or KEY=PREFIX*, where KEY is name, protocol, manufacturer, model, firmware, hardware, serial
    /// or a label; can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only devices that were last seen at least this long ago, such as 24h
    #[arg(long, value_name = "DURATION", value_parser = times::duration_ms, conflicts_with = "never_seen")]
    inactive: Option<u64>,
    /// Only devices that are online
    #[arg(long, group = "state")]
    online: bool,
    /// Only devices that have never had a contact
    #[arg(long, group = "state")]
    never_seen: bool,
    /// Only blocked devices
    #[arg(long, group = "state")]
    blocked: bool,
    /// Only devices whose history shows a problem, such as a rejected login; `device show` names its cause
    #[arg(long)]
    failing: bool,
    /// Count the devices by the values of this key, by `state`, or by `history:problem`; can be repeated
    #[arg(long, value_name = "KEY")]
    count_by: Vec<String>,
    /// Maximum number of devices. Default: 1000, and all for -o csv
    #[arg(long)]
    limit: Option<usize>,
    /// Continue an earlier list at this cursor
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true)]
    after: Option<String>,
    #[command(flatten)]
    node: NodeArguments,
}

pub(super) async fn list(list: List, output: Output) -> Result<(), CtlError> {
    let List { mut conditions, inactive, online, never_seen, blocked, failing, count_by, limit, after, node } =
        list;
    for (is_wanted, state) in [(online, "online"), (never_seen, "never-seen"), (blocked, "blocked")] {
        conditions.extend(is_wanted.then(|| format!("state={state}")));
    }
    conditions.extend(failing.then(|| format!("{}=*", history::PROBLEM)));
    let (tree, registry) = registry::open(&node).await?;
    let is_plain = conditions.is_empty() && inactive.is_none() && count_by.is_empty() && after.is_none();
    if is_plain && output != Output::Csv && !registry.is_in_use() {
        return scls::list(&tree, limit.unwrap_or(LIMIT_DEFAULT), output).await;
    }
    let mut search = Search::new(conditions);
    search.inactive_ms = inactive;
    if !count_by.is_empty() {
        return print_counts(
            &registry.count(&search, after.as_deref(), &count_by).await.map_err(failed)?,
            output,
        );
    }
    let limit = limit.unwrap_or(if output == Output::Csv { usize::MAX } else { LIMIT_DEFAULT });
    let mut found = registry.list(&search, after.as_deref(), limit).await.map_err(failed)?;
    found.devices.sort_by(|one, other| name(one).cmp(name(other)));
    // Counting the rest on every page would make paging quadratic.
    let more = match (&found.next, &after) {
        (None, _) => Some(0),
        (Some(next), None) => Some(rest(&registry, &search, next).await?),
        (Some(_), Some(_)) => None,
    };
    found.next.take_if(|_| more == Some(0));
    warn_if_incomplete(&found, output);
    if let Some(next) = found.next.as_ref().filter(|_| output != Output::Json) {
        let more = more.map_or("there may be".to_owned(), |count| count.to_string());
        note(format_args!("{more} more devices; raise --limit, or continue with --after {next}"));
    }
    if output == Output::Csv {
        return output.print((), || show::csv(&found.devices));
    }
    let commands: Vec<usize> = stream::iter(&found.devices)
        .map(|view| commands(&tree, view))
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await?;
    let rows = || found.devices.iter().zip(&commands);
    let devices: Value = rows().map(|(view, commands)| to_json(view, *commands)).collect();
    let document = json!({ "devices": devices, "scls_not_looked_at": more, "next": found.next, "incomplete": found.is_incomplete });
    output.print(document, || {
        let header = [
            "DEVICE",
            "PROTOCOL",
            "MANUFACTURER",
            "MODEL",
            "FIRMWARE",
            "COMMANDS",
            "STATE",
            "LAST CONTACT",
            "LABELS",
        ];
        table(&header, rows().map(|(view, commands)| row(view, *commands)).collect())
    })
}

async fn rest(registry: &Registry, search: &Search, cursor: &str) -> Result<u64, CtlError> {
    registry.total(search, Some(cursor)).await.map_err(failed)
}

fn name(view: &DeviceView) -> &str {
    view.record.as_ref().map_or("", |record| &record.name)
}

/// Returns the number of a device's pending commands.
async fn commands(tree: &Tree, view: &DeviceView) -> Result<usize, CtlError> {
    if !view.record.as_ref().is_some_and(|record| Protocol::stored(&record.protocol).is_managed()) {
        return Ok(0);
    }
    Ok(tree.client.device(&mgmt_objs(name(view)), tree.deadline()).await.map_err(failed)?.commands.len())
}

fn to_json(view: &DeviceView, commands: usize) -> Value {
    let mut device = show::device(view);
    device["scl"] = json!(name(view));
    device["commands"] = json!(commands);
    device["removed"] = json!(show::state(view) == "blocked");
    device
}

fn row(view: &DeviceView, commands: usize) -> Vec<String> {
    let record = view.record.clone().unwrap_or_default();
    let facts =
        ["manufacturer", "model", "firmware"].map(|key| values::get(&record.facts, key).unwrap_or_default());
    let labels: Vec<String> =
        record.labels.iter().map(|label| format!("{}={}", label.key, label.value)).collect();
    let rest = [
        commands.to_string(),
        show::state(view).to_owned(),
        show::time(view.contact_ms).unwrap_or_default(),
        labels.join(","),
    ];
    let cells = [record.name.as_str(), &record.protocol]
        .into_iter()
        .chain(facts)
        .chain(rest.iter().map(String::as_str));
    cells.map(or_dash).collect()
}

fn print_counts(list: &DeviceList, output: Output) -> Result<(), CtlError> {
    warn_if_incomplete(list, output);
    let row =
        |DeviceCount { key, value, count }: &DeviceCount| vec![key.clone(), value.clone(), count.to_string()];
    let document = json!({ "counts": show::counts(&list.counts), "incomplete": list.is_incomplete });
    output.print_rows(document, &["KEY", "VALUE", "DEVICES"], list.counts.iter().map(row).collect())
}

fn warn_if_incomplete(list: &DeviceList, output: Output) {
    if list.is_incomplete && output != Output::Json {
        note("a shard has a new leader: for a few seconds, devices that are online may be shown as offline");
    }
}
