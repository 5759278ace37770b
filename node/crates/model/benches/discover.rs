//! Measures discovery in the state machine. The cost may depend on the number of results, but not on the size of the
//! tree.
#![allow(clippy::unwrap_used, missing_docs)]

use banyan_model::{
    Command, Entity, Operation, Path, Representation, RequestId, ResourceType, Scl, Timestamp, Value,
    apply::apply,
    filter::FilterCriteria,
    memory::Memory,
    query::{Search, discover},
};
use divan::{Bencher, black_box};

/// Numbers of containers in the shard.
const COUNTS: [usize; 2] = [20_000, 200_000];

fn scl() -> Scl {
    Scl { id: "nscl".into(), base: "/m2m".into(), authorities: Vec::new(), founded_at: Timestamp(1) }
}

/// Returns a shard with `count` containers, of which 100 have the searchString `hundred` and 10 have `ten`, evenly
/// spread.
fn shard(count: usize) -> Memory {
    let mut memory = Memory::default();
    for n in 0..count {
        let mut strings = vec!["all".to_owned(), format!("kind{}", n % 7)];
        for (text, carriers) in [("hundred", 100), ("ten", 10)] {
            if n % (count / carriers) == 0 {
                strings.push(text.to_owned());
            }
        }
        let mut representation = Representation::new(ResourceType::Container);
        representation.set("searchStrings", Value::List(strings));
        let path = Path::scl_base().child("containers").child(format!("c{n}"));
        let operation = Operation::Create { path, representation, notify_media: Default::default() };
        let id = RequestId::default();
        let at = Timestamp(1);
        let entity = Entity("/m2m".into());
        let command = Command { id, at, entity, operation, hops: 0, trace: None };
        memory.write(apply(&memory, &scl(), at, &command).unwrap().changes);
    }
    memory
}

fn discovery(bencher: Bencher<'_, '_>, count: usize, string: &str, hits: usize) {
    let memory = shard(count);
    let criteria = FilterCriteria { search_string: vec![string.to_owned()], ..FilterCriteria::default() };
    let search = Search::new(&scl(), &criteria).unwrap();
    bencher.bench_local(|| {
        let page = discover(black_box(&memory), &scl(), &search, None, 1_000).unwrap();
        assert_eq!(page.candidates.len(), hits);
    });
}

#[divan::bench(args = COUNTS)]
fn discovery_of_a_hundred(bencher: Bencher<'_, '_>, count: usize) {
    discovery(bencher, count, "hundred", 100);
}

#[divan::bench(args = COUNTS)]
fn discovery_of_ten(bencher: Bencher<'_, '_>, count: usize) {
    discovery(bencher, count, "ten", 10);
}

fn main() {
    divan::main();
}
