//! Items for the other crates of this workspace. The compatibility promise does not cover them.

use crate::cwmp::{Session, Step};

/// Continues a session after [`Step::End`] with the queries for the instances of these tables.
pub fn list_instances(session: &mut Session, tables: Vec<String>) -> Step {
    session.list_instances(tables)
}

/// Returns the instance numbers of a table; `None` if it was not queried, and `Some(None)` if the device has not listed it.
pub fn instances<'a>(session: &'a Session, table: &str) -> Option<Option<&'a [String]>> {
    session.instances(table)
}
