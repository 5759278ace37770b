//! Checks the members of a group before the group is written (docs/standard/procedures.md 9.1).
//!
//! Only a member's shard, or another SCL, knows whether the member exists and what its type is. The queries run here,
//! so that the subtree's actor does not wait, and after the issuer is authorized, so that unauthorized clients learn
//! nothing. The results go into the log together with the write. A member may disappear at any time afterward: a group
//! guarantees only the state at the time of writing.

use super::{OpenRequest, RequestRouter, call::Location, response_of};
use crate::subtree::Write;
use banyan_codec::status_name;
use banyan_model::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Value,
    admit::{Admission, Target},
    group::{self, Consistency, MemberCheck},
    internal::{Reason, binding::with_creator},
    record::Resource,
};
use banyan_proto::convert;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::time::{Duration, Instant};

/// Maximum time reserved for writing the group; the margin is otherwise a quarter of the remaining time.
const MARGIN_MAX: Duration = Duration::from_secs(1);

/// Returns true if a write sets the members of a group.
pub(super) fn names_members(request: &RequestPrimitive) -> bool {
    match &request.body {
        Body::Representation(body) => {
            body.resource_type == ResourceType::Group
                && matches!(request.method, Method::Create | Method::Update)
        }
        // The whole list, or one additional entry.
        Body::Attribute { name, .. } => match request.method {
            Method::Update => name == "members",
            Method::Create => request.target.name() == Some("members"),
            _ => false,
        },
        _ => false,
    }
}

/// The group as the request specifies it.
struct RequestedGroup<'a> {
    /// Number of existing members in addition to `members`.
    besides: usize,
    /// Path of the group; `None` if its name is generated when it is written.
    path: Option<Path>,
    members: &'a [String],
    member_type: &'a str,
    strategy: &'a str,
    max: Option<i64>,
}

