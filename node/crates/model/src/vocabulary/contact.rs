//! Addresses of peers that nobody can call: only the edge that they have spoken to has the way to them.

/// The scheme of the contact of a subscription that stands for an observer of CoAP.
pub const OBSERVER_SCHEME: &str = "coap+observe";
/// The scheme of the `remTriggerAddr` of a device of LwM2M.
pub const LWM2M_SCHEME: &str = "lwm2m";

/// Returns true for such an address.
pub fn is_held_by_an_edge(address: &str) -> bool {
    address.split_once(':').is_some_and(|(scheme, _)| scheme == OBSERVER_SCHEME || scheme == LWM2M_SCHEME)
}
