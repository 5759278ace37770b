//! Validation of XML representations against the schemas of TS 102 921, which are in `../shared`.

use crate::skip;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

/// The edition V2.1.1.
pub const V2: &str = "v211";
/// The edition V1.1.1.
pub const V1: &str = "v111";

/// Returns the validator's message for each invalid document. Reports a skip if the validator is unavailable.
pub fn violations<'a>(edition: &str, documents: impl IntoIterator<Item = (String, &'a [u8])>) -> Vec<String> {
    let Some(validator) = skip::shared("tools/xsd-check") else { return Vec::new() };
    if !skip::has_program("xmllint", "libxml2-utils") {
        return Vec::new();
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let write = |(name, document): (String, &[u8])| {
        let file = directory.path().join(format!("{name}.xml"));
        fs::write(&file, document).expect("the directory is writable");
        file
    };
    let files: Vec<_> = documents.into_iter().map(write).collect();
    assert!(!files.is_empty(), "there is no document to validate");
    // The validator starts several processes for each file, one after another.
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let parts = files.chunks(files.len().div_ceil(cores));
        let running: Vec<_> = parts.map(|part| scope.spawn(|| validate(&validator, edition, part))).collect();
        running.into_iter().flat_map(|part| part.join().expect("the validator works")).collect()
    })
}

fn validate(validator: &Path, edition: &str, files: &[PathBuf]) -> Vec<String> {
    let output = Command::new(validator).args(["--edition", edition]).args(files).output();
    let output = output.expect("the validator is executable");
    assert!(matches!(output.status.code(), Some(0 | 1)), "{}", String::from_utf8_lossy(&output.stderr));

    // The validator prints one line per file, followed by indented lines with details.
    let mut violations: Vec<String> = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines().filter(|line| !line.ends_with("> valid")) {
        match violations.last_mut() {
            Some(last) if line.starts_with(' ') => last.extend(["\n", line]),
            _ => {
                let file = line.split(':').next().unwrap_or_default();
                violations.push(format!("{line}\n  {}", fs::read_to_string(file).unwrap_or_default()));
            }
        }
    }
    assert_eq!(
        violations.is_empty(),
        output.status.success(),
        "the validator's output contradicts its status"
    );
    violations
}

/// Asserts that named documents are valid in an edition.
#[track_caller]
pub fn assert_all_valid<'a>(edition: &str, documents: impl IntoIterator<Item = (String, &'a [u8])>) {
    let violations = violations(edition, documents);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

/// Asserts that a document is valid in V2.1.1.
#[track_caller]
pub fn assert_valid(what: &str, xml: &str) {
    let violations = violations(V2, [("document".to_owned(), xml.as_bytes())]);
    assert!(violations.is_empty(), "{what} is not valid:\n{}", violations.join("\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "gate"]
    fn an_invalid_document_is_reported_and_a_valid_one_is_not() {
        if skip::shared("tools/xsd-check").is_none() || !skip::has_program("xmllint", "libxml2-utils") {
            return;
        }
        let container =
            |child| format!("<m2m:container xmlns:m2m=\"http://uri.etsi.org/m2m\">{child}</m2m:container>");
        let (valid, invalid) = (container(""), container("<m2m:color/>"));
        let found =
            violations(V2, [("good".to_owned(), valid.as_bytes()), ("bad".to_owned(), invalid.as_bytes())]);
        assert!(
            matches!(&found[..], [only] if only.contains("bad.xml") && only.contains("color")),
            "{found:?}"
        );
    }
}
