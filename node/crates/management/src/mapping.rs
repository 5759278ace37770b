//! Maps device parameters to attributes of management objects, as defined in a CSV file (`tables/parameters.csv`).
//!
//! For TR-069, the mapping names parameters relative to the root of the data model, because TR-181 and TR-098 have
//! different roots. For OMA DM it names nodes, which start with `./`. Rows of type mgmtCmd name the nodes that execute
//! a command. An operator's CSV file can add rows, for example for the battery, which no standard data model covers. If
//! an attribute has several rows, the first parameter that the device has wins, and the operator's rows come first.
//!
//! `{i}` in a parameter stands for an instance number in one of the device's tables; each instance gets its own
//! management object. Rows of type locationContainer name the parameters of a position that is given as numbers instead
//! of a document.

use crate::{common::DeviceId, location::Position};
use std::collections::{BTreeMap, BTreeSet};

const STANDARD: &str = include_str!("../tables/parameters.csv");
/// Type of rows that name commands; the attribute is their cmdType.
pub const COMMAND: &str = "mgmtCmd";
/// Type of rows for a position.
pub const POSITION: &str = "locationContainer";
/// Attributes of position rows; the last two are optional.
pub const POSITION_PARTS: [&str; 4] = ["latitude", "longitude", "accuracy", "time"];
/// Placeholder for an instance number.
const NUMBER: &str = "{i}";
/// Path of the device's positions, which are not mapped to attributes.
pub(crate) const LOCATION: &str = "DeviceInfo.Location.";
const COLUMNS: [&str; 3] = ["type", "attribute", "parameter"];

/// The mapping from device parameters to attributes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mapping(Vec<Row>);

/// A row of the mapping.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Type of the management object: `etsiMemory`.
    pub kind: String,
    /// The attribute of the management object.
    pub attribute: String,
    /// The parameter below the root, `DeviceInfo.MemoryStatus.Total`, or the node, `./DevInfo/Man`.
    pub parameter: String,
    /// Maximum length of a value, in characters. Longer values are skipped.
    length: usize,
    line: usize,
}

impl Row {
    /// Returns the row's line number in its file, starting at 1.
    pub fn line(&self) -> usize {
        self.line
    }

    fn is_node(&self) -> bool {
        self.parameter.starts_with("./")
    }

    /// Returns the table instance that a parameter matching this row belongs to, such as `WiFi.Radio.1`.
    fn instance<'a>(&self, name: &'a str) -> Option<&'a str> {
        let (before, after) = self.parameter.split_once(NUMBER)?;
        let number = name.strip_prefix(before)?.strip_suffix(after)?;
        let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| &name[..before.len() + number.len()])
    }
}

/// A management object of a device.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Object {
    /// The resource type.
    pub kind: String,
    /// Path of the object in the device.
    pub path: String,
    /// The table instance that the object represents, relative to the root: `WiFi.Radio.1`. Empty if the device has
    /// only one object of this type.
    pub instance: String,
    /// Names and values.
    pub attributes: Vec<(String, String)>,
}

/// Error in a mapping file, with its line number.
#[derive(Debug, thiserror::Error)]
pub enum MappingError {
    /// The header row lacks a required column.
    #[error(
        "line 1: expected the columns type, attribute and parameter, separated by commas, semicolons or tabs"
    )]
    Columns,
    /// The file is not valid CSV.
    #[error("failed to parse the CSV file")]
    Table(#[from] csv::Error),
    /// A row lacks a value.
    #[error("line {0}: {1} is empty")]
    Empty(usize, &'static str),
    /// A parameter includes the root, or is an object path.
    #[error(
        "line {0}: {1}: expected a parameter, not an object path, without the prefix Device. or InternetGatewayDevice."
    )]
    Parameter(usize, String),
}

impl Default for Mapping {
    fn default() -> Mapping {
        Mapping::read(STANDARD).expect("the built-in mapping is valid")
    }
}

