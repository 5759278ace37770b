//! Authorization: checks that the addressed resource exists and that the entity may execute the request. Combines the
//! model's `admit` and `decide` with the accessRights that they need.
//!
//! An accessRight in the same shard is read from the view, without a lease or a delay. Others are leased.

use super::known_readers;
use crate::{
    clock,
    subtree::{
        Lease, Source,
        handle::Inner,
        state::view::{View, ViewError},
    },
};
use banyan_model::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, StatusCode, Uri,
    Value,
    access::{self, Decision, DecisionReason, Flag, GoverningRight, HolderLookup},
    admit::{self, Admission, Target, TargetAdmission},
    announce::{self, SubtreeLookup},
    apoc::MatchDepth,
    internal::{Reason, access_context, binding::with_creator, entity_path, is_ambiguous, possible_link},
    onem2m::{hidden, options, policy::Circumstances},
    tree::Tree,
    validate,
};
use std::{sync::Arc, time::Instant};

/// Leases that a request has waited for. The cache may have dropped them by the time the request continues.
pub(crate) type Leases = Vec<(Source, Lease)>;

/// The responses of other SCLs that a check has used, by URI.
pub(crate) type RemoteResources = Vec<(String, Option<Arc<Representation>>)>;

pub(crate) enum Verdict {
    Granted(Admission),
    Refused(Refusal),
    /// The accessRight, or one of its holders, is not available locally. Fetch it, then repeat the check.
    Missing(Source),
}

/// Outcome of a check that depends on other subtrees.
pub(crate) enum CheckOutcome {
    Done,
    Refused(Refusal),
    /// The required resource is not available locally. Fetch it, then repeat the check.
    Missing(Source),
}

/// Reason why a lookup ends early.
enum Lookup {
    Missing(Source),
    Failed(ViewError),
}

impl From<ViewError> for Lookup {
    fn from(error: ViewError) -> Lookup {
        Lookup::Failed(error)
    }
}

/// The basis of a verdict.
pub(crate) struct Grounds<'a> {
    pub(crate) admission: &'a Admission,
    /// The rule that governs the request's target, after any root collection that it depends on has been looked up.
    pub(crate) governing: &'a GoverningRight,
    /// The accessRight that `governing` names.
    pub(crate) resolved: Option<&'a Representation>,
    pub(crate) because: DecisionReason<'a>,
    /// The URI of the accessRight or of one of its holders, if it is on another SCL that did not respond.
    pub(crate) unreachable: Option<String>,
    pub(crate) remote: RemoteResources,
}

pub(crate) fn authorise(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
) -> Result<Verdict, ViewError> {
    if hidden::is_target(&Tree::new(view, &shard.scl), request)? {
        return Ok(Verdict::Refused(Refusal::not_found()));
    }
    judge(shard, view, request, leases, |Grounds { admission, remote, unreachable, .. }| {
        if remote.is_empty() && unreachable.is_none() {
            return Ok(());
        }
        let Some(container) = known_readers::container_of(&admission.target) else { return Ok(()) };
        if let Some(uri) = unreachable {
            // The container may be newer than the outage, and have no copy yet.
            known_readers::copy(shard, view, &container, &uri)?;
        }
        known_readers::store(shard, view, &container, remote)
    })
}

