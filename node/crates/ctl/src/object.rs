//! `banyan ctl object`: the cluster's LwM2M object definitions (docs/lwm2m-objects.md).

use crate::{
    CtlError, NodeArguments,
    definitions::{self, Definitions},
    output::Output,
    table::{or_dash, table},
    tree::Tree,
};
use banyan_management::lwm2m::{DataType, ObjectDefinition, stored_definitions};
use banyan_model::Representation;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

const FILE_BYTES_MAX: usize = 16 << 20;
const ADDED: &str = "added";
const BUILT_IN: &str = "built-in";

/// Definitions, keyed by object id.
type Objects = BTreeMap<u16, ObjectDefinition>;

impl Definitions for Objects {
    const PATH: [&str; 3] = stored_definitions::PATH;
    const NAMESPACE: &str = stored_definitions::NAMESPACE;
    const ELEMENT: &str = stored_definitions::ELEMENT;

    fn decode(stored: &Representation) -> Result<Objects, String> {
        let elements = stored.elements().iter().map(|element| (&element.name, &element.text));
        Ok(stored_definitions::read(elements)?.into_iter().map(|object| (object.id, object)).collect())
    }

    fn encode(&self) -> Result<String, String> {
        stored_definitions::write(self.values())
    }
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Add or replace the objects in XML files; edges use them within seconds
    ///
    /// Example: banyan ctl object add models/*.xml
    Add {
        /// Files in the format of the OMA registry; if one is invalid, nothing is added
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// List the added objects
    List {
        /// Also list the built-in objects of the OMA registry
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        node: NodeArguments,
    },
    /// Show the names, types and units of an object's resources
    Show(ObjectId),
    /// Delete an added object; a built-in object with the same ID applies again
    Delete(ObjectId),
}

#[derive(Args, Debug)]
pub(crate) struct ObjectId {
    /// ID of the object, such as 3424
    id: u16,
    #[command(flatten)]
    node: NodeArguments,
}

pub(crate) async fn run(command: Command, output: Output) -> Result<(), CtlError> {
    match command {
        Command::Add { files, node } => add(read_files(&files)?, &Tree::open(&node).await?, output).await,
        Command::List { all, node } => {
            list(&definitions::read(&Tree::open(&node).await?).await?, all, output)
        }
        Command::Show(ObjectId { id, node }) => {
            show(&definitions::read(&Tree::open(&node).await?).await?, id, output)
        }
        Command::Delete(ObjectId { id, node }) => delete(id, &Tree::open(&node).await?, output).await,
    }
}

fn read_files(files: &[PathBuf]) -> Result<Objects, CtlError> {
    let mut objects = BTreeMap::new();
    for file in files {
        let failed = |why| CtlError::NotPlaced(format!("{}: {why}", file.display()));
        for object in read_file(file).map_err(failed)? {
            let (first, source) = objects.entry(object.id).or_insert_with(|| (object.clone(), file));
            if *first != object {
                return Err(failed(format!(
                    "object {} has a different definition in {}; pass only one version",
                    object.id,
                    source.display()
                )));
            }
        }
    }
    Ok(objects.into_iter().map(|(id, (object, _))| (id, object)).collect())
}

fn read_file(path: &Path) -> Result<Vec<ObjectDefinition>, String> {
    let mut bytes = Vec::new();
    let length =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    if length.map_err(|error| error.to_string())? > FILE_BYTES_MAX {
        return Err(format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20));
    }
    ObjectDefinition::read_xml(&bytes).map_err(|error| error.to_string())
}

async fn add(new: Objects, tree: &Tree, output: Output) -> Result<(), CtlError> {
    let before = definitions::change(tree, |objects: &mut Objects| objects.extend(new.clone())).await?;
    let state = |object: &ObjectDefinition| match before.get(&object.id) {
        None => "created",
        Some(old) if old == object => "unchanged",
        Some(_) => "replaced",
    };
    print_objects(new.values().map(|object| (object, state(object))), "state", output)
}

async fn delete(id: u16, tree: &Tree, output: Output) -> Result<(), CtlError> {
    let before = definitions::change(tree, |objects: &mut Objects| drop(objects.remove(&id))).await?;
    if !before.contains_key(&id) {
        let why =
            format!("object {id} has not been added; `banyan ctl object list` shows what can be deleted");
        return Err(CtlError::NotPlaced(why));
    }
    output.print(json!({ "id": id, "state": "deleted" }), || "deleted\n".to_owned())
}

fn list(added: &Objects, all: bool, output: Output) -> Result<(), CtlError> {
    print_objects(
        effective(added).into_values().filter(|(_, source)| all || *source == ADDED),
        "source",
        output,
    )
}

fn show(added: &Objects, id: u16, output: Output) -> Result<(), CtlError> {
    let (object, source) = effective(added).remove(&id).ok_or_else(|| {
        CtlError::NotPlaced(format!(
            "object {id} has no definition; add it with `banyan ctl object add FILE`"
        ))
    })?;
    let mut document = object.to_json();
    document["source"] = source.into();
    output.print(document, || {
        let rows = object.resources.iter().map(|(id, resource)| {
            let data_type = resource.data_type.map_or("", DataType::name);
            let instances = if resource.is_multiple { "multiple" } else { "single" };
            [&id.to_string(), &resource.name, data_type, &resource.unit, &resource.operations, instances]
                .map(or_dash)
                .to_vec()
        });
        format!("{id} {}, version {}, {source}\n", object.name, object.version)
            + &table(&["RESOURCE", "NAME", "TYPE", "UNIT", "OPERATIONS", "INSTANCES"], rows.collect())
    })
}

/// Returns the definitions that apply, each with its source.
fn effective(added: &Objects) -> BTreeMap<u16, (&ObjectDefinition, &'static str)> {
    let built_in = ObjectDefinition::built_in().iter().map(|object| (object.id, (object, BUILT_IN)));
    built_in.chain(added.values().map(|object| (object.id, (object, ADDED)))).collect()
}

/// Prints one row for each object, with its remark in a last column.
fn print_objects<'a>(
    objects: impl Iterator<Item = (&'a ObjectDefinition, &'static str)>,
    column: &str,
    output: Output,
) -> Result<(), CtlError> {
    let row = |(object, remark): (&ObjectDefinition, &str)| {
        let ObjectDefinition { id, name, version, resources, .. } = object;
        (
            json!({ "id": id, "name": name, "version": version, "resource_count": resources.len(), column: remark }),
            vec![
                id.to_string(),
                name.clone(),
                version.clone(),
                resources.len().to_string(),
                remark.to_owned(),
            ],
        )
    };
    let (documents, rows): (Vec<Value>, _) = objects.map(row).unzip();
    let header = ["OBJECT", "NAME", "VERSION", "RESOURCES", &column.to_uppercase()];
    output.print_rows(json!({ "objects": documents }), &header, rows)
}
