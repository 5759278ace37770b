//! Maps topics to containers and back, and decides who may use which topic (docs/mqtt.md).
//!
//! Topics are relative to an *owner*, because devices of one make all publish under the same first level and each customer needs
//! a separate namespace. The owner is the client's own entity, or the root of the client's space. The operator's topics start one
//! level higher, with the application's name.

mod acl;
mod escape;
mod filter;
mod levels;
mod namespace;
mod rename;
mod retention;
mod session;
mod space;

pub use filter::Filter;
pub use levels::LevelFilter;
pub use retention::Retention;

use crate::{
    config::{Mqtt, RenamedTopic},
    protocol::{MessageRefusal, RefusalCause, string},
};
use acl::{Access, Permissions};
use banyan_edge_core::config::{ConfigError, TopicRulesError};
use banyan_model::{Entity, Path, Scl};
use levels::first_level;
use namespace::{Namespace, Scope};
use rename::Renames;
use retention::RetentionRules;
use space::Spaces;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The first level of topics about the broker itself, to which Mosquitto bridges also publish.
const SYSTEM: &str = "$SYS";
/// The first level of absolute topics, which continue with an application's name.
const APPLICATIONS: &str = "$apps";
/// The first level of a shared subscription.
const SHARED: &str = "$share";
/// The first level of the topics under which the server republishes Sparkplug birth messages.
const SPARKPLUG: &str = "$sparkplug";
/// The system topics that every client may read. The others reveal the activity of other customers.
const PUBLIC_SYSTEM_TOPICS: [&str; 2] = ["$SYS/broker/version", "$SYS/broker/uptime"];

/// The operator's rules for topics. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topics(Arc<Rules>);

#[derive(PartialEq, Eq, Debug, Default)]
struct Rules {
    renames: Renames,
    retention: RetentionRules,
    spaces: Spaces,
}

/// The topics of one connection.
#[derive(Clone, Debug)]
pub struct ClientTopics {
    namespace: Arc<Namespace>,
    session: Path,
    /// The entity that creates the session's container, if that is not the owner.
    session_creator: Option<Entity>,
    /// True for a member of a space that is not its root. It acts as the root, so it must not leave the space.
    is_confined: bool,
    /// A hash of the name of such a member, or else 0.
    member: u64,
    /// `None` if no ACL applies.
    permissions: Option<Box<Permissions>>,
}

/// The container in which a message is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Destination {
    /// The container's [address](banyan_broker::address).
    pub address: String,
    /// The entity that writes the message.
    pub entity: Entity,
    /// True if the entity may create the container and its application.
    pub may_create: bool,
    /// The unabridged names, if the address had to be shortened. [`Filter::topic`] needs them to restore the topic. The text can
    /// be longer than the topic.
    pub full_topic: Option<String>,
    /// How the message is kept.
    pub retention: Retention,
}

impl Topics {
    /// Checks the settings and reads the ACL files.
    pub(crate) fn new(settings: &Mqtt) -> Result<Topics, ConfigError> {
        Ok(Topics(Arc::new(Rules {
            renames: Renames::new(&settings.topics)?,
            retention: RetentionRules::new(settings)?,
            spaces: Spaces::new(&settings.spaces)?,
        })))
    }

    /// Creates rules that only rename topics.
    ///
    /// # Errors
    /// A rule is invalid.
    pub fn with_renames(renamed: &[RenamedTopic]) -> Result<Topics, TopicRulesError> {
        Ok(Topics(Arc::new(Rules { renames: Renames::new(renamed)?, ..Rules::default() })))
    }

