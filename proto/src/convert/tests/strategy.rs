//! Generates arbitrary model values with names from the tables.

use banyan_model::{
    Body, Command, Content, Entity, Execution, Method, Operation, Path, Refusal, Representation, RequestId,
    RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Timestamp, Trace, Value,
    announce::{Announcement, AnnouncementOutcome, AnnouncementRecord, LiveAnnouncement},
    command::QueueLimits,
    deferred::{Deferral, DeferredRequest, Limits, RequestTotals},
    dependent::Dependent,
    filter::FilterCriteria,
    group::VerifiedMembers,
    late_group::LateGroups,
    onem2m_request::{OneM2mRequest, Purpose},
    outbox::{Message, Notification, OutboxEntry},
    partial::Edit,
    path::{ROOT_COLLECTIONS, Slot},
    placement::{NodeId, Shard, ShardId, ShardMap},
    primitive::{Conditions, Correlation, ListPlace, Listing, NotifyMedia, ReferencePoint},
    query::{Cursor, Search},
    readings::{
        MeasuredInstance, MeasuredSpan, NewReadings, ReadingsOrder, ReadingsPage, ReadingsPlace,
        ReadingsQuery, ReadingsRequest,
    },
    record::{ChannelState, Instance, InstancesState, QueuedMessage, Record, Resource},
    saf::{ForwardingTerms, Rcat, StorageTerms, Trpdt},
    tables,
    time::XsdDuration,
    value::{ContentForm, Element, NamedReference, Struct},
};
use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*, sample::select};

fn text() -> impl Strategy<Value = String> {
    "[a-zA-Z0-9/ é<&]{0,12}"
}

fn octets() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..40).prop_map(Bytes::from)
}

fn time() -> impl Strategy<Value = Timestamp> {
    any::<i64>().prop_map(Timestamp)
}

pub(super) fn status() -> impl Strategy<Value = StatusCode> {
    select(super::super::status::ALL)
}

fn method() -> impl Strategy<Value = Method> {
    select(vec![
        Method::Create,
        Method::Retrieve,
        Method::Update,
        Method::Delete,
        Method::Execute,
        Method::Notify,
    ])
}

fn media() -> impl Strategy<Value = NotifyMedia> {
    select(vec![NotifyMedia::Xml, NotifyMedia::Json])
}

fn path() -> impl Strategy<Value = Path> {
    vec("[a-zA-Z0-9 é]{1,8}", 0..5).prop_map(Path::from_segments)
}

fn resource_type() -> impl Strategy<Value = ResourceType> {
    select(tables::TYPES.iter().map(|t| t.resource_type).collect::<Vec<_>>())
}

fn collection() -> impl Strategy<Value = &'static str> {
    select(ROOT_COLLECTIONS.to_vec())
}

/// Generates the name of an attribute or field.
fn name() -> impl Strategy<Value = &'static str> {
    let attributes = tables::TYPES.iter().flat_map(|t| t.attributes).map(|a| a.field.name);
    let fields = tables::STRUCTS.iter().flat_map(|s| s.fields).map(|f| f.name);
    select(attributes.chain(fields).collect::<Vec<_>>())
}

fn reference() -> impl Strategy<Value = NamedReference> {
    (text(), text()).prop_map(|(id, uri)| NamedReference { id, uri })
}

fn content() -> impl Strategy<Value = Content> {
    let form = select(vec![ContentForm::Binary, ContentForm::Text]);
    (option::of(text()), octets(), form).prop_map(|(content_type, bytes, form)| Content {
        content_type,
        bytes,
        form,
    })
}

fn element() -> impl Strategy<Value = Element> {
    let leaf = (text(), text(), vec((text(), text()), 0..3), text())
        .prop_map(|(namespace, name, attributes, text)| Element {
            namespace,
            name,
            attributes,
            children: Vec::new(),
            text,
        })
        .boxed();
    leaf.clone().prop_recursive(4, 12, 3, move |inner| {
        (leaf.clone(), vec(inner, 0..3)).prop_map(|(leaf, children)| Element { children, ..leaf })
    })
}

