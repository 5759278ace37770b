//! Counts the allocations of one create at each stage of a request (`replica`) and in a whole cluster (`cluster`), and
//! the allocations for the metadata of a large cluster (`directory`). These counts barely depend on the machine, so a
//! change that makes a request more expensive fails here even when timings are noisy.
//!
//! Raise a limit only for a good reason. If a count falls, lower its limit. To print the counts, run
//! `cargo test -p cluster-tests --test costs -- --include-ignored --nocapture`

mod cluster;
mod directory;
mod replica;
