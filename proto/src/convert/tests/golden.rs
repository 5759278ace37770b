//! Persisted bytes, as this release writes them, in `proto/golden/<release>/<name>.hex`.
//!
//! The bytes are compared exactly and decoded again. A difference means that existing data would be misread, so only a
//! message that was never released may change. To update the files, run
//! `BANYAN_GOLDEN=rewrite cargo test -p banyan-proto` and review the diff before committing it.

mod onem2m;
mod registry;

use super::files;
use crate::{convert::*, release::Feature, v1};
use banyan_model::{
    Command, Content, Entity, Execution, Operation, Path, Representation, RequestId, ResourceType,
    StatusCode, Timestamp, Value,
    announce::{Announcement, AnnouncementOutcome, AnnouncementRecord, LiveAnnouncement},
    command::QueueLimits,
    deferred::{self, Deferral, DeferredRequest, Limits, RequestTotals},
    dependent::Dependent,
    group::VerifiedMembers,
    late_group::LateGroups,
    outbox::{Message as Promise, Notification, OutboxEntry},
    partial::Edit,
    path::Slot,
    placement::{NodeId, ShardId, ShardMap},
    primitive::{Conditions, NotifyMedia},
    readings::{MeasuredSpan, NewReadings},
    record::{ChannelState, Instance, InstancesState, QueuedMessage, Record, Resource},
    saf::{ForwardingTerms, Rcat, StorageTerms},
    time::XsdDuration,
    value::{ContentForm, Element, NamedReference, Struct},
};
use bytes::Bytes;
use std::collections::BTreeSet;

const AT: Timestamp = Timestamp(1_370_001_720_123);
const SPAN: MeasuredSpan = MeasuredSpan { first: Timestamp(AT.0 - 86_400_000), last: Timestamp(AT.0 - 1) };

#[test]
fn commands_are_written_and_read_byte_for_byte() {
    for (name, operation) in operations().into_iter().chain(onem2m::operations()) {
        let id = RequestId { session: 0x0123_4567_89ab_cdef, sequence: 300, acked_below: 298 };
        let entity = Entity("/m2m/applications/meterReader".to_owned());
        let command = Command { id, at: AT, entity, operation, hops: 0, trace: None };
        let bytes = check(&format!("command.{name}"), command_to_bytes(&command));
        assert_eq!(command_from_bytes(bytes), Ok(command), "{name}");
    }
}

#[test]
fn records_are_written_and_read_byte_for_byte() {
    for (name, record) in records().into_iter().chain(onem2m::records()) {
        let bytes = check(&format!("record.{name}"), record_to_bytes(&record));
        assert_eq!(record_from_bytes(bytes), Ok(record), "{name}");
    }
}

#[test]
fn a_recorded_reply_is_written_and_read_byte_for_byte() {
    let reply = banyan_model::ResponsePrimitive {
        status: StatusCode::Created,
        resource_uri: Some("/m2m/containers/c/contentInstances/ci-1".to_owned()),
        body: banyan_model::Body::Representation(every_value()),
        etag: Some("v7".to_owned()),
        last_modified: Some(AT),
        allow: vec![banyan_model::Method::Retrieve, banyan_model::Method::Notify],
        info: "name: taken".to_owned(),
        retry_after_ms: Some(1_500),
        retarget: None,
        next: None,
    };
    let bytes = check("reply", response_to_bytes(&reply));
    assert_eq!(response_from_bytes(bytes), Ok(reply));
}

#[test]
fn logs_votes_and_memberships_are_written_byte_for_byte() {
    let id = Some(v1::LogId { term: 3, index: 70_000 });
    let membership = v1::Membership {
        configs: vec![v1::NodeSet { nodes: vec![1, 2, u64::MAX] }, v1::NodeSet { nodes: vec![1, 2, 4] }],
        nodes: vec![1, 2, 4, 5, u64::MAX],
    };
    let entry = |payload| v1::Entry { id, payload: Some(payload) };
    message("entry.blank", &entry(v1::entry::Payload::Blank(true)));
    message("entry.normal", &entry(v1::entry::Payload::Normal(Bytes::from_static(b"\x00command\xff"))));
    let used = v1::Features { features: Feature::ALL.into_iter().map(Into::into).collect() };
    message("entry.features", &entry(v1::entry::Payload::Features(used)));
    message("entry.membership", &entry(v1::entry::Payload::Membership(membership.clone())));
    message("log_id", &v1::LogId { term: 3, index: 70_000 });
    message("vote", &v1::Vote { term: 3, node: 0x0123_4567_89ab_cdef, committed: true });
    let membership = v1::StoredMembership { id, membership: Some(membership) };
    message("stored_membership", &membership);
    let snapshot_id = "3-70000-1".to_owned();
    let ranges = vec![v1::KeyRange { from: b"a".as_slice().into(), to: b"b".as_slice().into() }];
    let meta = v1::SnapshotMeta { last: id, membership: Some(membership), snapshot_id, ranges };
    message("snapshot_meta", &meta);
}

#[test]
fn key_records_are_written_byte_for_byte() {
    message("keys.kmr", &kmr());
    message("keys.connection", &connection());
    let alias = vec!["meter".to_owned()];
    message("keys.node", &v1::NodeRecord { scl_id: "gw".to_owned(), alias, last_index: 2, barred: true });
    message("keys.data_key", &data_key());
    message("keys.closure_count", &v1::ClosureCount { number: 300 });
    message("keys.token", &token());
    message("keys.token_count", &v1::TokenCount { tokens: 300 });
}

