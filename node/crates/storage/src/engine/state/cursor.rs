//! Iterates over plain rows, runs and blocks, and merges them in the order of their keys.

use std::iter::{self, Peekable};
use std::ops::Range;
use std::rc::Rc;

use sled::{IVec, Place};

use super::EngineError;
use super::run::{Lane, Run};

/// A head, or a block of values.
pub(super) enum Entry {
    Plain(IVec, IVec),
    InRun(usize, Rc<Run>),
    Block(IVec, IVec),
}

impl Entry {
    pub(super) fn key(&self) -> &[u8] {
        match self {
            Entry::Plain(stored_key, _) | Entry::Block(stored_key, _) => &stored_key[1..],
            Entry::InRun(index, run) => run.row(*index).0,
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Entry::Plain(_, bytes) | Entry::Block(_, bytes) => bytes,
            Entry::InRun(index, run) => run.row(*index).1,
        }
    }
}

pub(super) type Cursor<'a> = Peekable<Box<dyn Iterator<Item = Result<Entry, EngineError>> + 'a>>;

fn cursor<'a>(next: impl FnMut() -> Option<Result<Entry, EngineError>> + 'a) -> Cursor<'a> {
    (Box::new(iter::from_fn(next)) as Box<dyn Iterator<Item = _>>).peekable()
}

fn step<I: DoubleEndedIterator>(items: &mut I, reverse: bool) -> Option<I::Item> {
    if reverse { items.next_back() } else { items.next() }
}

/// Returns a cursor with one entry for each of sled's rows.
pub(super) fn rows<'a>(mut rows: sled::Iter, reverse: bool, entry: fn(IVec, IVec) -> Entry) -> Cursor<'a> {
    cursor(move || Some(step(&mut rows, reverse)?.map(|(key, value)| entry(key, value)).map_err(Into::into)))
}

/// Returns a cursor over the heads in one run.
pub(super) fn run<'a>(run: Rc<Run>, keys: Range<&[u8]>, reverse: bool) -> Cursor<'a> {
    let mut rows = indexes(&run, &keys);
    cursor(move || Some(Ok(Entry::InRun(step(&mut rows, reverse)?, Rc::clone(&run)))))
}

fn indexes(run: &Run, keys: &Range<&[u8]>) -> Range<usize> {
    let [start, end] = [keys.start, keys.end].map(|key| run.search(key).unwrap_or_else(|index| index));
    start..end
}

/// Returns a cursor over the heads in a lane.
pub(super) fn runs<'a>(db: &sled::Db, lane: Lane, keys: Range<&'a [u8]>, reverse: bool) -> Cursor<'a> {
    let end = lane.key(keys.end);
    // The run with the last keys can have a bound beyond the range.
    let mut beyond = db.range(end.as_slice()..=lane.last_key(keys.end).as_slice());
    let mut runs =
        db.range(lane.key(keys.start)..end).chain(iter::once_with(move || beyond.next()).flatten());
    let mut current: Option<(Rc<Run>, Range<usize>)> = None;
    cursor(move || {
        loop {
            if let Some((run, indexes)) = &mut current
                && let Some(index) = step(indexes, reverse)
            {
                return Some(Ok(Entry::InRun(index, Rc::clone(run))));
            }
            let stored = step(&mut runs, reverse)?.map_err(Into::into);
            let run = match stored.and_then(|(key, value)| decode_run(key, &value, None)) {
                Ok(run) => run,
                Err(error) => return Some(Err(error)),
            };
            let rows = indexes(&run, &keys);
            current = Some((run, rows));
        }
    })
}

pub(super) fn decode_run(key: IVec, stored: &[u8], place: Option<Place>) -> Result<Rc<Run>, EngineError> {
    let mut run = Run::decode(key, stored).ok_or("a run of records is malformed")?;
    run.place = place;
    Ok(Rc::new(run))
}

/// Merges cursors whose keys are distinct. An error comes before any further entry.
pub(super) fn merge(
    mut cursors: Vec<Cursor<'_>>,
    reverse: bool,
) -> impl Iterator<Item = Result<Entry, EngineError>> {
    iter::from_fn(move || {
        let next = cursors.iter_mut().enumerate().filter_map(|(index, cursor)| Some((index, cursor.peek()?)));
        let (first, _) = next.min_by(|(_, one), (_, other)| match (one, other) {
            (Ok(one), Ok(other)) if reverse => other.key().cmp(one.key()),
            (Ok(one), Ok(other)) => one.key().cmp(other.key()),
            _ => one.is_ok().cmp(&other.is_ok()),
        })?;
        cursors[first].next()
    })
}
