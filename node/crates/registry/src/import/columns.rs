//! The meaning of a table's columns, by their headings.

use crate::{
    secret_values,
    values::{self, is_key_character},
};
use banyan_proto::v1::DeviceValue;

/// The fields with their usual headings. If a table has several headings of a field, the first in this list counts.
const HEADINGS: [(&str, &[&str]); 17] = [
    (
        "name",
        &[
            "name",
            "devicename",
            "device",
            "deviceid",
            "endpoint",
            "endpointname",
            "clientid",
            "scl",
            "id",
            "userid",
        ],
    ),
    ("user", &["user", "username", "login", "identity", "pskidentity", "pskid"]),
    ("identity_hex", &["identityhex", "pskidentityhex", "pskidhex"]),
    ("password", &["password", "passwd", "pass", "pwd"]),
    ("password_hash", &["passwordhash"]),
    ("salt", &["salt"]),
    ("key_hex", &["keyhex", "pskhex", "hexkey"]),
    ("bootstrap_identity", &["bootstrapidentity", "bootstrapuser", "bsidentity", "bspskid"]),
    ("bootstrap_key_hex", &["bootstrapkeyhex", "bootstrappskhex", "bskeyhex", "bspskhex"]),
    ("certificate", &["certificate", "commonname", "cn"]),
    ("token", &["token", "accesstoken"]),
    ("protocol", &["protocol"]),
    ("manufacturer", &["manufacturer", "vendor"]),
    ("model", &["model", "modelname"]),
    ("firmware", &["firmware", "firmwareversion"]),
    ("hardware", &["hardware", "hardwareversion"]),
    ("serial", &["serial", "serialnumber", "serialno", "sn"]),
];

/// The columns of `banyan ctl device list -o csv` that an import cannot set.
const EXPORTED_STATE: [&str; 2] = ["state", "last_contact"];

/// What a column holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Column {
    /// One of the fields in [`HEADINGS`].
    Field(&'static str),
    Label(String),
    /// A secret for templates, with its key.
    Secret(String),
    Ignored,
    /// The column has no heading, so its cells must be empty.
    Blank,
}

/// Returns a heading without case, spaces and punctuation.
fn plain(heading: &str) -> String {
    heading.to_lowercase().chars().filter(|character| character.is_alphanumeric()).collect()
}

/// Returns the columns that the options or the usual headings identify.
///
/// # Errors
/// An option names an unknown field.
pub(super) fn known(headings: &[&str], options: &[DeviceValue]) -> Result<Vec<Option<Column>>, String> {
    let names: Vec<String> = headings.iter().map(|heading| plain(heading)).collect();
    let mut columns = vec![None; headings.len()];
    for DeviceValue { key, value, .. } in options {
        let column = match HEADINGS.iter().find(|(field, _)| field == value) {
            Some((field, _)) => Column::Field(field),
            None if value == "ignore" => Column::Ignored,
            None if value == "label" => Column::Label(label_key(key)),
            None if let Some(name) = value.strip_prefix(secret_values::PREFIX) => {
                secret_values::check_name(name).map(|()| Column::Secret(value.clone()))?
            }
            None => {
                let fields = HEADINGS.map(|(field, _)| field).join(", ");
                return Err(format!(
                    "--column {key}={value}: the field must be one of {fields}, secret:NAME, label or ignore"
                ));
            }
        };
        if let Some(at) = names.iter().position(|name| *name == plain(key)) {
            columns[at] = Some(column);
        }
    }
    for (field, usual) in HEADINGS {
        let is_free = |at: &usize| columns[*at].is_none();
        let found =
            usual.iter().find_map(|usual| names.iter().position(|name| name == usual).filter(is_free));
        if let Some(at) = found.filter(|_| !columns.contains(&Some(Column::Field(field)))) {
            columns[at] = Some(Column::Field(field));
        }
    }
    // Without a key, the column is a label, as in release 0.4.0.
    if !columns.contains(&Some(Column::Field("bootstrap_key_hex"))) {
        for column in &mut columns {
            column.take_if(|column| *column == Column::Field("bootstrap_identity"));
        }
    }
    Ok(columns)
}

/// Returns the meaning of every column. Those that are not known become labels.
///
/// # Errors
/// The reason why a column cannot be used, with the remedy.
pub(super) fn all(headings: &[&str], options: &[DeviceValue]) -> Result<Vec<Column>, String> {
    if let Some(option) =
        options.iter().find(|option| !headings.iter().any(|one| plain(one) == plain(&option.key)))
    {
        return Err(format!("--column {}: the file has no such column", option.key));
    }
    let is_export = EXPORTED_STATE.iter().all(|heading| headings.contains(heading));
    let mut columns = Vec::with_capacity(headings.len());
    for (heading, known) in headings.iter().zip(known(headings, options)?) {
        let column = match known {
            Some(column) => column,
            None if heading.is_empty() => Column::Blank,
            None if let Some(name) = heading.strip_prefix(secret_values::PREFIX) => {
                secret_values::check_name(name).map(|()| Column::Secret((*heading).to_owned()))?
            }
            None if is_export && EXPORTED_STATE.contains(heading) => Column::Ignored,
            None if looks_secret(heading) => {
                return Err(format!(
                    "the column {heading:?} may hold secrets, which must not become labels; pass --column \
                     '{heading}=FIELD', where FIELD is password (text), key_hex (hexadecimal), token, secret:NAME (for \
                     presets), ignore or label"
                ));
            }
            None => Column::Label(label_key(heading)),
        };
        if let Column::Label(key) = &column {
            values::check_label_key(key)
                .map_err(|why| format!("column {heading:?}: {why}, or pass --column '{heading}=ignore'"))?;
        }
        if !matches!(column, Column::Ignored | Column::Blank) && columns.contains(&column) {
            return Err(format!(
                "the column {heading:?} has the same meaning as an earlier one; rename or delete it"
            ));
        }
        columns.push(column);
    }
    Ok(columns)
}

fn label_key(heading: &str) -> String {
    let heading = heading.to_lowercase();
    let words = heading.split(|character| !is_key_character(character)).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("_")
}

fn looks_secret(heading: &str) -> bool {
    let whole = plain(heading);
    let is_secret_word = |word: &str| {
        matches!(word, "key" | "pin" | "puk" | "pw" | "ki" | "opc" | "pass" | "wpa" | "wep" | "senha")
    };
    [
        "passw",
        "passphrase",
        "kennwort",
        "motdepasse",
        "contrase",
        "wachtwoord",
        "secret",
        "token",
        "pwd",
        "psk",
        "credential",
    ]
    .iter()
    .any(|part| whole.contains(part))
        || whole.ends_with("key")
        || heading.to_lowercase().split(|character: char| !character.is_alphabetic()).any(is_secret_word)
}