#[test]
fn key_commands_are_written_byte_for_byte() {
    for (name, kind) in keys_commands() {
        let command = v1::KeysCommand { at_ms: AT.0, kind: Some(kind), audit: None };
        message(&format!("keys_command.{name}"), &command);
    }
}

const M2M_NODE: Bytes = Bytes::from_static(b"a gateway's node");
const DIGEST: Bytes = Bytes::from_static(b"thirty-two octets of some SHA256");

/// Returns one command of each kind; a missing kind does not compile.
fn keys_commands() -> Vec<(&'static str, v1::keys_command::Kind)> {
    use v1::keys_command::Kind;
    let name = |kind: &Kind| match kind {
        Kind::PutDataKey(_) => "put_data_key",
        Kind::RewrapDataKey(_) => "rewrap_data_key",
        Kind::AddKmr(_) => "add_kmr",
        Kind::AddConnection(_) => "add_connection",
        Kind::Revoke(_) => "revoke",
        Kind::Sweep(_) => "sweep",
        Kind::BindNode(_) => "bind_node",
        Kind::AddToken(_) => "add_token",
        Kind::RevokeToken(_) => "revoke_token",
        Kind::DeviceNotices(_) => "device_notices",
        Kind::RecordAudit(_) => "record_audit",
    };
    let bind = || v1::BindNode {
        node: M2M_NODE,
        scl_id: Some("gw".to_owned()),
        alias: vec!["meter".to_owned(), "m2".to_owned()],
    };
    let kinds = vec![
        Kind::PutDataKey(data_key()),
        Kind::RewrapDataKey(v1::RewrapDataKey { from_kek: Bytes::from_static(b"old"), to: Some(data_key()) }),
        Kind::AddKmr(v1::AddKmr { record: Some(kmr()), bind: Some(bind()), is_atomic: false }),
        Kind::AddConnection(v1::AddConnection { record: Some(connection()) }),
        Kind::Revoke(v1::Revoke { node: M2M_NODE, index: Some(2) }),
        Kind::Sweep(v1::Sweep {}),
        Kind::BindNode(bind()),
        Kind::AddToken(v1::AddToken { digest: DIGEST, record: Some(token()) }),
        Kind::RevokeToken(DIGEST),
        Kind::DeviceNotices(v1::DeviceNotices { notices: vec![registry::notice()] }),
        Kind::RecordAudit(true),
    ];
    kinds.into_iter().map(|kind| (name(&kind), kind)).collect()
}

fn kmr() -> v1::KmrRecord {
    v1::KmrRecord {
        node: M2M_NODE,
        index: 2,
        sealed: Bytes::from_static(b"sealed"),
        expires_ms: AT.0,
        state: v1::KmrState::Pending.into(),
        pending_until_ms: AT.0 - 1,
        created_by: "bootstrap".to_owned(),
        created_ms: AT.0 - 2,
        fingerprint: Bytes::from_static(b"print"),
    }
}

fn connection() -> v1::ConnectionRecord {
    v1::ConnectionRecord {
        connection: 0x0123_4567_89ab_cdef,
        index: 1,
        node: M2M_NODE,
        sealed: Bytes::from_static(b"sealed"),
        expires_ms: AT.0,
        kmr_index: Some(2),
        created_ms: AT.0 - 2,
        fingerprint: Bytes::from_static(b"print"),
    }
}

fn data_key() -> v1::DataKey {
    let kek = Bytes::from_static(b"kek");
    v1::DataKey { wrapped: Bytes::from_static(b"wrapped"), kek, made_ms: AT.0 }
}

fn token() -> v1::TokenRecord {
    v1::TokenRecord {
        entity: "/m2m/applications/na".to_owned(),
        label: "dashboard".to_owned(),
        created_ms: AT.0 - 2,
        created_by: "ctl".to_owned(),
        expires_ms: AT.0,
    }
}

