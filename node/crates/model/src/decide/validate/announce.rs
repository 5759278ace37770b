//! Determines the stored value of announceTo (docs/standard/procedures.md 10.1, 10.2): the requested value, or else the
//! default of the issuer's application or of the operator, reduced to the SCLs registered here. If none of these
//! specifies an announcement, `assigned` sets the default.
//!
//! The SCLs and the issuer's application are in other subtrees, so the caller provides a lookup. The lookup may abort
//! the check, which is retried once the result is available; the request is not changed until the check succeeds.

use super::{Policy, rules};
use crate::{
    Body, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, Scl, StatusCode, Value,
    admit::{Admission, Target},
    announce::{self, ANNOUNCE_TO, SCLS_MAX, SubtreeLookup},
    entity::{is_absolute, normal},
    remote_entity::entity_path,
    route,
    value::Struct,
};
use std::sync::Arc;

/// Sets announceTo in a write of an announceable resource; other requests are not changed. `lookup` returns resources
/// from any shard. It must return `None` only if the resource certainly does not exist, because unregistered SCLs are
/// dropped. The outer error comes from `lookup`.
///
/// # Errors
/// Returns any error from `lookup`.
pub fn announcement<E>(
    scl: &Scl,
    policy: &Policy,
    request: &mut RequestPrimitive,
    admission: &mut Admission,
    lookup: impl FnMut(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>,
) -> Result<Result<(), Refusal>, E> {
    let mut resolver = AnnounceToResolver { scl, lookup };
    if let Target::Attribute { path, attribute: ANNOUNCE_TO, rest, .. } = &mut admission.target
        && !rest.is_empty()
    {
        return resolver.resolve_edit(request, path, rest);
    }
    let Some((resource_type, requested_value)) = requested_announce_to(request, &admission.target) else {
        return Ok(Ok(()));
    };
    let announce_to = match requested_value {
        Some(Value::Struct(to)) if !announce::is_activated(to) => {
            let may = request.method == Method::Create || resolver.is_stored(&admission.target, to)?;
            return Ok(if may { Ok(()) } else { Err(inactive()) });
        }
        Some(Value::Struct(to)) => match resolver.resolve(to)? {
            Ok(to) => Some(to),
            Err(refusal) => return Ok(Err(refusal)),
        },
        Some(_) => return Ok(Err(Refusal::attribute(ANNOUNCE_TO, "the value has the wrong type"))),
        None => resolver.default_announce_to(policy, request, &admission.target, resource_type)?,
    };
    if let Some(to) = announce_to {
        let to = Value::Struct(to);
        match &mut request.body {
            Body::Representation(representation) => representation.set(ANNOUNCE_TO, to),
            _ => put(request, to),
        }
    }
    Ok(Ok(()))
}

/// Turns the request into one that replaces announceTo.
fn put(request: &mut RequestPrimitive, value: Value) {
    request.method = Method::Update;
    request.body = Body::Attribute { name: ANNOUNCE_TO.to_owned(), value };
}

fn inactive() -> Refusal {
    let why = format!(
        "{ANNOUNCE_TO}: activated=FALSE is allowed only in a CREATE; use an empty sclList to remove announcements"
    );
    Refusal::new(StatusCode::Forbidden, why)
}

/// Returns the written type and the given announceTo, if the request can set announceTo.
fn requested_announce_to<'a>(
    request: &'a RequestPrimitive,
    target: &Target,
) -> Option<(ResourceType, Option<&'a Value>)> {
    let of = |resource_type: ResourceType| resource_type.def().announceable.then_some(resource_type);
    match (request.method, target, &request.body) {
        (Method::Create, Target::Resource { .. }, Body::Representation(child)) => {
            Some((of(child.resource_type)?, child.get(ANNOUNCE_TO)))
        }
        (Method::Update, Target::Resource { resource_type, .. }, Body::Representation(whole)) => {
            (*resource_type == whole.resource_type).then_some(())?;
            Some((of(*resource_type)?, whole.get(ANNOUNCE_TO)))
        }
        (
            Method::Update,
            Target::Attribute { resource_type, attribute: ANNOUNCE_TO, rest, .. },
            Body::Attribute { name, value },
        ) if name == ANNOUNCE_TO && rest.is_empty() => Some((of(*resource_type)?, Some(value))),
        (Method::Delete, Target::Attribute { resource_type, attribute: ANNOUNCE_TO, rest, .. }, _)
            if rest.is_empty() =>
        {
            Some((of(*resource_type)?, None))
        }
        _ => None,
    }
}

struct AnnounceToResolver<'a, L> {
    scl: &'a Scl,
    lookup: L,
}

