//! `banyan ctl device block`, `unblock` and `label`, which take a name or a selector.

use super::access;
use crate::{
    CtlError, NodeArguments,
    output::Output,
    registry::{self, Edit, failed},
    review::Review,
};
use banyan_client::{
    internal::{WideChange, change_all, preview},
    registry::Search,
};
use banyan_registry::wide::WideResult;
use clap::Args;

/// The options with which a command changes many devices.
#[derive(Args, Debug)]
struct Selection {
    /// Select the devices by KEY=VALUE, KEY!=VALUE or KEY=PREFIX*, instead of one by its name; can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    #[command(flatten)]
    review: Review,
    #[command(flatten)]
    node: NodeArguments,
}

#[derive(Args, Debug)]
pub(crate) struct Devices {
    /// Name of the device
    #[arg(required_unless_present = "conditions", conflicts_with = "conditions")]
    device: Option<String>,
    #[command(flatten)]
    selection: Selection,
}

#[derive(Args, Debug)]
pub(crate) struct Labels {
    /// Name of the device, unless --where is given; then KEY=VALUE to set a label, or KEY- to remove it
    #[arg(required = true, value_name = "[DEVICE] KEY=VALUE")]
    words: Vec<String>,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn block(Devices { device, selection }: Devices, output: Output) -> Result<(), CtlError> {
    match device {
        Some(device) => access::block(&device, &selection.for_one()?, output).await,
        None => selection.change(WideChange::Block, output).await,
    }
}

pub(super) async fn unblock(Devices { device, selection }: Devices, output: Output) -> Result<(), CtlError> {
    match device {
        Some(device) => access::unblock(&device, &selection.for_one()?, output).await,
        None => selection.change(WideChange::Unblock, output).await,
    }
}

pub(super) async fn label(Labels { mut words, selection }: Labels, output: Output) -> Result<(), CtlError> {
    let device = selection.conditions.is_empty().then(|| words.remove(0));
    if words.is_empty() {
        return Err(CtlError::NotPlaced(
            "expected the name of a device or --where, and KEY=VALUE or KEY-".to_owned(),
        ));
    }
    let parse =
        |word: &String| registry::edit(word).map_err(|why| CtlError::NotPlaced(format!("{word}: {why}")));
    let edits = registry::edits(words.iter().map(parse).collect::<Result<Vec<Edit>, _>>()?);
    match device {
        Some(device) => access::label(&device, edits, &selection.for_one()?, output).await,
        None => selection.change(WideChange::Label(edits), output).await,
    }
}

impl Selection {
    fn for_one(self) -> Result<NodeArguments, CtlError> {
        if self.review.is_used() {
            return Err(CtlError::NotPlaced(
                "--dry-run, --yes and --force need --where; try --where name=DEVICE".to_owned(),
            ));
        }
        Ok(self.node)
    }

    async fn change(self, change: WideChange, output: Output) -> Result<(), CtlError> {
        let Selection { conditions, review, node } = self;
        change.check().map_err(failed)?;
        let (_, registry) = registry::open(&node).await?;
        let warnings = review.check(&registry, &conditions).await?;
        let preview = preview(&registry, &Search::new(conditions.clone()), |_| true).await.map_err(failed)?;
        let (question, done) = match change {
            WideChange::Block => ("Block them?", "blocked"),
            WideChange::Unblock => ("Unblock them?", "unblocked"),
            WideChange::Label(_) => ("Change their labels?", "changed"),
        };
        if !review.confirm(&preview.to_json(&warnings), question, output)? {
            return Ok(());
        }
        let is_block = matches!(change, WideChange::Block);
        let result = change_all(&registry, &conditions, change).await.map_err(failed)?;
        let WideResult { changed, unchanged, rejected, rejections } = &result;
        output.print(result.to_json(), || {
            let lines: String =
                rejections.iter().map(|(name, reason)| format!("{name}: {reason}\n")).collect();
            format!("{lines}{changed} {done}, {unchanged} unchanged, {rejected} rejected\n")
        })?;
        if *rejected > 0 {
            return Err(CtlError::NotPlaced(format!(
                "the change was rejected for {rejected} of the devices"
            )));
        }
        if is_block { access::require_current_edges(&access::older_edges(&node).await?) } else { Ok(()) }
    }
}
