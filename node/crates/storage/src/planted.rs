//! Deliberate bugs, for checking that the tests designed to find such bugs do find them.
//!
//! A release build has none: without debug assertions the compiler removes the checks. In other builds a bug can be
//! activated: for one thread with [`choose`], for a whole process with the variable `BANYAN_PLANTED`.

use std::cell::Cell;
use std::sync::OnceLock;

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Bug {
    /// An append to the log is acknowledged before it is on disk.
    AcknowledgesBeforeFlush,
    /// A leader serves reads without checking that its lease is still valid.
    SkipsLeaseCheck,
    /// The reply table is ignored, so a retried request is executed again.
    DropsDedup,
    /// A deposed leader acknowledges entries that it could not commit.
    AcknowledgesWhenStale,
    /// A replica occasionally keeps a key that an entry deletes.
    Diverges,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 5] = [
        Bug::AcknowledgesBeforeFlush,
        Bug::SkipsLeaseCheck,
        Bug::DropsDedup,
        Bug::AcknowledgesWhenStale,
        Bug::Diverges,
    ];

    /// Returns the bug's name in `BANYAN_PLANTED`.
    pub fn name(self) -> &'static str {
        match self {
            Bug::AcknowledgesBeforeFlush => "acknowledges-before-flush",
            Bug::SkipsLeaseCheck => "skips-lease-check",
            Bug::DropsDedup => "drops-dedup",
            Bug::AcknowledgesWhenStale => "acknowledges-when-stale",
            Bug::Diverges => "diverges",
        }
    }
}

thread_local! {
    static CHOSEN: Cell<Option<Bug>> = const { Cell::new(None) };
    static TURNS: Cell<u64> = const { Cell::new(0) };
}

/// Activates a bug for everything that runs on this thread, or none.
pub fn choose(bug: Option<Bug>) {
    CHOSEN.set(bug);
    TURNS.set(0);
}

/// Returns true if this bug is active.
#[inline]
pub fn has(bug: Bug) -> bool {
    cfg!(debug_assertions) && CHOSEN.get().or_else(of_process) == Some(bug)
}

/// Returns true for one of every `every` calls on this thread, for bugs that must not show every time.
pub fn turn(every: u64) -> bool {
    let turn = TURNS.get() + 1;
    TURNS.set(turn);
    turn.is_multiple_of(every)
}

fn of_process() -> Option<Bug> {
    static OF_PROCESS: OnceLock<Option<Bug>> = OnceLock::new();
    *OF_PROCESS.get_or_init(|| {
        let name = std::env::var("BANYAN_PLANTED").ok()?;
        let bug = Bug::ALL.into_iter().find(|bug| bug.name() == name);
        let bug = bug.unwrap_or_else(|| panic!("BANYAN_PLANTED: unknown bug {name:?}"));
        tracing::warn!(bug = name, "a deliberate bug is enabled in this process");
        Some(bug)
    })
}