impl RequestRouter {
    /// Checks the members and writes the group.
    pub(super) fn write_group(&self, open: OpenRequest) {
        let router = self.clone();
        crate::task::spawn(async move {
            let verified = match open.shard.knows(open.id) {
                Ok(true) => None,
                Ok(false) => match open.shard.admit(&open.request, open.deadline).await {
                    Ok(Ok((admission, stored))) => {
                        match router.verify(&open.request, &admission, stored.as_ref(), open.deadline).await {
                            Ok(Some(Consistency::Abandon(member))) => return router.abandon(open, member),
                            Ok(Some(Consistency::Keep(verified))) => Some(verified),
                            Ok(None) => None,
                            Err(refused) => return open.ticket.answer(response_of(&refused)),
                        }
                    }
                    Ok(Err(refusal)) => return open.ticket.answer(response_of(&refusal.into())),
                    Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
                },
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            open.write(verified);
        });
    }

    /// Applies ABANDON_GROUP: a new group is not created, an existing group is deleted, and the issuer receives the
    /// reason.
    fn abandon(&self, open: OpenRequest, member: String) {
        let OpenRequest { subtree, request, id, shard, responsible, deadline, ticket } = open;
        let why = format_args!("{member} does not exist or has the wrong type; the group is abandoned");
        let refusal = Refusal::attribute("members", why);
        let Some(scl) = self.scl().filter(|_| exists(&request)) else {
            return ticket.answer(response_of(&refusal.into()));
        };
        // The deletion needs no further permission: the issuer accepted it by choosing this strategy.
        let group = match request.body {
            Body::Attribute { .. } => request.target.parent().unwrap_or_default(),
            _ => request.target,
        };
        let request = RequestPrimitive {
            conditions: request.conditions,
            ..RequestPrimitive::new(Method::Delete, group, Entity(scl.base))
        };
        let answer = Box::new(move |outcome: Result<bytes::Bytes, _>| {
            let deleted =
                outcome.as_ref().ok().and_then(|bytes| convert::response_from_bytes(bytes.clone()).ok());
            ticket.answer(match deleted {
                Some(deleted) if deleted.status == StatusCode::Ok => response_of(&refusal.into()),
                _ => responsible.encode(outcome),
            });
        });
        shard.write(Write { subtree, request, id, verified: None, deadline, answer });
    }

    /// Checks the members in a request. Returns `None` if there is nothing to check; validation reports invalid values.
    async fn verify(
        &self,
        request: &RequestPrimitive,
        admission: &Admission,
        stored: Option<&Resource>,
        deadline: Instant,
    ) -> Result<Option<Consistency>, ResponsePrimitive> {
        let Some(membership) = membership(request, admission, stored) else { return Ok(None) };
        let Some(scl) = self.scl() else { return Err(starting()) };
        let members = group::distinct(&scl, membership.path.as_ref(), membership.members)?;
        let count = membership.besides + members.len();
        group::check_count(count, membership.max)?;
        let members_max = self.inner.config.group_members_max;
        if count > members_max {
            let detail = format!("has {count} entries, but this SCL allows at most {members_max}");
            return Err(Reason::TooManyMembers.with(detail).into());
        }
        let time_left = deadline.saturating_duration_since(Instant::now());
        let until = deadline - (time_left / 4).min(MARGIN_MAX);
        let group = membership.path.as_ref();
        let router = self;
        let checked_members = &members;
        let entity = &request.requesting_entity;
        let mut facts: Vec<(usize, MemberCheck)> = stream::iter(0..members.len())
            .map(|at| async move {
                router.fact(&checked_members[at], entity, group, until).await.map(|fact| (at, fact))
            })
            .buffer_unordered(self.inner.config.fan_out_concurrency.max(1))
            .try_collect()
            .await?;
        facts.sort_by_key(|(at, _)| *at);
        let facts: Vec<MemberCheck> = facts.into_iter().map(|(_, fact)| fact).collect();
        Ok(Some(group::consistency(membership.member_type, membership.strategy, members, &facts)))
    }

    /// Looks up a member's address. An error means that a shard of this SCL is unavailable or that the member contains
    /// this group, so the request fails.
    async fn fact(
        &self,
        member: &str,
        entity: &Entity,
        group: Option<&Path>,
        until: Instant,
    ) -> Result<MemberCheck, ResponsePrimitive> {
        let path = match self.reach(member) {
            Location::Here(path) => path,
            Location::Elsewhere => return Ok(self.check_remote_member(member, entity, until).await),
        };
        let (holder, of) = holder(&path);
        let resource = self.stored(&holder, until).await?;
        if !self.may_know(entity, &holder, until).await? {
            return Ok(MemberCheck::Unknown);
        }
        let Some(resource) = resource else { return Ok(MemberCheck::Missing) };
        // Without the groupRequestIdentifier, two groups that contain each other would be expanded forever.
        let scl = self.scl().ok_or_else(starting)?;
        let is_group = |member: &String| {
            group.is_some_and(|group| scl.local_path(member).is_some_and(|path| path.is_below_or_at(group)))
        };
        if resource.resource_type == ResourceType::Group && group::members(&resource).iter().any(is_group) {
            let why = format_args!("{member} contains this group, which would create a cycle");
            return Err(Refusal::attribute("members", why).into());
        }
        Ok(match of {
            None => MemberCheck::Is(resource.resource_type),
            Some(of) if resource.resource_type == of => MemberCheck::Exists,
            Some(_) => MemberCheck::Missing,
        })
    }

    /// Returns true if an entity may see the resource at a path, or its parent collection. For any other path, the
    /// entity receives the same response whether or not a resource exists.
    async fn may_know(
        &self,
        entity: &Entity,
        path: &Path,
        until: Instant,
    ) -> Result<bool, ResponsePrimitive> {
        let scl = self.scl().ok_or_else(starting)?;
        let parent = path.parent().unwrap_or_default();
        // Every SCL has its sclBase and the root collections.
        if entity.0 == scl.base || path.segments().len() < 2 {
            return Ok(true);
        }
        Ok(self.sees(entity, path, until).await? || self.sees(entity, &parent, until).await?)
    }

    async fn sees(&self, entity: &Entity, path: &Path, until: Instant) -> Result<bool, ResponsePrimitive> {
        let request = RequestPrimitive::new(Method::Retrieve, path.clone(), entity.clone());
        if let Some(shard) = self.inner.shards.owner(path)
            && let Ok(explained) = shard.explain(&request, until).await
        {
            return Ok(explained.refusal.is_none_or(|refusal| refusal.status != StatusCode::NotFound));
        }
        let explained = self.inner.client.explain(&request, until.into()).await;
        let explained = explained.map_err(|error| error.response())?;
        Ok(explained.refused != status_name(StatusCode::NotFound))
    }

    /// Returns the stored attributes of a resource in any shard.
    pub(super) async fn stored(
        &self,
        path: &Path,
        until: Instant,
    ) -> Result<Option<Representation>, ResponsePrimitive> {
        if let Some(Ok(resource)) = self.inner.shards.owner(path).map(|shard| shard.resource(path)) {
            return Ok(resource.map(with_creator));
        }
        let response = self.inner.client.access_right(path, until.into()).await;
        response.map_err(|error| error.response())
    }

    /// Queries another SCL on behalf of the issuer, which may have permissions there that this SCL lacks. The other SCL
    /// also returns NOT_FOUND to unauthorized entities, so that status does not show that the resource is missing.
    async fn check_remote_member(&self, member: &str, entity: &Entity, until: Instant) -> MemberCheck {
        let request = RequestPrimitive::new(Method::Retrieve, Path::scl_base(), entity.clone());
        let answered = tokio::time::timeout_at(until.into(), self.call(member, request, until)).await;
        let Ok(response) = answered else { return MemberCheck::Unknown };
        match (response.status, response.body) {
            (StatusCode::Ok, Body::Representation(found)) => MemberCheck::Is(found.resource_type),
            (StatusCode::Ok, _) => MemberCheck::Exists,
            // Unreachable or not permitted: the member is kept, and is contacted when the group is used.
            _ => MemberCheck::Unknown,
        }
    }
}

/// For a path at or below membersContent or contentInstances, which has no stored resource, returns the group or
/// container above it and the type that this resource must have. Returns any other path unchanged.
fn holder(path: &Path) -> (Path, Option<ResourceType>) {
    let collections =
        [(group::MEMBERS_CONTENT, ResourceType::Group), ("contentInstances", ResourceType::Container)];
    for (at, segment) in path.segments().iter().enumerate().skip(2) {
        if let Some((_, of)) = collections.iter().find(|(name, _)| name == segment) {
            return (Path::from_segments(path.segments()[..at].to_vec()), Some(*of));
        }
    }
    (path.clone(), None)
}

fn membership<'a>(
    request: &'a RequestPrimitive,
    admission: &'a Admission,
    stored: Option<&'a Resource>,
) -> Option<RequestedGroup<'a>> {
    let stored_group = stored
        .map(|stored| &stored.representation)
        .filter(|stored| stored.resource_type == ResourceType::Group);
    match (&request.body, &admission.target) {
        (Body::Representation(sent), Target::Resource { path, .. }) => {
            let (path, member_type) = match request.method {
                Method::Create => (sent.text("id").map(|id| path.child(id)), sent.text("memberType")?),
                _ => (Some(path.clone()), stored_group?.text("memberType")?),
            };
            Some(RequestedGroup {
                besides: 0,
                path,
                members: group::members(sent),
                member_type,
                strategy: sent.text("consistencyStrategy").unwrap_or(group::STRATEGY_DEFAULT),
                max: sent.long("maxNrOfMembers"),
            })
        }
        (Body::Attribute { value: Value::List(members), .. }, Target::Attribute { path, .. }) => {
            let group = stored_group?;
            Some(RequestedGroup {
                besides: 0,
                path: Some(path.clone()),
                members,
                member_type: group.text("memberType")?,
                strategy: group.text("consistencyStrategy").unwrap_or(group::STRATEGY_DEFAULT),
                max: group.long("maxNrOfMembers"),
            })
        }
        (
            Body::Attribute { value: Value::Text(member), .. },
            Target::Attribute { path, attribute: "members", rest, .. },
        ) if rest.is_empty() => {
            let group = stored_group?;
            Some(RequestedGroup {
                besides: group::members(group).len(),
                path: Some(path.clone()),
                members: std::slice::from_ref(member),
                member_type: group.text("memberType")?,
                strategy: group.text("consistencyStrategy").unwrap_or(group::STRATEGY_DEFAULT),
                max: group.long("maxNrOfMembers"),
            })
        }
        _ => None,
    }
}

/// Returns true if the written group already exists.
fn exists(request: &RequestPrimitive) -> bool {
    request.method == Method::Update || matches!(request.body, Body::Attribute { .. })
}

fn starting() -> ResponsePrimitive {
    Refusal::new(StatusCode::ServiceUnavailable, "the node is starting").into()
}
