//! Topic filters: which subtrees contain the matching containers, and under which topic each container is delivered.
//!
//! A message is delivered under a topic that maps to its container when the subscriber publishes to it. If a rule in
//! the settings maps to the container, the rule's topic is used, because devices know that one.

use super::{
    MessageRefusal, Place, RefusalCause, TopicRules, string,
    topic::{APPLICATIONS, Filter, SERVER, container, without_outer_slashes},
};
use banyan_model::{Entity, Path, Scl};

/// The first level of a shared subscription.
const SHARED: &str = "$share";

/// A parsed topic filter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicFilter {
    /// The filter as sent.
    text: String,
    levels: Filter,
    /// Path of the client, if it is in this SCL.
    own: Option<Path>,
    scopes: Vec<Path>,
}

impl TopicFilter {
    /// Returns the roots of the subtrees that contain all matching containers. The subtrees do not overlap.
    pub fn scopes(&self) -> &[Path] {
        &self.scopes
    }

    fn has_wildcard(&self) -> bool {
        self.levels.0.iter().any(|level| is_wildcard(level))
    }

    /// Returns true if a topic with these levels matches. A leading wildcard does not match `$apps` (MQTT 3.1.1,
    /// 4.7.2).
    fn matches(&self, levels: &[&str]) -> bool {
        let is_special = levels.first().is_some_and(|first| first.starts_with('$'));
        let is_open = self.levels.0.first().is_some_and(|first| is_wildcard(first));
        !(is_special && is_open) && self.levels.matches(levels)
    }

    /// Returns a topic with the same leading and trailing slashes as the filter.
    fn topic(&self, levels: &[&str]) -> String {
        let first = if self.text.starts_with('/') { "/" } else { "" };
        let last = if self.text.ends_with('/') { "/" } else { "" };
        format!("{first}{}{last}", levels.join("/"))
    }
}

impl TopicRules {
    /// Parses a subscriber's topic filter.
    ///
    /// # Errors
    /// The filter is invalid or not supported.
    pub fn filter(&self, scl: &Scl, subscriber: &Entity, text: &str) -> Result<TopicFilter, MessageRefusal> {
        let invalid = |why: &str| MessageRefusal::new(RefusalCause::Topic, format!("topic filter: {why}"));
        let levels = Filter::parse(without_outer_slashes(text)).map_err(|error| invalid(error.why))?;
        let own = scl.local_path(&subscriber.0);
        let mut filter = TopicFilter { text: text.to_owned(), levels, own, scopes: Vec::new() };
        match filter.levels.0[0].as_str() {
            // Explorer tools also subscribe to `$SYS`, and hang if that is rejected. The filter is granted but matches
            // nothing.
            SERVER => return Ok(filter),
            SHARED => {
                let why = "shared subscriptions are not supported; subscribe without $share/";
                return Err(MessageRefusal::new(RefusalCause::Shared, why));
            }
            _ => {}
        }
        let mut scopes = if filter.has_wildcard() {
            self.scopes(&filter).map_err(invalid)?
        } else {
            match self.place(scl, subscriber, text)? {
                Place::Container { path, .. } => vec![path],
                Place::Nowhere => Vec::new(),
            }
        };
        if !scopes.iter().all(Path::is_sound) {
            return Err(invalid(
                "has too many levels, or a level that is `.`, `..`, too long or contains control characters",
            ));
        }
        // Sorting puts each path directly before its descendants.
        scopes.sort();
        for scope in scopes {
            if !filter.scopes.last().is_some_and(|above| scope.is_below_or_at(above)) {
                filter.scopes.push(scope);
            }
        }
        Ok(filter)
    }

