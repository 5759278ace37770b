use super::*;
use crate::query::Position;
use crate::{
    Command, Entity, Operation, RequestId, Timestamp, access, apply,
    fixture::{path, representation, scl, text},
    memory::Memory,
    path::Slot,
    primitive::NotifyMedia,
    value::{Content, ContentForm},
};

pub(super) fn apply_all(operations: Vec<Operation>) -> Memory {
    let mut memory = Memory::default();
    for (n, operation) in (1..).zip(operations) {
        let at = Timestamp(n * 1_000);
        let command = Command {
            id: RequestId::default(),
            at,
            entity: Entity("/m2m/applications/a".into()),
            operation,
            hops: 0,
            trace: None,
        };
        let outcome = apply::apply(&memory, &scl(), at, &command).expect("memory reads");
        assert!(outcome.response.info.is_empty(), "{}", outcome.response.info);
        memory.write(outcome.changes);
    }
    memory
}

pub(super) fn create(at: &str, of: ResourceType, attributes: &[(&'static str, Value)]) -> Operation {
    let representation = representation(of, attributes);
    Operation::Create { path: path(at), representation, notify_media: NotifyMedia::Xml }
}

fn strings(list: &str) -> (&'static str, Value) {
    ("searchStrings", Value::List(list.split(' ').map(str::to_owned).collect()))
}

pub(super) fn instance(container: &str, id: &str, content: &'static str, found_by: &str) -> Operation {
    let content =
        Content { content_type: Some("image/png".into()), bytes: content.into(), form: ContentForm::Binary };
    let mut attributes = vec![("content", Value::Content(content))];
    if !found_by.is_empty() {
        attributes.push(strings(found_by));
    }
    let representation = representation(ResourceType::ContentInstance, &attributes);
    let id = Some(id.to_owned());
    Operation::CreateInstance { container: path(container), id, representation, readings: None }
}

/// Creates one resource a second.
fn tree() -> Memory {
    let link = ("link", text("http://gw.example.org/m2m/applications/b"));
    apply_all(vec![
        create("applications/a", ResourceType::Application, &[strings("x y")]),
        create("applications/a/containers/c", ResourceType::Container, &[strings("x")]),
        create("containers/c", ResourceType::Container, &[strings("X y")]),
        create("scls/s", ResourceType::Scl, &[("link", text("http://gw.example.org/m2m"))]),
        create("scls/s/applications/b", ResourceType::ApplicationAnnc, &[link, strings("x z")]),
        instance("containers/c", "i1", "1", "x w"),
        instance("containers/c", "i2", "22", ""),
        instance("containers/c", "i3", "333", "x"),
    ])
}

/// Returns the results of a search in steps of `visits` entries.
fn found(memory: &Memory, criteria: &FilterCriteria, visits: usize) -> Vec<String> {
    let search = Search::new(&scl(), criteria).expect("sound criteria");
    let mut uris = Vec::new();
    let mut next = None;
    for _ in 0..1_000 {
        let page = discover(memory, &scl(), &search, next, visits).expect("memory reads");
        uris.extend(page.candidates.into_iter().map(|candidate| candidate.uri));
        next = page.next;
        if next.is_none() {
            uris.sort();
            return uris;
        }
    }
    panic!("the search did not finish: {criteria:?}");
}

/// Returns the results of a search that resumes at a client's cursor after every `size` matches.
fn paged(memory: &Memory, criteria: &FilterCriteria, size: usize) -> Vec<String> {
    let search = Search::new(&scl(), criteria).expect("sound criteria");
    let mut uris = Vec::new();
    let mut next = Some(Position::start(Slot(0)));
    while let Some(from) = next {
        let step = discover_paged(memory, &scl(), &search, (&from, Slot(u64::MAX)), &mut |_| Ok(false));
        let step = step.expect("memory reads");
        let cursor =
            step.matches.get(size - 1).map(|(_, after)| after.cursor().expect("a match has a cursor"));
        next = cursor.map_or(step.next, |cursor| Some(Position::parse(&cursor).expect("a valid cursor")));
        uris.extend(step.matches.into_iter().take(size).map(|(candidate, _)| candidate.uri));
        assert!(uris.len() < 10_000, "the search does not finish: {criteria:?}");
    }
    uris.sort();
    uris
}

/// `query` consists of `name=value` words.
#[track_caller]
fn check(query: &str, expected: &str) {
    let mut criteria = FilterCriteria::default();
    for word in query.split_whitespace() {
        let (name, value) = word.split_once('=').expect("a name and a value");
        let number = || value.parse::<i64>().expect("a number");
        match name {
            "searchString" => criteria.search_string.push(value.to_owned()),
            "searchPrefix" => criteria.search_prefix = Some(format!("/m2m{value}")),
            "createdAfter" => criteria.created_after = Some(Timestamp(number())),
            "createdBefore" => criteria.created_before = Some(Timestamp(number())),
            "ifModifiedSince" => criteria.if_modified_since = Some(Timestamp(number())),
            "sizeFrom" => criteria.size_from = Some(number()),
            "contentType" => criteria.content_type.push(value.to_owned()),
            "attributeAccessor" => criteria.attribute_accessor = Some(value.to_owned()),
            "metaDataOnly" => criteria.meta_data_only = true,
            other => panic!("{other}"),
        }
    }
    let mut expected: Vec<&str> = expected.split_whitespace().collect();
    expected.sort_unstable();
    for visits in [1, 2, 3, 1_000] {
        assert_eq!(found(&tree(), &criteria, visits), expected, "{query}, {visits} at a time");
    }
    for size in [1, 2, 1_000] {
        assert_eq!(paged(&tree(), &criteria, size), expected, "{query}, in pages of {size}");
    }
}

const A: &str = "/m2m/applications/a";
const AC: &str = "/m2m/applications/a/containers/c";
const C: &str = "/m2m/containers/c";
const B: &str = "http://gw.example.org/m2m/applications/b";
const I: &str = "/m2m/containers/c/contentInstances";

#[test]
fn every_search_string_must_match_exactly() {
    check("searchString=x", &format!("{A} {AC} {B}"));
    check("searchString=x searchString=y", A);
    check("searchString=y searchString=x", A);
    check("searchString=X", C);
    check("searchString=none", "");
}

#[test]
fn a_prefix_ends_at_a_segment() {
    check("searchString=x searchPrefix=/applications", &format!("{A} {AC}"));
    check("searchString=x searchPrefix=/applications/a", &format!("{A} {AC}"));
    check("searchString=x searchPrefix=/applications/a/containers", AC);
    check("searchString=x searchPrefix=/applications/none", "");
    check("searchPrefix=/scls", &format!("/m2m/scls/s {B}"));
    check("", &format!("{A} {AC} {C} /m2m/scls/s {B}"));
}

#[test]
fn dates_compare_strictly_and_an_accessor_needs_the_attribute() {
    check("createdAfter=2000 createdBefore=4000", C);
    check("ifModifiedSince=3000", "/m2m/scls/s");
    check("attributeAccessor=link", &format!("/m2m/scls/s {B}"));
    check("attributeAccessor=link searchString=z", B);
    check("attributeAccessor=accessRightID", "");
}

#[test]
fn instances_are_reported_only_when_requested() {
    check("searchString=w", "");
    check("searchString=w metaDataOnly=true", &format!("{I}/i1"));
    check("searchString=x sizeFrom=1", &format!("{I}/i3"));
    check("contentType=image/* createdAfter=6000", &format!("{I}/i2 {I}/i3"));
    check("searchPrefix=/containers/c/contentInstances", &format!("{I}/i1 {I}/i2 {I}/i3"));
    check("searchPrefix=/containers/c/contentInstances/i2", &format!("{I}/i2"));
    check("searchPrefix=/containers/c/contentInstances searchString=x", &format!("{I}/i1 {I}/i3"));
    check("attributeAccessor=contentSize searchPrefix=/containers", &format!("{I}/i1 {I}/i2 {I}/i3"));
    check("sizeFrom=0 searchPrefix=/applications", "");
}

#[test]
fn invalid_criteria_are_rejected_with_the_parameter_name() {
    let refused = |change: fn(&mut FilterCriteria)| {
        let mut criteria = FilterCriteria::default();
        change(&mut criteria);
        let refusal = Search::new(&scl(), &criteria).expect_err("unsound criteria");
        (refusal.status, refusal.info)
    };
    for size in [0, -1] {
        let criteria = FilterCriteria { max_size: Some(size), ..FilterCriteria::default() };
        let refusal = Search::new(&scl(), &criteria).expect_err("invalid maxSize");
        assert_eq!(
            (refusal.status, refusal.info),
            (StatusCode::BadRequest, format!("maxSize: must be greater than 0, got {size}"))
        );
    }
    let (status, info) = refused(|criteria| criteria.search_prefix = Some("http://other.example/m2m".into()));
    assert_eq!((status, info.as_str()), (StatusCode::NotFound, "searchPrefix: is not below this sclBase"));
}

#[test]
fn any_flag_makes_a_resource_visible() {
    let memory = tree();
    let search = Search::new(&scl(), &FilterCriteria::default()).expect("sound criteria");
    let page = discover(&memory, &scl(), &search, None, 1_000).expect("memory reads");
    let sees = |entity: &str| -> Vec<&str> {
        let entity = Entity(entity.to_owned());
        let visible = |one: &&Candidate| {
            let nobody = &mut |_: access::HolderLookup<'_>| Ok::<_, std::convert::Infallible>(None);
            access::is_visible(&scl(), &one.governing, None, &entity, nobody).expect("infallible")
        };
        page.candidates.iter().filter(visible).map(|one| one.uri.as_str()).collect()
    };
    assert_eq!(sees("/m2m/applications/a"), [A, AC]);
    assert_eq!(sees("http://gw.example.org/m2m/applications/b"), [B]);
    assert_eq!(sees("/m2m/applications/c"), [""; 0]);
    assert_eq!(sees("/m2m").len(), 5);
}

#[test]
fn the_instances_of_a_hidden_container_are_not_visited() {
    let mut operations = vec![create("containers/c", ResourceType::Container, &[])];
    operations.extend((0..50).map(|number| instance("containers/c", &format!("i{number}"), "1", "")));
    let memory = apply_all(operations);
    let filter = Filter::new(vec![("fu".to_owned(), "1".to_owned())]).expect("a filter");
    let search = Search::by_filter(Path::scl_base(), filter);
    let step = |is_hidden| {
        let page = discover_visible(&memory, &scl(), &search, None, 10, &mut |_| Ok(is_hidden));
        let Page { candidates, next } = page.expect("memory reads");
        (candidates.len(), next.is_some())
    };
    assert_eq!(step(false), (9, true));
    assert_eq!(step(true), (0, false));
}

#[test]
fn pages_have_each_match_once_although_it_takes_many_steps() {
    let mut operations = Vec::new();
    for number in 0..150 {
        let application = format!("applications/m{number}");
        operations.push(create(&application, ResourceType::Application, &[strings("x")]));
        for name in ["c", "c-1", "c.d"] {
            let container = format!("{application}/containers/{name}");
            operations.push(create(&container, ResourceType::Container, &[strings("x")]));
            let count = if (number, name) == (7, "c") { 600 } else { number % 3 };
            operations.extend((0..count).map(|index| instance(&container, &format!("i{index}"), "1", "x")));
        }
    }
    let memory = apply_all(operations);
    for search_string in [vec![], vec!["x".to_owned()]] {
        let criteria = FilterCriteria { search_string, meta_data_only: true, ..FilterCriteria::default() };
        let expected = found(&memory, &criteria, 100);
        assert_eq!(expected.len(), 1_649);
        for size in [97, 1_000] {
            assert_eq!(paged(&memory, &criteria, size), expected);
        }
    }
}
