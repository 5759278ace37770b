//! Progress display on standard error: a bar on a terminal, and plain lines otherwise. Standard output is reserved for
//! the result.

use banyan_program::output::note;
use indicatif::{ProgressBar, ProgressStyle};
use std::time::Duration;
use tokio::time::Instant;

/// Interval between progress lines when there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// Interval at which the bar is redrawn without new progress.
const TICK: Duration = Duration::from_millis(200);

/// Progress display of one task.
pub(crate) struct Progress {
    /// Hidden when there is no terminal.
    bar: ProgressBar,
    what: String,
    last_line: Instant,
}

impl Progress {
    /// Creates a display for a task of `total` bytes, and prints the task's name immediately.
    pub(crate) fn of_bytes(what: String, total: u64) -> Progress {
        let progress = Progress::begin(what, total, "{msg} {wide_bar} {bytes} of {total_bytes}, {eta}");
        if progress.bar.is_hidden() {
            note(&progress.what);
        }
        progress
    }

    /// Creates a display for a task of `total` steps.
    pub(crate) fn of_steps(what: String, total: u64) -> Progress {
        Progress::begin(what, total, "{msg} {wide_bar} {pos} of {len}")
    }

    /// Creates a spinner for a task that reports no intermediate progress.
    pub(crate) fn of_waiting(what: String) -> Progress {
        Progress::begin(what, 1, "{spinner} {msg}, {elapsed}")
    }

    fn begin(what: String, total: u64, template: &str) -> Progress {
        let bar = ProgressBar::new(total).with_message(what.clone());
        bar.set_style(ProgressStyle::with_template(template).expect("the template is a valid constant"));
        if !bar.is_hidden() {
            bar.enable_steady_tick(TICK);
        }
        Progress { bar, what, last_line: Instant::now() }
    }

    /// Increases the total.
    pub(crate) fn extend(&mut self, by: u64) {
        self.bar.inc_length(by);
    }

    /// Increases the completed amount.
    pub(crate) fn advance(&mut self, by: u64) {
        self.bar.inc(by);
        if self.bar.is_hidden() && self.last_line.elapsed() >= LINE_EVERY {
            self.last_line = Instant::now();
            let position = self.bar.position();
            let total = self.bar.length().unwrap_or_default().max(1);
            let percent = (u128::from(position) * 100 / u128::from(total)).min(100);
            note(format_args!("{}: {percent}%", self.what));
        }
    }

    /// Sets the number of remaining steps, which may have grown. Prints `line` when there is no terminal.
    pub(crate) fn left(&self, left: u64, line: &str) {
        let total = self.bar.length().unwrap_or_default().max(left);
        self.bar.set_length(total);
        self.bar.set_position(total - left);
        if self.bar.is_hidden() {
            note(line);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
