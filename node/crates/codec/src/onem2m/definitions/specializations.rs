//! Specializations of flexContainer: the built-in ones of TS-0023 and an operator's own, which use the same CSV format
//! (docs/onem2m.md).

use super::{AttributeDefinition, Definition, FLEX_CONTAINER, Rules, built_in::TABLES};
use crate::{
    lexical::is_ncname,
    onem2m::Element,
    text_encoding::{EncodedText, Evidence},
};
use banyan_model::{Refusal, Representation, tables::Mode};
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, LazyLock},
};

const COLUMNS: [&str; 6] = ["element", "cnd", "children", "attribute", "type", "mandatory"];
/// Names that every resource has, besides the attributes of flexContainer.
const UNIVERSAL: [&str; 7] = ["rn", "ri", "pi", "ty", "ct", "lt", "ch"];
/// Number of lines at the start of a file in which the header is searched.
const TITLE_LINES_MAX: usize = 10;

static TS_0023: LazyLock<Specializations> = LazyLock::new(|| {
    Specializations::read(include_bytes!("../../../tables/onem2m/ts-0023.csv"))
        .expect("the built-in table is valid")
});

/// A set of flexContainer definitions, each identified by its element name and `cnd`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Specializations(BTreeMap<(String, String), Entry>);

#[derive(Clone, PartialEq, Debug)]
struct Entry {
    definition: Definition,
    /// The rows that define it, in the order of [`COLUMNS`].
    rows: Vec<[String; 6]>,
}

/// The reason why a file has no valid definitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DefinitionError(String);

impl fmt::Display for DefinitionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for DefinitionError {}

impl Specializations {
    /// The size limit of a file, and of all definitions that a cluster stores.
    pub const BYTES_MAX: usize = 256 << 10;
    /// The segments of the path, below sclBase, of the mgmtObj that stores the operator's definitions.
    pub const PATH: [&str; 3] = ["scls", "mgmtObjs", "onem2m-definitions"];
    /// The moID of that mgmtObj, and the namespace of its element.
    pub const NAMESPACE: &str = "urn:banyan:onem2m:definitions";
    /// The name of the element whose text is the CSV file.
    pub const ELEMENT: &str = "definitions";

