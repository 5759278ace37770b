//! The resource `progress` of a campaign that is decided at each contact. Its size does not depend on the number of devices.

use super::{
    elements::{parameters, text, texts},
    stages::{Counts, End, Stages},
};
use banyan_model::{Representation, value::Element};
use std::str::FromStr;

/// The element that tells this progress from that of a campaign with a list of devices.
const PENDING: &str = "pending";

/// The progress of a campaign.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// The number of devices when they were last counted.
    pub devices: usize,
    /// The number of those that ran the target version without the command.
    pub up_to_date: usize,
    /// The sums of the results.
    pub counts: Counts,
    /// The number of changes to results. It decreases only if results are lost.
    pub changes: u64,
    /// The state of the stages.
    pub stages: Stages,
    /// The last position of the open stages.
    pub stage_end: Option<u64>,
    /// The last position whose turn has come.
    pub turn_end: Option<u64>,
    /// The last `round` that has taken effect.
    pub round: u32,
    /// True once the campaign has ended and no device is running its command.
    pub is_closed: bool,
    /// The reason why the campaign is blocked.
    pub why: String,
    /// Some of the failed devices, each with its fault.
    pub failures: Vec<String>,
}

impl Progress {
    /// Reads the progress; `None` if the campaign has a list of devices instead.
    pub fn read(representation: &Representation) -> Option<Progress> {
        let elements = representation.elements();
        text(elements, PENDING)?;
        let count = |name| number(elements, name).unwrap_or_default();
        Some(Progress {
            devices: count("devices"),
            up_to_date: count("upToDate"),
            counts: Counts {
                running: count("running"),
                succeeded: count("succeeded"),
                failed: count("failed"),
                skipped: count("skipped"),
            },
            changes: number(elements, "changes").unwrap_or_default(),
            stages: Stages {
                percent: count("stage"),
                added: count("stageAdded"),
                since_ms: number(elements, "since").unwrap_or_default(),
                earlier_succeeded: count("earlierSucceeded"),
                earlier_failed: count("earlierFailed"),
                end: text(elements, "end").and_then(End::parse),
            },
            stage_end: number(elements, "stageEnd"),
            turn_end: number(elements, "turnEnd"),
            round: number(elements, "round").unwrap_or_default(),
            is_closed: text(elements, "closed").is_some(),
            why: text(elements, "why").unwrap_or_default().to_owned(),
            failures: texts(elements, "failure").map(str::to_owned).collect(),
        })
    }

    /// Returns the number of devices that have had the command or do not need it.
    pub fn begun(&self) -> usize {
        let Counts { running, succeeded, failed, skipped } = self.counts;
        running + succeeded + failed + skipped + self.up_to_date
    }

    /// Returns the number of devices that wait for the command.
    pub fn pending(&self) -> usize {
        self.devices.saturating_sub(self.begun())
    }

    /// Returns the resource.
    pub fn to_representation(&self) -> Representation {
        let Progress { counts, stages, .. } = self;
        let numbers = [
            ("devices", self.devices),
            ("begun", self.begun()),
            (PENDING, self.pending()),
            ("succeeded", counts.succeeded),
            ("failed", counts.failed),
            // A device stays pending until it is reached.
            ("unreached", 0),
            ("skipped", counts.skipped),
            ("upToDate", self.up_to_date),
            ("stage", stages.percent),
            ("stageAdded", stages.added),
            ("earlierSucceeded", stages.earlier_succeeded),
            ("earlierFailed", stages.earlier_failed),
        ];
        let optional = [
            ("running", (counts.running > 0).then(|| counts.running.to_string())),
            ("end", stages.end.map(|end| end.name().to_owned())),
            ("why", Some(self.why.clone()).filter(|why| !why.is_empty())),
            ("closed", self.is_closed.then(|| "true".to_owned())),
            ("round", Some(self.round.to_string())),
            ("changes", Some(self.changes.to_string())),
            ("since", Some(stages.since_ms.to_string())),
            ("stageEnd", self.stage_end.map(|end| end.to_string())),
            ("turnEnd", self.turn_end.map(|end| end.to_string())),
        ];
        let numbers = numbers.into_iter().map(|(name, number)| (name, number.to_string()));
        let optional = optional.into_iter().filter_map(|(name, text)| Some((name, text?)));
        let failures = self.failures.iter().map(|failure| ("failure", failure.clone()));
        parameters(numbers.chain(optional).chain(failures))
    }
}

fn number<T: FromStr>(elements: &[Element], name: &str) -> Option<T> {
    text(elements, name)?.parse().ok()
}
