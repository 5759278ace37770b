//! Backfills the link index (`banyan_model::links`), which finds an SCL by its `link` attribute, after an upgrade or a
//! restore. New SCLs are indexed when they register.

use crate::{
    directory::Directory,
    subtree::{ShardError, ShardHandle, Shards},
};
use banyan_client::{Client, RequestError};
use banyan_model::{ResourceType, announce::scl_path};
use banyan_proto::release::Feature;
use std::{error::Error, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

/// Time allowed for completing registrations that started before the shard enabled the index.
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// Delay before the shard is checked again.
const PAUSE: Duration = Duration::from_secs(5);
/// Number of SCLs read per page.
const PAGE: usize = 100;
/// Timeout for indexing one SCL.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum BackfillError {
    #[error("failed to list the shard's SCLs")]
    Shard(#[from] ShardError),
    #[error("failed to update the link index")]
    Index(#[from] RequestError),
}

/// Runs until `stopping` becomes true.
pub(super) async fn backfill_index(
    shards: Shards,
    client: Client,
    directory: Directory,
    stopping: watch::Receiver<bool>,
) {
    let serve = |shard: ShardHandle| {
        let released = shard.released();
        let (client, directory, mut stopping) = (client.clone(), directory.clone(), stopping.clone());
        async move {
            tokio::select! {
                () = serve(&shard, &client, &directory) => {}
                () = released => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        }
    };
    let on_panic = |panic| tracing::error!(%panic, "failed to add a shard's SCLs to the link index");
    shards.run_each(stopping.clone(), serve, on_panic).await;
}

/// Indexes a shard's SCLs while this node is the leader, until one pass succeeds.
async fn serve(shard: &ShardHandle, client: &Client, directory: &Directory) {
    let mut leadership = shard.group().leadership();
    loop {
        let is_complete = directory.uses(Feature::LinkIndexComplete);
        let leads = leadership.borrow_and_update().ready;
        if is_complete || !leads || !shard.group().uses(Feature::LinkIndex) {
            tokio::select! {
                Ok(()) = leadership.changed(), if !is_complete => {}
                // A restore makes the index incomplete again, even if it was complete before.
                () = sleep(PAUSE) => {}
            }
            continue;
        }
        sleep(SETTLED_AFTER).await;
        match enter(shard, client).await {
            Ok(()) => {
                directory.links_entered(shard.id());
                return std::future::pending().await;
            }
            Err(error) => {
                tracing::debug!(
                    shard = shard.id().0,
                    error = &error as &dyn Error,
                    "failed to index the shard's SCLs; will retry"
                );
                sleep(PAUSE).await;
            }
        }
    }
}

async fn enter(shard: &ShardHandle, client: &Client) -> Result<(), BackfillError> {
    let (scls, _) = shard.resources_of(ResourceType::Scl, None, 1)?;
    if scls.is_empty() {
        return Ok(());
    }
    shard.group().wake().await;
    let mut after: Option<String> = None;
    loop {
        let scls = shard.members("scls", after.as_deref(), PAGE)?;
        for (_, scl) in &scls {
            let resource = shard.resource(&scl_path(&scl.id))?;
            let link = resource.as_ref().and_then(|resource| resource.representation.text("link"));
            if let Some(link) = link {
                client.enter_link(link, &scl.id, Instant::now() + TIMEOUT).await?;
            }
        }
        match scls.last() {
            Some((_, last)) => after = Some(last.id.clone()),
            None => return Ok(()),
        }
    }
}