pub(super) fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        text().prop_map(Value::Text),
        time().prop_map(Value::Datetime),
        (any::<bool>(), any::<u32>(), any::<u64>())
            .prop_map(|(negative, months, millis)| Value::Duration(XsdDuration { negative, months, millis })),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Long),
        (option::of(text()), octets())
            .prop_map(|(content_type, bytes)| Value::Binary { content_type, bytes }),
        vec(text(), 0..4).prop_map(Value::List),
        reference().prop_map(Value::Reference),
        vec(reference(), 0..4).prop_map(Value::References),
        content().prop_map(Value::Content),
        Just(Value::Empty),
        element().prop_map(Value::Any),
    ];
    leaf.prop_recursive(3, 12, 3, |inner| {
        let fields = vec((name(), inner), 0..4).boxed();
        prop_oneof![
            (structure_name(), fields.clone())
                .prop_map(|(name, fields)| Value::Struct(Struct { name, fields })),
            (resource_type(), fields).prop_map(|(resource_type, attributes)| Value::Resource(Box::new(
                Representation { resource_type, attributes }
            ))),
        ]
    })
}

fn structure_name() -> impl Strategy<Value = &'static str> {
    select(tables::STRUCTS.iter().map(|s| s.name).collect::<Vec<_>>())
}

fn structure() -> impl Strategy<Value = Struct> {
    (structure_name(), vec((name(), value()), 0..5)).prop_map(|(name, fields)| Struct { name, fields })
}

fn representation() -> impl Strategy<Value = Representation> {
    (resource_type(), vec((name(), value()), 0..6))
        .prop_map(|(resource_type, attributes)| Representation { resource_type, attributes })
}

fn conditions() -> impl Strategy<Value = Conditions> {
    (vec(text(), 0..3), vec(text(), 0..3), option::of(time()), option::of(time())).prop_map(
        |(if_match, if_none_match, if_modified_since, if_unmodified_since)| Conditions {
            if_match,
            if_none_match,
            if_modified_since,
            if_unmodified_since,
        },
    )
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![value().prop_map(Edit::Add), value().prop_map(Edit::Put), Just(Edit::Remove)]
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        (path(), representation(), media()).prop_map(|(path, representation, notify_media)| {
            Operation::Create { path, representation, notify_media }
        }),
        (path(), option::of(text()), representation(), option::of(new_readings())).prop_map(
            |(container, id, representation, readings)| Operation::CreateInstance {
                container,
                id,
                representation,
                readings
            }
        ),
        (path(), vec(representation(), 0..3))
            .prop_map(|(container, instances)| Operation::StoreNotify { container, instances }),
        (path(), representation(), conditions()).prop_map(|(path, representation, conditions)| {
            Operation::Update { path, representation, conditions }
        }),
        (path(), name(), value(), conditions()).prop_map(|(path, attribute, value, conditions)| {
            Operation::UpdateAttribute { path, attribute, value, conditions }
        }),
        (path(), vec(text(), 0..4), option::of(text()), any::<bool>(), conditions()).prop_map(
            |(group, members, member_type, validated, conditions)| Operation::UpdateMembers {
                group,
                verified: VerifiedMembers { members, member_type, validated },
                conditions,
            },
        ),
        (path(), text(), option::of(text()), any::<bool>(), conditions()).prop_map(
            |(group, member, member_type, validated, conditions)| Operation::AddMember {
                group,
                member,
                member_type,
                validated,
                conditions,
            },
        ),
        (path(), vec(text(), 0..4)).prop_map(|(group, members)| Operation::RemoveMembers { group, members }),
        (path(), name(), vec(text(), 0..3), edit(), conditions()).prop_map(
            |(path, attribute, at, edit, conditions)| Operation::EditAttribute {
                path,
                attribute,
                at,
                edit,
                conditions
            }
        ),
        (path(), conditions()).prop_map(|(path, conditions)| Operation::Delete { path, conditions }),
        Just(Operation::Expire),
        (path(), any::<u64>()).prop_map(|(queue, up_to)| Operation::Acknowledge { queue, up_to }),
        (path(), option::of(status()))
            .prop_map(|(path, final_status)| Operation::EndSubscription { path, final_status }),
        execution().prop_map(Operation::Execute),
        (path(), any::<u64>(), text(), announcement_done()).prop_map(|(path, sequence, scl, done)| {
            Operation::AnnouncementDone { path, sequence, scl, done }
        }),
        (path(), structure(), any::<u64>(), any::<u64>()).prop_map(
            |(channel, message, entries_max, octets_max)| {
                let limits = QueueLimits { entries_max, octets_max };
                Operation::Enqueue { channel, message, limits }
            }
        ),
        (path(), representation(), text(), media()).prop_map(
            |(path, representation, creator, notify_media)| Operation::Aggregate {
                path,
                representation,
                creator: Entity(creator),
                notify_media
            }
        ),
        (path(), any::<u64>()).prop_map(|(channel, sequence)| Operation::Taken { channel, sequence }),
        deferral().prop_map(Operation::Defer),
        (path(), path(), any::<u64>()).prop_map(|(resource, right, shard)| {
            Operation::AddDependent(Dependent { resource, right, shard: ShardId(shard) })
        }),
        (path(), any::<u64>(), octets()).prop_map(|(place, sequence, answer)| Operation::Answered {
            place,
            sequence,
            answer
        }),
        (collection(), any::<u64>(), any::<u64>(), time()).prop_map(|(collection, shard, sequence, at)| {
            Operation::CollectionChanged { collection, shard: ShardId(shard), sequence, at }
        }),
    ]
}

