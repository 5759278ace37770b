//! The header of a data directory: its format and identity. The header is a text file, so that an operator can read it
//! if the directory fails to open:
//!
//! ```text
//! banyan node folder, format 1
//! release 0.1.0
//! ready 1
//! identity 0102030405060708
//! checksum 6287ff01
//! ```
//!
//! The checksum is the CRC-32 of all lines before it; checksum and identity are hexadecimal. The first two lines keep
//! their form in every future format, so that an older release can report what it has found. The second line is the
//! release that wrote the header; directories from before the first release do not have it.
//!
//! The header is written first, marked as not ready. Then the engines are created and the identity is stored in both.
//! Then the header is rewritten, marked as ready. A directory that was never ready has never acknowledged anything, and
//! is re-created. In a ready directory, both engines must have the header's identity; otherwise one of them has lost
//! its data or comes from another directory.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::OpenError;

/// The format that this release writes, and the newest that it reads.
///
/// Raising the format locks out the previous release. A directory therefore keeps its format until its cluster uses a
/// feature that needs the newer one (decision 38).
pub(crate) const FORMAT: u32 = 1;
const RELEASE: &str = env!("CARGO_PKG_VERSION");

const FIRST_LINE: &str = "banyan node folder, format ";
const SECOND_LINE: &str = "release ";
const NAME: &str = "FORMAT";
const LOCK: &str = "lock";

/// Files that may exist in a new directory: the file system's own files, and the lock file.
const IGNORED: [&str; 2] = ["lost+found", LOCK];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) ready: bool,
    pub(crate) identity: u64,
}

/// How long the lock may outlive the process that took it, held by a child that it had just spawned or by its last
/// threads.
const LOCK_WAIT: Duration = Duration::from_secs(1);

/// Creates the directory if it is missing, and locks it for this process.
pub(crate) fn lock(dir: &Path) -> Result<File, OpenError> {
    make(dir).map_err(|source| io("create the directory", dir, source))?;
    let path = dir.join(LOCK);
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|source| io("open", &path, source))?;
    let begin = Instant::now();
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) if begin.elapsed() < LOCK_WAIT => sleep(Duration::from_millis(10)),
            Err(TryLockError::WouldBlock) => return Err(OpenError::Locked { dir: dir.to_owned() }),
            Err(TryLockError::Error(source)) => return Err(io("lock", &path, source)),
        }
    }
}

/// Creates a directory and its parents; their directory entries are on disk on return.
fn make(dir: &Path) -> std::io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    // The parent of a relative path with one component is an empty path.
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make(parent)?;
    match fs::create_dir(dir) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => sync_directory(parent),
    }
}

pub(crate) fn sync_directory(dir: &Path) -> std::io::Result<()> {
    File::open(dir)?.sync_all()
}

impl Header {
    /// Reads the header; `None` if the directory is new.
    pub(crate) fn read(dir: &Path) -> Result<Option<Header>, OpenError> {
        let path = dir.join(NAME);
        match fs::read(&path) {
            Ok(bytes) => Header::decode(&bytes, dir).map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let entries = fs::read_dir(dir).map_err(|source| io("read", dir, source))?;
                for entry in entries {
                    let name = entry.map_err(|source| io("read", dir, source))?.file_name();
                    let name = name.to_string_lossy();
                    if ["log", "state"].contains(&name.as_ref()) {
                        return Err(corrupt(dir, &format!("the file {NAME} is missing")));
                    }
                    // A temporary header file is left over from an interrupted first start.
                    if !IGNORED.contains(&name.as_ref()) && name != format!("{NAME}.draft") {
                        return Err(OpenError::Foreign { dir: dir.to_owned() });
                    }
                }
                Ok(None)
            }
            Err(source) => Err(io("read", &path, source)),
        }
    }

    /// Writes the header; it is on disk when this returns.
    pub(crate) fn write(self, dir: &Path) -> Result<(), OpenError> {
        let path = dir.join(NAME);
        let draft = dir.join(format!("{NAME}.draft"));
        let write = || {
            let mut file = File::create(&draft)?;
            file.write_all(self.encode().as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, &path)?;
            sync_directory(dir)
        };
        write().map_err(|source| io("write", &path, source))
    }

    fn encode(self) -> String {
        let ready = u8::from(self.ready);
        let identity = self.identity;
        sealed(format!(
            "{FIRST_LINE}{FORMAT}\n{SECOND_LINE}{RELEASE}\nready {ready}\nidentity {identity:016x}\n"
        ))
    }

    fn decode(bytes: &[u8], dir: &Path) -> Result<Header, OpenError> {
        let wrong = |what: &str| corrupt(dir, &format!("the file {NAME} {what}"));
        let text = std::str::from_utf8(bytes).map_err(|_| wrong("is not valid UTF-8"))?;
        // The format is read first, because the rest may have another form.
        let format = text.lines().next().and_then(|line| line.strip_prefix(FIRST_LINE));
        let format_number: u32 =
            format.and_then(|format| format.parse().ok()).ok_or_else(|| wrong("has no valid format line"))?;
        if format_number > FORMAT {
            let release = text.lines().nth(1).and_then(|line| line.strip_prefix(SECOND_LINE));
            let release = release.unwrap_or("unknown").to_owned();
            return Err(OpenError::Newer {
                dir: dir.to_owned(),
                found: format_number,
                release,
                known: FORMAT,
            });
        }
        let mut header = Header { ready: false, identity: 0 };
        for line in text.lines() {
            match line.split_once(' ') {
                Some(("ready", ready)) => header.ready = ready == "1",
                Some(("identity", identity)) => {
                    header.identity =
                        u64::from_str_radix(identity, 16).map_err(|_| wrong("has an invalid identity"))?;
                }
                _ => {}
            }
        }
        let lines = text.find("checksum ").map_or(text, |at| &text[..at]);
        if sealed(lines.to_owned()) == text { Ok(header) } else { Err(wrong("has a checksum mismatch")) }
    }
}

