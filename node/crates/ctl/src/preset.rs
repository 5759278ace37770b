//! `banyan ctl preset`: desired values for all devices that match a selector.

mod secret_values;

pub(crate) use secret_values::{SecretValues, read_secret_file};

use crate::{
    CtlError, NodeArguments,
    output::Output,
    registry::{self, Edit, failed},
    review::Review,
    table::{or_dash, table},
};
use banyan_client::{
    internal::{edit_preset, find_preset, preview},
    registry::{Registry, RegistryError, Search},
};
use banyan_proto::v1::{DeviceValue, EditPreset, Preset, RegistryStatus};
use banyan_registry::{presets, secret_values::warnings as secret_warnings, show, values};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Create or replace a preset; each device receives the values at its next contact
    ///
    /// Example: banyan ctl preset put time --where model=HG-1 Device.Time.NTPServer1=ntp.example.net
    Put(Put),
    /// Change some parts of a preset, and keep the others
    ///
    /// Example: banyan ctl preset set time --percent 50
    Set(Set),
    /// Show a preset, and how many devices have its values
    Show(Named),
    /// List the presets; a later one overrides an earlier one
    List(NodeArguments),
    /// Delete a preset; devices keep the values that they have
    Delete(Named),
}

#[derive(Args, Debug)]
pub(crate) struct Put {
    /// Name of the preset
    name: String,
    /// Device.X.Y=VALUE for TR-069, ./X/Y=VALUE for OMA DM, /1/0/1=VALUE for LwM2M, and KEY=VALUE for MQTT. In a value,
    /// {serial} is a fact or a label of the device, and {serial:4} its last four characters. {secret:pppoe} is a secret of the device
    #[arg(required_unless_present_any = ["secret", "secret_file"], value_name = "NAME=VALUE", value_parser = values::parse)]
    values: Vec<DeviceValue>,
    #[command(flatten)]
    secrets: SecretValues,
    /// KEY=VALUE, KEY!=VALUE or KEY=PREFIX*; can be repeated. Default: all devices
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Share of the matching devices that get the values; raising it only adds devices
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=100))]
    percent: u32,
    #[command(flatten)]
    review: Review,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Set {
    /// Name of the preset
    name: String,
    /// NAME=VALUE sets a value, and NAME- removes it
    #[arg(value_name = "NAME=VALUE", value_parser = registry::edit, required_unless_present_any = ["conditions", "percent", "secret", "secret_file"])]
    edits: Vec<Edit>,
    #[command(flatten)]
    secrets: SecretValues,
    /// KEY=VALUE, KEY!=VALUE or KEY=PREFIX*; can be repeated, and replaces all conditions of the preset
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Share of the matching devices that get the values; raising it only adds devices
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=100))]
    percent: Option<u32>,
    #[command(flatten)]
    review: Review,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Named {
    /// Name of the preset
    name: String,
    #[command(flatten)]
    node: NodeArguments,
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Put(options) => put(options, output).await,
        Command::Set(options) => set(options, output).await,
        Command::Show(Named { name, node }) => {
            let (_, registry) = registry::open(&node).await?;
            let (preset, status) = registry.preset_status(&name).await.map_err(failed)?;
            let status = show::preset_status(&preset, &status.counts, &status.devices);
            output.print(&status, || shown(&preset, &status))
        }
        Command::List(node) => {
            let (_, registry) = registry::open(&node).await?;
            registry.check_in_use().map_err(failed)?;
            let presets = registry.presets(0).await.map_err(failed)?.presets;
            let document: Value = presets.iter().map(show::preset).collect();
            let row = |preset: &Preset| {
                vec![
                    preset.name.clone(),
                    or_dash(&preset.conditions.join(" ")),
                    preset.percent.to_string(),
                    values::words(&preset.values),
                ]
            };
            output.print(json!({ "presets": document }), || {
                table(&["PRESET", "WHERE", "PERCENT", "VALUES"], presets.iter().map(row).collect())
            })
        }
        Command::Delete(Named { name, node }) => {
            let (_, registry) = registry::open(&node).await?;
            registry.delete_preset(&name).await.map_err(failed)?;
            output.print(json!({ "preset": name, "state": "deleted" }), || "deleted\n".to_owned())
        }
    }
}

