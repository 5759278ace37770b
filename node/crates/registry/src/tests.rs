//! Tests of the state machine, the search and the presets, on a shard in memory.

mod bootstrap;
mod campaigns;
mod corrections;
mod dtls;
mod in_sync;
mod secret_values;

use crate::{
    Protocol, Selector,
    apply::{self, Place},
    audit, documents,
    presets::{self, Presets},
    records,
    search::{self, Position},
    show,
    values::{self, value},
};
use banyan_model::{Body, RequestId, Scl, Timestamp, apply::Journal, memory::Memory, path::Slot};
use banyan_proto::v1::{self, PresetState, PutMode, RegistryStatus, registry_operation::Kind};
use proptest::prelude::*;
use prost::Message;

pub(crate) fn scl() -> Scl {
    Scl { id: "nscl".to_owned(), base: "/m2m".to_owned(), authorities: Vec::new(), founded_at: Timestamp(1) }
}

#[derive(Default)]
struct Shard {
    memory: Memory,
    journal: Journal,
    now_ms: i64,
    /// True until the shard uses the feature `fleet-operations`.
    is_mixed: bool,
}

impl Shard {
    /// Applies an audited operation, one millisecond after the previous one.
    fn run(&mut self, name: &str, kind: Kind) -> v1::RegistryResult {
        self.now_ms += 1;
        let batch = v1::RegistryBatch {
            operations: vec![v1::RegistryOperation { name: name.to_owned(), kind: Some(kind) }],
            audit: Some(v1::AuditRecord { id: self.now_ms.cast_unsigned(), ..Default::default() }),
            has_fleet_operations: !self.is_mixed,
            ..Default::default()
        };
        let place = Place { scl: &scl(), at: Timestamp(self.now_ms), owns: &|_| true };
        let outcome =
            apply::apply(&self.memory, place, RequestId::default(), batch, &mut self.journal).unwrap();
        self.memory.write(outcome.changes);
        let Body::Raw { bytes, .. } = outcome.response.body else { panic!("no results") };
        v1::RegistryResults::decode(bytes).unwrap().results.remove(0)
    }

    fn put(&mut self, name: &str, protocol: Protocol, password: &str, mode: PutMode) -> RegistryStatus {
        let protocol = protocol.name().to_owned();
        let put =
            v1::PutDevice { protocol, secret: secret(password), mode: mode.into(), ..Default::default() };
        self.run(name, Kind::Put(Box::new(put))).status()
    }

    fn label(&mut self, name: &str, key: &str, text: &str) -> RegistryStatus {
        self.run(name, Kind::Label(v1::EditValues { set: vec![value(key, text)], removed: Vec::new() }))
            .status()
    }

    fn report(&mut self, name: &str, report: v1::DeviceReport) {
        let protocol = self.record(name).protocol;
        self.run(name, Kind::Report(v1::DeviceReport { protocol, ..report }));
    }

    fn record(&self, name: &str) -> v1::DeviceRecord {
        records::device(&self.memory, name).unwrap().unwrap()
    }

    /// Returns the current, the next and the factory password.
    fn passwords(&self, name: &str) -> [String; 3] {
        let v1::DeviceRecord { current, next, factory, .. } = self.record(name);
        [current, next, factory].map(|one| String::from_utf8(one.unwrap_or_default().digest.into()).unwrap())
    }

    /// Returns the names of all records that a search reads.
    fn candidates(&self, conditions: &[String]) -> Vec<String> {
        let selector = Selector::parse(conditions).unwrap();
        let mut names = Vec::new();
        let mut from = Some(Position::new(Slot(0), String::new()));
        while let Some(position) = from {
            let (found, next) = search::step(&self.memory, &selector, &[], position).unwrap();
            names.extend(found.into_iter().map(|record| record.name));
            from = next;
        }
        names.sort();
        names
    }

    fn audit(&self) -> Vec<v1::AuditRecord> {
        let search = v1::AuditSearch { until_ms: i64::MAX, limit: 100, ..Default::default() };
        audit::search(&self.memory, &search).unwrap().records
    }
}

/// Returns a secret whose digest is the password.
fn secret(password: &str) -> Option<v1::NewSecret> {
    let sealed = v1::SealedSecret { digest: password.as_bytes().to_vec().into(), ..Default::default() };
    Some(v1::NewSecret { kind: Some(v1::new_secret::Kind::Sealed(sealed)) })
}

