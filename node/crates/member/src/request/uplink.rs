//! What the node of a gateway does differently for its NSCL (decision 110). An outage of the link, or a registration that
//! is still missing, delays its requests and never fails them.

use super::RequestRouter;
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Entity, Method, Operation, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, Value,
    announce::{self, AnnouncementOutcome},
    entity::normal,
    index::Term,
    internal::{ANNOUNCE_AGAIN, UPLINK_ENTRY},
    primitive::Conditions,
    tables::TYPES,
};
use futures_util::future::try_join_all;
use std::time::Instant;

/// Number of resources that are read and announced again concurrently.
const PAGE: usize = 64;

/// Records the `link` of the NSCL. If its local scl has another link, changes the link and keeps the scl's contents.
///
/// # Errors
/// [`ShardError`]: the local tree is not ready.
pub async fn set_nscl_link(router: &RequestRouter, id: &str, link: &str) -> Result<(), ShardError> {
    let path = announce::scl_path(id);
    let shard = shard_of(router, &path)?;
    for scl in [id, UPLINK_ENTRY] {
        shard.operate(Operation::EnterLink { link: link.to_owned(), scl: scl.to_owned() }).await?;
    }
    let Some(mut representation) = shard.resource(&path)?.map(|scl| scl.representation) else {
        return Ok(());
    };
    if representation.text("link").map(normal) == Some(normal(link)) {
        return Ok(());
    }
    // The recorded addresses of the announcements contain the old link.
    announce_again(router, id).await?;
    representation.set("link", Value::Text(link.to_owned()));
    shard
        .operate(Operation::Update { path, representation, conditions: Conditions::default() })
        .await
        .map(drop)
}

/// Schedules every announcement at the NSCL to be created again.
///
/// # Errors
/// [`ShardError`]: the local tree is not ready.
pub async fn announce_again(router: &RequestRouter, id: &str) -> Result<(), ShardError> {
    let shard = shard_of(router, &announce::scl_path(id))?;
    for def in TYPES.iter().filter(|def| def.announceable) {
        let mut after = None;
        loop {
            let (paths, next) = shard.indexed(Term::Type(def.resource_type), after.as_deref(), PAGE)?;
            try_join_all(paths.into_iter().map(|path| forget_announcement(&shard, path, id))).await?;
            after = next;
            if after.is_none() {
                break;
            }
        }
    }
    Ok(())
}

async fn forget_announcement(shard: &ShardHandle, path: Path, id: &str) -> Result<(), ShardError> {
    let Some(resource) = shard.resource(&path)? else { return Ok(()) };
    let targets = announce::wish(shard.scl(), &resource.representation);
    let Some(scl) = targets.into_iter().find(|target| target == id) else { return Ok(()) };
    let done = AnnouncementOutcome::Gone;
    shard.operate(Operation::AnnouncementDone { path, sequence: ANNOUNCE_AGAIN, scl, done }).await.map(drop)
}

fn shard_of(router: &RequestRouter, path: &Path) -> Result<ShardHandle, ShardError> {
    router.inner.shards.owner(path).ok_or(ShardError::NotLeader { leader: None })
}

impl RequestRouter {
    /// Returns the SCL-ID of the NSCL if this node is a gateway's.
    pub(crate) fn nscl_id(&self) -> Option<&str> {
        self.inner.config.others_by.as_deref()
    }

    /// Sends a request that may be repeated to another SCL. The NSCL rejects the applications of a gateway that has not
    /// registered yet; such a rejection is returned as SERVICE_UNAVAILABLE, so that the caller retries.
    pub(crate) async fn call_once_registered(
        &self,
        uri: &str,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> ResponsePrimitive {
        if let Some(id) = self.nscl_id() {
            let response = self.call_outside(uri, request.clone(), deadline).await;
            if !matches!(response.status, StatusCode::Forbidden | StatusCode::NotFound) {
                return response;
            }
            if !self.is_registered(id, deadline).await {
                return not_registered();
            }
            // The registration may be newer than the rejection.
        }
        self.call_outside(uri, request, deadline).await
    }

    async fn is_registered(&self, id: &str, deadline: Instant) -> bool {
        let path = announce::scl_path(id);
        let Ok(shard) = shard_of(self, &path) else { return false };
        let Ok(Some(nscl)) = shard.resource(&path) else { return false };
        let link = nscl.representation.text("link").unwrap_or_default();
        let own = format!("{link}{}", announce::scl_path(&shard.scl().id));
        // The operator's accessRight may hide the scl from its gateway, but not its m2mPocs.
        let uri = format!("{own}/m2mPocs");
        let request = RequestPrimitive::new(Method::Retrieve, Path::scl_base(), Entity(own));
        self.call_outside(&uri, request, deadline).await.status == StatusCode::Ok
    }
}

/// Returns the temporary failure of a request for the NSCL.
pub(super) fn not_registered() -> ResponsePrimitive {
    Refusal::new(StatusCode::ServiceUnavailable, "the gateway is not registered at the NSCL").into()
}
