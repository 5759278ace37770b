//! Access control (docs/standard/procedures.md 4; TS 102 921 10.3.2.5 to 10.3.2.7): the access right that governs a
//! resource, and the decisions based on it.

pub use crate::renamed::access::*;

use crate::{
    Entity, Path, Refusal, Representation, ResourceType, Scl, StatusCode, Uri, Value, announce, binding,
    entity::{canonical, normal},
    group,
    onem2m::{
        extra,
        policy::{self, Circumstances},
        types::number,
    },
    remote_entity::{entity_path, is_ambiguous, possible_link},
    route,
    value::Struct,
};
use std::{collections::BTreeSet, convert::Infallible, sync::Arc};

pub(crate) mod bound;
mod explain;
pub(crate) mod permitted;
pub(crate) mod readers;
pub(crate) mod remote;
mod rules;

pub use explain::explain;
pub use rules::Privileges;

/// Maximum number of permission holder lookups in one decision; holders beyond this limit grant nothing.
pub const HOLDERS_MAX: usize = 16;

/// permissionFlags.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub enum Flag {
    Read,
    Write,
    Discover,
    Delete,
    Create,
    /// Allows sending a oneM2M notification to an application. A permission grants it by having all five flags.
    Notify,
}

impl Flag {
    /// Returns the flag's name in permissionFlags.
    pub fn name(self) -> &'static str {
        match self {
            Flag::Read => "READ",
            Flag::Write => "WRITE",
            Flag::Discover => "DISCOVER",
            Flag::Delete => "DELETE",
            Flag::Create => "CREATE",
            Flag::Notify => "NOTIFY",
        }
    }
}

/// The access right that governs a resource (docs/standard/procedures.md 4.1).
#[derive(Clone, PartialEq, Debug)]
pub enum GoverningRight {
    /// The permissions of the accessRight at this URI; if it cannot be retrieved, the default right.
    AccessRight {
        /// As stored in accessRightID, possibly followed by the reference's binding. [`GoverningRight::access_right_uri`]
        /// returns only the address.
        uri: String,
        /// Applies if that accessRight is not found.
        otherwise: DefaultRight,
    },
    /// The oneM2M policies of a resource; access is granted if any of them grants it. They are looked up like holders.
    Policies {
        /// The addresses of the policies, each possibly followed by its binding.
        uris: Vec<String>,
        /// The permission list that is evaluated in each policy.
        privileges: Privileges,
        /// Applies if none of the policies is found.
        otherwise: DefaultRight,
    },
    /// selfPermissions of an accessRight (the representation is that accessRight).
    SelfPermissions(Box<Representation>),
    /// The default access right (TS 102 921 10.3.2.7).
    Default(DefaultRight),
    /// For an ETSI M2M subscription: its creator has full access; others may RETRIEVE it if they hold DELETE on the
    /// subscribed-to resource.
    Creator {
        /// The creator.
        creator: Entity,
        /// Consulted for everyone else.
        otherwise: Box<GoverningRight>,
    },
    /// For a CREATE in a root collection, which belongs to another subtree: the collection's accessRightID decides, if
    /// it has one.
    RootCollection {
        /// The collection's path.
        collection: Path,
        /// Applies if the collection has no accessRightID.
        otherwise: Box<GoverningRight>,
    },
    /// Registration is open to everyone (docs/standard/procedures.md 2.1, 3.2).
    Everybody,
}

/// The entities that the default access right allows; all others get NOT_FOUND.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DefaultRight {
    /// The normalized owners: a registered SCL with its link, or an application. The SCL itself is always allowed.
    pub owners: Vec<Entity>,
    /// For an announcement, and for a collection in which one is created: the sclBase of the announcing SCL. That SCL's
    /// applications are also allowed, because it announces on their behalf (docs/standard/procedures.md 10.1, 3b).
    pub announcer: Option<Entity>,
}

impl DefaultRight {
    /// Returns an access right that allows only the SCL itself.
    pub fn nobody() -> DefaultRight {
        DefaultRight { owners: Vec::new(), announcer: None }
    }
}

