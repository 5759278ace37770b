//! The memory that the state uses for instances that were written in large rounds. Alone in its file, because it
//! measures the memory of the process.

mod growth;

use banyan_storage::Config;

const ROUNDS: u64 = 40;
/// New instances of one container in each round of the writer.
const NEW: u64 = 1_000;

#[test]
fn instances_take_little_more_memory_than_their_size() {
    let ratio = growth::growth(Config::default(), ROUNDS, NEW) / (ROUNDS * NEW * growth::INSTANCE as u64);
    println!("{ratio} times the data size");
    assert!(ratio < 4, "{ratio} times the data size");
}
