//! Maps topics to containers.
//!
//! Topics are relative to the authenticated entity, because devices of one make all publish under the same first level
//! and each owner needs a separate namespace. The operator's topics start one level higher, with the application's
//! name.

use super::{MessageRefusal, RefusalCause, string};
use banyan_edge_core::config::TopicRulesError;
use banyan_model::{Entity, Path, Scl};

/// The first level of topics about the broker itself, to which Mosquitto bridges also publish.
pub(super) const SERVER: &str = "$SYS";
/// The first level of absolute topics, which continue with an application's name.
pub(super) const APPLICATIONS: &str = "$apps";
/// Maximum number of levels below an application. The resource tree does not nest containers more deeply.
const LEVELS_MAX: usize = 28;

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
    pub(super) ignored: Vec<Filter>,
    /// Pairs of a filter and its replacement topic.
    pub(super) renamed: Vec<(Filter, Filter)>,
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

/// The levels of a topic filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Filter(pub(super) Vec<String>);

impl TopicRules {
    /// Creates the rules. Messages that match a filter in `ignored` are dropped.
    ///
    /// # Errors
    /// [`TopicRulesError`].
    pub fn new(ignored: &[String], renamed: &[TopicRule]) -> Result<TopicRules, TopicRulesError> {
        let renamed = renamed.iter().map(|TopicRule { from, to }| {
            let from = Filter::parse(from)?;
            let error = |why| TopicRulesError { topic: to.clone(), why };
            let template = Filter::parse(to)?;
            if template.count("+") > from.count("+") || template.count("#") > from.count("#") {
                return Err(error("has more wildcards than the filter that it replaces"));
            }
            Ok((from, template))
        });
        Ok(TopicRules {
            ignored: ignored.iter().map(|topic| Filter::parse(topic)).collect::<Result<_, _>>()?,
            renamed: renamed.collect::<Result<_, _>>()?,
        })
    }

    /// Returns the destination of a message that `sender` publishes to `topic`.
    ///
    /// # Errors
    /// The topic is invalid or maps to no container.
    pub fn place(&self, scl: &Scl, sender: &Entity, topic: &str) -> Result<Place, MessageRefusal> {
        let invalid = |why: &str| Err(MessageRefusal::new(RefusalCause::Topic, format!("topic: {why}")));
        if topic.contains(['+', '#']) {
            return invalid("+ and # are allowed only in subscriptions");
        }
        if !string::is_valid(topic) {
            return invalid("must not contain control characters or Unicode noncharacters");
        }
        let levels: Vec<&str> = without_outer_slashes(topic).split('/').collect();
        if levels[0] == SERVER || self.ignored.iter().any(|filter| filter.matches(&levels)) {
            return Ok(Place::Nowhere);
        }
        let levels = self.renamed.iter().find_map(|(from, to)| from.rename(&levels, to)).unwrap_or(levels);
        let own = scl.local_path(&sender.0);
        let own = own.as_ref().map(Path::segments);
        let (above, levels) = match (levels.as_slice(), own) {
            ([APPLICATIONS, application, containers @ ..], _) => {
                (vec!["applications", application], containers)
            }
            ([first, ..], _) if first.starts_with('$') => {
                return invalid("must not start with $, except for $apps/");
            }
            // For the operator, a topic with one level maps to a container of sclBase.
            (containers @ [_], Some([])) => (Vec::new(), containers),
            ([application, containers @ ..], Some([])) => (vec!["applications", *application], containers),
            (containers, Some([collection, name])) => (vec![collection.as_str(), name.as_str()], containers),
            _ => return invalid("must start with $apps/ because the client is not a local application"),
        };
        match levels {
            [] => return invalid("names an application, but no container"),
            // These containers are reserved for the edge.
            [first, ..] if first.starts_with('$') => {
                return invalid("container names that start with $ are reserved");
            }
            _ if levels.len() > LEVELS_MAX => {
                return invalid(&format!("has too many levels; at most {LEVELS_MAX} are allowed"));
            }
            _ => {}
        }
        let is_own = match own {
            Some([]) => true,
            Some(own) => own.iter().eq(above.iter()),
            None => false,
        };
        let path = container(&above, levels);
        if !path.is_sound() {
            return invalid(if levels.contains(&"") {
                "has an empty level"
            } else {
                "has a level that is `.`, `..` or too long"
            });
        }
        Ok(Place::Container { path, is_own })
    }
}