    /// Returns the definitions of TS-0023.
    pub fn built_in() -> &'static Specializations {
        &TS_0023
    }

    /// Reads a CSV file, as a text editor or a spreadsheet saves it.
    ///
    /// # Errors
    /// The error names the line and the remedy.
    pub fn read(file: &[u8]) -> Result<Specializations, DefinitionError> {
        if file.len() > Specializations::BYTES_MAX {
            return Err(DefinitionError(format!(
                "the file is larger than {} KiB",
                Specializations::BYTES_MAX >> 10
            )));
        }
        let encoded = EncodedText::of_file(file, None, || None);
        let all = Specializations::parse(&encoded.decode_lossy().replace("\r\n", "\n").replace('\r', "\n"))?;
        if encoded.evidence == Evidence::Missing && !all.to_csv().is_ascii() {
            return Err(DefinitionError("unknown text encoding; save the file as UTF-8".to_owned()));
        }
        Ok(all)
    }

    fn parse(text: &str) -> Result<Specializations, DefinitionError> {
        let Header { line, separator, columns } = Header::find(text)?;
        let body = text.splitn(line + 1, '\n').nth(line).unwrap_or_default();
        let mut reader = csv::ReaderBuilder::new();
        reader.has_headers(false).flexible(true).delimiter(separator).trim(csv::Trim::All);
        let mut all = Specializations::default();
        let mut current = None;
        for record in reader.from_reader(body.as_bytes()).records() {
            let record = record.map_err(|error| DefinitionError(error.to_string()))?;
            let row =
                columns.map(|column| column.and_then(|at| record.get(at)).unwrap_or_default().to_owned());
            if row.iter().any(|cell| !cell.is_empty()) {
                let line = line as u64 + record.position().map_or(0, csv::Position::line);
                let key = all.add_row(row, current.take());
                current = Some(key.map_err(|why| DefinitionError(format!("line {line}: {why}")))?);
            }
        }
        Ok(all)
    }

    /// Reads the definitions in the mgmtObj at [`Specializations::PATH`].
    ///
    /// # Errors
    /// Another tool has stored an invalid file.
    pub fn stored_in(object: &Representation) -> Result<Specializations, DefinitionError> {
        let file = object.elements().iter().find(|element| element.name == Specializations::ELEMENT);
        Specializations::read(file.map_or("", |file| &file.text).as_bytes()).map_err(|error| {
            let path = Specializations::PATH.join("/");
            DefinitionError(format!(
                "invalid definitions in {path}: {error}; delete that resource and add them again"
            ))
        })
    }

    /// Returns the definitions as a file that [`Specializations::read`] accepts.
    #[expect(clippy::missing_panics_doc, reason = "writing to memory cannot fail")]
    pub fn to_csv(&self) -> String {
        let mut writer = csv::Writer::from_writer(Vec::new());
        let header = COLUMNS.map(str::to_owned);
        for row in [&header].into_iter().chain(self.0.values().flat_map(|entry| &entry.rows)) {
            writer.write_record(row).expect("writing to memory cannot fail");
        }
        String::from_utf8_lossy(&writer.into_inner().expect("writing to memory cannot fail")).into_owned()
    }

    /// Returns the definitions in the order of their element names.
    pub fn iter(&self) -> impl Iterator<Item = &Definition> {
        self.0.values().map(|entry| &entry.definition)
    }

    /// Returns the definitions with this element name.
    pub fn with_element<'a>(&'a self, element: &str) -> impl Iterator<Item = &'a Definition> {
        let from = self.0.range((element.to_owned(), String::new())..);
        from.take_while(move |((own, _), _)| own == element).map(|(_, entry)| &entry.definition)
    }

    /// Adds definitions. Each replaces the one with the same element name and `cnd`.
    pub fn extend(&mut self, other: &Specializations) {
        self.0.extend(other.0.iter().map(|(key, entry)| (key.clone(), entry.clone())));
    }

    /// Keeps only the definitions for which `is_kept` returns true.
    pub fn retain(&mut self, is_kept: impl Fn(&Definition) -> bool) {
        self.0.retain(|_, entry| is_kept(&entry.definition));
    }

    /// Adds a row, and returns the key of its definition. An empty `element` or `cnd` continues the previous row.
    fn add_row(
        &mut self,
        row: [String; 6],
        previous: Option<(String, String)>,
    ) -> Result<(String, String), String> {
        let [element, cnd, children, name, value, mandatory] = &row;
        let key = match previous {
            Some(key) if cnd.is_empty() && (element.is_empty() || *element == key.0) => key,
            _ => (check_element(element)?.to_owned(), cnd.clone()),
        };
        if key.1.is_empty() || key.1.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err(
                "cnd: expected a containerDefinition without spaces, such as com.example.lamp".to_owned()
            );
        }
        let Entry { definition, rows } = self.0.entry(key.clone()).or_insert_with(|| {
            let common = TABLES.flex_container.clone();
            let definition =
                Definition { element: key.0.clone(), specialization: Some(key.1.clone()), ..common };
            Entry { definition, rows: Vec::new() }
        });
        for child in children.split([' ', ',', ';']).filter(|child| !child.is_empty()) {
            if !definition.children.iter().any(|known| known == child) {
                definition.children.push(check_element(child)?.to_owned());
            }
        }
        if [name, value, mandatory].iter().any(|cell| !cell.is_empty()) {
            if definition.attribute(name).is_some() || UNIVERSAL.contains(&name.as_str()) {
                return Err(format!(
                    "attribute: {} already has an attribute {name}; choose another name",
                    key.0
                ));
            }
            definition.attributes.push(Arc::new(custom_attribute(name, value, mandatory)?));
        }
        let cnd = if rows.is_empty() { key.1.clone() } else { String::new() };
        rows.push([key.0.clone(), cnd, children.clone(), name.clone(), value.clone(), mandatory.clone()]);
        Ok(key)
    }
}

