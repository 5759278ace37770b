//! The topic rules of release 0.3.0, implemented with [`banyan_mqtt::topics`].

use banyan_broker::address::{self, ONE, REST};
use banyan_model::{Entity, Path, Scl};
use banyan_mqtt::{
    config::RenamedTopic,
    protocol::{MessageRefusal, RefusalCause, TopicRulesError},
    topics::{Filter, LevelFilter, Topics},
};

/// A rule that renames topics.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicRule {
    /// The topic filter to match, such as `tele/+/SENSOR`.
    pub from: String,
    /// The replacement topic. Each `+` is replaced by the next matched level, and a final `#` by the remaining levels.
    pub to: String,
}

/// The operator's rules for topics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicRules {
    ignored: Vec<LevelFilter>,
    topics: Topics,
}

/// The destination of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Place {
    /// A container.
    Container {
        /// The container's path.
        path: Path,
        /// True if the container belongs to the sender, which may then create it.
        is_own: bool,
    },
    /// The message is ignored.
    Nowhere,
}

/// A parsed topic filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicFilter {
    filter: Filter,
    scopes: Vec<Path>,
}

impl TopicFilter {
    /// Returns the roots of the subtrees that contain all matching containers. The subtrees do not overlap.
    pub fn scopes(&self) -> &[Path] {
        &self.scopes
    }
}

impl TopicRules {
    /// Creates the rules. Messages that match a filter in `ignored` are dropped.
    ///
    /// # Errors
    /// [`TopicRulesError`].
    pub fn new(ignored: &[String], renamed: &[TopicRule]) -> Result<TopicRules, TopicRulesError> {
        let renamed = renamed.iter().cloned().map(|TopicRule { from, to }| RenamedTopic { from, to });
        Ok(TopicRules {
            ignored: ignored.iter().map(|filter| LevelFilter::parse(filter)).collect::<Result<_, _>>()?,
            topics: Topics::with_renames(&renamed.collect::<Vec<_>>())?,
        })
    }

    /// Returns the destination of a message that `sender` publishes to `topic`.
    ///
    /// # Errors
    /// The topic is invalid or maps to no container.
    pub fn place(&self, scl: &Scl, sender: &Entity, topic: &str) -> Result<Place, MessageRefusal> {
        if self.is_ignored(topic) {
            return Ok(Place::Nowhere);
        }
        let destination = self.topics.for_client(scl, sender, None, "").place(topic)?;
        Ok(destination.map_or(Place::Nowhere, |destination| Place::Container {
            path: address::path(&destination.address),
            is_own: destination.may_create,
        }))
    }

    /// Parses a subscriber's topic filter.
    ///
    /// # Errors
    /// The filter is invalid, or is a shared subscription, which [`TopicFilter`] cannot represent.
    pub fn filter(&self, scl: &Scl, subscriber: &Entity, text: &str) -> Result<TopicFilter, MessageRefusal> {
        let filter = self.topics.for_client(scl, subscriber, None, "").filter(text)?;
        if filter.share().is_some() {
            let why = "shared subscriptions are not supported; subscribe without $share/";
            return Err(MessageRefusal::new(RefusalCause::Shared, why));
        }
        let mut scopes: Vec<Path> = filter.patterns().iter().map(|(_, pattern)| scope(pattern)).collect();
        // Sorting puts each path directly before its descendants.
        scopes.sort();
        scopes.dedup_by(|scope, above| scope.is_below_or_at(above));
        Ok(TopicFilter { filter, scopes })
    }

    /// Returns the topic under which a container is delivered, or `None` if the filter does not match it.
    pub fn topic(&self, filter: &TopicFilter, container: &Path) -> Option<String> {
        filter.filter.topic(&address::of(container)?, None).filter(|topic| !self.is_ignored(topic))
    }

    fn is_ignored(&self, topic: &str) -> bool {
        !topic.contains(['+', '#']) && self.ignored.iter().any(|filter| filter.matches(topic))
    }
}

/// Returns the path of the names before the first wildcard of a pattern.
fn scope(pattern: &str) -> Path {
    address::path(&address::join(address::names(pattern).take_while(|name| ![ONE, REST].contains(name))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::Timestamp;

    #[test]
    fn the_released_rules_place_topics_and_match_containers() {
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: Timestamp(0),
        };
        let home = Entity("/m2m/applications/home".to_owned());
        let path = |below: &str| Path::parse(&format!("applications/{below}")).unwrap();
        let rule = TopicRule { from: "tele/+/SENSOR".to_owned(), to: "plugs/+".to_owned() };
        let rules = TopicRules::new(&["+/debug".to_owned()], &[rule]).unwrap();
        let plug = path("home/containers/plugs/subcontainers/a");

        for (topic, expected) in [
            ("tele/a/SENSOR", Place::Container { path: plug.clone(), is_own: true }),
            ("$apps/meter/power", Place::Container { path: path("meter/containers/power"), is_own: false }),
            ("cellar/debug", Place::Nowhere),
            ("$SYS/broker/uptime", Place::Nowhere),
        ] {
            assert_eq!(rules.place(&scl, &home, topic), Ok(expected), "{topic}");
        }

        let filter = |text| rules.filter(&scl, &home, text);
        assert_eq!(filter("#").unwrap().scopes(), [path("home")]);
        assert_eq!(filter("$apps/+/power").unwrap().scopes(), [path("")]);
        let scopes = [path("home/containers/plugs"), path("home/containers/tele")];
        assert_eq!(filter("tele/#").unwrap().scopes(), scopes);
        assert_eq!(filter("$share/group/#").unwrap_err().cause, RefusalCause::Shared);

        let all = filter("#").unwrap();
        assert_eq!(rules.topic(&all, &plug).as_deref(), Some("tele/a/SENSOR"));
        assert_eq!(rules.topic(&all, &path("home/containers/cellar/subcontainers/debug")), None);
        assert_eq!(TopicRules::new(&["a+".to_owned()], &[]).unwrap_err().topic, "a+");
    }
}
