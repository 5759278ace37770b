//! Secret values in records, templates and documents.

use super::*;
use crate::secret_values::{self, explicit};

/// Returns a secret that is "encrypted" as its text, followed by a nonce of one byte.
fn sealed(key: &str, text: &str, nonce: u8) -> v1::DeviceValue {
    let sealed = v1::SealedSecret {
        sealed: [text.as_bytes(), &[nonce]].concat().into(),
        digest: text.to_owned().into(),
    };
    v1::DeviceValue { sealed: Some(Box::new(sealed)), ..explicit(value(key, "***")) }
}

fn opened(presets: &Presets, record: &v1::DeviceRecord) -> v1::OpenedSecrets {
    let decrypt = |_: &str, secret: &v1::SealedSecret| {
        Ok(String::from_utf8_lossy(&secret.sealed[..secret.sealed.len() - 1]).into())
    };
    secret_values::open(presets, record, &presets.desired(record), decrypt).unwrap()
}

impl Shard {
    fn set_one(&mut self, value: v1::DeviceValue) -> RegistryStatus {
        self.run("a", Kind::Set(v1::EditValues { set: vec![value], removed: Vec::new() })).status()
    }
}

#[test]
fn a_repeated_secret_changes_nothing_and_an_unencrypted_one_is_rejected() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "password", PutMode::Import);
    for key in ["pin", "secret:pin"] {
        let statuses = [
            sealed(key, "one", 1),
            sealed(key, "one", 2),
            sealed(key, "two", 3),
            explicit(value(key, "plain")),
        ]
        .map(|secret| shard.set_one(secret));
        use RegistryStatus::{Changed, Rejected, Unchanged};
        assert_eq!(statuses, [Changed, Unchanged, Changed, Rejected]);
    }
    assert_eq!(shard.set_one(sealed("$secrets", "one", 1)), RegistryStatus::Rejected);
    let removed = texts(&["secret:pin"]);
    shard.run("a", Kind::Set(v1::EditValues { set: Vec::new(), removed }));
    assert_eq!((shard.record("a").secrets.len(), shard.record("a").overrides.len()), (0, 1));
}

#[test]
fn a_stored_document_only_names_secrets_and_a_masked_report_confirms_them() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Mqtt, "password", PutMode::Import);
    let presets = presets(&[("p", &[], 100, &["n=1", r#"wifi={"psk":"{secret:wifi}"}"#])]);
    assert_eq!(presets.desired(&shard.record("a"))[0].fault, "{secret:wifi}: the device has no such secret");
    shard.set_one(sealed("secret:wifi", "correct\"horse", 0));
    shard.set_one(sealed("pin", "4711", 0));
    let mut record = shard.record("a");
    let desired = presets.desired(&record);
    let (document, digest) = documents::desired(&desired);
    assert_eq!(document, r#"{"n":1,"$secrets":["wifi","pin"]}"#);
    let secrets = opened(&presets, &record);
    let whole = documents::with_secrets(document.as_bytes(), &secrets).unwrap();
    assert_eq!(whole, r#"{"n":1,"wifi":{"psk":"correct\"horse"},"pin":"4711"}"#);

    let mut report = |message: &str, secrets: &v1::OpenedSecrets| {
        let masked = documents::without_secrets(message.as_bytes(), secrets).unwrap();
        assert!(!String::from_utf8_lossy(&masked).contains("horse"));
        documents::merge(&mut record, &masked, &desired).unwrap();
        (presets.desired(&record).iter().map(v1::DesiredValues::state).collect::<Vec<_>>(), record.clone())
    };
    assert_eq!(report(&whole, &secrets).0, [PresetState::InSync; 2]);
    let (states, record) = report(r#"{"pin":"1","log":"joined with correct\"horse"}"#, &secrets);
    assert_eq!(states, [PresetState::InSync, PresetState::Pending]);
    // The device keeps a secret whose preset is deleted.
    report(r#"{"wifi":"correct horse"}"#, &opened(&Presets::default(), &record));

    shard.set_one(sealed("pin", "0815", 0));
    assert_ne!(documents::desired(&presets.desired(&shard.record("a"))).1, digest);
}

#[test]
fn a_preset_warns_if_only_reported_facts_select_the_recipients_of_a_secret() {
    for (conditions, secret, count) in [
        (&["model=M", "protocol=mqtt"][..], explicit(value("pin", "1")), 1),
        (&["model=M", "site=a"], explicit(value("pin", "1")), 0),
        (&["model=M"], value("pin", "{secret:pin}"), 0),
        (&["model=M"], value("Device.X.Password", "1"), 1),
        (&[], value("apikey", "1"), 1),
    ] {
        let preset = v1::Preset { conditions: texts(conditions), values: vec![secret], ..Default::default() };
        assert_eq!(secret_values::warnings(&preset).len(), count, "{preset:?}");
    }
}

#[test]
fn an_ordinary_value_with_the_key_of_the_list_of_secrets_reaches_its_device() {
    for (values, has_secret, expected) in [
        (&[r#"$secrets=["pin"]"#][..], false, r#"{"$secrets":["pin"] }"#),
        (&[r#"$secrets=["pin"]"#, r#"z=["a"]"#], false, r#"{"$secrets":["pin"],"z":["a"]}"#),
        (&[r#"x"$secrets=["pin"]"#], false, r#"{"x\"$secrets":["pin"]}"#),
        (&[r#"$secrets=["x"]"#], true, r#"{"$secrets":["x"],"pin":"4711"}"#),
    ] {
        let mut shard = Shard::default();
        shard.put("a", Protocol::Mqtt, "password", PutMode::Import);
        if has_secret {
            shard.set_one(sealed("pin", "4711", 0));
        }
        let presets = presets(&[("p", &[], 100, values)]);
        let record = shard.record("a");
        let (document, _) = documents::desired(&presets.desired(&record));
        let whole = documents::with_secrets(document.as_bytes(), &opened(&presets, &record));
        assert_eq!(whole.unwrap_or(document), expected);
    }
}
