//! The filter of a subscription: which patterns match its containers, and under which topic each container is delivered.
//!
//! A message is delivered under a topic that maps to its container when the subscriber publishes to it. If a rule in the settings
//! maps to the container, the rule's topic is used, because devices know that one.

use super::{
    APPLICATIONS, QUEUE, SHARED, SYSTEM, check_text,
    escape::shorten,
    levels::{LevelFilter, first_level},
    namespace::{Namespace, absolute_topic},
    rename::Rename,
};
use banyan_broker::address::{self, ONE, REST, SEPARATOR};
use banyan_model::Entity;
use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

/// A parsed topic filter. It is the same for all clients with the same owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Filter {
    namespace: Arc<Namespace>,
    share: Option<Box<str>>,
    /// The filter without `$share` and the group.
    levels: LevelFilter,
    patterns: Box<[(Entity, String)]>,
}

impl Filter {
    pub(super) fn new(namespace: &Arc<Namespace>, text: &str) -> Result<Filter, &'static str> {
        check_text(text)?;
        let (share, text) = match text.split_once('/') {
            Some((QUEUE, filter)) if namespace.rules.has_emqx_topics => shared(QUEUE, filter)?,
            _ => split_share(text)?,
        };
        namespace.rules.check_supported(text)?;
        let levels = LevelFilter::parse(text).map_err(|error| error.why)?;
        let patterns = if first_level(text) == SYSTEM {
            Vec::new()
        } else if levels.has_wildcard() {
            wildcard_patterns(namespace, &levels)?
        } else {
            let destination = namespace.destination(text)?;
            vec![(destination.entity, destination.address)]
        };
        let namespace = Arc::clone(namespace);
        Ok(Filter { namespace, share: share.map(Box::from), levels, patterns: patterns.into() })
    }

    /// Returns the entity whose topics the filter selects.
    pub(crate) fn owner(&self) -> &Entity {
        &self.namespace.owner
    }

    /// Returns the name of the group, if the subscription is shared.
    pub fn share(&self) -> Option<&str> {
        self.share.as_deref()
    }

    /// Returns the [patterns](banyan_broker::address) of the matching containers, each with the entity that reads them. They can
    /// match other containers too. The patterns of one entity do not overlap. A `$SYS` filter has none.
    pub fn patterns(&self) -> &[(Entity, String)] {
        &self.patterns
    }

    /// Returns the topic under which a message in the container at `address` is delivered, or `None` if the filter does not match.
    /// `full_topic` is the message's [`Destination::full_topic`](super::Destination::full_topic).
    pub fn topic(&self, address: &str, full_topic: Option<&str>) -> Option<String> {
        let (_, first_pattern) = self.patterns.first()?;
        if !self.levels.has_wildcard() {
            return (first_pattern == address).then(|| self.levels.as_str().to_owned());
        }
        let (collection, names) = address.split_once(SEPARATOR)?;
        let names = match full_topic {
            None => Cow::Borrowed(names),
            Some(full) if shorten(collection, full) == address => address::join(full.split('/')).into(),
            Some(_) => return None,
        };
        let relative = self.namespace.relative_topic(collection, &names);
        let absolute = || absolute_topic(collection, &names);
        let renamed = |has_outer_slash| {
            let rules = self.namespace.rules.renames.reversible();
            rules.filter(|rule| rule.has_outer_slash() == has_outer_slash).find_map(|rule| {
                let topic = if rule.is_absolute() {
                    rule.reverse(&absolute()?)
                } else {
                    rule.reverse(relative.as_ref()?)
                };
                topic.filter(|topic| self.delivers(topic, Some(rule)))
            })
        };
        if let Some(topic) = renamed(false) {
            return Some(topic);
        }
        if first_level(self.levels.as_str()) == APPLICATIONS {
            if let Some(topic) = absolute().filter(|topic| self.delivers(topic, None)) {
                return Some(topic);
            }
        } else if relative.as_ref().is_some_and(|topic| self.delivers(topic, None)) {
            return relative;
        }
        // A rule such as `/#` to `#` covers all containers, and must not put a slash before every topic that `#` receives.
        renamed(true)
    }

    /// Returns true if the filter matches a `$SYS` topic.
    pub fn matches_system(&self, topic: &str) -> bool {
        first_level(topic) == SYSTEM && self.levels.selects(topic)
    }

    /// Returns true if the filter matches a topic that is not stored in any container.
    pub(crate) fn matches_text(&self, topic: &str) -> bool {
        self.levels().selects(topic)
    }

    pub(super) fn levels(&self) -> &LevelFilter {
        &self.levels
    }

    /// Returns true if a topic matches, can be sent, and would be renamed by `rule`, or by no rule for `None`.
    fn delivers(&self, topic: &str, rule: Option<&Rename>) -> bool {
        self.levels.selects(topic)
            && check_text(topic).is_ok()
            && self.namespace.rename(topic).map(|(applied, _)| applied) == rule
    }
}

