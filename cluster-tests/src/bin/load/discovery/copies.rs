//! Writes a backup with millions of copies of one application from another backup, which is a hundred times faster than
//! registering them. Depends on the snapshot file format (`storage/src/snapshot/file.rs`) and on the key prefixes.

use std::error::Error;
use std::ops::Range;
use std::path::Path;

use banyan_backup::{Backup, Draft, Part, Place};
use banyan_model::Timestamp;
use bytes::{Buf, BufMut};

/// Size of a snapshot file's magic number and version.
const HEADER_BYTES: usize = 12;
const BLOCK_BYTES: usize = 256 << 10;
const PUT: u8 = 1;
/// First byte of the keys that are prefixed with their shard number.
const OF_SHARD: u8 = 0;

type Record = (Vec<u8>, Vec<u8>);

/// Returns the name of application `number`. All names have the same length, so they can be replaced in place in a
/// record.
pub(super) fn name(number: u64) -> String {
    format!("meter{number:09}")
}

/// Writes the backup at `from` to `to`, with a copy of application `original` for each of `numbers`.
pub(super) async fn write(
    from: &Path,
    to: &Path,
    original: u64,
    numbers: Range<u64>,
) -> Result<(), Box<dyn Error>> {
    let manifest = Backup::open(Place::Folder(from.to_owned())).await?.manifest().clone();
    let owns = |part: &Part, slot| {
        part.slots.is_some_and(|slots| (slots.first_slot..=slots.last_slot).contains(&slot))
    };
    let original = Application::numbered(original);
    let home = manifest
        .parts
        .iter()
        .find(|part| owns(part, original.slot))
        .ok_or("no shard contains the application to copy")?;
    let mut records = records_of(&std::fs::read(from.join(&home.file))?)?;
    records.retain(|(key, _)| position(key, original.name.as_bytes()).is_some());
    let slots: Vec<(u64, u64)> = numbers.map(|number| (Application::numbered(number).slot, number)).collect();

    let mut draft = Draft::begin(Place::Folder(to.to_owned())).await?;
    for part in &manifest.parts {
        let file = std::fs::read(from.join(&part.file))?;
        let mut all = records_of(&file)?;
        for (_, number) in slots.iter().filter(|(slot, _)| owns(part, *slot)) {
            let copy = Application::numbered(*number);
            all.extend(records.iter().map(|record| original.copy(record, &copy, part.group)));
        }
        all.sort_unstable();
        let file = file_of(&file[..HEADER_BYTES], &all)?;
        let mut out = draft.file(&part.file, file.len() as u64).await?;
        out.write(file.into()).await?;
        draft.add(out, part.clone()).await?;
    }
    draft.finish(manifest.about, Timestamp(banyan_program::clock::now_ms())).await?;
    Ok(())
}

struct Application {
    name: String,
    slot: u64,
}

impl Application {
    fn numbered(number: u64) -> Application {
        let name = name(number);
        let slot = banyan_model::Path::scl_base().child("applications").child(name.as_str()).slot().0;
        Application { name, slot }
    }

    /// Returns a copy of one of this application's records, rewritten for `other` in `shard`.
    fn copy(&self, record: &Record, other: &Application, shard: u64) -> Record {
        let (mut key, mut value) = record.clone();
        replace(&mut key, self.name.as_bytes(), other.name.as_bytes());
        replace(&mut key, &self.slot.to_be_bytes(), &other.slot.to_be_bytes());
        replace(&mut value, self.name.as_bytes(), other.name.as_bytes());
        replace(&mut value, &self.slot.to_le_bytes(), &other.slot.to_le_bytes());
        if key[0] == OF_SHARD {
            key[1..9].copy_from_slice(&shard.to_be_bytes());
        }
        (key, value)
    }
}

fn position(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window[0] == part[0] && window == part)
}

fn replace(mut bytes: &mut [u8], old: &[u8], new: &[u8]) {
    while let Some(start) = position(bytes, old) {
        bytes[start..start + new.len()].copy_from_slice(new);
        bytes = &mut bytes[start + new.len()..];
    }
}

/// Parses the snapshot file of a group that did not change during the backup.
fn records_of(file: &[u8]) -> Result<Vec<Record>, Box<dyn Error>> {
    let mut rest = &file[HEADER_BYTES..];
    let mut records = Vec::new();
    while let length @ 1.. = rest.get_u32() {
        let _checksum = rest.get_u32();
        let mut block = rest.copy_to_bytes(length as usize);
        while block.has_remaining() {
            if block.get_u8() != PUT {
                return Err("a record was deleted during the backup".into());
            }
            let key_length = block.get_u32() as usize;
            let value_length = block.get_u32() as usize;
            records.push((block.split_to(key_length).into(), block.split_to(value_length).into()));
        }
    }
    Ok(records)
}

fn file_of(header: &[u8], records: &[Record]) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut file = header.to_vec();
    let mut block = Vec::new();
    for (count, (key, value)) in (1..).zip(records) {
        block.put_u8(PUT);
        block.put_u32(key.len().try_into()?);
        block.put_u32(value.len().try_into()?);
        block.put_slice(key);
        block.put_slice(value);
        if block.len() >= BLOCK_BYTES || count == records.len() {
            file.put_u32(block.len().try_into()?);
            file.put_u32(crc32fast::hash(&block));
            file.append(&mut block);
        }
    }
    let count = (records.len() as u64).to_be_bytes();
    file.put_u32(0);
    file.put_u32(crc32fast::hash(&count));
    file.put_slice(&count);
    Ok(file)
}