    /// Returns the roots of the subtrees that contain the containers of a wildcard filter.
    fn scopes(&self, filter: &TopicFilter) -> Result<Vec<Path>, &'static str> {
        let own = filter.own.as_ref().map(Path::segments);
        let rules = self.renamed.iter().filter(|(from, to)| is_reversible(from, to));
        let rules = rules.filter(|(from, _)| overlap(&from.0, &filter.levels.0));
        let mut found: Vec<Path> = rules.flat_map(|(_, to)| scopes(own, &to.0).unwrap_or_default()).collect();
        match scopes(own, &filter.levels.0) {
            Ok(plain) => found.extend(plain),
            Err(why) if found.is_empty() => return Err(why),
            Err(_) => {}
        }
        Ok(found)
    }

    /// Returns the topic under which a container is delivered, or `None` if the filter does not match it.
    pub fn topic(&self, filter: &TopicFilter, container: &Path) -> Option<String> {
        if !filter.has_wildcard() {
            return filter.scopes.contains(container).then(|| filter.text.clone());
        }
        let names = names(filter.own.as_ref().map(Path::segments), container);
        let by_rules = names.iter().flat_map(|name| {
            let rules = self.renamed.iter().enumerate();
            let rules = rules.filter(|(_, (from, to))| is_reversible(from, to));
            rules.filter_map(|(number, (from, to))| Some((to.rename(name, from)?, Some(number))))
        });
        let plain = names.iter().map(|name| (name.clone(), None));
        let mut topics = by_rules.chain(plain);
        let found = topics.find(|(levels, rule)| filter.matches(levels) && self.is_topic(levels, *rule));
        found.map(|(levels, _)| filter.topic(&levels))
    }

    /// Returns true if a message published to this topic would be mapped by `rule`, or by no rule for `None`.
    fn is_topic(&self, levels: &[&str], rule: Option<usize>) -> bool {
        self.renamed.iter().position(|(from, _)| from.matches(levels)) == rule
            && !self.ignored.iter().any(|ignored| ignored.matches(levels))
            && !levels.iter().any(|level| level.contains(['+', '#', '/']) || !string::is_valid(level))
    }
}

fn is_wildcard(level: &str) -> bool {
    matches!(level, "+" | "#")
}

/// Returns true if the device's topic can be reconstructed from the replacement topic.
fn is_reversible(from: &Filter, to: &Filter) -> bool {
    ["+", "#"].iter().all(|wildcard| from.count(wildcard) == to.count(wildcard))
}

/// Returns true if some topic matches both filters.
fn overlap(one: &[String], other: &[String]) -> bool {
    match (one, other) {
        ([], []) => true,
        ([first, ..], _) | (_, [first, ..]) if first == "#" => true,
        ([first, one @ ..], [second, other @ ..]) => {
            (first == second || is_wildcard(first) || is_wildcard(second)) && overlap(one, other)
        }
        _ => false,
    }
}

/// Returns the roots of the subtrees that contain the matching containers. `own` is the client's path.
fn scopes(own: Option<&[String]>, levels: &[String]) -> Result<Vec<Path>, &'static str> {
    let fixed: Vec<&str> =
        levels.iter().map(String::as_str).take_while(|level| !is_wildcard(level)).collect();
    match (fixed.as_slice(), own) {
        ([APPLICATIONS], _) => Ok(vec![container(&["applications"], &[])]),
        ([APPLICATIONS, application, containers @ ..], _) => {
            Ok(vec![container(&["applications", application], containers)])
        }
        ([first, ..], _) if first.starts_with('$') => Err("must not start with $, except for $apps/"),
        // The client is the operator. For it, topics with one level map to the containers of sclBase.
        (_, Some([])) => {
            let of_scl = levels.len() == 1 || levels.len() == 2 && levels[1] == "#";
            let of_applications = levels.len() > 1 || levels[0] == "#";
            let mut scopes = Vec::new();
            match fixed.as_slice() {
                [] if of_scl && of_applications => scopes.push(Path::scl_base()),
                [] if of_scl => scopes.push(container(&["containers"], &[])),
                [] => scopes.push(container(&["applications"], &[])),
                [application, containers @ ..] => {
                    scopes.extend(of_scl.then(|| container(&[], &[application])));
                    scopes.extend(
                        of_applications.then(|| container(&["applications", application], containers)),
                    );
                }
            }
            Ok(scopes)
        }
        (containers, Some([collection, name])) => Ok(vec![container(&[collection, name], containers)]),
        _ => Err("must start with $apps/ because the client is not a local application"),
    }
}

