//! All replicas of a group have identical content at the same entry of the log.

use std::collections::BTreeMap;

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Number of the group.
    pub group: u64,
    /// Index of the node.
    pub node: usize,
    /// Term and index of the last applied entry.
    pub last_applied: (u64, u64),
    /// Size of the content in bytes.
    pub bytes: u64,
    /// Checksum of the content.
    pub checksum: u32,
}

/// Returns true if the replicas can be compared. A difference counts only if each copy is unchanged since `previous`.
pub fn are_comparable(replicas: &[Replica], previous: &[Replica]) -> bool {
    are_at_rest(replicas) && (check(replicas).is_ok() || replicas == previous)
}

/// Returns the current replicas, but the previous ones of each group that was identical then and is being written now.
pub fn keep_identical(previous: &[Replica], current: &[Replica]) -> Vec<Replica> {
    let choose = |group: u64| -> Vec<Replica> {
        let [before, now]: [Vec<Replica>; 2] = [previous, current]
            .map(|all| all.iter().filter(|replica| replica.group == group).copied().collect());
        if !are_at_rest(&now) && before.len() == now.len() && check(&before).is_ok() { before } else { now }
    };
    by_group(current).into_keys().flat_map(choose).collect()
}

/// Returns true if all replicas of each group have applied the same entry.
fn are_at_rest(replicas: &[Replica]) -> bool {
    by_group(replicas)
        .values()
        .all(|of_group| of_group.iter().all(|replica| replica.last_applied == of_group[0].last_applied))
}

/// Compares replicas that have applied the same entry. Returns the number of bytes compared, over all groups.
///
/// # Errors
/// Every group whose replicas differ, one per line.
pub fn check(replicas: &[Replica]) -> Result<u64, String> {
    let mut violations = Vec::new();
    let mut compared = 0;
    for (group, of_group) in by_group(replicas) {
        let content = |replica: &Replica| (replica.last_applied, replica.bytes, replica.checksum);
        if of_group.iter().any(|replica| content(replica) != content(of_group[0])) {
            let each = of_group.iter().map(|Replica { node, last_applied: at, bytes, checksum, .. }| {
                format!("node-{node} has {bytes} bytes ({checksum:08x}) at {at:?}")
            });
            violations
                .push(format!("replicas of group {group} differ: {}", each.collect::<Vec<_>>().join(", ")));
        }
        compared += of_group[0].bytes;
    }
    if violations.is_empty() { Ok(compared) } else { Err(violations.join("\n")) }
}

fn by_group(replicas: &[Replica]) -> BTreeMap<u64, Vec<&Replica>> {
    let mut groups: BTreeMap<u64, Vec<&Replica>> = BTreeMap::new();
    for replica in replicas {
        groups.entry(replica.group).or_default().push(replica);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_match_replaces_a_moving_group_but_hides_no_difference() {
        let group = |states: [(u64, u32); 2]| {
            [0, 1].map(|node| Replica {
                group: 1,
                node,
                last_applied: (1, states[node].0),
                bytes: 1,
                checksum: states[node].1,
            })
        };
        let [identical, moving, different] =
            [[(5, 1), (5, 1)], [(6, 2), (7, 3)], [(7, 3), (7, 4)]].map(group);
        assert_eq!(keep_identical(&identical, &moving), identical);
        assert_eq!(keep_identical(&identical, &different), different);
        assert_eq!(keep_identical(&[], &moving), moving);
    }

    #[test]
    fn each_violation_is_detected() {
        let replica = |group, node, index, checksum| Replica {
            group,
            node,
            last_applied: (1, index),
            bytes: 10,
            checksum,
        };
        let same = [replica(1, 0, 7, 5), replica(1, 1, 7, 5), replica(2, 0, 9, 6)];
        assert_eq!(check(&same), Ok(20));
        assert!(are_at_rest(&same));
        let behind = [replica(1, 0, 7, 5), replica(1, 1, 6, 5)];
        assert!(!are_at_rest(&behind) && check(&behind).is_err());
        let other = check(&[replica(1, 0, 7, 5), replica(1, 1, 7, 6), replica(2, 0, 9, 6)]).unwrap_err();
        assert!(other.contains("group 1 differ: node-0 has 10 bytes (00000005)"), "{other}");
        assert!(!other.contains("group 2"));
        let different = [replica(1, 0, 7, 5), replica(1, 1, 7, 6)];
        assert!(are_comparable(&same, &[]) && !are_comparable(&behind, &behind));
        assert!(!are_comparable(&different, &behind) && are_comparable(&different, &different));
    }
}
