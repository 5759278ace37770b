//! Maps topics to containers and back, and decides who may use which topic (docs/mqtt.md).
//!
//! Topics are relative to an *owner*, because devices of one make all publish under the same first level and each customer needs
//! a separate namespace. The owner is the client's own entity, or the root of the client's space. The operator's topics start one
//! level higher, with the application's name.

mod acl;
mod current_acl;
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
use banyan_broker::address;
use banyan_edge_core::config::{ConfigError, TopicRulesError};
use banyan_model::{Entity, Path, Scl};
use banyan_registry::documents::{DESIRED, REPORTED};
use current_acl::{ClientAcl, SpaceAcl};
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
/// The first level of a shared subscription in the short form of EMQX.
const QUEUE: &str = "$queue";
/// The first levels of the other features of EMQX.
const EMQX_LEVELS: [&str; 7] = [QUEUE, "$q", "$delayed", "$exclusive", "$events", "$file", "$file-async"];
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
    /// The setting `mqtt.emqx_topics`.
    has_emqx_topics: bool,
}

impl Rules {
    /// Rejects a topic or a filter for which a client of EMQX expects a feature.
    fn check_supported(&self, text: &str) -> Result<(), &'static str> {
        if !self.has_emqx_topics {
            return Ok(());
        }
        if selects_client_events(text) {
            return Err(
                "EMQX's client events are not supported; label the devices with banyan.events=connections, and subscribe \
                 to +/connection as the operator",
            );
        }
        if EMQX_LEVELS.contains(&first_level(text)) || text.split('/').take(2).eq([SYSTEM, "brokers"]) {
            return Err("this feature of EMQX is not supported (mqtt.emqx_topics)");
        }
        Ok(())
    }
}

/// Returns true if a filter names `$SYS/brokers`, and can match `$SYS/brokers/<node>/clients/<client ID>/connected` or
/// `disconnected`.
fn selects_client_events(filter: &str) -> bool {
    let Some(below) = filter.strip_prefix("$SYS/brokers/") else { return false };
    matches!(
        below.split('/').take(5).collect::<Vec<_>>()[..],
        ["#"]
            | [_, "#"]
            | [_, "clients" | "+", "#"]
            | [_, "clients" | "+", _, "connected" | "disconnected" | "+" | "#"]
            | [_, "clients" | "+", _, "connected" | "disconnected" | "+", "#"]
    )
}

/// The topics of one connection.
#[derive(Clone, Debug)]
pub struct ClientTopics {
    namespace: Arc<Namespace>,
    /// In a space, the client's own topics, of which it uses only those of the registry.
    own: Option<Arc<Namespace>>,
    session: Path,
    /// The entity that creates the session's container, if that is not the owner.
    session_creator: Option<Entity>,
    /// True for a member of a space that is not its root. It acts as the root, so it must not leave the space.
    is_confined: bool,
    /// A hash of the name of such a member, or else 0.
    member: u64,
    /// The incarnation of such a member in the registry.
    incarnation: i64,
    /// `None` if no ACL applies.
    acl: Option<Box<ClientAcl>>,
}

/// The container in which a message is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Destination {
    /// The container's [address].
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
    /// The import options of the topic's rule.
    pub import_options: Option<String>,
}

impl Topics {
    /// Checks the settings and reads the ACL files.
    pub(crate) fn new(settings: &Mqtt) -> Result<Topics, ConfigError> {
        Ok(Topics(Arc::new(Rules {
            renames: Renames::new(&settings.topics)?,
            retention: RetentionRules::new(settings)?,
            spaces: Spaces::new(&settings.spaces)?,
            has_emqx_topics: settings.emqx_topics,
        })))
    }

    /// Creates rules that only rename topics.
    ///
    /// # Errors
    /// A rule is invalid.
    pub fn with_renames(renamed: &[RenamedTopic]) -> Result<Topics, TopicRulesError> {
        Ok(Topics(Arc::new(Rules { renames: Renames::new(renamed)?, ..Rules::default() })))
    }

    /// Reloads the ACL files whenever they change, until the future is dropped.
    pub(crate) async fn follow_acls(self) {
        futures_util::future::join_all(self.0.spaces.acls().map(SpaceAcl::follow)).await;
    }

    /// Returns true if the resource at a path is a member of a space, but not its root.
    pub(crate) fn is_confined(&self, path: &Path) -> bool {
        matches!(path.segments(), [collection, name] if collection == "applications"
            && self.0.spaces.of(name).is_some_and(|space| space.root != *name))
    }

    /// Returns the topics of a connection. `user` is the user name, if authentication has verified it.
    pub fn for_client(
        &self,
        scl: &Scl,
        entity: &Entity,
        user: Option<&str>,
        client_id: &str,
    ) -> ClientTopics {
        self.for_device(scl, (entity, 0), user, client_id)
    }