    /// Returns the topics of a connection. `user` is the user name, if authentication has verified it.
    pub fn for_client(
        &self,
        scl: &Scl,
        entity: &Entity,
        user: Option<&str>,
        client_id: &str,
    ) -> ClientTopics {
        let path = scl.local_path(&entity.0);
        let segments: Option<Vec<&str>> =
            path.as_ref().map(|path| path.segments().iter().map(String::as_str).collect());
        let namespace = |owner, scope| Arc::new(Namespace { rules: Arc::clone(&self.0), owner, scope });

        if let Some(["applications", name]) = segments.as_deref()
            && let Some(space) = self.0.spaces.of(name)
        {
            let root = Path::from_segments(vec!["applications".to_owned(), space.root.clone()]);
            let is_confined = *name != space.root;
            let acl = space.acl.as_ref();
            return ClientTopics {
                namespace: namespace(Entity(scl.address(&root)), Scope::Space(Arc::clone(space))),
                session: session::container(&root, is_confined.then_some(name), client_id),
                session_creator: None,
                is_confined,
                member: if is_confined { xxh3_64(name.as_bytes()).max(1) } else { 0 },
                permissions: acl.map(|acl| Box::new(acl.permissions(user.unwrap_or(name), client_id))),
            };
        }

        let subtree = |collection, name: &str| Scope::Subtree { collection, name: name.to_owned() };
        let (scope, home) = match segments.as_deref() {
            Some([]) => (Scope::Operator, path.as_ref()),
            Some(["applications", name]) => (subtree("applications", name), path.as_ref()),
            Some(["scls", name]) => (subtree("scls", name), path.as_ref()),
            Some(["scls", _, "applications", _]) => (Scope::Foreign, path.as_ref()),
            _ => (Scope::Foreign, None),
        };
        ClientTopics {
            namespace: namespace(entity.clone(), scope),
            session: match home {
                Some(home) => session::container(home, None, client_id),
                None => session::container(&Path::scl_base(), Some(&entity.0), client_id),
            },
            session_creator: home.is_none().then(|| Entity(scl.base.clone())),
            is_confined: false,
            member: 0,
            permissions: None,
        }
    }
}

impl ClientTopics {
    /// Returns the root of the client's space, or else the client's entity. Clients with the same owner map topics identically.
    pub fn owner(&self) -> &Entity {
        &self.namespace.owner
    }

    /// Returns the number under which the nodes count the new containers of a space's member, or 0 for any other client.
    pub(crate) fn member(&self) -> u64 {
        self.member
    }

    /// Returns true if the entity of a destination is a partition of the client's space.
    pub(crate) fn is_partition(&self, entity: &Entity) -> bool {
        matches!(self.namespace.scope, Scope::Space(_)) && *entity != self.namespace.owner
    }

    /// Returns the container of the client's session.
    pub fn session(&self) -> &Path {
        &self.session
    }

    /// Returns the entity that creates the container of the session.
    pub fn session_entity(&self) -> &Entity {
        self.session_creator.as_ref().unwrap_or(self.owner())
    }

    /// Returns true if the connection may create an application again after its deletion, because the application is not the
    /// client's own.
    pub fn recreates_application(&self) -> bool {
        matches!(self.namespace.scope, Scope::Operator | Scope::Space(_))
    }

    /// Returns the destination of a message that the client publishes, or `None` for a `$SYS` topic, which is ignored.
    ///
    /// # Errors
    /// The topic is invalid, or the client may not publish to it.
    pub fn place(&self, topic: &str) -> Result<Option<Destination>, MessageRefusal> {
        if first_level(topic) == SPARKPLUG {
            return Err(invalid_topic("only the server may publish to $sparkplug/"));
        }
        let destination = self.place_unchecked(topic)?;
        if destination.is_some() {
            self.check_write(topic)?;
        }
        Ok(destination)
    }

    /// Checks a topic that belongs to an API, and therefore has no destination.
    pub(crate) fn check_api_topic(&self, topic: &str) -> Result<(), MessageRefusal> {
        check_topic(topic)?;
        self.check_write(topic)
    }

    fn check_write(&self, topic: &str) -> Result<(), MessageRefusal> {
        if self.is_allowed(Access::Write, topic) {
            return Ok(());
        }
        Err(MessageRefusal::new(RefusalCause::Right, "the ACL does not allow publishing to this topic"))
    }

