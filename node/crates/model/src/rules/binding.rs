//! Binds stored references to the resources that they named when they were written, so that a resource that reuses an
//! address inherits nothing (docs/decisions/0132).
//!
//! A reference whose binding rejects the resource at its address behaves as if there were no resource. A reference
//! without a binding accepts every resource.

use crate::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, Scl, Timestamp, Value,
    group::MEMBERS_CONTENT, onem2m::extra, record::Resource, uplink::is_container_contact,
    value::NamedReference,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Separates an address from its binding in a governing right, which exists only in memory.
const SEPARATOR: char = '\0';

/// The attributes with references, each with the collection in which a target must be, if there is one.
const REFERENCES: [(&str, Option<&str>); 10] = [
    ("accessRightID", None),
    ("membersContentAccessRightID", None),
    (extra::POLICIES, None),
    (extra::MEMBER_POLICIES, None),
    ("members", None),
    ("aPoCPaths", Some("accessRights")),
    ("permissions", Some("groups")),
    ("selfPermissions", Some("groups")),
    (extra::RULES, Some("groups")),
    (extra::SELF_RULES, Some("groups")),
];

/// One incarnation of a resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Binding {
    /// The resource's creationTime.
    pub created: Timestamp,
    /// The entity that created the resource; empty if it is unknown.
    pub creator: String,
    /// True for a oneM2M reference. An ETSI M2M reference also accepts a resource that the owner has created again.
    pub is_exact: bool,
}

/// The resource that the leader found at the address of a reference.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BoundTarget {
    /// See [`target_path`].
    pub path: Path,
    /// The resource's incarnation.
    pub binding: Binding,
}

impl Binding {
    /// Returns the binding to a resource from [`with_creator`].
    pub fn to(target: &Representation, is_exact: bool) -> Binding {
        Binding {
            created: target.datetime("creationTime").unwrap_or_default(),
            creator: target.text(extra::CREATED_BY).unwrap_or_default().to_owned(),
            is_exact,
        }
    }

    /// Returns true if a reference to `uri` with this binding means this resource from [`with_creator`].
    pub fn accepts(&self, scl: &Scl, uri: &str, target: &Representation) -> bool {
        // A node that has not yet learned of the feature omits the creator.
        let other =
            target.text(extra::CREATED_BY).filter(|own| *own != self.creator && !self.creator.is_empty());
        if self.is_exact {
            // The repair of a shard's time can lower a creationTime.
            other.is_none() && target.datetime("creationTime").is_none_or(|created| created <= self.created)
        } else {
            other.is_none_or(|creator| owns_address(scl, uri, creator))
        }
    }

    fn parse(text: &str) -> Option<Binding> {
        let (kind, rest) = text.split_at_checked(1)?;
        let (created, creator) = rest.split_once(' ')?;
        Some(Binding {
            created: Timestamp(created.parse().ok()?),
            creator: creator.to_owned(),
            is_exact: kind == "=",
        })
    }
}

/// The stored form.
impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{} {}", if self.is_exact { '=' } else { '~' }, self.created.0, self.creator)
    }
}

/// Returns the attributes of a resource with its creator, as a [`Binding`] needs them.
pub fn with_creator(resource: Resource) -> Representation {
    let Resource { mut representation, creator, .. } = resource;
    representation.set(extra::CREATED_BY, Value::Text(creator));
    representation
}

/// Returns the resource to which a reference is bound. For an address at or below contentInstances or membersContent, that is
/// the container or the group. Returns `None` for another SCL, and for sclBase and its collections, which are permanent.
pub fn target_path(scl: &Scl, uri: &str) -> Option<Path> {
    let path = scl.local_path(uri)?;
    let segments = path.segments();
    let is_part = |segment: &String| segment == MEMBERS_CONTENT || segment == "contentInstances";
    let length = 2 + segments.get(2..)?.iter().take_while(|segment| !is_part(segment)).count();
    Some(Path::from_segments(segments[..length].to_vec())).filter(Path::is_sound)
}

/// Returns the resources to which an authorized request would store references. `attribute` is the one that it addresses.
pub fn referenced_by(scl: &Scl, request: &RequestPrimitive, attribute: Option<&str>) -> BTreeSet<Path> {
    let mut uris = Vec::new();
    match (&request.body, attribute) {
        _ if !matches!(request.method, Method::Create | Method::Update) => {}
        (Body::Representation(resource), _) => uris = references(resource),
        (Body::Attribute { value, .. }, Some(attribute)) => add_references(attribute, value, &mut uris),
        _ => {}
    }
    uris.into_iter().filter_map(|uri| target_path(scl, uri)).collect()
}

/// Returns the bound references of a resource.
pub fn bindings(resource: &Representation) -> impl Iterator<Item = (&str, Binding)> {
    let stored = extra::references(resource, extra::BINDINGS).iter();
    stored.filter_map(|stored| Some((stored.uri.as_str(), Binding::parse(&stored.id)?)))
}