fn deferral() -> impl Strategy<Value = Deferral> {
    let limits = any::<[u64; 4]>().prop_map(|[a, b, c, d]| Limits {
        entity: QueueLimits { entries_max: a, octets_max: b },
        shard: QueueLimits { entries_max: c, octets_max: d },
    });
    let storing = (forwarding(), any::<[u64; 2]>()).prop_map(|(forwarding, [a, b])| StorageTerms {
        forwarding,
        limits: QueueLimits { entries_max: a, octets_max: b },
    });
    let saf = (option::of(time()), option::of(storing));
    (path(), octets(), any::<[u64; 2]>(), option::of(text()), media(), limits, saf).prop_map(
        |(place, request, [digest, lifetime_ms], contact, media, limits, (keep_until, storing))| Deferral {
            note: request.slice(request.len() / 2..),
            place,
            request,
            digest,
            contact,
            media,
            lifetime_ms,
            keep_until,
            storing,
            limits,
        },
    )
}

fn forwarding() -> impl Strategy<Value = ForwardingTerms> {
    (text(), rcat(), time()).prop_map(|(target, rcat, deadline)| ForwardingTerms { target, rcat, deadline })
}

fn rcat() -> impl Strategy<Value = Rcat> {
    (0_usize..8).prop_map(|number| Rcat::ALL[number])
}

fn trpdt() -> impl Strategy<Value = Trpdt> {
    prop_oneof![
        any::<(bool, u32, u64)>().prop_map(|(negative, months, millis)| {
            Trpdt::After(XsdDuration { negative, months, millis })
        }),
        any::<u32>().prop_map(Trpdt::TimeOfDay),
        time().prop_map(Trpdt::At),
    ]
}

fn deferred() -> impl Strategy<Value = DeferredRequest> {
    let first = (text(), time(), any::<[u64; 4]>(), option::of(text()), media());
    let saf = (option::of(time()), option::of(forwarding()));
    (first, option::of(octets()), option::of(time()), saf).prop_map(
        |((entity, at, [number, digest, lifetime_ms, octets], contact, media), answer, expires, saf)| {
            DeferredRequest {
                note: entity.clone().into(),
                entity,
                at,
                number,
                digest,
                contact,
                media,
                lifetime_ms,
                octets,
                answer,
                expires,
                keep_until: saf.0,
                forwarding: saf.1,
            }
        },
    )
}

fn execution() -> impl Strategy<Value = Execution> {
    prop_oneof![
        (path(), representation())
            .prop_map(|(path, representation)| Execution::Command { path, representation }),
        path().prop_map(|path| Execution::Cancel { path }),
        (path(), name()).prop_map(|(path, attribute)| Execution::Action { path, attribute }),
    ]
}

fn standing() -> impl Strategy<Value = LiveAnnouncement> {
    (text(), any::<u64>(), option::of(time())).prop_map(|(uri, digest, expiration)| LiveAnnouncement {
        uri,
        digest,
        expiration,
    })
}

fn announcement_done() -> impl Strategy<Value = AnnouncementOutcome> {
    prop_oneof![
        standing().prop_map(AnnouncementOutcome::Stands),
        Just(AnnouncementOutcome::Gone),
        Just(AnnouncementOutcome::Refused),
        Just(AnnouncementOutcome::Kept),
    ]
}

fn announced() -> impl Strategy<Value = AnnouncementRecord> {
    let at = (text(), option::of(standing())).prop_map(|(scl, stands)| Announcement { scl, stands });
    (resource_type(), text(), vec(at, 0..4)).prop_map(|(resource_type, entity, at)| AnnouncementRecord {
        resource_type,
        entity,
        at,
    })
}

