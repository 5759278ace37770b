//! `banyan ls`: lists applications, or an application's containers, with their newest values.

use crate::{
    DataError,
    address::Address,
    answer::Answer,
    edge::{Edge, JSON_LINES, NOTHING, Options},
    print::{self, Output, Row, Table},
};
use banyan_http::SendError;
use banyan_program::{exit_reason, output::note, table};
use clap::Args;
use futures_util::{StreamExt, stream};
use http::Method;
use serde_json::{Value, value::to_raw_value};

/// Number of containers that are queried concurrently.
const CONCURRENT_REQUESTS: usize = 8;
/// The CSV columns; `--long` adds those after the first `SHORT`.
const COLUMNS: [&str; 7] = ["path", "time", "name", "value", "unit", "count", "size"];
const SHORT: usize = 5;

/// Options of `banyan ls`.
#[derive(Args, Debug)]
pub struct Ls {
    /// Application or container, such as meter/power, or its path, starting with /. If omitted, lists all applications
    #[arg(value_name = "PATH", value_parser = Address::parse)]
    address: Option<Address>,
    /// Also show the number of instances and their size
    #[arg(long, short)]
    long: bool,
    #[command(flatten)]
    pub(crate) options: Options,
}

/// A resource in the list.
struct Entry {
    /// The name as the user would type it.
    name: String,
    path: String,
    is_container: bool,
}

impl Ls {
    pub(crate) async fn run(self) -> Result<(), DataError> {
        let edge = self.options.open()?;
        let entries = self.entries(&edge).await?;
        let mut outcomes =
            stream::iter(&entries).map(|entry| self.details(&edge, entry)).buffered(CONCURRENT_REQUESTS);
        let mut rows = Vec::with_capacity(entries.len());
        let mut failure = None;
        // An unreadable container is listed without details, and the command fails only after printing the list.
        while let Some(outcome) = outcomes.next().await {
            let name = &entries[rows.len()].name;
            let mut row = match outcome {
                Ok(row) => row,
                // An aborted response affects only this container. Any other send error means that the edge is
                // unreachable, which fails the command.
                Err(DataError::Silent { edge, source }) if !matches!(source, SendError::Answer(_)) => {
                    return Err(DataError::Silent { edge, source });
                }
                Err(error) => {
                    note(print::plain(&format!("{name}: {}", exit_reason::sentence(&error))));
                    failure.get_or_insert(error);
                    Row::new()
                }
            };
            set(&mut row, "path", name.as_str().into());
            rows.push(row);
        }
        self.print(&rows)?;
        failure.map_or(Ok(()), Err)
    }

    fn print(&self, rows: &[Row]) -> Result<(), DataError> {
        match self.options.output {
            Output::Table => print::write(Table::default().page(rows).as_bytes()),
            Output::Json => {
                let documents: Vec<String> = rows.iter().map(print::json_line).collect();
                print::write(&print::indented(format!("[{}]", documents.join(",")).as_bytes()))
            }
            Output::Jsonl => print::write(rows.iter().map(print::json_line).collect::<String>().as_bytes()),
            Output::Csv => {
                let columns = &COLUMNS[..if self.long { COLUMNS.len() } else { SHORT }];
                let table = print::csv_lines(columns, rows)?;
                print::write(&[columns.join(",").as_bytes(), b"\n", &table].concat())
            }
            Output::Raw => {
                let paths =
                    rows.iter().filter_map(|row| serde_json::from_str::<String>(row.get("path")?.get()).ok());
                print::write(paths.map(|path| path + "\n").collect::<String>().as_bytes())
            }
        }
    }

    /// Returns all applications, or the containers below the given address.
    async fn entries(&self, edge: &Edge) -> Result<Vec<Entry>, DataError> {
        let Some(address) = &self.address else {
            let mut entries = members(edge, &edge.base, "applications", |name, _| name.to_owned()).await?;
            entries.extend(members(edge, &edge.base, "containers", |_, path| path.to_owned()).await?);
            return Ok(entries);
        };
        let path = address.path(&edge.base);
        let typed = address.to_string();
        let typed = typed.trim_end_matches('/');
        let name = |member: &str, path: &str| match address.names() {
            Some(_) => format!("{typed}/{member}"),
            None => path.to_owned(),
        };
        if !address.is_container() {
            return members(edge, &path, "containers", name).await;
        }
        let mut entries = vec![Entry { name: typed.to_owned(), path: path.clone(), is_container: true }];
        entries.extend(members(edge, &path, "subcontainers", name).await?);
        Ok(entries)
    }

    /// Returns the row of an entry, without its name.
    async fn details(&self, edge: &Edge, entry: &Entry) -> Result<Row, DataError> {
        let Entry { path, is_container, .. } = entry;
        if !is_container {
            return Ok(Row::new());
        }
        let mut row = newest(edge, path).await?;
        if self.long {
            for (column, attribute) in [("count", "currentNrOfInstances"), ("size", "currentByteSize")] {
                let mut document = edge.document(&format!("{path}/contentInstances/{attribute}")).await?;
                let value = document[attribute].take();
                let size =
                    value.as_u64().filter(|_| column == "size" && self.options.output == Output::Table);
                set(&mut row, column, size.map_or(value, |size| table::bytes(size).into()));
            }
        }
        Ok(row)
    }
}

fn set(row: &mut Row, column: &str, value: Value) {
    row.extend(to_raw_value(&value).ok().map(|value| (column.to_owned(), value)));
}

/// Returns the members of a collection. `name` builds the display name from a member's ID and path.
async fn members(
    edge: &Edge,
    parent: &str,
    collection: &str,
    name: impl Fn(&str, &str) -> String,
) -> Result<Vec<Entry>, DataError> {
    let document = edge.document(&format!("{parent}/{collection}")).await?;
    let kind = if collection == "applications" { "application" } else { "container" };
    let references = &document[collection][format!("{kind}Collection")]["namedReference"];
    let entry = |reference: &Value| {
        let path = reference["$t"].as_str()?.to_owned();
        let name = name(reference["id"].as_str()?, &path);
        Some(Entry { name, path, is_container: kind == "container" })
    };
    let references =
        references.as_array().ok_or_else(|| edge.unexpected("the response has no list of references"))?;
    Ok(references.iter().filter_map(entry).collect())
}

/// Returns a container's newest reading; an empty row if there is none or the user may not read it.
async fn newest(edge: &Edge, path: &str) -> Result<Row, DataError> {
    let path = format!("{path}/readings?newest=1");
    match edge.open(Method::GET, &path, JSON_LINES, NOTHING).await {
        Ok(answer) => {
            let rows = Answer::without_progress(edge, answer.into_body()).rows().await?;
            Ok(rows.and_then(|mut rows| rows.pop()).unwrap_or_default())
        }
        Err(DataError::Missing(_) | DataError::Refused { status: 401, .. }) => Ok(Row::new()),
        Err(error) => Err(error),
    }
}
