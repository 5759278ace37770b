//! Metrics of all shards of a node together.

use banyan_metrics::{Histogram, counters};

/// Counts and durations since the node started.
#[derive(Debug)]
pub struct Metrics {
    /// Duration of writes, from their arrival at this node to their answer.
    pub writes: Histogram,
    /// The part of it that was spent on replicating the entry to a majority and applying it.
    pub commits: Histogram,
    /// Duration of reads.
    pub reads: Histogram,
    /// Requests refused for lack of capacity.
    pub refused: RefusalCounters,
}

counters! {
    /// Requests refused because there were too many, by the setting that limits them.
    pub struct RefusalCounters {
        /// Too many requests in one subtree, or more than its share of the shard's.
        of_subtree = "subtree.requests_max",
        /// Requests to a shard whose writes take too long.
        of_shard = "subtree.write_within_ms",
        /// Requests to further subtrees.
        subtrees = "subtree.subtrees_max",
        /// Listings.
        listings = "subtree.listings_max",
        /// Entries for a log that has too many in flight.
        proposals = "raft.proposals_in_flight_max",
        /// Requests whose deadline passed before they were started.
        late = "request_timeout_ms",
    }
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            writes: Histogram::of_times(),
            commits: Histogram::of_times(),
            reads: Histogram::of_times(),
            refused: RefusalCounters::default(),
        }
    }
}