pub(super) fn command() -> impl Strategy<Value = Command> {
    let id = (any::<u64>(), any::<u64>(), any::<u64>())
        .prop_map(|(session, sequence, acked_below)| RequestId { session, sequence, acked_below });
    (id, time(), any::<u32>(), trace(), text(), operation()).prop_map(
        |(id, at, hops, trace, entity, operation)| Command {
            id,
            at,
            hops,
            trace,
            entity: Entity(entity),
            operation,
        },
    )
}

fn instance() -> impl Strategy<Value = Instance> {
    let first = (text(), any::<u64>(), time(), time(), option::of(time()));
    let second = (vec(text(), 0..3), vec(text(), 0..3), any::<u64>(), content());
    let readings = (option::of(measured_span()), option::of(time()), any::<bool>());
    (first, second, readings).prop_map(
        |(
            (id, sequence, creation_time, last_modified_time, delay_tolerance),
            (search_strings, content_types, content_size, content),
            (span, behind, is_retained),
        )| Instance {
            extras: {
                let attribute = search_strings.first().map(|text| ("cnf", Value::Text(text.clone())));
                let mut extras = attribute.into_iter().collect();
                let envelope = is_retained.then(|| content.bytes.clone());
                let order = span.map(|_| (sequence >> 1) | 1);
                banyan_model::envelope::Annotations::new(envelope, content_types.first().cloned())
                    .append(order, &mut extras);
                extras
            },
            id,
            sequence,
            creation_time,
            last_modified_time,
            delay_tolerance,
            search_strings,
            content_types,
            content_size,
            content,
            span,
            behind,
            is_retained,
        },
    )
}

fn outbox_entry() -> impl Strategy<Value = OutboxEntry> {
    let notification = prop_oneof![
        representation().prop_map(Notification::Representation),
        (text(), value()).prop_map(|(name, value)| Notification::Attribute { name, value }),
        instance().prop_map(Notification::Instance),
        instance().prop_map(Notification::MetaData),
        (vec(any::<u64>(), 0..4), any::<u64>())
            .prop_map(|(sequences, octets)| Notification::Stored { sequences, octets }),
        any::<u64>().prop_map(|up_to| Notification::Present { up_to }),
        (structure(), any::<u64>())
            .prop_map(|(notify, octets_before)| Notification::Member { notify, octets_before }),
        Just(Notification::Bare),
        Just(Notification::Collection),
        status().prop_map(Notification::Final),
        text().prop_map(Notification::TimedOut),
    ];
    let message = prop_oneof![
        (text(), option::of(text()), media(), any::<u32>(), notification).prop_map(
            |(contact, creator, media, hops, notification)| Message::Notify {
                contact,
                creator,
                media,
                hops,
                notification
            }
        ),
        collection().prop_map(|collection| Message::CollectionChanged { collection }),
        Just(Message::Announce),
        octets().prop_map(|request| Message::CarryOut { request }),
        Just(Message::Answer),
        Just(Message::RightChanged),
    ];
    (path(), any::<u64>(), time(), trace(), message)
        .prop_map(|(queue, sequence, at, trace, message)| OutboxEntry { queue, sequence, at, trace, message })
}

pub(super) fn record() -> impl Strategy<Value = Record> {
    let state = (any::<[u64; 7]>(), time(), time(), any::<u32>(), option::of(time())).prop_map(
        |(
            [count, bytes, next, oldest, latest, version, late],
            creation_time,
            last_modified_time,
            subscriptions,
            newest_reading,
        )| {
            InstancesState {
                count,
                bytes,
                next,
                oldest,
                latest,
                creation_time,
                last_modified_time,
                version,
                subscriptions,
                newest_reading,
                late: LateGroups(late),
            }
        },
    );
    let resource = (path(), representation(), text(), any::<u64>(), any::<u32>(), any::<bool>()).prop_map(
        |(path, representation, creator, version, subscriptions, json)| Resource {
            path,
            representation,
            creator,
            version,
            subscriptions,
            notify_media: if json { NotifyMedia::Json } else { NotifyMedia::Xml },
        },
    );
    prop_oneof![
        resource.prop_map(Record::Resource),
        state.prop_map(Record::Instances),
        instance().prop_map(Record::Instance),
        any::<u64>().prop_map(Record::Pointer),
        outbox_entry().prop_map(Record::Outbox),
        octets().prop_map(Record::Reply),
        (time(), any::<u64>(), any::<u64>()).prop_map(|(last_used, acked_below, highest)| {
            Record::Session { last_used, acked_below, highest }
        }),
        path().prop_map(|path| Record::Due { path }),
        any::<u64>().prop_map(|slot| Record::Listed { slot: Slot(slot) }),
        announced().prop_map(Record::Announced),
        any::<[u64; 3]>()
            .prop_map(|[next, waiting, octets]| { Record::Channel(ChannelState { next, waiting, octets }) }),
        (time(), structure()).prop_map(|(at, message)| Record::Queued(QueuedMessage { at, message })),
        deferred().prop_map(Record::Deferred),
        any::<[u64; 3]>().prop_map(|[entries, octets, next]| Record::Kept(RequestTotals {
            entries,
            octets,
            next
        })),
    ]
}

