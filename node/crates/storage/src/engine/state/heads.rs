//! The ordered map from keys to the heads of their values. A head is either a *plain* row of sled or in a [`Run`], never
//! both. Once runs are enabled, every write and the [conversion](super::conversion) move heads into them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use sled::{IVec, Place};

use super::cursor::{self, Cursor, Entry};
use super::recent_runs::RecentRuns;
use super::run::{Lane, Row, Run};
use super::{EngineError, SledState, block, head_key};

/// The most rows that are stored uncompressed before compression is tried again.
const ROWS_PER_SAMPLE: usize = 32;

/// New heads by their keys. `None` deletes one.
pub(super) type HeadChanges = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

thread_local! {
    static RECENT: RefCell<[RecentRuns; 2]> = const { RefCell::new([RecentRuns::new(), RecentRuns::new()]) };
}

impl SledState {
    pub(super) fn head(&self, key: &[u8]) -> Result<Option<Entry>, EngineError> {
        if let Some(lane) = Lane::of(key).filter(|_| self.has_runs.load(Ordering::Acquire)) {
            let entry = self.run(lane, key)?.and_then(|run| Some(Entry::InRun(run.search(key).ok()?, run)));
            if entry.is_some() || self.is_converted.load(Ordering::Acquire) {
                return Ok(entry);
            }
        }
        let stored_key = head_key(key);
        Ok(self.db.get(&stored_key)?.map(|head| Entry::Plain(stored_key.into(), head)))
    }

    /// Returns the cursors that together have all heads of a range.
    pub(super) fn heads<'a>(&self, from: &'a [u8], to: &'a [u8], reverse: bool) -> Vec<Cursor<'a>> {
        let only_lane = Lane::of_range(from, to);
        if only_lane == Some(Lane::Records)
            && self.has_runs.load(Ordering::Acquire)
            && self.is_converted.load(Ordering::Acquire)
        {
            // Most such ranges are empty or short, and then cost as much as one key. The cursors below report an error.
            match self.run(Lane::Records, from) {
                Ok(None) => return Vec::new(),
                Ok(Some(run)) if to <= run.bound() => return vec![cursor::run(run, from..to, reverse)],
                _ => {}
            }
        }
        let mut cursors = Vec::with_capacity(4);
        if only_lane.is_none() || !self.is_converted.load(Ordering::Acquire) {
            cursors.push(cursor::rows(self.db.range(head_key(from)..head_key(to)), reverse, Entry::Plain));
        }
        if self.has_runs.load(Ordering::Acquire) {
            let lanes = Lane::ALL.into_iter().filter(|lane| only_lane.is_none_or(|only| only == *lane));
            cursors.extend(lanes.map(|lane| cursor::runs(&self.db, lane, from..to, reverse)));
        }
        cursors
    }

    /// Adds changes to a batch. No other batch may be written before it.
    pub(super) fn write_heads(
        &self,
        changes: &HeadChanges,
        batch: &mut sled::Batch,
    ) -> Result<(), EngineError> {
        let has_runs = self.has_runs.load(Ordering::Acquire);
        let is_converted = self.is_converted.load(Ordering::Acquire);
        let mut by_lane = [Vec::new(), Vec::new()];
        for (key, head) in changes {
            let lane = Lane::of(key).filter(|_| has_runs);
            match (lane, head) {
                (None, Some(head)) => batch.insert(head_key(key), head.as_slice()),
                (Some(_), _) if is_converted => {}
                _ => batch.remove(head_key(key)),
            }
            if let Some(lane) = lane {
                by_lane[lane as usize].push((key.as_slice(), head.as_deref()));
            }
        }
        for (lane, changes) in Lane::ALL.into_iter().zip(&by_lane) {
            let mut rest = changes.as_slice();
            while let Some((first, _)) = rest.first() {
                let run = self.run(lane, first)?;
                let stored_key =
                    run.as_ref().map_or_else(|| lane.last_key(first).into(), |run| run.stored_key.clone());
                let (own, later) =
                    rest.split_at(rest.iter().take_while(|(key, _)| *key <= &stored_key[1..]).count());
                let place = run.as_ref().and_then(|run| run.place);
                write_run(lane, (stored_key, place), &changed_rows(run.as_deref(), own), batch);
                rest = later;
            }
        }
        Ok(())
    }

    /// Returns the run in which a key belongs.
    fn run(&self, lane: Lane, key: &[u8]) -> Result<Option<Rc<Run>>, EngineError> {
        let version = self.moves.settled();
        let read = || {
            let stored = self.db.first_in(&lane.key(key), &lane.last_key(key))?;
            stored.map(|(key, value, place)| cursor::decode_run(key, &value, place)).transpose()
        };
        RECENT.with_borrow_mut(|recent| recent[lane as usize].get(version, key, read))
    }
}

fn changed_rows<'a>(run: Option<&'a Run>, changes: &[(&'a [u8], Option<&'a [u8]>)]) -> Vec<Row<'a>> {
    let mut stored = run.into_iter().flat_map(Run::rows).peekable();
    let mut rows = Vec::with_capacity(32 + changes.len());
    for &(key, head) in changes {
        rows.extend(std::iter::from_fn(|| stored.next_if(|(earlier, _)| *earlier < key)));
        stored.next_if(|(replaced, _)| *replaced == key);
        rows.extend(head.map(|head| (key, head)));
    }
    rows.extend(stored);
    rows
}

/// Replaces a run with as many as the rows need. The last one keeps the bound.
fn write_run(
    lane: Lane,
    (stored_key, place): (IVec, Option<Place>),
    mut rows: &[Row<'_>],
    batch: &mut sled::Batch,
) {
    if rows.is_empty() {
        return batch.remove(stored_key);
    }
    let (mut bytes_max, part_bytes) = lane.sizes();
    let mut incompressible = 0;
    loop {
        let (run, count) = match incompressible {
            0 => Run::encode(rows, bytes_max),
            count => Run::encode_uncompressed(&rows[..count], bytes_max),
        };
        if count == rows.len() {
            return batch.replace(stored_key, place, run);
        }
        if bytes_max == part_bytes {
            let (part, rest) = rows.split_at(count);
            incompressible = match incompressible {
                0 => count_incompressible(part, run.len(), rest),
                known => known - count,
            };
            batch.insert(lane.key(part[count - 1].0), run);
            rows = rest;
        }
        bytes_max = part_bytes;
    }
}

/// Returns how many of the next rows are not worth compressing. If a run has shrunk by less than an eighth, as encrypted
/// content does, it is a sample for the following instances of its container that have a similar size.
fn count_incompressible(sample: &[Row<'_>], compressed_bytes: usize, next: &[Row<'_>]) -> usize {
    let bytes = sample[0].0.len() + sample.iter().map(|(_, head)| head.len()).sum::<usize>();
    let (last_key, last_head) = sample[sample.len() - 1];
    if compressed_bytes < bytes - bytes / 8 || block::instance_key(last_key).is_none() {
        return 0;
    }
    let is_similar = |(key, head): &&Row<'_>| {
        key.starts_with(&last_key[..last_key.len() - size_of::<u64>()])
            && head.len().abs_diff(last_head.len()) <= last_head.len() / 4
    };
    next.iter().take(ROWS_PER_SAMPLE).take_while(is_similar).count()
}