async fn put(
    Put { name, mut values, secrets, conditions, percent, review, node }: Put,
    output: Output,
) -> Result<(), CtlError> {
    values.extend(secrets.read()?);
    let (_, registry) = registry::open(&node).await?;
    let preset = Preset { name: name.clone(), conditions, percent, values };
    let stored = find_preset(&registry, &name).await.map_err(failed)?;
    let Some(matches) = confirm(&registry, (&preset, stored.as_ref()), review, output).await? else {
        return Ok(());
    };
    let state = match registry.put_preset(preset).await.map_err(failed)?.status() {
        RegistryStatus::Created => "created",
        RegistryStatus::Changed => "replaced",
        _ => "unchanged",
    };
    print_state(&name, state, matches, output)
}

async fn set(
    Set { name, mut edits, secrets, conditions, percent, review, node }: Set,
    output: Output,
) -> Result<(), CtlError> {
    edits.extend(secrets.read()?.into_iter().map(Edit::Set));
    let (_, registry) = registry::open(&node).await?;
    let edit = EditPreset {
        has_conditions: !conditions.is_empty(),
        conditions,
        percent,
        values: Some(registry::edits(edits)),
    };
    let stored = find_preset(&registry, &name).await.map_err(failed)?;
    let stored = stored.ok_or_else(|| failed(RegistryError::NotFound(format!("preset {name}"))))?;
    let preset = presets::edited(stored.clone(), edit.clone()).map_err(CtlError::NotPlaced)?;
    let Some(matches) = confirm(&registry, (&preset, Some(&stored)), review, output).await? else {
        return Ok(());
    };
    let is_changed =
        edit_preset(&registry, &name, edit).await.map_err(failed)?.status() == RegistryStatus::Changed;
    print_state(&name, if is_changed { "changed" } else { "unchanged" }, matches, output)
}

/// Checks and previews a preset that replaces `stored`. Returns the number of matching devices, or `None` after a dry run.
async fn confirm(
    registry: &Registry,
    (preset, stored): (&Preset, Option<&Preset>),
    review: Review,
    output: Output,
) -> Result<Option<u64>, CtlError> {
    presets::check(preset).map_err(CtlError::NotPlaced)?;
    let is_known = stored.is_some_and(|stored| stored.conditions == preset.conditions);
    let mut warnings = if is_known { Vec::new() } else { review.check(registry, &preset.conditions).await? };
    if let Some(stored) = stored.filter(|stored| !is_known && !stored.conditions.is_empty()) {
        warnings.push(format!("this replaces the selector {}", stored.conditions.join(" ")));
    }
    warnings.extend(secret_warnings(preset));
    let search = Search::new(preset.conditions.clone());
    let preview = preview(registry, &search, |protocol| presets::has_values_for(preset, protocol))
        .await
        .map_err(failed)?;
    let question = match preset.percent {
        100 => "Give them these values?".to_owned(),
        percent => format!("Give {percent}% of them these values?"),
    };
    Ok(review.confirm(&preview.to_json(&warnings), &question, output)?.then_some(preview.matches))
}

fn print_state(name: &str, state: &str, matches: u64, output: Output) -> Result<(), CtlError> {
    output.print(json!({ "preset": name, "state": state, "matches": matches }), || {
        format!("{state}; to see the progress, run: banyan ctl preset show {name}\n")
    })
}

fn shown(preset: &Preset, status: &Value) -> String {
    let count = |state: &str| status["devices"][state].as_u64().unwrap_or_default();
    let mut text =
        format!("{} in sync, {} pending, {} rejected", count("in_sync"), count("pending"), count("rejected"));
    for (state, what) in
        [("overridden", "overridden"), ("left_out", "left out by --percent or their protocol")]
    {
        if count(state) > 0 {
            text.push_str(&format!(", {} {what}", count(state)));
        }
    }
    text.push('\n');
    for rejection in status["rejections"].as_array().into_iter().flatten() {
        let [device, fault] = ["device", "fault"].map(|key| rejection[key].as_str().unwrap_or_default());
        text.push_str(&format!("  {device}: {fault}\n"));
    }
    let conditions = preset.conditions.iter().map(|condition| vec!["where".to_owned(), condition.clone()]);
    let values = preset.values.iter().map(|value| vec![value.key.clone(), values::shown(value).to_owned()]);
    let rows = conditions.chain([vec!["percent".to_owned(), preset.percent.to_string()]]).chain(values);
    text + &table(&["preset", &preset.name], rows.collect())
}
