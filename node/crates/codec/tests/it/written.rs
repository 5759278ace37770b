//! The project's own sample bodies, which follow the standard, can be read and written again.

use banyan_codec::{Expect, Format, Limits, decode, encode_body};
use banyan_model::Body;
use banyan_testkit::{schema, skip::shared};
use std::fs;

const XMIME: &str = " xmlns:xmime=\"http://www.w3.org/2005/05/xmlmime\"";

#[test]
fn samples_are_read_and_written_again() {
    let Some(dir) = shared("etsi/samples/written") else { return };
    let mut documents = Vec::new();
    for entry in fs::read_dir(dir).expect("readable") {
        let path = entry.expect("readable").path();
        let name = path.file_stem().expect("a file").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("UTF-8");
        let body = decode(Format::Xml, text.as_bytes(), &Limits::default(), Expect::Any);
        assert!(matches!(body, Body::Representation(_) | Body::Message(_)), "{name}: {body:?}");
        let xml = encode_body(Format::Xml, &body).expect("a document");
        // V1 content is written as V2; everything else comes out unchanged, except for the layout.
        if !name.ends_with("_v1") {
            let xml = String::from_utf8_lossy(&xml);
            let mut text = without_layout(&text);
            if !xml.contains(XMIME) {
                // Sample 17 declares a prefix that it does not use.
                text = text.replace(XMIME, "");
            }
            assert_eq!(xml, text, "{name}");
        }
        let json = encode_body(Format::Json, &body).expect("a document");
        assert_eq!(decode(Format::Json, &json, &Limits::default(), Expect::Any), body, "{name}");
        documents.push((name, xml));
    }
    assert!(documents.len() >= 20, "only {} samples", documents.len());
    schema::assert_all_valid(schema::V2, documents.iter().map(|(name, text)| (name.clone(), text.as_ref())));
}

/// Joins all lines except the XML declaration, and adds milliseconds to the timestamps that the SCL sets.
fn without_layout(text: &str) -> String {
    let (declaration, rest) = text.split_once('\n').expect("the declaration has its line");
    let rest: String = rest.lines().map(str::trim_start).collect();
    let in_full = |part: &str| match part.strip_suffix("Z<") {
        Some(time) if is_set_by_scl(time) && time.as_bytes()[time.len() - 3] == b':' => {
            format!("{time}.000Z<")
        }
        _ => part.to_owned(),
    };
    format!("{declaration}\n{}", rest.split_inclusive('<').map(in_full).collect::<String>())
}

/// True for the text after a start tag's `<` if the element is a time that the SCL sets.
fn is_set_by_scl(part: &str) -> bool {
    ["creationTime>", "lastModifiedTime>"].iter().any(|name| part.contains(name))
}
