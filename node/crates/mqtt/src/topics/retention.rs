//! How many messages of a topic are kept, for how long, and whether they have readings.

use super::{invalid_setting, levels::LevelFilter};
use crate::config::Mqtt;
use banyan_codec::internal::message_options;
use banyan_edge_core::config::ConfigError;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;
/// Only the latest birth message is served under `$sparkplug`, and the original has the readings.
const CERTIFICATES: Retention =
    Retention { instances_max: 1, age_seconds_max: 0, bytes_max: 0, has_readings: false };
/// The aliases in Sparkplug data are resolved with the latest birth message, which can be much older.
const BIRTHS: Retention =
    Retention { instances_max: 1_000, age_seconds_max: 0, bytes_max: 0, has_readings: true };
/// Number of instances of a topic in `mqtt.ignored_topics`.
const IGNORED_INSTANCES_MAX: u64 = 10;

/// How the messages of a topic are kept. The limits apply when the container is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Retention {
    /// Maximum number of instances. With 0, only the limit of the cluster's policy applies.
    pub instances_max: u64,
    /// Maximum age of an instance. With 0, only the limit of the cluster's policy applies.
    pub age_seconds_max: u64,
    /// Maximum size of the instances. With 0, only the limit of the cluster's policy applies.
    pub bytes_max: u64,
    /// True if queries for readings include the message.
    pub has_readings: bool,
}

/// The rules from the settings and the built-in ones, of which the first match applies.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct RetentionRules {
    rules: Vec<(LevelFilter, Retention, Option<String>)>,
    other_topics: Retention,
}

impl RetentionRules {
    pub(super) fn new(settings: &Mqtt) -> Result<RetentionRules, ConfigError> {
        let seconds = |days: u32| u64::from(days) * SECONDS_PER_DAY;
        let age_seconds_max = seconds(settings.age_days_max);
        let mut rules = vec![(LevelFilter::parse("$sparkplug/#")?, CERTIFICATES, None)];
        let parse = |setting, text| {
            LevelFilter::parse(text).map_err(|error| invalid_setting(setting, text, error.why))
        };
        for rule in &settings.keep {
            let retention = Retention {
                instances_max: rule.instances_max.map_or(0, u64::from),
                age_seconds_max: rule
                    .age_seconds_max
                    .map(u64::from)
                    .or(rule.age_days_max.map(seconds))
                    .unwrap_or(age_seconds_max),
                bytes_max: rule.bytes_max.unwrap_or(0),
                has_readings: rule.readings.unwrap_or(true),
            };
            if let Some(options) = &rule.import_options {
                message_options(options)
                    .map_err(|error| invalid_setting("mqtt.keep.import_options", options, &error.info))?;
            }
            rules.push((parse("mqtt.keep.topics", &rule.topics)?, retention, rule.import_options.clone()));
        }
        let ignored = Retention {
            instances_max: IGNORED_INSTANCES_MAX,
            age_seconds_max,
            bytes_max: 0,
            has_readings: false,
        };
        for filter in &settings.ignored_topics {
            rules.push((parse("mqtt.ignored_topics", filter)?, ignored, None));
        }
        for filter in ["spBv1.0/+/NBIRTH/+", "spBv1.0/+/DBIRTH/+/+"] {
            for prefix in ["", "+/", "$apps/+/"] {
                rules.push((LevelFilter::parse(&format!("{prefix}{filter}"))?, BIRTHS, None));
            }
        }
        let other_topics = Retention { instances_max: 0, age_seconds_max, bytes_max: 0, has_readings: true };
        Ok(RetentionRules { rules, other_topics })
    }

    /// Returns the retention and the import options of a topic as it was published.
    pub(super) fn of(&self, topic: &str) -> (Retention, Option<String>) {
        let rule = self.rules.iter().find(|(filter, ..)| filter.matches(topic));
        rule.map_or((self.other_topics, None), |(_, retention, options)| (*retention, options.clone()))
    }
}