/// Authorizes a request and passes the grounds for the verdict to `explain`. There are no grounds for a resource that
/// does not exist.
pub(crate) fn judge(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
    explain: impl FnOnce(Grounds<'_>) -> Result<(), ViewError>,
) -> Result<Verdict, ViewError> {
    let TargetAdmission { admission, method } = match admit::find(view, &shard.scl, request)? {
        Ok(found) => found,
        Err(refusal) => return Ok(Verdict::Refused(refusal)),
    };
    let admission = match opened(shard, view, admission, leases) {
        Ok(Ok(admission)) => admission,
        Ok(Err(refusal)) => return Ok(Verdict::Refused(refusal)),
        Err(Lookup::Missing(source)) => return Ok(Verdict::Missing(source)),
        Err(Lookup::Failed(error)) => return Err(error),
    };
    let mut remote = RemoteResources::new();
    let (governing, resolved) = match resolve(shard, view, admission.governing.clone(), leases, &mut remote) {
        Ok(found) => found,
        Err(Lookup::Missing(source)) => return Ok(Verdict::Missing(source)),
        Err(Lookup::Failed(error)) => return Err(error),
    };
    let mut unreachable =
        if resolved.is_none() { unreachable_right(shard, &governing, leases) } else { None };
    let decision = access::judge_attributes(
        &shard.scl,
        &governing,
        resolved.as_deref(),
        (&request.requesting_entity, &Circumstances::of(request, clock::now())),
        (admission.flag, options::attributes(request)),
        &mut |asked| {
            let holder = find(shard, view, asked, leases, &mut remote)?;
            if let (None, HolderLookup::At(uri)) = (&holder, asked)
                && is_unreachable(shard, uri, leases)
            {
                unreachable = Some(uri.trim().to_owned());
            }
            Ok(holder)
        },
    );
    let Decision { outcome, because } = match decision {
        Ok(decision) => decision,
        Err(Lookup::Missing(source)) => return Ok(Verdict::Missing(source)),
        Err(Lookup::Failed(error)) => return Err(error),
    };
    explain(Grounds {
        admission: &admission,
        governing: &governing,
        resolved: resolved.as_deref(),
        because,
        unreachable,
        remote,
    })?;
    Ok(match (outcome, method) {
        // The edge decides whether an originator without any permission learns that the resource exists.
        (Err(refusal), _) if request.onem2m.is_some() => {
            let reason = if refusal.status == StatusCode::PermissionDenied {
                Reason::LacksOperation
            } else {
                Reason::NoPermission
            };
            Verdict::Refused(reason.rejection())
        }
        // An entity that may not see the resource does not learn its methods, either.
        (Err(refusal), method) if method.is_ok() || refusal.status == StatusCode::NotFound => {
            Verdict::Refused(refusal)
        }
        (_, Ok(())) => Verdict::Granted(admission),
        (_, Err(refusal)) => Verdict::Refused(refusal),
    })
}

/// Returns the attributes of its target that rules with `aca` let a RETRIEVE read, or else a resource to fetch first.
pub(super) fn permitted_attributes(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
) -> Result<Result<Vec<String>, Source>, ViewError> {
    let Ok(admission) = admit::admit(view, &shard.scl, request)? else { return Ok(Ok(Vec::new())) };
    let names =
        resolve(shard, view, admission.governing, leases, &mut Vec::new()).and_then(|(governing, right)| {
            let requester = (&request.requesting_entity, &Circumstances::of(request, clock::now()));
            let mut find = |asked: HolderLookup<'_>| find(shard, view, asked, leases, &mut Vec::new());
            access_context::permitted_attributes(
                &shard.scl,
                &governing,
                right.as_deref(),
                requester,
                &mut find,
            )
        });
    match names {
        Ok(names) => Ok(Ok(names)),
        Err(Lookup::Missing(source)) => Ok(Err(source)),
        Err(Lookup::Failed(error)) => Err(error),
    }
}

/// Resolves a target below an application that is addressed through its aPoC; sclBase's aPocHandling applies to it.
fn opened(
    shard: &Inner,
    view: &View<'_>,
    admission: Admission,
    leases: &Leases,
) -> Result<Result<Admission, Refusal>, Lookup> {
    let Target::Apoc { application, rest } = &admission.target else { return Ok(Ok(admission)) };
    let scl_base = lookup(shard, view, Source::Here(Path::scl_base()), leases)?;
    let handling = MatchDepth::of(scl_base.as_deref());
    Ok(admit::by_apoc(view, &shard.scl, application, rest, admission.flag, handling)?)
}

/// Resolves the announceTo of an authorized write that arrived at `since`. The named SCLs are looked up like
/// accessRights, but a "not registered" result must be newer than `since`, so that a recent registration counts.
pub(crate) fn announcement(
    shard: &Inner,
    view: &View<'_>,
    request: &mut RequestPrimitive,
    admission: &mut Admission,
    leases: &Leases,
    since: Instant,
) -> Result<CheckOutcome, ViewError> {
    let lookup = |sought: SubtreeLookup<'_>| newer_unless_found(shard, view, sought, leases, since);
    settled(validate::announcement(&shard.scl, &shard.config.policy, request, admission, lookup))
}

/// Checks that the registration in an authorized write that arrived at `since` does not conflict with existing ones.
/// The responses of all shards must be newer than `since`.
pub(crate) fn registration(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    admission: &Admission,
    leases: &Leases,
    since: Instant,
) -> Result<CheckOutcome, ViewError> {
    settled(validate::registration(&shard.scl, request, admission, |sought| {
        let source = of(sought);
        match stored(shard, view, &source)? {
            Some(found) => Ok(found),
            None => leased(shard, source, leases, |lease| lease.asked >= since),
        }
    }))
}

/// Ensures that an SCL is added to the link index, which finds SCLs by their `link`, before it is registered.
pub(crate) fn link_entry(request: &RequestPrimitive, leases: &Leases) -> CheckOutcome {
    let (Method::Create, Body::Representation(child)) = (request.method, &request.body) else {
        return CheckOutcome::Done;
    };
    let is_registration =
        child.resource_type == ResourceType::Scl && request.target.root_collection() == Some("scls");
    let (Some(scl), Some(link)) = (child.text("sclId"), child.text("link")) else {
        return CheckOutcome::Done;
    };
    if !is_registration {
        return CheckOutcome::Done;
    }
    let source = Source::LinkEntry { link: link.to_owned(), scl: scl.to_owned() };
    if leases.iter().any(|(known, _)| *known == source) {
        CheckOutcome::Done
    } else {
        CheckOutcome::Missing(source)
    }
}

/// Rejects a contact or a group member at another SCL if the cluster has no `authorities`, because the local resource
/// with the same path would be used instead.
pub(crate) fn addresses(
    shard: &Inner,
    request: &RequestPrimitive,
    leases: &Leases,
) -> Result<CheckOutcome, ViewError> {
    let value = match &request.body {
        Body::Representation(new) if new.resource_type == ResourceType::Subscription => new.get("contact"),
        Body::Representation(new) if new.resource_type == ResourceType::Group => new.get("members"),
        Body::Attribute { value, .. } if request.target.name() == Some("members") => Some(value),
        _ => None,
    };
    let uris = match value {
        Some(Value::Text(uri)) => std::slice::from_ref(uri),
        Some(Value::List(uris)) => uris.as_slice(),
        _ => &[],
    };
    // The channel of a remote application may have any of its SCL's authorities.
    let is_requesters_channel = |uri: &str| {
        let requester = Uri::parse(&request.requesting_entity.0).filter(|_| is_ambiguous(&shard.scl, uri));
        let below = requester.zip(Uri::parse(uri)).and_then(|(own, uri)| uri.path.strip_prefix(own.path));
        below.is_some_and(|below| below.starts_with("/notificationChannels/"))
    };
    let check = || {
        for uri in uris {
            if is_requesters_channel(uri) || is_below_link(shard, uri, leases)? {
                let why = format!(
                    "{uri} belongs to another SCL; to use such addresses, set `authorities` on the nodes"
                );
                return Ok(Err(Refusal::new(StatusCode::BadRequest, why)));
            }
        }
        Ok(Ok(()))
    };
    settled(check())
}

/// Checks that a subscription's contact exists if it is a channel, for an authorized write that arrived at `since`. A
/// "not found" result must be newer than `since`, so that a newly created channel counts.
pub(crate) fn contact(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
    leases: &Leases,
    since: Instant,
) -> Result<CheckOutcome, ViewError> {
    settled(validate::contact(&shard.scl, request, |sought| {
        newer_unless_found(shard, view, sought, leases, since)
    }))
}

/// Looks up a resource or the SCLs with a link. A "not found" result is accepted only if it is newer than `since`.
fn newer_unless_found(
    shard: &Inner,
    view: &View<'_>,
    sought: SubtreeLookup<'_>,
    leases: &Leases,
    since: Instant,
) -> Result<Option<Arc<Representation>>, Lookup> {
    let source = of(sought);
    match stored(shard, view, &source)? {
        Some(found) => Ok(found),
        None => leased(shard, source, leases, |lease| {
            let is_found = |found: &Representation| {
                !matches!(sought, SubtreeLookup::Linked(_)) || !announce::registered_in(found).is_empty()
            };
            lease.representation.as_deref().is_some_and(is_found) || lease.asked >= since
        }),
    }
}

fn of(sought: SubtreeLookup<'_>) -> Source {
    match sought {
        SubtreeLookup::At(path) => Source::Here(path.clone()),
        SubtreeLookup::Linked(link) => Source::Linked(link.to_owned()),
        SubtreeLookup::Overlapping(uri) => Source::Overlapping(uri.to_owned()),
        SubtreeLookup::Registered => Source::Registered,
    }
}

fn settled(result: Result<Result<(), Refusal>, Lookup>) -> Result<CheckOutcome, ViewError> {
    match result {
        Ok(Ok(())) => Ok(CheckOutcome::Done),
        Ok(Err(refusal)) => Ok(CheckOutcome::Refused(refusal)),
        Err(Lookup::Missing(source)) => Ok(CheckOutcome::Missing(source)),
        Err(Lookup::Failed(error)) => Err(error),
    }
}

/// Visibility of a resource for an entity.
pub(crate) enum Visibility {
    Visible,
    Hidden,
    /// The required accessRight is not available locally.
    Missing(Source),
}

/// Returns whether a resource is visible to an entity. `needed` is the flag that the entity must have, or `None` for
/// any.
pub(crate) fn sight(
    shard: &Inner,
    view: &View<'_>,
    governing: &GoverningRight,
    (entity, needed): (&Entity, Option<Flag>),
    leases: &Leases,
) -> Result<Visibility, ViewError> {
    let circumstances = Circumstances { now: Some(clock::now()), ..Circumstances::default() };
    sight_in(shard, view, governing, (entity, &circumstances), needed, leases)
}

/// Like [`sight`], but evaluates rule conditions against a request's properties, such as the client's address.
pub(crate) fn sight_in(
    shard: &Inner,
    view: &View<'_>,
    governing: &GoverningRight,
    requester: (&Entity, &Circumstances),
    needed: Option<Flag>,
    leases: &Leases,
) -> Result<Visibility, ViewError> {
    let (governing, resolved) = match resolve(shard, view, governing.clone(), leases, &mut Vec::new()) {
        Ok(found) => found,
        Err(Lookup::Missing(source)) => return Ok(Visibility::Missing(source)),
        Err(Lookup::Failed(error)) => return Err(error),
    };
    let mut find = |asked: HolderLookup<'_>| find(shard, view, asked, leases, &mut Vec::new());
    let flag = needed.unwrap_or(Flag::Discover);
    let decision = access::judge_in(&shard.scl, &governing, resolved.as_deref(), requester, flag, &mut find);
    match decision
        .map(|decision| if needed.is_some() { decision.outcome.is_ok() } else { decision.tells_of_it() })
    {
        Ok(true) => Ok(Visibility::Visible),
        Ok(false) => Ok(Visibility::Hidden),
        Err(Lookup::Missing(source)) => Ok(Visibility::Missing(source)),
        Err(Lookup::Failed(error)) => Err(error),
    }
}

/// Like [`sight`] for READ, but a resource counts as visible if the decision needs another SCL.
pub(super) fn possible_read(
    shard: &Inner,
    view: &View<'_>,
    governing: &GoverningRight,
    entity: &Entity,
    leases: &Leases,
) -> Result<Visibility, ViewError> {
    let mut is_remote = false;
    let mut find_local = |asked: HolderLookup<'_>| match asked {
        HolderLookup::At(uri) if entity_path(&shard.scl, uri).is_none() => {
            is_remote = true;
            Ok(None)
        }
        _ => find(shard, view, asked, leases, &mut Vec::new()),
    };
    let requester = (entity, &Circumstances { now: Some(clock::now()), ..Circumstances::default() });
    let resolved = governing.access_right_uri().map_or(Ok(None), |uri| find_local(HolderLookup::At(uri)));
    let is_granted = resolved.and_then(|right| {
        let decision =
            access::judge_in(&shard.scl, governing, right.as_deref(), requester, Flag::Read, &mut find_local);
        Ok(decision?.outcome.is_ok())
    });
    match is_granted {
        Ok(is_granted) => Ok(if is_granted || is_remote { Visibility::Visible } else { Visibility::Hidden }),
        Err(Lookup::Missing(source)) => Ok(Visibility::Missing(source)),
        Err(Lookup::Failed(error)) => Err(error),
    }
}

