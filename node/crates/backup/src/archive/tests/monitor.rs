//! A monitor agrees with real restores, and reads little.

use super::*;
use std::time::Duration;

/// Returns the restorable minute, the groups that need a snapshot, and the number of faults.
async fn check(monitor: &mut Monitor, at: i64) -> (Option<i64>, Vec<u64>, usize) {
    let findings = monitor.check(&[1, KEYS].into(), minute(at).0, Duration::MAX).await.unwrap();
    let until = findings.until_ms.map(|time| (time - START) / MINUTE);
    (until, findings.broken.into_keys().collect(), findings.faults.len())
}

impl Nodes {
    fn monitor(&self, at: i64) -> Monitor {
        Monitor::new(self.archive.clone(), minute(at).0)
    }

    fn segment(&self, at: i64, node: u64) -> PathBuf {
        self.path(&format!("log/{}", segment::name((minute(at).0, node))))
    }

    fn snapshot_of(&self, group: u64) -> PathBuf {
        self.path(&format!(
            "snapshots/{}",
            snapshot_name(group, self.cursors[&group].snapshot.as_ref().unwrap())
        ))
    }

    /// Does what the nodes do after a check has found faults up to a minute.
    async fn repair(&mut self, at: i64, groups: &[u64]) {
        self.writers.iter_mut().for_each(|writer| checkpoint_after(writer, minute(at).0));
        for group in groups {
            self.snapshot(at, *group, (*group != KEYS).then_some((0, u64::MAX))).await;
        }
    }
}

/// Changes the last byte of a file. Its time changes too, however coarse the file system's clock is.
fn alter(path: &PathBuf) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
    fs::File::options().write(true).open(path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
}

#[tokio::test]
async fn a_lost_or_altered_segment_breaks_the_chains_until_their_snapshots_are_replaced() {
    for is_read_first in [true, false] {
        for damage in [|path: &PathBuf| fs::remove_file(path).unwrap(), alter] {
            let mut nodes = Nodes::new().await;
            let mut monitor = nodes.monitor(0);
            for at in 1..=4 {
                nodes.ship(at, 0, &[(1, 1), (KEYS, 0)]).await;
                if at < 3 || is_read_first {
                    assert_eq!(check(&mut monitor, at).await, (Some(at), vec![], 0));
                }
            }
            damage(&nodes.segment(3, 0));
            assert_eq!(check(&mut monitor, 4).await, (Some(2), vec![1], 1));
            assert!(nodes.restore(Some(2)).await.is_ok() && nodes.restore(Some(3)).await.is_err());
            nodes.repair(5, &[1]).await;
            nodes.ship(6, 0, &[(1, 1), (KEYS, 0)]).await;
            assert_eq!(check(&mut monitor, 6).await, (Some(6), vec![], 0));
            assert_eq!(nodes.restore(None).await.unwrap(), "1@4+5 9@0");
        }
    }
}

#[tokio::test]
async fn the_lost_checkpoint_of_idle_groups_needs_no_snapshot() {
    let mut nodes = Nodes::new().await;
    let mut monitor = nodes.monitor(0);
    for at in 1..=2 {
        nodes.ship(at, 0, &[(1, 0), (KEYS, 0)]).await;
    }
    assert_eq!(check(&mut monitor, 2).await, (Some(2), vec![], 0));
    fs::remove_file(nodes.segment(1, 0)).unwrap();
    assert_eq!(check(&mut monitor, 2).await, (None, vec![], 1));
    assert!(nodes.restore(None).await.is_err());
    nodes.repair(2, &[]).await;
    nodes.ship(3, 0, &[(1, 0), (KEYS, 0)]).await;
    assert_eq!(check(&mut monitor, 3).await, (Some(3), vec![], 0));
    assert!(nodes.restore(Some(3)).await.is_ok());
}

#[tokio::test]
async fn a_lost_or_altered_snapshot_leaves_no_time() {
    for damage in [
        |path: &PathBuf| fs::remove_file(path).unwrap(),
        alter,
        |path: &PathBuf| fs::write(path, "").unwrap(),
    ] {
        let mut nodes = Nodes::new().await;
        let mut monitor = nodes.monitor(0);
        nodes.ship(1, 0, &[(1, 1), (KEYS, 0)]).await;
        assert_eq!(check(&mut monitor, 1).await, (Some(1), vec![], 0));
        damage(&nodes.snapshot_of(KEYS));
        assert_eq!(check(&mut monitor, 1).await, (None, vec![KEYS], 1));
        nodes.repair(2, &[KEYS]).await;
        nodes.ship(3, 0, &[(1, 0), (KEYS, 0)]).await;
        assert_eq!(check(&mut monitor, 3).await, (Some(3), vec![], 0));
    }
}

#[tokio::test]
async fn a_new_monitor_finds_an_old_fault_only_if_the_newest_time_depends_on_it() {
    let mut nodes = Nodes::new().await;
    for at in 1..=200 {
        nodes.ship(at, usize::from(at % 14 < 7), &[(1, 1), (KEYS, 0)]).await;
        if at == 100 {
            nodes.snapshot(at, 1, Some((0, u64::MAX))).await;
        }
    }
    for at in [50, 150, 179, 180] {
        let path = nodes.segment(at, u64::from(at % 14 < 7));
        let bytes = fs::read(&path).unwrap();
        fs::remove_file(&path).unwrap();
        let expected = if at == 50 { (Some(200), vec![], 0) } else { (None, vec![1], 1) };
        assert_eq!(check(&mut nodes.monitor(200), 200).await, expected, "minute {at}");
        assert_eq!(nodes.restore(Some(200)).await.is_ok(), at == 50);
        fs::write(&path, bytes).unwrap();
    }
}

#[tokio::test]
async fn an_object_is_read_once() {
    let mut nodes = Nodes::new().await;
    let mut monitor = nodes.monitor(0);
    nodes.ship(1, 0, &[(1, 1), (KEYS, 0)]).await;
    assert_eq!(check(&mut monitor, 1).await, (Some(1), vec![], 0));
    // A second read would notice these changes, which a listing does not show.
    for path in [nodes.segment(1, 0), nodes.snapshot_of(1)] {
        let modified = path.metadata().unwrap().modified().unwrap();
        alter(&path);
        fs::File::options().write(true).open(&path).unwrap().set_modified(modified).unwrap();
    }
    nodes.ship(2, 0, &[(1, 1), (KEYS, 0)]).await;
    assert_eq!(check(&mut monitor, 2).await, (Some(2), vec![], 0));
    assert_eq!(check(&mut nodes.monitor(2), 2).await.2, 2);
}

#[tokio::test]
async fn a_group_that_ships_elsewhere_holds_the_time_back() {
    let mut nodes = Nodes::new().await;
    let mut monitor = nodes.monitor(0);
    nodes.ship(1, 0, &[(1, 1)]).await;
    let findings = monitor.check(&[1, KEYS].into(), minute(1).0, Duration::MAX).await.unwrap();
    assert_eq!((findings.until_ms, findings.shipped_ms), (None, [(1, minute(1).0)].into()));
    nodes.ship(2, 1, &[(KEYS, 0)]).await;
    assert_eq!(check(&mut monitor, 2).await, (Some(1), vec![], 0));
}
