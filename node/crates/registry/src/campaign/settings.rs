//! A campaign as its operator specifies it.

use super::elements::{text, texts};
use crate::{Selector, times};
use banyan_model::value::Element;

/// Upper limit for `atOnce`, the number of devices that execute the command concurrently.
const AT_ONCE_MAX: usize = 1_000;
/// Upper limit for `minutes`, the command timeout: one week.
const MINUTES_MAX: usize = 7 * 24 * 60;

/// The elements of a campaign.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// Address of the group; empty if the campaign has `conditions`.
    pub group: String,
    /// The selector of the devices, if they are not a group.
    pub conditions: Option<Vec<String>>,
    /// True if the conditions are used even if they look mistyped.
    pub is_forced: bool,
    /// Name of the mgmtCmd below each device's mgmtObjs; empty if the members are mgmtCmds themselves.
    pub command: String,
    /// Arguments for the command.
    pub arguments: Vec<(String, String)>,
    /// Firmware version that devices must report after the command.
    pub version: Option<String>,
    /// The pace of the rollout.
    pub order: Order,
    /// The state that the operator requests.
    pub state: State,
    /// The operator raises this number to continue a campaign that has ended.
    pub round: u32,
    /// The selector of the failed devices that get another attempt when `round` is raised.
    pub retry: Vec<String>,
}

/// The operator's rollout settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    /// Maximum number of devices that execute the command concurrently.
    pub at_once: usize,
    /// Ascending percentages of the devices. A stage starts only if the previous stage had successes.
    pub stages: Vec<usize>,
    /// Failure percentage above which the campaign stops automatically.
    pub stop_above: usize,
    /// Maximum number of attempts per device.
    pub tries: u32,
    /// Command timeout per device, in minutes.
    pub minutes: usize,
    /// Time window in which devices receive the command, in minutes after midnight UTC; `None` means always.
    pub window: Option<(u32, u32)>,
}

/// The state that the operator requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// Devices receive the command.
    Running,
    /// No more devices receive the command.
    Paused,
}

impl Settings {
    /// Parses the elements of a campaign.
    ///
    /// # Errors
    /// A description of the first invalid element.
    pub fn read(elements: &[Element]) -> Result<Settings, String> {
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
        let argument = |text: &str| match text.split_once('=') {
            Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
            None => Err(format!("argument: {text:?} is not of the form name=value")),
        };
        let state = match text("state").unwrap_or("running") {
            "running" => State::Running,
            "paused" => State::Paused,
            other => return Err(format!("state: {other:?} is neither running nor paused")),
        };
        let conditions: Vec<String> = texts(elements, "where").map(str::to_owned).collect();
        Selector::parse_stored(&conditions).map_err(|why| format!("where: {why}"))?;
        let retry: Vec<String> = texts(elements, "retry").map(str::to_owned).collect();
        Selector::parse(&retry).map_err(|why| format!("retry: {why}"))?;
        let group = match (text("group"), conditions.is_empty()) {
            (None, true) => return Err("group: missing".to_owned()),
            (Some(_), false) => return Err("where: cannot be combined with group".to_owned()),
            (group, _) => group.unwrap_or_default().to_owned(),
        };
        Ok(Settings {
            group,
            conditions: (!conditions.is_empty()).then_some(conditions),
            is_forced: text("force") == Some("true"),
            command: text("command").unwrap_or_default().to_owned(),
            arguments: texts(elements, "argument").map(argument).collect::<Result<_, _>>()?,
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
            round: u32::try_from(number("round", 0, 1_000_000)?).unwrap_or_default(),
            retry,
        })
    }

    /// Returns true if devices may receive the command at this time.
    pub fn allows_sending(&self, now_ms: i64) -> bool {
        self.state == State::Running && is_open(self.order.window, now_ms)
    }
}

impl Order {
    /// Returns the command timeout in milliseconds.
    pub fn timeout_ms(&self) -> i64 {
        i64::try_from(self.minutes).unwrap_or(i64::MAX).saturating_mul(60_000)
    }
}

/// Returns true if a time is inside the window, which may span midnight.
pub fn is_open(window: Option<(u32, u32)>, now_ms: i64) -> bool {
    let minute = u32::try_from(now_ms.rem_euclid(86_400_000) / 60_000).unwrap_or_default();
    match window {
        None => true,
        Some((from, to)) if from <= to => (from..to).contains(&minute),
        Some((from, to)) => minute >= from || minute < to,
    }
}
