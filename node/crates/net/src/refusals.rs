//! Counters of connections and requests that the limits of listeners and of the mapping refused.

banyan_metrics::counters! {
    /// Refused connections and requests, by the name of the limit in the settings.
    pub struct RefusalCounters {
        /// Connections of a source above its limit.
        connections = "source_connections_max",
        /// Connections of a source that have not sent a complete head yet, above their limit.
        half_open = "source_half_open_max",
        /// Connections above the limit for handshakes.
        handshakes = "handshakes_per_second",
        /// Requests of a source above its limit.
        of_source = "source_requests_per_second",
        /// Requests of a requestingEntity above its limit.
        of_identity = "identity_requests_per_second",
        /// Requests of a tenant above its limit.
        of_tenant = "tenant_requests_per_second",
        /// Requests whose body exceeded the memory for all bodies.
        bodies = "bodies_bytes_max",
    }
}
