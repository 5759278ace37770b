//! Enters the SCLs that are registered already into the index of links (`banyan_model::links`), after an upgrade or a restore.
//! New ones are entered when they register.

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

/// Time for registrations to end that began before the shard used the index.
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// Pause before the shard is looked at again.
const PAUSE: Duration = Duration::from_secs(5);
/// Number of SCLs read at once.
const PAGE: usize = 100;
/// Time limit for entering one.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum EnterError {
    #[error("the shard does not tell its SCLs")]
    Shard(#[from] ShardError),
    #[error("the index does not answer")]
    Index(#[from] RequestError),
}

/// Runs until `stopping` becomes true.
pub(super) async fn enter_all(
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
    let on_panic = |panic| tracing::error!(%panic, "the SCLs of a shard are not entered");
    shards.run_each(stopping.clone(), serve, on_panic).await;
}

/// Enters the SCLs of a shard whenever this node leads it, until they have been entered once.
async fn serve(shard: &ShardHandle, client: &Client, directory: &Directory) {
    let mut leadership = shard.group().leadership();
    loop {
        let is_complete = directory.uses(Feature::LinkIndexComplete);
        let leads = leadership.borrow_and_update().ready;
        if is_complete || !leads || !shard.group().uses(Feature::LinkIndex) {
            tokio::select! {
                Ok(()) = leadership.changed(), if !is_complete => {}
                // After a restore the index is not complete, whatever it was before.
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
                    "its SCLs are entered later"
                );
                sleep(PAUSE).await;
            }
        }
    }
}

async fn enter(shard: &ShardHandle, client: &Client) -> Result<(), EnterError> {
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
