//! Shrinks sled's file on demand. On its own, sled does that only when the file is half empty or gets no writes.

use super::{CHUNK_BYTES, PADDING, segments::SEGMENT_BYTES};

/// Fewer unused segments are left alone, because shrinking itself leaves about half as many behind.
const UNUSED_SEGMENTS_MIN: usize = 12;
/// Maximum number of segments that one call fills with padding.
const PADDED_SEGMENTS_MAX: usize = 8;

pub(super) fn shrink(db: &sled::Db, may_continue: &dyn Fn() -> bool) -> sled::Result<()> {
    let pages = &db.context.pagecache;
    let mut padded = 0;
    while padded < PADDED_SEGMENTS_MAX
        && may_continue()
        && pages.unused_segments()?.is_some_and(|unused| unused >= UNUSED_SEGMENTS_MIN)
    {
        if !pages.shrink()? {
            pad(db)?;
            padded += 1;
        }
    }
    Ok(())
}

/// Completes the current segment. sled frees a segment only once later ones are complete, which the few writes on a full
/// disk would take very long to achieve.
fn pad(db: &sled::Db) -> sled::Result<()> {
    let log = &db.context.pagecache.log;
    let segment = || log.stable_offset() / SEGMENT_BYTES as i64;
    let current = segment();
    for _ in 0..SEGMENT_BYTES / CHUNK_BYTES {
        if segment() != current {
            break;
        }
        db.insert([PADDING], vec![0; CHUNK_BYTES])?;
        db.remove([PADDING])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::engine::{Change, SledState, StateEngine};
    use bytes::Bytes;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_deletion_needs_little_space_and_shrinking_returns_what_it_freed() {
        let dir = tempfile::tempdir().unwrap();
        let open = || SledState::open(dir.path(), &crate::Config::default()).unwrap();
        let state = open();
        let image = Bytes::from(vec![7; MIB as usize]);
        let small = image.slice(..1);
        let write = |keys: &[[u8; 1]], value| {
            state.write(&mut keys.iter().map(|key| Change { key, value, new: false })).unwrap();
            state.sync().unwrap();
        };
        let file_bytes = || std::fs::metadata(dir.path().join("db")).unwrap().len();
        let keys: Vec<[u8; 1]> = (0..48).map(|number| [number]).collect();
        keys.chunks(1).for_each(|key| write(key, Some(&image)));
        let full = file_bytes();

        write(&keys[4..24], None);
        assert!(file_bytes() < full + 3 * MIB, "grew from {full} to {}", file_bytes());

        // The writes keep sled from shrinking the file by itself.
        let has_shrunk = (0..1_000).any(|_| {
            write(&[[99]], Some(&small));
            write(&[[99]], None);
            state.shrink(&|| true).unwrap();
            file_bytes() < full - 12 * MIB
        });
        assert!(has_shrunk, "{} of {full} bytes", file_bytes());
        drop(state);
        let state = open();
        for key in keys {
            assert!(
                state.get(&key).unwrap() == (!(4..24).contains(&key[0])).then(|| image.clone()),
                "{key:?}"
            );
        }
    }
}
