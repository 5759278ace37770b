//! Archives of a cluster whose time was set back.

use super::*;

const DAY: i64 = 24 * 60;
const CENTURY: i64 = 36_500 * DAY;
const ALL_SLOTS: Option<(u64, u64)> = Some((0, u64::MAX));
const ONE_WRITE: &[(u64, u64)] = &[(1, 1), (KEYS, 0)];
const NO_WRITE: &[(u64, u64)] = &[(1, 0), (KEYS, 0)];

impl Nodes {
    async fn assert_replays_all(&self, at: i64) {
        let point = self.archive.point(Some(minute(at)), None).await.unwrap();
        let runs: Vec<_> = point.log(1, 0).try_collect().await.unwrap();
        assert!(runs.iter().all(|run| run.until.is_none()), "the replay would end at a misdated entry");
    }

    /// Asserts that verification lists only times that a restore accepts.
    async fn assert_listed_times_restore(&self, history: &str) {
        for span in self.archive.verify(|_| {}).await.unwrap().spans {
            let times = (span.start().0..span.end().0).step_by(MINUTE as usize / 2).chain([span.end().0]);
            for time in times {
                let error = self.archive.point(Some(Timestamp(time)), None).await.err();
                assert!(error.is_none(), "{history}: {error:?}");
            }
        }
    }

    /// Restores an ambiguous time from the location that its rejection names.
    async fn restore_before_setback(&mut self, at: i64) -> String {
        let error = self.restore(Some(at)).await.unwrap_err();
        let (_, location) = error.split_once("use the location ").expect(&error);
        let earlier = Archive::find(&Place::Folder(location.into()), None).await.unwrap().unwrap();
        let current = std::mem::replace(&mut self.archive, earlier);
        let state = self.restore(Some(at)).await.unwrap();
        let (spans, _) = self.verify().await;
        assert!(spans.iter().any(|(from, until)| (*from..=*until).contains(&at)), "{spans:?}");
        self.archive = current;
        state
    }
}

#[tokio::test]
async fn writes_after_the_time_was_set_back_are_restored() {
    // The second node stands for a restarted one.
    for (ahead, node) in [(20, 0), (20, 1), (DAY, 0), (DAY, 1), (CENTURY, 0), (CENTURY, 1)] {
        let mut nodes = Nodes::new().await;
        for at in [1, ahead, ahead + 1] {
            nodes.ship(at, 0, ONE_WRITE).await;
        }
        for at in [4, 5] {
            nodes.ship(at, node, ONE_WRITE).await;
        }
        assert_eq!(nodes.restore(Some(1)).await.unwrap(), "1@0+1 9@0");
        assert_eq!(nodes.restore(Some(4)).await.unwrap(), "1@0+1+2+3+4 9@0");
        assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1+2+3+4+5 9@0");
        assert_eq!(nodes.restore_before_setback(ahead).await, "1@0+1+2 9@0");
        assert_eq!(nodes.verify().await, (vec![(0, 5)], vec![]));
        nodes.assert_replays_all(4).await;
    }
}

#[tokio::test]
async fn a_snapshot_from_the_future_does_not_hide_its_successor() {
    let mut nodes = Nodes::new().await;
    nodes.ship(1, 0, ONE_WRITE).await;
    for at in [20, 4] {
        nodes.snapshot(at, 1, ALL_SLOTS).await;
        nodes.ship(at + 1, 0, ONE_WRITE).await;
    }
    assert_eq!(nodes.verify().await, (vec![(0, 1), (4, 5)], vec![]));
    assert_eq!(nodes.restore(None).await.unwrap(), "1@2+3 9@0");
}

#[tokio::test]
async fn a_shard_that_was_idle_at_the_wrong_time_keeps_its_later_writes() {
    let mut nodes = Nodes::new().await;
    nodes.ship(20, 0, NO_WRITE).await;
    nodes.ship(4, 1, ONE_WRITE).await;
    assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1 9@0");
}