#[test]
fn cluster_metadata_is_written_byte_for_byte() {
    let nodes = [NodeId(1), NodeId(2), NodeId(3)];
    let map = ShardMap { epoch: 9, ..ShardMap::found(4, &nodes, 3) };
    let member = |node: u64| v1::NodeInfo {
        node,
        address: format!("node-{node}:7000"),
        zone: "a".to_owned(),
        version: "0.1.0".to_owned(),
        cluster: 0x0123_4567_89ab_cdef,
        founding: 7,
        features: vec![Feature::Placement.into()],
    };
    let state = v1::DirectoryState {
        cluster: 0x0123_4567_89ab_cdef,
        epoch: map.epoch,
        members: nodes.map(|node| member(node.0)).to_vec(),
        shards: map.shards.iter().map(Into::into).collect(),
        keys: None,
        settings: Some(v1::Settings {
            scl_id: "nscl".to_owned(),
            scl_base: "/m2m".to_owned(),
            authorities: vec!["nscl.example.com:8080".to_owned()],
            replication_factor: 3,
            founded_at_ms: AT.0,
        }),
        ..Default::default()
    };
    let read = message("directory_state", &state);
    assert_eq!(ShardMap::try_from(&read), Ok(map));
    let keys = v1::ShardInfo { shard: 1 << 32, replicas: vec![1, 2, 3], ..Default::default() };
    message("directory_state.keys", &v1::DirectoryState { keys: Some(keys.clone()), ..state.clone() });
    let restored =
        v1::Restored { manifest: "5a".repeat(32), cluster: 0xfedc_ba98_7654_3210, ..Default::default() };
    message("directory_state.restored", &v1::DirectoryState { restored: Some(restored), ..state.clone() });
    let command = |kind| v1::DirectoryCommand { kind: Some(kind) };
    message("directory_command.found", &command(v1::directory_command::Kind::Found(state)));
    message(
        "directory_command.upsert_member",
        &command(v1::directory_command::Kind::UpsertMember(member(4))),
    );
    message("directory_command.found_keys", &command(v1::directory_command::Kind::FoundKeys(keys)));

    let from = &ShardMap::found(4, &nodes, 3).shards[1];
    let moving = from.placed(vec![NodeId(2), NodeId(3), NodeId(4)]);
    let from = Some(from.into());
    let to = Some((&moving).into());
    let place = v1::PlaceShard { from, to };
    let places = v1::PlaceShards { shards: vec![place.clone(), place.clone()] };
    message("directory_command.place_many", &command(v1::directory_command::Kind::PlaceMany(places)));
    message("directory_command.place", &command(v1::directory_command::Kind::Place(place)));
    let drain = v1::DrainMember { node: 2, draining: true };
    message("directory_command.drain", &command(v1::directory_command::Kind::Drain(drain)));
    let remove = v1::RemoveMember { node: 2 };
    message("directory_command.remove", &command(v1::directory_command::Kind::Remove(remove)));
    let leaving = v1::LeaveMembers { nodes: vec![3, 4] };
    message("directory_command.leave", &command(v1::directory_command::Kind::Leave(leaving)));
    let left = v1::DirectoryState {
        draining: vec![4],
        leaving: vec![4],
        removed: vec![2, 3],
        emptied: vec![3],
        ..Default::default()
    };
    message("directory_state.left", &left);
    let lost = v1::GiveUpMembers { nodes: vec![2, 3] };
    message("directory_command.give_up", &command(v1::directory_command::Kind::GiveUp(lost)));
    let features = vec![Feature::Placement.into(), Feature::KeysGroup.into()];
    let enable = v1::Features { features: features.clone() };
    message("directory_command.enable", &command(v1::directory_command::Kind::Enable(enable)));
    message("directory_state.features", &v1::DirectoryState { features, ..Default::default() });
    let changed = v1::DirectoryState {
        shards: vec![(&moving.arrived(77)).into()],
        draining: vec![3],
        removed: vec![2],
        ..Default::default()
    };
    message("directory_state.changed", &changed);

    let planned = v1::PlannedSplit { shard: 2, at: 1 << 63, child: 5 };
    message("directory_command.plan_split", &command(v1::directory_command::Kind::PlanSplit(planned)));
    let splits = v1::PlannedSplits { splits: vec![planned, planned] };
    message("directory_command.plan_splits", &command(v1::directory_command::Kind::PlanSplits(splits)));
    message("directory_command.part", &command(v1::directory_command::Kind::Part(planned)));
    let old = v1::ShardInfo { shard: 2, split: Some(planned), ..Default::default() };
    let new = v1::ShardInfo { shard: 5, parent: 2, moving: true, members_at: 1, ..Default::default() };
    let split = v1::DirectoryState { shards: vec![old, new], ..Default::default() };
    message("directory_state.split", &split);
}

#[test]
fn a_split_is_written_byte_for_byte() {
    let part = v1::Part {
        child: 5,
        at: 1 << 63,
        records_max: 2_000,
        bytes_max: 1 << 22,
        voters: vec![1, 2, 3],
        born: true,
        merge: None,
    };
    let entry = check("part", part_to_bytes(part.clone()));
    assert!(is_part(&entry), "a step is recognized by its prefix");
    assert_eq!(entry_from_bytes(entry), Ok(Entry::Part(part)));
    for (_, operation) in operations() {
        let id = RequestId::default();
        let command = Command { id, at: AT, entity: Entity(String::new()), operation, hops: 0, trace: None };
        assert!(!is_part(&command_to_bytes(&command)), "no command has that prefix: {command:?}");
    }
    let step = |step| {
        let parting = v1::Parting { child: 5, at: 1 << 63, step: Some(step) };
        let acceptor = |from, shard| v1::Acceptor { from, shard, ..Default::default() };
        let acceptors = vec![acceptor(0, 1), acceptor(300, 2)];
        v1::Territory { first: 7, last: u64::MAX, acceptors, parting: Some(parting), ..Default::default() }
    };
    use v1::parting::Step;
    message("territory.copying", &step(Step::CopiedTo(b"x".as_slice().into())));
    message("territory.copied", &step(Step::Copied(true)));
    message("territory.parted", &step(Step::Parted(true)));
    message("territory.removing", &step(Step::RemovedTo(b"x".as_slice().into())));
}

