//! Turns pages of instances into the rows of a query for readings. Edges use it for all queries, and nodes for their part
//! of one with summaries or aggregates (docs/decisions/0141).
//!
//! `merge` sorts the readings of overlapping instances, `selected` produces the lines of one container, `series` reads a
//! container to its end, and `rows` aggregates one container after another. `counters` reads around the period for
//! `consumption`, `partial` evaluates containers on a node, and `wire` converts what travels to the edge.

mod counters;
mod merge;
mod newest;
mod partial;
mod rows;
mod selected;
mod series;
mod source;
mod wire;

pub use partial::{Evaluated, Evaluator, delegate};
pub use rows::{PART_ROWS, Rows};
pub use selected::Selected;
pub use source::{Container, PageSource};

use banyan_model::name_index::NameHash;

/// Returns the hashes under which names are indexed.
pub fn hashes(names: &[String]) -> Vec<NameHash> {
    names.iter().map(|name| NameHash::of(name)).collect()
}