impl GoverningRight {
    /// Returns the root collection whose representation must be looked up first.
    pub fn root_collection(&self) -> Option<&Path> {
        match self {
            GoverningRight::RootCollection { collection, .. } => Some(collection),
            _ => None,
        }
    }

    /// Returns the governing access right, given the root collection (`None` if it could not be retrieved).
    #[must_use]
    pub fn with_collection(self, representation: Option<&Representation>) -> GoverningRight {
        let GoverningRight::RootCollection { otherwise, .. } = self else { return self };
        match representation.and_then(|own| Some(binding::attach(own, own.text("accessRightID")?))) {
            Some(uri) => GoverningRight::AccessRight { uri, otherwise: DefaultRight::nobody() },
            None => *otherwise,
        }
    }

    /// Returns the right that governs the creation of an announcement by this SCL.
    #[must_use]
    pub(crate) fn announced_by(mut self, announcer: Option<Entity>) -> GoverningRight {
        if let GoverningRight::Default(right) | GoverningRight::AccessRight { otherwise: right, .. } =
            &mut self
        {
            right.announcer = announcer;
        }
        self
    }

    /// Returns the URIs of all governing accessRights.
    pub fn access_right_uris(&self) -> &[String] {
        match self {
            GoverningRight::AccessRight { uri, .. } => std::slice::from_ref(uri),
            GoverningRight::Policies { uris, .. } => uris,
            GoverningRight::Creator { otherwise, .. } => otherwise.access_right_uris(),
            _ => &[],
        }
    }

    /// Returns the URI of the accessRight that must be looked up before `decide`.
    pub fn access_right_uri(&self) -> Option<&str> {
        match self {
            GoverningRight::AccessRight { uri, .. } => Some(binding::address(uri)),
            GoverningRight::Creator { otherwise, .. } => otherwise.access_right_uri(),
            _ => None,
        }
    }
}

/// Checks whether an entity has the permission `flag`, without lookups. `resolved` is the accessRight named by
/// `governing`, or `None` if it could not be retrieved. Holders that would need a lookup (groups, registered SCLs)
/// grant nothing here; [`decide_with`] looks them up.
pub fn decide(
    scl: &Scl,
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    entity: &Entity,
    flag: Flag,
) -> Result<(), Refusal> {
    match decide_with::<Infallible>(scl, governing, resolved, entity, flag, &mut |_| Ok(None)) {
        Ok(decision) => decision,
        Err(never) => match never {},
    }
}

/// Returns the groups and SCLs of this SCL that an accessRight names as holders.
pub fn holders_here(scl: &Scl, access_right: &Representation) -> BTreeSet<Path> {
    let permissions =
        ["permissions", "selfPermissions"].into_iter().filter_map(|name| access_right.get(name));
    let lists = permissions.filter_map(|value| match value {
        Value::Struct(list) => Some(list),
        _ => None,
    });
    let permissions = lists.flat_map(|list| list.structs("permission"));
    let holders = permissions.flat_map(holder_refs).filter(|holder| collection_of(holder).is_some());
    let rules =
        [extra::RULES, extra::SELF_RULES].into_iter().filter_map(|name| policy::read(access_right, name));
    let rules: Vec<_> = rules.flatten().collect();
    let groups = rules.iter().flat_map(|rule| rule.groups(scl));
    let mut paths: BTreeSet<Path> = groups.filter_map(|group| scl.local_path(group)).collect();
    paths.extend(holders.filter_map(|holder| scl.local_path(holder)));
    paths
}

/// Returns true if an entity may know that a resource exists (docs/standard/sources.md D-26). DISCOVER or any other
/// flag is sufficient: such an entity is rejected with STATUS_PERMISSION_DENIED, while an entity without any flag gets
/// STATUS_NOT_FOUND. Holders are looked up as in [`decide_with`].
///
/// # Errors
/// Returns any error from `find`.
pub fn is_visible<E>(
    scl: &Scl,
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    entity: &Entity,
    find: HolderResolver<'_, E>,
) -> Result<bool, E> {
    Ok(judge(scl, governing, resolved, entity, Flag::Discover, find)?.tells_of_it())
}