fn refusal() -> impl Strategy<Value = Refusal> {
    (status(), text(), vec(method(), 0..4)).prop_map(|(status, info, allow)| Refusal { status, info, allow })
}

fn body() -> impl Strategy<Value = Body> {
    prop_oneof![
        Just(Body::None),
        representation().prop_map(Body::Representation),
        (text(), value()).prop_map(|(name, value)| Body::Attribute { name, value }),
        structure().prop_map(Body::Message),
        (text(), octets()).prop_map(|(content_type, bytes)| Body::Raw { content_type, bytes }),
        readings_page().prop_map(Body::Readings),
        refusal().prop_map(Body::Malformed),
    ]
}

fn measured_span() -> impl Strategy<Value = MeasuredSpan> {
    (time(), time()).prop_map(|(one, other)| MeasuredSpan { first: one.min(other), last: one.max(other) })
}

fn new_readings() -> impl Strategy<Value = NewReadings> {
    (option::of(measured_span()), any::<bool>(), any::<bool>())
        .prop_map(|(span, once, is_retained)| NewReadings { span, once, is_retained })
}

fn readings_place() -> impl Strategy<Value = ReadingsPlace> {
    (time(), any::<u64>()).prop_map(|(time, sequence)| ReadingsPlace { time, sequence })
}

fn readings_page() -> impl Strategy<Value = ReadingsPage> {
    let instance = (text(), any::<u64>(), time(), option::of(measured_span()), content()).prop_map(
        |(id, sequence, creation_time, span, content)| MeasuredInstance {
            id,
            sequence,
            creation_time,
            span,
            content,
        },
    );
    (vec(instance, 0..3), option::of(readings_place()))
        .prop_map(|(instances, next)| ReadingsPage { instances, next })
}

fn readings_request() -> impl Strategy<Value = ReadingsRequest> {
    let order = select(vec![ReadingsOrder::OldestFirst, ReadingsOrder::NewestFirst]);
    let times = (option::of(time()), option::of(time()), option::of(readings_place()));
    let query = (times, order, any::<u32>(), any::<u32>()).prop_map(
        |((since, until, after), order, instances_max, octets_max)| ReadingsQuery {
            since,
            until,
            order,
            after,
            instances_max,
            octets_max,
        },
    );
    prop_oneof![
        new_readings().prop_map(|NewReadings { span, once, is_retained }| ReadingsRequest::Store {
            span,
            once,
            is_retained
        }),
        query.prop_map(ReadingsRequest::Read),
    ]
}

fn filter() -> impl Strategy<Value = FilterCriteria> {
    let times = (option::of(time()), option::of(time()), option::of(time()), option::of(time()));
    let texts = (vec(text(), 0..3), vec(text(), 0..3), vec(text(), 0..3), option::of(text()));
    let discovery = (option::of(text()), option::of(any::<i64>()));
    (times, texts, option::of(any::<i64>()), option::of(any::<i64>()), any::<bool>(), discovery).prop_map(
        |(times, texts, size_from, size_until, meta_data_only, (search_prefix, max_size))| FilterCriteria {
            if_modified_since: times.0,
            if_unmodified_since: times.1,
            created_after: times.2,
            created_before: times.3,
            if_none_match: texts.0,
            search_string: texts.1,
            content_type: texts.2,
            attribute_accessor: texts.3,
            size_from,
            size_until,
            meta_data_only,
            search_prefix,
            max_size,
        },
    )
}

fn list_place() -> impl Strategy<Value = ListPlace> {
    (text(), option::of(text())).prop_map(|(list, after)| ListPlace { list, after })
}

