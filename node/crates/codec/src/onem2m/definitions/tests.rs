use super::*;
use crate::onem2m::Serialization;
use crate::onem2m::{Element, tests::with};
use banyan_model::{Refusal, Representation, StatusCode};
use serde_json::{Map, Value as Json, json};
use std::collections::BTreeMap;

const LAMP: &str = "element,cnd,children,attribute,type,mandatory
ex:lamp,com.example.lamp,cod:binSh,level,0..100,yes
ex:lamp,,,größe,decimal,
";

fn all() -> impl Iterator<Item = &'static Definition> {
    Definition::built_in().iter().chain(Specializations::built_in().iter())
}

/// Returns a valid value, unless code validates the attribute beyond its row.
fn valid(of: &Definition, attribute: &AttributeDefinition) -> Option<Json> {
    Some(match (attribute.name.as_str(), &attribute.value) {
        ("mgd", _) => json!(of.management_definition),
        ("cnd", _) => json!(of.specialization),
        ("mni" | "mbs" | "mia", _) if of.specialization.is_some() => return None,
        ("aa", _) => json!(["lbl"]),
        ("api", _) => json!("Napp"),
        ("pv" | "pvs", _) => json!({ "acr": [{ "acor": ["Cme"], "acop": 63 }] }),
        ("nu", _) => json!(["http://127.0.0.1:9/n"]),
        (_, ValueType::Any) if of.specialization.is_none() => return None,
        (_, ValueType::Unsupported | ValueType::Creator) => return None,
        (_, value) => example(value),
    })
}

fn example(of: &ValueType) -> Json {
    const TEXTS: [&str; 9] = [
        "20991223T130122",
        "2099-12-23",
        "13:01:22",
        "* * * * * * *",
        "text/plain:0",
        "[13.4,52.5]",
        "10.0.0.1",
        "::1",
        "2099-12-23T13:01:22Z",
    ];
    match of {
        ValueType::Boolean => json!(false),
        ValueType::Integer(ranges) => json!(1.clamp(*ranges[0].start(), *ranges[0].end())),
        ValueType::Decimal => json!(1.5),
        ValueType::Text(format) => {
            json!(TEXTS.into_iter().find(|text| (format.accepts)(text)).expect("an example"))
        }
        ValueType::Choice(choices) => json!(choices[0]),
        ValueType::List(item) => json!([example(item)]),
        ValueType::Structure(members) => {
            members.iter().map(|member| (member.name.clone(), example(&member.value))).collect()
        }
        _ => json!("x"),
    }
}

/// Returns values that the type excludes.
fn invalid(of: &ValueType) -> Vec<Json> {
    match of {
        ValueType::Any | ValueType::Content | ValueType::Unsupported => Vec::new(),
        ValueType::Integer(ranges) => {
            let outside = [ranges[0].start().checked_sub(1), ranges[ranges.len() - 1].end().checked_add(1)];
            outside.into_iter().flatten().map(Json::from).chain([json!(1.5), json!("1")]).collect()
        }
        ValueType::List(item) => {
            invalid(item).into_iter().map(|item| json!([item])).chain([json!(7)]).collect()
        }
        ValueType::Structure(_) => vec![json!(7), json!({ "unknown": 1 })],
        ValueType::Boolean | ValueType::Decimal | ValueType::Creator => vec![json!("x"), json!([])],
        ValueType::Text(_) | ValueType::Choice(_) => vec![json!(true), json!({})],
    }
}

fn mandatory(of: &Definition) -> Map<String, Json> {
    let attributes = of.attributes.iter().filter(|attribute| attribute.create == Mode::Mandatory);
    attributes
        .map(|attribute| (attribute.name.clone(), valid(of, attribute).expect("a valid value")))
        .collect()
}

fn create(of: &Definition, attributes: &Map<String, Json>) -> Result<Representation, Refusal> {
    let body = json!({ &of.element: attributes }).to_string();
    with(false, |dialect| dialect.new_resource(of.number, body.as_bytes(), None, "Cme"))
}

fn create_with(of: &Definition, name: &str, value: Json) -> Result<Representation, Refusal> {
    let mut attributes = mandatory(of);
    if name == "psn" {
        attributes.insert("enc".to_owned(), json!({ "net": [3] }));
    }
    attributes.insert(name.to_owned(), value);
    create(of, &attributes)
}