/// Like `decide`, but uses `find` to look up the permission holders. An error from `find` aborts the decision; the
/// caller fetches the missing resource and retries.
///
/// # Errors
/// Returns any error from `find`.
pub fn decide_with<E>(
    scl: &Scl,
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    entity: &Entity,
    flag: Flag,
    find: HolderResolver<'_, E>,
) -> Result<Result<(), Refusal>, E> {
    Ok(judge(scl, governing, resolved, entity, flag, find)?.outcome)
}

/// Decides like [`decide_with`], and also returns the reason.
///
/// # Errors
/// Returns any error from `find`.
pub fn judge<'a, E>(
    scl: &Scl,
    governing: &'a GoverningRight,
    resolved: Option<&'a Representation>,
    entity: &Entity,
    flag: Flag,
    find: HolderResolver<'_, E>,
) -> Result<Decision<'a>, E> {
    judge_in(scl, governing, resolved, (entity, &Circumstances::default()), flag, find)
}

/// Decides like [`judge`], with the request's context. Without `Circumstances`, conditional rules never match.
///
/// # Errors
/// Returns any error from `find`.
pub fn judge_in<'a, E>(
    scl: &Scl,
    governing: &'a GoverningRight,
    resolved: Option<&'a Representation>,
    (entity, circumstances): (&Entity, &Circumstances),
    flag: Flag,
    find: HolderResolver<'_, E>,
) -> Result<Decision<'a>, E> {
    judge_attributes(scl, governing, resolved, (entity, circumstances), (flag, Vec::new()), find)
}

/// Decides like [`judge_in`], for a request that reads or writes only these attributes. Without attributes, a rule with `aca`
/// grants nothing.
///
/// # Errors
/// Returns any error from `find`.
pub fn judge_attributes<'a, E>(
    scl: &Scl,
    governing: &'a GoverningRight,
    resolved: Option<&'a Representation>,
    (entity, circumstances): (&Entity, &Circumstances),
    (flag, attributes): (Flag, Vec<&str>),
    find: HolderResolver<'_, E>,
) -> Result<Decision<'a>, E> {
    let entity = canonical_entity(scl, &entity.0);
    if entity == scl.base {
        return Ok(Decision::granted(DecisionReason::Scl));
    }
    let mut check = RightsCheck {
        scl,
        entity: &entity,
        circumstances,
        find,
        lookups_left: HOLDERS_MAX,
        uncovered: attributes,
        permitted: BTreeSet::new(),
    };
    let decision = check.decide(governing, resolved, flag)?;
    // oneM2M requires CREATE and RETRIEVE for a new subscription (TS-0004 7.4.8.2.1). ETSI M2M requires only READ.
    let subscribes =
        flag == Flag::Create && matches!(circumstances.creation, Some((_, number::SUBSCRIPTION)));
    if !subscribes || decision.outcome.is_err() {
        return Ok(decision);
    }
    check.lookups_left = HOLDERS_MAX;
    // Notifications contain whole resources.
    check.uncovered.clear();
    check.decide(governing, resolved, Flag::Read)
}

/// A decision and its reason.
#[derive(Clone, PartialEq, Debug)]
pub struct Decision<'a> {
    /// Ok if the entity is permitted.
    pub outcome: Result<(), Refusal>,
    /// The reason for the outcome.
    pub because: DecisionReason<'a>,
}

/// The rule that decided.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum DecisionReason<'a> {
    /// The entity is this SCL.
    Scl,
    /// Everyone is allowed.
    Everybody,
    /// The entity created the subscription.
    Creator,
    /// The default access right allows the entity.
    Owner,
    /// The default access right does not allow the entity.
    NoOwner,
    /// A permission that the entity holds; one with the needed flag, if there is any.
    Permission(&'a Struct, Holder<'a>),
    /// The entity holds no permission.
    NoHolder,
    /// The oneM2M rule with this number (starting at 1) allows the request.
    Rule(usize),
    /// The policy at this address allows the request.
    Policy(&'a str),
    /// No oneM2M rule allows the request.
    NoRule,
}

