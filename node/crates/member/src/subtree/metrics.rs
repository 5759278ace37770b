//! Metrics aggregated over all shards of a node.

use banyan_metrics::{Histogram, counters};

/// Counts and durations since the node started.
#[derive(Debug)]
pub struct Metrics {
    /// Duration of writes, from their arrival at this node to their response.
    pub writes: Histogram,
    /// The part of the write duration spent replicating the entry to a quorum and applying it.
    pub commits: Histogram,
    /// Duration of reads.
    pub reads: Histogram,
    /// Requests rejected for lack of capacity.
    pub refused: RefusalCounters,
}

counters! {
    /// Requests rejected because of overload, by the setting that limits them.
    pub struct RefusalCounters {
        /// Requests beyond a subtree's limit, or beyond its share of the shard's limit.
        of_subtree = "subtree.requests_max",
        /// Requests to a shard whose writes take too long.
        of_shard = "subtree.write_within_ms",
        /// Requests to a subtree beyond the limit on active subtrees.
        subtrees = "subtree.subtrees_max",
        /// Listings beyond the concurrency limit.
        listings = "subtree.listings_max",
        /// Proposals to a log that has too many in flight.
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
