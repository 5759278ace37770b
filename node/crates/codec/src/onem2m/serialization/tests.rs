use super::*;
use proptest::prelude::*;
use serde_json::Value as Json;

const M2M: &str = r#"xmlns:m2m="http://www.onem2m.org/xml/protocols""#;

fn read(of: Serialization, document: &[u8]) -> String {
    match of.to_json(Bytes::copy_from_slice(document), &Specializations::default()) {
        Ok(json) => String::from_utf8(json.into()).unwrap(),
        Err(error) => error.info,
    }
}

fn written(of: Serialization, json: &str) -> String {
    let (actual, document) = of.from_json(json.to_owned(), None);
    assert_eq!(actual, of, "{json}");
    String::from_utf8(document.into()).unwrap()
}

#[test]
fn xml_and_json_convert_to_each_other() {
    for (xml, json) in [
        (
            r#"<m2m:sub NS rn="s"><lbl>a b</lbl><cr></cr><enc><net>1</net><net>3</net><chty>3 4</chty></enc><nu>Clight</nu><ln>true</ln></m2m:sub>"#,
            r#"{"m2m:sub":{"rn":"s","lbl":["a","b"],"cr":null,"enc":{"net":[1,3],"chty":[3,4]},"nu":["Clight"],"ln":true}}"#,
        ),
        (
            "<m2m:acp NS><pv><acr><acor>all</acor><acop>2</acop><acco><actw>* * 8 * * * *</actw></acco></acr></pv></m2m:acp>",
            r#"{"m2m:acp":{"pv":{"acr":[{"acor":["all"],"acop":2,"acco":[{"actw":["* * 8 * * * *"]}]}]}}}"#,
        ),
        ("<m2m:cin NS><con> 007 &lt;&amp;&#13;\n</con></m2m:cin>", r#"{"m2m:cin":{"con":" 007 <&\r\n"}}"#),
        ("<m2m:cin NS><con></con></m2m:cin>", r#"{"m2m:cin":{"con":""}}"#),
        ("<m2m:cnt NS></m2m:cnt>", r#"{"m2m:cnt":{}}"#),
        ("<m2m:uril NS>a/b c</m2m:uril>", r#"{"m2m:uril":["a/b","c"]}"#),
        (
            r#"<m2m:bat NS><cmlk nm="n" typ="1006">a</cmlk><btl>7</btl></m2m:bat>"#,
            r#"{"m2m:bat":{"cmlk":[{"nm":"n","typ":1006,"val":"a"}],"btl":7}}"#,
        ),
        (
            r#"<cod:tempe xmlns:cod="http://www.onem2m.org/xml/protocols/commondomain"><curT0>21.50</curT0></cod:tempe>"#,
            r#"{"cod:tempe":{"curT0":21.50}}"#,
        ),
    ] {
        let xml = xml.replace("NS", M2M);
        assert_eq!(read(Serialization::Xml, xml.as_bytes()), json);
        assert_eq!(
            written(Serialization::Xml, json),
            format!(r#"<?xml version="1.0" encoding="UTF-8"?>{xml}"#)
        );
    }
}

#[test]
fn xml_is_read_as_clients_write_it() {
    for (xml, json) in [
        (
            r#"<x:cnt xmlns:x="http://www.onem2m.org/xml/protocols"> <mni> +07 </mni> </x:cnt>"#,
            r#"{"m2m:cnt":{"mni":7}}"#,
        ),
        (
            r#"<cnt xmlns="http://www.onem2m.org/xml/protocols"><mni>many</mni></cnt>"#,
            r#"{"m2m:cnt":{"mni":"many"}}"#,
        ),
        ("\u{feff}<m2m:cnt NS><lbl>a</lbl><lbl>b</lbl></m2m:cnt>", r#"{"m2m:cnt":{"lbl":["a","b"]}}"#),
        (
            r#"<m2m:cin NS><con><obj><int val="1"/></obj></con></m2m:cin>"#,
            r#"{"m2m:cin":{"con":"<obj><int val=\"1\"/></obj>"}}"#,
        ),
        ("<m2m:cin NS><con><![CDATA[<a>]]></con></m2m:cin>", r#"{"m2m:cin":{"con":"<a>"}}"#),
        (
            "<m2m:rqp NS><op>1</op><pc><ae><rr>0</rr></ae></pc></m2m:rqp>",
            r#"{"m2m:rqp":{"op":1,"pc":{"m2m:ae":{"rr":false}}}}"#,
        ),
        ("<m2m:cnt NS><mni>1</mni><mni>2</mni></m2m:cnt>", "mni: occurs more than once"),
        ("<a/><b/>", "body: must be XML with a single root element, such as <m2m:cnt>"),
    ] {
        assert_eq!(read(Serialization::Xml, xml.replace("NS", M2M).as_bytes()), json);
    }
    assert!(
        read(Serialization::Xml, b"<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>")
            .contains("DOCTYPE is not allowed")
    );
    assert!(read(Serialization::Xml, "<a>".repeat(100_000).as_bytes()).contains("nested deeper than 64"));
}

#[test]
fn a_resource_has_its_elements_in_the_order_of_the_schema() {
    let json =
        r#"{"m2m:cnt":{"cbs":0,"ch":[],"m2m:cin":[{"con":{"b":1,"a":[2]}}],"mni":1,"ri":"r","st":0,"ty":3}}"#;
    let expected = r#"<ty>3</ty><ri>r</ri><st>0</st><mni>1</mni><cbs>0</cbs><m2m:cin><con>{"b":1,"a":[2]}</con></m2m:cin>"#;
    assert!(written(Serialization::Xml, json).contains(expected));
}

#[test]
fn a_document_that_xml_cannot_represent_remains_json() {
    for json in [r#"{"m2m:cin":{"con":"\u0007"}}"#, r#"{"a b":1}"#, r#"{"a":1,"b":2}"#, "7"] {
        assert_eq!(Serialization::Xml.from_json(json.to_owned(), None), (Serialization::Json, json.into()));
    }
}

/// The examples are from RFC 8949, appendix A.
#[test]
fn cbor_has_the_values_of_the_standard() {
    for (hex, json) in [
        ("1bffffffffffffffff", "18446744073709551615"),
        ("c249010000000000000000", "18446744073709551616"),
        ("3bffffffffffffffff", "-18446744073709551616"),
        ("c349010000000000000000", "-18446744073709551617"),
        ("f93e00", "1.5"),
        ("fb3ff199999999999a", "1.1"),
        ("a26161016162820203", r#"{"a":1,"b":[2,3]}"#),
        ("83f4f5f6", "[false,true,null]"),
    ] {
        assert_eq!(read(Serialization::HexCbor, hex.as_bytes()), json);
        assert_eq!(written(Serialization::HexCbor, json), hex);
    }
    for (hex, start) in [
        ("bf61610161629f0203ffff", r#"{"a":1,"b":[2,3]}"#),
        ("7f657374726561646d696e67ff", r#""streaming""#),
        ("4401020304", "body: has a CBOR byte string"),
        ("c11a514b67b0", "body: has a CBOR tag"),
        ("f97e00", "body: has a number that is not finite"),
        ("a201020304", "body: has a CBOR map whose key"),
        ("9bffffffffffffffff01", "body: is truncated"),
        ("0101", "body: has bytes after"),
        (&"81".repeat(100_000), "body: has CBOR that is nested deeper"),
    ] {
        let actual = read(Serialization::HexCbor, hex.as_bytes());
        assert!(actual.starts_with(start), "{actual}");
    }
}

fn any_json() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![
        Just(Json::Null),
        any::<bool>().prop_map(Json::from),
        any::<i64>().prop_map(Json::from),
        any::<String>().prop_map(Json::from)
    ];
    leaf.prop_recursive(4, 32, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Json::from),
            prop::collection::vec((any::<String>(), inner), 0..4).prop_map(Json::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn any_json_survives_cbor(json in any_json()) {
        let (_, cbor) = Serialization::Cbor.from_json(json.to_string(), None);
        prop_assert_eq!(read(Serialization::Cbor, &cbor), json.to_string());
    }
}
