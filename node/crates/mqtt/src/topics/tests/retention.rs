//! Retention rules.

use super::*;

/// Returns the number of instances, the age in days, and whether there are readings.
fn retention(settings: &str, topic: &str) -> (u64, u64, bool) {
    let retention = client(&topics(settings), HOME).place_unchecked(topic).unwrap().unwrap().retention;
    (retention.instances_max, retention.age_seconds_max / 86_400, retention.has_readings)
}

#[test]
fn logs_lists_and_sparkplug_births_have_their_own_defaults() {
    for (topic, expected) in [
        ("tele/plug", (0, 90, true)),
        ("cellar/debug", (10, 90, false)),
        ("cellar/debug/x", (0, 90, true)),
        ("zigbee2mqtt/bridge/devices", (10, 90, false)),
        ("spBv1.0/g/NBIRTH/n", (1_000, 0, true)),
        ("spBv1.0/g/DBIRTH/n/d", (1_000, 0, true)),
        ("spBv1.0/g/NDATA/n", (0, 90, true)),
        ("$sparkplug/certificates/spBv1.0/g/NBIRTH/n", (1, 0, false)),
    ] {
        assert_eq!(retention("age_days_max = 90", topic), expected, "{topic}");
        assert_eq!(retention("", topic), (expected.0, 0, expected.2), "{topic} has no age limit by default");
    }
}

#[test]
fn the_first_rule_that_matches_the_published_topic_applies() {
    let settings = r##"
        age_days_max = 30
        topics = [{ from = "cmnd/#", to = "commands/#" }]
        keep = [
            { topics = "cmnd/#", instances_max = 5, readings = false },
            { topics = "+/debug", age_days_max = 0 },
            { topics = "#", age_days_max = 7 },
        ]"##;
    for (topic, expected) in [
        ("cmnd/debug", (5, 30, false)),
        ("cellar/debug", (0, 0, true)),
        ("commands/a", (0, 7, true)),
        ("spBv1.0/g/NBIRTH/n", (0, 7, true)),
        ("$sparkplug/certificates/a", (1, 0, false)),
    ] {
        assert_eq!(retention(settings, topic), expected, "{topic}");
    }
    let error = parse(r#"keep = [{ topics = "a+" }]"#).unwrap_err();
    assert_eq!(error.to_string(), r#"mqtt.keep.topics: "a+": a wildcard must be a whole level"#);
}