#[tokio::test]
async fn a_merged_shard_does_not_hide_the_one_that_has_its_slots() {
    let mut nodes = Nodes::new().await;
    nodes.snapshot(1, 1, Some((0, HALF - 1))).await;
    nodes.snapshot(1, 2, Some((HALF, u64::MAX))).await;
    nodes.ship(20, 0, &[(1, 1), (2, 1), (KEYS, 0)]).await;
    nodes.snapshot(4, 1, ALL_SLOTS).await;
    nodes.ship(5, 0, ONE_WRITE).await;
    for until in [None, Some(minute(5))] {
        let point = nodes.archive.point(until, Some(HALF)).await.unwrap();
        assert_eq!([1, 2].map(|group| point.last_index(group)), [Some(2), None]);
    }
}

#[tokio::test]
async fn a_time_that_occurs_again_has_its_new_state_and_overwrites_nothing() {
    let mut nodes = Nodes::new().await;
    for at in [1, 3, 4, 2, 3, 4, 5] {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    assert_eq!(nodes.restore(Some(3)).await.unwrap(), "1@0+1+2+3+4+5 9@0");
    assert_eq!(nodes.restore(Some(4)).await.unwrap(), "1@0+1+2+3+4+5+6 9@0");
    assert_eq!(nodes.verify().await, (vec![(0, 5)], vec![]));
}

#[tokio::test]
async fn a_clock_that_was_behind_loses_no_time_within_the_retention_period() {
    let mut nodes = Nodes::new().await;
    for at in [20, 40, 60] {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    nodes.snapshot(-DAY, 1, ALL_SLOTS).await;
    nodes.snapshot(-DAY, KEYS, None).await;
    nodes.ship(-DAY, 0, ONE_WRITE).await;
    nodes.snapshot(70, 1, ALL_SLOTS).await;
    nodes.ship(70, 0, ONE_WRITE).await;
    nodes.archive.prune(35 * MINUTE, minute(70).0).await.unwrap();
    assert_eq!(nodes.restore_before_setback(40).await, "1@0+1+2 9@0");
    assert_eq!(nodes.restore(None).await.unwrap(), "1@4+5 9@0");

    nodes.snapshot(DAY, 1, ALL_SLOTS).await;
    nodes.ship(DAY, 0, NO_WRITE).await;
    nodes.archive.prune(35 * MINUTE, minute(DAY).0).await.unwrap();
    assert_eq!(
        nodes.archive.list(SETBACKS).await.unwrap(),
        [segment::name((minute(DAY).0, 0)) + ".checked"].into()
    );
    assert_eq!(nodes.restore(None).await.unwrap(), "1@5 9@0");
}

#[tokio::test]
async fn pruning_at_a_wrong_time_does_not_hide_later_writes() {
    let mut nodes = Nodes::new().await;
    nodes.ship(DAY, 0, ONE_WRITE).await;
    nodes.archive.prune(35 * MINUTE, minute(DAY).0).await.unwrap();
    nodes.ship(4, 0, ONE_WRITE).await;
    assert_eq!(nodes.restore(Some(4)).await.unwrap(), "1@0+1+2 9@0");
}

#[tokio::test]
async fn a_damaged_record_fails_the_restore() {
    let mut nodes = Nodes::new().await;
    for at in [20, 4] {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    let name = format!("setbacks/{}", segment::name((minute(4).0, 0)));
    let whole = fs::read(nodes.path(&name)).unwrap();
    for at in 0..whole.len() {
        for content in [whole[..at].to_vec(), [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat()] {
            fs::write(nodes.path(&name), content).unwrap();
            let error = nodes.restore(None).await.unwrap_err();
            assert!(error.contains(&name), "{error}");
        }
    }
}

#[tokio::test]
async fn a_superseded_time_within_an_outage_is_rejected_with_both_choices() {
    for restart in [23, DAY] {
        let mut nodes = Nodes::new().await;
        for at in [20, 21, 22, 19, restart] {
            nodes.ship(at, 0, ONE_WRITE).await;
        }
        let error = nodes.restore(Some(21)).await.unwrap_err();
        assert!(error.contains(&format!("name a time up to {}", minute(19))), "{error}");
        assert_eq!(nodes.restore(Some(19)).await.unwrap(), "1@0+1+2+3+4 9@0");
        assert_eq!(nodes.restore_before_setback(21).await, "1@0+1+2 9@0");
        assert_eq!(nodes.verify().await, (vec![(0, 19), (22, restart)], vec![]));
    }
}

#[tokio::test]
async fn an_outage_between_two_setbacks_is_not_ambiguous() {
    let mut nodes = Nodes::new().await;
    for at in [20, 4, 50, 45] {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    assert_eq!(nodes.archive.point(Some(minute(40)), None).await.unwrap().last_index(1), Some(4));
}

#[tokio::test]
async fn a_location_with_an_unknown_setback_is_rejected() {
    let mut nodes = Nodes::new().await;
    nodes.ship(1, 0, ONE_WRITE).await;
    nodes.archive =
        Archive::find(&nodes.archive.place.child("before-setback-5"), None).await.unwrap().unwrap();
    assert!(nodes.restore(None).await.unwrap_err().contains("has no setback at 5"));
}

#[tokio::test]
async fn without_a_record_a_state_that_lacks_later_writes_is_rejected() {
    for (ahead, node) in [(8, 0), (20, 1), (CENTURY, 0), (CENTURY, 1)] {
        let mut nodes = Nodes::new().await;
        nodes.ship(1, 0, ONE_WRITE).await;
        nodes.snapshot(ahead, 1, ALL_SLOTS).await;
        nodes.ship(ahead, 0, ONE_WRITE).await;
        nodes.snapshot(3, 1, ALL_SLOTS).await;
        for at in [4, 5] {
            nodes.ship(at, node, ONE_WRITE).await;
        }
        fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
        let error = nodes.restore(None).await.unwrap_err();
        assert!(error.ends_with(&format!("name a time up to {}", minute(5))), "{error}");
        assert_eq!(nodes.restore(Some(5)).await.unwrap(), "1@2+3+4 9@0");
    }
}

#[tokio::test]
async fn without_a_record_a_restart_from_a_correctly_dated_cursor_does_not_hide_the_setback() {
    for misdated_writes in [0, 1] {
        let mut nodes = Nodes::new().await;
        nodes.ship(1, 0, ONE_WRITE).await;
        let stored = nodes.cursors.clone();
        nodes.ship(20, 0, &[(1, misdated_writes), (KEYS, 0)]).await;
        nodes.cursors = stored;
        nodes.writers[0] = SegmentWriter::new(nodes.archive.clone(), 7, 0, Settings::default());
        nodes.ship(3, 0, &[(1, 2), (KEYS, 0)]).await;
        if nodes.path(SETBACKS).exists() {
            fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
        }
        let error = nodes.restore(None).await.unwrap_err();
        assert!(error.ends_with(&format!("name a time up to {}", minute(3))), "{error}");
        assert_eq!(nodes.restore(Some(3)).await.unwrap(), "1@0+1+2+3 9@0");
    }
}

/// Returns an archive whose time was set back from minute 60 to 21, with 14 writes.
async fn overlapping_dates() -> Nodes {
    let mut nodes = Nodes::new().await;
    for at in (5..=60).step_by(5) {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    for at in [21, 22] {
        nodes.ship(at, 1, ONE_WRITE).await;
    }
    nodes
}

#[tokio::test]
async fn without_a_record_a_setback_among_earlier_dates_is_detected() {
    let nodes = overlapping_dates().await;
    fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
    for at in [None, Some(40)] {
        let error = nodes.restore(at).await.unwrap_err();
        assert!(error.ends_with(&format!("name a time up to {}", minute(22))), "{error}");
    }
    assert!(nodes.restore(Some(22)).await.unwrap().ends_with("+12+13+14 9@0"));
    nodes.assert_replays_all(22).await;
}

#[tokio::test]
async fn a_lost_record_is_reported_by_verification_and_restores() {
    let nodes = overlapping_dates().await;
    fs::remove_file(nodes.path(&format!("setbacks/{}", segment::name((minute(21).0, 1))))).unwrap();
    assert_eq!(nodes.verify().await, (vec![(0, 22)], vec!["setbacks/".to_owned()]));
    for at in [None, Some(40)] {
        let error = nodes.restore(at).await.unwrap_err();
        assert!(error.ends_with(&format!("name a time up to {}", minute(22))), "{error}");
    }
    assert!(nodes.restore(Some(22)).await.unwrap().ends_with("+12+13+14 9@0"));
}

#[tokio::test]
async fn a_late_record_does_not_hide_the_setback_before_it() {
    let mut nodes = overlapping_dates().await;
    fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
    nodes.ship(41, 1, ONE_WRITE).await;
    let error = nodes.restore(Some(30)).await.unwrap_err();
    assert!(error.ends_with(&format!("name a time up to {}", minute(22))), "{error}");
    assert!(nodes.restore(Some(22)).await.unwrap().ends_with("+12+13+14 9@0"));
    nodes.assert_replays_all(22).await;
    assert!(nodes.restore(None).await.unwrap().ends_with("+14+15 9@0"));
    assert_eq!(nodes.verify().await, (vec![(0, 22), (40, 41)], vec!["setbacks/".to_owned()]));
}

#[tokio::test]
async fn verification_lists_only_times_that_can_be_restored() {
    let histories: [&[i64]; 5] = [
        &[1, 8, 9, 10, 3, 4],
        &[1, 8, 9, 10, 3, 4, 14],
        &[2, 4, 6, 8, 3, 5, 7, 9],
        &[1, 7, 8, 2, 13, 14, 9, 18],
        &[1, 7, 12, 3, 9, 16],
    ];
    for (history, has_records) in histories.into_iter().flat_map(|one| [(one, true), (one, false)]) {
        for snapshot in 0..history.len() {
            let mut nodes = Nodes::new().await;
            for (step, at) in history.iter().enumerate() {
                if step == snapshot {
                    nodes.snapshot(*at, 1, ALL_SLOTS).await;
                }
                nodes.ship(*at, 0, ONE_WRITE).await;
            }
            if !has_records {
                fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
            }
            nodes.assert_listed_times_restore(&format!("{history:?}, snapshot at step {snapshot}")).await;
        }
    }
}

#[tokio::test]
async fn a_lost_receipt_is_written_again() {
    let mut nodes = overlapping_dates().await;
    let names = nodes.archive.list(SETBACKS).await.unwrap();
    let receipt = names.iter().find(|name| name.ends_with(".receipt")).unwrap();
    fs::remove_file(nodes.path(SETBACKS).join(receipt)).unwrap();
    nodes.ship(31, 1, ONE_WRITE).await;
    assert!(nodes.archive.list(SETBACKS).await.unwrap().contains(receipt));
}

#[tokio::test]
async fn without_a_record_the_writes_after_a_misdated_snapshot_are_restored() {
    for (ahead, node) in [(20, 0), (CENTURY, 1)] {
        let mut nodes = Nodes::new().await;
        for at in [1, ahead] {
            nodes.ship(at, 0, ONE_WRITE).await;
        }
        nodes.snapshot(ahead, 1, ALL_SLOTS).await;
        nodes.ship(ahead + 1, 0, ONE_WRITE).await;
        for at in [4, 5] {
            nodes.ship(at, node, ONE_WRITE).await;
        }
        fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
        let error = nodes.restore(None).await.unwrap_err();
        assert!(error.ends_with(&format!("name a time up to {}", minute(5))), "{error}");
        assert_eq!(nodes.restore(Some(5)).await.unwrap(), "1@2+3+4+5 9@0");
        nodes.assert_replays_all(5).await;
        assert_eq!(nodes.restore(Some(1)).await.unwrap(), "1@0+1 9@0");
    }
}

/// Returns an archive in which a survivor has abandoned three writes, and the name of the last one's damaged segment.
async fn quorum_loss(survivor_term: u64) -> (Nodes, String) {
    let mut nodes = Nodes::new().await;
    nodes.ship(1, 0, ONE_WRITE).await;
    let survivor = nodes.cursors.clone();
    for at in 2..=4 {
        nodes.ship(at, 0, ONE_WRITE).await;
    }
    nodes.cursors = survivor;
    nodes.cursors.get_mut(&1).unwrap().term = survivor_term;
    nodes.ship(8, 1, ONE_WRITE).await;
    let damaged = format!("log/{}", segment::name((minute(4).0, 0)));
    fs::write(nodes.path(&damaged), "").unwrap();
    (nodes, damaged)
}

#[tokio::test]
async fn a_damaged_header_with_a_marker_is_no_setback() {
    let (nodes, damaged) = quorum_loss(1).await;
    assert_eq!(nodes.verify().await, (vec![(0, 8)], vec![damaged]));
}

#[tokio::test]
async fn without_a_record_a_damaged_header_does_not_hide_the_setback() {
    let mut nodes = overlapping_dates().await;
    nodes.ship(23, 1, ONE_WRITE).await;
    fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
    fs::write(nodes.path(&format!("log/{}", segment::name((minute(21).0, 1)))), "").unwrap();
    assert!(nodes.restore(None).await.unwrap_err().contains("was set back"));
}

#[tokio::test]
async fn without_a_record_a_shard_that_was_merged_after_the_setback_is_rejected() {
    let mut nodes = Nodes::new().await;
    nodes.snapshot(1, 1, Some((0, HALF - 1))).await;
    nodes.snapshot(1, 2, Some((HALF, u64::MAX))).await;
    nodes.ship(20, 0, &[(1, 1), (2, 1), (KEYS, 0)]).await;
    nodes.snapshot(4, 1, ALL_SLOTS).await;
    nodes.ship(5, 0, ONE_WRITE).await;
    fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
    let error = nodes.archive.point(None, Some(HALF)).await.unwrap_err().to_string();
    assert!(error.ends_with(&format!("name a time up to {}", minute(5))), "{error}");
    for slot in [Some(HALF), None] {
        let point = nodes.archive.point(Some(minute(5)), slot).await.unwrap();
        assert_eq!([1, 2].map(|group| point.last_index(group)), [Some(2), None]);
    }
}

#[tokio::test]
async fn the_markers_cover_each_segment_of_their_node() {
    let mut nodes = Nodes::new().await;
    for at in 1..=25 {
        nodes.ship(at, 0, ONE_WRITE).await;
        assert!(nodes.archive.setbacks().await.unwrap().are_recorded_at((minute(at).0, 0)));
    }
    assert_eq!(nodes.archive.list(SETBACKS).await.unwrap().len(), 3);
    for other in [(minute(25).0, 1), (minute(32).0, 0)] {
        assert!(!nodes.archive.setbacks().await.unwrap().are_recorded_at(other));
    }
}

#[tokio::test]
async fn a_shorter_history_after_a_quorum_loss_is_no_setback() {
    let (nodes, damaged) = quorum_loss(2).await;
    fs::remove_dir_all(nodes.path(SETBACKS)).unwrap();
    assert_eq!(nodes.verify().await, (vec![(0, 8)], vec![damaged]));
    assert_eq!(nodes.restore(None).await.unwrap(), "1@0+1+2 9@0");
    let point = nodes.archive.point(Some(minute(6)), None).await.unwrap();
    let limits: Vec<_> = point.log(1, 0).map_ok(|run| run.until).try_collect().await.unwrap();
    assert_eq!(limits, [None, Some(minute(6))]);
}