/// Returns the topics that map to a container without a rule.
fn names<'a>(own: Option<&[String]>, container: &'a Path) -> Vec<Vec<&'a str>> {
    let segments = container.segments();
    let above_count = if segments.first().is_some_and(|first| first == "containers") { 0 } else { 2 };
    let Some((above, nested)) = segments.split_at_checked(above_count) else { return Vec::new() };
    let mut levels = Vec::new();
    for pair in nested.chunks(2) {
        match pair {
            [collection, name] if collection == "containers" || collection == "subcontainers" => {
                levels.push(name.as_str());
            }
            _ => return Vec::new(),
        }
    }
    if levels.first().is_none_or(|first| first.starts_with('$')) {
        return Vec::new();
    }
    let application = match above {
        [collection, application] if collection == "applications" => Some(application.as_str()),
        _ => None,
    };
    let own_name = match own {
        Some([]) if above.is_empty() => (levels.len() == 1).then(|| levels.clone()),
        Some([]) => application.map(|application| [&[application], levels.as_slice()].concat()),
        Some(own) if own == above => Some(levels.clone()),
        _ => None,
    };
    let name_of_all =
        application.map(|application| [&[APPLICATIONS, application], levels.as_slice()].concat());
    own_name.into_iter().chain(name_of_all).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{TopicRule, topic::tests::scl};

    const HOME: &str = "/m2m/applications/home";

    fn entity(address: &str) -> Entity {
        Entity(address.to_owned())
    }

    fn scopes(rules: &TopicRules, subscriber: &str, text: &str) -> String {
        match rules.filter(&scl(), &entity(subscriber), text) {
            Ok(filter) => {
                let scopes = filter.scopes.iter().map(|scope| match scope.segments() {
                    [] => "/".to_owned(),
                    _ => scope.to_string(),
                });
                scopes.collect::<Vec<_>>().join(" ")
            }
            Err(refusal) => refusal.why,
        }
    }

    #[test]
    fn a_filter_watches_only_the_subtrees_that_it_can_match() {
        let rules = TopicRules::default();
        for (subscriber, text, expected) in [
            (HOME, "#", "/applications/home"),
            (HOME, "power", "/applications/home/containers/power"),
            (HOME, "tele/+/SENSOR", "/applications/home/containers/tele"),
            (HOME, "tele/plug/#", "/applications/home/containers/tele/subcontainers/plug"),
            (HOME, "/tele/plug/", "/applications/home/containers/tele/subcontainers/plug"),
            (HOME, "$apps/#", "/applications"),
            (HOME, "$apps/+/power", "/applications"),
            (HOME, "$apps/meter/#", "/applications/meter"),
            (HOME, "$apps/meter/power", "/applications/meter/containers/power"),
            (HOME, "$SYS/#", ""),
            ("/m2m", "#", "/"),
            ("/m2m", "+/#", "/"),
            ("/m2m", "+", "/containers"),
            ("/m2m", "+/power", "/applications"),
            ("/m2m", "power", "/containers/power"),
            ("/m2m", "meter/#", "/applications/meter /containers/meter"),
            ("/m2m", "meter/+", "/applications/meter"),
            ("/m2m", "meter/power/#", "/applications/meter/containers/power"),
            ("/m2m/scls/gw", "a/#", "/scls/gw/containers/a"),
            (HOME, "a/#/b", "topic filter: # must be the last level"),
            (HOME, "a+", "topic filter: a wildcard must be a whole level"),
            (HOME, "a//b", "topic filter: has an empty level"),
            (HOME, "$other/#", "topic filter: must not start with $, except for $apps/"),
        ] {
            assert_eq!(scopes(&rules, subscriber, text), expected, "{subscriber} {text}");
        }
        assert!(scopes(&rules, "http://scl.example.com/app", "#").contains("must start with $apps/"));
        assert!(scopes(&rules, "http://scl.example.com/app", "$apps/#") == "/applications");
        let shared = rules.filter(&scl(), &entity(HOME), "$share/group/#").expect_err("not supported");
        assert_eq!(shared.cause, RefusalCause::Shared);
    }

    /// Returns the topic under which a message for one topic reaches the subscriber of a filter.
    fn heard(
        rules: &TopicRules,
        publisher: &str,
        topic: &str,
        subscriber: &str,
        text: &str,
    ) -> Option<String> {
        let Ok(Place::Container { path, .. }) = rules.place(&scl(), &entity(publisher), topic) else {
            panic!("{topic} has no container")
        };
        let filter = rules.filter(&scl(), &entity(subscriber), text).expect("a valid filter");
        let topic = rules.topic(&filter, &path);
        assert!(topic.is_none() || filter.scopes.iter().any(|scope| path.is_below_or_at(scope)), "{path}");
        topic
    }

    #[test]
    fn a_message_is_delivered_under_the_topic_that_the_subscriber_would_use() {
        let rules = TopicRules::default();
        for (publisher, topic, subscriber, text, expected) in [
            (HOME, "tele/plug", HOME, "#", Some("tele/plug")),
            (HOME, "tele/plug", HOME, "tele/+", Some("tele/plug")),
            (HOME, "tele/plug", HOME, "tele/plug/#", Some("tele/plug")),
            (HOME, "tele/plug", HOME, "+", None),
            (HOME, "tele/plug", HOME, "$apps/home/#", Some("$apps/home/tele/plug")),
            (HOME, "tele/plug", "/m2m", "#", Some("home/tele/plug")),
            (HOME, "tele/plug", "/m2m", "+/tele/#", Some("home/tele/plug")),
            (HOME, "tele/plug", "/m2m/applications/other", "#", None),
            (HOME, "tele/plug", "/m2m/applications/other", "$apps/+/tele/+", Some("$apps/home/tele/plug")),
            (HOME, "/Küche oben/t.1", HOME, "/Küche oben/#", Some("/Küche oben/t.1")),
            (HOME, "devices/messages/", HOME, "devices/+/", Some("devices/messages/")),
            ("/m2m", "power", "/m2m", "power/#", Some("power")),
            ("/m2m", "power", "/m2m", "+/#", Some("power")),
            ("/m2m", "meter/power", "/m2m", "+", None),
        ] {
            let heard = heard(&rules, publisher, topic, subscriber, text);
            assert_eq!(heard.as_deref(), expected, "{topic} to {subscriber} {text}");
        }
        let filter = rules.filter(&scl(), &entity(HOME), "$apps/#").expect("a valid filter");
        for container in ["$mqtt", "a%2Fb", "a%2B", "a%EF%BF%BF"] {
            let path = Path::parse(&format!("applications/home/containers/{container}")).expect("a path");
            assert_eq!(rules.topic(&filter, &path), None, "no topic leads to {path}");
        }
    }

    #[test]
    fn renamed_topics_are_delivered_under_their_original_names() {
        let rule = |from: &str, to: &str| TopicRule { from: from.to_owned(), to: to.to_owned() };
        let renamed = [
            rule("v1/devices/me/telemetry", "telemetry"),
            rule("tele/+/SENSOR", "plugs/+"),
            rule("application/+/device/+/event/up", "lora/+"),
            rule("old/#", "$apps/archive/#"),
        ];
        let rules = TopicRules::new(&["+/debug".to_owned()], &renamed).expect("valid rules");
        for (topic, text, expected) in [
            ("tele/boiler/SENSOR", "tele/#", Some("tele/boiler/SENSOR")),
            ("tele/boiler/SENSOR", "tele/boiler/SENSOR", Some("tele/boiler/SENSOR")),
            ("tele/boiler/SENSOR", "#", Some("tele/boiler/SENSOR")),
            ("tele/boiler/SENSOR", "plugs/+", Some("plugs/boiler")),
            ("plugs/boiler", "tele/+/SENSOR", Some("tele/boiler/SENSOR")),
            ("v1/devices/me/telemetry", "v1/#", Some("v1/devices/me/telemetry")),
            ("v1/devices/me/telemetry", "telemetry", Some("telemetry")),
            ("old/x/y", "old/#", Some("old/x/y")),
            ("old/x/y", "$apps/archive/#", Some("$apps/archive/x/y")),
            // The rule drops a topic level, so only a subscription without wildcards can receive the original topic.
            (
                "application/7/device/a0/event/up",
                "application/7/device/a0/event/up",
                Some("application/7/device/a0/event/up"),
            ),
            ("application/7/device/a0/event/up", "application/#", None),
            ("application/7/device/a0/event/up", "#", Some("lora/7")),
        ] {
            assert_eq!(heard(&rules, HOME, topic, HOME, text).as_deref(), expected, "{topic} to {text}");
        }
    }
}
