//! Checks whether a run has upheld all guarantees.

use banyan_model::placement::NodeId;
use cluster_tests::invariant::{instances, linear};

use crate::client::ClientHistory;
use crate::tree::{LOG, RING, RING_INSTANCES, ReplicaContent};

/// Maximum number of steps in the search for a linearization of one register's history.
const STEPS_MAX: u64 = 2_000_000;

/// Compares the clients' histories with the content of each replica.
///
/// # Errors
/// The first violated guarantee.
pub(crate) fn judge(done: &[ClientHistory], replicas: &[(NodeId, ReplicaContent)]) -> Result<(), String> {
    let Some(((first, stored), others)) = replicas.split_first() else {
        return Err("no replica is left".to_owned());
    };
    for (other, held) in others {
        if let Some(difference) = difference(stored, held) {
            return Err(format!("nodes {first} and {other} differ: {difference}"));
        }
    }
    let histories: Vec<_> = done.iter().map(|done| done.writes.clone()).collect();
    let contents: Vec<String> = stored.instances[LOG].iter().map(|(_, content)| content.clone()).collect();
    instances::check(&histories, &contents)?;

    let ring: Vec<u64> = stored.instances[RING].iter().map(|(sequence, _)| *sequence).collect();
    if ring.len() > RING_INSTANCES as usize || ring.windows(2).any(|pair| pair[0] + 1 != pair[1]) {
        return Err(format!("expected at most {RING_INSTANCES} consecutive instances, found {ring:?}"));
    }
    let registers: Vec<_> = done.iter().flat_map(|done| done.registers.clone()).collect();
    linear::check(&registers, STEPS_MAX).map_err(|failure| failure.to_string())?;
    Ok(())
}

fn difference(a: &ReplicaContent, b: &ReplicaContent) -> Option<String> {
    let keys = a.rows.keys().chain(b.rows.keys());
    let mut differing = keys.filter(|key| a.rows.get(*key) != b.rows.get(*key));
    let key = differing.next()?;
    let content = |stored: &ReplicaContent| {
        stored.rows.get(key).map_or("nothing".to_owned(), |value| format!("{value:02x?}"))
    };
    Some(format!(
        "key {key:02x?} has {} and {}; {} more differences",
        content(a),
        content(b),
        differing.count()
    ))
}
