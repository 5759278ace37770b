//! The snapshots that a monitor watches.

use crate::{
    Archive, ArchiveError, Fault, Part,
    archive::{SNAPSHOTS, store_error},
    digest::Sha256,
    place::{Cause, Version},
};
use futures_util::TryStreamExt;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

pub(super) struct Snapshots {
    /// The version of each file that was read, and whether its digest was right.
    known: BTreeMap<String, (Version, bool)>,
    /// The files that sort before this name are read only if they change.
    start: String,
}

impl Snapshots {
    pub(super) fn new(start_ms: i64) -> Snapshots {
        Snapshots { known: BTreeMap::new(), start: format!("{start_ms:013}") }
    }

    /// Returns the faults of some snapshots, by file name, and forgets all other snapshots.
    pub(super) async fn check(
        &mut self,
        archive: &Archive,
        parts: Vec<&Part>,
        reading_time: Duration,
    ) -> Result<BTreeMap<String, Fault>, ArchiveError> {
        let started = Instant::now();
        let place = archive.place.child(SNAPSHOTS);
        let listed = place.versions_after("0").await.map_err(store_error(&archive.place, SNAPSHOTS))?;
        let parts: BTreeMap<&String, &Part> = parts.into_iter().map(|part| (&part.file, part)).collect();
        self.known.retain(|file, _| parts.contains_key(file));
        let mut faults = BTreeMap::new();
        let mut has_read = false;
        for (file, part) in parts {
            let mut fault =
                |why| faults.insert(file.clone(), Fault { file: format!("{SNAPSHOTS}/{file}"), why });
            let Some(version) = listed.get(file).copied() else {
                fault("is missing".to_owned());
                continue;
            };
            if version.bytes != part.bytes {
                fault(format!("has {} bytes instead of {}", version.bytes, part.bytes));
                continue;
            }
            let is_intact = match self.known.get(file) {
                Some((known, is_intact)) if *known == version => *is_intact,
                None if *file < self.start => true,
                _ if has_read && started.elapsed() > reading_time => continue,
                _ => {
                    has_read = true;
                    digest(archive, file).await.map_err(store_error(&place, file))? == part.sha256
                }
            };
            self.known.insert(file.clone(), (version, is_intact));
            if !is_intact {
                fault("is corrupt: its SHA-256 does not match".to_owned());
            }
        }
        Ok(faults)
    }
}

async fn digest(archive: &Archive, file: &str) -> Result<String, Cause> {
    let mut pieces = archive.place.child(SNAPSHOTS).read(file).await?;
    let mut sha256 = Sha256::new();
    while let Some(piece) = pieces.try_next().await? {
        sha256.update(&piece);
    }
    Ok(sha256.finish())
}