#[test]
fn a_merge_is_written_byte_for_byte() {
    use v1::{directory_command::Kind, merge_step};
    let command = |kind| v1::DirectoryCommand { kind: Some(kind) };
    let planned = v1::Merge {
        shard: 5,
        into: 2,
        since: 300,
        first_slot: 1 << 63,
        last_slot: u64::MAX,
        nodes: Vec::new(),
    };
    let merged = v1::Merge { nodes: vec![1, 2, 3], ..planned.clone() };
    message("directory_command.plan_merge", &command(Kind::PlanMerge(planned.clone())));
    message("directory_command.merge", &command(Kind::Merge(planned.clone())));
    message("directory_command.end_merge", &command(Kind::EndMerge(merged.clone())));
    message("directory_command.cancel_merge", &command(Kind::CancelMerge(planned)));
    let state = v1::DirectoryState { merges: vec![merged], merged_max: 5, ..Default::default() };
    message("directory_state.merged", &state);

    for (name, kind) in [
        ("part.close", merge_step::Kind::Close(true)),
        ("part.reopen", merge_step::Kind::Reopen(true)),
        ("part.take", merge_step::Kind::Take(5)),
    ] {
        let merge = Some(v1::MergeStep { since: 300, kind: Some(kind) });
        let part = v1::Part { records_max: 2_000, bytes_max: 1 << 22, merge, ..Default::default() };
        assert!(is_part(&check(name, part_to_bytes(part))), "{name}: a step is recognized by its prefix");
    }
    let closed = v1::Territory { first: 7, last: 9, closed_since: 300, ..Default::default() };
    message("territory.closed", &closed);
    let taking = v1::Taking { shard: 5, copied_to: b"x".as_slice().into() };
    let slots = v1::Acceptor { from: 3, shard: 5, first_slot: 8, last_slot: 9 };
    let taking = v1::Territory {
        last: 7,
        taken_since: 200,
        taking: Some(taking),
        acceptors: vec![slots],
        ..Default::default()
    };
    message("territory.taking", &taking);
}

/// A release must read everything that earlier releases wrote.
#[test]
fn data_from_every_release_is_readable() {
    for (release, files) in files::of_all_releases() {
        for (name, text) in files {
            let Some(name) = name.strip_suffix(".hex") else { continue };
            let read = read(name, octets(&text));
            assert_eq!(read, Ok(()), "{release}: {name}");
        }
    }
}

/// Reads a golden file in the same way as a node reads the message.
fn read(name: &str, bytes: Bytes) -> Result<(), ConversionError> {
    fn as_is<M: Message + Default>(bytes: Bytes) -> Result<(), ConversionError> {
        whole::<M>("message", bytes).map(drop)
    }
    match name.split_once('.').unwrap_or((name, "")) {
        ("command", _) => command_from_bytes(bytes).map(drop),
        ("record", _) => record_from_bytes(bytes).map(drop),
        ("reply", _) => response_from_bytes(bytes).map(drop),
        ("entry", _) => as_is::<v1::Entry>(bytes),
        ("part", _) => entry_from_bytes(bytes).map(drop),
        ("territory", _) => as_is::<v1::Territory>(bytes),
        ("directory_command", _) => as_is::<v1::DirectoryCommand>(bytes),
        ("directory_state", _) => as_is::<v1::DirectoryState>(bytes),
        ("keys_command", _) => as_is::<v1::KeysCommand>(bytes),
        ("keys", "kmr") => as_is::<v1::KmrRecord>(bytes),
        ("keys", "connection") => as_is::<v1::ConnectionRecord>(bytes),
        ("keys", "node") => as_is::<v1::NodeRecord>(bytes),
        ("keys", "data_key") => as_is::<v1::DataKey>(bytes),
        ("keys", "closure_count") => as_is::<v1::ClosureCount>(bytes),
        ("keys", "token") => as_is::<v1::TokenRecord>(bytes),
        ("keys", "token_count") => as_is::<v1::TokenCount>(bytes),
        ("keys", "device_access") => as_is::<v1::DeviceAccess>(bytes),
        ("registry", "audit") => as_is::<v1::AuditRecord>(bytes),
        ("registry", "device") => as_is::<v1::DeviceRecord>(bytes),
        ("registry", "dtls") => as_is::<v1::DtlsSession>(bytes),
        ("registry", "history") => as_is::<v1::DeviceHistory>(bytes),
        ("registry", "login") => as_is::<v1::LoginPointer>(bytes),
        ("registry", "notice") => as_is::<v1::DeviceNotice>(bytes),
        ("registry", "presets") => as_is::<v1::Presets>(bytes),
        ("registry", "result") => as_is::<v1::CampaignResult>(bytes),
        ("registry", "secret") => as_is::<v1::DeviceSecret>(bytes),
        ("registry", "tally") => as_is::<v1::CampaignTally>(bytes),
        ("log_id", _) => as_is::<v1::LogId>(bytes),
        ("vote", _) => as_is::<v1::Vote>(bytes),
        ("stored_membership", _) => as_is::<v1::StoredMembership>(bytes),
        ("snapshot_meta", _) => as_is::<v1::SnapshotMeta>(bytes),
        _ => panic!("unknown golden file {name}"),
    }
}

#[test]
fn a_field_of_a_later_release_is_not_ignored() {
    for name in ["command.create", "command.expire", "directory_command.drain", "keys_command.sweep"] {
        let files = files::of_all_releases();
        let known = octets(&files[env!("CARGO_PKG_VERSION")][&format!("{name}.hex")]);
        assert_eq!(read(name, known.clone()), Ok(()), "{name}");
        // Field 2000, a varint.
        let newer = [known.as_ref(), &[0x80, 0x7d, 1]].concat().into();
        assert!(matches!(read(name, newer), Err(ConversionError::Newer(_))), "{name}");
    }
}

