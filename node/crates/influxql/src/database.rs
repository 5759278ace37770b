//! Maps databases, measurements, fields and tags to containers and the names of their readings.

use crate::{Error, syntax::Filter};
use banyan_model::{internal::matches_label, query::fleet::is_pattern};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// The container of a bucket whose name has only an application.
pub const CONTAINER_DEFAULT: &str = "metrics";
/// The field of a reading without a name.
const UNNAMED: &str = "value";
const APPLICATION: &str = "application";
const UNIT: &str = "unit";
/// Maximum number of fleet queries for the containers that a statement lists. For more, one query reads all containers.
const PATTERNS_MAX: usize = 256;

/// No value is empty.
pub(crate) type Tags = BTreeMap<String, String>;

/// The containers that the parameter `db` names.
#[derive(Clone, Debug)]
pub struct Database {
    pub(crate) name: String,
    pattern: String,
    layout: Layout,
}

#[derive(Clone, Debug)]
enum Layout {
    /// A container is a measurement, and each name is a field.
    Containers,
    /// The names have the measurement, the field and the tags, except for a tag that names the container.
    Bucket { container_tag: Option<String> },
}

/// Where the readings with one name and unit belong.
pub(crate) struct Series<'a> {
    pub(crate) measurement: &'a str,
    pub(crate) field: Cow<'a, str>,
    pub(crate) tags: Tags,
    /// The measurement and the field with their dot, if any dot may be the one between them.
    stem: Option<&'a str>,
}

impl Database {
    /// Parses a pattern such as `+/energy`, or the bucket of InfluxDB writes.
    ///
    /// # Errors
    /// The name is neither.
    pub fn parse(name: &str) -> Result<Database, Error> {
        let is_bucket = !name.contains(['+', '#']);
        if !is_pattern(name) || is_bucket && name.split('/').any(str::is_empty) {
            return Err(Error::invalid(
                "db: expected a bucket such as home/sensors, or a pattern such as +/energy or #",
            ));
        }
        if !is_bucket {
            return Ok(Database {
                name: name.to_owned(),
                pattern: name.to_owned(),
                layout: Layout::Containers,
            });
        }
        let (parent, last) = name.rsplit_once('/').unwrap_or((name, CONTAINER_DEFAULT));
        let tag =
            last.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).filter(|tag| !tag.is_empty());
        let pattern = format!("{parent}/{}", if tag.is_some() { "+" } else { last });
        let layout = Layout::Bucket { container_tag: tag.map(str::to_owned) };
        Ok(Database { name: name.to_owned(), pattern, layout })
    }

    pub(crate) fn everything() -> Database {
        Database { name: "#".to_owned(), pattern: "#".to_owned(), layout: Layout::Containers }
    }

    /// Returns the name of the bucket whose container has this label.
    pub(crate) fn name_of(container: &str) -> &str {
        match container.split_once('/') {
            Some((application, CONTAINER_DEFAULT)) => application,
            _ => container,
        }
    }

    /// Returns the pattern of all its containers.
    pub fn pattern(&self) -> &str {
        &self.pattern
    }

    /// Returns true unless the name is a pattern.
    pub fn is_bucket(&self) -> bool {
        matches!(self.layout, Layout::Bucket { .. })
    }

    pub(crate) fn contains(&self, container: &str) -> bool {
        matches_label(&self.pattern, container)
    }

    /// Returns disjoint patterns that cover the containers which a filter can select.
    pub(crate) fn patterns(&self, filter: &Filter) -> Vec<String> {
        let is_level = |value: &&str| !value.is_empty() && !value.contains(['/', '+', '#']);
        let values = |tag: &str| {
            let values = filter.condition.as_ref()?.required_values(tag)?;
            values.iter().all(is_level).then_some(values)
        };
        let patterns: Option<BTreeSet<String>> = match &self.layout {
            Layout::Bucket { container_tag: None } => None,
            Layout::Bucket { container_tag: Some(tag) } => values(tag).map(|values| {
                // Release 0.4.0 took the braces literally, so that container may have all values of the tag.
                let literal = format!("{{{tag}}}");
                let parent = self.pattern.trim_end_matches('+');
                values.into_iter().chain([&*literal]).map(|value| format!("{parent}{value}")).collect()
            }),
            Layout::Containers => {
                let (first, rest) = self.pattern.split_once('/').unwrap_or(("+", "#"));
                let applications = values(APPLICATION);
                let lists =
                    filter.measurements.iter().map(|matcher| matcher.names()).collect::<Option<Vec<_>>>();
                let paths: Option<BTreeSet<&str>> = lists.map(|lists| lists.into_iter().flatten().collect());
                let paths = paths.filter(|paths| {
                    !paths.is_empty()
                        && paths.iter().all(|path| path.split('/').all(|level| is_level(&level)))
                });
                (applications.is_some() || paths.is_some()).then(|| {
                    let applications = applications.unwrap_or_else(|| [first].into());
                    let paths = paths.unwrap_or_else(|| [rest].into());
                    let pairs = applications
                        .iter()
                        .flat_map(|first| paths.iter().map(move |rest| format!("{first}/{rest}")));
                    pairs.take(PATTERNS_MAX + 1).collect()
                })
            }
        };
        let patterns = patterns.filter(|patterns| patterns.len() <= PATTERNS_MAX);
        patterns.map_or_else(|| vec![self.pattern.clone()], Vec::from_iter)
    }

    /// Returns the names of the readings that have these fields; empty if any name may.
    pub(crate) fn names(&self, fields: &[String]) -> Vec<String> {
        if self.is_bucket() {
            return Vec::new();
        }
        let unnamed = fields.iter().any(|field| field == UNNAMED).then(String::new);
        fields.iter().cloned().chain(unnamed).collect()
    }

    pub(crate) fn series<'a>(
        &self,
        container: &'a str,
        name: Option<&'a str>,
        unit: Option<&str>,
    ) -> Series<'a> {
        let name = name.unwrap_or(UNNAMED);
        let mut series = Series { measurement: container, field: name.into(), tags: Tags::new(), stem: None };
        let own_tag = match &self.layout {
            Layout::Containers => {
                container.split_once('/').filter(|(first, _)| !first.is_empty()).map(|(first, path)| {
                    series.measurement = path;
                    (APPLICATION, first)
                })
            }
            Layout::Bucket { container_tag } => {
                let (parent, last) = container.rsplit_once('/').unwrap_or_default();
                let tagged = name.strip_suffix('}').and_then(|rest| rest.split_once('{'));
                let (stem, tags) = tagged
                    .and_then(|(stem, list)| Some((stem, parse_tags(list)?)))
                    .unwrap_or((name, Tags::new()));
                let default =
                    if container_tag.is_some() { parent.rsplit('/').next().unwrap_or(parent) } else { last };
                // Release 0.4.0 took the braces of a tag literally.
                if container_tag.is_some() && !last.starts_with('{') {
                    (series.measurement, series.field) = split_escaped(stem, default);
                } else {
                    let (measurement, field) = stem.rsplit_once('.').unwrap_or((default, stem));
                    (series.measurement, series.field, series.stem) = (measurement, field.into(), Some(stem));
                }
                series.tags = tags;
                container_tag.as_deref().map(|tag| (tag, last))
            }
        };
        for (key, value) in own_tag.into_iter().chain(unit.map(|unit| (UNIT, unit))) {
            series.tags.entry(key.to_owned()).or_insert_with(|| value.to_owned());
        }
        series
    }
}

