//! Checks that cannot run on this machine are reported, and fail where they are required.

use std::{
    collections::BTreeSet,
    env, fmt,
    io::{self, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Mutex, PoisonError},
    thread,
};

/// If this variable is set, only the prerequisites in its comma-separated list may be missing.
const ALLOWED_SKIPS: &str = "BANYAN_ALLOWED_SKIPS";

/// Reports that the current test skips a check because `prerequisite` is missing.
///
/// # Panics
/// `BANYAN_ALLOWED_SKIPS` is set and does not list the prerequisite.
pub fn report(prerequisite: &str, reason: impl fmt::Display) {
    static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

    let line =
        format!("SKIPPED {} [{prerequisite}]: {reason}\n", thread::current().name().unwrap_or("a check"));
    let allowed = env::var(ALLOWED_SKIPS).ok();
    assert!(is_allowed(prerequisite, allowed.as_deref()), "{ALLOWED_SKIPS} does not allow this skip: {line}");
    if REPORTED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.clone()) {
        // The test runner hides what `eprintln!` prints in a test that passes.
        io::stderr().write_all(line.as_bytes()).expect("stderr is open");
    }
}

fn is_allowed(prerequisite: &str, allowed: Option<&str>) -> bool {
    allowed.is_none_or(|list| list.split(',').any(|name| name == prerequisite))
}

/// Returns true if a command is installed. Otherwise, reports a skip that names the Debian package.
pub fn has_program(program: &str, package: &str) -> bool {
    let mut command = Command::new(program);
    command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let result = command.status();
    result.inspect_err(|error| report(program, format_args!("{error}; apt-get install {package}"))).is_ok()
}

/// Returns a path in `../shared`, which has the standards and is not part of the repository. Reports a skip if it is missing.
pub fn shared(path: &str) -> Option<PathBuf> {
    let full = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../../shared").join(path);
    if !full.exists() {
        report("shared", format_args!("../shared/{path} does not exist"));
        return None;
    }
    Some(full)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_a_list_only_its_prerequisites_may_be_missing() {
        for (allowed, expected) in
            [(None, true), (Some(""), false), (Some("shared,mount"), true), (Some("shared,mounts"), false)]
        {
            assert_eq!(is_allowed("mount", allowed), expected, "{allowed:?}");
        }
    }
}
