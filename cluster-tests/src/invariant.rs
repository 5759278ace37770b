//! Invariants that must hold after any fault, one in each file. Each is a pure function of the history in
//! [`crate::oracle`] and the cluster's final state, with tests that show that it can fail.

pub mod deliveries;
pub mod eviction;
pub mod instances;
pub mod linear;
pub mod notifications;
pub mod reads;
pub mod replicas;
pub mod rights;
