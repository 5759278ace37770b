//! Built-in definitions, XML files, and their precedence.

use super::*;

const VALVE: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
<!-- <Object> -->
<LWM2M><Object ObjectType="MODefinition">
<Name>Valve</Name><Description1>R&D&nbsp;<b>only</b></Description1>
<ObjectID> 3303 </ObjectID>
<Resources>
<Item ID="5700"><Name><![CDATA[Größe]]> &amp;
  &#x41;</Name><Operations>RW</Operations><MultipleInstances>Multiple</MultipleInstances>
<Type>unsigned integer</Type><Units>°C</Units></Item>
<Item ID="2"><Name>Close</Name><Operations>E</Operations><Type/></Item>
</Resources></Object></LWM2M>"#;

fn valve() -> Vec<ObjectDefinition> {
    ObjectDefinition::read_xml(VALVE.as_bytes()).unwrap()
}

fn describe(resources: &Resources, path: &str) -> Option<String> {
    let path = ResourcePath::parse(path)?;
    let definition = resources.definition(&path)?;
    let Container { name, reading, unit } = resources.container(&path)?;
    Some(format!(
        "{}: {} {name}/{reading} {}",
        definition.name,
        definition.data_type?.name(),
        unit.unwrap_or_default()
    ))
}

#[test]
fn the_whole_registry_is_built_in_and_can_be_stored() {
    let objects = ObjectDefinition::built_in();
    let resources = || objects.iter().flat_map(|object| object.resources.values());
    let untyped = resources().filter(|resource| resource.data_type.is_none() && resource.operations != "E");
    assert_eq!((objects.len(), resources().count(), untyped.count()), (325, 3_427, 1));
    let document = stored_definitions::write(objects).unwrap();
    assert!(ObjectDefinition::read_xml(document.as_bytes()).unwrap() == objects);
    assert!(stored_definitions::write(objects.iter().cycle().take(1_000)).is_err());
}

#[test]
fn csv_rows_override_xml_which_overrides_the_registry() {
    let built_in = Resources::default();
    let xml = built_in.clone().with_objects(&valve());
    let csv = built_in
        .clone()
        .with("resource,type,container,unit\n3303/5700,time,heat,K")
        .unwrap()
        .with_objects(&valve());
    for (resources, path, expected) in [
        (&built_in, "/3424/1/1", Some("Cumulated water volume: Float object3424-1/r1 m3")),
        (&built_in, "/3/0/9", Some("Battery Level: Integer battery/battery %EL")),
        (&built_in, "/3303/0/5700", Some("Sensor Value: Float temperature/temperature Cel")),
        (&built_in, "/33000/0/5700", Some(": Float object33000/r5700 ")),
        (&built_in, "/3303/0/6042", Some("Measurement Quality Indicator: Integer object3303/r6042 ")),
        (&xml, "/3303/0/6042", None),
        (&xml, "/3303/0/5700", Some("Größe & A: Unsigned Integer temperature/temperature °C")),
        (&csv, "/3303/0/5700", Some("Größe & A: Time heat/heat K")),
    ] {
        assert_eq!(describe(resources, path).as_deref(), expected);
    }
}

#[test]
fn xml_is_read_as_editors_save_it() {
    let marked = format!("\u{feff}{VALVE}");
    let files: [Vec<u8>; 7] = [
        marked.replace('\n', "\r\n").into(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        VALVE.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        encoding_rs::WINDOWS_1252.encode(VALVE).0.into(),
        encoding_rs::GB18030.encode(&VALVE.replace("UTF-8", "GB18030")).0.into(),
        format!("\n{}", VALVE.replace("UTF-8\"?>", "UTF-16\"?><?xml-stylesheet a?><!DOCTYPE LWM2M>")).into(),
    ];
    for file in files {
        assert_eq!(ObjectDefinition::read_xml(&file), Ok(valve()));
        fuzz::check(&[b"xx", &file[..]].concat());
    }
}

#[test]
fn a_name_in_an_unknown_encoding_is_rejected() {
    let read = |start: &str, name: &str| {
        let object = format!("<Name>{name}</Name><ObjectID>30000</ObjectID><Resources/>");
        let text = format!("{start}<LWM2M><Object>{object}</Object></LWM2M>");
        ObjectDefinition::read_xml(&encoding_rs::WINDOWS_1251.encode(&text).0)
    };
    assert!(read("", "Клапан").unwrap_err().to_string().contains("unknown text encoding"));
    assert_eq!(read(r#"<?xml version="1.0" encoding="windows-1251"?>"#, "Клапан").unwrap()[0].name, "Клапан");
    assert_eq!(read("<!-- Клапан -->", "Valve").unwrap()[0].name, "Valve");
}

#[test]
fn an_invalid_definition_gets_its_line_and_cause() {
    let again = "<Object><Name/><ObjectID>3303</ObjectID><Resources/></Object></LWM2M>";
    for (from, to, expected) in [
        ("unsigned integer", "Double", "line 9: invalid Type \"Double\"; expected one of String, Integer"),
        ("<Type>unsigned integer</Type>", "", "line 7: Item has no Type element"),
        ("<Units>", "<Type/><Units>", "line 9: Item has a second Type element"),
        (" 3303 ", "65535", "line 5: \"65535\" is not a valid ObjectID"),
        ("ID=\"2\"", "", "line 10: \"\" is not a valid ID of an Item"),
        ("ID=\"2\"", "ID='5700'", "line 10: resource 5700 is defined twice"),
        ("</LWM2M>", again, "line 11: object 3303 is defined twice"),
        ("</Units>", "</Unit>", "line 9: the XML is not well-formed"),
        ("</LWM2M>", "", "line 3: the file ends before \"LWM2M\" is closed"),
        ("LWM2M", "html", "line 3: the root element is \"html\""),
        ("°", "&deg;", "line 9: unknown entity \"deg\""),
        ("Close", &"x".repeat(256), "line 10: Name is longer than 255 bytes"),
        ("Close", &"<a>".repeat(100_000), "line 10: the XML has more than 32 levels"),
        (VALVE, "{}", "line 1: the file has no XML element"),
    ] {
        let error = ObjectDefinition::read_xml(VALVE.replace(from, to).as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
