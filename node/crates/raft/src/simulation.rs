//! Deterministic simulation of nodes in a single test thread. A node's tasks can be paused and killed between any two
//! polls, and all random choices derive from a seed.
//!
//! A [`SimulatedNode`] is one run of one node. All tasks that it spawns, here or in openraft, belong to it. Outside of
//! a simulated node, everything works as in a release build, which omits this module.
//!
//! tokio makes random choices in two places: the branch that a `select!` without `biased` polls first, and the order in
//! which the tasks waiting for a `watch` are woken. Simulated nodes do not use the former, and openraft gets
//! another watch channel (`runtime/watch.rs`).

mod member;

pub use member::SimulatedNode;