/// Looks up the root collection that `governing` depends on, if any. Returns the resulting rule and the accessRight
/// that it names.
fn resolve(
    shard: &Inner,
    view: &View<'_>,
    mut governing: GoverningRight,
    leases: &Leases,
    remote: &mut RemoteResources,
) -> Result<(GoverningRight, Option<Arc<Representation>>), Lookup> {
    if let Some(collection) = governing.root_collection().cloned() {
        let representation = lookup(shard, view, Source::Here(collection), leases)?;
        governing = governing.with_collection(representation.as_deref());
    }
    let resolved = match governing.access_right_uri() {
        Some(uri) => find(shard, view, HolderLookup::At(uri), leases, remote)?,
        None => None,
    };
    Ok((governing, resolved))
}

/// Returns the URI of the governing accessRight if it is on another SCL that did not respond.
pub(crate) fn unreachable_right(
    shard: &Inner,
    governing: &GoverningRight,
    leases: &Leases,
) -> Option<String> {
    governing
        .access_right_uri()
        .filter(|uri| is_unreachable(shard, uri, leases))
        .map(|uri| uri.trim().to_owned())
}

/// Returns true if the resource is on another SCL that did not respond.
fn is_unreachable(shard: &Inner, uri: &str, leases: &Leases) -> bool {
    if entity_path(&shard.scl, uri).is_some() {
        return false;
    }
    let source = Source::Elsewhere(uri.trim().to_owned());
    let waited_for = leases.iter().find(|(known, _)| *known == source).map(|(_, lease)| lease.is_unsure);
    waited_for.or_else(|| Some(shard.rights.cached(&source)?.is_unsure)).unwrap_or_default()
}

