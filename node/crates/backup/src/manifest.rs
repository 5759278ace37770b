//! The manifest, in JSON Lines. The first line describes the backup, one line per file follows, and the last line has
//! the SHA-256 of all preceding lines.
//!
//! ```text
//! {"format":1,"cluster":"00f1...","release":"0.1.0","begun":"2026-11-27T06:00:00Z", ...}
//! {"group":1,"first_slot":"0000000000000000","last_slot":"0fff...","term":3,"index":812,"file":"shard-1.snapshot", ...}
//! {"parts":17,"sha256":"..."}
//! ```
//!
//! A release reads all formats up to its own and ignores unknown keys; the format number is incremented when ignoring a
//! key would be wrong. Numbers that do not fit into a double are written as hexadecimal strings.

use crate::digest::sha256;
use banyan_model::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// File name of the manifest.
pub const MANIFEST: &str = "manifest.jsonl";
/// The newest known format.
pub(crate) const FORMAT: u32 = 1;

/// Description and files of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Manifest {
    /// Description of the backup.
    pub about: About,
    /// The files: the shards in slot order, then the key group.
    pub parts: Vec<Part>,
}

/// Description of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    pub(crate) format: u32,
    /// The cluster ID.
    #[serde(with = "hexadecimal")]
    pub cluster: u64,
    /// Release of the `banyan ctl` that created the backup.
    pub release: String,
    /// Start time. The backup contains every write that was acknowledged before this time.
    pub begun: String,
    /// Time at which the last file was written.
    pub ended: String,
    /// Settings with which the cluster was initialized.
    pub settings: Settings,
}

/// Cluster settings that a restored cluster inherits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Settings {
    pub scl_id: String,
    pub scl_base: String,
    pub authorities: Vec<String>,
    pub replication_factor: u32,
    pub founded_at_ms: i64,
}

/// One file: the state of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The Raft group ID.
    pub group: u64,
    /// The shard's slot range; `None` for the key group.
    #[serde(flatten)]
    pub slots: Option<Slots>,
    /// Term of the last entry that was applied to the state in the file.
    pub term: u64,
    /// Index of that entry.
    pub index: u64,
    /// Name of the file.
    pub file: String,
    /// Size of the file.
    pub bytes: u64,
    /// SHA-256 of the file, in hexadecimal digits.
    pub sha256: String,
}

/// An inclusive range of slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Slots {
    #[serde(with = "hexadecimal")]
    pub first_slot: u64,
    #[serde(with = "hexadecimal")]
    pub last_slot: u64,
}

#[derive(Serialize, Deserialize)]
struct End {
    parts: usize,
    sha256: String,
}

/// Reason why a manifest cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ManifestError {
    #[error(
        "written by release {release} in format {format}, but this release supports formats up to {FORMAT}; \
         use release {release} or later"
    )]
    Newer { format: u32, release: String },
    #[error("the manifest is corrupt: {0}")]
    Damaged(String),
}

impl From<banyan_proto::v1::Settings> for Settings {
    fn from(settings: banyan_proto::v1::Settings) -> Settings {
        let banyan_proto::v1::Settings { scl_id, scl_base, authorities, replication_factor, founded_at_ms } =
            settings;
        Settings { scl_id, scl_base, authorities, replication_factor, founded_at_ms }
    }
}

