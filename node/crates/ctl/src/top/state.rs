//! The view state, and the effect of each key on it.

use super::{
    snapshot::{Snapshot, View},
    table::{Order, Row},
};
use ratatui_termion::termion::event::Key;
use std::{mem, time::Duration};

/// Number of rows that PgUp and PgDn move.
const PAGE: usize = 10;
/// Bounds of the polling interval.
pub(super) const EVERY_MIN: Duration = Duration::from_millis(250);
pub(super) const EVERY_MAX: Duration = Duration::from_secs(60);

/// State of the view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) view: View,
    /// Selected row and order of each view.
    chosen: [ViewSelection; 4],
    /// Filter: only rows that contain this text are shown.
    pub(super) search: String,
    /// The filter is being typed.
    pub(super) is_typing: bool,
    pub(super) is_paused: bool,
    pub(super) is_helping: bool,
    pub(super) every: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ViewSelection {
    /// Key of the selected row; the first row is selected if it is gone.
    row: String,
    order: Order,
}

/// The action to take after a key press.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyEffect {
    Go,
    /// Redraw the whole screen, overwriting any output from other processes.
    Redraw,
    Quit,
}

impl State {
    pub(super) fn new(every: Duration) -> State {
        State { every, ..State::default() }
    }

    pub(super) fn order(&self) -> Order {
        self.chosen[self.view as usize].order
    }

    /// Returns the visible rows and the position of the selected one.
    pub(super) fn rows<'a>(&self, snapshot: &'a Snapshot) -> (Vec<&'a Row>, usize) {
        let rows = snapshot.table(self.view).arranged(&self.search, self.order());
        let selected = &self.chosen[self.view as usize].row;
        let at = rows.iter().position(|row| row.key == *selected).unwrap_or_default();
        (rows, at)
    }

    /// Handles a key press.
    pub(super) fn press(&mut self, key: Key, snapshot: &Snapshot) -> KeyEffect {
        match key {
            Key::Ctrl('c') => return KeyEffect::Quit,
            Key::Ctrl('l') => return KeyEffect::Redraw,
            key if self.is_typing => {
                self.edit(key);
                return KeyEffect::Go;
            }
            // Any key closes the help, and does nothing else.
            _ if mem::take(&mut self.is_helping) => return KeyEffect::Go,
            _ => {}
        }
        let order = &mut self.chosen[self.view as usize].order;
        match key {
            Key::Char('q') => return KeyEffect::Quit,
            Key::Char('?' | 'h') => self.is_helping = true,
            Key::Char('p' | ' ') => self.is_paused = !self.is_paused,
            Key::Char('+') => self.every = (self.every / 2).max(EVERY_MIN),
            Key::Char('-') => self.every = (self.every * 2).min(EVERY_MAX),
            Key::Char('/') => self.is_typing = true,
            Key::Esc => self.search.clear(),
            Key::Char('s') => {
                let columns = snapshot.table(self.view).columns.len();
                *order = Order { column: (order.column + 1) % columns, is_reversed: false };
            }
            Key::Char('r') => order.is_reversed = !order.is_reversed,
            Key::Char(digit @ '1'..='4') => self.view = View::ALL[digit as usize - '1' as usize],
            Key::Char('\t') | Key::Right => self.turn(1),
            Key::BackTab | Key::Left => self.turn(View::ALL.len() - 1),
            Key::Char('\n') => self.follow(snapshot),
            key => self.select(key, snapshot),
        }
        KeyEffect::Go
    }

    fn edit(&mut self, key: Key) {
        match key {
            Key::Char('\n') => self.is_typing = false,
            Key::Esc => {
                self.is_typing = false;
                self.search.clear();
            }
            Key::Backspace => drop(self.search.pop()),
            Key::Char(typed) => self.search.push(typed),
            _ => {}
        }
    }

    fn turn(&mut self, by: usize) {
        self.view = View::ALL[(self.view as usize + by) % View::ALL.len()];
    }

    /// Switches from a node to its shards.
    fn follow(&mut self, snapshot: &Snapshot) {
        let (rows, at) = self.rows(snapshot);
        if let (View::Nodes | View::Deliveries, Some(row)) = (self.view, rows.get(at)) {
            // The space ends the name, so that node-1 does not match node-10.
            self.search = format!("{} ", row.key);
            self.view = View::Shards;
        }
    }

    fn select(&mut self, key: Key, snapshot: &Snapshot) {
        let (rows, at) = self.rows(snapshot);
        let to = match key {
            Key::Up | Key::Char('k') => at.saturating_sub(1),
            Key::Down | Key::Char('j') => at + 1,
            Key::PageUp => at.saturating_sub(PAGE),
            Key::PageDown => at + PAGE,
            Key::Home | Key::Char('g') => 0,
            Key::End | Key::Char('G') => rows.len(),
            _ => return,
        };
        if let Some(row) = rows.get(to.min(rows.len().saturating_sub(1))) {
            self.chosen[self.view as usize].row = row.key.clone();
        }
    }
}
