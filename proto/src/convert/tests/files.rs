//! Golden files, in one directory per release under `proto/golden`.
//!
//! The tests write the files of the current release (`BANYAN_GOLDEN=rewrite`) and read those of all releases. When a
//! release is published, `BANYAN_GOLDEN=release` records its directory's digest in `released.txt`. From then on its
//! files must not change, because deployed data has this format, and no files are written until the workspace has a new
//! version.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};
use xxhash_rust::xxh3::Xxh3;

/// The release under development.
const THIS: &str = env!("CARGO_PKG_VERSION");

fn golden() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden")
}

fn asked_to(what: &str) -> bool {
    std::env::var("BANYAN_GOLDEN").is_ok_and(|asked| asked == what)
}

/// Compares a text with the file of this release, which is written first if requested.
pub(super) fn check(name: &str, text: &str) {
    let file = golden().join(THIS).join(name);
    if asked_to("rewrite") {
        assert!(!released().contains_key(THIS), "{THIS} has been released: bump the workspace version");
        fs::create_dir_all(golden().join(THIS)).expect("the golden directory is writable");
        fs::write(&file, text).expect("the golden directory is writable");
    }
    let golden = fs::read_to_string(&file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    let differs = text.lines().find(|line| !golden.lines().any(|known| known == *line));
    assert!(
        text == golden,
        "{}: first new line: {differs:?}. Data in this format may be on disk and on the wire: change a message only by \
         adding to it, then run with BANYAN_GOLDEN=rewrite",
        file.display()
    );
}

/// Returns the files of each release by name.
pub(super) fn of_all_releases() -> BTreeMap<String, BTreeMap<String, String>> {
    let name = |path: &Path| path.file_name().expect("an entry has a name").to_string_lossy().into_owned();
    let entries = |dir: &Path| {
        let entries = fs::read_dir(dir).unwrap_or_else(|e| panic!("{}: {e}", dir.display()));
        entries.map(|entry| entry.expect("readable").path()).collect::<Vec<_>>()
    };
    let read = |path: PathBuf| (name(&path), fs::read_to_string(&path).expect("golden files are text"));
    let dirs = entries(&golden()).into_iter().filter(|path| path.is_dir());
    dirs.map(|dir| (name(&dir), entries(&dir).into_iter().map(read).collect())).collect()
}

fn digest(files: &BTreeMap<String, String>) -> String {
    let mut digest = Xxh3::new();
    for text in files.iter().flat_map(|(name, text)| [name, text]) {
        digest.update(&text.len().to_be_bytes());
        digest.update(text.as_bytes());
    }
    format!("{:016x}", digest.digest())
}

/// Returns the digests by release.
fn released() -> BTreeMap<String, String> {
    let text = fs::read_to_string(golden().join("released.txt")).expect("golden/released.txt is there");
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(' ')).map(|(a, b)| (a.to_owned(), b.to_owned())).collect()
}

/// Returns a message for each published release whose golden files are changed or missing, and for each directory of an
/// unpublished release other than `this`.
fn changed(
    released: &BTreeMap<String, String>,
    dirs: &BTreeMap<String, BTreeMap<String, String>>,
    this: &str,
) -> Vec<String> {
    let went_out = released.iter().filter_map(|(release, expected)| match dirs.get(release) {
        None => Some(format!("the files of {release} are gone")),
        Some(files) if digest(files) != *expected => Some(format!("the files of {release} have changed")),
        Some(_) => None,
    });
    let unknown = dirs.keys().filter(|release| *release != this && !released.contains_key(*release));
    went_out.chain(unknown.map(|release| format!("{release} has not been released"))).collect()
}

#[test]
fn golden_files_of_published_releases_are_unchanged() {
    let dirs = of_all_releases();
    let mut released = released();
    if asked_to("release") && !released.contains_key(THIS) {
        released.insert(THIS.to_owned(), digest(&dirs[THIS]));
        let path = golden().join("released.txt");
        let text = fs::read_to_string(&path).expect("just read");
        fs::write(&path, format!("{text}{THIS} {}\n", released[THIS]))
            .expect("the golden directory is writable");
    }
    assert_eq!(changed(&released, &dirs, THIS), Vec::<String>::new());
}

#[test]
fn a_change_to_published_golden_files_is_detected() {
    let files = |text: &str| BTreeMap::from([("a.hex".to_owned(), text.to_owned())]);
    let folders =
        |text| BTreeMap::from([("1.0.0".to_owned(), files(text)), ("1.1.0".to_owned(), files("x"))]);
    let released = BTreeMap::from([("1.0.0".to_owned(), digest(&files("00")))]);
    assert!(changed(&released, &folders("00"), "1.1.0").is_empty());
    assert_eq!(changed(&released, &folders("01"), "1.1.0"), ["the files of 1.0.0 have changed"]);
    assert_eq!(changed(&released, &folders("00"), "1.2.0"), ["1.1.0 has not been released"]);
    let gone = BTreeMap::from([("1.1.0".to_owned(), files("x"))]);
    assert_eq!(changed(&released, &gone, "1.1.0"), ["the files of 1.0.0 are gone"]);
}
