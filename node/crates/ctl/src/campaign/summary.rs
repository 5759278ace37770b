//! The state and progress of a campaign, as `banyan ctl` shows them.

use super::path;
use crate::{CtlError, tree::Tree};
use banyan_model::Representation;
use banyan_proto::v1::CampaignState;
use banyan_registry::campaign::{self, PROGRESS, Progress, elements};
use serde::Serialize;
use std::fmt;

#[derive(Serialize)]
pub(super) struct Summary {
    pub(super) campaign: String,
    pub(super) state: String,
    /// True if the campaign has finished without reaching some of its devices.
    incomplete: bool,
    pub(super) devices: usize,
    begun: usize,
    pub(super) pending: usize,
    pub(super) running: usize,
    pub(super) succeeded: usize,
    pub(super) failed: usize,
    pub(super) unreached: usize,
    skipped: usize,
    up_to_date: usize,
    /// The percentage of the newest open stage, if the campaign is decided at each contact.
    stage: Option<usize>,
    why: String,
    failures: Vec<String>,
    skips: Vec<String>,
    unreached_devices: Vec<String>,
    /// The last round that has taken effect, if the campaign is decided at each contact.
    #[serde(skip)]
    pub(super) round: Option<u32>,
}

impl Summary {
    /// Returns `None` if no campaign has this name.
    pub(super) async fn read(tree: &Tree, name: &str) -> Result<Option<Summary>, CtlError> {
        let Some(campaign) = tree.retrieve(&path(name)).await?.filter(campaign::is_campaign) else {
            return Ok(None);
        };
        let stored = tree.retrieve(&path(name).child(PROGRESS)).await?;
        let all = stored.as_ref().map(Representation::elements).unwrap_or_default();
        let text = |name| elements::text(all, name).unwrap_or_default();
        let texts = |name| elements::texts(all, name).map(str::to_owned).collect();
        let count = |name| text(name).parse::<usize>().unwrap_or_default();
        let progress = stored.as_ref().and_then(Progress::read);
        let state = match text("end") {
            "" if elements::text(campaign.elements(), "state") == Some("paused") => "paused",
            "" => "running",
            end => end,
        };
        Ok(Some(Summary {
            campaign: name.to_owned(),
            state: state.to_owned(),
            incomplete: state == "finished" && count("unreached") > 0,
            devices: count("devices"),
            begun: count("begun"),
            pending: count("devices").saturating_sub(count("begun")),
            running: if progress.is_some() {
                count("running")
            } else {
                text("running").split_whitespace().count()
            },
            succeeded: count("succeeded"),
            failed: count("failed"),
            unreached: count("unreached"),
            skipped: count("skipped"),
            up_to_date: count("upToDate"),
            stage: progress.as_ref().map(|progress| progress.stages.percent),
            why: text("why").to_owned(),
            failures: texts("failure"),
            skips: texts("skip"),
            unreached_devices: texts("unreachedDevice"),
            round: progress.map(|progress| progress.round),
        }))
    }

    /// Returns the state as a person reads it. Scripts wait for `finished` in the JSON, so `state` stays that.
    pub(super) fn shown_state(&self) -> &str {
        if self.incomplete { "incomplete" } else { &self.state }
    }

    pub(super) fn has_ended(&self) -> bool {
        !matches!(self.state.as_str(), "running" | "paused")
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { campaign: name, devices, begun, running, succeeded, failed, unreached, why, .. } = self;
        writeln!(f, "{}{}{why}", self.shown_state(), if why.is_empty() { "" } else { ": " })?;
        write!(
            f,
            "{begun} of {devices} devices: {succeeded} succeeded, {failed} failed, {unreached} not reached, "
        )?;
        for (count, what) in [(self.skipped, "skipped"), (self.up_to_date, "already up to date")] {
            if count > 0 {
                write!(f, "{count} {what}, ")?;
            }
        }
        writeln!(f, "{running} running")?;
        self.failures.iter().try_for_each(|failure| writeln!(f, "  {failure}"))?;
        self.skips.iter().try_for_each(|skip| writeln!(f, "  skipped {skip}"))?;
        self.unreached_devices.iter().try_for_each(|device| writeln!(f, "  not reached: {device}"))?;
        for (count, state) in [(*failed, CampaignState::Failed), (self.pending, CampaignState::Pending)] {
            if count > 0 && self.round.is_some() {
                let condition = campaign::condition(name, state);
                writeln!(
                    f,
                    "{count} {}: banyan ctl device list --where {condition}",
                    campaign::state_name(state)
                )?;
            }
        }
        Ok(())
    }
}