/// Looks up an accessRight or a holder, and adds another SCL's response to `remote`.
fn find(
    shard: &Inner,
    view: &View<'_>,
    asked: HolderLookup<'_>,
    leases: &Leases,
    remote: &mut RemoteResources,
) -> Result<Option<Arc<Representation>>, Lookup> {
    let source = match asked {
        HolderLookup::At(uri) if is_below_link(shard, uri, leases)? => {
            Source::Elsewhere(uri.trim().to_owned())
        }
        _ => Source::asked(&shard.scl, asked),
    };
    let Source::Elsewhere(uri) = &source else { return lookup(shard, view, source, leases) };
    let Some(lease) = valid_lease(shard, &source, leases) else { return Err(Lookup::Missing(source)) };
    if !lease.is_unsure {
        remote.push((uri.clone(), lease.representation.clone()));
    }
    Ok(lease.representation)
}

/// Returns true if an address looks local because the cluster has no `authorities`, but belongs to another SCL.
fn is_below_link(shard: &Inner, uri: &str, leases: &Leases) -> Result<bool, Lookup> {
    let Some(link) = possible_link(&shard.scl, uri) else { return Ok(false) };
    Ok(leased(shard, Source::Linked(link), leases, |_| true)?.is_some())
}

fn lookup(
    shard: &Inner,
    view: &View<'_>,
    source: Source,
    leases: &Leases,
) -> Result<Option<Arc<Representation>>, Lookup> {
    match stored(shard, view, &source)? {
        Some(found) => Ok(found),
        None => leased(shard, source, leases, |_| true),
    }
}

