//! The backup format: one file per shard, one for the key group, and a manifest, in a directory or an object store.
//!
//! ```text
//! shard-1.snapshot ... shard-16.snapshot   state of a shard at one log index, as a `storage` snapshot
//! keys.snapshot                            state of the key group; its secrets are encrypted
//! manifest.jsonl                           description of all files, with size and SHA-256; see `manifest`
//! ```
//!
//! The manifest is written last, when every file is on disk, and appears atomically: a location without a manifest
//! holds no backup. This crate does not interpret the files; other crates create and load the snapshots.
//!
//! An [`Archive`] holds a continuous backup instead.

pub use renamed::*;

mod archive;
mod digest;
mod manifest;
mod place;
mod renamed;
mod verify;
mod write;

pub use archive::{Archive, ArchiveError, Inspection, LogRun, NewRun, RestorePoint, SegmentWriter};
pub use manifest::{About, MANIFEST, Manifest, Part, Settings, Slots};
pub use place::{Bucket, Place, PlaceError};
pub use verify::{Backup, Fault, Local, OpenError};
pub use write::{ContentSummary, Draft, PartFile, WriteError};

/// Items for the other crates of this workspace. The compatibility promise does not cover them.
#[doc(hidden)]
pub mod internal {
    pub use crate::archive::{
        Findings, Lineage, Monitor, Successor, TOLERANCE_MS, checkpoint_after, key_id, needed_keys,
        record_key, restored_archive,
    };
}