impl About {
    /// Describes a backup in progress; `ended` is set when the backup completes.
    pub fn new(cluster: u64, release: &str, begun: Timestamp, settings: Settings) -> About {
        About {
            format: FORMAT,
            cluster,
            release: release.to_owned(),
            begun: begun.to_string(),
            ended: String::new(),
            settings,
        }
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut text = Vec::new();
        line(&mut text, &self.about);
        self.parts.iter().for_each(|part| line(&mut text, part));
        let end = End { parts: self.parts.len(), sha256: sha256(&text) };
        line(&mut text, &end);
        text
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Manifest, ManifestError> {
        let damaged = |why: &str| ManifestError::Damaged(why.to_owned());
        // Check the format first, because a newer format may differ in everything else.
        let first = bytes.split(|octet| *octet == b'\n').next().unwrap_or_default();
        if let Ok(Format { format, release }) = serde_json::from_slice(first)
            && format > FORMAT
        {
            return Err(ManifestError::Newer { format, release });
        }
        let body = bytes.strip_suffix(b"\n").ok_or_else(|| damaged("no newline at the end"))?;
        let last = body.iter().rposition(|octet| *octet == b'\n').map_or(0, |at| at + 1);
        let (before, end) = body.split_at(last);
        let end: End = serde_json::from_slice(end).map_err(|_| damaged("the checksum line is missing"))?;
        if sha256(before) != end.sha256 {
            return Err(damaged("SHA-256 does not match the checksum line"));
        }
        let mut lines = before.split(|octet| *octet == b'\n').filter(|line| !line.is_empty());
        let unreadable = |error: serde_json::Error| ManifestError::Damaged(error.to_string());
        let about = serde_json::from_slice(lines.next().unwrap_or_default()).map_err(unreadable)?;
        let parts: Vec<Part> =
            lines.map(serde_json::from_slice).collect::<Result<_, _>>().map_err(unreadable)?;
        if parts.len() != end.parts {
            return Err(damaged("file entries are missing"));
        }
        Ok(Manifest { about, parts })
    }

    /// Returns the inconsistencies within the manifest, such as slots without a shard or file names that escape the
    /// directory.
    pub(crate) fn contradictions(&self) -> Vec<(String, String)> {
        let mut contradictions = Vec::new();
        let mut next = Some(0);
        let mut files = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for part in &self.parts {
            let mut wrong = |why: String| contradictions.push((part.file.clone(), why));
            if !is_plain(&part.file) {
                wrong("is not a plain file name".to_owned());
            }
            if !files.insert(&part.file) || !groups.insert(part.group) {
                wrong(format!("the file or group {} is listed twice", part.group));
            }
            let Some(Slots { first_slot, last_slot }) = part.slots else { continue };
            if next != Some(first_slot) || last_slot < first_slot {
                wrong(format!(
                    "slots {first_slot:016x} to {last_slot:016x} do not follow the previous range"
                ));
            }
            next = last_slot.checked_add(1);
        }
        if let Some(next) = next {
            contradictions.push((MANIFEST.to_owned(), format!("no file covers the slots from {next:016x}")));
        }
        contradictions
    }
}

/// Returns true if `name` is a plain file name that cannot escape the backup directory.
pub(crate) fn is_plain(name: &str) -> bool {
    !name.is_empty()
        && name != MANIFEST
        && !name.starts_with('.')
        && name.bytes().all(|octet| octet.is_ascii_alphanumeric() || b"-_.".contains(&octet))
}

#[derive(Deserialize)]
struct Format {
    format: u32,
    release: String,
}

fn line(text: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(&mut *text, value).expect("serializing strings and numbers to a Vec cannot fail");
    text.push(b'\n');
}

/// 64-bit numbers as 16 hexadecimal digits.
mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(number: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{number:016x}"))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map_err(D::Error::custom)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn settings() -> Settings {
        Settings {
            scl_id: "nscl".to_owned(),
            scl_base: "/m2m".to_owned(),
            authorities: vec!["nscl.example.com:8080".to_owned()],
            replication_factor: 3,
            founded_at_ms: 1_790_000_000_000,
        }
    }

    pub(crate) fn part(group: u64, slots: Option<(u64, u64)>, file: &str) -> Part {
        let slots = slots.map(|(first_slot, last_slot)| Slots { first_slot, last_slot });
        Part {
            group,
            slots,
            term: 2,
            index: 40 + group,
            file: file.to_owned(),
            bytes: 5,
            sha256: sha256(b"state"),
        }
    }

