//! Stores the histories of devices, and publishes their connection events (docs/device-history.md).

use super::topics::DeviceTopics;
use crate::{
    clock,
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_proto::v1::{self, registry_operation::Kind};
use banyan_registry::{device, records, show};
use futures_util::{StreamExt, stream};
use std::time::Instant;

/// Maximum number of histories of a shard that one round stores, and of devices whose events it publishes.
const DEVICES_MAX: usize = 1_024;
const CONCURRENCY_MAX: usize = 16;
/// The container, and the topic, with a device's connection events.
pub(super) const CONNECTION: &str = "connection";
/// Number of events that the container keeps.
const EVENTS_KEPT: u64 = 100;

pub(super) async fn store(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    if let events @ 1.. = state.lock().histories.take_dropped() {
        tracing::warn!(
            shard = shard.id().0,
            events,
            "dropped device events, because the shard stores them too slowly"
        );
    }
    let due = state.lock().histories.due(Instant::now(), DEVICES_MAX);
    let operations = due.iter().map(|(name, history)| (name.clone(), Kind::History(history.clone())));
    router.apply_own(shard, operations.collect()).await?;
    let histories = &mut state.lock().histories;
    due.iter().for_each(|(name, history)| histories.mark_stored(name, history, Instant::now()));
    Ok(())
}

pub(super) async fn publish(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = &router.leader_state(shard);
    let due = state.lock().histories.take_unpublished(DEVICES_MAX);
    let publish = |(name, events): (String, Vec<v1::DeviceEvent>)| async move {
        let result = publish_events(router, shard, &name, &events).await;
        result.inspect_err(|_| state.lock().histories.add_unpublished(&name, events))
    };
    let results: Vec<_> = stream::iter(due).map(publish).buffer_unordered(CONCURRENCY_MAX).collect().await;
    Ok(results.into_iter().collect::<Result<(), ShardError>>()?)
}

async fn publish_events(
    router: &RequestRouter,
    shard: &ShardHandle,
    name: &str,
    events: &[v1::DeviceEvent],
) -> Result<(), ShardError> {
    let record = shard.peek_records(|view| records::device(view, name))?;
    // A message would create the application of a deleted device again.
    let Some(record) = record.filter(|record| !record.is_deleted) else { return Ok(()) };
    let (is_online, _) = router.leader_state(shard).lock().presence.of(&record, clock::now().0);
    let messages = events.iter().rev().map(|event| show::connection_event(event, is_online).to_string());
    let topics = DeviceTopics { router, shard, path: device::path(&record) };
    topics.publish(CONNECTION, messages.collect(), EVENTS_KEPT).await.map(drop)
}
