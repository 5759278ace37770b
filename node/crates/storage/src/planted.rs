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

/// A deliberate bug in the MQTT broker. [`Bug`] is exhaustive and cannot grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum BrokerBug {
    /// A stored message loses its MQTT 5 properties.
    DropsProperties,
    /// A message without the retain flag hides the retained message.
    ClearsRetained,
    /// The saved position of a session never advances.
    ReplaysAcknowledged,
    /// A persistent session never expires.
    LeaksSessions,
    /// A topic keeps its messages one day shorter than the configured retention.
    DeletesEarly,
}

/// The names of the broker's bugs in `BANYAN_PLANTED`.
const BROKER_BUGS: [(&str, BrokerBug); 5] = [
    ("mqtt-drops-properties", BrokerBug::DropsProperties),
    ("mqtt-clears-retained", BrokerBug::ClearsRetained),
    ("mqtt-replays-acknowledged", BrokerBug::ReplaysAcknowledged),
    ("mqtt-leaks-sessions", BrokerBug::LeaksSessions),
    ("mqtt-deletes-early", BrokerBug::DeletesEarly),
];

/// The name in `BANYAN_PLANTED` of a panic in a shard's `apply`, at every write to a resource that is called `poison`.
const PANIC: &str = "apply-panics";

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
    cfg!(debug_assertions) && CHOSEN.get().or_else(|| of_process().0) == Some(bug)
}

/// Returns true for one of every `every` calls on this thread, for bugs that must not show every time.
pub fn turn(every: u64) -> bool {
    let turn = TURNS.get() + 1;
    TURNS.set(turn);
    turn.is_multiple_of(every)
}

/// Returns true if this bug is active in the process.
#[inline]
pub fn has_broker_bug(bug: BrokerBug) -> bool {
    cfg!(debug_assertions) && of_process().1 == Some(bug)
}

/// Returns true if the bug [`PANIC`] is active in the process.
#[inline]
pub(crate) fn has_panic() -> bool {
    cfg!(debug_assertions) && of_process().2
}

fn of_process() -> (Option<Bug>, Option<BrokerBug>, bool) {
    static OF_PROCESS: OnceLock<(Option<Bug>, Option<BrokerBug>, bool)> = OnceLock::new();
    *OF_PROCESS.get_or_init(|| {
        let Ok(name) = std::env::var("BANYAN_PLANTED") else { return (None, None, false) };
        let bug = Bug::ALL.into_iter().find(|bug| bug.name() == name);
        let broker_bug = BROKER_BUGS.into_iter().find(|(known, _)| *known == name).map(|(_, bug)| bug);
        assert!(
            bug.is_some() || broker_bug.is_some() || name == PANIC,
            "BANYAN_PLANTED: unknown bug {name:?}"
        );
        tracing::warn!(bug = name, "a deliberate bug is enabled in this process");
        (bug, broker_bug, name == PANIC)
    })
}
