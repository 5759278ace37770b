//! Rejected devices, for operators who onboard devices: `banyan ctl device strangers`.
//!
//! Every device is challenged to authenticate once. A device that does not respond has no password or cannot use it,
//! and nothing else would reveal that.

use banyan_management::common::DeviceId;
use banyan_program::clock;
use banyan_proto::v1::RefusedDevice;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    net::SocketAddr,
    time::{Duration, Instant},
};
use tracing::warn;

/// Maximum number of listed devices; a new device replaces the least recently seen one.
const REJECTED_MAX: usize = 100;
/// Maximum number of characters kept from text that a rejected device sent.
const TEXT_MAX: usize = 64;

/// Timeout for a device's response to a challenge.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of pending challenges. Devices beyond this limit are detected on their next attempt.
const CHALLENGED_MAX: usize = 2_000;

/// The rejected devices, by their claimed identity.
#[derive(Debug, Default)]
pub struct RejectedDevices(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    refused: HashMap<String, RefusedDevice>,
    /// Devices with a pending challenge, and the time of the first one.
    challenged: HashMap<String, (RefusedDevice, Instant)>,
}

impl RejectedDevices {
    /// Adds a rejected device. `user` is its user name, or the name in its certificate.
    pub fn add(&self, id: &DeviceId, user: &str, source: SocketAddr, why: &str) {
        let mut state = self.0.lock();
        let key = key(id, source);
        state.challenged.remove(&key);
        state.refuse(key, stranger(id, user, source, why));
    }

    /// Records a challenge. If the device does not authenticate in time, it is listed as rejected, with `why` as the
    /// reason.
    pub fn challenge(&self, id: &DeviceId, user: &str, source: SocketAddr, why: &str) {
        let key = key(id, source);
        let stranger = stranger(id, user, source, why);
        let mut state = self.0.lock();
        if let Some(previous) = state.refused.get_mut(&key).filter(|previous| previous.why == why) {
            *previous = stranger;
            state.challenged.remove(&key);
        } else if let Some((previous, _)) = state.challenged.get_mut(&key) {
            *previous = stranger;
        } else if state.challenged.len() < CHALLENGED_MAX {
            state.challenged.insert(key, (stranger, Instant::now()));
        }
    }

    /// Removes a device that has authenticated.
    pub fn remove(&self, id: &DeviceId, source: SocketAddr) {
        let mut state = self.0.lock();
        if !state.refused.is_empty() || !state.challenged.is_empty() {
            let key = key(id, source);
            state.refused.remove(&key);
            state.challenged.remove(&key);
        }
    }

    /// Returns the rejected devices, including those whose challenge timed out.
    pub fn list(&self) -> Vec<RefusedDevice> {
        self.list_after(CHALLENGE_TIMEOUT)
    }

    fn list_after(&self, timeout: Duration) -> Vec<RefusedDevice> {
        let mut state = self.0.lock();
        let is_silent = |(_, since): &mut (RefusedDevice, Instant)| since.elapsed() >= timeout;
        let silent: Vec<_> = state.challenged.extract_if(|_, challenged| is_silent(challenged)).collect();
        for (key, (stranger, _)) in silent {
            let RefusedDevice { serial_number, user, source, why, .. } = &stranger;
            warn!(serial_number, user, source, why, "device rejected");
            state.refuse(key, stranger);
        }
        state.refused.values().cloned().collect()
    }
}

impl State {
    fn refuse(&mut self, key: String, stranger: RefusedDevice) {
        self.refused.insert(key, stranger);
        if self.refused.len() > REJECTED_MAX {
            let oldest = self.refused.iter().min_by_key(|(_, stranger)| stranger.at_ms);
            let oldest = oldest.map(|(key, _)| key.clone()).unwrap_or_default();
            self.refused.remove(&oldest);
        }
    }
}

fn stranger(id: &DeviceId, user: &str, source: SocketAddr, why: &str) -> RefusedDevice {
    RefusedDevice {
        manufacturer: printable(&id.manufacturer),
        oui: printable(&id.oui),
        serial_number: printable(&id.serial_number),
        user: printable(user),
        source: source.ip().to_string(),
        at_ms: clock::now_ms().cast_unsigned(),
        why: why.to_owned(),
    }
}

/// Returns a device's map key, which includes the source address if the device has no serial number.
fn key(id: &DeviceId, source: SocketAddr) -> String {
    let serial = printable(&id.serial_number);
    let source = if serial.is_empty() { source.ip().to_string() } else { String::new() };
    format!("{} {serial} {source}", printable(&id.oui))
}

/// Truncates a text and removes control characters, which a terminal would interpret.
fn printable(text: &str) -> String {
    text.trim().chars().filter(|c| !c.is_control()).take(TEXT_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_rejected_devices_are_listed_until_they_authenticate() {
        let strangers = RejectedDevices::default();
        let source = SocketAddr::from(([192, 0, 2, 1], 7));
        let id = |serial: &str| DeviceId { serial_number: serial.to_owned(), ..DeviceId::default() };
        strangers.add(&id("S1\u{1b}[2J"), &"u".repeat(1_000), source, "unknown");
        strangers.add(&id("S1\u{1b}[2J"), "u", source, "wrong password");
        let listed = strangers.list();
        assert_eq!((listed.len(), listed[0].serial_number.as_str()), (1, "S1[2J"));
        assert_eq!(listed[0].why, "wrong password");
        strangers.remove(&id("S1\u{1b}[2J"), source);
        assert_eq!(strangers.list(), []);
        for number in 0..2 * REJECTED_MAX {
            strangers.add(&id(&number.to_string()), &"u".repeat(1_000), source, "unknown");
        }
        let listed = strangers.list();
        assert!(listed.len() == REJECTED_MAX && listed.iter().all(|one| one.user.len() == TEXT_MAX));
    }

    #[test]
    fn a_device_that_does_not_authenticate_is_listed() {
        let strangers = RejectedDevices::default();
        let source = SocketAddr::from(([192, 0, 2, 1], 7));
        let id = |serial: &str| DeviceId { serial_number: serial.to_owned(), ..DeviceId::default() };
        for serial in ["S1", "S2"] {
            strangers.challenge(&id(serial), "", source, "it does not log in");
        }
        assert_eq!(strangers.list(), [], "the challenges have not timed out");
        strangers.remove(&id("S2"), source);
        let listed = strangers.list_after(Duration::ZERO);
        assert_eq!((listed.len(), listed[0].serial_number.as_str()), (1, "S1"));
        strangers.challenge(&id("S1"), "", source, "it does not log in");
        assert_eq!(strangers.list().len(), 1, "the device stays listed");
        // A device that uses the wrong authentication scheme first sends an Inform without credentials, every time.
        for _ in 0..3 {
            strangers.challenge(&id("S1"), "", source, "it does not log in");
            strangers.challenge(&id("S1"), "u", source, "it sends its password by Basic");
            assert_eq!(strangers.list_after(Duration::ZERO)[0].why, "it sends its password by Basic");
        }
        for number in 0..2 * CHALLENGED_MAX {
            strangers.challenge(&id(&number.to_string()), "", source, "it does not log in");
        }
        assert_eq!(strangers.0.lock().challenged.len(), CHALLENGED_MAX);
    }
}
