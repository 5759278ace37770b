//! Reads, which bypass the mailbox and use a short-lived view of the leader's state. They never enter the log.

use super::authorise::{self, Leases, Verdict};
use crate::subtree::{
    Lease, ShardError, ShardHandle, Source,
    handle::Inner,
    queues::outbox,
    state::view::{View, ViewError},
};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestId, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, SubtreeRoot,
    admit::{Admission, Target},
    announce::scl_path,
    apply,
    filter::FilterCriteria,
    internal::{Reason, access_context},
    key::Key,
    links,
    onem2m::options,
    outbox::Message,
    primitive::{Conditions, Listing},
    query,
    record::Resource,
    route::{self, Route},
    tables::Category,
    tree::Tree,
    value::NamedReference,
};
use banyan_net::tenant;
use banyan_proto::release::LaterFeature;
use bytes::Bytes;
use std::{
    panic::{self, AssertUnwindSafe},
    time::Instant,
};

/// Outcome of one non-blocking step of a read.
pub(crate) enum Step<T> {
    Done(T),
    Missing(Source),
    /// The read may be slow and must not run on a thread that serves other requests.
    Long,
}

impl<T> Step<T> {
    fn done(self) -> Option<T> {
        match self {
            Step::Done(value) => Some(value),
            Step::Missing(_) | Step::Long => None,
        }
    }
}

/// The response to a read.
#[allow(clippy::large_enum_variant, reason = "it is sent immediately")]
pub(crate) enum ReadResponse {
    Decoded(ResponsePrimitive),
    /// A whole instance, which needs no further work.
    Encoded(Bytes),
}

impl From<ResponsePrimitive> for ReadResponse {
    fn from(response: ResponsePrimitive) -> ReadResponse {
        ReadResponse::Decoded(response)
    }
}

impl ShardHandle {
    /// Like [`ShardHandle::try_retrieve`], but reuses the response if an instance is read repeatedly, as `latest` is.
    pub(crate) fn try_read(&self, request: &RequestPrimitive) -> Result<Option<ReadResponse>, ShardError> {
        let shard = &*self.inner;
        let step = shard.step(&request.target, |view| {
            retrieve_with(shard, view, request, &Leases::new(), false, |admission| {
                let respond = || query::retrieve(view, &shard.scl, request, admission);
                match whole_instance(request, admission) {
                    Some(key) => view.instance_response(&key, respond).map(ReadResponse::Encoded),
                    None => respond().map(ReadResponse::Decoded),
                }
            })
        });
        step.map(Step::done)
    }

    /// Serves a RETRIEVE synchronously if it needs neither an accessRight from another shard nor a long scan. Otherwise
    /// returns `None`; use [`ShardHandle::retrieve`] in that case.
    ///
    /// # Errors
    /// [`ShardError`].
    pub fn try_retrieve(&self, request: &RequestPrimitive) -> Result<Option<ResponsePrimitive>, ShardError> {
        let shard = &*self.inner;
        shard
            .step(&request.target, |view| retrieve(shard, view, request, &Leases::new(), false))
            .map(Step::done)
    }

