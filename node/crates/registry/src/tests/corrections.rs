//! An operator corrects or undoes an earlier change.

use super::*;
use crate::{history, search::Subject};
use v1::LoginKind;

impl Shard {
    fn put_with(&mut self, put: v1::PutDevice) -> v1::RegistryResult {
        self.run("a", Kind::Put(Box::new(v1::PutDevice { protocol: "mqtt".to_owned(), ..put })))
    }

    fn import_model(&mut self, model: &str) -> String {
        self.put_with(v1::PutDevice { facts: vec![value("model", model)], ..Default::default() });
        values::get(&self.record("a").facts, "model").unwrap().to_owned()
    }

    fn report_model(&mut self, model: &str) {
        let facts = vec![value("model", model)];
        let reported = Some(v1::ReportedValues { values: facts.clone(), texts: Vec::new() });
        self.report("a", v1::DeviceReport { facts, reported, ..Default::default() });
    }

    fn contact(&mut self) {
        self.run(
            "a",
            Kind::Contact(v1::DeviceContact { protocol: "mqtt".to_owned(), at_ms: 7, online_ms: None }),
        );
    }
}

#[test]
fn an_import_replaces_the_facts_that_the_device_has_not_reported() {
    let mut shard = Shard::default();
    shard.import_model("HG1");
    assert_eq!(shard.import_model("HG-1"), "HG-1");
    shard.contact();
    assert_eq!(shard.import_model("HG-2"), "HG-2");
    assert_eq!(shard.candidates(&texts(&["model=HG-2"])), ["a"]);
    shard.report_model("HG-2");
    assert_eq!(shard.import_model("HG-3"), "HG-2");
}

#[test]
fn a_shard_with_replicas_of_the_previous_release_keeps_its_rule_for_facts() {
    let mut shard = Shard { is_mixed: true, ..Shard::default() };
    shard.import_model("HG1");
    assert_eq!(shard.import_model("HG-1"), "HG1");
    assert_eq!(shard.record("a").imported_facts, 0);
    shard.is_mixed = false;
    assert_eq!(shard.import_model("HG-1"), "HG-1");
}

#[test]
fn an_import_corrects_or_reports_the_facts_of_a_device_that_the_previous_release_has_seen() {
    let mut shard = Shard { is_mixed: true, ..Shard::default() };
    shard.import_model("HG1");
    shard.contact();
    shard.is_mixed = false;
    assert_eq!(shard.import_model("HG-1"), "HG-1");
    shard.report_model("HG-2");
    let put = |model| v1::PutDevice { facts: vec![value("model", model)], ..Default::default() };
    assert_eq!([put("HG-1"), put("HG-2")].map(|put| shard.put_with(put).reason), ["model=HG-2", ""]);
}

#[test]
fn an_import_that_rotates_brings_back_the_factory_key() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Lwm2m, "factory", PutMode::Import);
    shard.put("a", Protocol::Lwm2m, "mistake", PutMode::Add);
    assert_eq!(shard.put("a", Protocol::Lwm2m, "factory", PutMode::Import), RegistryStatus::Unchanged);
    assert_eq!(shard.put("a", Protocol::Lwm2m, "factory", PutMode::ImportRotating), RegistryStatus::Changed);
    assert_eq!(shard.passwords("a"), ["factory", "", ""]);
    assert_eq!(
        shard.put("a", Protocol::Lwm2m, "factory", PutMode::ImportRotating),
        RegistryStatus::Unchanged
    );
}

#[test]
fn a_new_secret_can_leave_a_block_in_place() {
    for keeps_block in [true, false] {
        let mut shard = Shard::default();
        shard.put("a", Protocol::Mqtt, "leaked", PutMode::Import);
        shard.run("a", Kind::Block(v1::BlockDevice::default()));
        let mode = PutMode::Add.into();
        shard.put_with(v1::PutDevice { secret: secret("new"), mode, keeps_block, ..Default::default() });
        assert_eq!(shard.passwords("a"), ["new", "", ""]);
        assert_eq!(shard.record("a").is_blocked, keeps_block);
    }
}

