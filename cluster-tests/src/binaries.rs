//! The programs under test, built once per test run with the profile of the tests.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Paths of the two programs.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// `banyan`.
    pub node: PathBuf,
    /// `banyan-edge`.
    pub edge: PathBuf,
}

static BUILT: OnceLock<Binaries> = OnceLock::new();

impl Binaries {
    fn in_directory(directory: &Path) -> Binaries {
        Binaries { node: directory.join("banyan"), edge: directory.join("banyan-edge") }
    }
}

/// Has [`build`] return the programs in `folder` instead of building them.
///
/// # Panics
/// They have been built already.
pub fn use_folder(folder: &Path) {
    BUILT.set(Binaries::in_directory(folder)).expect("programs are chosen before they are used");
}

/// Builds both programs at the first call, and returns their paths. If `BANYAN_PROGRAMS` names a directory, the
/// binaries in it are used instead, for example those of an earlier release.
///
/// # Panics
/// The build fails, so no test would be meaningful.
pub fn build() -> &'static Binaries {
    BUILT.get_or_init(|| {
        if let Some(directory) = std::env::var_os("BANYAN_PROGRAMS") {
            return Binaries::in_directory(Path::new(&directory));
        }
        // A test binary runs from <target>/<profile>/deps, a program from <target>/<profile>.
        let program = std::env::current_exe().expect("a running program has a path");
        let folder = program.parent().expect("a program stands in a folder");
        let folder = if folder.ends_with("deps") {
            folder.parent().expect("deps stands in a profile")
        } else {
            folder
        };
        let profile = folder.file_name().expect("a profile has a name");
        // Only this folder does not have the name of its profile.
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
            .arg(folder.parent().expect("a profile stands in the target folder"))
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .status()
            .expect("cargo can be run");
        assert!(status.success(), "the programs under test do not build: {status}");
        Binaries::in_directory(folder)
    })
}
