//! Counters for the connections and requests that the limits of the listeners and the protocol mapping have rejected.

banyan_metrics::counters! {
    /// Rejected connections and requests, labeled with the name of the limit's setting.
    pub struct RefusalCounters {
        /// Connections above the per-source limit.
        connections = "source_connections_max",
        /// Connections above the per-source limit for those that have not sent a complete request head yet.
        half_open = "source_half_open_max",
        /// Connections above the handshake rate limit.
        handshakes = "handshakes_per_second",
        /// Requests above the per-source rate limit.
        of_source = "source_requests_per_second",
        /// Requests above the rate limit of their requestingEntity.
        of_identity = "identity_requests_per_second",
        /// Requests above the rate limit of their tenant.
        of_tenant = "tenant_requests_per_second",
        /// Requests that exceeded their tenant's share of the memory budget.
        bodies = "bodies_bytes_max",
    }
}
