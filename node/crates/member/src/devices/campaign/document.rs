//! A campaign and its progress as elements of management objects.

use super::{
    plan::{self, End, Order, Run},
    selection::Selection,
};
use banyan_model::{Body, Representation, ResourceType, Timestamp, Value, command_values, value::Element};
use banyan_registry::{Selector, times};

/// Namespace of the elements.
const NAMESPACE: &str = "urn:banyan:campaign";
/// Attribute of a management object that contains the elements.
const ELEMENTS: &str = "##other";
/// Maximum number of failures listed in the progress; the newest are kept.
const FAILURES_MAX: usize = 20;
/// Upper limit for `atOnce`, the number of devices that execute the command concurrently.
const AT_ONCE_MAX: usize = 1_000;
/// Upper limit for `minutes`, the command timeout: one week.
const MINUTES_MAX: usize = 7 * 24 * 60;

/// A campaign as specified by the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Campaign {
    /// Address of the group; empty if the campaign has `conditions`.
    pub(super) group: String,
    /// The selector of the devices, if they are not a group.
    pub(super) conditions: Option<Vec<String>>,
    /// True if the conditions are used even if they look mistyped.
    pub(super) is_forced: bool,
    /// Name of the mgmtCmd below each device's mgmtObjs; empty if the members are mgmtCmds themselves.
    command: String,
    /// Arguments for the command.
    arguments: Vec<(String, String)>,
    /// Firmware version that devices must report after the command.
    pub(super) version: Option<String>,
    pub(super) order: Order,
    pub(super) state: State,
}

/// The state that the operator requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Running,
    /// No more devices receive the command.
    Paused,
}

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
}

/// A member that failed or was skipped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Failure {
    pub(super) device: String,
    pub(super) why: String,
}

impl Campaign {
    /// Parses a campaign, or returns a description of the first error.
    pub(super) fn read(representation: &Representation) -> Result<Campaign, String> {
        let elements = representation.elements();
        let text = |name: &str| text(elements, name);
        let number = |name: &str, default: usize, max: usize| match text(name) {
            None => Ok(default),
            Some(text) => match text.trim_end_matches('%').trim().parse() {
                Ok(number) if number <= max => Ok(number),
                _ => Err(format!("{name}: {text:?} is not an integer from 0 to {max}")),
            },
        };
        let stages = text("stages").unwrap_or("100").split([' ', ',', ';']).filter(|stage| !stage.is_empty());
        let stages = stages.map(|stage| match stage.trim_end_matches('%').parse() {
            Ok(percent @ 1..=100) => Ok(percent),
            _ => Err(format!("stages: {stage:?} is not a percentage from 1 to 100")),
        });
        let argument = |element: &Element| match element.text.split_once('=') {
            Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
            None => Err(format!("argument: {:?} is not of the form name=value", element.text)),
        };
        let arguments = elements.iter().filter(|element| element.name == "argument").map(argument);
        let state = match text("state").unwrap_or("running") {
            "running" => State::Running,
            "paused" => State::Paused,
            other => return Err(format!("state: {other:?} is neither running nor paused")),
        };
        let conditions = elements.iter().filter(|element| element.name == "where");
        let conditions: Vec<String> = conditions.map(|element| element.text.trim().to_owned()).collect();
        Selector::parse_stored(&conditions).map_err(|why| format!("where: {why}"))?;
        let group = match (text("group"), conditions.is_empty()) {
            (None, true) => return Err("group: missing".to_owned()),
            (Some(_), false) => return Err("where: cannot be combined with group".to_owned()),
            (group, _) => group.unwrap_or_default().to_owned(),
        };
        Ok(Campaign {
            group,
            conditions: (!conditions.is_empty()).then_some(conditions),
            is_forced: text("force") == Some("true"),
            command: text("command").unwrap_or_default().to_owned(),
            arguments: arguments.collect::<Result<_, _>>()?,
            version: text("version").map(str::to_owned),
            order: Order {
                at_once: number("atOnce", 50, AT_ONCE_MAX)?,
                stages: stages.collect::<Result<_, _>>()?,
                stop_above: number("stopAbove", 5, 100)?,
                tries: u32::try_from(number("tries", 1, 10)?).unwrap_or(1),
                minutes: number("minutes", 60, MINUTES_MAX)?,
                window: text("window")
                    .map(times::window)
                    .transpose()
                    .map_err(|why| format!("window: {why}"))?,
            },
            state,
        })
    }

    /// Returns the address of a member's mgmtCmd.
    pub(super) fn command_of(&self, member: &str) -> String {
        match self.command.as_str() {
            "" => member.to_owned(),
            command => format!("{member}/mgmtObjs/{command}"),
        }
    }

    /// Returns the address of the device that a member is or belongs to.
    pub(super) fn device_of<'a>(&self, member: &'a str) -> &'a str {
        let owner = member.rsplit_once("/mgmtObjs/").filter(|_| self.command.is_empty());
        owner.map_or(member, |(device, _)| device)
    }

    /// Returns the body of an EXECUTE.
    pub(super) fn arguments(&self) -> Body {
        if self.arguments.is_empty() {
            return Body::None;
        }
        let value = command_values::arguments(self.arguments.iter().cloned());
        Body::Attribute { name: "execReqArgs".to_owned(), value }
    }
}

