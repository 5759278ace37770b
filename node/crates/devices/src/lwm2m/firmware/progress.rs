//! How far a firmware update has come, and what follows from the device's state (LwM2M 1.2 Core E.6).

use crate::{
    common::commands::progress,
    lwm2m::{commands::Results, requester::invalid},
};
use banyan_management::{
    common::{Fault, SendRecord},
    lwm2m::{Entry, firmware, objects::integer},
};
use banyan_model::{Timestamp, query::OpenCommand};

/// Resources of the Firmware Update object.
pub(super) const STATE: u16 = 3;
pub(super) const RESULT: u16 = 5;
/// Values of State.
pub(super) const IDLE: i64 = 0;
pub(super) const DOWNLOADING: i64 = 1;
const DOWNLOADED: i64 = 2;
/// Values of Update Result.
const SUCCESS: i64 = 1;
const DEFERRED: i64 = 11;

/// The last step that the server has taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// The package is being pushed.
    Pushing,
    /// The device has not acknowledged the package's URI.
    Requesting,
    /// The device has the package or its URI.
    Delivered,
    /// The Execute of `/5/0/2` may have been sent.
    Executing,
    /// The device has acknowledged the Execute.
    Installing,
}

const STAGES: [(Stage, &str); 5] = [
    (Stage::Pushing, "pushing"),
    (Stage::Requesting, "requesting"),
    (Stage::Delivered, "delivered"),
    (Stage::Executing, "executing"),
    (Stage::Installing, "installing"),
];

/// The state of an update, which is stored in the results of its command.
pub(super) struct Update {
    pub(super) stage: Stage,
    /// When the update was last stored, in seconds.
    pub(super) changed_at: u64,
    /// The firmware version before the update.
    pub(super) version: String,
    /// An Update Result of an earlier update, which the device has not cleared; otherwise 0.
    pub(super) stale_result: i64,
    /// The number of deliveries that were started.
    pub(super) attempts: u32,
    /// The number of acknowledged bytes of an interrupted push; 0 while an edge is pushing.
    pub(super) offset: usize,
    pub(super) digest: u64,
}

/// The next step of an update.
#[derive(PartialEq, Debug)]
pub(super) enum Step {
    Wait,
    Deliver,
    Install,
    Succeed,
    Fail(Fault),
}

impl Update {
    pub(super) fn new(version: String) -> Update {
        Update {
            stage: Stage::Requesting,
            changed_at: 0,
            version,
            stale_result: 0,
            attempts: 0,
            offset: 0,
            digest: 0,
        }
    }

    pub(super) fn read(open: &OpenCommand, sent: &SendRecord) -> Update {
        let text = |name| progress(open, name).unwrap_or_default();
        Update {
            // Release 0.3.0 stored no stage.
            stage: STAGES
                .iter()
                .find(|(_, name)| *name == text("stage"))
                .map_or(Stage::Delivered, |(stage, _)| *stage),
            changed_at: Timestamp::parse(text("stageTime"))
                .map_or(sent.at, |time| time.0.unsigned_abs() / 1_000),
            version: sent.software.clone(),
            stale_result: text("staleResult").parse().unwrap_or_default(),
            attempts: text("attempts").parse().unwrap_or_default(),
            offset: text("offset").parse().unwrap_or_default(),
            digest: text("digest").parse().unwrap_or_default(),
        }
    }

    pub(super) fn results(&self, now: Timestamp) -> Results {
        let (_, stage) =
            STAGES.iter().find(|(stage, _)| *stage == self.stage).expect("every stage has a name");
        vec![
            ("stage", (*stage).to_owned()),
            ("stageTime", now.to_string()),
            ("staleResult", self.stale_result.to_string()),
            ("attempts", self.attempts.to_string()),
            ("offset", self.offset.to_string()),
            ("digest", self.digest.to_string()),
        ]
    }

    /// Returns the failure that the values of `/5/0` report for this update.
    pub(super) fn failure(&self, entries: &[Entry]) -> Option<Fault> {
        let firmware::Progress::Failed(result, text) = firmware::progress(entries, false) else {
            return None;
        };
        (![self.stale_result, DEFERRED].contains(&result))
            .then(|| Fault { code: result.to_string(), text: text.to_owned() })
    }

