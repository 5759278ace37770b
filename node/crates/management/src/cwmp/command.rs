//! At-most-once commands, and the evidence that a device has executed one.
//!
//! A command is recorded as sent before it is sent, and is never resent. If the device does not report its completion
//! and there is no other evidence, the outcome is unknown.
//!
//! The timeout is checked last, after the device has sent all its reports, so that a late report still counts.

use super::message::{Completion, DeviceResponse, Event};
use crate::common::{Command, CommandEnd, CommandKind, Fault};

/// Timeout for a reboot, in seconds.
const RESTART_TIMEOUT_SECONDS: u64 = 600;
/// Timeout for a transfer or a software change, in seconds.
const TRANSFER_TIMEOUT_SECONDS: u64 = 3_600;
/// Seconds for which a newly sent transfer defers a reboot, which would abort it.
const RESTART_DEFERRAL_SECONDS: u64 = 600;
/// Argument that every command accepts: its timeout, up to one week.
const MINUTES: &str = "minutes";
const MINUTES_MAX: u64 = 7 * 24 * 60;
/// Maximum length of a `CommandKey`.
const KEY_MAX: usize = 32;
/// Maximum length of an argument, in characters. A software URL may be longer.
const ARGUMENT_MAX: usize = 256;
const SOFTWARE_URL_MAX: usize = 1_024;

/// Fault codes that the server reports on the device's behalf.
const DENIED: &str = "9001";
const INVALID: &str = "9003";
const UNKNOWN: &str = "9002";

impl CommandKind {
    const ALL: [CommandKind; 7] = [
        CommandKind::Reboot,
        CommandKind::Reset,
        CommandKind::Download,
        CommandKind::Upload,
        CommandKind::ScheduleDownload,
        CommandKind::ScheduleInform,
        CommandKind::ChangeSoftware,
    ];

    /// Returns the kind with this `cmdType`.
    pub fn of(cmd_type: &str) -> Option<CommandKind> {
        CommandKind::ALL.into_iter().find(|kind| kind.cmd_type() == cmd_type)
    }

    /// Returns the `cmdType`.
    pub(crate) fn cmd_type(self) -> &'static str {
        match self {
            CommandKind::Reboot => "REBOOT",
            CommandKind::Reset => "RESET",
            CommandKind::Download => "DOWNLOAD",
            CommandKind::Upload => "UPLOAD",
            CommandKind::ScheduleDownload => "SCHEDULEDOWNLOAD",
            CommandKind::ScheduleInform => "SCHEDULEINFORM",
            CommandKind::ChangeSoftware => "CHANGEDUSTATE",
        }
    }

    /// Returns true if the command restarts the device, which then loses any later requests.
    pub(super) fn restarts(self) -> bool {
        matches!(self, CommandKind::Reboot | CommandKind::Reset)
    }

    /// Returns true for a file transfer.
    pub(super) fn transfers(self) -> bool {
        matches!(self, CommandKind::Download | CommandKind::Upload | CommandKind::ScheduleDownload)
    }

    /// Returns true if the device reports completion in a separate message.
    pub(super) fn reports(self) -> bool {
        self.transfers() || self == CommandKind::ChangeSoftware
    }

    /// Returns the command's arguments with their defaults; `None` marks a required argument.
    fn arguments(self) -> &'static [(&'static str, Option<&'static str>)] {
        match self {
            CommandKind::Reboot | CommandKind::Reset => &[],
            CommandKind::Download => &[
                ("url", None),
                ("fileType", Some("1 Firmware Upgrade Image")),
                ("username", Some("")),
                ("password", Some("")),
                ("fileSize", Some("0")),
                ("targetFileName", Some("")),
                ("delaySeconds", Some("0")),
                ("successURL", Some("")),
                ("failureURL", Some("")),
            ],
            CommandKind::Upload => &[
                ("url", None),
                ("fileType", Some("2 Vendor Log File")),
                ("username", Some("")),
                ("password", Some("")),
                ("delaySeconds", Some("0")),
            ],
            CommandKind::ScheduleDownload => &[
                ("url", None),
                ("windowStart", None),
                ("windowEnd", None),
                ("windowMode", Some("1 At Any Time")),
                ("fileType", Some("1 Firmware Upgrade Image")),
                ("username", Some("")),
                ("password", Some("")),
                ("fileSize", Some("0")),
                ("targetFileName", Some("")),
            ],
            CommandKind::ScheduleInform => &[("delaySeconds", None)],
            CommandKind::ChangeSoftware => &[
                ("operation", None),
                ("uuid", Some("")),
                ("url", Some("")),
                ("version", Some("")),
                ("username", Some("")),
                ("password", Some("")),
                ("executionEnvRef", Some("")),
            ],
        }
    }
}

