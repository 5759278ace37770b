//! The keys of an LwM2M device that has a bootstrap key.

use super::*;

impl Shard {
    fn put_bootstrap(&mut self, identity: &str, key: &str, mode: PutMode) -> v1::RegistryResult {
        let put = v1::PutDevice {
            protocol: Protocol::Lwm2m.name().to_owned(),
            logins: Some(v1::DeviceLogins { bootstrap: identity.to_owned(), ..Default::default() }),
            bootstrap: Some(v1::BootstrapKey { key: secret(key), generated: secret("generated") }),
            mode: mode.into(),
            ..Default::default()
        };
        self.run("a", Kind::Put(Box::new(put)))
    }

    fn rotate_to(&mut self, key: &str) -> v1::RegistryResult {
        self.run("a", Kind::Rotate(v1::RotateSecret { secret: secret(key), is_immediate: false }))
    }

    /// Returns the current key, the next one and the bootstrap key.
    fn keys(&self) -> [String; 3] {
        let record = records::device(&self.memory, "a").unwrap().unwrap();
        [record.current, record.next, record.bootstrap]
            .map(|key| String::from_utf8(key.unwrap_or_default().digest.to_vec()).unwrap())
    }
}

#[test]
fn the_old_key_stays_valid_until_the_new_one_is_used() {
    let mut shard = Shard::default();
    assert!(!shard.put_bootstrap("bs-a", "factory", PutMode::Import).has_pending_key);
    assert!(shard.rotate_to("second").has_pending_key);
    assert_eq!(shard.keys(), ["generated", "second", "factory"]);
    assert_eq!(shard.rotate_to("third").status(), RegistryStatus::Rejected);
    assert_eq!(shard.put("a", Protocol::Lwm2m, "third", PutMode::ImportRotating), RegistryStatus::Rejected);
    assert!(!shard.run("a", confirm("second")).has_pending_key);
    assert_eq!(shard.put_bootstrap("bs-a", "factory", PutMode::Import).status(), RegistryStatus::Unchanged);
    shard.put("a", Protocol::Lwm2m, "third", PutMode::ImportRotating);
    assert_eq!(shard.keys(), ["second", "third", "factory"]);
}

#[test]
fn a_first_bootstrap_key_delivers_the_new_key_on_its_line() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Lwm2m, "old", PutMode::Import);
    let put = v1::PutDevice {
        secret: secret("new"),
        logins: Some(v1::DeviceLogins { bootstrap: "bs-a".to_owned(), ..Default::default() }),
        bootstrap: Some(v1::BootstrapKey { key: secret("factory"), generated: None }),
        mode: PutMode::ImportRotating.into(),
        ..Default::default()
    };
    assert!(shard.run("a", Kind::Put(Box::new(put))).has_pending_key);
    assert_eq!(shard.keys(), ["old", "new", "factory"]);
}

#[test]
fn a_bootstrap_key_needs_its_own_identity_and_is_replaced_only_on_request() {
    let mut shard = Shard::default();
    assert_eq!(shard.put_bootstrap("a", "factory", PutMode::Import).status(), RegistryStatus::Rejected);
    shard.put_bootstrap("bs-a", "factory", PutMode::Import);
    assert_eq!(shard.put_bootstrap("bs-a", "other", PutMode::Import).status(), RegistryStatus::Rejected);
    shard.put_bootstrap("bs-a", "other", PutMode::ImportRotating);
    assert_eq!(shard.keys(), ["generated", "", "other"]);
}

#[test]
fn a_blocked_device_that_is_added_again_loses_its_bootstrap_key() {
    let mut shard = Shard::default();
    shard.put_bootstrap("bs-a", "factory", PutMode::Import);
    shard.run("a", Kind::Block(v1::BlockDevice::default()));
    shard.put("a", Protocol::Lwm2m, "new", PutMode::Add);
    assert_eq!(shard.keys(), ["new", "", ""]);
}
