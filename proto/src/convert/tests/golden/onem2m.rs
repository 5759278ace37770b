//! Commands and records that only the feature `onem2m` writes.

use super::{AT, deferral, deferred};
use banyan_model::{
    Operation, Path, Representation, ResourceType, Value,
    command::MemberChange,
    deferred::{Deferral, DeferredRequest},
    onem2m::extra,
    outbox::{Message, OutboxEntry},
    placement::ShardId,
    record::{Event, EventKind, EventResource, NameClaim, Record},
    value::NamedReference,
};
use bytes::Bytes;

const TOKEN: u64 = 0x0123_4567_89ab_cdef;
const NOTE: Bytes = Bytes::from_static(b"note");

fn holder() -> Path {
    Path::parse("applications/Cmyself").expect("a path")
}

fn view() -> Representation {
    let mut view = Representation::new(ResourceType::Application);
    view.set(extra::NAME, Value::Text("Notebook-AE".to_owned()));
    view.set(extra::TYPE, Value::Long(2));
    let policy = NamedReference { id: "cse-in/p".to_owned(), uri: "/m2m/accessRights/p".to_owned() };
    view.set(extra::POLICIES, Value::References(vec![policy]));
    view.set("searchStrings", Value::Empty);
    view
}

pub(super) fn operations() -> Vec<(&'static str, Operation)> {
    let name = || "Notebook-AE".to_owned();
    let changes = vec![MemberChange { sequence: 300, is_created: true, member: view() }];
    vec![
        ("patch", Operation::Patch { path: holder(), changes: view() }),
        ("claim_name", Operation::ClaimName { name: name(), holder: holder(), token: TOKEN }),
        ("release_name", Operation::ReleaseName { name: name(), token: TOKEN }),
        ("naming_members", Operation::Expire.naming_members()),
        (
            "members_changed",
            Operation::MembersChanged { collection: "applications", shard: ShardId(3), changes },
        ),
        ("defer_with_note", Operation::Defer(Deferral { note: NOTE, ..deferral() })),
    ]
}

pub(super) fn records() -> Vec<(&'static str, Record)> {
    let entry = |message| {
        Record::Outbox(OutboxEntry { queue: holder(), sequence: 300, at: AT, trace: None, message })
    };
    let event = |kind, resource| {
        let (target, subscriber) =
            ("http://na.example.org/n".to_owned(), "/m2m/applications/Cother".to_owned());
        let event = Event {
            target,
            subscriber,
            subscription: view(),
            kind,
            resource,
            changed: vec!["lbl".to_owned()],
        };
        entry(Message::Event(event))
    };
    vec![
        ("claim", Record::Claim(NameClaim { holder: holder(), token: TOKEN, at: AT })),
        ("deferred_with_note", Record::Deferred(DeferredRequest { note: NOTE, ..deferred() })),
        ("outbox_event_with_view", event(EventKind::Updated, EventResource::View(view()))),
        ("outbox_event_with_path", event(EventKind::ChildCreated, EventResource::Stored(holder()))),
        ("outbox_event_of_end", event(EventKind::End, EventResource::None)),
        (
            "outbox_member_changed",
            entry(Message::MemberChanged { collection: "applications", is_created: true, member: view() }),
        ),
    ]
}
