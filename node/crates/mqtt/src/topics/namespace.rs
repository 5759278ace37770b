//! The mapping between the topics of one owner and the addresses of containers.

use super::{
    APPLICATIONS, Destination, Rules, SHARED, SYSTEM,
    escape::{Location, Position, unescape},
    is_registry_topic,
    levels::first_level,
    rename::Rename,
    space::Space,
};
use banyan_broker::address::SEPARATOR;
use banyan_model::Entity;
use std::sync::Arc;

const NOT_LOCAL: &str = "must start with $apps/ because the client is not a local application";

/// The topics of one owner.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Namespace {
    pub(super) rules: Arc<Rules>,
    pub(super) owner: Entity,
    pub(super) scope: Scope,
}

/// Where the topics that do not start with `$apps` are stored.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Scope {
    /// The first level names an application. A topic with one level maps to a container of sclBase.
    Operator,
    /// In the owner's application or scl.
    Subtree { collection: &'static str, name: String },
    /// In the root or the partitions of a space.
    Space(Arc<Space>),
    /// Nowhere, because the owner has no subtree here.
    Foreign,
}

impl Namespace {
    /// Returns the rule that renames a topic, and the replacement topic.
    pub(super) fn rename(&self, topic: &str) -> Option<(&Rename, String)> {
        self.rules.renames.apply(topic, self.is_space())
    }

    pub(super) fn is_space(&self) -> bool {
        matches!(self.scope, Scope::Space(_))
    }

    /// Returns the destination of a valid topic.
    pub(super) fn destination(&self, topic: &str) -> Result<Destination, &'static str> {
        let renamed = self.rename(topic);
        let levels = renamed.as_ref().map_or(topic, |(_, replacement)| replacement);
        let mut may_create = true;
        let (entity, location) = match (absolute(levels), &self.scope) {
            (Some(levels), scope) => {
                let (application, _) =
                    levels.split_once('/').ok_or("names an application, but no container")?;
                may_create = match scope {
                    Scope::Operator => true,
                    Scope::Subtree { collection, name } => {
                        *collection == "applications" && name == application
                    }
                    Scope::Space(space) => space.root == application,
                    Scope::Foreign => false,
                };
                self.locate(&["applications"], Position::NamedApplication, levels)
            }
            (None, Scope::Operator) if levels.contains('/') => {
                self.locate(&["applications"], Position::Application, levels)
            }
            (None, Scope::Operator) => self.locate(&["containers"], Position::Container, levels),
            (None, Scope::Subtree { collection, name }) => {
                self.locate(&[collection, name], Position::Container, levels)
            }
            (None, Scope::Space(space)) => self.locate_in_space(space, space.partition(levels), levels),
            (None, Scope::Foreign) => return Err(NOT_LOCAL),
        };
        let Location { address, full_names } = location;
        let (retention, import_options) = self.rules.retention.of(topic);
        Ok(Destination { address, entity, may_create, full_topic: full_names, retention, import_options })
    }

    /// Returns patterns that match the containers of a wildcard filter, without renaming, and the entities that read them.
    pub(super) fn patterns(&self, filter: &str) -> Result<Vec<(Entity, String)>, &'static str> {
        let mut found = Vec::new();
        match (absolute(filter), &self.scope) {
            (Some(levels), _) => {
                found.push(self.locate(&["applications"], Position::NamedApplication, levels))
            }
            (None, Scope::Operator) => {
                if filter.contains(['/', '#']) {
                    found.push(self.locate(&["applications"], Position::Application, filter));
                }
                let single = if filter == "#" { "+" } else { filter.strip_suffix("/#").unwrap_or(filter) };
                if !single.contains('/') {
                    found.push(self.locate(&["containers"], Position::Container, single));
                }
            }
            (None, Scope::Subtree { collection, name }) => {
                found.push(self.locate(&[collection, name], Position::Container, filter));
            }
            (None, Scope::Space(space)) => {
                let partitions = space.partitions_of_filter(filter).into_iter();
                found.extend(partitions.map(|partition| self.locate_in_space(space, partition, filter)));
            }
            (None, Scope::Foreign) => return Err(NOT_LOCAL),
        }
        Ok(found.into_iter().map(|(entity, location)| (entity, location.address)).collect())
    }

    fn locate(&self, above: &[&str], position: Position, levels: &str) -> (Entity, Location) {
        (self.owner.clone(), Location::new(above, position, levels))
    }

    fn locate_in_space(&self, space: &Space, partition: Option<usize>, levels: &str) -> (Entity, Location) {
        let application = space.application(partition);
        let entity = Entity([&self.owner.0, &application[space.root.len()..]].concat());
        (entity, Location::new(&["applications", application], Position::Container, levels))
    }

    /// Returns the topic without `$apps` that maps to the unabridged names in a root collection, without renaming.
    pub(super) fn relative_topic(&self, collection: &str, names: &str) -> Option<String> {
        let containers = |levels| unescape(String::new(), Position::Container, levels);
        let topic = match (&self.scope, collection, names.split_once(SEPARATOR)) {
            (Scope::Operator, "containers", None) => containers(names),
            (Scope::Operator, "applications", Some(_)) => {
                unescape(String::new(), Position::Application, names)
            }
            (Scope::Subtree { collection: own, name }, _, Some((subtree, nested)))
                if *own == collection && name == subtree =>
            {
                containers(nested)
            }
            (Scope::Space(space), "applications", Some((subtree, nested))) => {
                containers(nested).filter(|topic| {
                    !is_registry_topic(topic) && space.application(space.partition(topic)) == subtree
                })
            }
            _ => None,
        };
        // The operator can write to such containers, but these topics mean something else to the owner.
        topic.filter(|topic| !matches!(first_level(topic), APPLICATIONS | SYSTEM | SHARED))
    }
}

/// Returns the topic with `$apps` that maps to the unabridged names in a root collection.
pub(super) fn absolute_topic(collection: &str, names: &str) -> Option<String> {
    if collection != "applications" || !names.contains(SEPARATOR) {
        return None;
    }
    unescape(format!("{APPLICATIONS}/"), Position::NamedApplication, names)
}

/// Returns the levels after `$apps`, if a topic or a filter starts with that level.
fn absolute(topic: &str) -> Option<&str> {
    let rest = topic.strip_prefix(APPLICATIONS)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}
