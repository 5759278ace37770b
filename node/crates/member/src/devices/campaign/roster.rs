//! The roster of a campaign: the members of its group when it started, stored in pages below the campaign.
//!
//! The progress identifies a device by its position in the roster, which no change of the group can shift.

use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{Path, Representation};
use banyan_registry::campaign::elements;
use std::collections::{BTreeMap, BTreeSet};

/// Number of members per page.
const PAGE: usize = 256;

/// Returns the name and the representation of each page.
pub(super) fn pages(members: &[String]) -> impl Iterator<Item = (String, Representation)> {
    members.chunks(PAGE).enumerate().map(|(page, members)| {
        (name(page), elements::parameters(members.iter().map(|member| ("member", member.clone()))))
    })
}

/// Returns the members at these positions, reading only their pages.
pub(super) fn members(
    shard: &ShardHandle,
    campaign: &Path,
    positions: impl Iterator<Item = usize>,
) -> Result<BTreeMap<usize, String>, ShardError> {
    let mut members = BTreeMap::new();
    for page in positions.map(|position| position / PAGE).collect::<BTreeSet<usize>>() {
        let Some(stored) = shard.resource(&campaign.child(name(page)))? else { continue };
        let texts = stored.representation.elements().iter().map(|element| element.text.clone());
        members.extend((page * PAGE..).zip(texts));
    }
    Ok(members)
}

fn name(page: usize) -> String {
    format!("roster-{page}")
}