/// The field of permissionHolders that matches an entity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holder<'a> {
    /// `all`.
    All,
    /// An entry of holderRefs: the entity, its SCL, or a group that has it as a member.
    Ref(&'a str),
    /// applicationIDs.
    ApplicationId,
    /// sclIDs.
    SclId,
    /// An entry of domains.
    Domain(&'a str),
}

impl<'a> Decision<'a> {
    /// Returns true if the entity may know that the resource exists: see [`is_visible`].
    pub fn tells_of_it(&self) -> bool {
        self.outcome.as_ref().err().is_none_or(|refusal| refusal.status == StatusCode::PermissionDenied)
    }

    fn granted(because: DecisionReason<'a>) -> Decision<'a> {
        Decision { outcome: Ok(()), because }
    }

    /// Rejects with NOT_FOUND, so that the entity does not learn that the resource exists.
    fn hidden(because: DecisionReason<'a>) -> Decision<'a> {
        Decision { outcome: Err(Refusal::not_found()), because }
    }
}

/// A lookup needed to match permission holders.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HolderLookup<'a> {
    /// The resource at an address.
    At(&'a str),
    /// The SCLs registered here with this `link`: see [`announce::registered`]. If all of them have
    /// deregistered, the empty list has the attribute `link`.
    Linked(&'a str),
}

/// Performs a lookup; returns `None` if the resource does not exist or could not be retrieved.
pub type HolderResolver<'a, E> =
    &'a mut dyn FnMut(HolderLookup<'_>) -> Result<Option<Arc<Representation>>, E>;

/// The permission check for one entity.
struct RightsCheck<'a, E> {
    scl: &'a Scl,
    entity: &'a str,
    circumstances: &'a Circumstances,
    find: HolderResolver<'a, E>,
    lookups_left: usize,
    /// The attributes of the request that no rule with `aca` has allowed yet.
    uncovered: Vec<&'a str>,
    /// The attributes of the rules with `aca` that have applied so far.
    permitted: BTreeSet<String>,
}

impl<E> RightsCheck<'_, E> {
    fn decide<'r>(
        &mut self,
        governing: &'r GoverningRight,
        resolved: Option<&'r Representation>,
        flag: Flag,
    ) -> Result<Decision<'r>, E> {
        match governing {
            GoverningRight::Everybody => Ok(Decision::granted(DecisionReason::Everybody)),
            GoverningRight::Default(right) => self.by_default(right),
            GoverningRight::SelfPermissions(access_right) => {
                self.by_right(access_right, Privileges::OverItself, flag)
            }
            GoverningRight::Policies { uris, privileges, otherwise } => {
                self.by_policies(uris, (*privileges, otherwise), flag)
            }
            // Anything that is not an accessRight counts as not found.
            GoverningRight::AccessRight { uri, otherwise } => {
                match resolved.filter(|right| is_right(right) && binding::means(self.scl, uri, right)) {
                    Some(access_right) => self.by_right(access_right, Privileges::OverOthers, flag),
                    None => self.by_default(otherwise),
                }
            }
            GoverningRight::Creator { creator, otherwise } => {
                if canonical_entity(self.scl, &creator.0) == self.entity {
                    return Ok(Decision::granted(DecisionReason::Creator));
                }
                let Decision { outcome, because } = self.decide(otherwise, resolved, Flag::Delete)?;
                let outcome = outcome.and_then(|()| if flag == Flag::Read { Ok(()) } else { Err(denied()) });
                Ok(Decision { outcome, because })
            }
            GoverningRight::RootCollection { otherwise, .. } => self.decide(otherwise, resolved, flag),
        }
    }

    /// Checks every permission, because one without the flag must not hide a later one that has it. Permissions that
    /// need lookups are checked last, starting with those that would grant the flag.
    fn by_permissions<'r>(
        &mut self,
        access_right: &'r Representation,
        list: &str,
        flag: Flag,
    ) -> Result<Decision<'r>, E> {
        let Some(Value::Struct(permissions)) = access_right.get(list) else {
            return Ok(Decision::hidden(DecisionReason::NoHolder));
        };
        let mut denial_reason = None;
        let mut open: Vec<(&Struct, bool)> = Vec::new();
        for permission in permissions.structs("permission") {
            let flags = || permission.structs("permissionFlags").flat_map(|flags| flags.texts("flag"));
            // A permission without flags grants nothing, and does not reveal that the resource exists.
            if flags().next().is_none() {
                continue;
            }
            let has = |name| flags().any(|own| own == name);
            let gives = match flag {
                Flag::Notify => policy::OPERATIONS.iter().all(|(name, _)| has(*name)),
                flag => has(flag.name()),
            };
            let holders = permission.structs("permissionHolders");
            match holders.map(|holders| self.held_by(holders)).find_map(Result::transpose).transpose()? {
                Some(holder) if gives => {
                    return Ok(Decision::granted(DecisionReason::Permission(permission, holder)));
                }
                Some(holder) => {
                    denial_reason = denial_reason.or(Some(DecisionReason::Permission(permission, holder)))
                }
                None => open.push((permission, gives)),
            }
        }
        open.sort_by_key(|(_, gives)| !gives);
        for (permission, gives) in open {
            if !gives && denial_reason.is_some() {
                break;
            }
            for holder in holder_refs(permission) {
                if self.holder_includes(access_right, holder)? {
                    let because = DecisionReason::Permission(permission, Holder::Ref(holder));
                    if gives {
                        return Ok(Decision::granted(because));
                    }
                    denial_reason = denial_reason.or(Some(because));
                }
            }
        }
        Ok(match denial_reason {
            Some(because) => Decision { outcome: Err(denied()), because },
            None => Decision::hidden(DecisionReason::NoHolder),
        })
    }

    fn by_default(&mut self, right: &DefaultRight) -> Result<Decision<'static>, E> {
        for owner in &right.owners {
            if self.resolve(canonical_entity(self.scl, &owner.0))? == self.entity {
                return Ok(Decision::granted(DecisionReason::Owner));
            }
        }
        let announces = |base: &Entity| covers(&reference(self.scl, &base.0), self.entity);
        Ok(if right.announcer.as_ref().is_some_and(announces) {
            Decision::granted(DecisionReason::Owner)
        } else {
            Decision::hidden(DecisionReason::NoOwner)
        })
    }

    /// Returns the holder field that matches the entity, without looking into groups and scls.
    fn held_by<'h>(&mut self, holders: &'h Struct) -> Result<Option<Holder<'h>>, E> {
        let listed = |field: &str, id: Option<String>| match (holders.get(field), id) {
            (Some(Value::List(ids)), Some(id)) => ids.contains(&id),
            _ => false,
        };
        if holders.get("all").is_some() {
            return Ok(Some(Holder::All));
        }
        for holder in holders.structs("holderRefs").flat_map(|refs| refs.texts("holderRef")) {
            if covers(&self.resolve(canonical_entity(self.scl, holder))?, self.entity) {
                return Ok(Some(Holder::Ref(holder)));
            }
        }
        if listed("applicationIDs", registered_as(self.scl, self.entity, "applications")) {
            return Ok(Some(Holder::ApplicationId));
        }
        if listed("sclIDs", registered_as(self.scl, self.entity, "scls")) {
            return Ok(Some(Holder::SclId));
        }
        for domain in holders.structs("domains").flat_map(|domains| domains.texts("domain")) {
            if is_in_domain(self.scl, &self.resolve(reference(self.scl, domain))?, self.entity) {
                return Ok(Some(Holder::Domain(domain)));
            }
        }
        Ok(None)
    }

    /// Reduces an ambiguous reference that could match the entity to its local address, unless it belongs to another
    /// SCL. The address of an sclBase is never reduced, because it would cover all local applications.
    fn resolve(&mut self, reference: String) -> Result<String, E> {
        if !is_ambiguous(self.scl, &reference) {
            return Ok(reference);
        }
        let local = canonical(self.scl, &reference);
        let may_match = local != self.scl.base && route::is_at_or_below(self.entity, &local);
        Ok(if may_match && !self.is_remote(&reference)? { local } else { reference })
    }

    /// Returns true if an address belongs to another SCL.
    fn is_remote(&mut self, uri: &str) -> Result<bool, E> {
        let Some(link) = possible_link(self.scl, uri) else { return Ok(self.scl.local_path(uri).is_none()) };
        let is_known = |scls: Arc<Representation>| {
            scls.get("link").is_some() || !announce::registered_in(&scls).is_empty()
        };
        Ok(self.lookups_left == 0 || self.find(HolderLookup::Linked(&link))?.is_some_and(is_known))
    }

    /// Returns true if a holderRef names a group that has the entity as a member, or the entity's SCL by another of its
    /// names. Groups within groups are not followed.
    fn holder_includes(&mut self, access_right: &Representation, holder: &str) -> Result<bool, E> {
        match collection_of(holder) {
            Some("groups") => {
                let resource = self.look_up(holder)?;
                let group = resource.filter(|resource| resource.resource_type == ResourceType::Group);
                let Some(group) = group else { return Ok(false) };
                if binding::find(access_right, holder)
                    .is_some_and(|own| !own.accepts(self.scl, holder, &group))
                {
                    return Ok(false);
                }
                let is_remote = self.is_remote(holder)?;
                // In a group of another SCL, a path is relative to that SCL.
                let origin = Uri::parse(holder).filter(|_| is_remote).map_or("", |uri| uri.origin);
                for member in group::members(&group) {
                    let origin = if member.starts_with('/') { origin } else { "" };
                    if self.resolve(reference(self.scl, &[origin, member].concat()))? == self.entity {
                        return self.is_still_member(&group, member);
                    }
                }
                Ok(false)
            }
            Some("scls") => Ok(match self.link(holder)? {
                Some(base) => covers(&base, self.entity),
                None => false,
            }),
            // A registered SCL has two names: its scl resource here and its own sclBase.
            _ if collection_of(self.entity) == Some("scls") && !is_ambiguous(self.scl, self.entity) => {
                let entity = self.entity;
                let holder = canonical_entity(self.scl, holder);
                Ok(self.link(entity)?.is_some_and(|base| base == holder) && self.is_first(entity, &holder)?)
            }
            _ => Ok(false),
        }
    }

    /// Returns the sclBase of an SCL that is registered here, given its scl resource.
    fn link(&mut self, scl: &str) -> Result<Option<String>, E> {
        if self.is_remote(scl)? {
            return Ok(None);
        }
        let resource = self.look_up(scl)?.filter(|resource| resource.resource_type == ResourceType::Scl);
        Ok(resource.and_then(|resource| resource.text("link").map(|link| reference(self.scl, link))))
    }

    /// Returns true if `entity` is the oldest scl registered with this `link`. Only that scl gets the permissions
    /// granted to the link.
    fn is_first(&mut self, entity: &str, link: &str) -> Result<bool, E> {
        let Some(linked) = self.find(HolderLookup::Linked(link))? else { return Ok(false) };
        let scl = self.scl;
        let first = route::first(announce::registered_in(&linked), |path| self.look_up(&scl.address(path)))?;
        Ok(first.is_some_and(|id| scl.address(&announce::scl_path(&id)) == entity))
    }

    fn look_up(&mut self, uri: &str) -> Result<Option<Arc<Representation>>, E> {
        self.find(HolderLookup::At(uri))
    }

    fn find(&mut self, lookup: HolderLookup<'_>) -> Result<Option<Arc<Representation>>, E> {
        if self.lookups_left == 0 {
            return Ok(None);
        }
        self.lookups_left -= 1;
        (self.find)(lookup)
    }
}

