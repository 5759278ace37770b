//! Compares whole screens with the files in `golden/`, and tests the effect of keys.

#![allow(clippy::unwrap_used)]

use super::{
    answers::ClusterResponses,
    frame,
    snapshot::{Snapshot, View},
    state::{KeyEffect, State},
};
use banyan_model::Timestamp;
use banyan_proto::v1::{
    Delivered, DeliveryStatus, DirectoryState, GroupStatus, NodeInfo, NodeStatus, ProcessStatus, Settings,
    ShardInfo, StorageStatus,
};
use ratatui_core::{backend::TestBackend, terminal::Terminal};
use ratatui_termion::termion::event::Key;
use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

const KEYS: u64 = 1 << 32;

/// Returns a group's simulated load, in hundreds of log entries per second.
fn load(group: u64) -> u64 {
    if group == KEYS { 0 } else { group }
}

/// Four members; the fourth is new, and shard 2 moves to it from the third.
fn directory() -> DirectoryState {
    let info = |node: u64| NodeInfo {
        node,
        address: format!("node-{node}.peers.example.net:7000"),
        zone: ["a", "b", "c"][node as usize % 3].to_owned(),
        version: "0.1.0".to_owned(),
        ..NodeInfo::default()
    };
    let shard = |shard, replicas: [u64; 3]| ShardInfo {
        shard,
        first_slot: shard << 60,
        last_slot: (shard << 60) + 0xffff,
        replicas: replicas.to_vec(),
        ..ShardInfo::default()
    };
    DirectoryState {
        cluster: 9,
        epoch: 12,
        members: (1..=4).map(info).collect(),
        shards: vec![
            shard(1, [1, 2, 3]),
            ShardInfo { moving: true, leaving: vec![3], ..shard(2, [2, 1, 4]) },
            shard(3, [3, 1, 2]),
        ],
        keys: Some(shard(KEYS, [1, 2, 3])),
        settings: Some(Settings {
            scl_id: "nscl".to_owned(),
            scl_base: "/m2m".to_owned(),
            ..Settings::default()
        }),
        draining: vec![3],
        ..DirectoryState::default()
    }
}

/// Returns a member's status after `seconds`. The first member leads the metadata group, shard 1 and the key group; the
/// second leads shard 2, and the third shard 3.
fn said(node: u64, seconds: u64) -> NodeStatus {
    let leaders = [(0, 1), (1, 1), (2, 2), (3, 3), (KEYS, 1)];
    let groups = leaders.into_iter().map(|(group, leader)| {
        let leads = leader == node;
        let applied = 90_000 + load(group) * 100 * seconds;
        let copying = if group == 2 && leads { (800 << 20, (100 + 50 * seconds) << 20) } else { (0, 0) };
        GroupStatus {
            group,
            role: if leads { "Leader" } else { "Follower" }.to_owned(),
            term: 3 + load(group),
            leader,
            applied_index: if leads { applied } else { applied - 40 * node },
            committed_index: applied,
            voters: vec![1, 2, 3],
            learners: if group == 2 { vec![4] } else { Vec::new() },
            asleep: group == KEYS,
            proposals_in_flight: if leads { load(group) * 4 } else { 0 },
            writes: if load(group) > 0 { 90 * seconds } else { 0 },
            writes_us: 90 * seconds * 2_500 * load(group),
            copy_bytes: copying.0,
            copy_arrived_bytes: copying.1,
            ..GroupStatus::default()
        }
    });
    let results = [("confirmed", 30 * seconds), ("failed", node % 2 * seconds), ("given_up", node)];
    NodeStatus {
        clocks: Vec::new(),
        archive: None,
        node: Some(directory().members[node as usize - 1].clone()),
        directory: Some(directory()),
        groups: groups.filter(|group| node < 4 || group.group == 0).collect(),
        storage: Some(StorageStatus {
            syncs: 500 * seconds,
            syncs_us: 500 * seconds * 1_300,
            disk_bytes: node << 30,
            free_bytes: 40 << 30,
            ..StorageStatus::default()
        }),
        process: Some(ProcessStatus {
            not_ready: if node == 4 { "shard 2 is catching up" } else { "" }.to_owned(),
            up_ms: 100_000_000 / node + 1_000 * seconds,
            cpu_ms: 150 * node * seconds,
            resident_bytes: (100 + node) << 20,
        }),
        deliveries: Some(DeliveryStatus {
            edges: 2,
            queues: 7 * (node % 3),
            results: results.map(|(result, count)| Delivered { result: result.to_owned(), count }).into(),
        }),
    }
}

