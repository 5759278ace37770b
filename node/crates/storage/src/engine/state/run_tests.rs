//! Runs, trimmed records and the conversion are invisible: the engine behaves like a map.

use std::collections::BTreeMap;

use proptest::prelude::*;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::compact_tests::{open, scan, write};
use super::run::{Lane, Run};
use super::*;

type Model = BTreeMap<Vec<u8>, Bytes>;

fn field(tag: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag];
    varint::put_bytes(&mut bytes, payload);
    bytes
}

fn number(tag: u8, number: u64) -> Vec<u8> {
    let mut bytes = vec![tag];
    varint::put(&mut bytes, number);
    bytes
}

fn key(space: u8, owner: u64, rest: &[u8]) -> Vec<u8> {
    [&[space], &owner.to_be_bytes()[..], rest].concat()
}

fn instance(slot: u64, sequence: u64, content: &[u8]) -> (Vec<u8>, Bytes) {
    let time = 3_500_000_000_000 + sequence * 1_800_000;
    let fields = [
        field(0x0a, format!("ci-{sequence:016x}").as_bytes()),
        number(0x10, sequence),
        number(0x18, time),
        number(0x20, time),
        field(0x4a, content),
        field(0x52, &[number(0x08, time - 2), number(0x10, time - 2)].concat()),
        number(0x68, (time << 15) + 1),
    ];
    (key(1, slot, &[b"ic\0\x01", &sequence.to_be_bytes()[..]].concat()), field(0x1a, &fields.concat()).into())
}

fn resource(slot: u64, name: &str, attributes: &[u8]) -> (Vec<u8>, Bytes) {
    let path = field(0x0a, &[field(0x0a, b"containers"), field(0x0a, name.as_bytes())].concat());
    let record = field(0x0a, &[path, field(0x12, attributes)].concat());
    (key(1, slot, format!("rcontainers\0\x01{name}").as_bytes()), record.into())
}

/// Returns consecutive rows of a random kind, including kinds that are never in a run.
fn random_rows(random: &mut StdRng) -> Vec<(Vec<u8>, Bytes)> {
    let owner = [0, 1, 255, 256, 1 << 32, u64::MAX][random.random_range(0..6)];
    let length = [0, 8, 8, 8, 8, 300, 700, 5_000][random.random_range(0..8)];
    let kind = random.random_range(0..4);
    let (space, letter) = (random.random_range(0..3), b"\0Njsx\xff"[random.random_range(0..6)]);
    let first = random.random_range(0..300_u64);
    let count = random.random_range(1..if length > 8 { 8 } else { 150 });
    let row = |index: u64| {
        let content: Vec<u8> = (0..length).map(|_| random.random_range(b'0'..=b'9')).collect();
        match kind {
            0 | 1 => instance(owner, index, &content),
            2 => resource(owner, &index.to_string(), &content),
            _ => (
                key(space, owner, &[letter, (index / 7) as u8, index as u8][..index as usize % 4]),
                content.into(),
            ),
        }
    };
    (first..first + count).map(row).collect()
}

fn change_randomly(state: &SledState, model: &mut Model, random: &mut StdRng) {
    let mut changes = BTreeMap::new();
    for _ in 0..6 {
        let keeps = random.random_bool(0.7);
        changes.extend(random_rows(random).into_iter().map(|(key, value)| (key, keeps.then_some(value))));
    }
    write(state, &changes);
    for (key, value) in changes {
        assert_eq!(state.get(&key).unwrap(), value);
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }
}

fn check_range(state: &SledState, model: &Model, random: &mut StdRng, on_row: impl FnMut(usize)) {
    let near = random_rows(random);
    let far = if random.random() { random_rows(random) } else { near.clone() };
    let mut ends = [&near[0].0, &far[far.len() - 1].0]
        .map(|key| key[..random.random_range(0..60).min(key.len())].to_vec());
    ends.sort();
    let [from, to] = ends;
    let rows = scan(state, &from, &to, random.random(), on_row);
    assert!(
        rows.iter().map(|(key, value)| (key, value)).eq(model.range(from.clone()..to.clone())),
        "{from:?} {to:?}"
    );
}

