//! Corrects the topic `connection` of MQTT devices after a change of the leader, which loses unpublished events
//! (docs/device-history.md).
//!
//! Once every edge that runs has reported, the leader compares each labeled device with its last message.

use super::{histories::CONNECTION, topics::DeviceTopics};
use crate::{
    clock,
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, DeviceEventCause},
};
use banyan_registry::{Protocol, device, history};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use std::time::Instant;

/// Number of devices that one round reads.
const DEVICES_MAX: usize = 1_024;
const CONCURRENCY_MAX: usize = 16;
const DETAIL: &str = "noticed after a change of the shard's leader";

pub(super) async fn correct(router: &RequestRouter, shard: &ShardHandle) -> Result<(), ShardError> {
    let state = router.leader_state(shard);
    let cursor = {
        let state = state.lock();
        state.compared_until.clone().filter(|_| state.presence.has_heard_all_edges(Instant::now()))
    };
    let Some(after) = cursor.filter(|_| shard.group().uses_later(LaterFeature::FleetOperations)) else {
        return Ok(());
    };
    let (mut records, next) =
        shard.peek_records(|view| history::published_devices(view, &after, DEVICES_MAX))?;
    // Only an MQTT device has a connection that its edge reports to every new leader.
    records.retain(|record| Protocol::stored(&record.protocol) == Protocol::Mqtt);
    let comparisons = stream::iter(records).map(|record| compare(router, shard, record));
    comparisons.buffer_unordered(CONCURRENCY_MAX).try_collect::<()>().await?;
    // A new term starts again from the first device.
    let compared_until = &mut state.lock().compared_until;
    if *compared_until == Some(after) {
        *compared_until = next;
    }
    Ok(())
}

async fn compare(
    router: &RequestRouter,
    shard: &ShardHandle,
    record: v1::DeviceRecord,
) -> Result<(), ShardError> {
    // An application is usually in another shard than its record.
    let latest = DeviceTopics { router, shard, path: device::path(&record) }.latest(CONNECTION).await?;
    let published =
        latest.and_then(|(_, message)| serde_json::from_slice::<Value>(&message).ok()?["online"].as_bool());
    let now_ms = clock::now().0;
    let state = router.leader_state(shard);
    let mut state = state.lock();
    let (is_online, _) = state.presence.of(&record, now_ms);
    if published == Some(!is_online) && state.presence.has_heard_all_edges(Instant::now()) {
        let cause = if is_online { DeviceEventCause::Connected } else { DeviceEventCause::Disconnected };
        state
            .histories
            .add_unpublished(&record.name, vec![history::event(cause, DETAIL, String::new(), now_ms)]);
    }
    Ok(())
}
