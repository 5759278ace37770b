//! `banyan ctl device list` for a cluster that does not use the device registry yet: reads each scl.

use super::{mgmt_objs, root_keys};
use crate::{
    CtlError,
    output::Output,
    table::{or_dash, table},
    tree::Tree,
};
use banyan_model::{Path, Value, query::DEVICE_INFO};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde_json::json;

/// Number of concurrent requests.
const CONCURRENT_REQUESTS: usize = 32;

#[derive(Serialize, Default)]
struct Row {
    scl: String,
    manufacturer: String,
    model: String,
    firmware: String,
    /// Number of pending commands.
    commands: usize,
    removed: bool,
}

pub(super) async fn list(tree: &Tree, limit: usize, output: Output) -> Result<(), CtlError> {
    let scls = tree.retrieve(&Path::scl_base().child("scls")).await?;
    let mut ids: Vec<String> = match scls.as_ref().and_then(|scls| scls.get("sclCollection")) {
        Some(Value::References(members)) => members.iter().map(|member| member.id.clone()).collect(),
        _ => Vec::new(),
    };
    ids.sort();
    let more = ids.len().saturating_sub(limit);
    let rows =
        stream::iter(ids.into_iter().take(limit)).map(|id| row(tree, id)).buffered(CONCURRENT_REQUESTS);
    let rows: Vec<Result<Option<Row>, CtlError>> = rows.collect().await;
    let devices: Vec<Row> = rows.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
    output.print(json!({ "devices": devices, "scls_not_looked_at": more }), || {
        let row = |row: &Row| {
            let texts = [&row.scl, &row.manufacturer, &row.model, &row.firmware];
            let state = if row.removed { "removed" } else { "active" };
            texts
                .into_iter()
                .map(|text| or_dash(text))
                .chain([row.commands.to_string(), state.to_owned()])
                .collect()
        };
        let header = ["DEVICE", "MANUFACTURER", "MODEL", "FIRMWARE", "COMMANDS", "STATE"];
        let mut text = table(&header, devices.iter().map(row).collect());
        if more > 0 {
            text.push_str(&format!(
                "{more} more scl resources were not scanned; raise --limit to include them\n"
            ));
        }
        text
    })
}

/// Returns the row for a device; `None` if the scl is not a managed device.
async fn row(tree: &Tree, scl: String) -> Result<Option<Row>, CtlError> {
    let mgmt_objs = mgmt_objs(&scl);
    let described = tree.retrieve(&mgmt_objs.child(DEVICE_INFO)).await?;
    if described.is_none() {
        // A device that has never had a session has no description. Recognize it by the mgmtProtocolType that
        // `device add` wrote.
        let stored = tree.retrieve(&mgmt_objs.parent().unwrap_or_default()).await?;
        if stored.is_none_or(|stored| stored.get("mgmtProtocolType").is_none()) {
            return Ok(None);
        }
    }
    let state = tree.client.device(&mgmt_objs, tree.deadline()).await;
    let state = state.map_err(|error| CtlError::NotPlaced(error.to_string()))?;
    let text =
        |name| described.as_ref().and_then(|described| described.text(name)).unwrap_or_default().to_owned();
    Ok(Some(Row {
        manufacturer: text("manufacturer"),
        model: text("model"),
        firmware: text("firmwareVersion"),
        commands: state.commands.len(),
        removed: root_keys::status(tree, &scl).await?.is_removed,
        scl,
    }))
}