/// Every file belongs to a message above.
#[test]
fn the_directory_holds_exactly_the_golden_files() {
    let mut expected: BTreeSet<String> =
        operations().iter().chain(&onem2m::operations()).map(|(n, _)| format!("command.{n}")).collect();
    expected.extend(records().iter().chain(&onem2m::records()).map(|(n, _)| format!("record.{n}")));
    expected.extend(keys_commands().iter().map(|(n, _)| format!("keys_command.{n}")));
    expected.extend(
        [
            "reply",
            "entry.blank",
            "entry.normal",
            "entry.membership",
            "entry.features",
            "log_id",
            "vote",
            "stored_membership",
            "snapshot_meta",
            "directory_state",
            "directory_state.changed",
            "directory_command.place",
            "directory_command.drain",
            "directory_command.remove",
            "directory_command.leave",
            "directory_state.left",
            "directory_command.give_up",
            "directory_command.enable",
            "directory_state.features",
            "directory_command.found",
            "directory_command.upsert_member",
            "directory_command.found_keys",
            "directory_state.keys",
            "directory_state.restored",
            "directory_state.split",
            "directory_command.plan_split",
            "directory_command.plan_splits",
            "directory_command.place_many",
            "directory_command.part",
            "directory_command.plan_merge",
            "directory_command.merge",
            "directory_command.end_merge",
            "directory_command.cancel_merge",
            "directory_state.merged",
            "part",
            "part.close",
            "part.reopen",
            "part.take",
            "territory.closed",
            "territory.taking",
            "territory.copying",
            "territory.copied",
            "territory.parted",
            "territory.removing",
            "keys.token",
            "keys.token_count",
            "keys.kmr",
            "keys.connection",
            "keys.node",
            "keys.data_key",
            "keys.closure_count",
            "keys.device_access",
            "registry.audit",
            "registry.device",
            "registry.dtls",
            "registry.history",
            "registry.login",
            "registry.notice",
            "registry.presets",
            "registry.result",
            "registry.secret",
            "registry.tally",
        ]
        .map(str::to_owned),
    );
    let all = files::of_all_releases();
    let found = all[env!("CARGO_PKG_VERSION")].keys().filter_map(|name| name.strip_suffix(".hex"));
    let found: BTreeSet<String> = found.map(str::to_owned).collect();
    assert_eq!(found, expected);
}