/// Returns the resource if this shard has it; the outer `None` means that another shard is responsible.
fn stored(
    shard: &Inner,
    view: &View<'_>,
    source: &Source,
) -> Result<Option<Option<Arc<Representation>>>, ViewError> {
    let Source::Here(path) = source else { return Ok(None) };
    if !shard.owns(path) {
        return Ok(None);
    }
    let resource = Tree::new(view, &shard.scl).resource(path)?;
    Ok(Some(resource.map(|resource| Arc::new(with_creator(resource)))))
}

/// Returns the leased copy of a resource. If there is no lease that `believed` accepts, fails with `Lookup::Missing`.
fn leased(
    shard: &Inner,
    source: Source,
    leases: &Leases,
    believed: impl Fn(&Lease) -> bool,
) -> Result<Option<Arc<Representation>>, Lookup> {
    match valid_lease(shard, &source, leases).filter(believed) {
        Some(lease) => Ok(lease.representation),
        None => Err(Lookup::Missing(source)),
    }
}

fn valid_lease(shard: &Inner, source: &Source, leases: &Leases) -> Option<Lease> {
    let waited_for = leases.iter().find(|(known, lease)| known == source && lease.is_fresh());
    waited_for.map(|(_, lease)| lease.clone()).or_else(|| shard.rights.cached(source))
}
