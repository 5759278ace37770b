//! Compression and blocks are invisible: the engine behaves like a map.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

type Model = BTreeMap<Vec<u8>, Bytes>;

fn key(container: u8, sequence: u64) -> Vec<u8> {
    [&[1, 0, 0, 1, 0, 0, 0, 0, 7, b'i', b'a' + container, 0, 1][..], &sequence.to_be_bytes()].concat()
}

fn value(sequence: u64, lines: usize) -> Bytes {
    (0..lines as u64)
        .map(|line| format!("2026-01-05T10:00:00Z,{}\n", (sequence + line).pow(3) % 9_973))
        .collect::<String>()
        .into()
}

pub(super) fn open(dir: &Path) -> SledState {
    SledState::open(dir, &crate::Config::default()).expect("the state opens")
}

pub(super) fn write(state: &SledState, changes: &BTreeMap<Vec<u8>, Option<Bytes>>) {
    let mut changes = changes.iter().map(|(key, value)| Change { key, value: value.as_ref(), new: false });
    state.write(&mut changes).expect("the write succeeds");
}

fn append(state: &SledState, sequences: std::ops::Range<u64>, lines: usize) {
    write(state, &sequences.map(|sequence| (key(0, sequence), Some(value(sequence, lines)))).collect());
}

/// The entry of [`tags`] for a block.
const PACKED: u8 = u8::MAX;

/// Returns the tag of each value and block, in the order of their keys.
fn tags(state: &SledState) -> Vec<u8> {
    let rows = state.db.iter().map(|row| row.expect("a row")).filter(|(key, _)| key[0] != CHUNK);
    let tags = rows.map(|(key, value)| (key[1..].to_vec(), if key[0] == BLOCK { PACKED } else { value[0] }));
    tags.collect::<BTreeMap<_, _>>().into_values().collect()
}

pub(super) fn scan(
    state: &SledState,
    from: &[u8],
    to: &[u8],
    reverse: bool,
    mut on_row: impl FnMut(usize),
) -> Vec<(Vec<u8>, Bytes)> {
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.push((key.to_vec(), Bytes::copy_from_slice(value)));
        on_row(rows.len());
        ControlFlow::Continue(())
    };
    state.scan(from, to, reverse, &mut visit).expect("the scan succeeds");
    if reverse {
        rows.reverse();
    }
    rows
}

#[test]
fn random_appends_evictions_and_updates_read_back_like_a_map() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = StdRng::seed_from_u64(54);
    let (mut model, mut next) = (Model::new(), [1_u64; 3]);
    let mut seen = HashSet::new();
    for is_compact in [false, true, true, false, true] {
        let state = open(dir.path());
        if is_compact {
            state.enable_compression();
        }
        for _ in 0..25 {
            let mut changes = BTreeMap::new();
            for _ in 0..3 {
                let container = random.random_range(0..3_u8);
                let next = &mut next[usize::from(container)];
                let (start, count) = (random.random_range(0..*next), random.random_range(1..100));
                match random.random_range(0..8) {
                    0 => changes
                        .extend((start..start + count).map(|sequence| (key(container, sequence), None))),
                    1 => changes.extend([(
                        key(container, start),
                        Some(value(count, [1, 40, 9_000][count as usize % 3])),
                    )]),
                    _ => {
                        changes.extend((*next..*next + count).map(|sequence| {
                            (
                                key(container, sequence),
                                Some(value(sequence, [1, 2, 12][usize::from(container)])),
                            )
                        }));
                        *next += count;
                    }
                }
            }
            write(&state, &changes);
            for (key, value) in changes {
                match value {
                    Some(value) => model.insert(key, value),
                    None => model.remove(&key),
                };
            }
            seen.extend(tags(&state));
            for _ in 0..4 {
                let container = random.random_range(0..3_u8);
                let start = random.random_range(0..next[usize::from(container)]);
                let mut from = key(container, start);
                assert_eq!(state.get(&from).unwrap().as_ref(), model.get(&from));
                // A snapshot continues after a key by appending a zero byte.
                from.extend(random.random_bool(0.3).then_some(0));
                let to = key(container, start + random.random_range(1..200));
                let expected: Vec<_> = model
                    .range(from.clone()..to.clone())
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect();
                assert_eq!(scan(&state, &from, &to, random.random(), drop), expected);
            }
        }
        assert!(scan(&state, &[], &[255], false, drop) == model.clone().into_iter().collect::<Vec<_>>());
        state.sync().unwrap();
    }
    assert_eq!(seen, HashSet::from([WHOLE, CHUNKED, DEFLATED, CHUNKED_DEFLATED, PACKED]));
    let state = open(dir.path());
    write(&state, &model.into_keys().map(|key| (key, None)).collect());
    assert_eq!(state.db.iter().count(), 0);
}

