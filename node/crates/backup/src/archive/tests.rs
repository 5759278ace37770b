mod lineage;
mod monitor;
mod setback;

use super::*;
use banyan_proto::v1::{Settings, ShardExtent, ShippingCursor};
use bytes::Bytes;
use futures_util::TryStreamExt;
use std::{collections::BTreeMap, fs, path::PathBuf};

const START: i64 = 1_790_000_000_000;
const MINUTE: i64 = 60_000;
const KEYS: u64 = 9;
const HALF: u64 = 1 << 63;

fn minute(number: i64) -> Timestamp {
    Timestamp(START + number * MINUTE)
}

/// Two nodes that write to an archive. Each entry is its own index.
struct Nodes {
    _dir: tempfile::TempDir,
    archive: Archive,
    writers: [SegmentWriter; 2],
    cursors: BTreeMap<u64, ShippingCursor>,
}

impl Nodes {
    /// Starts with one shard and the key group, and their snapshots at minute 0.
    async fn new() -> Nodes {
        let dir = tempfile::tempdir().unwrap();
        let archive = Archive::of_cluster(&Place::Folder(dir.path().to_owned()), 7);
        let writers = [0, 1].map(|node| SegmentWriter::new(archive.clone(), 7, node, Settings::default()));
        let mut nodes = Nodes { _dir: dir, archive, writers, cursors: BTreeMap::new() };
        nodes.snapshot(0, 1, Some((0, u64::MAX))).await;
        nodes.snapshot(0, KEYS, None).await;
        nodes
    }

    async fn snapshot(&mut self, at: i64, group: u64, slots: Option<(u64, u64)>) {
        let cursor = self.cursors.entry(group).or_default();
        let mut snapshot =
            ArchivedSnapshot { taken_ms: minute(at).0, index: cursor.index, bytes: 5, ..Default::default() };
        let mut file = self.archive.snapshot_file(group, &snapshot).await.unwrap();
        file.write(Bytes::from_static(b"state")).await.unwrap();
        snapshot.sha256 = file.finish().await.unwrap();
        let extent =
            slots.map(|(first_slot, last_slot)| ShardExtent { first_slot, last_slot, merged_epoch: 0 });
        *cursor =
            ShippingCursor { group, extent, snapshot: Some(snapshot), log_since_ms: 0, ..cursor.clone() };
    }

    /// Ships groups, each with a number of new entries.
    async fn ship(&mut self, at: i64, node: usize, groups: &[(u64, u64)]) {
        let runs = groups.iter().map(|(group, count)| {
            let cursor = self.cursors[group].clone();
            let last = cursor.index + count;
            let entries = (cursor.index + 1..=last).map(|index| index.to_string().into()).collect();
            let term = cursor.term.max(1);
            NewRun::new(cursor, entries, (term, last), true)
        });
        let advanced = self.writers[node].write(runs.collect(), minute(at).0, minute(at).0).await.unwrap();
        self.cursors.extend(advanced.into_iter().map(|cursor| (cursor.group, cursor)));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.archive.place.name(name).into()
    }

    /// Returns each group with the index of its snapshot and the entries to replay, or the error.
    async fn restore(&self, at: Option<i64>) -> Result<String, String> {
        let point = self.archive.point(at.map(minute), None).await.map_err(|error| error.to_string())?;
        point.check().await.map_err(|error| error.to_string())?;
        let mut groups = Vec::new();
        for part in &point.snapshots().manifest().parts {
            let runs: Vec<_> = point.log(part.group, part.index).try_collect().await.unwrap();
            let entries = runs.iter().flat_map(|run| &run.entries);
            let entries: String =
                entries.map(|entry| format!("+{}", String::from_utf8_lossy(entry))).collect();
            groups.push(format!("{}@{}{entries}", part.group, part.index));
        }
        Ok(groups.join(" "))
    }

    async fn verify(&self) -> (Vec<(i64, i64)>, Vec<String>) {
        let Inspection { spans, faults } = self.archive.verify(|_| {}).await.unwrap();
        let number = |time: &Timestamp| (time.0 - START) / MINUTE;
        let spans = spans.iter().map(|span| (number(span.start()), number(span.end()))).collect();
        (spans, faults.into_iter().map(|fault| fault.file).collect())
    }
}

#[tokio::test]
async fn a_new_leader_continues_from_an_older_cursor_and_the_slowest_group_ends_the_span() {
    let mut nodes = Nodes::new().await;
    nodes.ship(1, 0, &[(1, 2), (KEYS, 0)]).await;
    let known = nodes.cursors.clone();
    nodes.ship(2, 0, &[(1, 1), (KEYS, 0)]).await;
    nodes.cursors = known;
    nodes.ship(3, 1, &[(1, 2), (KEYS, 1)]).await;
    nodes.ship(4, 1, &[(1, 1)]).await;
    assert_eq!(nodes.verify().await, (vec![(0, 3)], vec![]));
    assert_eq!(nodes.restore(Some(2)).await.unwrap(), "1@0+1+2+3 9@0");
    assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1+2+3+4 9@0+1");
    assert!(nodes.restore(Some(4)).await.unwrap_err().ends_with(&minute(3).to_string()));
    assert_eq!(nodes.archive.point(None, Some(5)).await.unwrap().until(), Some(minute(4)));
}

