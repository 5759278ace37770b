//! Compares the connections of devices with their retained and stored status messages.

use std::collections::BTreeMap;

/// The status of a device that has connected.
pub(super) const ONLINE: &str = "Online";
/// The status in a will.
pub(super) const OFFLINE: &str = "Offline";
/// Minimum number of times that a roaming device is online, however short the round is.
pub(super) const VISITS_MIN: usize = 3;

/// Returns the payload of a status message.
pub(super) fn payload(status: &str, connection: usize) -> String {
    format!("{status} {connection}")
}

/// The progress of a connection, as known to its device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// The device has no CONNACK. A frozen edge may accept the connection at any later time.
    Attempted,
    /// The device has received CONNACK.
    Accepted,
    /// The device's `Online` is acknowledged.
    Online,
}

/// The current state of a device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Connecting,
    /// The device's `Online` is acknowledged, and its connection is open.
    Connected,
    /// The device has ended its last connection without DISCONNECT.
    Vanished,
    /// The device's last connection has failed, for example because its edge was killed.
    Disconnected,
}

/// The record of one device.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// True if the device moves between the edges. Other devices connect only once.
    pub(super) is_roaming: bool,
    pub(super) connections: Vec<Progress>,
    /// Number of sockets that the device left open when it reconnected.
    pub(super) abandoned: usize,
    pub(super) state: State,
}

impl History {
    pub(super) fn times_online(&self) -> usize {
        self.connections.iter().filter(|progress| **progress == Progress::Online).count()
    }
}

/// Numbers of devices with the correct status.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Statuses {
    pub(super) online: usize,
    pub(super) offline: usize,
    /// The offline devices whose connection failed.
    pub(super) disconnected: usize,
}

/// Checks that connected devices are `Online` and vanished devices are `Offline`. Both maps have device names as keys.
pub(super) fn check_statuses(
    histories: &BTreeMap<String, History>,
    retained: &BTreeMap<String, String>,
) -> Result<Statuses, String> {
    let mut violations = Vec::new();
    let mut statuses = Statuses::default();
    for (name, history) in histories {
        let times_online = history.times_online();
        if history.is_roaming && times_online < VISITS_MIN {
            violations.push(format!("{name} was online only {times_online} times"));
        }
        let status = retained.get(name).map_or("without a retained message", String::as_str);
        match history.state {
            State::Connecting => violations.push(format!("{name} cannot connect")),
            State::Connected if status.starts_with(ONLINE) => statuses.online += 1,
            State::Connected => violations.push(format!("{name} is {status} although it is connected")),
            // An unacknowledged `Online` may be stored after the will.
            State::Vanished | State::Disconnected if times_online == 0 => {}
            State::Vanished | State::Disconnected if status.starts_with(OFFLINE) => {
                statuses.offline += 1;
                statuses.disconnected += usize::from(history.state == State::Disconnected);
            }
            State::Vanished | State::Disconnected => {
                violations.push(format!("{name} is {status} although it has vanished"));
            }
        }
    }
    if violations.is_empty() && statuses.offline == 0 {
        violations.push("no device has vanished after it was online".to_owned());
    }
    if violations.is_empty() { Ok(statuses) } else { Err(violations.join("\n")) }
}

