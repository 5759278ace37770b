//! The library of the `banyan` binary, which assembles cluster members, edges and gateways.
//!
//! [`roles`] starts a node, a gateway, or everything in one process for development. [`gateway`] has the parts that only a GSCL
//! needs, [`config`] the settings, and [`manual`] writes man pages. A node's own code is in the crate `banyan-member`.

pub mod config;
pub mod gateway;
pub mod manual;
mod renamed;
pub mod roles;

// The released names of modules that are now in `banyan-member`. These lists do not grow (docs/style.md).

/// The admin port: health probes and metrics.
pub mod admin {
    pub use banyan_member::admin::{Probe, serve};
}

/// The system clock.
pub mod clock {
    pub use banyan_member::clock::now;
}

/// Notification delivery.
pub mod delivery {
    pub use banyan_member::delivery::{
        Config, Counters, Delivery, DeliveryFailure, DeliveryFailures, Edges, Jobs, Results,
    };
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use banyan_member::delivery::{Trouble, Troubles};
}

/// Members, shards and their placement.
pub mod directory {
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use banyan_member::directory::Founding;
    pub use banyan_member::directory::{
        ChangeRefused, ClockOffsets, Config, Directory, DirectoryError, FoundingError, FoundingSettings,
        GROUP, KEYS_GROUP, NeighbourError, Neighbours, Placement, RecoveryError, RestoreError, Shards, View,
        is_wrong, was_emptied,
    };
}

/// Import of root keys from other systems.
pub mod handover {
    #[doc(hidden)]
    pub use banyan_member::handover::Keeper;
    pub use banyan_member::handover::{Config, KeyImporter, serve};
}

/// Routing of requests to their shards.
pub mod request {
    pub use banyan_member::request::{
        CheckedPage, Config, ConfigError, Exchange, ForwardOutcome, OutboundClient, RequestRouter,
        RightsCache, RouterRejections, TooManyObservers,
    };
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use banyan_member::request::{Desk, DeskRefusals, Forwarded, Outside, Refused};
}

/// The gRPC port.
pub mod rpc {
    pub use banyan_member::rpc::{Operator, Remote, ServeError, Services, keep_linked, serve};
}

/// The keys of M2M nodes.
pub mod security {
    pub use banyan_member::security::{
        Config, FileKeys, KekError, KeyEncryption, Keys, KeysError, names_an_scl,
    };
}

/// Shards and their subtrees.
pub mod subtree {
    pub use banyan_member::subtree::{
        Answer, Arrived, Backlog, Config, ConfigError, Due, Explanation, FirstInstance, Lease, LeaseFuture,
        Metrics, Observer, PendingCommands, PollResult, Rights, RightsError, ShardError, ShardHandle, Shards,
        Source, StartError, SubscriptionBacklog, WaitingPoll, WeakShards, Write,
    };
    #[doc(hidden)]
    #[allow(deprecated, reason = "released names")]
    pub use banyan_member::subtree::{Fetching, Found, Subscribed, Waiting};

    /// A shard's replica for simulations.
    #[cfg(debug_assertions)]
    pub mod simulation {
        pub use banyan_member::subtree::simulation::SimulatedReplica;
    }
}

/// Logging.
pub mod telemetry {
    pub use banyan_member::telemetry::{start, start_with};
}
