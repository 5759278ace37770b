use super::*;
use crate::{Path, onem2m::types::Type};

fn filter(query: &str) -> Result<Filter, Refusal> {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    Filter::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn lamp() -> ShownResource {
    let attributes = vec![
        ("rn", Value::Text("street-lamp".to_owned())),
        ("ty", Value::Long(3)),
        ("ct", Value::Datetime(Timestamp(1_782_219_682_153))),
        ("st", Value::Long(7)),
        ("lbl", Value::List(vec!["color:red".to_owned(), "outdoor".to_owned()])),
    ];
    ShownResource { of: Type::named("cnt").expect("a type"), path: Path::scl_base(), attributes }
}

#[test]
fn a_resource_matches_all_kinds_of_conditions_and_any_value_of_one() {
    let matching = [
        "",
        "ty=2&ty=3&lbl=indoor&lbl=outdoor",
        "rn=street-lamp",
        "rn=*",
        "rn=s*t-*p",
        "cra=20260623T130122,153&crb=20260623T130122,154",
        "stb=7&sts=8",
        "ty=2&lbl=outdoor&fo=2",
        "lbq=color&lbq=NT size&lbq=color EQ red&lbq=color NE blue&lbq=color IN (blue, red)&lbq=color NI (blue)",
    ];
    let others = [
        "ty=2",
        "ty=3&lbl=indoor",
        "lbl=out*",
        "rn=street",
        "rn=street-lamp*p",
        "crb=20260623T130122,153",
        "sts=7",
        "sza=0",
        "ty=2&lbl=indoor&fo=2",
        "lbq=size NE 3",
        "lbq=color NI (red)",
        "lbq=NT outdoor",
        "pty=2",
    ];
    for query in matching.into_iter().chain(others) {
        assert_eq!(filter(query).expect(query).matches_alone(&lamp()), matching.contains(&query), "{query}");
    }
}

#[test]
fn conditions_on_relatives_look_them_up() {
    for (query, subject) in
        [("palb=outdoor", Subject::Parent), ("c.rn=street*", Subject::Child), ("chty=3", Subject::Child)]
    {
        let relatives = |wanted| Ok::<_, ()>(if wanted == subject { vec![lamp()] } else { Vec::new() });
        assert_eq!(filter(query).expect(query).matches(&lamp(), relatives), Ok(true), "{query}");
    }
}

#[test]
fn only_conditions_that_apply_to_every_result_narrow_a_search() {
    let types = |query| filter(query).expect(query).demanded("ty").map(<[String]>::len);
    assert_eq!(
        ["ty=3&ty=4&lbl=a", "ty=3&fo=2", "ty=3&lbl=a&fo=2", "pty=3"].map(types),
        [Some(2), Some(1), None, None]
    );
}

#[test]
fn an_error_names_the_parameter() {
    for query in [
        "lim=many",
        "ty=container",
        "cra=2026-06-23",
        "cra=2026ü623T130122",
        "fu=7",
        "lbq=a LIKE b",
        "xyz=1",
        "smf=x",
    ] {
        let name = query.split('=').next().unwrap_or_default();
        assert!(filter(query).expect_err(query).info.starts_with(name), "{query}");
    }
    assert!(filter(&"lbl=x&".repeat(VALUES_MAX + 1)).is_err());
}
