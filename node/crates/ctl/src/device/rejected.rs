//! `banyan ctl device rejected`: the rejections in the histories of devices, and those of clients that have no history.

use super::wakes;
use crate::{
    CtlError, NodeArguments,
    edges::{connected, time},
    output::Output,
    registry::{self, failed},
    table::{or_dash, table},
};
use banyan_client::registry::Search;
use banyan_program::{clock, output::note};
use banyan_proto::v1::{DeviceView, RefusedDevice};
use banyan_registry::{
    history::{self, EventKind},
    values,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::{cmp::Reverse, collections::BTreeMap};

const REJECTIONS: [EventKind; 2] = [EventKind::LoginRejected, EventKind::MessageRejected];
/// Maximum number of devices with each kind of rejection.
const DEVICES_MAX: usize = 1_000;
/// Number of histories that are read concurrently.
const CONCURRENT_REQUESTS: usize = 32;

pub(super) async fn list(node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let mut devices = at_edges(node).await?;
    let (known, omitted) = match in_histories(node).await {
        Ok((known, has_more)) => (known, has_more.then(|| "there are too many".to_owned())),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    if let Some(why) = &omitted {
        note(format_args!("devices may be missing, see `banyan ctl device list --failing`: {why}"));
    }
    // Scripts rely on the wording of the edges.
    let is_listed = |known: &RefusedDevice| {
        devices.iter().any(|listed| listed.user == known.user || listed.serial_number == known.user)
    };
    let unlisted: Vec<RefusedDevice> = known.into_iter().filter(|known| !is_listed(known)).collect();
    devices.extend(unlisted);
    devices.sort_by_key(|device| Reverse(device.at_ms));
    let at = |device: &RefusedDevice| time(device.at_ms);
    let json = |device: &RefusedDevice| {
        json!({
            "at": at(device), "manufacturer": device.manufacturer, "oui": device.oui, "serial_number": device.serial_number,
            "user": device.user, "source": device.source, "why": device.why,
        })
    };
    let devices_json: Vec<_> = devices.iter().map(json).collect();
    output.print(json!({ "strangers": devices_json, "incomplete": omitted.is_some() }), || {
        let row = |device: &RefusedDevice| {
            let of = [&device.manufacturer, &device.oui, &device.serial_number, &device.user, &device.source];
            let cells = of.into_iter().map(|text| or_dash(text));
            [at(device)].into_iter().chain(cells).chain([device.why.clone()]).collect()
        };
        let header = ["LAST SEEN", "MANUFACTURER", "OUI", "SERIAL", "USER", "FROM", "REASON"];
        table(&header, devices.iter().map(row).collect())
    })
}

async fn at_edges(node: &NodeArguments) -> Result<Vec<RefusedDevice>, CtlError> {
    let (edges, _) = connected(node).await?;
    // Deduplicate the entries: each edge reports to several members, and a device may try several edges.
    let mut latest: BTreeMap<(String, String, String), RefusedDevice> = BTreeMap::new();
    let listed = edges.into_iter().filter_map(|edge| edge.report).flat_map(|report| report.refused_devices);
    for device in listed.filter(|device| !wakes::is_failure(device)) {
        let key = (device.oui.clone(), device.serial_number.clone(), device.source.clone());
        let newest = latest.entry(key).or_default();
        if device.at_ms >= newest.at_ms {
            *newest = device;
        }
    }
    Ok(latest.into_values().collect())
}

/// Returns the devices whose newest problem is a rejection, and true if there may be more.
async fn in_histories(node: &NodeArguments) -> Result<(Vec<RefusedDevice>, bool), CtlError> {
    let (_, registry) = registry::open(node).await?;
    let mut names = Vec::new();
    let mut has_more = false;
    for kind in REJECTIONS.into_iter().filter(|_| registry.is_in_use()) {
        let search = Search::new(vec![format!("{}={}", history::PROBLEM, kind.name())]);
        let found = registry.list(&search, None, DEVICES_MAX).await.map_err(failed)?;
        has_more |= found.next.is_some();
        names.extend(found.devices.into_iter().filter_map(|view| Some(view.record?.name)));
    }
    let views: Vec<Option<DeviceView>> = stream::iter(&names)
        .map(|name| registry.device(name))
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await
        .map_err(failed)?;
    Ok((views.iter().flatten().filter_map(rejection).collect(), has_more))
}

fn rejection(view: &DeviceView) -> Option<RefusedDevice> {
    let record = view.record.as_ref()?;
    let mut problems = history::problems(&view.history, view.contact_ms, clock::now_ms());
    let event = problems.find(|event| REJECTIONS.contains(&EventKind::of(event)))?;
    let fact = |key| values::get(&record.facts, key).unwrap_or_default().to_owned();
    Some(RefusedDevice {
        manufacturer: fact("manufacturer"),
        oui: String::new(),
        serial_number: fact("serial"),
        user: record.name.clone(),
        source: event.source.clone(),
        at_ms: event.last_ms.cast_unsigned(),
        why: history::cause(event),
    })
}
