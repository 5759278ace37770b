//! The object definitions of a cluster: one XML document in one mgmtObj (docs/decisions/0098).

use super::{DataType, ObjectDefinition};
use quick_xml::escape::escape;

/// The path of the mgmtObj, below sclBase.
pub const PATH: [&str; 3] = ["scls", "mgmtObjs", "lwm2m-objects"];
/// The moID of the mgmtObj, and the namespace of its element.
pub const NAMESPACE: &str = "urn:banyan:lwm2m:objects";
/// The name of the element whose text is the document.
pub const ELEMENT: &str = "definitions";
/// Maximum size of the document, which is written as one log entry.
const BYTES_MAX: usize = 1 << 20;

/// Reads the definitions from the names and texts of the mgmtObj's elements.
///
/// # Errors
/// Returns the cause and the remedy if another tool has stored an invalid document.
pub fn read<'a>(
    mut elements: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<Vec<ObjectDefinition>, String> {
    let Some((_, document)) = elements.find(|(name, _)| *name == ELEMENT) else { return Ok(Vec::new()) };
    ObjectDefinition::read_xml(document.as_bytes()).map_err(|error| {
        format!("invalid definitions in {}: {error}; delete that resource and add them again", PATH.join("/"))
    })
}

/// Writes one or more definitions as a document, without the descriptions and ranges that Banyan does not use.
///
/// # Errors
/// Returns a message if the document is too large.
pub fn write<'a>(objects: impl IntoIterator<Item = &'a ObjectDefinition>) -> Result<String, String> {
    let document = format!("<LWM2M>\n{}</LWM2M>", objects.into_iter().map(object).collect::<String>());
    match document.len() {
        ..=BYTES_MAX => Ok(document),
        bytes => Err(format!(
            "the definitions would take {bytes} bytes, and {BYTES_MAX} are allowed; delete unused ones"
        )),
    }
}

fn object(object: &ObjectDefinition) -> String {
    let elements = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(name, text)| format!("<{name}>{}</{name}>", escape(*text)))
            .collect::<Vec<_>>()
            .concat()
    };
    let instances = |is_multiple| ("MultipleInstances", if is_multiple { "Multiple" } else { "Single" });
    let head = elements(&[
        ("Name", &object.name),
        ("ObjectID", &object.id.to_string()),
        ("ObjectVersion", &object.version),
        instances(object.is_multiple),
    ]);
    let mut text = format!("<Object>{head}<Resources>\n");
    for (id, resource) in &object.resources {
        let item = elements(&[
            ("Name", &resource.name),
            ("Operations", &resource.operations),
            instances(resource.is_multiple),
            ("Type", resource.data_type.map_or("", DataType::name)),
            ("Units", &resource.unit),
        ]);
        text.push_str(&format!("<Item ID=\"{id}\">{item}</Item>\n"));
    }
    text + "</Resources></Object>\n"
}
