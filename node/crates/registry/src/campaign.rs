//! Campaigns: the staged rollout of a command (docs/campaigns.md, docs/decisions/0146).
//!
//! A campaign with a selector is decided at each contact. Its [`Settings`] and its [`Progress`] are resources, from which the leader
//! of a device's shard gets a [`Rollout`]. Nothing is stored for a device until it gets the command. From then on, the device has one of
//! the [`results`], which follows its [`attempt`]s. The [`stages`] advance with the sums of these results.

pub mod attempt;
pub mod condition;
pub mod elements;
mod progress;
pub mod results;
mod rollout;
mod settings;
pub mod stages;
#[cfg(test)]
mod tests;

pub use progress::Progress;
pub use rollout::{CampaignId, RARE_CONTACT_MS, Rollout, Span};
pub use settings::{Order, Settings, State, is_open};

use crate::values;
use banyan_model::{Path, Representation, Value, value::Element};
use banyan_proto::v1::CampaignState;

/// The searchString of campaigns.
pub const SEARCH_STRING: &str = "banyan:campaign";
/// The prefix of an encrypted argument.
pub const SEALED_PREFIX: &str = "encrypted:";
/// Name of the child resource that stores a campaign's progress.
pub const PROGRESS: &str = "progress";
/// The prefix of the selector's key that has a device's state in a campaign.
pub const KEY_PREFIX: &str = "campaign:";

const STATES: [CampaignState; 6] = [
    CampaignState::Pending,
    CampaignState::Running,
    CampaignState::Succeeded,
    CampaignState::Failed,
    CampaignState::UpToDate,
    CampaignState::Skipped,
];

/// Returns true if a management object is a campaign.
pub fn is_campaign(object: &Representation) -> bool {
    matches!(object.get("searchStrings"), Some(Value::List(all)) if all.iter().any(|one| one == SEARCH_STRING))
}

/// Returns the name and the value of a campaign's argument that is a secret in plain text.
pub fn plain_secret(element: &Element) -> Option<(&str, &str)> {
    let is_argument = element.name == "argument" && element.namespace == elements::NAMESPACE;
    let (name, text) = element.text.split_once('=').filter(|_| is_argument)?;
    Some((name.trim(), text.trim())).filter(|(name, text)| is_plain_secret(name, text))
}

/// Returns true if an argument of a campaign or a command is a secret in plain text.
pub fn is_plain_secret(name: &str, text: &str) -> bool {
    values::is_secret(name) && !text.is_empty() && !text.starts_with(SEALED_PREFIX)
}

/// Returns the collection of the campaigns that have a name of their own.
pub fn collection() -> Path {
    Path::scl_base().child("scls").child("mgmtObjs")
}

/// Returns the name of the campaign at this path, if a selector can name it.
pub fn name_at(path: &Path) -> Option<&str> {
    path.name().filter(|name| {
        path.parent() == Some(collection()) && !name.contains(['=', '!', '*']) && name.trim() == *name
    })
}

/// Returns the condition that selects the devices with this state in a campaign.
pub fn condition(campaign: &str, state: CampaignState) -> String {
    format!("{KEY_PREFIX}{campaign}={}", state_name(state))
}

/// Returns the name under which a state is shown and selected.
pub fn state_name(state: CampaignState) -> &'static str {
    match state {
        CampaignState::Pending => "pending",
        CampaignState::Running => "running",
        CampaignState::Succeeded => "succeeded",
        CampaignState::Failed => "failed",
        CampaignState::UpToDate => "up-to-date",
        CampaignState::Skipped => "skipped",
    }
}

pub(crate) fn parse_state(name: &str) -> Result<CampaignState, String> {
    let state = STATES.into_iter().find(|state| state_name(*state) == name);
    state.ok_or_else(|| format!("the state in a campaign is one of {}", STATES.map(state_name).join(", ")))
}