    /// Serves a RETRIEVE.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn retrieve(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ShardError> {
        let mut leases = Leases::new();
        loop {
            match self
                .inner
                .step(&request.target, |view| retrieve(&self.inner, view, request, &leases, false))?
            {
                Step::Done(response) => return Ok(response),
                Step::Missing(path) => self.lease(path, &mut leases, deadline).await?,
                Step::Long => match self.retrieve_long(request.clone(), leases.clone()).await? {
                    Step::Done(response) => return Ok(response),
                    Step::Missing(path) => self.lease(path, &mut leases, deadline).await?,
                    Step::Long => return Err(ShardError::Defect),
                },
            }
        }
    }

    async fn retrieve_long(
        &self,
        request: RequestPrimitive,
        leases: Leases,
    ) -> Result<Step<ResponsePrimitive>, ShardError> {
        let Some(permit) = self.inner.listings.take(tenant(self.scl(), &request.requesting_entity), 1) else {
            self.inner.metrics.refused.listings.inc();
            return Err(ShardError::busy("too many concurrent listings"));
        };
        let inner = self.inner.clone();
        let work = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            inner.step(&request.target, |view| retrieve(&inner, view, &request, &leases, true))
        });
        work.await.unwrap_or(Err(ShardError::Defect))
    }

    /// Returns true if an entity may READ the resource at a path, or if no resource exists there, because then there is
    /// nothing to hide.
    ///
    /// # Errors
    /// [`ShardError`], including when the accessRight is on another SCL that does not respond.
    pub async fn may_read(
        &self,
        entity: &Entity,
        path: &Path,
        deadline: Instant,
    ) -> Result<bool, ShardError> {
        self.may_retrieve(RequestPrimitive::new(Method::Retrieve, path.clone(), entity.clone()), deadline)
            .await
    }

    /// Like [`ShardHandle::may_read`], with the properties of a request that the conditions of oneM2M rules test.
    pub(crate) async fn may_retrieve(
        &self,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<bool, ShardError> {
        let path = &request.target;
        let mut leases = Leases::new();
        loop {
            let step = self.inner.step(path, |view| {
                if Tree::new(view, &self.inner.scl).resource(path)?.is_none()
                    && !is_instances(view, self, path)?
                {
                    return Ok(Step::Done(Some(true)));
                }
                let mut is_unsure = false;
                let verdict = authorise::judge(&self.inner, view, &request, &leases, |grounds| {
                    is_unsure = grounds.unreachable.is_some();
                    Ok(())
                })?;
                Ok(match verdict {
                    Verdict::Granted(_) => Step::Done(Some(true)),
                    Verdict::Refused(_) => Step::Done((!is_unsure).then_some(false)),
                    Verdict::Missing(path) => Step::Missing(path),
                })
            })?;
            match step {
                Step::Done(Some(may)) => return Ok(may),
                Step::Done(None) => {
                    return Err(ShardError::busy("cannot fetch an accessRight from another SCL"));
                }
                Step::Missing(path) => self.lease(path, &mut leases, deadline).await?,
                Step::Long => return Err(ShardError::Defect),
            }
        }
    }

    /// Returns true if a write with this id was already applied. Its recorded response then applies, regardless of the
    /// current state of the tree.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn knows(&self, id: RequestId) -> Result<bool, ShardError> {
        self.inner.read(|view| Ok(apply::recorded(view, id)?.is_some()))
    }

    /// Authorizes a request in advance. Returns its target and the resource stored there (for membersContent, the
    /// group).
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn admit(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<Result<(Admission, Option<Resource>), Refusal>, ShardError> {
        let mut leases = Leases::new();
        // A new member of a root collection is admitted by its own shard, not by that of the collection.
        let place = request.subtree().map_or_else(|| request.target.clone(), |subtree| subtree.path());
        loop {
            let step = self.inner.step(&place, |view| {
                let admission = match authorise::authorise(&self.inner, view, request, &leases)? {
                    Verdict::Granted(admission) => admission,
                    Verdict::Refused(refusal) => return Ok(Step::Done(Err(refusal))),
                    Verdict::Missing(path) => return Ok(Step::Missing(path)),
                };
                let resource = match &admission.target {
                    Target::Resource { path, .. }
                    | Target::Attribute { path, .. }
                    | Target::MembersContent { group: path, .. } => {
                        Tree::new(view, &self.inner.scl).resource(path)?
                    }
                    _ => None,
                };
                Ok(Step::Done(Ok((admission, resource))))
            })?;
            match step {
                Step::Done(admitted) => return Ok(admitted),
                Step::Missing(path) => self.lease(path, &mut leases, deadline).await?,
                Step::Long => return Err(ShardError::Defect),
            }
        }
    }

    /// Returns the stored resource at a path. sclBase and its collections exist once the cluster is initialized.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn resource(&self, path: &Path) -> Result<Option<Resource>, ShardError> {
        self.inner.read_at(path, |view| Tree::new(view, &self.inner.scl).resource(path))
    }

    /// Returns the members of a root collection that are in this shard, in name order, after `after`, at most `limit`.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn members(
        &self,
        collection: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<(ResourceType, NamedReference)>, ShardError> {
        self.read(|view| query::list_members(view, &self.inner.scl, collection, after, limit))
    }

    /// Like [`ShardHandle::members`], starting at the first name. Members of other types may be omitted.
    pub(crate) fn members_of_type(
        &self,
        collection: &str,
        member_type: ResourceType,
        limit: usize,
    ) -> Result<Vec<(ResourceType, NamedReference)>, ShardError> {
        self.read(|view| query::list_members_of_type(view, &self.inner.scl, collection, member_type, limit))
    }

    /// Returns the route to a resource of another SCL, if that SCL's scl is in this shard, otherwise through the scl
    /// `others_by`.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn route(&self, uri: &str, others_by: Option<&str>) -> Result<Option<Route>, ShardError> {
        Ok(self.route_with_alternatives(uri, others_by)?.map(|(route, _)| route))
    }

    /// Like [`ShardHandle::route`], with the [alternatives](route::alternatives) to its next hop.
    pub(crate) fn route_with_alternatives(
        &self,
        uri: &str,
        others_by: Option<&str>,
    ) -> Result<Option<(Route, Vec<String>)>, ShardError> {
        // If another shard of this node has the scl, its record is in the same store, but this shard must not read it.
        let is_here = |id: &str| self.inner.owns(&scl_path(id));
        self.read(|view| {
            let tree = Tree::new(view, &self.inner.scl);
            let own_route = match route::id(uri) {
                Some(id) if !is_here(&id) => None,
                _ => route::find(&tree, uri)?,
            };
            let found = match (own_route, others_by.filter(|scl| is_here(scl))) {
                (None, Some(scl)) => route::by_way_of(&tree, scl, uri)?,
                (own_route, _) => own_route,
            };
            let Some(found) = found else { return Ok(None) };
            let alternatives = route::alternatives(&tree, &found)?;
            Ok(Some((found, alternatives)))
        })
    }

    /// Returns the SCLs in this shard that are registered with this `link`, at most `max`.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn linked(&self, link: &str, max: usize) -> Result<Vec<NamedReference>, ShardError> {
        self.read(|view| route::linked(&Tree::new(view, &self.inner.scl), link, max))
    }

    /// Returns the SCLs in this shard whose `link` is this URI or is above or below it, at most `max` of each.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn overlapping(&self, uri: &str, max: usize) -> Result<Vec<NamedReference>, ShardError> {
        self.read(|view| route::overlapping(&Tree::new(view, &self.inner.scl), uri, max))
    }

    /// Returns up to `max` SCLs from the link index whose link is at, above or below this URI. The URI's host must map
    /// to this shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn links(&self, uri: &str, max: usize) -> Result<Vec<NamedReference>, ShardError> {
        self.inner.read_at(&links::place(uri), |view| links::overlapping(view, uri, max))
    }

    /// Returns true if the slot of this subtree belongs to this shard.
    pub fn owns(&self, subtree: &SubtreeRoot) -> bool {
        self.inner.owns_slot(subtree.slot())
    }

    /// Reads the state for a query that is sent to all shards.
    pub(super) fn read<T>(
        &self,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        if !self.is_confirmed {
            return self.inner.read(work);
        }
        self.inner.report(work)
    }

    pub(crate) async fn lease(
        &self,
        source: Source,
        leases: &mut Leases,
        deadline: Instant,
    ) -> Result<(), ShardError> {
        let lease = self.fetch(&source, deadline).await?;
        leases.retain(|(known, _)| *known != source);
        leases.push((source, lease));
        Ok(())
    }

    /// Fetches an accessRight from its owner.
    pub(crate) async fn fetch(&self, source: &Source, deadline: Instant) -> Result<Lease, ShardError> {
        match tokio::time::timeout_at(deadline.into(), self.inner.rights.fetch(source)).await {
            Ok(Ok(lease)) => Ok(lease),
            Ok(Err(error)) => {
                let shard = self.inner.shard.id.0;
                tracing::debug!(
                    shard,
                    error = &error as &dyn std::error::Error,
                    "cannot fetch an accessRight"
                );
                Err(ShardError::busy("cannot fetch an accessRight"))
            }
            Err(_) => Err(ShardError::busy("timed out fetching an accessRight")),
        }
    }
}