impl Progress {
    pub(super) fn add_failure(&mut self, failure: Failure) {
        self.failures.insert(0, failure);
        self.failures.truncate(FAILURES_MAX);
    }

    pub(super) fn add_skip(&mut self, skip: Failure) {
        self.skips.insert(0, skip);
        self.skips.truncate(FAILURES_MAX);
    }

    /// Returns the `why` of a campaign that is not blocked: the last skipped member once the campaign has ended,
    /// otherwise an empty string.
    pub(super) fn remark(&self) -> String {
        match self.skips.first().filter(|_| self.plan.end.is_some()) {
            Some(Failure { device, why }) => format!("{} skipped, last {device}: {why}", self.plan.skipped),
            None => String::new(),
        }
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
        let end = match end {
            None => "",
            Some(End::Finished) => "finished",
            Some(End::Stopped) => "stopped",
        };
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
        parameters(counts.chain(texts).chain(failures).chain(skips))
    }
}

/// Returns a resource of type parameters with these elements.
pub(super) fn parameters<'a>(elements: impl Iterator<Item = (&'a str, String)>) -> Representation {
    let element = |(name, text): (&str, String)| Element {
        namespace: NAMESPACE.to_owned(),
        name: name.to_owned(),
        text,
        ..Element::default()
    };
    let children = elements.map(element).collect();
    let mut representation = Representation::new(ResourceType::Parameters);
    representation.set(ELEMENTS, Value::Any(Element { children, ..Element::default() }));
    representation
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
            end: match text(elements, "end") {
                Some("finished") => Some(End::Finished),
                Some("stopped") => Some(End::Stopped),
                _ => None,
            },
        },
        why: text(elements, "why").unwrap_or_default().to_owned(),
        has_roster: text(elements, "roster").is_some(),
        failures: elements.iter().filter(|element| element.name == "failure").filter_map(failure).collect(),
        skips: elements.iter().filter(|element| element.name == "skip").filter_map(failure).collect(),
    }
}

/// Returns the fault of a finished execInstance, or `None` if it succeeded.
pub(super) fn fault(instance: &Representation) -> Option<String> {
    let code = result(instance, "faultCode").filter(|code| *code != "0")?;
    Some(format!("{code} {}", result(instance, "faultString").unwrap_or_default()))
}

/// Returns true if the device of an execInstance has fetched the command.
pub(super) fn is_sent(instance: &Representation) -> bool {
    instance.text("execStatus") == Some("STARTED") || sent_at(instance).is_some()
}

/// Returns when the device fetched the command, in milliseconds since 1970, if an edge recorded it.
pub(super) fn sent_at(instance: &Representation) -> Option<i64> {
    Some(Timestamp::parse(result(instance, "sentTime")?)?.0)
}

fn result<'a>(instance: &'a Representation, name: &str) -> Option<&'a str> {
    let mut results = command_values::pairs(instance.get("execResult"));
    results.find(|(known, _)| *known == name).map(|(_, value)| value)
}

fn text<'a>(elements: &'a [Element], name: &str) -> Option<&'a str> {
    let element = elements.iter().find(|element| element.name == name);
    element.map(|element| element.text.trim()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn campaign(lines: &str) -> Result<Campaign, String> {
        let element = |line: &str| {
            let (name, text) = line.trim().split_once(' ').expect("a name and a text");
            Element { name: name.to_owned(), text: text.to_owned(), ..Element::default() }
        };
        let children = lines.lines().map(element).collect();
        let mut representation = Representation::new(ResourceType::MgmtObj);
        representation.set(ELEMENTS, Value::Any(Element { children, ..Element::default() }));
        Campaign::read(&representation)
    }

    #[test]
    fn campaign_parsing_is_lenient_and_reports_invalid_elements() {
        let read = campaign(
            "group /m2m/groups/g\ncommand download\nargument url = http://f/1?a=b\nstages 1%, 10 100\nwindow 23:30 - 4:00",
        );
        let read = read.expect("a campaign");
        assert_eq!(read.command_of("/m2m/scls/a"), "/m2m/scls/a/mgmtObjs/download");
        assert_eq!(read.arguments, [("url".to_owned(), "http://f/1?a=b".to_owned())]);
        assert_eq!((read.order.stages, read.order.window), (vec![1, 10, 100], Some((1_410, 240))));
        assert_eq!((read.order.at_once, read.order.stop_above, read.state), (50, 5, State::Running));
        for (line, expected) in [
            ("command x", "group: missing"),
            ("group g\nstages 0", "stages: \"0\""),
            ("group g\natOnce 1001", "atOnce: \"1001\""),
            ("group g\nminutes 1h", "minutes: \"1h\""),
            ("group g\nwindow 25:00-1:00", "window: "),
            ("group g\nargument url", "argument: "),
            ("group g\nstate off", "state: "),
        ] {
            let mistake = campaign(line).expect_err(line);
            assert!(mistake.starts_with(expected), "{line}: {mistake}");
        }
    }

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
        for device in 0..30 {
            written.add_failure(Failure { device: device.to_string(), why: "9010: gone".to_owned() });
        }
        assert_eq!(written.failures.len(), FAILURES_MAX);
        assert_eq!(progress(&written.to_representation()), written);
        assert_eq!(progress(&Representation::new(ResourceType::Parameters)), Progress::default());
    }
}