impl Mapping {
    /// Returns this mapping with the rows of an operator's CSV file prepended.
    ///
    /// # Errors
    /// [`MappingError`].
    pub fn with(self, text: &str) -> Result<Mapping, MappingError> {
        let Mapping(mut rows) = Mapping::read(text)?;
        rows.extend(self.0);
        Ok(Mapping(rows))
    }

    fn read(text: &str) -> Result<Mapping, MappingError> {
        let mut lines = text.trim_start_matches('\u{feff}').lines().zip(1..);
        let first = lines.next().map_or("", |(first, _)| first);
        let separator = separator(first);
        let names = cells(first, separator)?;
        let column = |name: &str| names.iter().position(|column_name| column_name.eq_ignore_ascii_case(name));
        let [Some(kind), Some(attribute), Some(parameter)] = COLUMNS.map(column) else {
            return Err(MappingError::Columns);
        };
        let length = column("length");
        let mut rows = Vec::new();
        for (text, line) in lines {
            let cells = cells(text, separator)?;
            if cells.iter().all(String::is_empty) {
                continue;
            }
            let cell = |at: usize, name| match cells.get(at) {
                Some(value) if !value.is_empty() => Ok(value.clone()),
                _ => Err(MappingError::Empty(line, name)),
            };
            let row = Row {
                kind: cell(kind, COLUMNS[0])?,
                attribute: cell(attribute, COLUMNS[1])?,
                parameter: cell(parameter, COLUMNS[2])?,
                length: length.and_then(|at| cells.get(at)?.parse().ok()).unwrap_or(usize::MAX),
                line,
            };
            let has_root =
                ["Device.", "InternetGatewayDevice."].iter().any(|root| row.parameter.starts_with(root));
            if has_root || row.parameter.ends_with(['.', '/']) || !row.parameter.contains('.') {
                return Err(MappingError::Parameter(line, row.parameter));
            }
            rows.push(row);
        }
        Ok(Mapping(rows))
    }

    /// Returns the rows.
    pub fn rows(&self) -> &[Row] {
        &self.0
    }

    /// Returns true for a mapped parameter, and for an object that contains one. `name` is relative to the root.
    pub(crate) fn leads(&self, name: &str) -> bool {
        let is_object = name.ends_with('.');
        let below =
            name.strip_prefix(LOCATION).map(|rest| rest.trim_start_matches(|c: char| c.is_ascii_digit()));
        if below.is_some_and(|rest| matches!(rest, "" | "." | ".DataObject" | ".AcquiredTime")) {
            return true;
        }
        let leads = |name: &str| {
            self.0.iter().any(|row| row.parameter == name || is_object && row.parameter.starts_with(name))
        };
        leads(name) || leads(&without_numbers(name))
    }

    /// Returns the paths of the device tables that contain mapped parameters, relative to the root.
    pub(crate) fn tables(&self) -> BTreeSet<&str> {
        self.0.iter().filter_map(|row| Some(row.parameter.split_once(NUMBER)?.0)).collect()
    }

