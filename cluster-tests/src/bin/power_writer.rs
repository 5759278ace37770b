//! Writes to a store directory until it is stopped, and journals every acknowledgement: see `cluster_tests::power_cut`.
//!
//! `power_writer <directory> <journal> <seed>`

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use banyan_storage::{GroupId, GroupLog, GroupState, Store};
use bytes::Bytes;
use cluster_tests::power_cut::{GROUPS, Line, Step, VOTE, batch, config, entry, range, state, version_key};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

type Failure = Box<dyn Error + Send + Sync>;

/// Maximum number of appends of one group that wait for the disk.
const APPENDS_MAX: usize = 16;
/// Number of entries after which a group applies and purges, so that the directory stays small.
const ENTRIES_MAX: u64 = 1_500;

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let mut next = |what: &str| arguments.next().ok_or(format!("missing argument: {what}"));
    let dir = next("directory")?;
    let journal = next("journal")?;
    let seed = next("seed")?.parse::<u64>()?;
    let store = Store::open(Path::new(&dir), config())?;
    let journal = Arc::new(Journal(Mutex::new(File::options().append(true).open(journal)?)));
    std::thread::scope(|scope| {
        let groups: Vec<_> = (0..GROUPS)
            .map(|group| {
                let store = &store;
                let journal = journal.clone();
                let rng = StdRng::seed_from_u64(seed ^ group.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                scope.spawn(move || Driver::new(store, group, journal, rng)?.drive())
            })
            .collect();
        // A driver returns only if it fails.
        groups.into_iter().try_for_each(|group| group.join().map_err(|_| "a driver panicked")?)
    })
}

struct Journal(Mutex<File>);

impl Journal {
    fn write(&self, line: &Line) {
        self.0.lock().write_all(line.to_text().as_bytes()).expect("the journal can be written");
    }
}

/// The driver of one group, with the expected content of the group.
struct Driver {
    group: u64,
    log: GroupLog,
    state: GroupState,
    folder: PathBuf,
    journal: Arc<Journal>,
    rng: StdRng,
    runtime: tokio::runtime::Runtime,
    /// Number of log operations so far. `acknowledgements` carries the numbers of the acknowledged ones.
    steps: u64,
    acknowledgements: (Sender<u64>, Receiver<u64>),
    /// Appends in flight: the step and the last index.
    appends: VecDeque<(u64, u64)>,
    /// The last entry that is known to be on disk and may therefore be applied.
    committed: u64,
    /// Version of the state: the index of the last applied entry.
    applied: u64,
    changes: u64,
    /// Exports that can be imported: version and file.
    exports: VecDeque<(u64, PathBuf)>,
    /// Number of exports so far, used for unique file names.
    copies: u64,
}

impl Driver {
    fn new(store: &Store, group: u64, journal: Arc<Journal>, rng: StdRng) -> Result<Driver, Failure> {
        let log = store.log(GroupId(group));
        let state = store.state(GroupId(group));
        let applied = version(&state, group)?;
        let driver = Driver {
            group,
            committed: log.bounds().last.unwrap_or(0).max(applied),
            log,
            state,
            folder: store.snapshot_dir(),
            journal,
            rng,
            runtime: tokio::runtime::Builder::new_current_thread().build()?,
            steps: 0,
            acknowledgements: channel(),
            appends: VecDeque::new(),
            applied,
            changes: 0,
            exports: VecDeque::new(),
            copies: 0,
        };
        Ok(driver)
    }

