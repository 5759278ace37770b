//! Parses the most common form of CSV several times faster than [`table`](super::table), with the same result.
//!
//! A *regular* table is comma-separated and unquoted. It has UTC times in ascending order in its first column, `time`, and
//! plain numbers in the others. Programs write this form, and so does the importer.

use super::{Number, READINGS_MAX, Reading, Value, builder::NAME_MAX, time::is_unset};
use banyan_model::Timestamp;
use std::sync::Arc;

/// The header of a table with one reading in each row.
const LIST_HEADER: &str = "name,value,unit";
/// Length of `2026-01-05T`, and of a time without a fraction.
const DATE_BYTES: usize = 11;
const TIME_BYTES: usize = 20;

/// A regular table.
pub(super) struct Regular<'t> {
    /// The header after `time,`.
    header: &'t str,
    /// Oldest first, and never empty.
    pub(super) readings: Vec<Reading>,
    /// True if two rows have the same time.
    pub(super) has_equal_times: bool,
}

/// The header and the unread rows of a table that may be regular.
pub(super) struct Table<'t> {
    header: &'t str,
    /// The name of each column of numbers. A list has one such column, without a name.
    pub(super) names: Vec<Option<Arc<str>>>,
    text: &'t str,
    /// The date of the previous row, and its midnight.
    day: Option<([u8; DATE_BYTES], i64)>,
}

/// The cell that tells what a number measures.
pub(super) enum Label<'t> {
    /// An index into [`Table::names`].
    Column(usize),
    /// The cells of a list's row, which may be empty.
    Listed { name: &'t str, unit: &'t str },
}

/// The names and units of a list. The rows of most lists cycle through a few of them.
#[derive(Default)]
struct Labels(Vec<Arc<str>>);

impl<'t> Regular<'t> {
    /// Returns `None` for any other content, including a regular table without readings or with too many.
    pub(super) fn read(bytes: &'t [u8]) -> Option<Regular<'t>> {
        let table = Table::open(bytes)?;
        let header = table.header;
        let names = table.names.clone();
        let mut readings = Vec::with_capacity(table.rows_max());
        let mut labels = Labels::default();
        let number = |text: &str| Number::plain_prefix(text).map(|number| (number.as_str().len(), number));
        let has_equal_times = table.visit(number, |time, label, number| {
            let (name, unit) = match label {
                Label::Column(index) => (names[index].clone(), None),
                Label::Listed { name, unit } => (labels.get(name)?, labels.get(unit)?),
            };
            if let Some(number) = number {
                readings.push(Reading { time, name, value: Value::Number(number), unit });
            }
            Some(())
        })?;
        Some(Regular { header, readings, has_equal_times })
    }

    /// Returns true if the columns are `time`, `name`, `value` and `unit`.
    pub(super) fn is_list(&self) -> bool {
        self.header == LIST_HEADER
    }

    /// Returns the names of the columns after `time`.
    pub(super) fn columns(&self) -> impl Iterator<Item = &'t str> + use<'t> {
        self.header.split(',')
    }
}

impl<'t> Table<'t> {
    /// Reads the header.
    pub(super) fn open(bytes: &'t [u8]) -> Option<Table<'t>> {
        let (header, text) = std::str::from_utf8(bytes.strip_prefix(b"time,")?).ok()?.split_once('\n')?;
        let header = header.strip_suffix('\r').unwrap_or(header);
        let names = match header {
            LIST_HEADER | "value" => vec![None],
            _ => {
                let name = |name: &str| (is_label(name) && name != "value").then(|| Some(name.into()));
                header.split(',').map(name).collect::<Option<_>>()?
            }
        };
        Some(Table { header, names, text, day: None })
    }

    /// Returns an upper limit for the number of rows with readings.
    pub(super) fn rows_max(&self) -> usize {
        (self.text.len() / (TIME_BYTES + 3)).min(READINGS_MAX)
    }

    /// Passes each cell of numbers to `add`, with `None` for an empty one. `parse` returns the length and the value of the
    /// number that a text starts with.
    ///
    /// Returns whether two rows have the same time, or `None` if the table is not regular or `add` returns `None`.
    #[inline]
    pub(super) fn visit<N>(
        mut self,
        parse: impl Fn(&str) -> Option<(usize, N)>,
        mut add: impl FnMut(Timestamp, Label<'t>, Option<N>) -> Option<()>,
    ) -> Option<bool> {
        let is_list = self.header == LIST_HEADER;
        let mut previous = Timestamp(i64::MIN);
        let mut has_equal_times = false;
        let mut count = 0;
        while !self.text.is_empty() {
            let time = self.time().filter(|time| *time >= previous && !is_unset(*time))?;
            has_equal_times |= time == previous;
            previous = time;
            for column in 0..self.names.len() {
                let name = if is_list { self.cell()? } else { "" };
                self.text = self.text.strip_prefix(',')?;
                let (length, number) = parse(self.text).unzip();
                self.text = &self.text[length.unwrap_or(0)..];
                let label =
                    if is_list { Label::Listed { name, unit: self.cell()? } } else { Label::Column(column) };
                count += usize::from(number.is_some());
                add(time, label, number)?;
            }
            self.end_row().filter(|()| count <= READINGS_MAX)?;
        }
        (count > 0).then_some(has_equal_times)
    }

    /// Reads the first cell of a row. Most rows have the date of the previous one.
    #[inline(always)]
    fn time(&mut self) -> Option<Timestamp> {
        let (date, rest) = self.text.as_bytes().split_first_chunk::<DATE_BYTES>()?;
        if let (Some((known, midnight)), Some(clock)) = (self.day, clock(rest))
            && known == *date
        {
            self.text = &self.text[TIME_BYTES..];
            return Some(Timestamp(midnight + clock));
        }
        self.time_on_any_day(date, clock(rest))
    }

    #[cold]
    fn time_on_any_day(&mut self, date: &[u8; DATE_BYTES], clock: Option<i64>) -> Option<Timestamp> {
        let (cell, text) = self.text.split_at(self.text.find(',')?);
        let [b'0'..=b'9', _, _, _, b'-', .., b'Z'] = cell.as_bytes() else { return None };
        let time = Timestamp::parse(cell)
            .filter(|time| (Timestamp::FIRST.0 + 1..Timestamp::LAST.0).contains(&time.0))?;
        self.day = clock.filter(|_| date[DATE_BYTES - 1] == b'T').map(|clock| (*date, time.0 - clock));
        self.text = text;
        Some(time)
    }

    /// Reads a comma and the cell after it.
    fn cell(&mut self) -> Option<&'t str> {
        let text = self.text.strip_prefix(',')?;
        let cell;
        let end = text.bytes().position(|byte| matches!(byte, b',' | b'\r' | b'\n')).unwrap_or(text.len());
        (cell, self.text) = text.split_at(end);
        Some(cell)
    }

    #[inline]
    fn end_row(&mut self) -> Option<()> {
        self.text = match self.text.as_bytes() {
            [] => "",
            [b'\n', ..] => &self.text[1..],
            [b'\r', b'\n', ..] => &self.text[2..],
            _ => return None,
        };
        Some(())
    }
}

impl Labels {
    /// Number of labels that are compared with a cell before it is copied.
    const COMPARED_MAX: usize = 32;