impl Command {
    /// Returns the value of an argument, or its default.
    pub(crate) fn argument(&self, name: &str) -> &str {
        let argument = self.arguments.iter().rev().find(|(argument, _)| argument == name);
        let default = || self.kind.arguments().iter().find(|(argument, _)| *argument == name);
        match argument {
            Some((_, value)) => value,
            None => default().and_then(|(_, default)| *default).unwrap_or_default(),
        }
    }

    /// Returns the reason why the command cannot be sent; `None` if it can.
    pub(crate) fn fault(&self) -> Option<Fault> {
        let kind_arguments = self.kind.arguments();
        let is_number =
            |name: &str| matches!(name, "fileSize" | "delaySeconds" | "windowStart" | "windowEnd");
        let invalid = |text: String| Some(Fault { code: INVALID.to_owned(), text });
        if self.key.len() > KEY_MAX {
            return invalid(format!("the name of the execInstance has more than {KEY_MAX} characters"));
        }
        for (name, value) in &self.arguments {
            if name == MINUTES {
                match value.parse::<u64>() {
                    Ok(1..=MINUTES_MAX) => continue,
                    _ => return invalid(format!("{name}: {value:?} is not between 1 and {MINUTES_MAX}")),
                }
            }
            if !kind_arguments.iter().any(|(argument, _)| argument == name) {
                let names: Vec<_> = kind_arguments.iter().map(|(name, _)| *name).collect();
                return invalid(format!(
                    "{name}: unknown argument; this command accepts only {}",
                    names.join(", ")
                ));
            }
        }
        for (name, default) in kind_arguments {
            let value = self.argument(name);
            let most = match (self.kind, *name) {
                (CommandKind::ChangeSoftware, "url") => SOFTWARE_URL_MAX,
                _ => ARGUMENT_MAX,
            };
            if default.is_none() && value.is_empty() {
                return invalid(format!("{name}: missing"));
            }
            if value.chars().count() > most {
                return invalid(format!("{name}: more than {most} characters"));
            }
            if is_number(name) && value.parse::<u32>().is_err() {
                return invalid(format!("{name}: {value:?} is not a valid number of seconds or bytes"));
            }
            if *name == "operation" && !matches!(value, "Install" | "Update" | "Uninstall") {
                return invalid(format!("{name}: {value:?} is neither Install, Update nor Uninstall"));
            }
        }
        None
    }

    /// Returns the command's result if an Inform shows that it finished, or if it was canceled before it was sent.
    pub(super) fn end_by_inform(&self, events: &[Event]) -> Option<CommandEnd> {
        if self.send_record.is_none() {
            let fault = Fault { code: DENIED.to_owned(), text: "cancelled before it was sent".to_owned() };
            return self.is_cancelled.then(|| self.end(Some(fault), Vec::new()));
        }
        let has = |code: &str| events.iter().any(|event| event.code == code);
        let is_named = !self.kind.reports() && events.iter().any(|event| event.key == self.key);
        let is_done = match self.kind {
            CommandKind::Reboot => has("1 BOOT"),
            CommandKind::Reset => has("0 BOOTSTRAP"),
            CommandKind::ScheduleInform => has("3 SCHEDULED"),
            _ => false,
        };
        (is_named || is_done).then(|| self.end(None, Vec::new()))
    }

    /// Returns the result of a command that has timed out. Call this only after the device has sent all its reports.
    /// `software` is the version that the device runs now.
    pub(super) fn end_by_timeout(&self, events: &[Event], software: &str, now: u64) -> Option<CommandEnd> {
        let send_record = self.send_record.as_ref()?;
        if now < send_record.at + self.delay() + self.within() || announces_report(events) {
            return None;
        }
        if self.installs_firmware()
            && !send_record.software.is_empty()
            && !software.is_empty()
            && software != send_record.software
        {
            let evidence =
                ("decidedBy", format!("softwareVersion: {} became {software}", send_record.software));
            return Some(self.end(None, vec![evidence]));
        }
        let text = "outcome unknown: the device did not report it in time".to_owned();
        Some(self.end(Some(Fault { code: UNKNOWN.to_owned(), text }), Vec::new()))
    }

