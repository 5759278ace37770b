//! The estimate of the memory that sled keeps for each page. Alone in its file, because it replaces the allocator.

use std::path::Path;

fn open(dir: &Path) -> sled::Db {
    let config = sled::Config::new().path(dir).flush_every_ms(None);
    // sled's threads release the lock shortly after the previous handle is dropped.
    let attempt =
        |_| config.open().inspect_err(|_| std::thread::sleep(std::time::Duration::from_millis(10))).ok();
    (0..1_000).find_map(attempt).expect("the database opens")
}

/// Returns the memory that a database keeps when it has been opened, and the estimate.
fn memory(dir: &Path) -> (f64, f64) {
    let free_garbage = || (0..10_000).for_each(|_| sled::crossbeam_pin().flush());
    free_garbage();
    let mut db = None;
    let opening = allocation_counter::measure(|| {
        db = Some(open(dir));
        free_garbage();
    });
    let allocated = opening.bytes_current;
    (allocated as f64, db.expect("it is open").context.pagecache.page_table_bytes() as f64)
}

#[test]
fn the_estimate_of_the_page_table_is_close_to_its_allocations() {
    const KEYS: u32 = 160_000;
    let dir = tempfile::tempdir().unwrap();
    let write = |step| {
        let db = open(dir.path());
        let mut batch = sled::Batch::default();
        (0..KEYS).step_by(step).for_each(|key| batch.insert(&key.to_be_bytes(), &step.to_be_bytes()));
        db.apply_batch(batch).unwrap();
        db.flush().unwrap();
    };
    write(KEYS as usize);
    let (fixed, _) = memory(dir.path());
    // The first step gives each leaf one fragment, and the second adds four.
    for step in [1, 4] {
        write(step);
        let (allocated, estimate) = memory(dir.path());
        let ratio = estimate / (allocated - fixed);
        assert!((1.0..1.5).contains(&ratio), "{estimate} bytes are {ratio} times the allocations");
    }
}