    /// Like [`listed`], but shares the memory of equal labels.
    fn get(&mut self, cell: &str) -> Option<Option<Arc<str>>> {
        if let Some(known) = self.0.iter().find(|known| ***known == *cell) {
            return Some(Some(Arc::clone(known)));
        }
        let label = listed(cell)?;
        if self.0.len() < Labels::COMPARED_MAX {
            self.0.extend(label.clone());
        }
        Some(label)
    }
}

/// Returns the name or unit in a cell of a list, which may be empty.
pub(super) fn listed(cell: &str) -> Option<Option<Arc<str>>> {
    if cell.is_empty() { Some(None) } else { is_label(cell).then(|| Some(cell.into())) }
}

/// Returns the milliseconds since midnight of a text that starts like `10:15:00Z`.
#[inline]
fn clock(text: &[u8]) -> Option<i64> {
    let &[h0, h1, b':', m0, m1, b':', s0, s1, b'Z'] = text.first_chunk()? else { return None };
    let pair = |tens: u8, ones: u8, end: u8| {
        let (tens, ones) = (tens.wrapping_sub(b'0'), ones.wrapping_sub(b'0'));
        (tens < 10 && ones < 10 && 10 * tens + ones < end).then(|| i64::from(10 * tens + ones))
    };
    Some(((pair(h0, h1, 24)? * 60 + pair(m0, m1, 60)?) * 60 + pair(s0, s1, 60)?) * 1_000)
}

/// Returns true for a name or unit that is read exactly as it is written.
fn is_label(text: &str) -> bool {
    (1..=NAME_MAX).contains(&text.len())
        && text.trim().len() == text.len()
        && !text.starts_with(['\'', '='])
        && !text.contains(|letter: char| letter.is_control() || matches!(letter, '"' | ';' | '|'))
}