#[test]
fn nothing_is_compressed_until_that_is_enabled() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    append(&state, 1..200, 1);
    append(&state, 200..201, 40);
    assert_eq!(tags(&state), [WHOLE; 200]);
}

#[test]
fn a_scan_returns_each_row_once_although_its_block_is_packed_or_unpacked_meanwhile() {
    for (reverse, at_row) in [(false, 1), (false, 70), (true, 1), (true, 70)] {
        let dir = tempfile::tempdir().unwrap();
        let state = open(dir.path());
        state.enable_compression();
        append(&state, 0..128, 1);
        let expected = scan(&state, &key(0, 0), &key(0, 128), false, drop);
        assert_eq!((expected.len(), tags(&state).len()), (128, 65));
        let rows = scan(&state, &key(0, 0), &key(0, 128), reverse, |row| {
            if row == at_row {
                // Packs the second block and unpacks the first.
                write(&state, &[5, 128].map(|sequence| (key(0, sequence), Some(value(sequence, 1)))).into());
            }
        });
        assert_eq!(rows, expected);
        assert_eq!(tags(&state)[63..], [WHOLE, PACKED, WHOLE]);
    }
}

#[test]
fn readings_take_few_bytes_in_a_batch_and_in_a_block() {
    let line = |index: u64| {
        let counter =
            f64::from(1_000_000 + 200 * index as u32 + crc32fast::hash(&index.pow(2).to_le_bytes()) % 200);
        format!("2026-01-05T{:02}:{:02}:00Z,{}\n", index / 4, index % 4 * 15, counter / 1e3)
    };
    let day: String = (0..96).map(line).collect();
    let compressed = deflate::compress_value(day.as_bytes()).unwrap();
    assert_eq!(deflate::decompress(&compressed).unwrap(), day.as_bytes());
    assert!(compressed.len() < 4 * 96, "{}", compressed.len());

    let aligned = |row: u8| {
        format!("{row:016x} time,energy\n{} {:x}", line(row.into()), u64::from(row) * 900_000 + (1 << 40))
    };
    let ragged =
        |row: u8| format!("{0} and {0}, {1}", "word ".repeat(usize::from(row) % 7), line(row.into()));
    for (value, is_aligned) in [(&aligned as &dyn Fn(u8) -> String, true), (&ragged, false)] {
        let rows: block::Rows = (0..64).map(|row| (row, value(row).into())).collect();
        let packed = block::pack(&rows).unwrap();
        assert_eq!(*block::unpack(&packed).unwrap(), rows);
        assert_eq!(packed[..2] != [0, 0], is_aligned);
        assert!(packed.len() < 14 * 64, "{}", packed.len());
    }
}

#[test]
fn the_estimate_of_a_block_agrees_with_packing_it() {
    let mut random = StdRng::seed_from_u64(5);
    let mut text = |letters: &[u8], count: usize| -> String {
        (0..count).map(|_| char::from(letters[random.random_range(0..letters.len())])).collect()
    };
    let base64 = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let kinds = [(); 3].map(|()| text(base64, 400));
    let mut rows = [(); 4].map(|()| block::Rows::new());
    for row in 0..64 {
        let members: String =
            (0..30).map(|number| format!("\"phase_{number}\":{},", text(b"0123456789", 3))).collect();
        let values =
            [members, kinds[usize::from(row) % 3].clone(), text(b"0123456789abcdef", 120), text(base64, 256)];
        rows.iter_mut().zip(values).for_each(|(rows, value)| drop(rows.insert(row, value.into())));
    }
    for (rows, fits) in rows.iter().zip([true, true, true, false]) {
        let sample: Vec<&[u8]> = rows.values().take(4).map(AsRef::as_ref).collect();
        assert_eq!((block::may_fit(&sample), block::pack(rows).is_some()), (fits, fits));
    }
}