    pub(crate) fn manifest() -> Manifest {
        let about = About::new(0xfeed, "0.1.0", Timestamp(1_790_000_100_000), settings());
        let middle = u64::MAX / 2;
        let parts = vec![
            part(1, Some((0, middle)), "shard-1.snapshot"),
            part(2, Some((middle + 1, u64::MAX)), "shard-2.snapshot"),
            part(1 << 32, None, "keys.snapshot"),
        ];
        Manifest { about, parts }
    }

    #[test]
    fn a_manifest_round_trips_and_any_corruption_is_detected() {
        let bytes = manifest().encode();
        assert_eq!(Manifest::decode(&bytes), Ok(manifest()));
        for cut in 0..bytes.len() {
            assert!(Manifest::decode(&bytes[..cut]).is_err(), "cut to {cut}");
            let mut flipped = bytes.clone();
            flipped[cut] ^= 1;
            assert!(Manifest::decode(&flipped).is_err(), "flipped at {cut}");
        }
    }

    #[test]
    fn the_format_matches_the_first_release() {
        let text = String::from_utf8(manifest().encode()).expect("JSON");
        let expected = r#"{"format":1,"cluster":"000000000000feed","release":"0.1.0","begun":"2026-09-21T12:55:00Z","ended":"","settings":{"scl_id":"nscl","scl_base":"/m2m","authorities":["nscl.example.com:8080"],"replication_factor":3,"founded_at_ms":1790000000000}}"#;
        // The model crate defines the timestamp format.
        let without_time = |line: &str| {
            let (head, rest) = line.split_once("\"begun\":\"").expect("a start time");
            format!("{head}{}", rest.split_once('"').expect("quoted").1)
        };
        let mut lines = text.lines();
        assert_eq!(without_time(lines.next().expect("a first line")), without_time(expected));
        let part = format!(
            r#"{{"group":1,"first_slot":"0000000000000000","last_slot":"7fffffffffffffff","term":2,"index":41,"file":"shard-1.snapshot","bytes":5,"sha256":"{}"}}"#,
            sha256(b"state")
        );
        assert_eq!(lines.next(), Some(part.as_str()));
    }

    #[test]
    fn a_newer_format_is_distinguished_from_corruption() {
        let mut newer = manifest();
        newer.about.format = FORMAT + 1;
        let expected = |format| Err(ManifestError::Newer { format, release: "0.1.0".to_owned() });
        assert_eq!(Manifest::decode(&newer.encode()), expected(FORMAT + 1));
        let first = br#"{"format":7,"release":"0.1.0"}"#;
        assert_eq!(Manifest::decode(first), expected(7), "whatever follows");
        assert!(matches!(Manifest::decode(b"hello\n"), Err(ManifestError::Damaged(_))));
        assert!(matches!(Manifest::decode(b""), Err(ManifestError::Damaged(_))));
    }

    /// Modifies a valid manifest and checks which inconsistencies are reported.
    fn check(change: impl FnOnce(&mut Vec<Part>), expected: &[&str]) {
        let mut manifest = manifest();
        change(&mut manifest.parts);
        let found = manifest.contradictions();
        let found: Vec<String> = found.iter().map(|(file, why)| format!("{file}: {why}")).collect();
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.contains(expected), "{found} is not about {expected}");
        }
    }

    #[test]
    fn every_slot_has_one_file() {
        check(|_| {}, &[]);
        check(|parts| drop(parts.remove(0)), &["shard-2.snapshot: slots"]);
        check(
            |parts| drop(parts.remove(1)),
            &["manifest.jsonl: no file covers the slots from 8000000000000000"],
        );
        check(|parts| drop(parts.remove(2)), &[]);
        check(|parts| parts.swap(0, 1), &["do not follow", "do not follow", "no file covers"]);
        check(|parts| parts[1].file = parts[0].file.clone(), &["twice"]);
        check(|parts| parts[1].group = 1, &["group 1"]);
        for name in ["../x", "/etc/passwd", "", "..", "a/b", MANIFEST] {
            check(|parts| parts[2].file = name.to_owned(), &["not a plain file name"]);
        }
    }
}