fn operations() -> Vec<(&'static str, Operation)> {
    let path = || Path::parse("applications/meterReader/containers/DATA").expect("a path");
    let conditions = || Conditions {
        if_match: vec!["v1".to_owned(), "*".to_owned()],
        if_none_match: vec!["v2".to_owned()],
        if_modified_since: Some(AT),
        if_unmodified_since: Some(Timestamp(-1)),
    };
    let representation = every_value;
    vec![
        (
            "create",
            Operation::Create {
                path: path(),
                representation: representation(),
                notify_media: NotifyMedia::Json,
            },
        ),
        (
            "create_instance",
            Operation::CreateInstance {
                container: path(),
                id: Some("ci-1".to_owned()),
                representation: representation(),
                readings: None,
            },
        ),
        (
            "create_instance_unnamed",
            Operation::CreateInstance {
                container: path(),
                id: None,
                representation: instance_as_sent(),
                readings: None,
            },
        ),
        (
            "create_instance_with_readings",
            Operation::CreateInstance {
                container: path(),
                id: None,
                representation: instance_as_sent(),
                readings: Some(NewReadings { span: Some(SPAN), once: true, is_retained: true }),
            },
        ),
        ("store_notify", Operation::StoreNotify { container: path(), instances: vec![instance_as_sent()] }),
        (
            "store_notify_instances",
            Operation::StoreNotify {
                container: path(),
                instances: vec![instance_as_sent(), instance_as_sent()],
            },
        ),
        ("store_notify_forwarded", {
            let mut instance = instance_as_sent();
            banyan_model::forwarded::mark(&mut instance, Some(SPAN));
            Operation::StoreNotify { container: path(), instances: vec![instance] }
        }),
        (
            "update",
            Operation::Update { path: path(), representation: representation(), conditions: conditions() },
        ),
        (
            "update_attribute",
            Operation::UpdateAttribute {
                path: path(),
                attribute: "maxNrOfInstances",
                value: Value::Long(-5),
                conditions: conditions(),
            },
        ),
        (
            "enqueue",
            Operation::Enqueue {
                channel: channel(),
                message: notify_body(),
                limits: QueueLimits { entries_max: 1_000, octets_max: 300 },
            },
        ),
        (
            "aggregate",
            Operation::Aggregate {
                path: channel(),
                representation: representation(),
                creator: Entity("/m2m/applications/na".to_owned()),
                notify_media: NotifyMedia::Json,
            },
        ),
        ("taken", Operation::Taken { channel: channel(), sequence: 300 }),
        ("defer", Operation::Defer(deferral())),
        ("defer_to_another_scl", Operation::Defer(storing())),
        (
            "answered",
            Operation::Answered { place: place(), sequence: 300, answer: Bytes::from_static(b"answer") },
        ),
        (
            "edit_attribute_add",
            Operation::EditAttribute {
                path: path(),
                attribute: "searchStrings",
                at: Vec::new(),
                edit: Edit::Add(Value::Text("x".to_owned())),
                conditions: conditions(),
            },
        ),
        (
            "edit_attribute_put",
            Operation::EditAttribute {
                path: path(),
                attribute: "announceTo",
                at: vec!["activated".to_owned()],
                edit: Edit::Put(Value::Bool(true)),
                conditions: Conditions::default(),
            },
        ),
        (
            "edit_attribute_remove",
            Operation::EditAttribute {
                path: path(),
                attribute: "searchStrings",
                at: vec!["a/b".to_owned()],
                edit: Edit::Remove,
                conditions: Conditions::default(),
            },
        ),
        ("delete", Operation::Delete { path: path(), conditions: Conditions::default() }),
        (
            "update_members",
            Operation::UpdateMembers {
                group: path(),
                verified: VerifiedMembers {
                    members: vec!["/m2m/containers/c".to_owned()],
                    member_type: Some("MIXED".to_owned()),
                    validated: true,
                },
                conditions: conditions(),
            },
        ),
        (
            "add_member",
            Operation::AddMember {
                group: path(),
                member: "/m2m/containers/c".to_owned(),
                member_type: Some("MIXED".to_owned()),
                validated: true,
                conditions: conditions(),
            },
        ),
        (
            "remove_members",
            Operation::RemoveMembers { group: path(), members: vec!["/m2m/containers/c".to_owned()] },
        ),
        ("expire", Operation::Expire),
        (
            "acknowledge",
            Operation::Acknowledge { queue: path().child("subscriptions").child("s"), up_to: 300 },
        ),
        (
            "end_subscription",
            Operation::EndSubscription { path: path(), final_status: Some(StatusCode::Expired) },
        ),
        (
            "execute_command",
            Operation::Execute(Execution::Command {
                path: path().child("execInstances").child("x"),
                representation: {
                    let mut instance = Representation::new(ResourceType::ExecInstance);
                    instance.set("execStatus", Value::Text("INITIATED".into()));
                    instance
                },
            }),
        ),
        ("execute_cancel", Operation::Execute(Execution::Cancel { path: path() })),
        ("execute_action", Operation::Execute(Execution::Action { path: path(), attribute: "reboot" })),
        ("end_subscription_silently", Operation::EndSubscription { path: path(), final_status: None }),
        (
            "announcement_stands",
            Operation::AnnouncementDone {
                path: path(),
                sequence: 300,
                scl: "gw1".to_owned(),
                done: AnnouncementOutcome::Stands(standing()),
            },
        ),
        (
            "announcement_refused",
            Operation::AnnouncementDone {
                path: path(),
                sequence: 300,
                scl: "gw1".to_owned(),
                done: AnnouncementOutcome::Refused,
            },
        ),
        (
            "add_dependent",
            Operation::AddDependent(Dependent { resource: path(), right: right(), shard: ShardId(16) }),
        ),
        (
            "collection_changed",
            Operation::CollectionChanged {
                collection: "applications",
                shard: ShardId(16),
                sequence: 300,
                at: AT,
            },
        ),
    ]
}

fn right() -> Path {
    Path::parse("accessRights/r").expect("a path")
}

fn channel() -> Path {
    Path::parse("applications/a%20b/notificationChannels/nc").expect("a path")
}

fn notify_body() -> Struct {
    let status = ("statusCode", Value::Text("STATUS_OK".to_owned()));
    let bytes = Bytes::from_static(b"<m2m:container/>");
    let representation = Value::Binary { content_type: Some("application/xml".to_owned()), bytes };
    Struct { name: "Notify", fields: vec![status, ("representation", representation)] }
}

