//! The limit of the state's page cache. Alone in its file, because it measures the memory of the process.

mod growth;

use banyan_storage::Config;

const LIMIT: u64 = 4 << 20;
/// New instances of one container in each round of the writer.
const NEW: u64 = 2_000;
/// Rounds that write 64 MiB.
const ROUNDS: u64 = (64 << 20) / (NEW * growth::INSTANCE as u64);

#[test]
fn data_that_is_written_once_is_evicted_from_the_cache() {
    let config = Config { state_cache_bytes: LIMIT, ..Config::default() };
    let taken = growth::growth(config, ROUNDS, NEW) >> 20;
    println!("{taken} MiB");
    assert!(taken < 32, "{taken} MiB with a cache of {} MiB", LIMIT >> 20);
}