/// Two polls, two seconds apart; then the members in `silent` do not respond for ten seconds.
fn seen(silent: &[u64]) -> Snapshot {
    let mut heard = ClusterResponses::new(vec!["localhost:7001".to_owned()]);
    let begun = Instant::now();
    for seconds in [10, 12] {
        heard.answered("localhost:7001".to_owned(), begun + Duration::from_secs(seconds), said(1, seconds));
        assert_eq!(
            heard.addresses_to_poll().len(),
            4,
            "the first member is polled only at the given address"
        );
        for member in directory().members.iter().skip(1) {
            let at = begun + Duration::from_secs(seconds);
            heard.answered(member.address.clone(), at, said(member.node, seconds));
        }
    }
    for node in silent {
        let address = directory().members[*node as usize - 1].address.clone();
        heard.failed("localhost:7001".to_owned(), "localhost:7001 is not reachable".to_owned());
        heard.failed(address.clone(), format!("{address} is not reachable"));
    }
    if !silent.contains(&1) {
        heard.answered("localhost:7001".to_owned(), begun + Duration::from_secs(14), said(1, 14));
    }
    Snapshot::of(&heard, begun + Duration::from_secs(22), Timestamp(1_800_000_000_000))
}

fn press(state: &mut State, keys: &str, snapshot: &Snapshot) -> KeyEffect {
    let mut next = KeyEffect::Go;
    for word in keys.split(' ').filter(|word| !word.is_empty()) {
        let key = match word {
            "up" => Key::Up,
            "down" => Key::Down,
            "end" => Key::End,
            "enter" => Key::Char('\n'),
            "esc" => Key::Esc,
            "back" => Key::Backspace,
            "tab" => Key::Char('\t'),
            typed => Key::Char(typed.chars().next().unwrap()),
        };
        next = state.press(key, snapshot);
    }
    next
}

fn check(name: &str, drawn: String) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/top/golden").join(name);
    if std::env::var_os("BANYAN_GOLDEN").is_some_and(|how| how == "rewrite") {
        fs::write(&file, &drawn).unwrap();
    }
    assert_eq!(drawn, fs::read_to_string(&file).unwrap(), "{}", file.display());
}

fn drawn(snapshot: &Snapshot, keys: &str, (width, height): (u16, u16)) -> String {
    let mut state = State::new(Duration::from_secs(2));
    press(&mut state, keys, snapshot);
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| frame::frame(frame, snapshot, &state)).unwrap();
    let cells = terminal.backend().buffer().content();
    let lines =
        cells.chunks(width.into()).map(|line| line.iter().map(|cell| cell.symbol()).collect::<String>());
    lines.map(|line| line.trim_end().to_owned() + "\n").collect()
}

const SMALL: (u16, u16) = (80, 24);
const WIDE: (u16, u16) = (150, 16);

#[test]
fn each_view_fits_an_old_terminal_and_uses_a_wide_one() {
    let seen = seen(&[]);
    check("nodes.txt", drawn(&seen, "", SMALL));
    check("shards.txt", drawn(&seen, "2 down down", SMALL));
    check("moves.txt", drawn(&seen, "3", SMALL));
    check("deliveries.txt", drawn(&seen, "4", SMALL));
    check("nodes_wide.txt", drawn(&seen, "down", WIDE));
    check("shards_wide.txt", drawn(&seen, "2 s s s s", WIDE));
    check("help.txt", drawn(&seen, "?", SMALL));
}

#[test]
fn unresponsive_members_are_named_and_the_rest_is_still_shown() {
    check("silent.txt", drawn(&seen(&[3]), "down down", SMALL));
    check("silent_shards.txt", drawn(&seen(&[3]), "2", SMALL));
    check("alone.txt", drawn(&seen(&[1, 2, 3, 4]), "", SMALL));
}

#[test]
fn without_a_terminal_all_tables_are_printed() {
    let seen = seen(&[3]);
    check("once.txt", frame::text(&seen, 100));
    let json = seen.json();
    assert_eq!(json["nodes"][0]["entries_per_second"], 100);
    assert_eq!(json["nodes"][2]["cpu"], serde_json::Value::Null);
    assert_eq!(json["shards"][2]["leader"], "node-2");
}

#[test]
fn without_a_cluster_the_polled_addresses_and_their_errors_are_shown() {
    let mut heard = ClusterResponses::new(vec!["n1:7000".to_owned(), "n2:7000".to_owned()]);
    heard.failed("n1:7000".to_owned(), "n1:7000 is not reachable".to_owned());
    let seen = Snapshot::of(&heard, Instant::now(), Timestamp(0));
    assert_eq!(seen.totals, "polling n1:7000, n2:7000");
    assert_eq!(seen.troubles, ["n1:7000 is not reachable"]);
}