    /// Like [`ClientTopics::place`], for a message that the server derives: ignores the ACL and accepts `$sparkplug` topics.
    ///
    /// # Errors
    /// The topic is invalid or outside the client's space.
    pub fn place_unchecked(&self, topic: &str) -> Result<Option<Destination>, MessageRefusal> {
        check_topic(topic)?;
        match first_level(topic) {
            SYSTEM => return Ok(None),
            SHARED => return Err(invalid_topic("$share/ is allowed only in subscriptions")),
            APPLICATIONS if self.is_confined => return Err(outside_space()),
            _ => {}
        }
        self.namespace.destination(topic).map(Some).map_err(invalid_topic)
    }

    /// Parses the filter of a subscription.
    ///
    /// # Errors
    /// The filter is invalid, or the client may read none of its topics. A shared subscription requires all of them.
    pub fn filter(&self, text: &str) -> Result<Filter, MessageRefusal> {
        let invalid = |why| MessageRefusal::new(RefusalCause::Topic, format!("topic filter: {why}"));
        let filter = Filter::new(&self.namespace, text).map_err(invalid)?;
        let levels = filter.levels();
        let denied = |why| Err(MessageRefusal::new(RefusalCause::Right, why));
        match (first_level(levels.as_str()), &self.permissions) {
            (APPLICATIONS, _) if self.is_confined => Err(outside_space()),
            // Explorer tools subscribe to `$SYS/#` and hang if that is rejected.
            (SYSTEM, _) | (_, None) => Ok(filter),
            // A message that one member must not see would be lost to the whole group.
            (_, Some(permissions)) if filter.share().is_some() && !permissions.may_read_all(levels) => {
                denied("the ACL must allow reading all topics of a shared subscription")
            }
            (_, Some(permissions)) if !permissions.may_read_any(levels) => {
                denied("the ACL does not allow reading any topic that matches this filter")
            }
            _ => Ok(filter),
        }
    }

    /// Returns true if a message with this topic may be delivered to the client.
    pub fn may_receive(&self, topic: &str) -> bool {
        if first_level(topic) != SYSTEM {
            return self.is_allowed(Access::Read, topic);
        }
        matches!(self.namespace.scope, Scope::Operator)
            || PUBLIC_SYSTEM_TOPICS.contains(&topic)
            || self.permissions.as_ref().is_some_and(|permissions| permissions.allows(Access::Read, topic))
    }

    fn is_allowed(&self, access: Access, topic: &str) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| permissions.allows(access, topic))
    }
}

fn check_topic(topic: &str) -> Result<(), MessageRefusal> {
    if topic.bytes().any(|byte| matches!(byte, b'+' | b'#')) {
        return Err(invalid_topic("+ and # are allowed only in subscriptions"));
    }
    check_text(topic).map_err(invalid_topic)
}

/// Checks the rules that topics and filters have in common.
fn check_text(text: &str) -> Result<(), &'static str> {
    if text.is_empty() {
        return Err("must not be empty");
    }
    if !string::is_valid(text) {
        return Err("must not contain control characters or Unicode noncharacters, or exceed 65,535 bytes");
    }
    Ok(())
}

fn invalid_topic(why: &str) -> MessageRefusal {
    MessageRefusal::new(RefusalCause::Topic, format!("topic: {why}"))
}

fn outside_space() -> MessageRefusal {
    MessageRefusal::new(RefusalCause::Right, "only the root of a space may use $apps/")
}

/// Returns an error that names a setting and shows the offending value. [`ConfigError`] is a released exhaustive enum, in which
/// only this variant takes arbitrary text.
fn invalid_setting(setting: &str, value: &str, why: &str) -> ConfigError {
    ConfigError::Parse { file: setting.into(), why: format!(" {value:?}: {why}") }
}

#[cfg(test)]
mod tests;
