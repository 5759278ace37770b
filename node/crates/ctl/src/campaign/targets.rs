//! Finds the devices of a new campaign, and checks that they have its command.

use crate::{
    CtlError,
    registry::failed,
    review::Review,
    tree::{Tree, missing},
};
use banyan_client::{
    internal::preview,
    registry::{Registry, Search},
};
use banyan_model::{Path, group};
use banyan_proto::v1::{CampaignState, DeviceRecord};
use banyan_registry::{Protocol, Selector, campaign, commands::is_built_in, device, wide::Preview};

/// Number of a group's members that a preview names.
const EXAMPLES_MAX: usize = 5;

pub(super) struct Targets {
    pub(super) preview: Preview,
    pub(super) warnings: Vec<String>,
    /// The resources of some of the devices.
    examples: Vec<Path>,
}

impl Targets {
    pub(super) async fn of_group(tree: &Tree, group: &Path) -> Result<Targets, CtlError> {
        let group = tree.retrieve(group).await?.ok_or_else(|| missing(group))?;
        let members = group::members(&group);
        let first = || members.iter().take(EXAMPLES_MAX);
        let named = first().map(|member| DeviceRecord { name: member.clone(), ..DeviceRecord::default() });
        Ok(Targets {
            preview: Preview { matches: members.len() as u64, examples: named.collect() },
            warnings: Vec::new(),
            examples: first().filter_map(|member| tree.scl.local_path(member)).collect(),
        })
    }

    pub(super) async fn of_selector(
        registry: &Registry,
        conditions: &[String],
        review: Review,
    ) -> Result<Targets, CtlError> {
        Selector::parse_stored(conditions).map_err(CtlError::NotPlaced)?;
        let warnings = review.check(registry, conditions).await?;
        let preview = preview(registry, &Search::for_campaign(conditions), Protocol::is_managed)
            .await
            .map_err(failed)?;
        if preview.matches == 0 {
            let why = "no managed device matches; check the conditions with `banyan ctl device list`";
            return Err(CtlError::NotPlaced(why.to_owned()));
        }
        Ok(Targets { examples: preview.examples.iter().map(device::path).collect(), preview, warnings })
    }

    /// Adds a warning for each open campaign whose command some of the devices have yet to complete.
    pub(super) async fn warn_of_overlaps(
        &mut self,
        registry: &Registry,
        conditions: &[String],
    ) -> Result<(), CtlError> {
        for other in registry.presets(0).await.map_err(failed)?.campaigns {
            let key = format!("{}{}", campaign::KEY_PREFIX, other.name);
            let counts =
                registry.count(&Search::for_campaign(conditions), None, &[key]).await.map_err(failed)?.counts;
            let unfinished = [CampaignState::Pending, CampaignState::Running].map(campaign::state_name);
            let shared: u64 = counts
                .iter()
                .filter(|count| unfinished.contains(&count.value.as_str()))
                .map(|count| count.count)
                .sum();
            if shared > 0 {
                self.warnings.push(format!(
                    "{shared} of these devices are also pending or running in the campaign {}; they get one command after the other",
                    other.name
                ));
            }
        }
        Ok(())
    }

    /// Rejects a command that is not built in, and that none of the examples has.
    pub(super) async fn check_command(&self, tree: &Tree, command: &str) -> Result<(), CtlError> {
        // Without a command, the members of the group are mgmtCmds.
        if command.is_empty() || is_built_in(command) || self.examples.is_empty() {
            return Ok(());
        }
        for device in &self.examples {
            if tree.retrieve(&device.child("mgmtObjs").child(command)).await?.is_some() {
                return Ok(());
            }
        }
        Err(CtlError::NotPlaced(format!(
            "--command {command}: not a built-in command, and the first devices have no such mgmtCmd; correct the name, or pass --force"
        )))
    }
}