/// Appends the checksum of all lines.
fn sealed(lines: String) -> String {
    let checksum = crc32fast::hash(lines.as_bytes());
    format!("{lines}checksum {checksum:08x}\n")
}

pub(crate) fn corrupt(dir: &Path, what: &str) -> OpenError {
    OpenError::Corrupt { dir: dir.to_owned(), what: what.to_owned() }
}

pub(crate) fn io(action: &'static str, path: &Path, source: std::io::Error) -> OpenError {
    OpenError::Io { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The headers written by each release.
    const GOLDEN: [&str; 2] = [
        "banyan node folder, format 1\nready 1\nidentity 0102030405060708\nchecksum c79f3780\n",
        "banyan node folder, format 1\nrelease 0.1.0\nready 1\nidentity 0102030405060708\nchecksum 6287ff01\n",
    ];

    #[test]
    fn headers_from_all_releases_are_readable() {
        let header = Header { ready: true, identity: 0x0102_0304_0506_0708 };
        for golden in GOLDEN {
            assert_eq!(Header::decode(golden.as_bytes(), Path::new("x")).unwrap(), header);
        }
        let newest =
            GOLDEN[1].lines().filter(|line| !line.starts_with("release") && !line.starts_with("checksum"));
        let written = header.encode();
        for line in newest {
            assert!(written.lines().any(|written| written == line), "{line} is missing in {written}");
        }
    }

    #[test]
    fn an_unexpected_header_is_reported_as_newer_or_corrupt() {
        let newer = "banyan node folder, format 2\nrelease 0.9.0\na line of a later release\n";
        let error = Header::decode(newer.as_bytes(), Path::new("x")).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "x has format 2 of release 0.9.0, but this release ({RELEASE}) supports up to format 1: start release 0.9.0 or a newer one"
            )
        );
        let golden = GOLDEN[1].as_bytes();
        for cut in 0..golden.len() {
            let error = Header::decode(&golden[..cut], Path::new("x")).unwrap_err();
            assert!(matches!(error, OpenError::Corrupt { .. }), "cut to {cut}: {error}");
            let mut flipped = golden.to_vec();
            flipped[cut] ^= 0x80;
            let error = Header::decode(&flipped, Path::new("x")).unwrap_err();
            assert!(matches!(error, OpenError::Corrupt { .. }), "flipped at {cut}: {error}");
        }
    }

    #[test]
    fn a_directory_without_a_header_is_new_foreign_or_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        for (file, verdict) in [
            ("lost+found", "new"),
            ("FORMAT.draft", "new"),
            ("notes.txt", "is not empty and is not a Banyan data directory"),
            ("state", "FORMAT is missing"),
        ] {
            let path = dir.path().join(file);
            fs::write(&path, b"").unwrap();
            let found = match Header::read(dir.path()) {
                Ok(None) => "new".to_owned(),
                other => other.unwrap_err().to_string(),
            };
            assert!(found.contains(verdict), "{file}: {found}");
            fs::remove_file(path).unwrap();
        }
    }
}
