//! Items for the other crates of this workspace. The compatibility promise does not cover them.

use crate::{
    common::Command,
    cwmp::{Session, Step},
    dm::Work,
};

pub use crate::cwmp::command::has_restarted;

/// Tells a session that has just begun whether its Inform, whose text this is, repeats a failed session.
pub fn read_retry_count(session: &mut Session, inform: &str) {
    session.read_retry_count(inform);
}

/// Continues a session after [`Step::End`] with the queries for the instances of these tables.
pub fn list_instances(session: &mut Session, tables: Vec<String>) -> Step {
    session.list_instances(tables)
}

/// Returns the instance numbers of a table; `None` if it was not queried, and `Some(None)` if the device has not listed it.
pub fn instances<'a>(session: &'a Session, table: &str) -> Option<Option<&'a [String]>> {
    session.instances(table)
}

/// Continues a session after [`Step::End`] with one more command.
pub fn send_command(session: &mut Session, command: Command) -> Step {
    session.send_command(command)
}

/// Continues a session after [`Step::End`] with the queries for the parameters of these objects; `None` if the device is restarting.
pub fn read_objects(session: &mut Session, objects: Vec<String>) -> Option<Step> {
    session.read_objects(objects)
}

/// Adds a command to the work of an OMA DM session.
pub fn add_command(work: &mut Work, command: Command) {
    work.add_command(command);
}
