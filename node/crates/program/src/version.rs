//! The version string that a binary prints.

/// Returns the calling crate's version, and the commit if `BANYAN_COMMIT` was set at build time: `0.2.0 (1a2b3c4d5)`.
///
/// This is a macro so that a new commit recompiles only the binaries.
#[macro_export]
macro_rules! version {
    () => {
        match option_env!("BANYAN_COMMIT") {
            Some(commit) if !commit.is_empty() => format!("{} ({commit})", env!("CARGO_PKG_VERSION")),
            _ => env!("CARGO_PKG_VERSION").to_owned(),
        }
    };
}
