//! Accounts of managed devices.

use super::*;

impl Bench {
    /// Gives the device `box` a key that consists of this byte.
    async fn add_device(&self, byte: u8, revokes_previous: bool) {
        let add = v1::AddDevice { key: Some(device_key(byte)), revokes_previous, source: "ctl".to_owned() };
        self.ask(Question::AddDevice(add)).await.unwrap();
    }

    /// Imports a key for the device `box`, whose index is its byte.
    async fn import_device_key(&self, byte: u8) {
        let key = v1::ProvisionedKey { node: NODE.0.to_vec().into(), index: byte.into(), ..device_key(byte) };
        let imported =
            self.ask(Question::Import(v1::ImportKeys { keys: vec![key], source: String::new() })).await;
        assert_eq!(
            imported.unwrap(),
            Some(Answer::Imported(v1::ImportedKeys { refused: vec![String::new()] }))
        );
    }

    async fn device_keys(&self) -> Vec<v1::ResolvedKey> {
        let question = v1::ResolveKey { identity: "box".into(), source: String::new() };
        match self.ask(Question::ResolveDevice(question)).await.unwrap() {
            Some(Answer::DeviceKeys(device)) => device.keys,
            other => panic!("{other:?}"),
        }
    }

    async fn valid_keys(&self) -> Vec<u8> {
        self.device_keys().await.iter().map(|key| key.secret[0]).collect()
    }

    async fn use_key(&self, byte: u8) {
        let key = self.device_keys().await.into_iter().find(|key| key.secret[0] == byte).unwrap().key;
        self.ask(Question::ConfirmKey(v1::ConfirmKey { key, source: String::new() })).await.unwrap();
    }

    async fn remove_device(&self, only_if_added: bool) {
        let entity = "/m2m/scls/box".to_owned();
        let remove =
            v1::RemoveDevice { scl_id: "box".to_owned(), entity, only_if_added, source: String::new() };
        self.ask(Question::RemoveDevice(remove)).await.unwrap();
    }

    async fn device_status(&self) -> v1::DeviceStatus {
        match self.ask(Question::DeviceStatus("box".to_owned())).await.unwrap() {
            Some(Answer::DeviceStatus(status)) => status,
            other => panic!("{other:?}"),
        }
    }
}

fn device_key(byte: u8) -> v1::ProvisionedKey {
    let scl_id = Some("box".to_owned());
    v1::ProvisionedKey {
        kmr: vec![byte; 32].into(),
        scl_id,
        alias: vec!["box".to_owned()],
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_is_valid_until_its_replacement_is_first_used() {
    let bench = Bench::start(tempfile::tempdir().unwrap(), 1, &[]).await;
    // More keys than a node can hold, and the last request twice.
    for byte in (1..=12).chain([12]) {
        bench.add_device(byte, false).await;
    }
    assert_eq!(bench.valid_keys().await, [1, 12]);
    bench.use_key(1).await;
    assert_eq!(bench.valid_keys().await, [1, 12]);
    bench.use_key(12).await;
    assert_eq!(bench.valid_keys().await, [12]);
    bench.add_device(13, true).await;
    assert_eq!(bench.valid_keys().await, [13]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_key_supersedes_the_previous_one() {
    let bench = Bench::start(tempfile::tempdir().unwrap(), 1, &[]).await;
    bench.import_device_key(1).await;
    bench.import_device_key(2).await;
    assert_eq!(bench.valid_keys().await, [2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_revokes_an_imported_key_and_the_tokens_of_the_device() {
    let bench = Bench::start(tempfile::tempdir().unwrap(), 1, &[]).await;
    bench.import_device_key(1).await;
    for (byte, entity) in [(1, "/m2m/scls/box"), (2, "/m2m/scls/box-2")] {
        let create = v1::CreateToken {
            digest: vec![byte; 32].into(),
            entity: entity.to_owned(),
            ..Default::default()
        };
        bench.ask(Question::CreateToken(create)).await.unwrap();
    }
    bench.remove_device(true).await;
    assert_eq!(bench.valid_keys().await, [1], "deleting the scl of a gateway revokes nothing");

    let before = bench.closures(0).await.number;
    bench.remove_device(false).await;
    let status = bench.device_status().await;
    assert!(status.is_removed && bench.valid_keys().await.is_empty());
    assert_eq!(
        [bench.resolve_token(1).await.is_some(), bench.resolve_token(2).await.is_some()],
        [false, true]
    );
    let closed = v1::Closed { node: status.node, ..Default::default() };
    assert!(
        bench.closures(before).await.closed.contains(&closed),
        "the revocation names the node in the status"
    );

    bench.add_device(2, false).await;
    bench.add_device(3, false).await;
    assert!(!bench.device_status().await.is_removed);
    assert_eq!(bench.valid_keys().await, [2, 3]);
}
