//! The upkeep of the device registry in the shards that this node leads. It wakes a shard only to write to it.

use super::{campaign, connection_states, desired, histories};
use crate::{
    clock,
    delivery::Edges,
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_proto::v1::{self, registry_operation::Kind};
use banyan_registry::{OPERATIONS_MAX, records};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Delay between two rounds.
const ROUND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of shards that are handled concurrently, and of lookups for each.
const CONCURRENCY_MAX: usize = 32;
/// Number of scls that one round checks for a record.
const ADOPTIONS_MAX: usize = 1_024;
/// Number of scls from which a shard stores that all have records. With fewer, the next leader just checks again.
const REMEMBERED_MIN: usize = 256;

/// Runs until the node stops.
pub(super) async fn run(router: RequestRouter, edges: Edges, mut stopping: watch::Receiver<bool>) {
    let rounds = async {
        loop {
            let mut led = if router.has_registry() { router.shards().all() } else { Vec::new() };
            led.retain(|shard| shard.group().leadership().borrow().ready);
            router.keep_leader_states(&led.iter().map(ShardHandle::id).collect());
            stream::iter(led)
                .for_each_concurrent(CONCURRENCY_MAX, |shard| round(&router, &edges, shard))
                .await;
            tokio::time::sleep(ROUND).await;
        }
    };
    tokio::select! {
        () = rounds => {}
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
}

async fn round(router: &RequestRouter, edges: &Edges, shard: ShardHandle) {
    let results = [
        send_notices(router, &shard).await,
        refresh_contacts(router, &shard).await,
        adopt(router, &shard).await,
        desired::check(router, &shard).await,
        campaign::observe_attempts(router, edges, &shard).await,
        campaign::forget_deleted(router, &shard).await,
        histories::store(router, &shard).await,
        connection_states::correct(router, &shard).await.map_err(RegistryFailure::from),
        histories::publish(router, &shard).await,
    ];
    for error in results.into_iter().filter_map(Result::err) {
        tracing::debug!(shard = shard.id().0, %error, "failed to maintain the device registry; retrying");
    }
}

/// Sends the notices that their own requests, or an earlier leader, could not.
async fn send_notices(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    while std::mem::take(&mut state.lock().has_notices) {
        let notices = shard.peek_records(|view| records::notices(view, OPERATIONS_MAX));
        if notices.as_ref().is_ok_and(Vec::is_empty) {
            break;
        }
        state.lock().has_notices = true;
        router.send_notices(shard, notices?, Instant::now() + TIMEOUT).await?;
    }
    Ok(())
}

/// Disconnects the devices of silent edges, and stores the contact times of those that stay connected for hours.
async fn refresh_contacts(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let now = Instant::now();
    let state = router.leader_state(shard);
    let disconnections = state.lock().presence.expire(now);
    router.add_events(shard, disconnections).await?;
    let contacts = {
        let presence = &mut state.lock().presence;
        if !presence.is_refresh_due(now) {
            return Ok(());
        }
        let now_ms = clock::now().0;
        let contact = |protocol: &str| v1::DeviceContact {
            protocol: protocol.to_owned(),
            at_ms: now_ms,
            online_ms: None,
        };
        presence
            .connected_devices()
            .map(|(name, protocol)| (name.to_owned(), contact(protocol.name())))
            .collect()
    };
    router.store_contacts(shard, contacts, now + TIMEOUT).await
}

/// Creates the records of scls that are older than the registry.
async fn adopt(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    let Some(after) = state.lock().adopted_until.clone() else { return Ok(()) };
    let slots = shard.slots();
    if shard.peek_records(|view| records::are_adopted(view, slots.first, slots.last))? {
        state.lock().adopted_until = None;
        return Ok(());
    }
    // Until then, new scls get no record either.
    router.check_registry(shard)?;
    let scls = shard.peek_scls(Some(after.as_str()).filter(|after| !after.is_empty()), ADOPTIONS_MAX)?;
    let mut missing = Vec::new();
    for scl in &scls {
        if shard.peek_records(|view| records::device(view, &scl.id))?.is_none() {
            missing.push(scl.id.clone());
        }
    }
    let adoption = |name: String| async move {
        let status = router.client().device_status(&name, (Instant::now() + TIMEOUT).into()).await;
        let status = status.map_err(|_| ShardError::busy("the key group did not respond"))?;
        Ok::<_, ShardError>((name, Kind::Adopt(status.is_removed)))
    };
    let mut operations: Vec<_> =
        stream::iter(missing).map(adoption).buffered(CONCURRENCY_MAX).try_collect().await?;
    let next = scls.last().filter(|_| scls.len() == ADOPTIONS_MAX).map(|last| last.id.clone());
    if next.is_none() && (!after.is_empty() || scls.len() >= REMEMBERED_MIN) {
        operations.push((
            String::new(),
            Kind::Adopted(v1::AdoptedSlots { first: slots.first.0, last: slots.last.0 }),
        ));
    }
    router.apply_own(shard, operations).await?;
    if shard.slots() == slots {
        state.lock().adopted_until = next;
    }
    Ok(())
}
