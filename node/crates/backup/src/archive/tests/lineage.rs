//! Successors, demotions and the records of keys.

use super::*;
use banyan_proto::v1::DataKey;

#[tokio::test]
async fn only_the_first_claim_counts_and_a_restore_follows_it() {
    let dir = tempfile::tempdir().unwrap();
    let root = Place::Folder(dir.path().to_owned());
    let archive = |cluster| Archive::of_cluster(&root, cluster);
    let successor = |cluster| Successor { cluster, log: Some(root.to_string()), fork: Some(minute(1)) };
    for cluster in [3, 1, 2] {
        let mut writer = SegmentWriter::new(archive(cluster), cluster, 0, Settings::default());
        writer.write(Vec::new(), START, START).await.unwrap();
    }
    assert_eq!(Lineage(archive(3)).claim(&successor(1)).await.unwrap(), successor(1));
    assert_eq!(Lineage(archive(3)).claim(&successor(2)).await.unwrap(), successor(1));
    let error = Archive::find(&root, None).await.unwrap_err().to_string();
    assert!(
        error.contains("01 (last") && error.contains("02 (last") && !error.contains("03 (last"),
        "{error}"
    );
    Lineage(archive(1)).claim(&successor(2)).await.unwrap();
    for (cluster, expected) in [(None, 2), (Some(3), 3)] {
        let found = Archive::find(&root, cluster).await.unwrap().unwrap();
        assert_eq!(found.place.to_string(), archive(expected).place.to_string());
    }
}

#[tokio::test]
async fn a_key_is_needed_until_all_its_times_are_pruned() {
    let nodes = Nodes::new().await;
    for at in [1, 10, 20] {
        let key = DataKey { made_ms: minute(at).0, kek: vec![at as u8].into(), ..DataKey::default() };
        record_key(&nodes.archive, &key).await.unwrap();
    }
    for (horizon, expected) in
        [(0, &["01", "0a", "14"][..]), (9, &["01", "0a", "14"]), (11, &["0a", "14"]), (99, &["14"])]
    {
        nodes.archive.set_horizon(minute(horizon).0).await.unwrap();
        let keys = needed_keys(&nodes.archive).await.unwrap();
        assert_eq!(keys.iter().map(|key| key_id(&key.kek)).collect::<Vec<_>>(), expected);
    }
}