/// Strips the leading and the trailing slash that some clients add to a topic.
pub(super) fn without_outer_slashes(topic: &str) -> &str {
    let name = topic.strip_prefix('/').unwrap_or(topic);
    name.strip_suffix('/').unwrap_or(name)
}

/// Returns the path of the nested containers `levels` below `above`.
pub(super) fn container(above: &[&str], levels: &[&str]) -> Path {
    let mut segments: Vec<String> = above.iter().copied().map(str::to_owned).collect();
    for (depth, level) in levels.iter().enumerate() {
        segments.push(if depth == 0 { "containers" } else { "subcontainers" }.to_owned());
        segments.push((*level).to_owned());
    }
    Path::from_segments(segments)
}

impl Filter {
    pub(super) fn parse(topic: &str) -> Result<Filter, TopicRulesError> {
        let levels: Vec<&str> = topic.split('/').collect();
        let why = match levels.as_slice() {
            levels if levels.contains(&"") => "has an empty level",
            [above @ .., _] if above.contains(&"#") => "# must be the last level",
            levels if levels.iter().any(|level| level.len() > 1 && level.contains(['+', '#'])) => {
                "a wildcard must be a whole level"
            }
            _ => return Ok(Filter(levels.into_iter().map(str::to_owned).collect())),
        };
        Err(TopicRulesError { topic: topic.to_owned(), why })
    }

    pub(super) fn count(&self, wildcard: &str) -> usize {
        self.0.iter().filter(|level| *level == wildcard).count()
    }

    /// `a/#` matches `a`, too (MQTT 3.1.1, 4.7.1.2).
    pub(super) fn matches(&self, levels: &[&str]) -> bool {
        let (fixed, has_rest) = self.parts();
        let is_long_enough = if has_rest { levels.len() >= fixed.len() } else { levels.len() == fixed.len() };
        is_long_enough && fixed.iter().zip(levels).all(|(wanted, level)| wanted == "+" || wanted == level)
    }

    /// Returns the levels before `#`, and true if there is one.
    fn parts(&self) -> (&[String], bool) {
        match self.0.as_slice() {
            [fixed @ .., last] if last == "#" => (fixed, true),
            all => (all, false),
        }
    }

