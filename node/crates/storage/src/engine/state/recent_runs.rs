//! The runs that a thread has decoded last. A request reads several rows of the same run, and a log entry that notifies many
//! subscribers alternates between a few runs.

use std::collections::VecDeque;
use std::rc::Rc;

use super::run::Run;

const RUNS_MAX: usize = 4;

/// Runs of one lane and of one version of the state, the most recently used first.
pub(super) struct RecentRuns {
    version: u64,
    runs: VecDeque<RecentRun>,
}

struct RecentRun {
    run: Rc<Run>,
    /// A key below the first row that is known to belong in the run.
    lowest: Option<Vec<u8>>,
}

impl RecentRuns {
    pub(super) const fn new() -> RecentRuns {
        RecentRuns { version: 0, runs: VecDeque::new() }
    }

    /// Returns the run in which a key belongs. `read` gets it from the state, unless it is known.
    pub(super) fn get<E>(
        &mut self,
        version: u64,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Rc<Run>>, E>,
    ) -> Result<Option<Rc<Run>>, E> {
        if std::mem::replace(&mut self.version, version) != version {
            self.runs.clear();
        }
        let known = self.runs.iter().position(|recent| recent.covers(key));
        let recent = match known.and_then(|index| self.runs.remove(index)) {
            Some(recent) => recent,
            None => {
                let Some(run) = read()? else { return Ok(None) };
                RecentRun { lowest: (key < run.row(0).0).then(|| key.to_vec()), run }
            }
        };
        let run = Rc::clone(&recent.run);
        self.runs.truncate(RUNS_MAX - 1);
        self.runs.push_front(recent);
        Ok(Some(run))
    }
}

impl RecentRun {
    fn covers(&self, key: &[u8]) -> bool {
        (self.lowest.as_deref().unwrap_or(self.run.row(0).0)..=self.run.bound()).contains(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::super::run::Lane;
    use super::*;

    /// Looks keys up in runs of ten keys, of which only the sixth is stored. Returns the keys that needed a read.
    fn reads(recent: &mut RecentRuns, version: u64, numbers: &[u8]) -> Vec<u8> {
        let key = |number: u8| [1, 0, 0, 0, 0, 0, 0, 0, 0, number];
        let mut reads = Vec::new();
        for &number in numbers {
            let first = number / 10 * 10;
            let run = recent.get(version, &key(number), || {
                reads.push(number);
                let (stored, _) = Run::encode(&[(&key(first + 5)[..], &b"head"[..])], 1_024);
                Ok::<_, ()>(Run::decode(Lane::Records.key(&key(first + 9)).into(), &stored).map(Rc::new))
            });
            assert_eq!(run.unwrap().unwrap().bound(), key(first + 9));
        }
        reads
    }

    #[test]
    fn alternating_runs_and_missing_keys_are_read_once_per_version() {
        let mut recent = RecentRuns::new();
        assert_eq!(reads(&mut recent, 2, &[15, 22, 16, 23, 19, 24, 20]), [15, 22, 20]);
        assert_eq!(reads(&mut recent, 4, &[15, 25, 35, 45, 15, 55, 15, 25]), [15, 25, 35, 45, 55, 25]);
    }
}
