//! `in-sync` means that the device has confirmed the current values.

use super::*;
use crate::wildcards::{self, Instances};

/// Returns the state of an MQTT device with one desired value after these messages on `reported`.
fn state_after(word: &str, reports: &[&str]) -> PresetState {
    let all = presets(&[("a", &[], 100, &[word])]);
    let mut device = record("plug", Protocol::Mqtt);
    for report in reports {
        let desired = all.desired(&device);
        documents::merge(&mut device, report.as_bytes(), &desired).unwrap();
    }
    all.desired(&device)[0].state()
}

#[test]
fn reported_values_are_merged_and_compared_exactly() {
    let long = "x".repeat(300);
    for (word, reports, is_in_sync) in [
        ("firmware=1.10", &[r#"{"firmware":"1.1"}"#][..], false),
        ("firmware=1.10", &[r#"{"firmware":1.1}"#], false),
        ("firmware=1.10", &[r#"{"firmware":"1.10"}"#], true),
        ("schema=1.10", &[r#"{"schema":"1.1"}"#], false),
        ("interval=60", &[r#"{"interval":60.0}"#], true),
        ("id=9007199254740993", &[r#"{"id":9007199254740992}"#], false),
        ("interval=60", &[r#"{"interval":60}"#, r#"{"rssi":-70}"#], true),
        ("interval=60", &[r#"{"interval":60}"#, r#"{"interval":null}"#], false),
        (&format!("url={long}a"), &[&format!(r#"{{"url":"{long}a"}}"#)], true),
        (&format!("url={long}a"), &[&format!(r#"{{"url":"{long}b"}}"#)], false),
    ] {
        assert_eq!(state_after(word, reports) == PresetState::InSync, is_in_sync, "{word} {reports:?}");
    }
}

#[test]
fn the_reason_for_an_invalid_report_quotes_no_value() {
    for (report, reason) in [
        (r#""hunter2""#, "the JSON is not an object"),
        (r#"{"a":hunter2}"#, "invalid JSON at line 1, column 6"),
    ] {
        assert_eq!(
            documents::merge(&mut record("plug", Protocol::Mqtt), report.as_bytes(), &[]).unwrap_err(),
            reason
        );
    }
}

#[test]
fn a_template_has_the_same_type_for_every_device() {
    let all = presets(&[("a", &[], 100, &["floor={floor}", "suffix={serial:4}"])]);
    for suffix in ["0417", "1417", "12E4"] {
        let facts = vec![value("serial", format!("SN{suffix}"))];
        let device =
            v1::DeviceRecord { facts, labels: vec![value("floor", "3")], ..record("plug", Protocol::Mqtt) };
        assert_eq!(
            documents::desired(&all.desired(&device)).0,
            format!(r#"{{"floor":3,"suffix":"{suffix}"}}"#)
        );
    }
}

impl Shard {
    /// Runs a session of the device `box` as the leader and an edge do, and returns the values that it sends.
    fn session(&mut self, all: &Presets, firmware: &str, fault: &str) -> Vec<String> {
        self.report(
            "box",
            v1::DeviceReport { facts: vec![value("firmware", firmware)], ..Default::default() },
        );
        let desired = all.desired(&self.record("box"));
        let outdated = presets::outdated(&self.record("box"), &desired);
        self.report("box", v1::DeviceReport { outdated, ..Default::default() });
        let mut report = v1::DeviceReport {
            presets: desired.iter().map(|one| one.preset.clone()).collect(),
            ..Default::default()
        };
        let mut sent = Vec::new();
        for source in &desired {
            for (_, text) in presets::due(source, self.now_ms, false) {
                sent.push(text);
                let preset = source.preset.clone();
                report.applied.push(v1::AppliedPreset {
                    preset,
                    digest: source.digest,
                    fault: fault.to_owned(),
                    at_ms: 0,
                });
            }
        }
        self.report("box", report);
        sent
    }
}

#[test]
fn removing_an_override_restores_the_preset() {
    const KEY: &str = "Device.WiFi.AccessPoint.1.Security.KeyPassphrase";
    let all = presets(&[("wifi", &[], 100, &[&format!("{KEY}=correct")])]);
    let mut shard = Shard::default();
    shard.put("box", Protocol::Tr069, "x", PutMode::Import);
    assert_eq!(shard.session(&all, "1", ""), ["correct"]);
    shard.run("box", Kind::Set(v1::EditValues { set: vec![value(KEY, "temporary")], removed: Vec::new() }));
    assert_eq!(shard.session(&all, "1", ""), ["temporary"]);
    shard.run("box", Kind::Set(v1::EditValues { set: Vec::new(), removed: texts(&[KEY]) }));
    assert_eq!(all.desired(&shard.record("box"))[0].state(), PresetState::Pending);
    assert_eq!(shard.session(&all, "1", ""), ["correct"]);
    assert!(shard.session(&all, "1", "").is_empty());
}

#[test]
fn rejected_values_are_sent_again_to_other_firmware() {
    let all = presets(&[("new", &[], 100, &["Device.New=on"])]);
    let mut shard = Shard::default();
    shard.put("box", Protocol::Tr069, "x", PutMode::Import);
    assert_eq!(shard.session(&all, "1", "9005"), ["on"]);
    assert!(shard.session(&all, "1", "9005").is_empty());
    assert_eq!(shard.session(&all, "2", ""), ["on"]);
}

#[test]
fn a_wildcard_stands_for_the_instances_that_no_other_value_takes() {
    let all = presets(&[
        ("a", &[], 100, &["Device.T.*.S.*.X=all", "Device.T.1.S.2.X=own", "Device.U.*.X=none"]),
        ("b", &[], 100, &["Device.T.2.S.*.X=later"]),
    ]);
    let desired = all.desired(&record("box", Protocol::Tr069));
    let expand = |instances: &dyn Fn(&str) -> Instances| {
        wildcards::expand(&presets::due(&desired[0], 0, false), &desired, instances)
    };
    assert_eq!(expand(&|_| Instances::Unknown).unknown_tables, ["Device.T.", "Device.U."]);
    let expansion = expand(&|table| {
        if table == "Device.U." { Instances::NoTable } else { Instances::Listed(texts(&["1", "2"])) }
    });
    let words: Vec<String> =
        expansion.parameters.iter().map(|(name, text)| format!("{name}={text}")).collect();
    assert_eq!(words, ["Device.T.1.S.1.X=all", "Device.T.1.S.2.X=own", "Device.U.*.X=none"]);
}
