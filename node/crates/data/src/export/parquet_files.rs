//! Writes a window as Parquet files that are named after its start.

use super::{Counts, ExportError, failed};
use crate::answer::Answer;
use banyan_backup::Place;
use banyan_model::Timestamp;
use parquet::{
    basic::{Compression, Encoding, GzipLevel},
    data_type::{ByteArray, ByteArrayType, DataType, DoubleType, Int64Type},
    errors::ParquetError,
    file::{
        properties::WriterProperties,
        writer::{SerializedFileWriter, SerializedRowGroupWriter},
    },
    schema::parser::parse_message_type,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::{collections::VecDeque, sync::Arc};

const SCHEMA: &str = "message readings {
    required binary container (STRING);
    optional binary instance (STRING);
    optional int64 arrived (TIMESTAMP(MILLIS, true));
    required int64 time (TIMESTAMP(MILLIS, true));
    optional binary name (STRING);
    optional binary unit (STRING);
    optional double number;
    optional binary text (STRING);
    optional binary event (STRING);
    optional int64 until (TIMESTAMP(MILLIS, true));
}";

/// A row group is full at this number of rows, or of bytes in their texts.
const GROUP_ROWS: usize = 100_000;
const GROUP_BYTES: usize = 16 << 20;
/// Size at which a file is full. Memory holds one file and one row group.
const FILE_BYTES: usize = 32 << 20;
/// A double represents every decimal number with up to this many digits.
const DOUBLE_DIGITS: usize = 15;

/// A row of the feed.
#[derive(Deserialize)]
struct Row {
    container: String,
    instance: Option<String>,
    arrived: Option<Time>,
    time: Time,
    name: Option<String>,
    unit: Option<String>,
    value: Option<Box<RawValue>>,
    event: Option<String>,
    until: Option<Time>,
}

/// Milliseconds since 1970.
#[derive(Deserialize, Clone, Copy)]
#[serde(try_from = "&str")]
struct Time(i64);

type FileWriter = SerializedFileWriter<Vec<u8>>;

/// Writes no file for a window without rows.
pub(super) async fn write(
    place: &Place,
    start: Timestamp,
    mut response: Answer<'_>,
) -> Result<Counts, ExportError> {
    let encoding = |error| failed("encode a Parquet file", error);
    let mut counts = Counts::default();
    let (mut rows, mut file, mut number) = (Vec::<Row>::new(), None, 0);
    let mut received = VecDeque::<Row>::new();
    let mut group_bytes = 0;
    // Rows are added one by one, so that a repeated window has the same files however its response is chunked.
    loop {
        if received.is_empty() {
            received = response.rows().await?.unwrap_or_default().into();
        }
        let row = received.pop_front();
        let is_last = row.is_none();
        group_bytes += row.as_ref().map_or(0, Row::text_bytes);
        rows.extend(row);
        if rows.len() >= GROUP_ROWS || group_bytes >= GROUP_BYTES || is_last && !rows.is_empty() {
            group_bytes = 0;
            counts.rows += rows.len() as u64;
            counts.gaps += rows.iter().filter(|row| row.event.as_deref() == Some("gap")).count() as u64;
            file = Some(append(file, &std::mem::take(&mut rows)).map_err(encoding)?);
        }
        if let Some(full) = file.take_if(|file| is_last || file.bytes_written() >= FILE_BYTES) {
            let name =
                format!("{}-{number:04}.parquet", start.in_full().to_string().replace(['-', ':', '.'], ""));
            let written = place.put(&name, full.into_inner().map_err(encoding)?).await;
            written.map_err(|error| failed(format!("write {place}/{name}"), error))?;
            number += 1;
        }
        if is_last {
            return Ok(counts);
        }
    }
}

/// Adds a row group to a file, or to a new one.
fn append(file: Option<FileWriter>, rows: &[Row]) -> Result<FileWriter, ParquetError> {
    let mut file = file.map_or_else(create, Ok)?;
    let mut group = file.next_row_group()?;
    let text = |text: &Option<String>| text.as_deref().map(ByteArray::from);
    let time = |time: Option<Time>| time.map(|Time(millis)| millis);
    column::<ByteArrayType>(&mut group, rows, |row| Some(row.container.as_str().into()))?;
    column::<ByteArrayType>(&mut group, rows, |row| text(&row.instance))?;
    column::<Int64Type>(&mut group, rows, |row| time(row.arrived))?;
    column::<Int64Type>(&mut group, rows, |row| Some(row.time.0))?;
    column::<ByteArrayType>(&mut group, rows, |row| text(&row.name))?;
    column::<ByteArrayType>(&mut group, rows, |row| text(&row.unit))?;
    column::<DoubleType>(&mut group, rows, |row| number(row.value.as_ref()?.get()))?;
    column::<ByteArrayType>(&mut group, rows, |row| text(&value_text(row.value.as_ref()?.get())))?;
    column::<ByteArrayType>(&mut group, rows, |row| text(&row.event))?;
    column::<Int64Type>(&mut group, rows, |row| time(row.until))?;
    group.close()?;
    Ok(file)
}

fn create() -> Result<FileWriter, ParquetError> {
    let properties = WriterProperties::builder()
        .set_compression(Compression::GZIP(GzipLevel::default()))
        .set_column_dictionary_enabled("time".into(), false)
        .set_column_encoding("time".into(), Encoding::DELTA_BINARY_PACKED);
    SerializedFileWriter::new(Vec::new(), Arc::new(parse_message_type(SCHEMA)?), Arc::new(properties.build()))
}

/// Writes the next column of the schema.
fn column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    rows: &[Row],
    cell: impl Fn(&Row) -> Option<T::T>,
) -> Result<(), ParquetError> {
    let cells: Vec<_> = rows.iter().map(cell).collect();
    let levels: Vec<i16> = cells.iter().map(|cell| cell.is_some().into()).collect();
    let values: Vec<_> = cells.into_iter().flatten().collect();
    let mut column = group
        .next_column()?
        .ok_or_else(|| ParquetError::General("the schema has too few columns".to_owned()))?;
    column.typed::<T>().write_batch(&values, Some(&levels), None)?;
    column.close()
}

/// Returns a JSON value as a number, in which true is 1 and false is 0.
fn number(value: &str) -> Option<f64> {
    value.parse().ok().or_else(|| value.parse::<bool>().ok().map(f64::from))
}

/// Returns a JSON value as text, unless it is a number that a double represents.
fn value_text(value: &str) -> Option<String> {
    if value.starts_with('"') {
        return serde_json::from_str(value).ok();
    }
    let digits = || value.bytes().take_while(|byte| !matches!(byte, b'e' | b'E')).filter(u8::is_ascii_digit);
    let is_in_range = value.parse().is_ok_and(f64::is_normal) || digits().all(|digit| digit == b'0');
    let is_exact = is_in_range && (1..=DOUBLE_DIGITS).contains(&digits().count());
    (!is_exact).then(|| value.to_owned())
}

impl Row {
    fn text_bytes(&self) -> usize {
        let labels = [&self.instance, &self.name, &self.unit].into_iter().flatten().map(String::len);
        self.container.len()
            + labels.sum::<usize>()
            + self.value.as_ref().map_or(0, |value| value.get().len())
    }
}

impl TryFrom<&str> for Time {
    type Error = &'static str;

    fn try_from(text: &str) -> Result<Time, &'static str> {
        Timestamp::parse(text).map(|time| Time(time.0)).ok_or("invalid time")
    }
}