/// Checks the stored messages of a device whose connections have all ended, and returns the number of checked wills.
///
/// The will of each accepted connection must be stored, and must precede the `Online` of every later connection.
/// Otherwise the device was shown as offline while it was connected, even if the next connection corrected that.
pub(super) fn check_sequence(name: &str, history: &History, stored: &[String]) -> Result<usize, String> {
    let mut violations = Vec::new();
    let mut wills = 0;
    for (connection, &progress) in history.connections.iter().enumerate() {
        let online = payload(ONLINE, connection);
        if progress == Progress::Online && !stored.contains(&online) {
            violations.push(format!("{name}: {online} is lost"));
        }
        if progress == Progress::Attempted {
            continue;
        }
        wills += 1;
        let will = payload(OFFLINE, connection);
        let Some(position) = stored.iter().rposition(|message| *message == will) else {
            violations.push(format!("{name}: {will} was never published"));
            continue;
        };
        let mut later = (connection + 1..history.connections.len()).map(|later| payload(ONLINE, later));
        if let Some(online) = later.find(|online| stored[..position].contains(online)) {
            violations.push(format!("{name}: {will} is stored after {online}"));
        }
    }
    if violations.is_empty() { Ok(wills) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::Progress::{Accepted, Attempted, Online};
    use super::State::{Connected, Connecting, Disconnected, Vanished};
    use super::*;

    /// Checks the roaming device `a`, which was online this often, and the device `b`, which connected once.
    fn statuses(a: (usize, State, &str), b: (Progress, State, &str)) -> Result<Statuses, String> {
        let roaming = History { is_roaming: true, connections: vec![Online; a.0], abandoned: 0, state: a.1 };
        let single = History { connections: vec![b.0], state: b.1, ..History::default() };
        let histories = [("a".to_owned(), roaming), ("b".to_owned(), single)].into();
        let retained = [("a", a.2), ("b", b.2)].into_iter().filter(|(_, status)| !status.is_empty());
        check_statuses(&histories, &retained.map(|(name, status)| (name.into(), status.into())).collect())
    }

    #[test]
    fn each_wrong_status_is_detected() {
        let connected = (3, Connected, "Online 2");
        let vanished = (Online, Disconnected, "Offline 0");
        assert_eq!(statuses(connected, vanished), Ok(Statuses { online: 1, offline: 1, disconnected: 1 }));
        let violation = |a, b| statuses(a, b).unwrap_err();
        assert_eq!(
            violation((3, Connected, "Offline 1"), vanished),
            "a is Offline 1 although it is connected"
        );
        assert_eq!(
            violation((3, Connected, ""), vanished),
            "a is without a retained message although it is connected"
        );
        assert_eq!(
            violation(connected, (Online, Vanished, "Online 0")),
            "b is Online 0 although it has vanished"
        );
    }

    #[test]
    fn a_vacuous_check_does_not_pass() {
        let vanished = (Online, Vanished, "Offline 0");
        assert_eq!(statuses((3, Connecting, "Online 2"), vanished).unwrap_err(), "a cannot connect");
        assert_eq!(statuses((1, Connected, "Online 0"), vanished).unwrap_err(), "a was online only 1 times");
        assert_eq!(
            statuses((3, Connected, "Online 2"), (Accepted, Vanished, "Online 0")).unwrap_err(),
            "no device has vanished after it was online"
        );
    }

    /// Checks a device whose connection 1 had no CONNACK. `+n` is the `Online` of connection n, and `-n` is its will.
    fn sequence(stored: &str) -> Result<usize, String> {
        let history =
            History { connections: vec![Online, Attempted, Accepted, Online], ..History::default() };
        let message = |word: &str| word.replace('+', "Online ").replace('-', "Offline ");
        check_sequence("a", &history, &stored.split(' ').map(message).collect::<Vec<_>>())
    }

    #[test]
    fn late_and_missing_wills_are_detected() {
        assert_eq!(sequence("+0 -0 -2 +3 -3"), Ok(3));
        assert_eq!(sequence("+0 -2 +3 -0 -3").unwrap_err(), "a: Offline 0 is stored after Online 3");
        assert_eq!(sequence("+0 -0 -2 +3 -2 -3").unwrap_err(), "a: Offline 2 is stored after Online 3");
        assert_eq!(sequence("+0 -0 +3 -3").unwrap_err(), "a: Offline 2 was never published");
        assert_eq!(sequence("-0 -2 +3 -3").unwrap_err(), "a: Online 0 is lost");
    }

    #[test]
    fn a_frozen_edge_may_process_unacknowledged_packets_late() {
        assert_eq!(sequence("+0 -0 -2 +3 +2 -3 -1"), Ok(3));
    }
}