impl Inner {
    pub(crate) fn step<T>(
        &self,
        path: &Path,
        work: impl FnOnce(&View<'_>) -> Result<Step<T>, ViewError>,
    ) -> Result<Step<T>, ShardError> {
        self.read_at(path, work)
    }

    /// Like `read`, for data of a path: fails if the path has moved to another shard, because the local data is then
    /// meaningless.
    pub(crate) fn read_at<T>(
        &self,
        path: &Path,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        let slot = path.slot();
        if self.owned_slots.is_closed(slot) {
            return Err(ShardError::NotLeader { leader: None });
        }
        let read = self.read(|view| if view.answers_for(slot) { work(view).map(Some) } else { Ok(None) });
        read?.ok_or(ShardError::NotLeader { leader: None })
    }

    /// Reads the leader's state. No entry is applied meanwhile.
    pub(crate) fn read<T>(
        &self,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        self.may_serve()?;
        self.look(work)
    }

    /// Reads the state for a report, if this replica considers itself the leader. The leadership is not confirmed, and
    /// a sleeping shard is not woken.
    pub(crate) fn report<T>(
        &self,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        let leadership = *self.group.leadership().borrow();
        if self.failed.get().is_some() || !leadership.ready {
            return Err(ShardError::NotLeader { leader: leadership.leader });
        }
        self.look(work)
    }

    fn look<T>(&self, work: impl FnOnce(&View<'_>) -> Result<T, ViewError>) -> Result<T, ShardError> {
        let view = self.view();
        // A shard that is closed for a merge still has its indexes, but hides the resources that they list.
        if view.is_closed() {
            return Err(ShardError::NotLeader { leader: None });
        }
        // The read runs on the caller's thread, which also serves other requests, so a panic must not propagate.
        match panic::catch_unwind(AssertUnwindSafe(|| work(&view))) {
            Ok(read) => read.map_err(|error| self.fail(&error)),
            Err(_) => Err(ShardError::Defect),
        }
    }
}

fn retrieve(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
    may_be_long: bool,
) -> Result<Step<ResponsePrimitive>, ViewError> {
    retrieve_with(shard, view, request, leases, may_be_long, |admission| {
        query::retrieve(view, &shard.scl, request, admission)
    })
}

/// Authorizes a RETRIEVE, and calls `respond` if it is granted.
fn retrieve_with<T: From<ResponsePrimitive>>(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
    may_be_long: bool,
    respond: impl FnOnce(&Admission) -> Result<T, ViewError>,
) -> Result<Step<T>, ViewError> {
    let admission = match authorise::authorise(shard, view, request, leases)? {
        Verdict::Granted(admission) => admission,
        Verdict::Refused(refusal)
            if Reason::LacksOperation.matches(&refusal.info)
                && access_context::accepts_partial(request)
                && shard.group.uses_later(LaterFeature::AccessContext) =>
        {
            return Ok(match retrieve_permitted(shard, view, request, leases)? {
                Ok(response) => Step::Done(response.unwrap_or_else(|| refusal.into()).into()),
                Err(source) => Step::Missing(source),
            });
        }
        Verdict::Refused(refusal) => {
            return Ok(Step::Done(ResponsePrimitive::from(explained(view, request, refusal)?).into()));
        }
        Verdict::Missing(path) => return Ok(Step::Missing(path)),
    };
    if !may_be_long && is_long(&admission) {
        return Ok(Step::Long);
    }
    respond(&admission).map(Step::Done)
}

/// Serves a RETRIEVE as if it had selected the attributes that rules with `aca` permit. Returns `None` if there are none,
/// and the inner error if a resource must be fetched first.
fn retrieve_permitted(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
) -> Result<Result<Option<ResponsePrimitive>, Source>, ViewError> {
    let names = match authorise::permitted_attributes(shard, view, request, leases)? {
        Ok(names) => names,
        Err(source) => return Ok(Err(source)),
    };
    let mut request = request.clone();
    request.onem2m.iter_mut().for_each(|onem2m| options::declare_attributes(onem2m, &names));
    let admission = match authorise::authorise(shard, view, &request, leases)? {
        Verdict::Granted(admission) => admission,
        Verdict::Refused(_) => return Ok(Ok(None)),
        Verdict::Missing(source) => return Ok(Err(source)),
    };
    let mut response = query::retrieve(view, &shard.scl, &request, &admission)?;
    if let Body::Representation(resource) = &mut response.body {
        access_context::set_permitted(resource, names);
    }
    Ok(Ok(Some(response)))
}

/// Returns the key of the instance if the response to a RETRIEVE depends on nothing else.
fn whole_instance(request: &RequestPrimitive, admission: &Admission) -> Option<Key> {
    let Target::Instance { container, sequence, accessor } = &admission.target else { return None };
    let is_plain = accessor.is_empty()
        && request.onem2m.is_none()
        && request.readings.is_none()
        && !matches!(request.listing, Listing::From(_))
        && request.conditions == Conditions::default()
        && request.filter.as_ref().is_ok_and(|filter| *filter == FilterCriteria::default());
    is_plain.then(|| Key::instance(container, *sequence))
}

/// Adds the reason to the response for an ended subscription while its final notification is pending. Only the
/// subscription's creator sees the reason.
fn explained(
    view: &View<'_>,
    request: &RequestPrimitive,
    mut refusal: Refusal,
) -> Result<Refusal, ViewError> {
    let is_subscription =
        matches!(request.target.segments(), [.., collection, _] if collection == "subscriptions");
    if refusal.status == StatusCode::NotFound
        && is_subscription
        && let Some(last) = outbox::final_notify(view, &request.target)?
        && let Message::Notify { creator: Some(creator), notification, .. } = &last.message
        && *creator == request.requesting_entity.0
        && let Some(why) = notification.why_ended()
    {
        refusal.info = format!("the subscription ended at {}: {why}", last.at);
    }
    Ok(refusal)
}

/// Returns true for collections, which may have any number of members, and for readings.
fn is_long(admission: &Admission) -> bool {
    match &admission.target {
        Target::Resource { resource_type, .. } => resource_type.def().category == Category::Collection,
        Target::Readings { .. } => true,
        _ => false,
    }
}

/// Returns true if the path is the contentInstances of a container, which is not stored as a resource.
fn is_instances(view: &View<'_>, shard: &ShardHandle, path: &Path) -> Result<bool, ViewError> {
    match (path.name(), path.parent()) {
        (Some("contentInstances"), Some(container)) => {
            Ok(Tree::new(view, &shard.inner.scl).instances(&container)?.is_some())
        }
        _ => Ok(false),
    }
}