impl Series<'_> {
    /// Returns true if the filter selects the measurement. A stored name does not show which of its dots ends the
    /// measurement, so one that the filter names takes precedence over the last dot.
    pub(crate) fn select_measurement(&mut self, filter: &Filter) -> bool {
        let is_selected = filter.has_measurement(self.measurement);
        let Some(stem) = self.stem.filter(|_| !is_selected) else { return is_selected };
        let is_named = |name: &str| {
            filter.measurements.iter().any(|matcher| matcher.names().is_some() && matcher.matches(name))
        };
        let Some((dot, _)) = stem.rmatch_indices('.').find(|(dot, _)| is_named(&stem[..*dot])) else {
            return false;
        };
        (self.measurement, self.field) = (&stem[..dot], stem[dot + 1..].into());
        true
    }
}

/// Returns the size of tags in memory, in bytes.
pub(crate) fn tag_bytes(tags: &Tags) -> usize {
    // The smallest node of a map has room for eleven entries.
    (2 * tags.len()).max(11) * size_of::<[String; 2]>()
        + tags.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>()
}

/// Splits a name at its last dot that is not escaped, into the measurement and the field without its escapes.
fn split_escaped<'a>(stem: &'a str, default: &'a str) -> (&'a str, Cow<'a, str>) {
    let is_escaped =
        |dot: usize| stem[..dot].bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1;
    let dot = stem.rmatch_indices('.').map(|(dot, _)| dot).find(|dot| !is_escaped(*dot));
    let (measurement, field) = dot.map_or((default, stem), |dot| (&stem[..dot], &stem[dot + 1..]));
    if !field.contains('\\') {
        return (measurement, field.into());
    }
    let parts: Vec<String> = field.split("\\\\").map(|part| part.replace("\\.", ".")).collect();
    (measurement, parts.join("\\").into())
}

/// Parses `key=value,key=value`, with the escapes that a write adds.
fn parse_tags(list: &str) -> Option<Tags> {
    let (mut tags, mut key, mut text) = (Tags::new(), None, String::new());
    let mut characters = list.chars().chain([',']);
    while let Some(character) = characters.next() {
        match character {
            '\\' => text.push(characters.next()?),
            '=' if key.is_none() => key = Some(std::mem::take(&mut text)),
            ',' if !text.is_empty() => _ = tags.insert(key.take()?, std::mem::take(&mut text)),
            ',' | '=' => return None,
            literal => text.push(literal),
        }
    }
    text.is_empty().then_some(tags)
}