#[test]
fn old_and_new_forms_read_back_like_a_map_before_during_and_after_the_conversion() {
    let mut random = StdRng::seed_from_u64(120);
    for _ in 0..banyan_testkit::form::size(1, 8) {
        let dir = tempfile::tempdir().unwrap();
        // These rows need several steps of the conversion.
        let mut model: Model =
            (0..1_000).map(|index| resource(256, &format!("x{index}"), &[7; 200])).collect();
        write(
            &open(dir.path()),
            &model.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect(),
        );
        for start in 0..5 {
            let state = open(dir.path());
            match start {
                1 => state.enable_compression(),
                2 => state.enable_runs(),
                _ => assert_eq!(state.status().has_runs, start > 2),
            }
            for turn in 0..15 {
                change_randomly(&state, &mut model, &mut random);
                // The conversion is interrupted by a restart, and its steps fall into scans.
                let converts = start > 2 && (start == 4 || turn == 7);
                let mut steps = converts.then_some(());
                for _ in 0..8 {
                    check_range(&state, &model, &mut random, |_| {
                        if steps.take().is_some() {
                            state.maintain(true).unwrap();
                        }
                    });
                }
            }
            assert!(scan(&state, &[], &[255], start % 2 == 1, drop).into_iter().eq(model.clone()));
            assert_eq!(state.status().is_converted, start == 4);
            state.sync().unwrap();
        }
        let state = open(dir.path());
        assert!(state.status().is_converted);
        assert!(state.db.scan_prefix([HEAD]).all(|row| Lane::of(&row.unwrap().0[1..]).is_none()));
        assert!(state.db.scan_prefix([BLOCK]).any(|row| row.unwrap().1.starts_with(&[0xff; 2])));
        write(&state, &model.into_keys().map(|key| (key, None)).collect());
        assert_eq!(state.db.range(..[CONVERTED]).count(), 0);
    }
}

#[test]
fn readers_miss_no_row_while_writers_and_the_conversion_move_it() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    let row = |index: u64| resource(7, &format!("{index:04}"), &index.pow(4).to_be_bytes().repeat(60));
    let constant: Model = (0..600).map(|index| row(3 * index)).collect();
    write(&state, &constant.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect());
    state.enable_runs();
    std::thread::scope(|scope| {
        let state = &state;
        let writers = [1, 2].map(|offset| {
            scope.spawn(move || {
                for turn in 0..30 {
                    let rows = (0..20).map(|index| row(3 * (30 * index + turn) + offset));
                    write(state, &rows.map(|(key, value)| (key, Some(value))).collect());
                    state.maintain(true).unwrap();
                }
            })
        });
        let mut reverse = false;
        while !writers.iter().all(|writer| writer.is_finished()) {
            reverse = !reverse;
            let rows = scan(state, &[], &[255], reverse, drop);
            assert!(rows.into_iter().filter(|(key, _)| constant.contains_key(key)).eq(constant.clone()));
            assert!(constant.iter().all(|(key, value)| state.get(key).unwrap().as_ref() == Some(value)));
        }
    });
    assert!(scan(&state, &[], &[255], false, drop).into_iter().eq((0..1_800).map(row)));
}

