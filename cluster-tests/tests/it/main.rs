//! The cluster tests: real processes on the loopback interface, with injected faults. All tests are in one binary and
//! share the machine: tests that assert a duration run alone, and the others run in parallel.
//!
//! `#[ignore]` names the tier of a longer test, and environment variables select the long variants (docs/testing.md).
//! A failure prints its seed, the command that reproduces it, the tail of every log and the location of the data.

mod gateway_support;
mod shard_workload;
mod support;

mod harness;

mod announced_elsewhere;
mod async_across_kill;
mod backup;
mod bad_folder;
mod bad_input;
mod catch_up;
mod chaos;
mod check;
mod command_reports;
mod conformance;
mod continuous_backup;
mod cut_link;
mod data_commands;
mod discovery_pages;
mod export;
mod fleet;
mod flow;
mod gateway;
mod group_of_thousand;
mod guards;
mod influx_queries;
mod influx_writes;
mod kill_all;
mod kill_leader;
mod large_collection;
mod live_streams;
mod long_listing;
mod lost_right;
mod majority_reads;
mod managed_device;
mod many_shards;
mod membership;
mod merge;
mod mqtt;
mod no_core;
mod no_majority;
mod notified_members;
mod notify_across_kill;
mod observers;
mod one_machine;
mod onem2m;
mod open_files;
mod pause_leader;
mod power_cut;
mod quiet_logs;
mod readings;
mod recover;
mod reference;
mod registry;
mod released_data;
mod reuse_of_data;
mod scl;
mod security;
mod sleeping;
mod slow_subscriber;
mod split;
mod stateful_set;
mod stop_leader;
mod storage_faults;
mod store_and_forward;
mod traces;
mod upgrade;
mod wide;
mod wrong_clock;
mod year;