pub(super) fn request() -> impl Strategy<Value = RequestPrimitive> {
    let filter = prop_oneof![filter().prop_map(Ok), refusal().prop_map(Err)];
    let point = prop_oneof![Just(ReferencePoint::Mia), Just(ReferencePoint::Dia), Just(ReferencePoint::Mid)];
    let correlation =
        option::of((text(), option::of(text())).prop_map(|(id, contact)| Correlation { id, contact }));
    let listing =
        prop_oneof![Just(Listing::Whole), Just(Listing::First), list_place().prop_map(Listing::From)];
    let reached_at = option::of(text());
    let listing = (listing, option::of(readings_request()));
    let passed_on =
        (point, vec(text(), 0..3), correlation, option::of(text()), listing, any::<u32>(), reached_at);
    let saf = (option::of(rcat()), option::of(trpdt()), option::of(onem2m_request()));
    (method(), path(), text(), body(), filter, conditions(), media(), passed_on, saf).prop_map(
        |(method, target, entity, body, filter, conditions, notify_media, passed_on, saf)| RequestPrimitive {
            onem2m: saf.2.map(Box::new),
            method,
            target,
            requesting_entity: Entity(entity),
            body,
            filter,
            conditions,
            notify_media,
            reference_point: passed_on.0,
            via: passed_on.1,
            correlation: passed_on.2,
            group_request: passed_on.3,
            listing: passed_on.4.0,
            readings: passed_on.4.1,
            hops: passed_on.5,
            reached_at: passed_on.6,
            rcat: saf.0,
            trpdt: saf.1,
        },
    )
}

fn onem2m_request() -> impl Strategy<Value = OneM2mRequest> {
    use Purpose::{Contact, Location, Name, Operation, Result, Search};
    let purpose = proptest::sample::select(vec![Operation, Search, Location, Name, Contact, Result]);
    let source = option::of(any::<std::net::IpAddr>());
    (
        purpose,
        option::of(text()),
        vec(text(), 0..3),
        vec((text(), text()), 0..3),
        source,
        any::<bool>(),
        octets(),
    )
        .prop_map(|(purpose, root_name, names, filter, source, is_proved, note)| OneM2mRequest {
            purpose,
            root_name,
            names,
            filter,
            source,
            is_proved,
            note,
        })
}

pub(super) fn response() -> impl Strategy<Value = ResponsePrimitive> {
    let tags = (
        option::of(text()),
        option::of(text()),
        option::of(time()),
        option::of(any::<u32>()),
        option::of(text()),
        option::of(list_place()),
    );
    (status(), body(), tags, vec(method(), 0..4), text()).prop_map(|(status, body, tags, allow, info)| {
        ResponsePrimitive {
            status,
            body,
            resource_uri: tags.0,
            etag: tags.1,
            last_modified: tags.2,
            retry_after_ms: tags.3,
            retarget: tags.4,
            next: tags.5,
            allow,
            info,
        }
    })
}

pub(super) fn discovery() -> impl Strategy<Value = (Entity, Search, Option<Cursor>)> {
    let cursor = (any::<u32>(), vec(any::<u8>(), 0..40), any::<u64>())
        .prop_map(|(stage, after, instance)| Cursor { stage, after, instance });
    (text(), filter(), path(), option::of(cursor)).prop_map(|(entity, criteria, prefix, from)| {
        (Entity(entity), Search { criteria, prefix, filter: None }, from)
    })
}

pub(super) fn members() -> impl Strategy<Value = Vec<(ResourceType, NamedReference)>> {
    vec((resource_type(), reference()), 0..5)
}

/// Generates the initial shard map of a new cluster.
pub(super) fn shard_map() -> impl Strategy<Value = ShardMap> {
    (1..40_u64, vec(any::<u64>().prop_map(NodeId), 1..6), 1..6_usize, any::<u64>()).prop_map(
        |(count, nodes, factor, epoch)| ShardMap { epoch, ..ShardMap::found(count, &nodes, factor) },
    )
}

/// Generates a single shard with arbitrary slots.
pub(super) fn shard() -> impl Strategy<Value = Shard> {
    let nodes = || vec(any::<u64>().prop_map(NodeId), 0..5);
    (any::<[u64; 5]>(), [nodes(), nodes(), nodes()], any::<[bool; 2]>(), option::of(1..u64::MAX)).prop_map(
        |([id, first, last, changes, members_at], [replicas, leaving, former], [moving, pinned], parent)| {
            Shard {
                parent: parent.map(ShardId),
                moving,
                pinned,
                leaving,
                former,
                changes,
                members_at,
                ..Shard::founded(ShardId(id), Slot(first), Slot(last), replicas)
            }
        },
    )
}

fn trace() -> impl Strategy<Value = Option<Trace>> {
    option::of((1..=u128::MAX, 1..=u64::MAX).prop_map(|(id, step)| Trace { id, step }))
}
