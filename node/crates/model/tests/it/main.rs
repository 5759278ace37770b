//! Integration tests of the state machine: scripted behavior, random command sequences compared with a naive tree, and
//! agreement between replicas.
#![allow(clippy::unwrap_used)]

mod aggregation;
mod announce;
mod arrivals;
mod behaviour;
mod channel;
mod deferred;
mod dependents;
mod every_type;
mod growth;
mod kinds;
mod member_cost;
mod modes_by_table;
mod naive;
mod name_index;
mod onem2m;
mod readings;
mod reasons;
#[path = "../../../codec/tests/it/sample.rs"]
#[allow(dead_code)]
mod sample;
mod sequences;
mod store_notify;
mod support;
