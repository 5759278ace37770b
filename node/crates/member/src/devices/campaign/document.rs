//! The progress of a campaign with a list of devices, as elements of a management object.

use super::{
    plan::{self, Run},
    selection::Selection,
};
use banyan_model::{Representation, value::Element};
use banyan_registry::campaign::{
    elements::{parameters, text, texts},
    stages::End,
};

/// Maximum number of failures listed in the progress.
pub(super) const FAILURES_MAX: usize = 20;

/// The progress of a campaign, with diagnostics for the operator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    pub(super) plan: plan::Progress,
    /// Reason why the campaign is blocked; otherwise the result of `remark`.
    pub(super) why: String,
    /// True once the members of the group are stored below the campaign, or the selected devices are counted.
    pub(super) has_roster: bool,
    pub(super) selection: Selection,
    failures: Vec<Failure>,
    skips: Vec<Failure>,
    /// The addresses of the last devices that were not reached.
    unreached: Vec<String>,
}

/// A member that failed or was skipped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    pub(super) device: String,
    pub(super) why: String,
}

impl Progress {
    pub(super) fn add_failure(&mut self, failure: Failure) {
        push_newest(&mut self.failures, failure);
    }

    pub(super) fn add_skip(&mut self, skip: Failure) {
        push_newest(&mut self.skips, skip);
    }

    pub(super) fn add_unreached(&mut self, device: String) {
        push_newest(&mut self.unreached, device);
    }

    /// Returns the `why` of a campaign that is not blocked: once it has ended, the members that it has left out.
    pub(super) fn remark(&self) -> String {
        let plan::Progress { devices, unreached, skipped, end, .. } = self.plan;
        let incomplete = (end == Some(End::Finished) && unreached > 0).then(|| {
            format!("{unreached} of {devices} devices were not reached, so they need another campaign")
        });
        let last_skip = self.skips.first().filter(|_| end.is_some());
        let skip =
            last_skip.map(|Failure { device, why }| format!("{skipped} skipped, last {device}: {why}"));
        incomplete.into_iter().chain(skip).collect::<Vec<_>>().join("; ")
    }

    pub(super) fn to_representation(&self) -> Representation {
        let plan::Progress {
            devices,
            begun,
            succeeded,
            failed,
            unreached,
            skipped,
            up_to_date,
            running,
            retries,
            end,
        } = &self.plan;
        let run =
            |Run { device, tries, since, instance }: &Run| format!("{device}:{tries}:{since}:{instance}");
        let running: Vec<String> = running.iter().map(run).collect();
        let retries: Vec<String> =
            retries.iter().map(|(device, tries)| format!("{device}:{tries}")).collect();
        let end = end.map_or("", End::name);
        let line = |Failure { device, why }: &Failure| format!("{device}: {why}");
        let failures = self.failures.iter().map(|failure| ("failure", line(failure)));
        let skips = self.skips.iter().map(|skip| ("skip", line(skip)));
        let counts = [
            ("devices", devices),
            ("begun", begun),
            ("succeeded", succeeded),
            ("failed", failed),
            ("unreached", unreached),
            ("skipped", skipped),
            ("upToDate", up_to_date),
        ];
        let counts = counts.into_iter().map(|(name, count)| (name, count.to_string()));
        // No name contains a slash.
        let names: String =
            self.selection.names.iter().map(|(device, name)| format!("{device}/{name}/")).collect();
        let texts = [
            ("end", end.to_owned()),
            ("why", self.why.clone()),
            ("roster", if self.has_roster { "stored" } else { "" }.to_owned()),
            ("running", running.join(" ")),
            ("again", retries.join(" ")),
            ("cursor", self.selection.cursor.as_ref().map(|cursor| format!("@{cursor}")).unwrap_or_default()),
            ("names", names),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
        let unreached = self.unreached.iter().map(|device| ("unreachedDevice", device.clone()));
        parameters(counts.chain(texts).chain(failures).chain(skips).chain(unreached))
    }
}

/// Adds an entry to a list that keeps the newest ones, newest first.
fn push_newest<T>(list: &mut Vec<T>, entry: T) {
    list.insert(0, entry);
    list.truncate(FAILURES_MAX);
}

/// Reads the progress that [`Progress::to_representation`] wrote.
pub(super) fn progress(representation: &Representation) -> Progress {
    let elements = representation.elements();
    let words = |name| text(elements, name).unwrap_or_default().split(' ');
    let count = |name| text(elements, name).and_then(|text| text.parse().ok()).unwrap_or_default();
    let run = |word: &str| {
        let mut parts = word.splitn(4, ':');
        Some(Run {
            device: parts.next()?.parse().ok()?,
            tries: parts.next()?.parse().ok()?,
            since: parts.next()?.parse().ok()?,
            instance: parts.next()?.to_owned(),
        })
    };
    let retry = |word: &str| {
        let (device, tries) = word.split_once(':')?;
        Some((device.parse().ok()?, tries.parse().ok()?))
    };
    let failure = |element: &Element| {
        let (device, why) = element.text.split_once(": ")?;
        Some(Failure { device: device.to_owned(), why: why.to_owned() })
    };
    let mut names = text(elements, "names").unwrap_or_default().split('/');
    let name = || Some((names.next()?.parse().ok()?, names.next()?.to_owned()));
    Progress {
        selection: Selection {
            cursor: text(elements, "cursor").map(|cursor| cursor.trim_start_matches('@').to_owned()),
            names: std::iter::from_fn(name).collect(),
        },
        plan: plan::Progress {
            devices: count("devices"),
            begun: count("begun"),
            succeeded: count("succeeded"),
            failed: count("failed"),
            unreached: count("unreached"),
            skipped: count("skipped"),
            up_to_date: count("upToDate"),
            running: words("running").filter_map(run).collect(),
            retries: words("again").filter_map(retry).collect(),
            end: text(elements, "end").and_then(End::parse),
        },
        why: text(elements, "why").unwrap_or_default().to_owned(),
        has_roster: text(elements, "roster").is_some(),
        failures: elements.iter().filter(|element| element.name == "failure").filter_map(failure).collect(),
        skips: elements.iter().filter(|element| element.name == "skip").filter_map(failure).collect(),
        unreached: texts(elements, "unreachedDevice").map(str::to_owned).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::ResourceType;

    #[test]
    fn progress_is_read_as_it_was_written() {
        let run = |device, instance: &str| Run { device, tries: 1, since: 7, instance: instance.to_owned() };
        let plan = plan::Progress {
            devices: 9,
            begun: 5,
            succeeded: 2,
            failed: 1,
            unreached: 2,
            skipped: 3,
            up_to_date: 4,
            running: vec![run(3, "00ab"), run(4, "")],
            retries: vec![(2, 1)],
            end: Some(End::Stopped),
        };
        let mut written =
            Progress { plan, why: "no group".to_owned(), has_roster: true, ..Progress::default() };
        written.selection = Selection {
            cursor: Some(String::new()),
            names: [(3, "a b".to_owned()), (5, "7".to_owned())].into(),
        };
        written.add_skip(Failure { device: "a".to_owned(), why: "it was deleted".to_owned() });
        written.add_unreached("b".to_owned());
        for device in 0..30 {
            written.add_failure(Failure { device: device.to_string(), why: "9010: gone".to_owned() });
        }
        assert_eq!(written.failures.len(), FAILURES_MAX);
        assert_eq!(progress(&written.to_representation()), written);
        assert_eq!(progress(&Representation::new(ResourceType::Parameters)), Progress::default());
    }
}