#[tokio::test]
async fn after_a_split_a_restore_needs_the_snapshots_of_both_shards() {
    let mut nodes = Nodes::new().await;
    nodes.ship(1, 0, &[(1, 1), (KEYS, 0)]).await;
    nodes.snapshot(2, 1, Some((0, HALF - 1))).await;
    nodes.ship(3, 0, &[(1, 1), (KEYS, 0)]).await;
    assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1 9@0");
    nodes.snapshot(4, 2, Some((HALF, u64::MAX))).await;
    nodes.ship(5, 0, &[(1, 0), (2, 1), (KEYS, 0)]).await;
    assert_eq!(nodes.verify().await, (vec![(0, 1), (4, 5)], vec![]));
    assert_eq!(nodes.restore(None).await.unwrap(), "1@1+2 2@0+1 9@0");
    let error = nodes.restore(Some(3)).await.unwrap_err();
    assert!(error.contains(&minute(1).to_string()) && error.ends_with(&minute(4).to_string()), "{error}");
}

#[tokio::test]
async fn a_longer_history_that_was_abandoned_is_not_restored() {
    let mut nodes = Nodes::new().await;
    let survivor = nodes.cursors.clone();
    nodes.ship(1, 0, &[(1, 3), (KEYS, 0)]).await;
    nodes.cursors = survivor;
    nodes.ship(2, 1, &[(1, 1), (KEYS, 0)]).await;
    assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1 9@0");
}

#[tokio::test]
async fn any_damage_to_a_segment_names_it_and_the_latest_intact_time() {
    let mut nodes = Nodes::new().await;
    for at in 1..=3 {
        nodes.ship(at, 0, &[(1, 2), (KEYS, 0)]).await;
    }
    let name_at = |at| format!("log/{}", segment::name((minute(at).0, 0)));
    for at in [2, 3] {
        let name = name_at(at);
        let path = nodes.path(&name);
        let whole = fs::read(&path).unwrap();
        let flipped = (0..whole.len()).map(|at| [&whole[..at], &[whole[at] ^ 4], &whole[at + 1..]].concat());
        let truncated = (0..whole.len()).map(|length| whole[..length].to_vec());
        let others = [[&whole[..], b"x"].concat(), fs::read(nodes.path(&name_at(1))).unwrap()];
        // Nothing refers to the newest segment, so its absence is not a fault.
        for content in flipped.chain(truncated).chain(others).map(Some).chain((at == 2).then_some(None)) {
            content.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
            assert_eq!(nodes.verify().await, (vec![(0, at - 1)], vec![name.clone()]));
            let error = nodes.restore(None).await.unwrap_err();
            assert!(error.contains(&name) && error.ends_with(&minute(at - 1).to_string()), "{error}");
            assert!(nodes.restore(Some(at - 1)).await.is_ok());
        }
        fs::write(&path, whole).unwrap();
    }
}

#[tokio::test]
async fn pruning_changes_no_time_within_the_retention_period() {
    let mut nodes = Nodes::new().await;
    for at in 1..=120 {
        nodes.ship(at, usize::from(at % 14 < 7), &[(1, u64::from(at % 3 == 0))]).await;
        // The key group is idle for a long time, and keeps its first snapshot.
        nodes.ship(at, 1, &[(KEYS, u64::from(at == 110))]).await;
        if at % 25 == 0 {
            nodes.snapshot(at, 1, Some((0, u64::MAX))).await;
        }
    }
    let mut expected = BTreeMap::new();
    for at in (60..=120).step_by(5) {
        expected.insert(at, nodes.restore(Some(at)).await.unwrap());
    }
    for retention in [60, 45, 5] {
        // The retention period ends with the archive, however long ago that was.
        assert!(nodes.archive.prune(retention * MINUTE, minute(9_999).0).await.unwrap() > 20);
        assert_eq!(nodes.verify().await, (vec![(120 - retention, 120)], vec![]));
        for (at, state) in &expected {
            assert_eq!(
                nodes.restore(Some(*at)).await.ok().as_ref(),
                (*at >= 120 - retention).then_some(state)
            );
        }
    }
    assert_eq!(nodes.archive.list(SNAPSHOTS).await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_location_with_several_archives_needs_the_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let root = Place::Folder(dir.path().to_owned());
    for cluster in [1, 2] {
        assert_eq!(Archive::find(&root, None).await.unwrap().is_some(), cluster == 2);
        let mut writer =
            SegmentWriter::new(Archive::of_cluster(&root, cluster), cluster, 0, Settings::default());
        writer.write(Vec::new(), START, START).await.unwrap();
    }
    let error = Archive::find(&root, None).await.unwrap_err().to_string();
    assert!(error.contains("/0000000000000002 (last written 2026-"), "{error}");
    let found = Archive::find(&root, Some(2)).await.unwrap().unwrap();
    assert!(found.place.to_string().ends_with("/0000000000000002"));
}