    /// Like [`Topics::for_client`], for an entity with its incarnation in the registry.
    pub(crate) fn for_device(
        &self,
        scl: &Scl,
        (entity, incarnation): (&Entity, i64),
        user: Option<&str>,
        client_id: &str,
    ) -> ClientTopics {
        let subtree = |collection, name: &str| Scope::Subtree { collection, name: name.to_owned() };
        let path = scl.local_path(&entity.0);
        let segments: Option<Vec<&str>> =
            path.as_ref().map(|path| path.segments().iter().map(String::as_str).collect());
        let namespace = |owner, scope| Arc::new(Namespace { rules: Arc::clone(&self.0), owner, scope });

        if let Some(["applications", name]) = segments.as_deref()
            && let Some(space) = self.0.spaces.of(name)
        {
            let root = Path::from_segments(vec!["applications".to_owned(), space.root.clone()]);
            let is_confined = *name != space.root;
            let guest = is_confined.then(|| session::member(name, incarnation));
            return ClientTopics {
                namespace: namespace(Entity(scl.address(&root)), Scope::Space(Arc::clone(space))),
                own: Some(namespace(entity.clone(), subtree("applications", name))),
                session: session::container(&root, guest.as_deref(), client_id),
                session_creator: None,
                is_confined,
                member: if is_confined { xxh3_64(name.as_bytes()).max(1) } else { 0 },
                incarnation,
                acl: space.acl.as_ref().map(|acl| acl.for_client(user.unwrap_or(name), client_id)),
            };
        }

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
            incarnation: 0,
            own: None,
            acl: None,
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

    /// Returns the incarnation of a space's member in the registry, or 0 for any other client.
    pub(crate) fn incarnation(&self) -> i64 {
        self.incarnation
    }

    /// Returns true if the entity of a destination is a partition of the client's space.
    pub(crate) fn is_partition(&self, entity: &Entity) -> bool {
        self.own.as_ref().is_some_and(|own| *entity != own.owner) && entity != self.owner()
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
        self.namespace.rules.check_supported(topic).map_err(invalid_topic)?;
        self.namespace_of(topic).destination(topic).map(Some).map_err(invalid_topic)
    }

    /// Parses the filter of a subscription.
    ///
    /// # Errors
    /// The filter is invalid, or the client may read none of its topics. A shared subscription requires all of them.
    pub fn filter(&self, text: &str) -> Result<Filter, MessageRefusal> {
        let invalid = |why| MessageRefusal::new(RefusalCause::Topic, format!("topic filter: {why}"));
        let filter = Filter::new(self.namespace_of(text), text).map_err(invalid)?;
        if self.own.is_some() && is_registry_topic(filter.levels().as_str()) {
            return if filter.share().is_none() {
                Ok(filter)
            } else {
                Err(invalid("the topics of the registry cannot be shared"))
            };
        }
        let levels = filter.levels();
        let denied = |why| Err(MessageRefusal::new(RefusalCause::Right, why));
        match (first_level(levels.as_str()), self.permissions()) {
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

    /// Returns true if a message with this topic may hold a device's desired or reported values, under whichever name.
    pub(crate) fn may_be_secret(&self, topic: &str) -> bool {
        let is_secret =
            |names: &str, separator| names.rsplit(separator).next().is_some_and(is_registry_topic);
        is_secret(topic, '/')
            || match self.place_unchecked(topic) {
                Ok(destination) => destination.is_some_and(|one| is_secret(&one.address, address::SEPARATOR)),
                Err(_) => true,
            }
    }

    /// Returns true if a message with this topic may be delivered to the client.
    pub fn may_receive(&self, topic: &str) -> bool {
        if first_level(topic) != SYSTEM {
            return self.is_allowed(Access::Read, topic);
        }
        matches!(self.namespace.scope, Scope::Operator)
            || PUBLIC_SYSTEM_TOPICS.contains(&topic)
            || self.permissions().is_some_and(|permissions| permissions.allows(Access::Read, topic))
    }

    fn is_allowed(&self, access: Access, topic: &str) -> bool {
        self.permissions()
            .is_none_or(|permissions| is_registry_topic(topic) || permissions.allows(access, topic))
    }

    fn permissions(&self) -> Option<&Permissions> {
        self.acl.as_ref().map(|acl| &acl.permissions)
    }

    fn namespace_of(&self, topic: &str) -> &Arc<Namespace> {
        self.own.as_ref().filter(|_| is_registry_topic(topic)).unwrap_or(&self.namespace)
    }

    /// Returns true if a filter may be that of a shared subscription.
    pub(crate) fn may_be_shared(&self, filter: &str) -> bool {
        first_level(filter) == SHARED || self.namespace.rules.has_emqx_topics && first_level(filter) == QUEUE
    }

    /// Applies a new version of the ACL file. Returns false if there is none.
    pub(crate) fn refresh_acl(&mut self) -> bool {
        self.acl.as_mut().is_some_and(|acl| acl.refresh())
    }

    /// Remembers the topic of the client's will, for [`ClientTopics::allows_will`].
    pub(crate) fn set_will(&mut self, topic: &str) {
        self.acl.iter_mut().for_each(|acl| acl.will_topic = Some(topic.into()));
    }

    /// Returns false if the ACL no longer allows the client's will.
    pub(crate) fn allows_will(&self) -> bool {
        let topic = self.acl.as_ref().and_then(|acl| acl.will_topic.as_deref());
        topic.is_none_or(|topic| self.is_allowed(Access::Write, topic))
    }
}

/// Returns true for the topics on which a device exchanges values with the registry. They are its own even in a space.
fn is_registry_topic(topic: &str) -> bool {
    matches!(topic, DESIRED | REPORTED)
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
