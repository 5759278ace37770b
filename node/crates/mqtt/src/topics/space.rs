//! The spaces of `[[mqtt.spaces]]`: topics that many logins share.

use super::{current_acl::SpaceAcl, escape::Position, invalid_setting};
use crate::{config::TopicSpace, protocol::string};
use banyan_edge_core::config::ConfigError;
use banyan_model::path::SEGMENT_BYTES_MAX;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of partitions. A filter can need one pattern for each.
const PARTITIONS_MAX: u16 = 1_024;

/// All spaces, and who belongs to them.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct Spaces {
    spaces: Vec<Arc<Space>>,
    /// The index of the space for each root.
    roots: HashMap<String, usize>,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Space {
    /// The name of the application that owns the topics.
    pub(super) root: String,
    pub(super) acl: Option<SpaceAcl>,
    member_names: HashSet<String>,
    /// The entries of `members` that contain `*`.
    member_wildcards: Vec<String>,
    /// The applications `<root>-<n>`. Empty if the space has no partitions.
    partitions: Vec<String>,
    /// The index of the level that selects the partition.
    level_index: usize,
}

impl Spaces {
    pub(super) fn new(settings: &[TopicSpace]) -> Result<Spaces, ConfigError> {
        let spaces: Vec<_> =
            settings.iter().map(|space| Space::new(space).map(Arc::new)).collect::<Result<_, _>>()?;
        let mut applications = HashSet::new();
        for name in spaces.iter().flat_map(|space| space.partitions.iter().chain([&space.root])) {
            if !applications.insert(name) {
                let why = "is the root or a partition of another space";
                return Err(invalid_setting("mqtt.spaces.root", name, why));
            }
        }
        let roots = spaces.iter().enumerate().map(|(index, space)| (space.root.clone(), index)).collect();
        Ok(Spaces { spaces, roots })
    }

    pub(super) fn acls(&self) -> impl Iterator<Item = &SpaceAcl> {
        self.spaces.iter().filter_map(|space| space.acl.as_ref())
    }

    /// Returns the space of an application. A root belongs to its own space, even if an earlier space lists it.
    pub(super) fn of(&self, application: &str) -> Option<&Arc<Space>> {
        match self.roots.get(application) {
            Some(index) => Some(&self.spaces[*index]),
            None => self.spaces.iter().find(|space| space.lists(application)),
        }
    }
}

impl Space {
    fn new(settings: &TopicSpace) -> Result<Space, ConfigError> {
        let root = &settings.root;
        let invalid = |why: &str| invalid_setting("mqtt.spaces", root, why);
        let (count, level_index) = match (settings.partitions, settings.partition_level) {
            (None, None) => (0, 0),
            (Some(count @ 1..=PARTITIONS_MAX), Some(level @ 1..)) => (count, usize::from(level) - 1),
            (Some(_), Some(0)) => return Err(invalid("partition_level must be at least 1")),
            (Some(_), Some(_)) => {
                return Err(invalid(&format!("partitions must be from 1 to {PARTITIONS_MAX}")));
            }
            _ => return Err(invalid("partitions and partition_level must be set together")),
        };
        let partitions: Vec<String> = (0..count).map(|number| format!("{root}-{number}")).collect();
        if Position::Application.forbids(root)
            || root.contains(['/', '+', '#'])
            || !string::is_valid(root)
            || partitions.last().unwrap_or(root).len() > SEGMENT_BYTES_MAX
        {
            return Err(invalid("root must be the name of an application, such as \"fleet\""));
        }
        if let Some(member) = settings.members.iter().find(|member| member.is_empty() || member.contains('/'))
        {
            let why = "must be the name of an application, such as \"plug1\" or \"plug*\"";
            return Err(invalid_setting("mqtt.spaces.members", member, why));
        }
        let acl = SpaceAcl::new(settings)?;
        let (member_wildcards, names): (Vec<_>, Vec<_>) =
            settings.members.iter().cloned().partition(|member| member.contains('*'));
        let member_names = names.into_iter().collect();
        Ok(Space { root: root.clone(), acl, member_names, member_wildcards, partitions, level_index })
    }

    fn lists(&self, application: &str) -> bool {
        self.member_names.contains(application)
            || self.member_wildcards.iter().any(|wildcard| matches_wildcard(wildcard, application))
    }

    /// Returns the name of a partition's application, or of the root for `None`.
    pub(super) fn application(&self, partition: Option<usize>) -> &str {
        partition.map_or(&self.root, |partition| &self.partitions[partition])
    }

    /// Returns the partition of a topic, or `None` if the topic is stored in the root. The result must never change.
    pub(super) fn partition(&self, topic: &str) -> Option<usize> {
        if self.partitions.is_empty() {
            return None;
        }
        let level = topic.split('/').nth(self.level_index)?;
        Some((xxh3_64(level.as_bytes()) % self.partitions.len() as u64) as usize)
    }

    /// Returns the partitions in which a filter can match, with `None` for the root.
    pub(super) fn partitions_of_filter(&self, filter: &str) -> Vec<Option<usize>> {
        let all = (0..self.partitions.len()).map(Some);
        match filter.split('/').take(self.level_index + 1).last() {
            Some("#") => all.chain([None]).collect(),
            Some("+") if self.partition(filter).is_some() => all.collect(),
            _ => vec![self.partition(filter)],
        }
    }
}

/// Returns true if a name matches a text in which each `*` stands for any number of characters.
fn matches_wildcard(wildcard: &str, name: &str) -> bool {
    let mut parts = wildcard.split('*');
    let first = parts.next().unwrap_or_default();
    let last = parts.next_back().unwrap_or_default();
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}