fn records() -> Vec<(&'static str, Record)> {
    let path = || Path::parse("containers/a%20b").expect("a path");
    let instance = || Instance {
        extras: Vec::new(),
        id: "ci-1".to_owned(),
        sequence: 300,
        creation_time: AT,
        last_modified_time: Timestamp(AT.0 + 1),
        delay_tolerance: Some(Timestamp(AT.0 + 2)),
        search_strings: vec!["unit/celsius".to_owned(), String::new()],
        content_types: vec!["text/plain".to_owned()],
        content_size: 4,
        content: Content {
            content_type: Some("text/plain".to_owned()),
            bytes: Bytes::from_static(b"21.5"),
            form: ContentForm::Text,
        },
        span: None,
        behind: None,
        is_retained: false,
    };
    let notify_of = |creator: Option<&str>, notification| {
        Record::Outbox(OutboxEntry {
            queue: path().child("subscriptions").child("s"),
            sequence: 300,
            at: AT,
            trace: None,
            message: Promise::Notify {
                contact: "http://na.example.org:9000/notify".to_owned(),
                creator: creator.map(str::to_owned),
                media: NotifyMedia::Json,
                hops: 0,
                notification,
            },
        })
    };
    let notify = |notification| notify_of(None, notification);
    vec![
        (
            "resource",
            Record::Resource(Resource {
                path: path(),
                representation: every_value(),
                creator: "/m2m/applications/meterReader".to_owned(),
                version: 300,
                subscriptions: 2,
                notify_media: NotifyMedia::Json,
            }),
        ),
        (
            "instances",
            Record::Instances(InstancesState {
                count: 1,
                bytes: 2,
                next: 300,
                oldest: 4,
                latest: 299,
                creation_time: AT,
                last_modified_time: Timestamp(AT.0 + 1),
                version: 5,
                subscriptions: 6,
                newest_reading: None,
                late: LateGroups::default(),
            }),
        ),
        (
            "instances_with_readings",
            Record::Instances(InstancesState {
                newest_reading: Some(AT),
                late: LateGroups(0x1001),
                ..InstancesState::default()
            }),
        ),
        ("instance", Record::Instance(instance())),
        (
            "instance_with_readings",
            Record::Instance(Instance {
                span: Some(SPAN),
                behind: Some(AT),
                is_retained: true,
                ..instance()
            }),
        ),
        ("pointer", Record::Pointer(300)),
        ("outbox_representation", notify(Notification::Representation(every_value()))),
        ("outbox_instance", notify(Notification::Instance(instance()))),
        (
            "outbox_attribute",
            notify(Notification::Attribute {
                name: "searchStrings".into(),
                value: Value::List(vec!["a".into()]),
            }),
        ),
        ("outbox_meta_data", notify(Notification::MetaData(instance().without_content()))),
        ("outbox_stored", notify(Notification::Stored { sequences: vec![7, 9], octets: 300 })),
        ("outbox_present", notify(Notification::Present { up_to: 9 })),
        ("outbox_member", notify(Notification::Member { notify: notify_body(), octets_before: 300 })),
        ("outbox_bare", notify(Notification::Bare)),
        ("outbox_of_creator", notify_of(Some("/m2m/applications/na"), Notification::Bare)),
        (
            "outbox_of_hops",
            Record::Outbox(OutboxEntry {
                queue: path(),
                sequence: 300,
                at: AT,
                trace: None,
                message: Promise::Notify {
                    contact: "/m2m/containers/c/contentInstances".to_owned(),
                    creator: None,
                    media: NotifyMedia::Xml,
                    hops: 3,
                    notification: Notification::Bare,
                },
            }),
        ),
        ("outbox_collection", notify(Notification::Collection)),
        ("outbox_timed_out", notify(Notification::TimedOut("too late".into()))),
        ("outbox_final", notify(Notification::Final(StatusCode::Deleted))),
        (
            "outbox_collection_changed",
            Record::Outbox(OutboxEntry {
                queue: Path::parse("applications").expect("a path"),
                sequence: 1,
                at: AT,
                trace: None,
                message: Promise::CollectionChanged { collection: "applications" },
            }),
        ),
        (
            "outbox_announce",
            Record::Outbox(OutboxEntry {
                queue: path(),
                sequence: 1,
                at: AT,
                trace: None,
                message: Promise::Announce,
            }),
        ),
        (
            "outbox_right_changed",
            Record::Outbox(OutboxEntry {
                queue: Dependent { resource: path(), right: right(), shard: ShardId(16) }.queue(),
                sequence: 1,
                at: AT,
                trace: None,
                message: Promise::RightChanged,
            }),
        ),
        (
            "announced",
            Record::Announced(AnnouncementRecord {
                resource_type: ResourceType::Container,
                entity: "/m2m/applications/meterReader".to_owned(),
                at: vec![
                    Announcement { scl: "gw1".to_owned(), stands: Some(standing()) },
                    Announcement { scl: "gw2".to_owned(), stands: None },
                ],
            }),
        ),
        ("reply", Record::Reply(Bytes::from_static(b"\x08\x02reply"))),
        ("session", Record::Session { last_used: AT, acked_below: 298, highest: 301 }),
        ("due", Record::Due { path: path() }),
        ("listed", Record::Listed { slot: Slot(0x0123_4567_89ab_cdef) }),
        ("channel", Record::Channel(ChannelState { next: 300, waiting: 2, octets: 1_000 })),
        ("queued", Record::Queued(QueuedMessage { at: AT, message: notify_body() })),
        (
            "outbox_carry_out",
            Record::Outbox(OutboxEntry {
                queue: place(),
                sequence: 1,
                at: AT,
                trace: None,
                message: Promise::CarryOut { request: Bytes::from_static(b"request") },
            }),
        ),
        (
            "outbox_answer",
            Record::Outbox(OutboxEntry {
                queue: place(),
                sequence: 1,
                at: AT,
                trace: None,
                message: Promise::Answer,
            }),
        ),
        ("deferred", Record::Deferred(deferred())),
        ("stored_for_another_scl", Record::Deferred(stored())),
        ("kept", Record::Kept(RequestTotals { entries: 2, octets: 1_000, next: 300 })),
    ]
}

fn place() -> Path {
    deferred::place(&Entity("/m2m/applications/meterReader".to_owned()), "9001")
}

fn deferral() -> Deferral {
    Deferral {
        note: Bytes::new(),
        place: place(),
        request: Bytes::from_static(b"request"),
        digest: 0x0123_4567_89ab_cdef,
        contact: Some("http://dash.example.org/async".to_owned()),
        media: NotifyMedia::Json,
        lifetime_ms: 300_000,
        keep_until: None,
        storing: None,
        limits: Limits {
            entity: QueueLimits { entries_max: 10, octets_max: 20 },
            shard: QueueLimits { entries_max: 30, octets_max: 40 },
        },
    }
}

