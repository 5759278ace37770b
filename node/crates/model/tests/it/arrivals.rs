//! Pages of a container's instances in arrival order.

use crate::{
    member_cost::Counted,
    support::{Shard, create, delete, instance, path},
};
use banyan_model::{ResourceType, query};
use std::cell::Cell;

const CONTAINER: &str = "/containers/c";

/// Returns the start of the following page, and the number of records that were read.
fn read_page(shard: &Shard, from: u64) -> (Option<u64>, usize) {
    let view = Counted { memory: &shard.memory, records: Cell::new(0) };
    let page = query::arrivals(&view, &shard.scl, &path(CONTAINER), from).unwrap().unwrap();
    assert_eq!(page.instances.iter().map(|one| one.sequence).collect::<Vec<_>>(), [from]);
    (page.next, view.records.get())
}

#[test]
fn a_full_page_reads_the_next_instance_only_if_there_are_gaps() {
    let mut shard = Shard::default();
    shard.apply(create(CONTAINER, ResourceType::Container, &[]));
    for id in ["a", "b", "c"] {
        shard.apply(instance(CONTAINER, Some(id), &id.repeat(300_000)));
    }
    let (next, records) = read_page(&shard, 3);
    assert_eq!(next, None);
    assert_eq!(read_page(&shard, 1), (Some(2), records));
    for (id, next) in [("b", Some(3)), ("c", None)] {
        shard.apply(delete(&format!("{CONTAINER}/contentInstances/{id}")));
        assert_eq!(read_page(&shard, 1).0, next);
    }
}
