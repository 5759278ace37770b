//! Internal queries and operations on resources, which have no equivalent request in the standard.

use super::{Client, RequestIdSource, response, unexpected};
use crate::{RequestError, target::RequestTarget, timeouts::RETRY_AFTER};
use banyan_model::{
    Body, Entity, Operation, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode,
    path::SubtreeRoot,
    placement::{Extent, Shard, ShardId},
    query::{Cursor, Search},
    value::NamedReference,
};
use banyan_proto::{
    convert,
    v1::{self, answer, submission},
};
use bytes::Bytes;
use tokio::time::Instant;

impl Client {
    /// Returns up to `limit` members of a root collection in `shard`, sorted by name and starting after `after`.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn members(
        &self,
        shard: Extent,
        collection: &str,
        after: Option<&str>,
        limit: u32,
        deadline: Instant,
    ) -> Result<Vec<(ResourceType, NamedReference)>, RequestError> {
        let after = after.map(str::to_owned);
        let list = v1::ListMembers { collection: collection.to_owned(), after, limit, r#type: None };
        match self
            .internal(RequestTarget::Shard(shard), v1::internal::Kind::ListMembers(list), deadline)
            .await?
        {
            answer::What::Members(members) => Ok(convert::members(members)?),
            other => Err(unexpected(&other)),
        }
    }

    /// Searches `shard` for matching resources that `entity` may discover, resuming at the cursor `from`. Returns about
    /// `limit` addresses, and a cursor if there are more.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn discover(
        &self,
        shard: Extent,
        entity: &Entity,
        search: &Search,
        from: Option<&Cursor>,
        limit: u32,
        deadline: Instant,
    ) -> Result<(Vec<String>, Option<Cursor>), RequestError> {
        let question = convert::discover_to_wire(entity, search, from, limit);
        match self
            .internal(RequestTarget::Shard(shard), v1::internal::Kind::Discover(question), deadline)
            .await?
        {
            answer::What::Discovered(matches) => Ok(convert::discovered(matches)),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the accessRight at `path`; `None` if there is none.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn access_right(
        &self,
        path: &Path,
        deadline: Instant,
    ) -> Result<Option<Representation>, RequestError> {
        let target = RequestTarget::Slot(path.slot());
        let reply = self.internal(target, v1::internal::Kind::AccessRight(path.into()), deadline).await?;
        let response = response(reply)?;
        match (response.status, response.body) {
            (StatusCode::Ok, Body::Representation(representation)) => Ok(Some(representation)),
            (StatusCode::NotFound, _) => Ok(None),
            (status, _) => Err(RequestError::Refused(format!("failed to read the accessRight: {status:?}"))),
        }
    }

    /// Makes a shard check the subscriptions to the resources that an accessRight governs. Returns the start of the
    /// next page, or `None` when all subscriptions have been checked.
    ///
    /// # Errors
    /// [`RequestError`]; the page may have been checked only in part.
    pub async fn check_subscriptions(
        &self,
        shard: ShardId,
        right: &Path,
        after: Option<Bytes>,
        deadline: Instant,
    ) -> Result<Option<Bytes>, RequestError> {
        let extent = self.map().borrow().as_ref().and_then(|map| {
            let known = map.shards.shards.iter().find(|known| known.id == shard);
            known.map(Shard::extent)
        });
        let why = RequestError::Unavailable { why: "unknown shard", retry_after: RETRY_AFTER };
        let target = RequestTarget::Shard(extent.ok_or(why)?);
        let question = v1::CheckSubscriptions { right: Some(right.into()), after };
        match self.internal(target, v1::internal::Kind::CheckSubscriptions(question), deadline).await? {
            answer::What::CheckProgress(progress) => Ok(progress.next),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns whether a request would be allowed, and why, without executing it.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn explain(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<v1::Explanation, RequestError> {
        let target = RequestTarget::Slot(request.target.slot());
        let kind = v1::internal::Kind::Explain(convert::request_to_bytes(request));
        match self.internal(target, kind, deadline).await? {
            answer::What::Explained(explanation) => Ok(explanation),
            other => Err(unexpected(&other)),
        }
    }

    /// Applies an operation in the subtree `at`. An operation other than an update must be inherently idempotent,
    /// because it may be applied more than once.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn operate(
        &self,
        at: &SubtreeRoot,
        operation: &Operation,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        let command = v1::Command { operation: Some(operation.into()), ..v1::Command::default() };
        let kind = v1::internal::Kind::Command(command);
        let what = submission::What::Internal(v1::Internal { kind: Some(kind) });
        let target = RequestTarget::Slot(at.slot());
        response(self.ask(target, what, 0, RequestIdSource::Own, deadline).await?)
    }
}
