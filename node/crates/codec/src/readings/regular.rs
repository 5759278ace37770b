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

/// The unread rows of a table.
struct Rows<'t> {
    text: &'t str,
    /// The date of the previous row, and its midnight.
    day: Option<([u8; DATE_BYTES], i64)>,
}

/// The names and units of a list. The rows of most lists cycle through a few of them.
#[derive(Default)]
struct Labels(Vec<Arc<str>>);

impl<'t> Regular<'t> {
    /// Returns `None` for any other content, including a regular table without readings or with too many.
    pub(super) fn read(bytes: &'t [u8]) -> Option<Regular<'t>> {
        let (header, text) = std::str::from_utf8(bytes.strip_prefix(b"time,")?).ok()?.split_once('\n')?;
        let header = header.strip_suffix('\r').unwrap_or(header);
        let is_list = header == LIST_HEADER;
        let names: Vec<Option<Arc<str>>> = match header {
            LIST_HEADER | "value" => vec![None],
            _ => {
                let name = |name: &str| (is_label(name) && name != "value").then(|| Some(name.into()));
                header.split(',').map(name).collect::<Option<_>>()?
            }
        };
        let readings = Vec::with_capacity((text.len() / (TIME_BYTES + 3)).min(READINGS_MAX));
        let mut table = Regular { header, readings, has_equal_times: false };
        let mut rows = Rows { text, day: None };
        let mut labels = Labels::default();
        let mut previous = Timestamp(i64::MIN);
        while !rows.text.is_empty() {
            let time = rows.time().filter(|time| *time >= previous && !is_unset(*time))?;
            table.has_equal_times |= time == previous;
            previous = time;
            for name in &names {
                let name = if is_list { labels.get(rows.cell()?)? } else { name.clone() };
                let number = rows.number()?;
                let unit = if is_list { labels.get(rows.cell()?)? } else { None };
                if let Some(number) = number {
                    table.readings.push(Reading { time, name, value: Value::Number(number), unit });
                }
            }
            rows.end_row().filter(|()| table.readings.len() <= READINGS_MAX)?;
        }
        Some(table).filter(|table| !table.readings.is_empty())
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

impl<'t> Rows<'t> {
    fn time(&mut self) -> Option<Timestamp> {
        let (date, rest) = self.text.as_bytes().split_first_chunk::<DATE_BYTES>()?;
        if let (Some((known, midnight)), Some(clock)) = (self.day, clock(rest))
            && known == *date
        {
            self.text = &self.text[TIME_BYTES..];
            return Some(Timestamp(midnight + clock));
        }
        let (cell, text) = self.text.split_at(self.text.find(',')?);
        let [b'0'..=b'9', _, _, _, b'-', .., b'Z'] = cell.as_bytes() else { return None };
        let time = Timestamp::parse(cell)
            .filter(|time| (Timestamp::FIRST.0 + 1..Timestamp::LAST.0).contains(&time.0))?;
        self.day = clock(rest).filter(|_| date[DATE_BYTES - 1] == b'T').map(|clock| (*date, time.0 - clock));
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

    /// Reads a comma and the number after it, if there is one.
    fn number(&mut self) -> Option<Option<Number>> {
        let text = self.text.strip_prefix(',')?;
        let number = Number::plain_prefix(text);
        self.text = &text[number.as_ref().map_or(0, |number| number.as_str().len())..];
        Some(number)
    }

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

    /// Returns the name or unit in a cell, which may be empty.
    fn get(&mut self, cell: &str) -> Option<Option<Arc<str>>> {
        if cell.is_empty() {
            return Some(None);
        }
        if let Some(known) = self.0.iter().find(|known| ***known == *cell) {
            return Some(Some(Arc::clone(known)));
        }
        let label: Arc<str> = is_label(cell).then_some(cell)?.into();
        if self.0.len() < Labels::COMPARED_MAX {
            self.0.push(Arc::clone(&label));
        }
        Some(Some(label))
    }
}

/// Returns the milliseconds since midnight of a text that starts like `10:15:00Z`.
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
