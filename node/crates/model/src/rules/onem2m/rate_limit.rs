//! The rate limit of a subscription (`rl`): at most a number of notifications to each target in a time window.
//!
//! The first delivered notification opens a window. The log entry that acknowledges a delivery also counts it in the
//! subscription's record, so a new leader continues the window.

use super::{event, extra};
use crate::{Path, Representation, Timestamp, Value};

/// The number of notifications in a window. A subscription of release 0.3.0 lacks it, and is limited by [`extra::PAUSE`].
pub const COUNT: &str = "rateCount";
/// The length of a window, in milliseconds.
pub const LENGTH: &str = "rateLength";
/// The current windows, each as the start, the number of notifications and the name of the queue.
pub(super) const WINDOWS: &str = "rateWindows";

/// Returns the time from which a queue may send, which may have passed; `None` if the subscription has no windows.
pub fn open_at(subscription: &Representation, queue: &Path) -> Option<Timestamp> {
    let count = subscription.long(COUNT)?;
    let length = subscription.long(LENGTH)?;
    let full = window(subscription, queue).filter(|(_, sent)| *sent >= count);
    Some(Timestamp(full.map_or(0, |(start, _)| start.saturating_add(length))))
}

/// Counts a notification that the subscription at `path` has delivered from a queue. Returns false if it has no windows.
pub(crate) fn count(path: &Path, subscription: &mut Representation, queue: &Path, at: Timestamp) -> bool {
    let Some(length) = subscription.long(LENGTH) else { return false };
    let entry = |target: &str| {
        let own = event::queue(path, subscription, target);
        let current = window(subscription, &own).filter(|(start, _)| at.0.saturating_sub(*start) < length);
        let (start, sent) = if own == *queue {
            current.map_or((at.0, 1), |(start, sent)| (start, sent + 1))
        } else {
            current?
        };
        Some(format!("{start} {sent} {}", own.name()?))
    };
    let windows = event::targets(subscription, extra::TARGETS).filter_map(entry).collect();
    subscription.set(WINDOWS, Value::List(windows));
    true
}

/// Returns the start of a queue's last window, and the number of notifications in it.
fn window(subscription: &Representation, queue: &Path) -> Option<(i64, i64)> {
    extra::texts(subscription, WINDOWS).iter().find_map(|entry| {
        let (start, sent) = entry.strip_suffix(queue.name()?)?.trim_end().split_once(' ')?;
        start.parse().ok().zip(sent.parse().ok())
    })
}
