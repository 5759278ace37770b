//! Tables that can be sorted, filtered and fitted to the width of a terminal.

use std::{cmp::Ordering, time::Duration};

/// Spaces between two columns.
const GAP: usize = 2;
/// Length of a full bar.
const BAR: usize = 10;
/// Maximum length of a text cell; longer text is truncated.
const TEXT_MAX: usize = 32;
/// Number of rows that fit a 24-line terminal. In a longer table, rows that need attention come first.
const SHORT: usize = 16;

/// A table; its first column names the row.
#[derive(Default)]
pub(super) struct Table {
    pub(super) columns: &'static [Column],
    pub(super) rows: Vec<Row>,
}

pub(super) struct Column {
    pub(super) name: &'static str,
    /// Order in which columns are dropped if they do not fit, highest first; 0 is never dropped.
    pub(super) rank: u8,
}

pub(super) const fn column(name: &'static str, rank: u8) -> Column {
    Column { name, rank }
}

pub(super) struct Row {
    /// Identifies the row while its values change.
    pub(super) key: String,
    pub(super) cells: Vec<Cell>,
    /// Whether the row needs attention; a word in the row also indicates this.
    pub(super) is_trouble: bool,
    /// Additional lines, shown for the selected row.
    pub(super) details: Vec<String>,
}

/// A cell's text, and the number by which it is sorted.
pub(super) struct Cell {
    pub(super) text: String,
    value: Option<f64>,
}

/// Sort order: text ascending and numbers descending, or the reverse. Rows are already sorted by the first column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) column: usize,
    pub(super) is_reversed: bool,
}

pub(super) fn text(text: impl Into<String>) -> Cell {
    let text = text.into();
    Cell { text: if text.is_empty() { "-".to_owned() } else { text }, value: None }
}

/// An unknown value is shown as `-` and sorted below all others.
fn number(value: Option<f64>, format: impl FnOnce(f64) -> String) -> Cell {
    Cell { text: value.map_or("-".to_owned(), format), value: Some(value.unwrap_or(-1.0)) }
}

/// Returns a cell with all digits.
pub(super) fn count(count: Option<u64>) -> Cell {
    number(count.map(|count| count as f64), |count| format!("{count:.0}"))
}

/// Returns a cell with two or three digits and a unit.
pub(super) fn figure(value: Option<f64>) -> Cell {
    number(value, |value| short(value, 1_000.0, &["", "k", "M", "G"]))
}

/// Returns a cell with a byte count, in units of 1024.
pub(super) fn bytes(bytes: Option<u64>) -> Cell {
    number(bytes.map(|bytes| bytes as f64), short_bytes)
}

pub(super) fn short_bytes(bytes: f64) -> String {
    short(bytes, 1_024.0, &["", "K", "M", "G", "T"])
}

pub(super) fn percent(share: Option<f64>) -> Cell {
    number(share, |share| format!("{:.0}%", share * 100.0))
}

/// Returns a cell with a progress bar.
pub(super) fn progress(done: Option<f64>) -> Cell {
    number(done, |done| {
        let full = "#".repeat((done * BAR as f64) as usize);
        format!("{full:.<BAR$} {:>3.0}%", (done * 100.0).floor())
    })
}

/// Returns a duration in the largest unit that fits.
pub(crate) fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

pub(super) fn time(time: Option<Duration>) -> Cell {
    number(time.map(|time| time.as_secs_f64()), |_| time.map(span).unwrap_or_default())
}

fn short(mut value: f64, step: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < units.len() {
        (value, unit) = (value / step, unit + 1);
    }
    // One decimal below 10, unless the number is whole.
    let tenths = usize::from(value < 9.95 && value.fract() != 0.0);
    format!("{value:.tenths$}{}", units[unit])
}

impl Table {
    /// Returns the rows that contain `text`, sorted.
    pub(super) fn arranged(&self, text: &str, order: Order) -> Vec<&Row> {
        let text = text.to_lowercase();
        let has = |row: &&Row| {
            text.is_empty()
                || row.cells.iter().any(|cell| format!("{} ", cell.text.to_lowercase()).contains(&text))
        };
        let mut rows: Vec<&Row> = self.rows.iter().filter(has).collect();
        if order.column > 0 {
            rows.sort_by(|one, other| one.cells[order.column].order(&other.cells[order.column]));
        } else if rows.len() > SHORT {
            rows.sort_by_key(|row| !row.is_trouble);
        }
        if order.is_reversed {
            rows.reverse();
        }
        rows
    }

