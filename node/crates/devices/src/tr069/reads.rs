//! The command `read`, which returns the parameters of an object, or one of them.
//!
//! A read can be repeated, so it is not marked as sent. It runs last, when the session knows which values are secret.

use crate::common::presets::remove_secrets;
use banyan_management::{
    common::{Command, CommandEnd, CommandKind, Fault},
    cwmp::{ObjectReport, Session, UNKNOWN_NAME},
    edit::Outcome,
};
use banyan_registry::{commands::RESULT_BYTES_MAX, masking::SecretMask};
use serde_json::{Value, json};

const PATH: &str = "path";

/// The reads of one session.
#[derive(Default)]
pub(crate) struct Reads {
    /// The key and the path of each command.
    commands: Vec<(String, String)>,
    is_started: bool,
}

impl Reads {
    /// Keeps a command if it is a read, and returns any other. ETSI M2M has no type for a read, so it is an UPLOAD with a path.
    pub(crate) fn take(&mut self, command: Command) -> Option<Command> {
        match &command.arguments[..] {
            [(name, path)]
                if name == PATH && command.kind == CommandKind::Upload && !command.is_cancelled =>
            {
                self.commands.push((command.key, path.clone()));
                None
            }
            _ => Some(command),
        }
    }

    /// Returns the objects to query, once.
    pub(crate) fn start(&mut self) -> Option<Vec<String>> {
        let is_due = !self.commands.is_empty() && !std::mem::replace(&mut self.is_started, true);
        is_due.then(|| {
            self.commands
                .iter()
                .filter_map(|(_, path)| split(path))
                .map(|(object, _)| object.to_owned())
                .collect()
        })
    }

    /// Returns the outcomes of the reads whose objects the session has queried.
    pub(crate) fn finish(&mut self, session: &Session, secrets: &SecretMask) -> Vec<Outcome> {
        let outcome = |(key, path): (String, String)| {
            let result = values(session, &path, secrets);
            let fault = result.as_ref().err().cloned();
            Outcome::Ended(CommandEnd {
                key,
                fault,
                results: result.map(|values| ("values", values)).into_iter().collect(),
            })
        };
        std::mem::take(&mut self.commands).into_iter().map(outcome).collect()
    }
}

/// Returns the object of a path, and the name of its parameter, which is empty for the whole object.
fn split(path: &str) -> Option<(&str, &str)> {
    path.rfind('.').map(|dot| path.split_at(dot + 1))
}

fn values(session: &Session, path: &str, secrets: &SecretMask) -> Result<String, Fault> {
    let fault = |code: &str, text: &str| Fault { code: code.to_owned(), text: format!("{path}: {text}") };
    let (object, name) = split(path)
        .ok_or_else(|| fault("9003", "not a path such as Device.Time. or Device.Time.NTPServer1"))?;
    let report =
        session.object(object).ok_or_else(|| fault("9002", "the device did not list the parameters"))?;
    let ObjectReport { mut parameters, fault: None } = report else {
        return Err(report.fault.unwrap_or_default());
    };
    parameters.retain(|(known, _)| name.is_empty() || known == name);
    if parameters.is_empty() {
        return Err(fault(
            UNKNOWN_NAME,
            "the device returned no such parameter; the path of an object ends with a dot, and its children are not read",
        ));
    }
    let mut shown = parameters.clone();
    remove_secrets(&mut shown, object, secrets);
    let entry = |parameter: &(String, String)| {
        let value = if shown.contains(parameter) { &parameter.1 } else { banyan_registry::masking::MASK };
        json!({ "path": format!("{object}{}", parameter.0), "value": value })
    };
    let values = parameters.iter().map(entry).collect::<Value>().to_string();
    if values.len() > RESULT_BYTES_MAX {
        return Err(fault(
            "9004",
            &format!("the result exceeds {} KiB; read single parameters", RESULT_BYTES_MAX >> 10),
        ));
    }
    Ok(values)
}
