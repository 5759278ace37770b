//! The syntax and the matching rules of topic filters (MQTT 5, 4.7).

use super::check_text;
use banyan_edge_core::config::TopicRulesError;

/// A valid topic filter, independent of any client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LevelFilter(Box<str>);

impl LevelFilter {
    /// Parses a filter.
    ///
    /// # Errors
    /// The filter is invalid.
    pub fn parse(text: &str) -> Result<LevelFilter, TopicRulesError> {
        let error = |why| TopicRulesError { topic: text.to_owned(), why };
        check_text(text).map_err(error)?;
        if text.split('/').rev().skip(1).any(|level| level == "#") {
            return Err(error("# must be the last level"));
        }
        if text.split('/').any(|level| level.len() > 1 && level.contains(['+', '#'])) {
            return Err(error("a wildcard must be a whole level"));
        }
        Ok(LevelFilter(text.into()))
    }

    /// Returns true if the levels of a topic match, as for a rule in the settings: a leading wildcard also matches `$`.
    /// `a/#` matches `a`, too.
    pub fn matches(&self, topic: &str) -> bool {
        let mut levels = topic.split('/');
        for wanted in self.levels() {
            if wanted == "#" {
                return true;
            }
            if levels.next().is_none_or(|level| wanted != "+" && wanted != level) {
                return false;
            }
        }
        levels.next().is_none()
    }

    /// Returns true if a subscription to this filter receives the topic: a leading wildcard does not match `$` (MQTT-4.7.2-1).
    pub(super) fn selects(&self, topic: &str) -> bool {
        !self.hides(topic) && self.matches(topic)
    }

    fn hides(&self, topic: &str) -> bool {
        topic.starts_with('$') && self.0.starts_with(['+', '#'])
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn levels(&self) -> std::str::Split<'_, char> {
        self.0.split('/')
    }

    pub(super) fn has_wildcard(&self) -> bool {
        self.0.contains(['+', '#'])
    }

    pub(super) fn count(&self, wildcard: &str) -> usize {
        self.levels().filter(|level| *level == wildcard).count()
    }

    /// Returns the filter for the topics that [match](LevelFilter::matches) both filters, or `None` if there are none.
    pub(super) fn intersection(&self, other: &LevelFilter) -> Option<LevelFilter> {
        let mut ours = self.levels();
        let mut theirs = other.levels();
        let mut common = Vec::new();
        loop {
            match (ours.next(), theirs.next()) {
                (Some("#"), level) => break common.extend(level.into_iter().chain(theirs)),
                (level, Some("#")) => break common.extend(level.into_iter().chain(ours)),
                (None, None) => break,
                (Some("+"), Some(level)) | (Some(level), Some("+")) => common.push(level),
                (Some(one), Some(other)) if one == other => common.push(one),
                _ => return None,
            }
        }
        Some(LevelFilter(common.join("/").into()))
    }

    /// Returns the filter for the topics that both filters [select](LevelFilter::selects), or `None` if there are none.
    pub(super) fn common_selection(&self, other: &LevelFilter) -> Option<LevelFilter> {
        if self.hides(&other.0) || other.hides(&self.0) { None } else { self.intersection(other) }
    }

    /// Returns the most general matching topic of each length, up to `levels_max` levels but at least one topic. Its variable
    /// levels are `+`, which only a wildcard matches. Another filter that matches such a topic therefore matches all topics of
    /// that length that this filter does.
    pub(super) fn general_topics(&self, levels_max: usize) -> impl Iterator<Item = String> {
        let fixed: Vec<&str> = self.levels().filter(|level| *level != "#").collect();
        let added_max = if self.0.ends_with('#') { levels_max.saturating_sub(fixed.len()).max(1) } else { 0 };
        let topics =
            (0..=added_max).map(move |added| [fixed.as_slice(), &vec!["+"; added]].concat().join("/"));
        topics.filter(|topic| !topic.is_empty())
    }
}

/// Returns the first level of a topic or a filter.
pub(super) fn first_level(topic: &str) -> &str {
    topic.split_once('/').map_or(topic, |(first, _)| first)
}