/// Returns a definition that accepts any value for each custom attribute in a body, and any flexContainer as a parent or child.
///
/// # Errors
/// The element, `cnd` or an attribute has a name that no definition can have.
#[expect(clippy::missing_panics_doc, reason = "the key is that of the added row")]
pub fn unvalidated_definition(element: &Element<'_>, cnd: &str) -> Result<Specializations, Refusal> {
    let name = element.name().strip_suffix("Annc").unwrap_or(element.name());
    let invalid = |why| Refusal::attribute("body", why);
    let mut all = Specializations::default();
    let key = all.add_row([name, cnd, "", "", "", ""].map(str::to_owned), None).map_err(invalid)?;
    let definition = &mut all.0.get_mut(&key).expect("the row has added the definition").definition;
    definition.parents.push(FLEX_CONTAINER.to_string());
    definition.children.push(FLEX_CONTAINER.to_string());
    for name in element.attribute_names() {
        let is_standard = TABLES.flex_container.has_attribute(&name)
            || UNIVERSAL.contains(&name.as_str())
            || [TABLES.link.name.as_str(), "ast"].contains(&name.as_str());
        if !is_standard {
            definition.attributes.push(Arc::new(custom_attribute(&name, "any", "").map_err(invalid)?));
        }
    }
    Ok(all)
}

/// The header of a file.
struct Header {
    /// Counted from 1.
    line: usize,
    separator: u8,
    /// The position of each of [`COLUMNS`].
    columns: [Option<usize>; 6],
}

impl Header {
    fn find(text: &str) -> Result<Header, DefinitionError> {
        for (index, line) in text.lines().enumerate().take(TITLE_LINES_MAX) {
            for separator in [b',', b';', b'\t', b'|'] {
                let cells = line.split(char::from(separator));
                let names: Vec<String> =
                    cells.map(|name| name.trim().trim_matches('"').to_lowercase()).collect();
                let columns = COLUMNS.map(|column| names.iter().position(|name| name == column));
                if columns[..2].contains(&None) {
                    continue;
                }
                return match names.iter().find(|name| !name.is_empty() && !COLUMNS.contains(&name.as_str())) {
                    Some(name) => Err(DefinitionError(format!(
                        "unknown column {name}; the columns are {}",
                        COLUMNS.join(", ")
                    ))),
                    None => Ok(Header { line: index + 1, separator, columns }),
                };
            }
        }
        Err(DefinitionError(format!(
            "the header is missing; expected a CSV file with the columns {}",
            COLUMNS.join(", ")
        )))
    }
}

fn check_element(element: &str) -> Result<&str, String> {
    let is_valid =
        |(prefix, name)| is_ncname(prefix) && is_ncname(name) && prefix != "m2m" && prefix != "dcfg";
    if element.split_once(':').is_some_and(is_valid) {
        return Ok(element);
    }
    Err(format!(
        "invalid element name {element:?}; expected a prefix other than m2m or dcfg and a name, such as ex:lamp"
    ))
}

/// Mandatory attributes may be missing in a CREATE, because clients of other servers rely on that, but cannot be removed.
fn custom_attribute(name: &str, value: &str, mandatory: &str) -> Result<AttributeDefinition, String> {
    if !is_ncname(name) {
        return Err(format!("attribute: invalid name {name:?}; expected letters and digits, such as level"));
    }
    let value = TABLES.value_type(value).or_else(|| TABLES.value_type(&value.to_lowercase())).ok_or_else(|| {
        format!("type: unknown type {value:?}; expected string, boolean, integer, decimal, timestamp, uri, list or a range such as 0..100")
    })?;
    let is_kept = match mandatory.to_lowercase().as_str() {
        "yes" | "true" | "1" => true,
        "" | "no" | "false" | "0" => false,
        other => return Err(format!("mandatory: invalid value {other:?}; expected yes or no")),
    };
    Ok(AttributeDefinition {
        name: name.to_owned(),
        value,
        create: Mode::Optional,
        update: Mode::Optional,
        default: None,
        rules: Rules { is_kept, is_custom: true, ..Rules::default() },
    })
}
