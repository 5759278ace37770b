//! `banyan ctl device block`, `remove`, `unblock`, `delete`, `label` and `set`, for one device.

use super::root_keys;
use crate::{
    CtlError, NodeArguments,
    edges::connected,
    output::Output,
    preset::SecretValues,
    registry::{self, Edit, failed},
};
use banyan_client::{edges::combine, registry::RegistryError};
use banyan_program::output::note;
use banyan_proto::v1::EditValues;
use banyan_registry::{Protocol, apply::is_change, secret_values};
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;

/// The releases whose edges ignore a block for the credentials in their settings.
const OLDER_RELEASES: [&str; 3] = ["0.1.", "0.2.", "0.3."];

#[derive(Args, Debug)]
pub(crate) struct Named {
    /// Name of the device
    device: String,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Edits {
    /// Name of the device
    device: String,
    /// KEY=VALUE sets a key, and KEY- removes it. The key secret:NAME is a secret that presets use as {secret:NAME}
    #[arg(required_unless_present_any = ["secret", "secret_file"], value_name = "KEY=VALUE", value_parser = registry::edit)]
    edits: Vec<Edit>,
    #[command(flatten)]
    secrets: SecretValues,
    #[command(flatten)]
    node: NodeArguments,
}

pub(super) async fn block(device: &str, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let (_, registry) = registry::open(node).await?;
    registry.block(device, false).await.map_err(failed)?;
    let older = older_edges(node).await?;
    output.print(json!({ "blocked": device, "older_edges": older }), || {
        if older.is_empty() {
            format!("blocked {device}; it can no longer authenticate\n")
        } else {
            format!("stored the block of {device}\n")
        }
    })?;
    require_current_edges(&older)
}

/// Returns the edges that ignore a block for the credentials in their settings.
pub(super) async fn older_edges(node: &NodeArguments) -> Result<Vec<String>, CtlError> {
    let edges = combine(connected(node).await?.0);
    let older = edges.iter().filter(|edge| {
        edge.release.is_empty() || OLDER_RELEASES.iter().any(|old| edge.release.starts_with(old))
    });
    Ok(older.map(|edge| format!("{} {}", edge.host, edge.listen)).collect())
}

pub(super) fn require_current_edges(older: &[String]) -> Result<(), CtlError> {
    if older.is_empty() {
        return Ok(());
    }
    Err(CtlError::NotDone(format!(
        "until you upgrade these edges, they accept the device's credentials in their settings: {}",
        older.join(", ")
    )))
}

pub(super) async fn remove(Named { device, node }: Named, output: Output) -> Result<(), CtlError> {
    let (tree, registry) = registry::open(&node).await?;
    match if registry.is_in_use() { Some(registry.block(&device, true).await) } else { None } {
        // A device may have root keys and no scl.
        None | Some(Err(RegistryError::NotFound(_))) => root_keys::remove(&tree, &device, &node).await?,
        Some(result) => drop(result.map_err(failed)?),
    }
    output
        .print(json!({ "removed": device }), || format!("removed {device}; it can no longer authenticate\n"))
}

pub(super) async fn unblock(device: &str, node: &NodeArguments, output: Output) -> Result<(), CtlError> {
    let (_, registry) = registry::open(node).await?;
    let was_blocked = is_change(&registry.unblock(device).await.map_err(failed)?);
    output.print(json!({ "unblocked": device, "changed": was_blocked }), || {
        if was_blocked { format!("unblocked {device}\n") } else { format!("{device} was not blocked\n") }
    })
}

pub(super) async fn delete(Named { device, node }: Named, output: Output) -> Result<(), CtlError> {
    let (tree, registry) = registry::open(&node).await?;
    // Only the edges know the spaces. They are queried first, so that a failure changes nothing.
    let (edges, _) = connected(&node).await?;
    let reports = edges.iter().flat_map(|edge| &edge.report);
    let mut spaces: BTreeSet<&str> =
        reports.flat_map(|report| &report.mqtt_spaces).map(String::as_str).collect();
    match registry.delete(&device).await {
        // A gateway that is not registered has root keys, but no record.
        Err(missing @ RegistryError::NotFound(_)) => {
            let keys = root_keys::status(&tree, &device).await?;
            if !keys.is_known || keys.is_removed {
                return Err(failed(missing));
            }
            root_keys::remove(&tree, &device, &node).await?;
            spaces.clear();
        }
        result => {
            if Protocol::stored(&result.map_err(failed)?.protocol).is_managed() {
                spaces.clear();
            }
        }
    }
    output.print(json!({ "deleted": device, "unchanged_spaces": spaces }), || {
        let deleted = format!("deleted {device} with its credentials and its data");
        if spaces.is_empty() {
            return format!("{deleted}\n");
        }
        format!(
            "{deleted}, except in MQTT spaces ({}); if it was a member, its topics remain with their retained messages until \
             you delete them with `banyan rm`\n",
            Vec::from_iter(spaces.iter().copied()).join(", ")
        )
    })
}

pub(super) async fn label(
    device: &str,
    edits: EditValues,
    node: &NodeArguments,
    output: Output,
) -> Result<(), CtlError> {
    let (_, registry) = registry::open(node).await?;
    let result = registry.label(device, edits).await.map_err(failed)?;
    print_edit(device, is_change(&result), output)
}

pub(super) async fn set(
    Edits { device, edits, secrets, node }: Edits,
    output: Output,
) -> Result<(), CtlError> {
    let mut edits = registry::edits(edits);
    edits.set.extend(secrets.read()?);
    secret_values::unencrypted(&edits.set)
        .iter()
        .for_each(|warning| note(format_args!("warning: {warning}")));
    let (_, registry) = registry::open(&node).await?;
    let result = registry.set(&device, edits).await.map_err(failed)?;
    print_edit(&device, is_change(&result), output)
}

fn print_edit(device: &str, is_changed: bool, output: Output) -> Result<(), CtlError> {
    output.print(json!({ "device": device, "changed": is_changed }), || {
        format!("{} {device}\n", if is_changed { "changed" } else { "nothing to change for" })
    })
}