    /// Returns the result that a firmware download has if the device repeats a failed session, and has no queued transfer. A device
    /// that had received it would report it, or have restarted. Other transfers can complete within a session, and leave no trace.
    pub(super) fn end_if_undelivered(&self, events: &[Event], software: &str) -> Option<CommandEnd> {
        let is_unchanged = !software.is_empty() && self.send_record.as_ref()?.software == software;
        if !self.installs_firmware() || !is_unchanged || has_restarted(events) || announces_report(events) {
            return None;
        }
        let text = "not delivered: the session broke off before the device received the command".to_owned();
        Some(
            self.end(Some(Fault { code: UNKNOWN.to_owned(), text }), vec![("delivered", "false".to_owned())]),
        )
    }

    fn installs_firmware(&self) -> bool {
        matches!(self.kind, CommandKind::Download | CommandKind::ScheduleDownload)
            && self.argument("fileType").starts_with('1')
    }

    /// Returns true while a reboot would abort this command.
    pub(super) fn forbids_restart(&self, events: &[Event], now: u64) -> bool {
        let is_new = self
            .send_record
            .as_ref()
            .is_some_and(|send_record| now < send_record.at + RESTART_DEFERRAL_SECONDS);
        self.kind.reports() && is_new && !has_restarted(events)
    }

    /// Returns the command's timeout in seconds.
    fn within(&self) -> u64 {
        let usual = if self.kind.reports() { TRANSFER_TIMEOUT_SECONDS } else { RESTART_TIMEOUT_SECONDS };
        self.argument(MINUTES).parse().map_or(usual, |minutes: u64| minutes.min(MINUTES_MAX) * 60)
    }

    /// Returns the delay before the device starts the command, in seconds.
    fn delay(&self) -> u64 {
        let delays = ["delaySeconds", "windowEnd"].iter();
        delays.map(|name| self.argument(name).parse().unwrap_or(0)).max().unwrap_or(0)
    }

    /// Returns the result that a response reports; `None` if the device has only started the command.
    pub(super) fn end_by_response(&self, response: &DeviceResponse) -> Option<CommandEnd> {
        let times = times(&response.start, &response.complete);
        (!response.is_begun).then(|| self.end(None, times))
    }

    pub(super) fn end(&self, fault: Option<Fault>, results: Vec<(&'static str, String)>) -> CommandEnd {
        CommandEnd { key: self.key.clone(), fault, results }
    }
}

/// Returns true if the events of an Inform report a boot or a factory reset.
pub fn has_restarted(events: &[Event]) -> bool {
    events.iter().any(|event| matches!(event.code.as_str(), "0 BOOTSTRAP" | "1 BOOT"))
}

/// Returns true if the events announce a TransferComplete message.
fn announces_report(events: &[Event]) -> bool {
    events.iter().any(|event| event.code == "7 TRANSFER COMPLETE")
}

/// Returns the result of the command that a device reports as complete. A report without a key matches only if exactly
/// one such command is in flight.
pub(super) fn end_by_completion(commands: &[Command], completion: &Completion) -> Option<CommandEnd> {
    let of_software = completion.name == "DUStateChangeComplete";
    let on_its_way = |command: &&Command| {
        let fits =
            if of_software { command.kind == CommandKind::ChangeSoftware } else { command.kind.transfers() };
        fits && command.send_record.is_some()
    };
    let mut candidates = commands.iter().filter(on_its_way);
    let command = match completion.key.as_str() {
        "" => candidates.next().filter(|_| candidates.next().is_none()),
        key => candidates.find(|command| command.key == key),
    }?;
    Some(command.end(completion.fault.clone(), times(&completion.start, &completion.complete)))
}

/// Returns the times that a device reports. Devices send year 1 for an unknown time.
fn times(start: &str, complete: &str) -> Vec<(&'static str, String)> {
    let times = [("startTime", start), ("completeTime", complete)];
    let valid_times = times.into_iter().filter(|(_, time)| !time.is_empty() && !time.starts_with("0001"));
    valid_times.map(|(name, time)| (name, time.to_owned())).collect()
}
