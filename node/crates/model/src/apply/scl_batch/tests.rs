use super::*;
use crate::{
    Command, Operation, RequestId, ResponsePrimitive, StatusCode, Timestamp,
    apply::{Journal, apply},
    fixture::{path, scl},
    key::Term,
    links,
    memory::Memory,
    primitive::Conditions,
    record::Resource,
    restored::ResourceCopy,
    route,
    tree::Tree,
    value::NamedReference,
    waiting,
};

const NAMES: [&str; 3] = ["a", "b", "c"];
const CREATED: Timestamp = Timestamp(1_000);

fn attributes(of: ResourceType, texts: &[(&'static str, &str)]) -> Representation {
    let mut representation = Representation::new(of);
    for (name, text) in texts {
        representation.set(name, Value::Text((*text).to_owned()));
    }
    representation
}

fn own(name: &str) -> Representation {
    attributes(ResourceType::Scl, &[("sclId", name), ("link", &device_link::of_device(name))])
}

fn template(texts: &[(&'static str, &str)]) -> Representation {
    let mut template = attributes(ResourceType::Scl, texts);
    template.set("expirationTime", Value::Datetime(Timestamp(9_000_000)));
    template.patch(&own(NAMES[0]));
    template
}

fn create(at: &str, representation: Representation) -> Operation {
    Operation::Create { path: path(at), representation, notify_media: NotifyMedia::default() }
}

fn run(memory: &mut Memory, at: Timestamp, operation: Operation) -> ResponsePrimitive {
    let entity = Entity(scl().base);
    let command = Command { id: RequestId::default(), at, entity, operation, hops: 0, trace: None };
    let outcome = apply(memory, &scl(), at, &command).unwrap();
    memory.write(outcome.changes);
    outcome.response
}

fn by_requests(template: &Representation) -> Memory {
    let mut memory = Memory::default();
    for name in NAMES {
        let mut scl = template.clone();
        scl.patch(&own(name));
        run(
            &mut memory,
            CREATED,
            Operation::EnterLink { link: device_link::of_device(name), scl: name.to_owned() },
        );
        run(&mut memory, CREATED, create(&format!("scls/{name}"), scl).naming_members());
    }
    memory
}

fn in_batch(template: &Representation, names_members: bool) -> Memory {
    let mut memory = Memory::default();
    let mut journal = Journal::default();
    let scl = scl();
    let mut transaction = Transaction::unordered(&memory, &scl, CREATED, &journal);
    let mut batch = SclBatch::new(template.clone(), names_members);
    for name in NAMES {
        let own = Representation::new(ResourceType::Scl);
        batch.create(&mut transaction, &path(&format!("scls/{name}")), &own).unwrap().unwrap();
    }
    let done = ResponsePrimitive::status(StatusCode::Ok);
    let outcome = transaction.finish(RequestId::default(), done, &mut journal).unwrap();
    memory.write(outcome.changes);
    memory
}

/// Returns everything below a path.
fn descendants(memory: &Memory, at: &Path) -> Vec<Resource> {
    let scl = scl();
    let tree = Tree::new(memory, &scl);
    let mut all = Vec::new();
    for child in tree.children(at).unwrap() {
        assert_eq!(tree.resource(&child.path).unwrap().as_ref(), Some(&child));
        all.extend(descendants(memory, &child.path));
        all.push(child);
    }
    all
}

fn stored_resources(memory: &Memory) -> usize {
    memory.records.values().filter(|record| matches!(record, Record::Resource(_))).count()
}

#[track_caller]
fn assert_same_tree(batched: &Memory, ordinary: &Memory) {
    for (key, record) in ordinary.records.iter().filter(|(key, _)| !is_for_link(key)) {
        let stored = batched.records.get(key);
        assert!(
            stored == Some(record) || stored.is_none() && matches!(record, Record::Resource(_)),
            "{record:?}"
        );
    }
    assert!(batched.records.keys().all(|key| ordinary.records.contains_key(key)));
    for root in NAMES.map(|name| path(&format!("scls/{name}"))) {
        assert_eq!(descendants(batched, &root), descendants(ordinary, &root));
    }
    assert_same_routes(batched, ordinary);
}

fn origin(name: &str) -> String {
    device_link::of_device(name).trim_end_matches("/m2m").to_owned()
}

/// Returns true for the entries that a batch omits.
fn is_for_link(key: &Key) -> bool {
    NAMES.iter().any(|name| {
        let (at, link) = (path(&format!("scls/{name}")), device_link::of_device(name));
        let terms = [Term::Link(&link), Term::Within(&origin(name))].map(|term| Key::index(term, &at));
        terms.contains(key) || *key == Key::link(&at, &link, name)
    })
}

#[track_caller]
fn assert_same_routes(batched: &Memory, ordinary: &Memory) {
    let scl = scl();
    let rests = ["", "/", "/m2m", "/m2m/applications/x", "/m2monitor", "/other", ":80/m2m", ":81/m2m"];
    for uri in NAMES.iter().flat_map(|name| rests.map(|rest| origin(name) + rest)) {
        let [found, expected] = [batched, ordinary].map(|memory| {
            let tree = Tree::new(memory, &scl);
            let overlapping = route::overlapping(&tree, &uri, 9).unwrap();
            (route::find(&tree, &uri).unwrap(), route::linked(&tree, &uri, 9).unwrap(), overlapping)
        });
        assert_eq!(found, expected, "{uri}");
        assert_eq!(links::overlapping(batched, &uri, 9).unwrap(), expected.2, "{uri}");
    }
}

#[test]
fn an_imported_scl_is_found_by_its_link_without_any_entry() {
    let batched = in_batch(&template(&[]), true);
    assert!(!batched.records.keys().any(is_for_link));
    let expected = [NamedReference { id: "b".to_owned(), uri: device_link::of_device("b") }];
    for memory in [&batched, &by_requests(&template(&[]))] {
        let scl = scl();
        assert_eq!(route::overlapping(&Tree::new(memory, &scl), &origin("b"), 9).unwrap(), expected);
        assert_eq!(links::overlapping(memory, &origin("b"), 9).unwrap(), expected);
    }
}

#[test]
fn a_batch_stores_no_collections_and_behaves_like_requests() {
    let mut batched = in_batch(&template(&[]), true);
    let mut ordinary = by_requests(&template(&[]));
    assert_eq!(stored_resources(&batched), NAMES.len());
    assert_same_tree(&batched, &ordinary);

    let right = || Value::Text("/m2m/accessRights/r".to_owned());
    let set_right = |at| Operation::UpdateAttribute {
        path: path(at),
        attribute: "accessRightID",
        value: right(),
        conditions: Conditions::default(),
    };
    let mut policies = Representation::new(ResourceType::Scl);
    policies.set("accessRightID", right());
    let moved = attributes(ResourceType::Scl, &[("link", &(origin("c") + "/other"))]);
    let subscription = attributes(ResourceType::Subscription, &[("contact", "http://example.com/")]);
    let delete = |at| Operation::Delete { path: path(at), conditions: Conditions::default() };
    for (number, (operation, status)) in (1..).zip([
        (set_right("scls/a"), StatusCode::Ok),
        (set_right("scls/a/groups"), StatusCode::Ok),
        (create("scls/a/containers/subscriptions/s", subscription), StatusCode::Created),
        (create("scls/a/containers/c", Representation::new(ResourceType::Container)), StatusCode::Created),
        (
            create("scls/b/applications/mgmtObjs/m", Representation::new(ResourceType::MgmtCmd)),
            StatusCode::Created,
        ),
        (
            create("scls/gone/containers/c", Representation::new(ResourceType::Container)),
            StatusCode::NotFound,
        ),
        (Operation::Patch { path: path("scls/c"), changes: policies }, StatusCode::Ok),
        (Operation::Patch { path: path("scls/c"), changes: moved }, StatusCode::Ok),
        (delete("scls/c/containers"), StatusCode::MethodNotAllowed),
        (delete("scls/a"), StatusCode::Ok),
        (delete("scls/b"), StatusCode::Ok),
    ]) {
        let at = Timestamp(CREATED.0 + number);
        let response = run(&mut batched, at, operation.clone());
        assert_eq!(response.status, status, "{operation:?}: {}", response.info);
        assert_eq!(response, run(&mut ordinary, at, operation));
        assert_same_tree(&batched, &ordinary);
    }
    assert_eq!(Tree::new(&batched, &scl()).resource(&path("scls/b/applications")).unwrap(), None);
}

#[test]
fn collections_that_inherit_an_access_right_are_stored() {
    let template = template(&[("accessRightID", "/m2m/accessRights/r")]);
    let mut expected = by_requests(&template).records;
    expected.retain(|key, _| !is_for_link(key));
    assert_eq!(in_batch(&template, true).records, expected);
}

#[test]
fn a_restore_copies_the_collections_that_have_no_record() {
    let records = |memory: &Memory| {
        let scl = scl();
        let tree = Tree::new(memory, &scl);
        ResourceCopy::read(&tree, tree.resource(&path("scls/a")).unwrap().unwrap()).unwrap().into_records()
    };
    assert_eq!(records(&in_batch(&template(&[]), true)), records(&by_requests(&template(&[]))));
}

#[test]
fn a_batch_reports_each_scl_only_to_subscribers() {
    for (names_members, messages) in [(true, NAMES.len()), (false, 1)] {
        let memory = in_batch(&template(&[]), names_members);
        assert_eq!(waiting::sequences(&memory, &path("scls")).unwrap().count(), messages);
        assert!(NAMES.iter().all(|name| memory.records.contains_key(&Key::listed("scls", name))));
    }
}
