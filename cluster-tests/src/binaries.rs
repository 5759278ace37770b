//! The binaries under test, built once per test run with the same profile as the tests.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Paths of the two binaries.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// `banyan`.
    pub node: PathBuf,
    /// `banyan-edge`.
    pub edge: PathBuf,
}

static BUILT: OnceLock<Binaries> = OnceLock::new();

impl Binaries {
    /// Returns the paths of the binaries in a directory.
    pub fn in_directory(directory: &Path) -> Binaries {
        Binaries { node: directory.join("banyan"), edge: directory.join("banyan-edge") }
    }
}

/// Returns a command that runs the `banyan` under test without the profile and the connection options of the person who runs the
/// tests. They would send the command to that person's cluster, or with its certificates.
pub fn banyan() -> Command {
    let mut command = Command::new(&build().node);
    for option in ["NODE", "CA", "CERTIFICATE", "KEY", "EDGE", "TOKEN_FILE"] {
        command.env_remove(format!("BANYAN_{option}"));
    }
    command.env("BANYAN_PROFILE", "");
    command
}

/// Returns the binaries that `cluster-tests/build-release` has built for a release. Reports a skip if there are none.
pub fn released(version: &str) -> Option<Binaries> {
    let home = || std::env::home_dir().unwrap_or_default().join(".cache");
    let cache = std::env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    let binaries = Binaries::in_directory(&cache.join("banyan-releases").join(version));
    if !binaries.node.exists() {
        banyan_testkit::skip::report(&format!("release-{version}"), "run cluster-tests/build-release");
        return None;
    }
    Some(binaries)
}

/// Makes [`build`] return the binaries in the given directory instead of building them.
///
/// # Panics
/// The binaries have already been built, or the working directory is gone.
pub fn use_directory(dir: &Path) {
    // The processes have other working directories.
    let dir = std::path::absolute(dir).expect("the working directory exists");
    BUILT.set(Binaries::in_directory(&dir)).expect("the binaries are chosen before their first use");
}

/// Builds both binaries on the first call, and returns their paths. If `BANYAN_PROGRAMS` names a directory, the
/// binaries in it are used instead, for example those of an earlier release.
///
/// # Panics
/// The build fails, so no test would be meaningful.
pub fn build() -> &'static Binaries {
    BUILT.get_or_init(|| {
        if let Some(directory) = std::env::var_os("BANYAN_PROGRAMS") {
            return Binaries::in_directory(Path::new(&directory));
        }
        // A test binary runs from `<target>/<profile>/deps`, other binaries from `<target>/<profile>`.
        let program = std::env::current_exe().expect("the current executable has a path");
        let dir = program.parent().expect("the executable has a parent directory");
        let dir =
            if dir.ends_with("deps") { dir.parent().expect("deps is in a profile directory") } else { dir };
        let profile = dir.file_name().expect("a profile has a name");
        // `debug` is the only directory that is not named after its profile.
        let profile = if profile == "debug" { OsStr::new("dev") } else { profile };
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let status = Command::new(cargo)
            .args([
                "build",
                "--quiet",
                "--locked",
                "-p",
                "banyan",
                "-p",
                "banyan-edge",
                "--bins",
                "--profile",
            ])
            .arg(profile)
            .arg("--target-dir")
            .arg(dir.parent().expect("the profile directory is in the target directory"))
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .status()
            .expect("cargo can be run");
        assert!(status.success(), "failed to build the binaries under test: {status}");
        Binaries::in_directory(dir)
    })
}