fn deferred() -> DeferredRequest {
    DeferredRequest {
        note: Bytes::new(),
        entity: "/m2m/applications/meterReader".to_owned(),
        at: AT,
        number: 300,
        digest: 0x0123_4567_89ab_cdef,
        contact: Some("http://dash.example.org/async".to_owned()),
        media: NotifyMedia::Json,
        lifetime_ms: 300_000,
        keep_until: None,
        forwarding: None,
        octets: 6,
        answer: Some(Bytes::from_static(b"answer")),
        expires: Some(AT),
    }
}

fn forwarding() -> ForwardingTerms {
    ForwardingTerms { target: "http://gw1.example.org".to_owned(), rcat: Rcat::ALL[3], deadline: AT }
}

fn storing() -> Deferral {
    let limits = QueueLimits { entries_max: 50, octets_max: 60 };
    Deferral {
        keep_until: Some(AT),
        storing: Some(StorageTerms { forwarding: forwarding(), limits }),
        ..deferral()
    }
}

fn stored() -> DeferredRequest {
    DeferredRequest {
        keep_until: Some(AT),
        forwarding: Some(forwarding()),
        answer: None,
        expires: None,
        ..deferred()
    }
}

fn standing() -> LiveAnnouncement {
    LiveAnnouncement {
        uri: "http://gw1.example.org/m2m/scls/nscl/containers/DATAAnnc".to_owned(),
        digest: 0x0123_4567_89ab_cdef,
        expiration: Some(AT),
    }
}

/// Returns a representation with a value of every kind, which no real resource type has.
fn every_value() -> Representation {
    let element = Element {
        namespace: "urn:vendor".to_owned(),
        name: "outer".to_owned(),
        attributes: vec![("unit".to_owned(), "C".to_owned())],
        children: vec![Element {
            name: "inner".to_owned(), text: "21.5 é".to_owned(), ..Element::default()
        }],
        text: String::new(),
    };
    let reference = |id: &str| NamedReference { id: id.to_owned(), uri: format!("/m2m/containers/{id}") };
    let duration = |negative| XsdDuration { negative, months: 14, millis: 93_784_500 };
    let permission = Struct {
        name: "PermissionType",
        fields: vec![("id", Value::Text("p1".to_owned())), ("permissionFlags", Value::Empty)],
    };
    Representation {
        resource_type: ResourceType::Container,
        attributes: vec![
            ("id", Value::Text("DATA é".to_owned())),
            ("expirationTime", Value::Datetime(AT)),
            ("creationTime", Value::Datetime(Timestamp(-62_135_596_800_000))),
            ("maxInstanceAge", Value::Duration(duration(false))),
            ("tolerableDelay", Value::Duration(duration(true))),
            ("activated", Value::Bool(false)),
            ("maxNrOfInstances", Value::Long(-1)),
            ("maxByteSize", Value::Long(i64::MAX)),
            (
                "representation",
                Value::Binary {
                    content_type: Some("application/xml".to_owned()),
                    bytes: Bytes::from_static(b"<a/>"),
                },
            ),
            (
                "groupRequestIdentifier",
                Value::Binary { content_type: None, bytes: Bytes::from_static(b"\xa5") },
            ),
            ("searchStrings", Value::List(vec!["type/temperature".to_owned(), String::new()])),
            ("latest", Value::Reference(reference("c1"))),
            ("containerCollection", Value::References(vec![reference("c1"), reference("c2")])),
            (
                "content",
                Value::Content(Content {
                    content_type: None,
                    bytes: Bytes::from_static(b"\x00\xff"),
                    form: ContentForm::Binary,
                }),
            ),
            ("permissions", Value::Struct(permission)),
            (
                "contentInstance",
                Value::Resource(Box::new(Representation {
                    resource_type: ResourceType::ContentInstance,
                    attributes: vec![("contentSize", Value::Long(0))],
                })),
            ),
            ("contentInstanceCollection", Value::Empty),
            ("originalMO", Value::Any(element)),
        ],
    }
}

fn instance_as_sent() -> Representation {
    let mut representation = Representation::new(ResourceType::ContentInstance);
    representation.set(
        "content",
        Value::Content(Content {
            content_type: Some("text/plain".to_owned()),
            bytes: Bytes::from_static(b"21.5"),
            form: ContentForm::Text,
        }),
    );
    representation
}

fn message<M: Message + Default + PartialEq + std::fmt::Debug>(name: &str, message: &M) -> M {
    let bytes = check(name, message.encode_to_vec().into());
    let read = M::decode(bytes).expect("just compared");
    assert_eq!(&read, message, "{name}");
    read
}

/// Compares bytes with the golden file and returns them.
fn check(name: &str, bytes: Bytes) -> Bytes {
    let lines: Vec<String> =
        bytes.chunks(32).map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect()).collect();
    let written = format!("{}\n", lines.join("\n"));
    files::check(&format!("{name}.hex"), &written);
    octets(&written)
}

/// Parses hexadecimal digits.
pub(super) fn octets(hex: &str) -> Bytes {
    let digits: Vec<u8> = hex.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let byte = |pair: &[u8]| {
        let pair = std::str::from_utf8(pair).expect("hex digits");
        u8::from_str_radix(pair, 16).expect("hex digits")
    };
    digits.chunks(2).map(byte).collect::<Vec<u8>>().into()
}