    fn drive(mut self) -> Result<(), Failure> {
        // The state has entries that the log lacks: the power was cut between an import and the following purge.
        if self.last() < self.applied {
            self.make_durable()?;
            self.purge(self.applied);
        }
        loop {
            self.take_acknowledgements()?;
            match self.rng.random_range(0..1_000) {
                0..600 => self.append(),
                600..640 => self.vote()?,
                640..670 => self.truncate()?,
                670..940 => {
                    let to = self.applied + self.rng.random_range(1..40);
                    self.apply(to);
                }
                940..970 => {
                    self.make_durable()?;
                    if self.rng.random_bool(0.5) {
                        let from = self.log.bounds().purged.unwrap_or(0);
                        let up_to = self.rng.random_range(from..=self.applied.max(from));
                        self.purge(up_to);
                    }
                }
                970..976 => self.export()?,
                976..980 => self.import()?,
                980..990 => self.compare()?,
                _ => std::thread::sleep(std::time::Duration::from_millis(1)),
            }
            if self.last() > self.log.bounds().purged.unwrap_or(0) + ENTRIES_MAX {
                self.apply(u64::MAX);
                self.make_durable()?;
                self.purge(self.applied);
            }
        }
    }

    fn last(&self) -> u64 {
        self.log.bounds().last.unwrap_or(0)
    }

    /// Journals the next log operation and returns its number.
    fn step(&mut self, step: Step) -> u64 {
        self.journal.write(&Line::Log(self.group, step));
        self.steps += 1;
        self.steps
    }

    fn take_acknowledgements(&mut self) -> Result<(), Failure> {
        loop {
            let full = self.appends.len() >= APPENDS_MAX;
            let acknowledged_step = if full {
                self.acknowledgements.1.recv().ok()
            } else {
                self.acknowledgements.1.try_recv().ok()
            };
            match acknowledged_step {
                Some(0) => return Err("an append failed".into()),
                Some(acknowledged_step) => {
                    while let Some((_, last)) =
                        self.appends.pop_front_if(|(step, _)| *step <= acknowledged_step)
                    {
                        self.committed = self.committed.max(last);
                    }
                }
                None => return Ok(()),
            }
        }
    }

    fn append(&mut self) {
        // The first index is 1, because version 0 is the empty state.
        let first = self.last() + 1;
        let count = self.rng.random_range(1..12);
        let stamp = self.rng.random();
        let step = self.step(Step::Append { first, count, stamp });
        let entries = (first..first + count).map(|index| (index, entry(self.group, index, stamp))).collect();
        self.appends.push_back((step, first + count - 1));
        let journal = self.journal.clone();
        let group = self.group;
        let sender = self.acknowledgements.0.clone();
        self.log.append(entries, move |result| {
            if result.is_ok() {
                journal.write(&Line::Logged(group, step));
            }
            // The driver may have exited.
            let _ = sender.send(if result.is_ok() { step } else { 0 });
        });
    }

    fn vote(&mut self) -> Result<(), Failure> {
        let vote: u64 = self.rng.random();
        let step = self.step(Step::Vote(vote));
        let bytes = vote.to_be_bytes().to_vec().into();
        self.runtime.block_on(self.log.put_meta(VOTE, bytes))?;
        self.journal.write(&Line::Logged(self.group, step));
        Ok(())
    }

    fn truncate(&mut self) -> Result<(), Failure> {
        let least = self.log.bounds().purged.unwrap_or(0).max(self.applied);
        if least >= self.last() {
            return Ok(());
        }
        let after = self.rng.random_range(least..self.last());
        let after = (after > 0).then_some(after);
        let step = self.step(Step::Truncate(after));
        self.runtime.block_on(self.log.truncate_after(after))?;
        self.journal.write(&Line::Logged(self.group, step));
        self.committed = self.committed.min(after.unwrap_or(0));
        self.appends.clear();
        // Drop earlier acknowledgements: they refer to entries that have been truncated.
        while let Ok(step) = self.acknowledgements.1.try_recv() {
            if step == 0 {
                return Err("an append failed".into());
            }
        }
        Ok(())
    }

    fn apply(&mut self, to: u64) {
        while self.applied < to.min(self.committed) {
            self.applied += 1;
            self.changes += 1;
            self.journal.write(&Line::State(self.group, self.applied));
            self.state.commit(batch(self.group, self.applied));
        }
    }

