//! Addresses of peers that cannot be contacted directly. Only the edge that a peer has contacted can reach it.

/// The contact scheme of a subscription that represents a CoAP observer.
pub const OBSERVER_SCHEME: &str = "coap+observe";
/// The scheme of an LwM2M device's `remTriggerAddr`.
pub const LWM2M_SCHEME: &str = "lwm2m";

/// Returns true if the address is reachable only through the peer's edge.
pub fn is_held_by_an_edge(address: &str) -> bool {
    address.split_once(':').is_some_and(|(scheme, _)| scheme == OBSERVER_SCHEME || scheme == LWM2M_SCHEME)
}