/// Returns the group of a shared subscription, and the remaining filter (MQTT 5, 4.8.2).
fn split_share(text: &str) -> Result<(Option<&str>, &str), &'static str> {
    let mut parts = text.splitn(3, '/');
    if parts.next() != Some(SHARED) {
        return Ok((None, text));
    }
    match (parts.next(), parts.next()) {
        (None | Some(""), _) | (_, None | Some("")) => Err("must have the form $share/<group>/<filter>"),
        (Some(group), _) if group.contains(['+', '#']) => Err("the name of a group must not contain + or #"),
        (Some(group), Some(filter)) => shared(group, filter),
    }
}

fn shared<'a>(group: &'a str, filter: &'a str) -> Result<(Option<&'a str>, &'a str), &'static str> {
    if matches!(first_level(filter), SYSTEM | SHARED) {
        return Err("$SYS and $share cannot be part of a shared subscription");
    }
    Ok((Some(group), filter))
}

/// Returns the patterns of a wildcard filter, including those of the topics that rules rename.
fn wildcard_patterns(
    namespace: &Namespace,
    levels: &LevelFilter,
) -> Result<Vec<(Entity, String)>, &'static str> {
    let rules = namespace.rules.renames.reversible();
    let replacements = rules.filter_map(|rule| rule.replace_filter(levels, namespace.is_space()));
    // A replacement without patterns is one to which this owner cannot publish either.
    let mut found: Vec<_> =
        replacements.filter_map(|filter| namespace.patterns(&filter).ok()).flatten().collect();
    let plain = namespace.patterns(levels.as_str());
    if found.is_empty() {
        return plain;
    }
    found.extend(plain.unwrap_or_default());

    // Overlapping patterns would find a retained message twice.
    let mut disjoint: BTreeMap<Entity, Vec<String>> = BTreeMap::new();
    for (entity, mut pattern) in found {
        let others = disjoint.entry(entity).or_default();
        while let Some(at) = others.iter().position(|other| overlap(other, &pattern)) {
            pattern = generalize(&others.remove(at), &pattern);
        }
        others.push(pattern);
    }
    let pairs = disjoint.into_iter().flat_map(|(entity, patterns)| std::iter::repeat(entity).zip(patterns));
    Ok(pairs.collect())
}

/// Returns true if some address matches both patterns.
fn overlap(one: &str, other: &str) -> bool {
    let mut one = address::names(one);
    let mut other = address::names(other);
    loop {
        match (one.next(), other.next()) {
            (Some(REST), _) | (_, Some(REST)) | (None, None) => return true,
            (Some(one), Some(other)) if one == other || one == ONE || other == ONE => {}
            _ => return false,
        }
    }
}

/// Returns the narrowest pattern that matches all addresses of two patterns.
fn generalize(one: &str, other: &str) -> String {
    let mut one = address::names(one);
    let mut other = address::names(other);
    let mut names = Vec::new();
    loop {
        match (one.next(), other.next()) {
            (None, None) => break,
            (None | Some(REST), _) | (_, None | Some(REST)) => break names.push(REST),
            (Some(one), Some(other)) => names.push(if one == other { one } else { ONE }),
        }
    }
    address::join(names)
}