    fn make_durable(&mut self) -> Result<(), Failure> {
        self.state.make_durable()?;
        self.journal.write(&Line::Durable(self.group, self.changes));
        Ok(())
    }

    /// Checks that the state is also correct before the power cut.
    fn compare(&self) -> Result<(), Failure> {
        let (from, to) = range(self.group);
        let mut stored = BTreeMap::new();
        self.state.view().scan(&from, &to, false, &mut |key, value| {
            stored.insert(key.to_vec(), Bytes::copy_from_slice(value));
            ControlFlow::Continue(())
        })?;
        let expected = state(self.group, self.applied);
        if stored == expected {
            return Ok(());
        }
        let differs = |key: &&Vec<u8>| stored.get(*key) != expected.get(*key);
        let keys: Vec<_> = stored.keys().chain(expected.keys()).filter(differs).collect();
        let key = keys.first().expect("unequal maps differ in at least one key");
        let exists = self.state.view().get(key)?.is_some();
        let group = self.group;
        let applied = self.applied;
        let in_scan = stored.contains_key(*key);
        Err(format!(
            "group {group}, version {applied}: {} keys differ, first {}; found by scan: {in_scan}, found by get: {exists}",
            keys.len(),
            key.escape_ascii()
        ))?
    }

    /// Purges the log. `up_to` must not exceed the durable state.
    fn purge(&mut self, up_to: u64) {
        if up_to > 0 {
            self.step(Step::Purge(up_to));
            self.log.purge(up_to);
        }
    }

    /// Copies the state while commits continue.
    fn export(&mut self) -> Result<(), Failure> {
        self.copies += 1;
        let file = self.folder.join(format!("copy-{}-{}", self.group, self.copies));
        let state = self.state.clone();
        let group = self.group;
        let has_ended = AtomicBool::new(false);
        let result = std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let export = state.export(vec![range(group)]);
                let result = export.write(&file, |view| view.get(&version_key(group)));
                has_ended.store(true, Ordering::Release);
                result
            });
            while !has_ended.load(Ordering::Acquire) && self.applied < self.committed {
                self.apply(self.applied + 1);
            }
            writer.join()
        });
        let (_, version) = result.map_err(|_| "the export panicked")??;
        self.exports.push_back((number(version?.as_deref())?, file));
        if self.exports.len() > 2
            && let Some((_, old)) = self.exports.pop_front()
        {
            std::fs::remove_file(old)?;
        }
        Ok(())
    }

    /// Imports an exported state, which may be older than the current one, or newer if a previous import rolled back.
    fn import(&mut self) -> Result<(), Failure> {
        if self.exports.is_empty() {
            return Ok(());
        }
        let (version, file) = self.exports[self.rng.random_range(0..self.exports.len())].clone();
        if version < self.log.bounds().purged.unwrap_or(0) {
            return Ok(());
        }
        self.journal.write(&Line::State(self.group, version));
        self.changes += 1;
        self.state.import(vec![range(self.group)], &file)?;
        self.journal.write(&Line::Durable(self.group, self.changes));
        self.applied = version;
        if self.rng.random_bool(0.5) {
            // Like a replica that received a snapshot: the log continues after the snapshot, regardless of its last
            // index.
            self.purge(version);
            self.committed = self.committed.max(version);
        } else {
            // Like a replica that has fallen behind: the other export may now be ahead of the log.
            self.committed = self.committed.max(version);
            self.truncate()?;
        }
        Ok(())
    }
}

fn version(state: &GroupState, group: u64) -> Result<u64, Failure> {
    let bytes = state.view().get(&version_key(group))?;
    number(bytes.as_deref())
}

fn number(bytes: Option<&[u8]>) -> Result<u64, Failure> {
    match bytes {
        Some(bytes) => Ok(u64::from_be_bytes(bytes.try_into()?)),
        None => Ok(0),
    }
}