fn is_right(resource: &Representation) -> bool {
    resource.resource_type == ResourceType::AccessRight
}

/// Returns `groups` or `scls` if the address has the form of a member of that collection.
fn collection_of(uri: &str) -> Option<&str> {
    let mut segments = uri.trim().trim_end_matches('/').rsplit('/');
    let _ = segments.next()?;
    let collection = segments.next()?;
    ["groups", "scls"].into_iter().find(|name| *name == collection)
}

/// Returns true if the entity is the SCL with this sclBase or an application registered there.
fn covers(base: &str, entity: &str) -> bool {
    let Some(rest) = entity.strip_prefix(base) else { return false };
    rest.is_empty()
        || last_segment_after(rest, "/applications/").is_some_and(|_| rest.starts_with("/applications/"))
}

fn holder_refs(permission: &Struct) -> impl Iterator<Item = &str> {
    permission
        .structs("permissionHolders")
        .flat_map(|holders| holders.structs("holderRefs"))
        .flat_map(|refs| refs.texts("holderRef"))
}

/// Returns true if the entity is in a canonical domain. A domain with a path covers all entities at or below it; a bare
/// host name covers the host and its subdomains. Matches end at a separator, so that `example.org` does not match
/// `badexample.org`.
fn is_in_domain(scl: &Scl, domain: &str, entity: &str) -> bool {
    let (bare, path) = Uri::parse(domain).map_or_else(
        || domain.split_at(domain.find('/').unwrap_or(domain.len())),
        |uri| (uri.authority, uri.path),
    );
    if bare.is_empty() && path.is_empty() {
        return false;
    }
    if !path.is_empty() {
        return route::is_at_or_below(entity, domain);
    }
    let suffix = host(bare).trim_start_matches('.').to_ascii_lowercase();
    let within = |authority: &str| {
        let host = host(authority).to_ascii_lowercase();
        host.strip_suffix(suffix.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    match Uri::parse(entity) {
        Some(uri) => within(uri.authority),
        // A local entity is in the domain if any authority of this SCL is. Text that is not a URI is in no domain.
        None => scl.local_path(entity).is_some() && scl.authorities.iter().any(|authority| within(authority)),
    }
}

/// Returns the host of an authority, without user and port.
fn host(authority: &str) -> &str {
    let authority = authority.rsplit('@').next().unwrap_or(authority);
    if authority.starts_with('[') {
        return authority.find(']').map_or(authority, |end| &authority[..=end]);
    }
    authority.split(':').next().unwrap_or(authority)
}

/// Returns the id under which an entity is registered in a collection of this SCL. Ids assigned by other SCLs are not
/// trusted.
fn registered_as(scl: &Scl, entity: &str, collection: &str) -> Option<String> {
    match entity_path(scl, entity)?.segments() {
        [found, id] if found == collection => Some(id.clone()),
        _ => None,
    }
}

/// Returns the decoded id of `.../applications/<id>` and the like, if nothing follows it.
fn last_segment_after(entity: &str, collection: &str) -> Option<String> {
    let (_, id) = entity.rsplit_once(collection)?;
    match Path::parse(id)?.segments() {
        [id] => Some(id.clone()),
        _ => None,
    }
}

/// Returns the canonical form of an entity or holder; a bare name denotes an application.
fn canonical_entity(scl: &Scl, entity: &str) -> String {
    if entity.contains(['/', ':']) { reference(scl, entity) } else { canonical(scl, &scl.entity(entity).0) }
}

/// Returns the canonical form of a reference to an entity. An address that may belong to another SCL is only normalized.
fn reference(scl: &Scl, uri: &str) -> String {
    if is_ambiguous(scl, uri) { normal(uri).into_owned() } else { canonical(scl, uri) }
}

fn denied() -> Refusal {
    Refusal::new(StatusCode::PermissionDenied, "")
}

#[cfg(test)]
mod tests;