    /// Returns the replacement topic if `levels` matches this filter.
    pub(super) fn rename<'a>(&self, levels: &[&'a str], to: &'a Filter) -> Option<Vec<&'a str>> {
        if !self.matches(levels) {
            return None;
        }
        let (fixed, _) = self.parts();
        let mut matched =
            fixed.iter().zip(levels).filter(|(wanted, _)| *wanted == "+").map(|(_, level)| *level);
        let mut renamed = Vec::with_capacity(to.0.len());
        for level in &to.0 {
            match level.as_str() {
                "+" => renamed.extend(matched.next()),
                "#" => renamed.extend(&levels[fixed.len()..]),
                level => renamed.push(level),
            }
        }
        Some(renamed)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn scl() -> Scl {
        Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: banyan_model::Timestamp(0),
        }
    }

    fn place(rules: &TopicRules, sender: &str, topic: &str) -> String {
        match rules.place(&scl(), &Entity(sender.to_owned()), topic) {
            Ok(Place::Container { path, is_own }) => {
                format!("{path}{}", if is_own { "" } else { " of others" })
            }
            Ok(Place::Nowhere) => "nowhere".to_owned(),
            Err(refusal) => refusal.why,
        }
    }

    #[test]
    fn a_topic_is_relative_to_the_authenticated_entity() {
        let rules = TopicRules::default();
        let home = "/m2m/applications/home";
        for (sender, topic, expected) in [
            (home, "power", "/applications/home/containers/power"),
            (home, "tele/plug", "/applications/home/containers/tele/subcontainers/plug"),
            (
                "/m2m/applications/other",
                "tele/plug",
                "/applications/other/containers/tele/subcontainers/plug",
            ),
            ("/m2m/scls/gw", "tele", "/scls/gw/containers/tele"),
            ("/m2m", "meter/power", "/applications/meter/containers/power"),
            ("/m2m", "power", "/containers/power"),
            (home, "$apps/meter/power", "/applications/meter/containers/power of others"),
            (home, "$apps/home/power", "/applications/home/containers/power"),
            ("/m2m", "$apps/meter/power", "/applications/meter/containers/power"),
            (
                "http://scl.example.com/app",
                "$apps/meter/power",
                "/applications/meter/containers/power of others",
            ),
            (home, "$apps/meter", "topic: names an application, but no container"),
            (home, "$apps/home/$mqtt/x", "topic: container names that start with $ are reserved"),
            (home, "$share/x", "topic: must not start with $, except for $apps/"),
        ] {
            assert_eq!(place(&rules, sender, topic), expected, "{sender} {topic}");
        }
        assert!(place(&rules, "http://scl.example.com/app", "power").contains("must start with $apps/"));
    }

    #[test]
    fn real_topics_are_accepted_and_invalid_ones_rejected() {
        let rules = TopicRules::default();
        for (topic, expected) in [
            ("/Küche oben/t.1", "/applications/home/containers/K%C3%BCche%20oben/subcontainers/t.1"),
            (
                "devices/d1/messages/",
                "/applications/home/containers/devices/subcontainers/d1/subcontainers/messages",
            ),
            ("$SYS/broker/uptime", "nowhere"),
            ("a//b", "topic: has an empty level"),
            ("", "topic: has an empty level"),
            ("/", "topic: has an empty level"),
            ("a/+", "topic: + and # are allowed only in subscriptions"),
            ("a#", "topic: + and # are allowed only in subscriptions"),
        ] {
            assert_eq!(place(&rules, "/m2m/applications/home", topic), expected, "{topic}");
        }
        for (topic, expected) in [
            ("a\0b", "control characters"),
            ("a\u{7f}", "control characters"),
            ("a\u{ffff}", "noncharacters"),
            ("a/../b", "`..`"),
            (&"x".repeat(257), "too long"),
            (&["x"; 29].join("/"), "too many levels"),
            (&["x"; 31].join("/"), "too many levels"),
            (&["x"; 40].join("/"), "too many levels"),
        ] {
            let home = Entity("/m2m/applications/home".to_owned());
            let refusal = rules.place(&scl(), &home, topic).expect_err(topic);
            assert_eq!(refusal.cause, RefusalCause::Topic);
            assert!(refusal.why.contains(expected), "{topic:?}: {}", refusal.why);
        }
        assert!(place(&rules, "/m2m/applications/home", &["x"; 28].join("/")).ends_with("/subcontainers/x"));
    }

    #[test]
    fn rules_rename_topics_and_drop_ignored_ones() {
        let rule = |from: &str, to: &str| TopicRule { from: from.to_owned(), to: to.to_owned() };
        let ignored = ["+/debug".to_owned(), "log/#".to_owned()];
        let renamed = [
            rule("v1/devices/me/telemetry", "telemetry"),
            rule("tele/+/SENSOR", "plugs/+"),
            rule("application/+/device/+/event/up", "+/+"),
            rule("old/#", "$apps/archive/#"),
        ];
        let rules = TopicRules::new(&ignored, &renamed).expect("valid rules");
        for (topic, expected) in [
            ("cellar/debug", "nowhere"),
            ("/cellar/debug", "nowhere"),
            ("log", "nowhere"),
            ("log/a/b", "nowhere"),
            ("cellar/debug/x", "/applications/home/containers/cellar/subcontainers/debug/subcontainers/x"),
            ("v1/devices/me/telemetry", "/applications/home/containers/telemetry"),
            ("tele/boiler/SENSOR", "/applications/home/containers/plugs/subcontainers/boiler"),
            ("application/7/device/a0/event/up", "/applications/home/containers/7/subcontainers/a0"),
            ("old/x/y", "/applications/archive/containers/x/subcontainers/y of others"),
        ] {
            assert_eq!(place(&rules, "/m2m/applications/home", topic), expected, "{topic}");
        }
        for (from, to, why) in [
            ("a/#/b", "x", "last level"),
            ("a+", "x", "whole level"),
            ("a//b", "x", "empty level"),
            ("a/+", "+/+", "more wildcards"),
            ("a/+", "#", "more wildcards"),
        ] {
            let error = TopicRules::new(&[], &[rule(from, to)]).expect_err("an invalid rule");
            assert!(error.to_string().contains(why), "{error}");
        }
    }
}