#[test]
fn a_certificate_is_removed_only_if_another_credential_remains() {
    let mut shard = Shard::default();
    let logins = Some(v1::DeviceLogins { certificate: "cn".to_owned(), ..Default::default() });
    shard.put_with(v1::PutDevice { logins, ..Default::default() });
    let removed_logins = vec![LoginKind::Certificate.into()];
    let removal = v1::PutDevice { mode: PutMode::Add.into(), removed_logins, ..Default::default() };
    assert!(shard.put_with(removal.clone()).reason.contains("no credential left"));
    assert_eq!(
        shard.put_with(v1::PutDevice { secret: secret("new"), ..removal }).status(),
        RegistryStatus::Changed
    );
    assert_eq!(shard.record("a").logins.unwrap_or_default().certificate, "");
}

#[test]
fn an_edit_keeps_the_other_parts_of_a_preset() {
    let mut shard = Shard::default();
    let values = vec![value("a", "1"), value("b", "2")];
    let preset = v1::Preset { name: "p".to_owned(), conditions: texts(&["name=one"]), percent: 10, values };
    shard.run("p", Kind::PutPreset(preset.clone()));
    let edit = |removed: &[&str]| {
        let values = Some(v1::EditValues { set: vec![value("c", "3")], removed: texts(removed) });
        Kind::EditPreset(v1::EditPreset { percent: Some(50), values, ..Default::default() })
    };
    assert_eq!(shard.run("q", edit(&[])).status(), RegistryStatus::NotFound);
    assert!(shard.run("p", edit(&["x"])).reason.contains("no such value"));
    assert_eq!(shard.run("p", edit(&["a"])).status(), RegistryStatus::Changed);
    let expected = v1::Preset { percent: 50, values: vec![value("b", "2"), value("c", "3")], ..preset };
    assert_eq!(records::presets(&shard.memory, 0).unwrap().presets, [expected]);
}

#[test]
fn a_device_that_is_added_again_has_no_history() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "x", PutMode::Import);
    let events = vec![history::event(v1::DeviceEventCause::WrongSecret, "", "192.0.2.1".to_owned(), 1)];
    let earlier = v1::DeviceHistory { created_ms: shard.record("a").created_ms, events };
    shard.run("a", Kind::History(earlier.clone()));
    assert_eq!(records::history(&shard.memory, &shard.record("a")).unwrap(), earlier);
    shard.run("a", Kind::Delete(v1::DeleteDevice::default()));
    assert_eq!(
        records::get::<v1::DeviceHistory, _>(&shard.memory, &records::history_key("a")).unwrap(),
        None
    );
    shard.put("a", Protocol::Mqtt, "y", PutMode::Import);
    assert_eq!(shard.run("a", Kind::History(earlier)).status(), RegistryStatus::NotFound);
}

#[test]
fn a_registered_device_that_is_silent_counts_as_inactive() {
    let record = &record("meter", Protocol::Lwm2m);
    let subject = Subject {
        record,
        is_online: true,
        contact_ms: 5,
        presets: &presets(&[]),
        history: &[],
        campaigns: &[],
        now_ms: 9,
    };
    let all = Selector::parse(&[]).unwrap();
    assert!(subject.matches(&all, Some(5)) && !subject.matches(&all, Some(4)));
}

#[test]
fn the_credentials_in_a_url_are_masked() {
    for (url, masked) in [
        (
            "url=https://ada:hunter2@files.example.com/a@b?sig=hunter2",
            "url=https://***@files.example.com/a@b?***",
        ),
        ("url=https://files.example.com/2.0", "url=https://files.example.com/2.0"),
        ("where site!=a?b", "where site!=a?b"),
    ] {
        assert_eq!(values::without_url_secrets(url), masked);
    }
}