#[test]
fn leaderless_groups_are_the_most_severe_problem() {
    let mut heard = ClusterResponses::new(vec!["n1:7000".to_owned()]);
    let mut status = said(2, 10);
    for group in &mut status.groups {
        (group.role, group.leader) = ("Candidate".to_owned(), 0);
    }
    heard.answered("n1:7000".to_owned(), Instant::now(), status);
    let seen = Snapshot::of(&heard, Instant::now(), Timestamp(0));
    assert_eq!(seen.troubles, ["5 groups have no leader"]);
    let states = seen.table(View::Shards).rows.iter().map(|row| (row.cells[1].text.as_str(), row.is_trouble));
    assert!(states.eq([("leaderless", true); 5]));
}

/// The test would take hours if every node were searched for every shard.
#[test]
fn a_large_cluster_shows_the_rows_that_need_attention_first() {
    const NODES: u64 = 1_000;
    const SHARDS: u64 = 30_000;
    const LEADERLESS: u64 = 29_123;
    let info = |node: u64| NodeInfo { node, address: format!("node-{node}:7000"), ..NodeInfo::default() };
    let shard = |shard: u64| ShardInfo {
        shard,
        replicas: (shard..shard + 3).map(|node| node % NODES + 1).collect(),
        ..ShardInfo::default()
    };
    let directory = DirectoryState {
        members: (1..=NODES).map(info).collect(),
        shards: (1..=SHARDS).map(shard).collect(),
        ..directory()
    };
    let mut statuses: Vec<NodeStatus> =
        (1..=NODES).map(|node| NodeStatus { node: Some(info(node)), ..NodeStatus::default() }).collect();
    statuses[0].groups = said(1, 10).groups.into_iter().filter(|group| load(group.group) == 0).collect();
    for shard in &directory.shards {
        let leader = if shard.shard == LEADERLESS { 0 } else { shard.replicas[0] };
        for node in &shard.replicas {
            let role = if *node == leader { "Leader" } else { "Follower" }.to_owned();
            let replica = GroupStatus { group: shard.shard, role, leader, ..GroupStatus::default() };
            statuses[*node as usize - 1].groups.push(replica);
        }
    }
    statuses[0].directory = Some(directory);
    let mut heard = ClusterResponses::new(Vec::new());
    for (status, node) in statuses.into_iter().zip(1..) {
        heard.answered(info(node).address, Instant::now(), status);
    }
    heard.failed(info(987).address, "it is not reachable".to_owned());
    let seen = Snapshot::of(&heard, Instant::now(), Timestamp(0));

    for (keys, first) in [("1", ">!node-987 "), ("2", ">!shard 29123 ")] {
        let screen = drawn(&seen, keys, SMALL);
        assert!(screen.lines().nth(5).unwrap().starts_with(first), "{screen}");
    }
    let text = frame::text(&seen, 100);
    let after = |header: &str| text.lines().skip_while(|line| !line.starts_with(header)).collect::<Vec<_>>();
    assert!(after("NODE")[1].starts_with("node-987 "), "{text}");
    assert!(after("GROUP")[1].starts_with("shard 29123 "), "{text}");
    assert_eq!(after("GROUP")[101], "... 29902 more, 0 of which need attention; --all lists them");
    assert!(text.lines().count() < 320, "{text}");
}

#[test]
fn a_short_screen_still_shows_the_key_bindings() {
    let drawn = drawn(&seen(&[]), "", (60, 6));
    assert_eq!(drawn.lines().count(), 6);
    assert!(drawn.lines().last().unwrap().starts_with("1-4 view"), "{drawn}");
}

#[test]
fn keys_choose_what_is_shown() {
    let seen = seen(&[]);
    let mut state = State::new(Duration::from_secs(2));
    let selected = |state: &State| {
        let (rows, at) = state.rows(&seen);
        rows.get(at).map(|row| row.key.clone()).unwrap_or_default()
    };
    for (keys, expected) in [
        ("", "node-1"),
        ("down down", "node-3"),
        ("r", "node-3"),
        ("down", "node-2"),
        ("r end", "node-4"),
        ("tab", "directory"),
        ("/ K e y enter", "keys"),
        ("esc", "directory"),
        ("1 up enter", "directory"),
        ("esc 2 s s s s", "shard 3"),
        ("/ q back back s h a r d esc", "shard 3"),
    ] {
        assert_eq!(press(&mut state, keys, &seen), KeyEffect::Go, "{keys}");
        assert_eq!(selected(&state), expected, "{keys}: {state:?}");
    }
    press(&mut state, "p + + + + + +", &seen);
    assert!(state.is_paused && state.every == Duration::from_millis(250), "{state:?}");
    press(&mut state, "? p", &seen);
    assert!(state.is_paused && !state.is_helping, "the key that ends the help does nothing else");
    assert_eq!(press(&mut state, "q", &seen), KeyEffect::Quit);
}