    /// Evaluates the values of `/5/0` and the current firmware version. `expected` is the version of the package.
    pub(super) fn next_step(
        &self,
        entries: &[Entry],
        version: &str,
        expected: Option<&str>,
        has_registered: bool,
    ) -> Step {
        let has_new_version = !self.version.is_empty() && !version.is_empty() && version != self.version;
        let is_success = integer(entries, RESULT) == Some(SUCCESS);
        let verified = || match expected {
            Some(expected) if expected != version && (has_new_version || has_registered) => {
                Step::Fail(invalid(format!("version: the device runs {version:?} instead of {expected:?}")))
            }
            Some(expected) if expected != version => Step::Wait,
            _ => Step::Succeed,
        };
        // A device reports an interrupted push as a lost connection.
        if let Some(fault) = self.failure(entries).filter(|_| self.stage != Stage::Pushing) {
            return Step::Fail(fault);
        }
        match (self.stage, integer(entries, STATE)) {
            _ if has_new_version => verified(),
            (Stage::Pushing, Some(_)) | (Stage::Requesting, Some(IDLE)) => Step::Deliver,
            // The device has restarted, and has forgotten the download.
            (Stage::Delivered, Some(IDLE))
                if has_registered && (!is_success || self.stale_result == SUCCESS) =>
            {
                Step::Deliver
            }
            (Stage::Requesting | Stage::Delivered, Some(DOWNLOADED)) => Step::Install,
            (Stage::Executing, Some(IDLE)) if is_success && self.stale_result != SUCCESS => verified(),
            (Stage::Installing, Some(IDLE)) if is_success => verified(),
            _ => Step::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Stage::*, *};
    use banyan_management::lwm2m::{ResourcePath, Value};

    #[test]
    fn success_needs_the_execute_or_a_new_version() {
        // Stage, stale result; the device's state, result and version; the expected version; a new Register.
        for case @ (stage, stale_result, state, result, version, expected, has_registered, step) in [
            (Pushing, 1, 0, 1, "1", None, false, "Deliver"),
            (Pushing, 0, 0, 4, "1", None, false, "Deliver"),
            (Pushing, 0, 2, 0, "1", None, false, "Deliver"),
            (Requesting, 0, 0, 0, "1", None, false, "Deliver"),
            (Requesting, 0, 1, 0, "1", None, false, "Wait"),
            (Delivered, 1, 0, 1, "1", None, false, "Wait"),
            (Delivered, 0, 0, 1, "1", None, true, "Wait"),
            (Delivered, 0, 0, 0, "1", None, true, "Deliver"),
            (Delivered, 0, 0, 0, "2", None, true, "Succeed"),
            (Delivered, 0, 0, 5, "1", None, false, "Fail"),
            (Delivered, 5, 2, 5, "1", None, false, "Install"),
            (Executing, 0, 2, 0, "1", None, false, "Wait"),
            (Executing, 1, 0, 1, "1", None, true, "Wait"),
            (Executing, 0, 0, 1, "1", None, true, "Succeed"),
            (Installing, 0, 2, 11, "1", None, false, "Wait"),
            (Installing, 0, 2, 8, "1", None, false, "Fail"),
            (Installing, 0, 0, 1, "1", None, true, "Succeed"),
            (Installing, 0, 0, 1, "1", Some("2"), false, "Wait"),
            (Installing, 0, 0, 1, "1", Some("2"), true, "Fail"),
            (Installing, 0, 0, 1, "2", Some("2"), true, "Succeed"),
        ] {
            let entry =
                |(resource, value)| Entry::new(ResourcePath::of(&[5, 0, resource]), Value::Integer(value));
            let update = Update { stage, stale_result, ..Update::new("1".to_owned()) };
            let actual = update.next_step(
                &[(STATE, state), (RESULT, result)].map(entry),
                version,
                expected,
                has_registered,
            );
            assert!(format!("{actual:?}").starts_with(step), "{case:?}: {actual:?}");
        }
    }
}