fn confirm(password: &str) -> Kind {
    Kind::Confirm(password.as_bytes().to_vec().into())
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

fn presets(all: &[(&str, &[&str], u32, &[&str])]) -> Presets {
    let preset = |(name, conditions, percent, words): &(&str, &[&str], u32, &[&str])| v1::Preset {
        name: (*name).to_owned(),
        conditions: texts(conditions),
        percent: *percent,
        values: words.iter().map(|word| values::parse(word).unwrap()).collect(),
    };
    Presets::try_from(v1::Presets {
        version: 1,
        presets: all.iter().map(preset).collect(),
        ..Default::default()
    })
    .unwrap()
}

fn record(name: &str, protocol: Protocol) -> v1::DeviceRecord {
    v1::DeviceRecord { name: name.to_owned(), protocol: protocol.name().to_owned(), ..Default::default() }
}

#[test]
fn a_repeated_import_undoes_neither_a_rotation_nor_a_block() {
    let mut shard = Shard::default();
    assert_eq!(shard.put("a", Protocol::Mqtt, "factory", PutMode::Import), RegistryStatus::Created);
    shard.run("a", Kind::Rotate(v1::RotateSecret { secret: secret("new"), is_immediate: true }));
    shard.run("a", Kind::Block(v1::BlockDevice::default()));
    assert_eq!(shard.put("a", Protocol::Mqtt, "factory", PutMode::Import), RegistryStatus::Unchanged);
    assert_eq!(shard.put("a", Protocol::Mqtt, "other", PutMode::Import), RegistryStatus::Rejected);
    assert_eq!(shard.put("a", Protocol::Tr069, "factory", PutMode::Import), RegistryStatus::Rejected);
    assert_eq!(shard.passwords("a"), ["new", "", ""]);
    assert!(shard.record("a").is_blocked);
    assert_eq!(shard.audit().len(), 3, "only changes have a record");
}

#[test]
fn a_rotation_starts_again_after_a_factory_reset() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Tr069, "factory", PutMode::Import);
    shard.run("a", Kind::Rotate(v1::RotateSecret { secret: secret("new"), is_immediate: false }));
    assert_eq!(shard.passwords("a"), ["factory", "new", ""]);
    shard.run("a", confirm("new"));
    assert_eq!(shard.passwords("a"), ["new", "", "factory"]);
    shard.run("a", confirm("factory"));
    assert_eq!(shard.passwords("a"), ["factory", "new", ""]);
    assert!(shard.record("a").sends_next);
    assert_eq!(shard.run("a", confirm("guessed")).status(), RegistryStatus::Rejected);
}

#[test]
fn a_notice_is_kept_until_the_key_group_has_its_latest_version() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "x", PutMode::Import);
    assert_eq!(records::notices(&shard.memory, 9).unwrap(), [], "an import does not load the key group");
    shard.run("a", Kind::Block(v1::BlockDevice { revokes_keys: true }));
    let blocked = shard.record("a").version;
    shard.run("a", Kind::Unblock(true));
    shard.run("a", Kind::Notified(blocked));
    let [notice] = records::notices(&shard.memory, 9).unwrap().try_into().unwrap();
    assert!(!notice.is_blocked && notice.revokes_all && notice.version > blocked, "{notice:?}");
    shard.run("a", Kind::Notified(notice.version));
    assert_eq!(records::notices(&shard.memory, 9).unwrap(), []);
}

#[test]
fn a_restore_undoes_a_deletion_but_no_rotation() {
    for (protocol, added_again, passwords) in [
        (Protocol::Mqtt, false, ["old", "", ""]),
        (Protocol::Mqtt, true, ["old", "new", ""]),
        (Protocol::Coap, true, ["new", "", ""]),
    ] {
        let mut shard = Shard::default();
        shard.put("a", protocol, "old", PutMode::Import);
        shard.label("a", "region", "north");
        let restore = Kind::Restore(Box::new(shard.record("a")));
        shard.run("a", Kind::Delete(v1::DeleteDevice::default()));
        if added_again {
            shard.put("a", protocol, "new", PutMode::Add);
        }
        assert_eq!(shard.run("a", restore.clone()).status(), RegistryStatus::Changed);
        assert_eq!(shard.passwords("a"), passwords);
        assert_eq!(shard.candidates(&["region=north".to_owned()]), ["a"]);
        assert!(!shard.record("a").is_blocked);

        shard.run("a", Kind::Rotate(v1::RotateSecret { secret: secret("rotated"), is_immediate: true }));
        assert_eq!(shard.run("a", restore).status(), RegistryStatus::Unchanged);
        assert_eq!(shard.passwords("a"), ["rotated", "", ""]);
    }
}

#[test]
fn a_deleted_device_keeps_neither_secrets_nor_labels() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "x", PutMode::Import);
    shard.label("a", "region", "north");
    shard.run("a", Kind::Delete(v1::DeleteDevice::default()));
    assert_eq!(shard.passwords("a"), ["", "", ""]);
    assert!(shard.record("a").is_blocked && shard.candidates(&texts(&["region=north"])).is_empty());
    assert_eq!(shard.label("a", "region", "south"), RegistryStatus::NotFound);
}