#[test]
fn a_stored_run_keeps_its_meaning() {
    const GOLDEN: &[u8] = b"\x90\x00\x0cico$+p\xfd\x02\xc0\xde\xf4\xc2\xeee\x02J\x15\xe6\x00 21.5\x03\xbe\x1f\x86\x04\
        \x01\x00\x00.\x9f\x80\xcd\xe2\xc3\x08\xc57\x03\xfe\xcc\xe2\xc3t\x0c\x0er\xb1\x03\x96c\x0f\x04\x12\xe4\x04";
    let rows = [
        instance(7, 1, b"application/json 21.5"),
        instance(7, 2, b"application/json 21.7"),
        resource(7, "c", b"creationTime"),
    ];
    let run = Run::decode(Lane::Values.last_key(&rows[0].0).into(), GOLDEN).unwrap();
    assert!(run.rows().all(|(_, head)| head[0] == TRIMMED));
    let read =
        run.rows().map(|(key, head)| (key.to_vec(), head::value(key, head).unwrap().into_owned().into()));
    assert_eq!(read.collect::<Vec<(_, Bytes)>>(), rows);
    assert_eq!(crc32fast::hash(dictionary::DICTIONARY), 1_040_642_921);
}

#[test]
fn random_content_reads_back_and_does_not_keep_later_content_from_being_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    state.enable_runs();
    let mut random = StdRng::seed_from_u64(120);
    let mut model = Model::new();
    // The constant content follows in the same container, with a similar size and with a different one.
    for (slot, length, bytes_max) in [(1, 256, 30_000), (2, 100, 20_000)] {
        let mut rows: Model =
            (0..40).map(|index| instance(slot, index, &random.random::<[u8; 256]>())).collect();
        // Without the first row of a block, the previous block is not packed.
        let constant = (40..300).filter(|index| index % 64 > 0);
        rows.extend(constant.map(|index| instance(slot, index, &vec![7; length])));
        write(&state, &rows.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect());
        let runs = state.db.scan_prefix(Lane::Values.key(&key(1, slot, b"")));
        let bytes: usize = runs.values().map(|run| run.unwrap().len()).sum();
        assert!((40 * 256..bytes_max).contains(&bytes), "{bytes}");
        model.extend(rows);
    }
    assert!(scan(&state, &[], &[255], false, drop).into_iter().eq(model));
}

#[test]
fn most_random_instances_are_stored_without_a_search_for_repetitions() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(dir.path());
    state.enable_runs();
    let mut random = StdRng::seed_from_u64(120);
    let repeated = [7; 12];
    let rows =
        (0..60).map(|index| instance(1, index, &[&repeated[..], &random.random::<[u8; 400]>()].concat()));
    write(&state, &rows.map(|(key, value)| (key, Some(value))).collect());
    let runs = state.db.scan_prefix(Lane::Values.key(&key(1, 1, b""))).values();
    let stored: Vec<u8> = runs.flat_map(|run| run.unwrap().to_vec()).collect();
    let literal = stored.chunk_by(u8::eq).filter(|bytes| bytes.starts_with(&repeated)).count();
    assert!((45..60).contains(&literal), "{literal}");
}

proptest! {
    #[test]
    fn compression_restores_the_rows_that_it_took(
        pieces in prop::collection::vec((0..1_000_usize, 0..60_usize, prop::collection::vec(0..4_u8, 1..30)), 1..40),
        bytes_max in 1..800_usize,
    ) {
        let mut rows = Vec::new();
        let mut ends = Vec::new();
        for (start, length, noise) in pieces {
            rows.extend(&dictionary::DICTIONARY[start..start + length]);
            rows.extend(noise);
            ends.push(rows.len());
        }
        let (compressed, count) = lz::compress(&rows, &ends, bytes_max);
        prop_assert_eq!(lz::decompress(&compressed).unwrap(), &rows[..ends[count - 1]]);
    }

    #[test]
    fn a_record_with_any_changed_byte_keeps_its_bytes(place: prop::sample::Index, byte: u8, is_instance: bool) {
        let (key, value) = if is_instance { instance(7, 300, b"1") } else { resource(7, "c", b"1") };
        let mut value = value.to_vec();
        *place.get_mut(&mut value) = byte;
        let head = head::shortest(&key, &value);
        prop_assert_eq!(head::value(&key, &head).unwrap(), value);
    }
}