/// Returns the binding of one reference of a resource.
pub(crate) fn find(resource: &Representation, uri: &str) -> Option<Binding> {
    Binding::parse(stored(resource, uri)?)
}

/// Returns a reference of a resource together with its binding, for a governing right.
pub(crate) fn attach(resource: &Representation, uri: &str) -> String {
    stored(resource, uri).map_or_else(|| uri.to_owned(), |binding| format!("{uri}{SEPARATOR}{binding}"))
}

/// Returns the address in a result of [`attach`].
pub(crate) fn address(reference: &str) -> &str {
    reference.split_once(SEPARATOR).map_or(reference, |(uri, _)| uri)
}

/// Returns true if a result of [`attach`] means this resource.
pub(crate) fn means(scl: &Scl, reference: &str, target: &Representation) -> bool {
    let Some((uri, binding)) = reference.split_once(SEPARATOR) else { return true };
    Binding::parse(binding).is_none_or(|binding| binding.accepts(scl, uri, target))
}

/// Binds the references of a resource that `writer` is writing, and drops the bindings of removed references.
///
/// Clients write whole lists, so a repeated reference may be unintended. It is bound again only if the new resource is the
/// writer's own, or if an ETSI M2M reference would accept it.
pub(crate) fn refresh(
    scl: &Scl,
    resource: &mut Representation,
    targets: &[BoundTarget],
    writer: Option<&Entity>,
) {
    if targets.is_empty() && resource.get(extra::BINDINGS).is_none() {
        return;
    }
    let earlier: BTreeMap<Path, Binding> =
        bindings(resource).filter_map(|(uri, binding)| Some((target_path(scl, uri)?, binding))).collect();
    let found: BTreeMap<&Path, &Binding> =
        targets.iter().map(|target| (&target.path, &target.binding)).collect();
    let bind = |uri: &str| {
        let path = target_path(scl, uri)?;
        let binding = match (earlier.get(&path), found.get(&path).copied()) {
            (Some(earlier), Some(new))
                if new.creator == earlier.creator
                    || writer.is_some_and(|writer| writer.0 == new.creator)
                    || owns_address(scl, uri, &new.creator) =>
            {
                Binding { is_exact: new.is_exact || earlier.is_exact, ..new.clone() }
            }
            (earlier, new) => earlier.or(new)?.clone(),
        };
        Some(NamedReference { id: binding.to_string(), uri: uri.to_owned() })
    };
    let uris: BTreeSet<&str> = references(resource).into_iter().collect();
    let bound: Vec<NamedReference> = uris.into_iter().filter_map(bind).collect();
    if bound.is_empty() {
        resource.remove(extra::BINDINGS);
    } else {
        resource.set(extra::BINDINGS, Value::References(bound));
    }
}

/// Gives a resource the bindings of the resource from which it has copied its references.
pub(crate) fn inherit(resource: &mut Representation, from: &Representation) {
    if let Some(bindings) = from.get(extra::BINDINGS) {
        resource.set(extra::BINDINGS, bindings.clone());
    }
}

fn stored<'a>(resource: &'a Representation, uri: &str) -> Option<&'a str> {
    let mut all = extra::references(resource, extra::BINDINGS).iter();
    all.find(|stored| stored.uri == uri).map(|stored| stored.id.as_str())
}

/// Returns true for this SCL, and for the application or scl at or above an address.
pub(crate) fn owns_address(scl: &Scl, uri: &str, entity: &str) -> bool {
    entity == scl.base || scl.local_path(uri).is_some_and(|path| scl.address(&path.subtree_root()) == entity)
}

fn references(resource: &Representation) -> Vec<&str> {
    let mut uris = Vec::new();
    for (name, value) in &resource.attributes {
        add_references(name, value, &mut uris);
    }
    uris
}

fn add_references<'a>(attribute: &str, value: &'a Value, uris: &mut Vec<&'a str>) {
    // The contact of a subscription is bound only if it is a container.
    if let ("contact", Value::Text(contact)) = (attribute, value)
        && is_container_contact(contact)
    {
        uris.push(contact);
    }
    let Some((_, collection)) = REFERENCES.iter().find(|(name, _)| *name == attribute) else { return };
    visit_texts(value, &mut |uri| {
        if collection.is_none() || uri.trim().trim_end_matches('/').rsplit('/').nth(1) == *collection {
            uris.push(uri);
        }
    });
}

fn visit_texts<'a>(value: &'a Value, visit: &mut impl FnMut(&'a str)) {
    match value {
        Value::Text(text) => visit(text),
        Value::List(texts) => texts.iter().for_each(|text| visit(text)),
        Value::References(references) => references.iter().for_each(|reference| visit(&reference.uri)),
        Value::Struct(element) => element.fields.iter().for_each(|(_, value)| visit_texts(value, visit)),
        _ => {}
    }
}