#[test]
fn the_time_of_a_deletion_outlives_it_if_the_leader_has_it_recorded() {
    for (records_time, successor, is_kept) in
        [(true, Protocol::Http, true), (false, Protocol::Http, false), (true, Protocol::Tr069, false)]
    {
        let mut shard = Shard::default();
        shard.put("a", Protocol::Mqtt, "x", PutMode::Import);
        shard.run("a", Kind::Delete(v1::DeleteDevice { entity: None, records_time }));
        shard.put("a", successor, "y", PutMode::Import);
        assert_eq!(shard.record("a").deleted_ms != 0, is_kept, "{records_time} {successor}");
    }
}

#[test]
fn a_device_cannot_report_a_label() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "x", PutMode::Import);
    shard.label("a", "region", "north");
    let facts = vec![value("region", "south"), value("model", "=cmd()\u{1b}[2J")];
    shard.run(
        "a",
        Kind::Report(v1::DeviceReport { protocol: "mqtt".to_owned(), facts, ..Default::default() }),
    );
    let csv = show::csv(&[v1::DeviceView { record: Some(shard.record("a")), ..Default::default() }]);
    assert_eq!(csv.lines().nth(1), Some("a,mqtt,never-seen,,,'=cmd() [2J,,,,north"));
}

#[test]
fn a_new_audit_record_deletes_expired_ones() {
    let mut shard = Shard::default();
    shard.put("old", Protocol::Mqtt, "x", PutMode::Import);
    shard.now_ms += audit::RETENTION_MS - 10;
    shard.put("kept", Protocol::Mqtt, "x", PutMode::Import);
    assert_eq!(shard.audit().len(), 2);
    shard.now_ms += 20;
    shard.put("new", Protocol::Mqtt, "x", PutMode::Import);
    assert_eq!(shard.audit().into_iter().flat_map(|one| one.devices).collect::<Vec<_>>(), ["new", "kept"]);
}

#[test]
fn an_invalid_condition_is_rejected_with_the_cause() {
    let cases =
        [("model", "expected"), ("a==b", "single ="), ("a=*b", "only at the end"), ("state=up", "online")];
    for (condition, cause) in cases {
        let why = Selector::parse(&texts(&[condition])).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
}

#[test]
fn a_later_preset_and_the_device_itself_take_precedence() {
    let all = presets(&[
        ("a", &[], 100, &["interval=1", "name=plug-{name:2}", "/1/0/1=5"]),
        ("b", &["protocol=mqtt"], 100, &["interval=2", "level=2"]),
        ("c", &["region=south"], 100, &["interval=3"]),
    ]);
    let device =
        v1::DeviceRecord { overrides: vec![value("level", "9")], ..record("p-0042", Protocol::Mqtt) };
    assert_eq!(documents::desired(&all.desired(&device)).0, r#"{"name":"plug-42","interval":2,"level":9}"#);
}

#[test]
fn a_preset_with_a_missing_label_is_rejected_instead_of_sent_incomplete() {
    let desired = presets(&[("a", &[], 100, &["Device.X={site}"])]).desired(&record("a", Protocol::Tr069));
    assert_eq!(desired[0].state(), PresetState::Rejected);
    assert_eq!(presets::due(&desired[0], i64::MAX, true), []);
}

#[test]
fn raising_the_percentage_only_adds_devices() {
    let selected = |percent| {
        let all = presets(&[("a", &[], percent, &["x=1"])]);
        let has_values = |number: &u32| !all.desired(&record(&number.to_string(), Protocol::Mqtt)).is_empty();
        (0..1_000).filter(has_values).collect::<Vec<_>>()
    };
    let [none, few, half] = [0, 10, 50].map(selected);
    assert!(none.is_empty() && (70..130).contains(&few.len()) && (440..560).contains(&half.len()));
    assert!(few.iter().all(|number| half.contains(number)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn an_indexed_search_reads_exactly_the_matching_records(
        changes in prop::collection::vec((0..400_u32, 0..3_usize, 0..2_u32), 0..1_500),
        wanted in prop::collection::vec(0..2_u32, 1..=3),
    ) {
        const KEYS: [&str; 3] = ["a", "b", "c"];
        let mut shard = Shard::default();
        for (device, key, text) in changes {
            shard.put(&device.to_string(), Protocol::Mqtt, "x", PutMode::Import);
            shard.label(&device.to_string(), KEYS[key], &text.to_string());
        }
        let conditions: Vec<String> = KEYS.iter().zip(wanted).map(|(key, text)| format!("{key}={text}")).collect();
        let selector = Selector::parse(&conditions).unwrap();
        let mut expected = shard.candidates(&[]);
        expected.retain(|name| selector.matches_record(&shard.record(name)));
        prop_assert_eq!(shard.candidates(&conditions), expected);
    }
}
