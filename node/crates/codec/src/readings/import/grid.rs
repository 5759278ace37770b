//! Splits text into rows and cells.

use csv::{ByteRecord, ReaderBuilder};
use std::ops::Range;

/// The rows of a text that have at least one cell that is not blank.
pub(super) struct Grid {
    pub(super) separator: u8,
    text: String,
    /// The end of each cell in `text`.
    ends: Vec<usize>,
    rows: Vec<(u64, Range<usize>)>,
}

#[derive(Clone, Copy)]
pub(super) struct Row<'g> {
    grid: &'g Grid,
    /// The number of the row's first line, counted from 1.
    pub(super) line: u64,
    first: usize,
    pub(super) width: usize,
}

impl Grid {
    /// Reads at most `rows_max` rows. A space as the separator stands for any amount of white space.
    pub(super) fn new(text: &str, separator: u8, rows_max: usize) -> Grid {
        let mut grid = Grid { separator, text: String::new(), ends: vec![0], rows: Vec::new() };
        let mut reader = ReaderBuilder::new();
        let mut reader =
            reader.delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
        let mut record = ByteRecord::new();
        // Reading a slice with flexible records cannot fail.
        while grid.rows.len() < rows_max && reader.read_byte_record(&mut record).unwrap_or(false) {
            if record.iter().all(|cell| cell.trim_ascii().is_empty()) {
                continue;
            }
            let first = grid.ends.len() - 1;
            for cell in record.iter().filter(|cell| separator != b' ' || !cell.is_empty()) {
                grid.text.push_str(&String::from_utf8_lossy(cell));
                grid.ends.push(grid.text.len());
            }
            let line = record.position().map_or(0, |start| crate::readings::table::line_of(start, text));
            grid.rows.push((line, first..grid.ends.len() - 1));
        }
        grid
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn row(&self, index: usize) -> Row<'_> {
        let (line, cells) = &self.rows[index];
        Row { grid: self, line: *line, first: cells.start, width: cells.len() }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> + Clone {
        (0..self.len()).map(|index| self.row(index))
    }
}

impl<'g> Row<'g> {
    /// Returns a cell with its padding. A cell beyond the end of the row is empty.
    pub(super) fn raw(self, column: usize) -> &'g str {
        if column >= self.width {
            return "";
        }
        &self.grid.text[self.grid.ends[self.first + column]..self.grid.ends[self.first + column + 1]]
    }

    /// Returns a cell without its padding, and without quotes that follow padding.
    pub(super) fn cell(self, column: usize) -> &'g str {
        let raw = self.raw(column);
        let cell = raw.trim();
        let quoted = cell.strip_prefix('"').and_then(|cell| cell.strip_suffix('"'));
        quoted.filter(|_| raw.starts_with(' ')).unwrap_or(cell)
    }

    pub(super) fn cells(self) -> impl Iterator<Item = &'g str> + Clone {
        (0..self.width).map(move |column| self.cell(column))
    }

    /// Returns the width without the empty cells at the end.
    pub(super) fn filled_width(self) -> usize {
        (0..self.width).rfind(|column| !self.cell(*column).is_empty()).map_or(0, |last| last + 1)
    }

    pub(super) fn is_comment(self) -> bool {
        self.cell(0).starts_with('#') || self.cell(0).starts_with("//")
    }
}
