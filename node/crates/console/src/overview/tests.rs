use super::*;
use banyan_client::cluster::{Replica, named, number};

/// Returns a healthy cluster. Shard `n` is on node `n` and the next two.
fn cluster(nodes: u64, shards: u64) -> Cluster {
    let member = |node: u64| Member {
        node: number(node),
        address: format!("node-{node}.peers:7000"),
        zone: "a".to_owned(),
        release: "0.3.0".to_owned(),
        state: "member",
        answers: true,
        not_ready: None,
        replicas: 0,
        leaving: 0,
        leads: 0,
        disk_bytes: Some(1),
        free_bytes: None,
        clock_offset_ms: None,
    };
    let replica = |node: u64| Replica {
        node: number(node % nodes),
        role: Some("Follower".to_owned()),
        applied_index: Some(10),
        lag: Some(0),
        leaving: false,
    };
    let group = |group: u64| Group {
        group,
        name: named(group),
        leader: Some(number(group % nodes)),
        leader_address: None,
        term: 1,
        committed_index: 10,
        state: "asleep",
        first_slot: None,
        last_slot: None,
        replicas: (group..group + 3).map(replica).collect(),
    };
    Cluster {
        members: (0..nodes).map(member).collect(),
        groups: (0..shards).map(group).collect(),
        ..Cluster::of(None, &[])
    }
}

fn column(page: &Value, name: &str) -> Vec<Value> {
    page["rows"].as_array().expect("rows").iter().map(|row| row[name].clone()).collect()
}

#[test]
fn a_large_cluster_yields_a_small_response_that_lists_problems_first() {
    let mut cluster = cluster(1_000, 100_000);
    cluster.members[700].state = "draining";
    cluster.members[800].not_ready = Some("the disk is nearly full".to_owned());
    cluster.members[990..].iter_mut().for_each(|member| member.answers = false);
    cluster.groups[60_000].state = "moving";
    cluster.groups[70_000].replicas[1].lag = Some(LAG_MAX + 1);
    cluster.groups[80_000].replicas[2].role = None;
    cluster.groups[90_000].state = "leaderless";
    let shown = Overview::new(cluster, Instant::now(), None).show(&Selection::default());

    let nodes = [998, 999, 800, 700, 0].map(number);
    assert_eq!(column(&shown["nodes"], "node")[8..13], nodes);
    assert_eq!(column(&shown["groups"], "group")[..5], [90_000, 70_000, 80_000, 60_000, 0]);
    assert_eq!([&shown["nodes"]["pages"], &shown["groups"]["pages"]], [40, 4_000]);
    assert_eq!(shown["totals"]["troubled"], 4);
    assert_eq!(shown["problems"]["silent"]["count"], 10);
    assert_eq!(shown["problems"]["silent"]["first"].as_array().map(Vec::len), Some(NAMED_MAX));
    assert_eq!(shown["problems"]["leaderless"], json!({ "count": 1, "first": ["shard 90000"] }));
    assert_eq!(shown["addresses"][number(2)], "node-2.peers:7000");
    let bytes = shown.to_string().len();
    assert!(bytes < 25_000, "{bytes} bytes");
}

#[test]
fn pages_hold_every_row_once() {
    let overview = Overview::new(cluster(3, 60), Instant::now(), None);
    let page =
        |groups_page| overview.show(&Selection { groups_page, ..Selection::default() })["groups"].take();
    let all: Vec<Value> = (1..=3).flat_map(|number| column(&page(number), "group")).collect();
    assert_eq!(all, (0..60).collect::<Vec<u64>>());
    assert_eq!(page(0), page(1));
    assert_eq!(page(usize::MAX), page(3));
}

#[test]
fn a_node_is_found_with_its_groups_and_a_group_by_its_name() {
    let overview = Overview::new(cluster(30, 60), Instant::now(), None);
    let find = |text: &str| overview.show(&Selection { find: text.to_owned(), ..Selection::default() });
    let node = find(" Node-7.");
    assert_eq!(column(&node["nodes"], "node"), [number(7)]);
    assert_eq!(column(&node["groups"], "group"), [5, 6, 7, 35, 36, 37]);
    let shard = find("shard 42");
    assert_eq!(shard["nodes"], json!({ "page": 1, "pages": 1, "found": 0, "rows": [] }));
    assert_eq!(column(&shard["groups"], "group"), [42]);
    assert_eq!(shard["totals"]["groups"], 60);
}

#[test]
fn rates_cover_only_groups_that_had_a_leader_in_both_samples() {
    let start = Instant::now();
    let mut first = cluster(3, 3);
    first.groups[2].leader = None;
    first.groups[2].committed_index = 0;
    let first = Overview::new(first, start, None);
    let later = |seconds| {
        let mut second = cluster(3, 3);
        second.groups[1].committed_index += 50;
        Overview::new(second, start + Duration::from_secs(seconds), Some(&first)).show(&Selection::default())
    };
    assert_eq!(later(2)["entries_per_second"], json!({ "0": 0.0, "1": 25.0 }));
    assert_eq!(later(2)["totals"]["entries_per_second"], 25.0);
    assert_eq!(later(3_600)["entries_per_second"], json!({}));
}