    /// Returns the nodes with attributes of management objects.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &String> {
        self.0.iter().filter(|row| row.is_node() && row.kind != COMMAND).map(|row| &row.parameter)
    }

    /// Returns the nodes that may execute a command.
    pub(crate) fn commands(&self, cmd_type: &str) -> impl Iterator<Item = String> {
        let does = move |row: &&Row| row.kind == COMMAND && row.attribute == cmd_type;
        self.0.iter().filter(does).map(|row| row.parameter.clone())
    }

    /// Returns the management objects of a device. `values` holds its reported parameters, keyed by name relative to
    /// the root.
    pub(crate) fn objects(
        &self,
        root: &str,
        device: &DeviceId,
        values: &BTreeMap<String, String>,
    ) -> Vec<Object> {
        let mut objects: Vec<Object> = Vec::new();
        let mut add = |row: &Row, instance: &str, name: &str, value: &str| {
            if value.is_empty() || value.chars().count() > row.length {
                return;
            }
            let is_it = |object: &Object| object.kind == row.kind && object.instance == instance;
            let at = objects.iter().position(is_it).unwrap_or_else(|| {
                let path = name.rfind(['.', '/']).map_or("", |end| &name[..=end]);
                let kind = row.kind.clone();
                let path = format!("{root}{path}");
                objects.push(Object { kind, path, instance: instance.to_owned(), attributes: Vec::new() });
                objects.len() - 1
            });
            let attributes = &mut objects[at].attributes;
            if !attributes.iter().any(|(name, _)| *name == row.attribute) {
                attributes.push((row.attribute.clone(), value.to_owned()));
            }
        };
        for row in self.0.iter().filter(|row| row.kind != COMMAND && row.kind != POSITION) {
            if let Some((table, _)) = row.parameter.split_once(NUMBER) {
                let rows = values.range(table.to_owned()..).take_while(|(name, _)| name.starts_with(table));
                for (name, value) in rows {
                    if let Some(instance) = row.instance(name) {
                        add(row, instance, name, value);
                    }
                }
                continue;
            }
            // The Inform provides these values even if the parameter cannot be read.
            let inform_value = match row.parameter.as_str() {
                "DeviceInfo.SerialNumber" => device.serial_number.as_str(),
                "DeviceInfo.Manufacturer" => device.manufacturer.as_str(),
                "DeviceInfo.ProductClass" => device.product_class.as_str(),
                _ => "",
            };
            let value = values.get(&row.parameter).filter(|value| !value.is_empty());
            add(row, "", &row.parameter, value.map_or(inform_value, String::as_str));
        }
        objects
    }

    /// Returns the position of a device that reports it in numeric parameters.
    pub(crate) fn position<'a>(&self, value: impl Fn(&str) -> Option<&'a str>) -> Option<Position> {
        let part = |part: &str| {
            let rows = self.0.iter().filter(|row| row.kind == POSITION && row.attribute == part);
            rows.filter_map(|row| value(&row.parameter)).find(|value| !value.is_empty())
        };
        let [latitude, longitude, accuracy, time] = POSITION_PARTS.map(part);
        let number = |text: Option<&str>| text.and_then(|text| text.trim().parse::<f64>().ok());
        Position::new(number(latitude)?, number(longitude)?, number(accuracy), time.unwrap_or_default())
    }
}

/// Returns a name with `{i}` in place of its numbers.
fn without_numbers(name: &str) -> String {
    let segment = |segment: &str| {
        let is_number = !segment.is_empty() && segment.bytes().all(|byte| byte.is_ascii_digit());
        if is_number { NUMBER.to_owned() } else { segment.to_owned() }
    };
    name.split('.').map(segment).collect::<Vec<_>>().join(".")
}

/// Returns the cells of a line without the white space around them.
pub(crate) fn cells(line: &str, separator: u8) -> Result<Vec<String>, csv::Error> {
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .trim(csv::Trim::All)
        .from_reader(line.as_bytes());
    let record = reader.records().next().transpose()?.unwrap_or_default();
    Ok(record.iter().map(|cell| cell.trim().to_owned()).collect())
}

