//! Corrects the topic `connection` of MQTT devices after a change of the leader, which loses unpublished events
//! (docs/device-history.md).
//!
//! Once every edge that runs has reported, the leader compares each labeled device with its last message.

use super::histories::CONNECTION;
use crate::{
    clock,
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{TreeView, tree::Tree};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, DeviceEventCause},
};
use banyan_registry::{Protocol, device, history};
use std::time::Instant;

/// Number of devices that one round reads.
const DEVICES_MAX: usize = 1_024;
const DETAIL: &str = "noticed after a change of the shard's leader";

pub(super) fn correct(router: &RequestRouter, shard: &ShardHandle) -> Result<(), ShardError> {
    let state = router.leader_state(shard);
    let cursor = {
        let state = state.lock();
        state.compared_until.clone().filter(|_| state.presence.has_heard_all_edges(Instant::now()))
    };
    let Some(after) = cursor.filter(|_| shard.group().uses_later(LaterFeature::FleetOperations)) else {
        return Ok(());
    };
    let (records, next) = shard.peek_records(|view| history::published_devices(view, &after, DEVICES_MAX))?;
    // Only an MQTT device has a connection that its edge reports to every new leader.
    for record in records.iter().filter(|record| Protocol::stored(&record.protocol) == Protocol::Mqtt) {
        let published = shard.peek_records(|view| published_state(&Tree::new(view, shard.scl()), record))?;
        let now_ms = clock::now().0;
        let state = &mut *state.lock();
        let (is_online, _) = state.presence.of(record, now_ms);
        if published == Some(!is_online) {
            let cause = if is_online { DeviceEventCause::Connected } else { DeviceEventCause::Disconnected };
            state
                .histories
                .add_unpublished(&record.name, vec![history::event(cause, DETAIL, String::new(), now_ms)]);
        }
    }
    // A new term starts again from the first device.
    let compared_until = &mut state.lock().compared_until;
    if *compared_until == Some(after) {
        *compared_until = next;
    }
    Ok(())
}

/// Returns `online` of the last message on a device's topic.
fn published_state<V: TreeView>(
    tree: &Tree<'_, V>,
    record: &v1::DeviceRecord,
) -> Result<Option<bool>, V::Error> {
    let container = device::path(record).child("containers").child(CONNECTION);
    let Some(instances) = tree.instances(&container)? else { return Ok(None) };
    let online = |instance| {
        let message = banyan_broker::search::message(String::new(), instance, clock::now());
        serde_json::from_slice::<serde_json::Value>(&message.payload).ok()?["online"].as_bool()
    };
    Ok(tree.instance(&container, instances.latest)?.and_then(online))
}
