//! The rules of `[[mqtt.topics]]`, which rename topics before they are mapped to containers.

use super::{
    APPLICATIONS, SHARED, SPARKPLUG, SYSTEM,
    levels::{LevelFilter, first_level},
};
use crate::config::RenamedTopic;
use banyan_edge_core::config::TopicRulesError;

/// The rules, of which the first applicable one renames a topic.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct Renames(Vec<Rename>);

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Rename {
    from: LevelFilter,
    to: LevelFilter,
    /// True if the device's topic can be reconstructed from the replacement topic.
    is_reversible: bool,
}

impl Renames {
    pub(super) fn new(rules: &[RenamedTopic]) -> Result<Renames, TopicRulesError> {
        let rules = rules.iter().map(|rule| {
            let from = LevelFilter::parse(&rule.from)?;
            let to = LevelFilter::parse(&rule.to)?;
            if to.count("+") > from.count("+") || to.count("#") > from.count("#") {
                let why = "has more wildcards than the filter that it replaces";
                return Err(TopicRulesError { topic: rule.to.clone(), why });
            }
            let is_reversible = ["+", "#"].iter().all(|wildcard| from.count(wildcard) == to.count(wildcard));
            Ok(Rename { from, to, is_reversible })
        });
        rules.collect::<Result<_, _>>().map(Renames)
    }

    /// Returns the rule that applies to a topic, and the replacement topic.
    pub(super) fn apply(&self, topic: &str, is_in_space: bool) -> Option<(&Rename, String)> {
        self.0.iter().find_map(|rule| Some((rule, rule.replace(topic, is_in_space)?)))
    }

    /// Returns the rules whose original topics can be delivered to wildcard subscriptions.
    pub(super) fn reversible(&self) -> impl Iterator<Item = &Rename> {
        self.0.iter().filter(|rule| rule.is_reversible)
    }
}

impl Rename {
    /// Returns the replacement for a topic or a filter. A rule never leads to a topic of the server, or out of a space, whose
    /// members act as its root.
    fn replace(&self, topic: &str, is_in_space: bool) -> Option<String> {
        substitute(&self.from, topic, &self.to).filter(|replacement| match first_level(replacement) {
            SYSTEM | SHARED | SPARKPLUG => false,
            APPLICATIONS => !is_in_space,
            _ => true,
        })
    }

    /// Returns a filter that matches the replacements of all topics that match `filter`.
    pub(super) fn replace_filter(&self, filter: &LevelFilter, is_in_space: bool) -> Option<String> {
        self.replace(self.from.intersection(filter)?.as_str(), is_in_space)
    }

    /// Returns the topic that this rule would replace by `replacement`.
    pub(super) fn reverse(&self, replacement: &str) -> Option<String> {
        substitute(&self.to, replacement, &self.from)
    }

    /// Returns true if the replacement topics start with `$apps`.
    pub(super) fn is_absolute(&self) -> bool {
        first_level(self.to.as_str()) == APPLICATIONS
    }

    /// Returns true if the rule is for topics with a leading or trailing slash, such as `/#`.
    pub(super) fn has_outer_slash(&self) -> bool {
        self.from.as_str().starts_with('/') || self.from.as_str().ends_with('/')
    }
}

/// Fills the wildcards of `template` with the levels that the wildcards of `filter` match in `topic`. Returns `None` if the topic
/// does not match, or if no level remains.
fn substitute(filter: &LevelFilter, topic: &str, template: &LevelFilter) -> Option<String> {
    if !filter.matches(topic) {
        return None;
    }
    let fixed = filter.levels().filter(|level| *level != "#").count();
    let mut matched = filter.levels().zip(topic.split('/')).filter(|(wanted, _)| *wanted == "+");
    let mut levels = Vec::new();
    for level in template.levels() {
        match level {
            "+" => levels.extend(matched.next().map(|(_, level)| level)),
            "#" => levels.extend(topic.split('/').skip(fixed)),
            level => levels.push(level),
        }
    }
    (!levels.is_empty()).then(|| levels.join("/"))
}