/// Detects the separator of a CSV file from its first line.
pub(crate) fn separator(first_line: &str) -> u8 {
    let count = |separator: &u8| first_line.bytes().filter(|byte| byte == separator).count();
    [b',', b';', b'\t'].into_iter().max_by_key(count).unwrap_or(b',')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attributes(mapping: &Mapping, values: &[(&str, &str)]) -> Vec<(String, String)> {
        let device = DeviceId { manufacturer: "ACME".to_owned(), ..DeviceId::default() };
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let objects = mapping.objects("Device.", &device, &values);
        let named = |object: Object| {
            let kind = object.kind;
            object.attributes.into_iter().map(move |(name, value)| (format!("{kind} {name}"), value))
        };
        objects.into_iter().flat_map(named).collect()
    }

    #[test]
    fn a_parameter_value_overrides_the_device_id() {
        let long = "9".repeat(33);
        let values = [
            ("DeviceInfo.Manufacturer", "ACME Ltd"),
            ("DeviceInfo.SoftwareVersion", &long),
            ("DeviceInfo.HardwareVersion", ""),
            ("DeviceInfo.MemoryStatus.Free", "12"),
        ];
        let expected = [
            ("etsiDeviceInfo manufacturer", "ACME Ltd"),
            ("etsiDeviceInfo firmwareVersion", &long),
            ("etsiMemory ramAvailable", "12"),
            ("fwInstance firmwareVersion", &long),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(attributes(&Mapping::default(), &values), expected);
        assert_eq!(attributes(&Mapping::default(), &[])[0].1, "ACME");
    }

    #[test]
    fn the_rows_of_an_operator_take_precedence_however_the_file_was_saved() {
        let battery = "X_ACME_Power.Minutes";
        let values = [(battery, "90"), ("DeviceInfo.ModelName", "M"), ("DeviceInfo.X_ACME_Model", "M5")];
        for text in [
            "type,attribute,parameter\netsiBattery,standbyTime,X_ACME_Power.Minutes\netsiDeviceInfo,model,DeviceInfo.X_ACME_Model\n",
            "\u{feff}Type;Attribute;Parameter;\r\n\"etsiBattery\"; standbyTime ;X_ACME_Power.Minutes;\r\n;;;\r\n\r\n\
             etsiDeviceInfo;model;DeviceInfo.X_ACME_Model;",
        ] {
            let mapping = Mapping::default().with(text).unwrap();
            assert!(
                mapping.leads("X_ACME_Power.") && mapping.leads(battery) && !mapping.leads("X_ACME_Power.M")
            );
            let found = attributes(&mapping, &values);
            assert!(found.contains(&("etsiBattery standbyTime".to_owned(), "90".to_owned())), "{found:?}");
            assert!(found.contains(&("etsiDeviceInfo model".to_owned(), "M5".to_owned())), "{found:?}");
        }
    }

    #[test]
    fn each_table_instance_has_its_own_management_object() {
        let mapping = Mapping::default();
        for name in ["WiFi.", "WiFi.Radio.", "WiFi.Radio.12.", "WiFi.Radio.12.Enable"] {
            assert!(mapping.leads(name), "{name}");
        }
        assert!(!mapping.leads("WiFi.Radio.12.Stats.") && !mapping.leads("WiFi.Radio.x.Enable"));
        let values =
            [("WiFi.Radio.1.Enable", "1"), ("WiFi.Radio.2.Enable", "0"), ("WiFi.Radio.2.Name", "5 GHz")];
        let values = values.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let objects = mapping.objects("Device.", &DeviceId::default(), &values);
        let found: Vec<_> =
            objects.iter().map(|object| (object.instance.as_str(), object.attributes.len())).collect();
        assert_eq!(found, [("WiFi.Radio.1", 1), ("WiFi.Radio.2", 2)]);
        assert_eq!(objects[1].path, "Device.WiFi.Radio.2.");
    }

    #[test]
    fn a_position_can_be_mapped_from_numeric_parameters() {
        let rows =
            "type,attribute,parameter\nlocationContainer,latitude,X.Lat\nlocationContainer,longitude,X.Lon\n";
        let mapping = Mapping::default().with(rows).unwrap();
        let position = |longitude| {
            let value = move |name: &str| Some(if name == "X.Lat" { " 48.5" } else { longitude });
            mapping.position(value).map(|position| (position.latitude, position.longitude))
        };
        assert_eq!(position("9.25"), Some((48.5, 9.25)));
        assert_eq!((position("181"), position("")), (None, None));
        assert_eq!(mapping.objects("", &DeviceId::default(), &BTreeMap::new()), []);
    }

    #[test]
    fn a_mapping_error_reports_its_line() {
        for (text, expected) in [
            ("", "line 1"),
            ("etsiBattery,standbyTime,X.Y\n", "line 1"),
            ("type,attribute,parameter\n\netsiBattery,,X.Y\n", "line 3: attribute is empty"),
            (
                "type,attribute,parameter\netsiBattery,standbyTime,Device.X.Y\n",
                "line 2: Device.X.Y: expected a parameter",
            ),
            ("type,attribute,parameter\netsiBattery,standbyTime,X.\n", "line 2: X.: expected a parameter"),
        ] {
            let error = Mapping::default().with(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
    }
}
