//! Human-readable tables, whose columns are as wide as their longest cell.

/// A longer cell does not widen its column, because every other row would be padded to its length.
const WIDTH_MAX: usize = 256;

/// Formats rows with aligned columns. All rows must have the same number of cells.
pub fn columns(rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let lengths = rows.iter().map(|row| row[column].chars().count());
        lengths.filter(|length| *length <= WIDTH_MAX).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..rows.first().map_or(0, Vec::len)).map(width).collect();
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:<width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// Formats a byte count with a binary unit.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = count as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 1024.0 {
            break;
        }
        (value, unit) = (value / 1024.0, next);
    }
    if unit == "B" { format!("{count} B") } else { format!("{value:.1} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_longest_cell() {
        let row = |cells: [&str; 2]| cells.map(str::to_owned).to_vec();
        assert_eq!(columns(&[row(["a", "b"]), row(["für", ""])]), "a    b\nfür\n");
        assert_eq!(columns(&[]), "");
    }

    #[test]
    fn a_very_long_cell_is_complete_and_pads_no_other_row() {
        let long = "x".repeat(66_000);
        let rows = [["a", "b"], [&long, "c"]].map(|cells| cells.map(str::to_owned).to_vec());
        assert_eq!(columns(&rows), format!("a  b\n{long}  c\n"));
    }

    #[test]
    fn sizes_have_units() {
        for (count, expected) in [(0, "0 B"), (1_023, "1023 B"), (1_536, "1.5 KiB"), (200 << 20, "200.0 MiB")]
        {
            assert_eq!(bytes(count), expected);
        }
    }
}
