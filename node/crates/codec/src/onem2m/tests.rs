use super::*;
use banyan_model::{
    Refusal, Representation, StatusCode, Timestamp, Value,
    onem2m::{extra, policy},
};
use serde_json::{Value as Json, json};

pub(super) fn with<T>(is_old: bool, work: impl FnOnce(Dialect<'_>) -> T) -> T {
    let names = CseNames { name: "cse-in".to_owned(), id: "id-in".to_owned() };
    let scl = Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: Timestamp(0),
    };
    work(Dialect { names: &names, scl: &scl, is_old })
}

fn read(is_old: bool, number: u32, body: &str) -> Result<Representation, Refusal> {
    with(is_old, |dialect| dialect.new_resource(number, body.as_bytes(), None, "Cmyself"))
}

/// Returns the oneM2M representation of a new resource.
fn shown(mut resource: Representation) -> Json {
    resource.set(
        extra::ADDRESS,
        Value::Text("/m2m/containers/c/contentInstances/ci-0000000000000002".to_owned()),
    );
    with(false, |dialect| dialect.representation(&resource)).expect("oneM2M has its type").2.into()
}

#[test]
fn content_is_stored_as_bytes_and_returned_as_sent() {
    for (sent, media_type, bytes, format) in [
        (json!({ "con": "21.5" }), "text/plain", &b"21.5"[..], "text/plain:0"),
        (json!({ "con": "21.5", "cnf": "text" }), "text/plain", b"21.5", "text"),
        (json!({ "con": 21.5 }), "text/plain", b"21.5", "text/plain:0"),
        (
            json!({ "con": { "t": [21.5, null] } }),
            "application/json",
            br#"{"t":[21.5,null]}"#,
            "application/json:0",
        ),
        (json!({ "con": "{}", "cnf": "application/json" }), "application/json", b"{}", "application/json"),
        (json!({ "con": "/wA=", "cnf": "image/png:2" }), "image/png", b"\xff\x00", "image/png:2"),
        (json!({ "con": "aGk=", "cnf": "text/plain:1" }), "text/plain", b"hi", "text/plain:1"),
        (json!({ "con": "_-8=", "cnf": "image/png:2" }), "application/json", br#""_-8=""#, "image/png:2"),
        (json!({ "con": "\u{0}" }), "text/plain", b"\0", "text/plain:0"),
    ] {
        let instance = read(true, 4, &json!({ "m2m:cin": sent }).to_string()).expect("an instance");
        let Some(Value::Content(content)) = instance.get("content") else { panic!("{sent}") };
        assert_eq!((content.content_type.as_deref(), content.bytes.as_ref()), (Some(media_type), bytes));
        let shown = shown(instance);
        assert_eq!((&shown["con"], &shown["cnf"], &shown["st"]), (&sent["con"], &json!(format), &json!(2)));
    }
}

#[test]
fn base64_may_have_line_breaks_and_lack_its_padding() {
    for (is_old, content) in [(false, "aGVs\nbG8=\n"), (true, "aGVs\r\nbG8=\r\n"), (false, "aGVsbG8")] {
        let body = json!({ "m2m:cin": { "cnf": "image/jpeg:1", "con": content } });
        let instance = read(is_old, 4, &body.to_string()).expect("an instance");
        let Some(Value::Content(stored)) = instance.get("content") else { panic!("{body}") };
        assert_eq!((stored.content_type.as_deref(), &stored.bytes[..]), (Some("image/jpeg"), &b"hello"[..]));
        assert_eq!(shown(instance)["con"], "aGVsbG8=");
    }
}

#[test]
fn client_json_keeps_its_digits_and_member_order() {
    for sent in
        ["89014103211118510720", "1.10", r#"{"z":0.12345678901234567890,"a":[1E2]}"#, r#"{"\u0000":"}"}"#]
    {
        let body = format!(r#"{{"m2m:cin":{{"con":{sent}}}}}"#);
        let mut instance = read(false, 4, &body).expect("an instance");
        instance.set(extra::ADDRESS, Value::Text("/m2m/containers/c/contentInstances/i".to_owned()));
        let (_, _, attributes) =
            with(false, |dialect| dialect.verbatim_representation(&instance)).expect("an instance");
        assert!(verbatim::equals(&attributes["con"], &serde_json::from_str(sent).expect("JSON")));
        let text = verbatim::to_text(&json!([attributes]));
        assert!(text.contains(&format!(r#""con":{sent},"#)), "{text}");
    }
}

#[test]
fn a_plain_instance_has_no_extras() {
    let instance = read(false, 4, r#"{"m2m:cin":{"con":"21.5","cnf":"text/plain:0"}}"#).expect("an instance");
    assert_eq!(extra::of(&instance).count(), 0);
}

#[test]
fn only_legacy_clients_get_lenient_parsing() {
    for (number, body) in [
        (3, r#"{"m2m:cnt":{"mni":"10"}}"#),
        (3, r#"{"m2m:cnt":{"lbl":"x"}}"#),
        (3, r#"{"m2m:cnt":{"lbl":""}}"#),
        (3, r#"{"m2m:cnt":{"lbl":[]}}"#),
        (2, r#"{"m2m:ae":{"api":"co2","rr":"true"}}"#),
        (4, r#"{"m2m:cin":{"con":"1","cnf":"text"}}"#),
        (23, r#"{"m2m:sub":{"nu":"http://a/n","enc":{"net":3}}}"#),
        (23, r#"{"m2m:sub":{"nu":["http://a/n"],"enc":{"net":[1,3]},"nct":2}}"#),
    ] {
        assert!(read(true, number, body).is_ok(), "{body}");
        assert_eq!(read(false, number, body).expect_err(body).status, StatusCode::BadRequest);
    }
}

#[test]
fn an_update_changes_only_the_given_attributes_and_null_removes_one() {
    let changes = |body: &str| with(false, |dialect| dialect.changes(body.as_bytes()));
    let container = changes(r#"{"m2m:cnt":{"mni":20,"mbs":null}}"#).expect("a change");
    let found = ["maxNrOfInstances", "maxByteSize", "searchStrings"].map(|name| container.get(name));
    assert_eq!(found, [Some(&Value::Long(20)), Some(&Value::Empty), None]);
    for (body, cause) in [
        (r#"{"m2m:cnt":{"rn":"x"}}"#, "rn: cannot"),
        (r#"{"m2m:cnt":{"cni":0}}"#, "cni: cannot"),
        (r#"{"m2m:ae":{"rr":null}}"#, "rr: cannot be removed"),
        (r#"{"m2m:ae":{"acpi":["r.a"],"lbl":["a"]}}"#, "the only attribute"),
        (r#"{"m2m:cin":{}}"#, "cannot be updated"),
    ] {
        let refusal = changes(body).expect_err(body).info;
        assert!(refusal.contains(cause), "{body}: {refusal}");
    }
}

#[test]
fn rule_originators_are_normalized_without_widening_access() {
    let sent = json!({ "acr": [{ "acop": 2, "acor": ["CAdmin", "/id-in/Cown", "/id-gw/Cother", "meter", "g.friends", "/*/S*"] }] });
    let right =
        read(false, 1, &json!({ "m2m:acp": { "pv": sent, "pvs": sent } }).to_string()).expect("a policy");
    let rules = policy::read(&right, extra::RULES).expect("rules");
    assert_eq!(
        rules[0].originators,
        ["CAdmin", "Cown", "/id-gw/Cother", "Cetsi-meter", "/m2m/groups/friends", "/*/S*", "S*"]
    );
    assert_eq!(shown(right)["pv"], sent);
}

#[test]
fn an_absolute_originator_counts_only_if_it_names_this_provider() {
    let effective = |originator: &str| {
        let rules = json!({ "acr": [{ "acop": 2, "acor": [originator] }] });
        let body = json!({ "m2m:acp": { "pv": rules, "pvs": rules } });
        let mut right = read(false, 1, &body.to_string()).expect("a policy");
        with(false, |dialect| dialect.localize_rules("acme.example", &mut right));
        let rule = policy::read(&right, extra::RULES).expect("rules").remove(0);
        let has_group = with(false, |dialect| rule.groups(dialect.scl).count() > 0);
        (rule.names("Cb"), has_group)
    };
    for local in ["//acme.example/*/*", "//ACME.example/id-in/Cb", "//*.example/id-in/C*", "//acme.example"] {
        assert_eq!(effective(local), (true, false), "{local}");
    }
    for group in ["g.staff", "/id-in/g.staff", "//acme.example/id-in/g.staff"] {
        assert_eq!(effective(group), (false, true), "{group}");
    }
    for foreign in [
        "//partner.example/*/*",
        "//partner.example/id-in/Cb",
        "//partner.example",
        "//acme.example.net/*/*",
        "//partner.example/id-in/g.staff",
        "/id-gw/g.staff",
    ] {
        assert_eq!(effective(foreign), (false, false), "{foreign}");
    }
}

#[test]
fn a_rejection_names_the_cause() {
    let rule = |rule: &str| format!(r#"{{"m2m:acp":{{"pv":{{}},"pvs":{{"acr":[{rule}]}}}}}}"#);
    let subscription = |more: &str| format!(r#"{{"m2m:sub":{{"nu":["http://a/n"],{more}}}}}"#);
    for (number, body, cause) in [
        (18, "{}", "ty=18"),
        (3, "", "is missing"),
        (3, r#"{"m2m:cnt":{"rn":"D"#, "truncated JSON"),
        (3, "<cnt/>", "is XML"),
        (3, r#"{"m2m:cin":{"con":"1"}}"#, "the body is an m2m:cin"),
        (3, r#"{"cnt":{}}"#, "send m2m:cnt"),
        (3, r#"{"m2m:cnt":{"rn":"a/b"}}"#, "rn:"),
        (3, r#"{"m2m:cnt":{"rn":"la"}}"#, "virtual"),
        (3, r#"{"m2m:cnt":{"mia":-1}}"#, "mia:"),
        (3, r#"{"m2m:cnt":{"cr":"Cother"}}"#, "cr: invalid value"),
        (3, r#"{"m2m:cnt":{"daci":["/gw"]}}"#, "daci: not implemented"),
        (3, r#"{"m2m:cnt":{"xyz":1}}"#, "xyz: is not an attribute"),
        (3, r#"{"m2m:cnt":{"lbl":["\u0001"]}}"#, "control character"),
        (2, r#"{"m2m:ae":{"api":"Na","rr":true}}"#, "srv: is missing"),
        (4, r#"{"m2m:cin":{"cnf":"text/plain:0"}}"#, "con: is missing"),
        (4, r#"{"m2m:cin":{"con":"1","et":"tomorrow"}}"#, "et:"),
        (13, r#"{"m2m:bat":{"mgd":1003,"btl":1,"bts":1}}"#, "mgd:"),
        (1, &rule(""), "pvs: needs at least one rule"),
        (1, &rule(r#"{"acor":["all"]}"#), "acop"),
        (1, &rule(r#"{"acor":["all"],"acop":64}"#), "1 to 63"),
        (1, &rule(r#"{"acor":["all"],"acop":2,"acco":[{"actw":["* *"]}]}"#), "actw"),
        (1, &rule(r#"{"acor":["all"],"acop":2,"acco":[{"acip":{}}]}"#), "empty condition"),
        (1, &rule(r#"{"acor":["all"],"acop":2,"acco":[{"aclr":{}}]}"#), "aclr: not implemented"),
        (23, &subscription(r#""enc":{"net":[6]}"#), "not implemented"),
        (23, &subscription(r#""enc":{"cra":"soon"}"#), "cra:"),
        (23, &subscription(r#""bn":{"num":0}"#), "num:"),
        (23, &subscription(r#""rl":{"mnn":0,"tww":"PT1S"}"#), "mnn:"),
    ] {
        let refusal = read(false, number, body).expect_err(body).info;
        assert!(refusal.contains(cause), "{body}: {refusal}");
    }
}