    /// Returns one object per row, keyed by column name; unknown values are null.
    pub(super) fn json(&self) -> serde_json::Value {
        let name =
            |column: &Column| column.name.to_lowercase().replace("/s", "_per_second").replace(' ', "_");
        let cell = |cell: &Cell| match cell.value {
            _ if cell.text == "-" => serde_json::Value::Null,
            Some(value) if value.fract() == 0.0 => (value as i64).into(),
            Some(value) => value.into(),
            None => cell.text.clone().into(),
        };
        let row = |row: &Row| -> serde_json::Value {
            self.columns.iter().map(name).zip(row.cells.iter().map(cell)).collect()
        };
        self.rows.iter().map(row).collect()
    }

    /// Returns the header and the rows, each as one line, with the columns that fit.
    pub(super) fn lines(&self, rows: &[&Row], room: usize) -> (String, Vec<String>) {
        let width = |at: usize| {
            let cells = rows.iter().map(|row| row.cells[at].text.chars().count().min(TEXT_MAX));
            cells.max().unwrap_or_default().max(self.columns[at].name.len())
        };
        let mut columns: Vec<(usize, usize)> = (0..self.columns.len()).map(|at| (at, width(at))).collect();
        while columns.iter().map(|(_, width)| width + GAP).sum::<usize>() > room + GAP
            && let Some(least) = (0..columns.len()).max_by_key(|at| self.columns[columns[*at].0].rank)
            && self.columns[columns[least].0].rank > 0
        {
            columns.remove(least);
        }
        let has_number = |at: usize| rows.iter().any(|row| row.cells[at].value.is_some());
        let is_number: Vec<bool> = (0..self.columns.len()).map(has_number).collect();
        let line = |cell: &dyn Fn(usize) -> String| {
            let cells = columns.iter().map(|&(at, width)| {
                if is_number[at] {
                    format!("{:>width$}", cell(at))
                } else {
                    format!("{:<width$}", cut(&cell(at), TEXT_MAX))
                }
            });
            cells.collect::<Vec<_>>().join(&" ".repeat(GAP)).trim_end().to_owned()
        };
        let header = line(&|at| self.columns[at].name.to_owned());
        (header, rows.iter().map(|row| line(&|at| row.cells[at].text.clone())).collect())
    }
}

impl Cell {
    fn order(&self, other: &Cell) -> Ordering {
        match (self.value, other.value) {
            (Some(one), Some(other)) => other.total_cmp(&one),
            _ => self.text.cmp(&other.text),
        }
    }
}

/// Truncates text to `max` characters, and marks the truncation with `~`.
pub(super) fn cut(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        None => text.to_owned(),
        Some(_) => text.chars().take(max.saturating_sub(1)).chain(['~']).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_abbreviated() {
        let shown = |value| figure(Some(value)).text;
        let seen = [0.0, 0.04, 3.21, 9.96, 12.7, 999.4, 1_234.0, 45_600.0, 2_000_000.0].map(shown);
        assert_eq!(seen, ["0", "0.0", "3.2", "10", "13", "999", "1.2k", "46k", "2M"]);
        assert_eq!(figure(None).text, "-");
        assert_eq!(
            [900, 1_023, 1_536, 200 << 20].map(|size| bytes(Some(size)).text),
            ["900", "1.0K", "1.5K", "200M"]
        );
    }

    #[test]
    fn the_least_important_column_is_dropped_first() {
        const COLUMNS: &[Column] = &[column("NAME", 0), column("ZONE", 2), column("LEADS", 1)];
        let row = |name: &str, leads| Row {
            key: name.to_owned(),
            cells: vec![text(name), text("a"), count(Some(leads))],
            is_trouble: false,
            details: Vec::new(),
        };
        let table = Table { columns: COLUMNS, rows: vec![row("n1", 2), row("n2", 10)] };
        let order = Order { column: 2, is_reversed: false };
        let rows = table.arranged("N", order);
        assert_eq!(table.lines(&rows, 17).1, ["n2    a        10", "n1    a         2"]);
        assert_eq!(table.lines(&rows, 16).0, "NAME  LEADS");
        assert_eq!(table.lines(&rows, 5).0, "NAME");
        assert_eq!(table.arranged("10", Order::default()).len(), 1);
    }
}