impl<E, L: FnMut(SubtreeLookup<'_>) -> Result<Option<Arc<Representation>>, E>> AnnounceToResolver<'_, L> {
    /// Handles a given announceTo (docs/standard/procedures.md 10.1): keeps only registered SCLs, each once, by their
    /// local address.
    fn resolve(&mut self, to: &Struct) -> Result<Result<Struct, Refusal>, E> {
        if !matches!(to.get("sclList"), Some(Value::List(_))) {
            return Ok(Err(Refusal::attribute(ANNOUNCE_TO, "sclList is missing")));
        }
        let addresses = match self.registered_addresses(announce::scls(to))? {
            Ok(addresses) => addresses,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let other_fields = to.fields.iter().filter(|(name, _)| *name != "sclList").cloned();
        let mut fields: Vec<_> = other_fields.collect();
        let at = fields.iter().position(|(name, _)| *name == "global").unwrap_or(fields.len());
        fields.insert(at, ("sclList", Value::List(addresses)));
        Ok(Ok(Struct { name: to.name, fields }))
    }

    /// Returns the local addresses of the registered SCLs among `uris`.
    fn registered_addresses<'u>(
        &mut self,
        uris: impl Iterator<Item = &'u str>,
    ) -> Result<Result<Vec<String>, Refusal>, E> {
        let mut addresses = Vec::new();
        for (count, uri) in uris.map(str::trim).enumerate() {
            if count >= SCLS_MAX {
                return Ok(Err(too_many()));
            }
            if !is_absolute(uri) && !rules::is_local(self.scl, uri) {
                let why = format_args!("{uri} in sclList is neither an absolute URI nor a path of this SCL");
                return Ok(Err(Refusal::attribute(ANNOUNCE_TO, why)));
            }
            if let Some(address) = self.registered(uri)?
                && !addresses.contains(&address)
            {
                addresses.push(address);
            }
        }
        Ok(Ok(addresses))
    }

    /// Returns true if a deactivated announceTo is equal to the stored one. An issuer may send back what it has read.
    fn is_stored(&mut self, target: &Target, to: &Struct) -> Result<bool, E> {
        let (Target::Resource { path, .. } | Target::Attribute { path, .. }) = target else {
            return Ok(false);
        };
        let stored = (self.lookup)(SubtreeLookup::At(path))?;
        let Some(Value::Struct(stored)) = stored.as_deref().and_then(|stored| stored.get(ANNOUNCE_TO)) else {
            return Ok(false);
        };
        let listed = |to| announce::scls(to).map(|uri| self.scl.normalise(uri)).collect::<Vec<_>>();
        let is_global = |to: &Struct| to.get("global") == Some(&Value::Bool(true));
        Ok(!announce::is_activated(stored)
            && listed(stored) == listed(to)
            && is_global(stored) == is_global(to))
    }

    /// Applies the same rules to partial addressing below announceTo (docs/standard/procedures.md 6). An added SCL must
    /// be registered, because dropping it would leave nothing to add. The log carries the edit, so that concurrent
    /// edits of different entries are all kept; only activating a list replaces the whole attribute.
    fn resolve_edit(
        &mut self,
        request: &mut RequestPrimitive,
        path: &Path,
        rest: &mut Vec<String>,
    ) -> Result<Result<(), Refusal>, E> {
        let stored = (self.lookup)(SubtreeLookup::At(path))?;
        let Some(Value::Struct(before)) = stored.as_deref().and_then(|stored| stored.get(ANNOUNCE_TO)) else {
            return Ok(Ok(()));
        };
        let is_active = announce::is_activated(before);
        let field = rest.first().map_or("", String::as_str);
        match (request.method, field, &mut request.body) {
            (Method::Retrieve, ..) => {}
            (Method::Update, "activated", Body::Attribute { value: Value::Bool(false), .. }) => {
                return Ok(if is_active { Err(inactive()) } else { Ok(()) });
            }
            (Method::Update | Method::Delete, "activated", _) if !is_active && rest.len() == 1 => {
                let mut whole = before.clone();
                whole.fields.retain(|(name, _)| *name != "activated");
                if request.method == Method::Update {
                    whole.fields.insert(0, ("activated", Value::Bool(true)));
                }
                match self.resolve(&whole)? {
                    Ok(to) => put(request, Value::Struct(to)),
                    Err(refusal) => return Ok(Err(refusal)),
                }
                rest.clear();
            }
            _ if !is_active => return Ok(Err(inactive())),
            (Method::Create, "sclList", Body::Attribute { value: Value::Text(uri), .. }) => {
                if announce::scls(before).count() >= SCLS_MAX {
                    return Ok(Err(too_many()));
                }
                match self
                    .registered_addresses([uri.as_str()].into_iter())?
                    .map(|mut addresses| addresses.pop())
                {
                    Ok(Some(address)) => *uri = address,
                    Ok(None) => {
                        let why = format_args!("{uri} is not a registered SCL");
                        return Ok(Err(Refusal::attribute(ANNOUNCE_TO, why)));
                    }
                    Err(refusal) => return Ok(Err(refusal)),
                }
            }
            (Method::Update, "sclList", Body::Attribute { value: Value::List(scls), .. }) => {
                match self.registered_addresses(scls.iter().map(String::as_str))? {
                    Ok(addresses) => *scls = addresses,
                    Err(refusal) => return Ok(Err(refusal)),
                }
            }
            (Method::Delete, "sclList", _) => {
                if let Some(entry) = rest.get_mut(1)
                    && !announce::scls(before).any(|uri| uri == entry)
                    && let Some(address) = self.address(entry)?
                {
                    *entry = address;
                }
            }
            _ => {}
        }
        Ok(Ok(()))
    }

    /// Determines announceTo if none was given (docs/standard/procedures.md 10.2): the default of the issuer's
    /// application, else the operator's.
    fn default_announce_to(
        &mut self,
        policy: &Policy,
        request: &RequestPrimitive,
        target: &Target,
        resource_type: ResourceType,
    ) -> Result<Option<Struct>, E> {
        let issuer = entity_path(self.scl, &request.requesting_entity.0).filter(
            |issuer| matches!(issuer.segments(), [applications, _] if applications == "applications"),
        );
        let Some(issuer) = issuer else { return Ok(None) };
        let own = match target {
            Target::Resource { path, .. } | Target::Attribute { path, .. } => *path == issuer,
            _ => false,
        };
        // An application that is registering does not exist yet, and an application's announceTo is not a default for
        // the application itself.
        let registers = request.method == Method::Create && resource_type == ResourceType::Application;
        if !own && !registers {
            let Some(application) = (self.lookup)(SubtreeLookup::At(&issuer))? else { return Ok(None) };
            if let Some(Value::Struct(to)) = application.get(ANNOUNCE_TO)
                && to.get("global") == Some(&Value::Bool(true))
            {
                return Ok(Some(if announce::is_activated(to) {
                    announce_to(None, self.registered_of(to)?)
                } else {
                    announce_to(Some(false), Vec::new())
                }));
            }
        }
        if !policy.announce_all {
            return Ok(None);
        }
        let all = (self.lookup)(SubtreeLookup::Registered)?;
        let all = all.iter().flat_map(|all| announce::registered_in(all)).take(SCLS_MAX);
        let all = all.map(|scl| self.scl.address(&announce::scl_path(&scl.id))).collect();
        Ok(Some(announce_to(Some(true), all)))
    }

    fn registered_of(&mut self, to: &Struct) -> Result<Vec<String>, E> {
        let mut addresses = Vec::new();
        for uri in announce::scls(to) {
            addresses.extend(self.registered(uri)?);
        }
        Ok(addresses)
    }

    /// Returns the local address of the SCL that a URI names, even if it is no longer registered.
    fn address(&mut self, uri: &str) -> Result<Option<String>, E> {
        match announce::scl_id(self.scl, uri) {
            Some(id) => Ok(Some(self.scl.address(&announce::scl_path(&id)))),
            None => self.registered(uri),
        }
    }

    /// Returns the local address of the registered SCL that a URI names: by its scl resource here, or by the sclBase in
    /// its `link`.
    fn registered(&mut self, uri: &str) -> Result<Option<String>, E> {
        if let Some(id) = announce::scl_id(self.scl, uri) {
            let path = announce::scl_path(&id);
            let resource = (self.lookup)(SubtreeLookup::At(&path))?;
            let is_scl = |resource: Arc<Representation>| resource.resource_type == ResourceType::Scl;
            return Ok(resource.is_some_and(is_scl).then(|| self.scl.address(&path)));
        }
        if !is_absolute(uri) {
            return Ok(None);
        }
        let uri = normal(uri);
        let Some(listing) = (self.lookup)(SubtreeLookup::Linked(&uri))? else { return Ok(None) };
        let first =
            route::first(announce::registered_in(&listing), |path| (self.lookup)(SubtreeLookup::At(path)))?;
        Ok(first.map(|id| self.scl.address(&announce::scl_path(&id))))
    }
}

fn too_many() -> Refusal {
    Refusal::attribute(ANNOUNCE_TO, format_args!("sclList has more than {SCLS_MAX} SCLs"))
}

fn announce_to(activated: Option<bool>, scls: Vec<String>) -> Struct {
    let activated = activated.map(|activated| ("activated", Value::Bool(activated)));
    let fields = activated.into_iter().chain([("sclList", Value::List(scls))]).collect();
    Struct { name: "AnnounceTo", fields }
}

#[cfg(test)]
mod tests;