fn update(of: &Definition, name: &str, value: &Json) -> Result<Representation, Refusal> {
    let body = json!({ &of.element: { name: value } }).to_string();
    let element = Element::parse(body.as_bytes())?;
    with(false, |dialect| dialect.update(element, of.specialization(), &Specializations::default()))
}

/// Returns a description of the result, unless it is a rejection with this status that names the attribute.
fn unless_rejected(
    result: Result<Representation, Refusal>,
    status: StatusCode,
    name: &str,
) -> Option<String> {
    match result {
        Err(error) if error.status == status && error.info.contains(name) => None,
        other => Some(format!("{other:?}")),
    }
}

#[test]
fn every_row_is_enforced() {
    let mut faults = Vec::new();
    for of in all() {
        let is_updatable = !of.layout.is_instance();
        for attribute in &of.attributes {
            let name = attribute.name.as_str();
            let mut check = |case: &str, fault: Option<String>| {
                faults.extend(fault.map(|fault| format!("{} {name}, {case}: {fault}", of.element)));
            };
            let bad_request = |result| unless_rejected(result, StatusCode::BadRequest, name);
            let expected = |mode, result: Result<Representation, Refusal>| match mode {
                Mode::NotPermitted => bad_request(result),
                _ => result.err().map(|error| error.info),
            };
            if let Some(value) = valid(of, attribute) {
                check("CREATE", expected(attribute.create, create_with(of, name, value.clone())));
                if is_updatable {
                    check("UPDATE", expected(attribute.update, update(of, name, &value)));
                }
            }
            if attribute.value == ValueType::Unsupported {
                check(
                    "unsupported",
                    unless_rejected(create_with(of, name, json!(1)), StatusCode::NotImplemented, name),
                );
            }
            if attribute.create == Mode::Mandatory {
                let mut attributes = mandatory(of);
                attributes.remove(name);
                check("missing", bad_request(create(of, &attributes)));
            }
            if is_updatable && (attribute.create == Mode::Mandatory || attribute.rules.is_kept) {
                check("removed", bad_request(update(of, name, &Json::Null)));
            }
            for value in invalid(&attribute.value) {
                check(&format!("CREATE with {value}"), bad_request(create_with(of, name, value.clone())));
                if is_updatable {
                    check(&format!("UPDATE to {value}"), bad_request(update(of, name, &value)));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults[..faults.len().min(40)].join("\n"));
}

#[test]
fn every_attribute_survives_xml_and_cbor() {
    for of in all() {
        // XML has no types for the items of such a list.
        let is_typed = |attribute: &&Arc<AttributeDefinition>| {
            attribute.value != ValueType::List(Arc::new(ValueType::Any))
        };
        let attributes = of
            .attributes
            .iter()
            .filter(is_typed)
            .filter_map(|attribute| Some((attribute.name.clone(), valid(of, attribute)?)));
        let body = json!({ &of.element: attributes.collect::<Map<_, _>>() });
        for serialization in [Serialization::Xml, Serialization::Cbor] {
            let (actual, document) = serialization.from_json(body.to_string(), None);
            let json = serialization.to_json(document, &Specializations::default()).unwrap();
            assert_eq!(
                (actual, serde_json::from_slice::<Json>(&json).unwrap()),
                (serialization, body.clone())
            );
        }
    }
}

#[test]
fn the_tables_match_those_of_the_standard() {
    let Some(dir) = banyan_testkit::skip::shared("onem2m/tables") else { return };
    let rows = |file: &str| -> Vec<BTreeMap<String, String>> {
        csv::Reader::from_path(dir.join(file)).unwrap().deserialize().map(Result::unwrap).collect()
    };
    let standard = ["core", "data", "devices", "other"]
        .map(|part| format!("attributes-{part}.csv"))
        .map(|file| rows(&file))
        .concat();
    let types = rows("resource-types.csv");
    let mut faults = Vec::new();
    for of in Definition::built_in().iter().filter(|of| !of.has_attribute("lnk")) {
        let short = of.element.split_once(':').unwrap().1;
        let is_own =
            |row: &&BTreeMap<String, String>| row["short"] == short || row["number"] == of.number.to_string();
        let mut names: Vec<&str> = types.iter().filter(is_own).map(|row| row["long"].as_str()).collect();
        names.extend((!of.layout.is_generic).then_some(of.layout.of.long_name));
        let own: Vec<_> = standard.iter().filter(|row| names.contains(&row["type"].as_str())).collect();
        assert!(!own.is_empty(), "{}", of.element);
        for row in own.iter().filter(|row| !["rn", ""].contains(&row["short"].as_str())) {
            let is_writable =
                ["create", "update"].iter().any(|column| matches!(row[*column].as_str(), "M" | "O"));
            let modes = |text: &str| match text {
                "M" => Mode::Mandatory,
                "O" => Mode::Optional,
                _ => Mode::NotPermitted,
            };
            let ours = of.attribute(&row["short"]).map(|attribute| (attribute.create, attribute.update));
            if ours.map_or(is_writable, |ours| ours != (modes(&row["create"]), modes(&row["update"]))) {
                faults.push(format!("{} {}: {ours:?}", of.element, row["short"]));
            }
        }
    }
    for row in rows("flex-containers.csv") {
        let mut known = Specializations::built_in().with_element(&row["element"]);
        if !known.any(|of| of.specialization() == Some(&row["container_definition"])) {
            faults.push(format!("{} {} is missing", row["element"], row["container_definition"]));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn definitions_are_read_as_editors_and_spreadsheets_save_them() {
    let clean = Specializations::read(LAMP.as_bytes()).unwrap();
    assert_eq!(clean.iter().flat_map(Definition::custom_attributes).collect::<Vec<_>>(), ["level", "größe"]);
    let utf_16 = "\u{feff}".encode_utf16().chain(LAMP.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let reordered = "Type\tAttribute\tMandatory\tElement\tCND\tChildren\t\n\
        0..100\tlevel\tTRUE\tex:lamp\tcom.example.lamp\tcod:binSh\t\n\t\t\t\t\t\t\nDecimal\tgröße\tFALSE\t\t\t\t\n";
    for file in [
        clean.to_csv().into_bytes(),
        format!("\u{feff}{}", LAMP.replace('\n', "\r\n")).into_bytes(),
        format!("sep=;\nOur lamps;;\n\n{}", LAMP.replace(',', " ; ")).into_bytes(),
        LAMP.replace('\n', "\r").into_bytes(),
        encoding_rs::WINDOWS_1252.encode(LAMP).0.into_owned(),
        utf_16,
        reordered.into(),
    ] {
        let read = Specializations::read(&file).unwrap();
        assert!(read.iter().eq(clean.iter()), "{}", String::from_utf8_lossy(&file));
    }
}

#[test]
fn a_definition_in_an_unknown_encoding_is_rejected() {
    let read = |text: &str| Specializations::read(&encoding_rs::WINDOWS_1251.encode(text).0);
    let error = read(&LAMP.replace("größe", "размер")).err().map(|error| error.to_string());
    assert_eq!(error.as_deref(), Some("unknown text encoding; save the file as UTF-8"));
    assert!(read(&format!("Лампы\n{}", LAMP.replace("größe", "size"))).is_ok(), "a title is not stored");
}

#[test]
fn an_invalid_definition_is_rejected_with_its_line() {
    for (from, to, message) in [
        ("0..100", "percent", "line 2: type: unknown type \"percent\""),
        ("0..100", "100..0", "line 2: type: unknown type"),
        ("größe", "level", "line 3: attribute: ex:lamp already has an attribute level"),
        ("größe", "lbl", "line 3: attribute: ex:lamp already has an attribute lbl"),
        ("größe", "rn", "line 3: attribute: ex:lamp already has an attribute rn"),
        ("größe", "a b", "line 3: attribute: invalid name"),
        ("ex:lamp,com", "m2m:cnt,com", "line 2: invalid element name"),
        ("com.example.lamp", "", "line 2: cnd: expected"),
        ("yes", "maybe", "line 2: mandatory: invalid value"),
        ("mandatory", "required", "unknown column required"),
        ("element", "name", "the header is missing"),
        ("yes", &" ".repeat(Specializations::BYTES_MAX), "the file is larger than 256 KiB"),
    ] {
        let error = Specializations::read(LAMP.replacen(from, to, 1).as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
    }
}
