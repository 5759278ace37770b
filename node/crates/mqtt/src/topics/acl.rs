//! Access control lists in the syntax of Mosquitto's `acl_file`.
//!
//! As in Mosquitto, a user's own lines decide first, and the patterns only if no own line does. Within each of the two groups,
//! `deny` takes precedence. Everything else is denied.

use super::levels::LevelFilter;
use std::{collections::HashMap, sync::Arc};

/// What a client wants to do with a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    Read,
    Write,
}

/// A parsed list.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Acl {
    users: HashMap<Box<str>, Arc<[Line]>>,
    patterns: Vec<Line>,
}

/// The lines that apply to one connection.
#[derive(Clone, Debug)]
pub(super) struct Permissions {
    own: Arc<[Line]>,
    /// The patterns, with the user name and the client ID filled in.
    patterns: Box<[Line]>,
}

/// A `topic` or `pattern` line.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Line {
    effect: Effect,
    filter: LevelFilter,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    Allow(Access),
    AllowBoth,
    Deny,
}

impl Acl {
    /// Parses a list. An error starts with the line number.
    pub(super) fn parse(text: &str) -> Result<Acl, String> {
        let mut users: HashMap<&str, Vec<Line>> = HashMap::new();
        let mut patterns = Vec::new();
        let mut user = None;
        for (number, line) in (1..).zip(text.strip_prefix('\u{feff}').unwrap_or(text).lines()) {
            let line = line.trim_ascii();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let error = |why: String| format!("{number}: {why}");
            match split_word(line) {
                ("user", "") => return Err(error("the user name is missing".to_owned())),
                ("user", name) => user = Some(name),
                ("pattern", rest) => patterns.push(Line::parse(rest).map_err(error)?),
                ("topic", rest) => {
                    let line = Line::parse(rest).map_err(error)?;
                    // Lines before the first user are for anonymous clients, and no member of a space is anonymous.
                    if let Some(user) = user {
                        users.entry(user).or_default().push(line);
                    }
                }
                // The word is not shown, because the file may be a password file that was configured by mistake.
                _ => return Err(error("expected a line that starts with user, topic or pattern".to_owned())),
            }
        }
        Ok(Acl {
            users: users.into_iter().map(|(user, lines)| (user.into(), lines.into())).collect(),
            patterns,
        })
    }

    pub(super) fn permissions(&self, user: &str, client_id: &str) -> Permissions {
        let own = self.users.get(user).cloned().unwrap_or_default();
        // A wildcard in a name would widen a pattern. Mosquitto then ignores all patterns, too.
        if user.contains(['+', '#']) || client_id.contains(['+', '#']) {
            return Permissions { own, patterns: Box::default() };
        }
        let mut patterns = Vec::with_capacity(self.patterns.len());
        for Line { effect, filter } in &self.patterns {
            let template = filter.as_str();
            let parts: Vec<String> = template.split("%u").map(|part| part.replace("%c", client_id)).collect();
            let text = parts.join(user);
            // A name must not reach into the topics of another name, or turn a pattern into one for `$SYS` or `$apps`.
            let is_widened = text.split('/').count() != filter.levels().count()
                || text.starts_with('$') && !template.starts_with('$');
            // If the names make the filter invalid, it matches no topic.
            if let Ok(filter) = LevelFilter::parse(&text)
                && (*effect == Effect::Deny || !is_widened)
            {
                patterns.push(Line { effect: *effect, filter });
            }
        }
        Permissions { own, patterns: patterns.into() }
    }
}

impl Line {
    /// Parses the text after `topic` or `pattern`. A single word is the topic, even if it is `read`.
    fn parse(text: &str) -> Result<Line, String> {
        let (effect, topic) = match split_word(text) {
            ("", _) => return Err("the topic is missing".to_owned()),
            (topic, "") | ("readwrite", topic) => (Effect::AllowBoth, topic),
            ("read", topic) => (Effect::Allow(Access::Read), topic),
            ("write", topic) => (Effect::Allow(Access::Write), topic),
            ("deny", topic) => (Effect::Deny, topic),
            (word, _) => return Err(format!("{word:?}: expected read, write, readwrite or deny")),
        };
        Ok(Line { effect, filter: LevelFilter::parse(topic).map_err(|error| error.to_string())? })
    }

    fn grants(&self, access: Access) -> bool {
        self.effect == Effect::AllowBoth || self.effect == Effect::Allow(access)
    }
}

impl Permissions {
    pub(super) fn allows(&self, access: Access, topic: &str) -> bool {
        decide(&self.own, access, topic).or_else(|| decide(&self.patterns, access, topic)).unwrap_or(false)
    }

    /// Returns true if the client may read at least one topic that matches a filter.
    pub(super) fn may_read_any(&self, filter: &LevelFilter) -> bool {
        let levels_max = self.levels_max();
        let grants = self.lines().filter(|line| line.grants(Access::Read));
        grants
            .filter_map(|line| line.filter.common_selection(filter))
            .any(|granted| granted.general_topics(levels_max).any(|topic| self.allows(Access::Read, &topic)))
    }

    /// Returns true if the client may read every topic that matches a filter.
    pub(super) fn may_read_all(&self, filter: &LevelFilter) -> bool {
        let levels_max = self.levels_max();
        let is_readable = |part: &LevelFilter| {
            part.general_topics(levels_max).all(|topic| self.allows(Access::Read, &topic))
        };
        // The user's own lines can override a pattern that denies.
        let denials = self.lines().filter(|line| line.effect == Effect::Deny);
        is_readable(filter)
            && denials
                .filter_map(|line| line.filter.common_selection(filter))
                .all(|denied| is_readable(&denied))
    }

    fn lines(&self) -> impl Iterator<Item = &Line> {
        self.own.iter().chain(&self.patterns)
    }

    /// Returns the number of levels beyond which the lines do not distinguish the lengths of topics.
    fn levels_max(&self) -> usize {
        self.lines().map(|line| line.filter.levels().count()).max().unwrap_or(0) + 1
    }
}

/// Returns the decision of one group of lines, or `None` if no line applies.
fn decide(lines: &[Line], access: Access, topic: &str) -> Option<bool> {
    if lines.iter().any(|line| line.effect == Effect::Deny && line.filter.selects(topic)) {
        return Some(false);
    }
    lines.iter().any(|line| line.grants(access) && line.filter.selects(topic)).then_some(true)
}

/// Returns the first word of a text and the rest.
fn split_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_ascii()))
}
