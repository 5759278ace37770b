//! Pauses and resumes a campaign, and retries its failed devices. Each of these is an update of the campaign's elements.

use super::{CampaignName, Summary, path};
use crate::{
    CtlError,
    output::Output,
    registry::{self, failed},
    review::Review,
    tree::{Tree, missing},
};
use banyan_client::{
    internal::preview,
    registry::{PRESETS_LEASE, Search},
};
use banyan_model::{Body, Method};
use banyan_proto::v1::CampaignState;
use banyan_registry::{
    Protocol,
    campaign::{self, elements},
};
use clap::Args;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which the progress is read until a new round has taken effect, and the number of these reads.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLLS_MAX: u32 = 240;

#[derive(Args, Debug)]
pub(crate) struct Retry {
    #[command(flatten)]
    campaign: CampaignName,
    /// Retry only the failed devices that also meet this condition: KEY=VALUE, KEY!=VALUE or KEY=PREFIX*; can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    #[command(flatten)]
    review: Review,
}

pub(super) async fn pause(CampaignName { name, node }: CampaignName, output: Output) -> Result<(), CtlError> {
    let tree = Tree::open(&node).await?;
    let summary = Summary::read(&tree, &name).await?.ok_or_else(|| missing(&path(&name)))?;
    if summary.has_ended() {
        return print_unchanged(&summary, output);
    }
    update(&tree, &name, vec![("state", "paused".to_owned())]).await?;
    // From then on, no node starts the command.
    sleep(PRESETS_LEASE).await;
    output.print(json!({ "campaign": name, "state": "paused" }), || "paused\n".to_owned())
}

fn print_unchanged(Summary { campaign, state, .. }: &Summary, output: Output) -> Result<(), CtlError> {
    output
        .print(json!({ "campaign": campaign, "state": state }), || format!("{state}; nothing was changed\n"))
}

pub(super) async fn resume(
    CampaignName { name, node }: CampaignName,
    output: Output,
) -> Result<(), CtlError> {
    let tree = Tree::open(&node).await?;
    let summary = Summary::read(&tree, &name).await?.ok_or_else(|| missing(&path(&name)))?;
    if summary.state == "stopped" {
        start_round(&tree, &summary, Vec::new()).await?;
    } else if summary.has_ended() {
        return print_unchanged(&summary, output);
    } else {
        update(&tree, &name, vec![("state", "running".to_owned())]).await?;
        sleep(PRESETS_LEASE).await;
    }
    output.print(json!({ "campaign": name, "state": "running" }), || "running\n".to_owned())
}

pub(super) async fn retry(
    Retry { campaign, mut conditions, review }: Retry,
    output: Output,
) -> Result<(), CtlError> {
    let CampaignName { name, node } = campaign;
    let (tree, registry) = registry::open(&node).await?;
    let summary = Summary::read(&tree, &name).await?.ok_or_else(|| missing(&path(&name)))?;
    round_of(&summary)?;
    let warnings = review.check(&registry, &conditions).await?;
    conditions.push(campaign::condition(&name, CampaignState::Failed));
    let preview =
        preview(&registry, &Search::new(conditions.clone()), Protocol::is_managed).await.map_err(failed)?;
    if !review.confirm(&preview.to_json(&warnings), "Send them the command again?", output)? {
        return Ok(());
    }
    if preview.matches == 0 {
        return Err(CtlError::NotPlaced(format!(
            "no failed device of the campaign {name} matches; nothing was changed"
        )));
    }
    start_round(&tree, &summary, conditions).await?;
    output.print(json!({ "campaign": name, "matches": preview.matches, "state": "running" }), || {
        format!("running; to see the progress, run: banyan ctl campaign show {name}\n")
    })
}

fn round_of(summary: &Summary) -> Result<u32, CtlError> {
    summary.round.ok_or_else(|| {
        CtlError::NotPlaced(format!(
            "campaign {} works through a list of devices, so it cannot be continued or retried; remove the cause of its failures, and \
             start a new one with --expect",
            summary.campaign
        ))
    })
}

/// Continues a campaign, with the failed devices that meet the conditions if there are any. Returns once that has taken effect.
async fn start_round(tree: &Tree, summary: &Summary, conditions: Vec<String>) -> Result<(), CtlError> {
    let name = &summary.campaign;
    let round = round_of(summary)? + 1;
    let mut changes = vec![("state", "running".to_owned()), ("round", round.to_string())];
    changes.extend(conditions.into_iter().map(|condition| ("retry", condition)));
    update(tree, name, changes).await?;
    for _ in 0..POLLS_MAX {
        if Summary::read(tree, name).await?.ok_or_else(|| missing(&path(name)))?.round >= Some(round) {
            sleep(PRESETS_LEASE).await;
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(CtlError::NotPlaced(format!(
        "the change is stored, but has not taken effect yet; run `banyan ctl campaign show {name}`"
    )))
}

/// Replaces elements of a campaign. A new round also replaces the devices to retry.
async fn update(tree: &Tree, name: &str, changes: Vec<(&str, String)>) -> Result<(), CtlError> {
    let at = path(name);
    let mut campaign = tree.retrieve(&at).await?.ok_or_else(|| missing(&at))?;
    let is_replaced = |name: &str| {
        changes.iter().any(|(changed, _)| *changed == name || (*changed, name) == ("round", "retry"))
    };
    let mut children: Vec<_> =
        campaign.elements().iter().filter(|element| !is_replaced(&element.name)).cloned().collect();
    children.extend(changes.into_iter().map(elements::element));
    elements::set(&mut campaign, children);
    let writable_attributes = [
        "expirationTime",
        "accessRightID",
        "searchStrings",
        "contentType",
        "description",
        elements::ATTRIBUTE,
    ];
    campaign.attributes.retain(|(name, _)| writable_attributes.contains(name));
    tree.ask(Method::Update, &at, Body::Representation(campaign)).await.map(drop)
}
