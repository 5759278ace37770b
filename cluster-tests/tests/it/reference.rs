//! Tests on the reference installation, which has only the settings that an operator gets (docs/gateway.md).

mod campaigns;
mod clocks;
mod dashboards;
mod failover;
mod forwarding;
mod full_storage;
mod hanging_servers;
mod histories;
mod identity;
mod large_deletion;
mod listeners;
mod live_clients;
mod messages;
mod migration;
mod mixed_times;
mod neighbors;
mod presence;
mod provisioning;
mod read_back;
mod secret_values;
mod stopped_shard;
mod story;
mod undo;
mod unreachable_rights;
mod upgrade;
mod writers;
