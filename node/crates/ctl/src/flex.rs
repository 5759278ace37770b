//! `banyan ctl flex`: the cluster's definitions of oneM2M flexContainers (docs/onem2m.md).

use crate::{
    CtlError, NodeArguments,
    definitions::{self, Definitions},
    output::Output,
    table::or_dash,
    tree::Tree,
};
use banyan_codec::onem2m::{Definition, Specializations};
use banyan_model::Representation;
use clap::Subcommand;
use serde_json::{Value, json};
use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Add or replace the definitions in a CSV file; edges use them within seconds
    ///
    /// Example: banyan ctl flex add lamps.csv
    Add {
        /// A file with the columns element, cnd, children, attribute, type and mandatory
        file: PathBuf,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// List the added definitions
    List {
        /// Also list the built-in definitions of TS-0023
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Delete the added definitions of an element; existing resources stay readable
    Delete {
        /// Element name, such as ex:lamp
        element: String,
        #[command(flatten)]
        node: NodeArguments,
    },
}

impl Definitions for Specializations {
    const PATH: [&str; 3] = Specializations::PATH;
    const NAMESPACE: &str = Specializations::NAMESPACE;
    const ELEMENT: &str = Specializations::ELEMENT;

    fn decode(stored: &Representation) -> Result<Specializations, String> {
        Specializations::stored_in(stored).map_err(|error| error.to_string())
    }

    fn encode(&self) -> Result<String, String> {
        let text = self.to_csv();
        if text.len() > Specializations::BYTES_MAX {
            let (bytes, max) = (text.len(), Specializations::BYTES_MAX);
            return Err(format!(
                "the definitions would take {bytes} bytes, and {max} are allowed; delete unused ones"
            ));
        }
        Ok(text)
    }
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Add { file, node } => {
            let new =
                read_file(&file).map_err(|why| CtlError::NotPlaced(format!("{}: {why}", file.display())))?;
            add(&new, &Tree::open(&node).await?, output).await
        }
        Command::List { all, node } => {
            let added: Specializations = definitions::read(&Tree::open(&node).await?).await?;
            let built_in =
                Specializations::built_in().iter().filter(|one| all && same_key(&added, one).is_none());
            print(
                added.iter().map(|one| (one, "added")).chain(built_in.map(|one| (one, "built-in"))),
                "source",
                output,
            )
        }
        Command::Delete { element, node } => delete(&element, &Tree::open(&node).await?, output).await,
    }
}

fn read_file(path: &Path) -> Result<Specializations, String> {
    let mut bytes = Vec::new();
    let limit = Specializations::BYTES_MAX as u64 + 1;
    File::open(path)
        .and_then(|file| file.take(limit).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    let new = Specializations::read(&bytes).map_err(|error| error.to_string())?;
    if new == Specializations::default() {
        return Err("the file has no rows below its header".to_owned());
    }
    Ok(new)
}

async fn add(new: &Specializations, tree: &Tree, output: Output) -> Result<(), CtlError> {
    let before = definitions::change(tree, |stored: &mut Specializations| stored.extend(new)).await?;
    let state = |one: &Definition| match same_key(&before, one) {
        None => "created",
        Some(old) if old == one => "unchanged",
        Some(_) => "replaced",
    };
    print(new.iter().map(|one| (one, state(one))), "state", output)
}

async fn delete(element: &str, tree: &Tree, output: Output) -> Result<(), CtlError> {
    let remove = |stored: &mut Specializations| stored.retain(|one| one.element() != element);
    let before = definitions::change(tree, remove).await?;
    if before.with_element(element).next().is_none() {
        return Err(CtlError::NotPlaced(format!(
            "{element} has not been added; `banyan ctl flex list` shows what can be deleted"
        )));
    }
    print(before.with_element(element).map(|one| (one, "deleted")), "state", output)
}

/// Returns the definition with the same element name and `cnd`.
fn same_key<'a>(all: &'a Specializations, one: &Definition) -> Option<&'a Definition> {
    all.with_element(one.element()).find(|other| other.specialization() == one.specialization())
}

/// Prints one row for each definition, with its remark in a last column.
fn print<'a>(
    all: impl Iterator<Item = (&'a Definition, &'static str)>,
    column: &str,
    output: Output,
) -> Result<(), CtlError> {
    let row = |(one, remark): (&Definition, &str)| {
        let cnd = one.specialization().unwrap_or_default();
        let attributes: Vec<&str> = one.custom_attributes().collect();
        (
            json!({ "element": one.element(), "cnd": cnd, "attributes": attributes, column: remark }),
            [one.element(), cnd, &attributes.join(" "), remark].map(or_dash).to_vec(),
        )
    };
    let (documents, rows): (Vec<Value>, _) = all.map(row).unzip();
    output.print_rows(
        json!({ "definitions": documents }),
        &["ELEMENT", "CND", "ATTRIBUTES", &column.to_uppercase()],
        rows,
    )
}
