//! Structured addresses (docs/standard/onem2m/requests.md 2): one name for each resource along the path, and no
//! collections.
//!
//! ETSI M2M puts a child into a collection by its type, so a name is looked up in each collection, in a fixed order. A
//! name that ETSI M2M reserves in a collection is stored with the prefix `_`, which cannot start a oneM2M name.

use super::{extra, generic, types::Type};
use crate::{
    Body, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, StatusCode, TreeView, Value,
    group::MEMBERS_CONTENT,
    holds,
    key::Key,
    record::{Instance, instance_sequence},
    tree::Tree,
};

/// The error text that makes an edge look up a name below CSEBase again. Edges compare this text.
pub const UNKNOWN_NAME: &str = "no resource below CSEBase has this name";

const INSTANCES: &str = "contentInstances";
const SUBSCRIPTIONS: &str = "subscriptions";
/// The collections that are visible to oneM2M, in lookup order. Clients rely on this order.
const COLLECTIONS: [&str; 13] = [
    "containers",
    "subcontainers",
    INSTANCES,
    "groups",
    "accessRights",
    "applications",
    "scls",
    "sclAnncs",
    "attachedDevices",
    "mgmtObjs",
    "execInstances",
    SUBSCRIPTIONS,
    "notificationChannels",
];

/// Returns the collection and id of each resource along the path; `None` if oneM2M cannot address the resource, such as
/// a subscription to a collection. A subscription to contentInstances belongs to the container.
pub fn steps(path: &Path) -> Option<Vec<(&str, &str)>> {
    steps_of(path.segments())
}

fn steps_of(mut rest: &[String]) -> Option<Vec<(&str, &str)>> {
    let mut steps = Vec::new();
    loop {
        rest = match rest {
            [] => return Some(steps),
            [instances, collection, id, below @ ..]
                if instances == INSTANCES && collection == SUBSCRIPTIONS =>
            {
                steps.push((SUBSCRIPTIONS, id.as_str()));
                below
            }
            // The management objects for all SCLs belong to no oneM2M resource.
            [collection, id, ..] if collection == "scls" && id == "mgmtObjs" => return None,
            [collection, id, below @ ..]
                if COLLECTIONS.contains(&collection.as_str())
                    && (id != SUBSCRIPTIONS || !is_reserved(collection, id)) =>
            {
                steps.push((collection.as_str(), id.as_str()));
                below
            }
            _ => return None,
        };
    }
}

/// Returns the parent of a resource as oneM2M sees it.
pub fn parent(path: &Path) -> Path {
    let segments = path.segments();
    let mut above = (0..segments.len().saturating_sub(1)).rev().map(|length| &segments[..length]);
    Path::from_segments(above.find(|above| steps_of(above).is_some()).unwrap_or_default().to_vec())
}

/// Returns the names along the path from CSEBase to a resource. `root_name`: see [`extra::ROOT_NAME`].
pub fn names<'a>(path: &'a Path, root_name: Option<&'a str>) -> Option<Vec<&'a str>> {
    let mut names: Vec<&str> =
        steps(path)?.into_iter().map(|(collection, id)| name_of(collection, id)).collect();
    if let (Some(first), Some(root_name)) = (names.first_mut(), root_name) {
        *first = root_name;
    }
    Some(names)
}

/// Returns the name of a stored resource.
pub fn name<'a>(path: &'a Path, resource: &'a Representation) -> &'a str {
    match (resource.text(extra::NAME), path.segments()) {
        (Some(name), _) => name,
        (None, [.., collection, id]) => name_of(collection, id),
        (None, _) => "",
    }
}

/// Returns the id under which a collection stores a name.
pub fn id_of(collection: &str, name: &str) -> String {
    if is_reserved(collection, name) { format!("_{name}") } else { name.to_owned() }
}

fn name_of<'a>(collection: &str, id: &'a str) -> &'a str {
    id.strip_prefix('_').filter(|name| is_reserved(collection, name)).unwrap_or(id)
}

fn is_reserved(collection: &str, name: &str) -> bool {
    ResourceType::from_name(collection).is_some_and(|collection| holds::is_reserved(collection, name))
}

/// Returns the collections of a resource in which oneM2M sees children.
pub fn collections(path: &Path, of: ResourceType) -> impl Iterator<Item = Path> {
    let has = move |collection: &&str| of.def().child(collection).is_some();
    let of_instances = of.def().child(INSTANCES).map(|_| ());
    let own = COLLECTIONS.into_iter().filter(has).map(|collection| path.child(collection));
    own.chain(of_instances.into_iter().map(|()| path.child(INSTANCES).child(SUBSCRIPTIONS)))
}

/// Returns the collection in which a resource of this type is created below another one.
pub fn collection_for(parent: ResourceType, child: ResourceType) -> Option<&'static str> {
    let holding =
        |collection: &&str| parent.def().child(collection).is_some_and(|def| def.holds.contains(&child));
    COLLECTIONS.into_iter().find(holding)
}

/// The resource that an address resolves to.
pub struct Place {
    /// The resource's path.
    pub path: Path,
    /// The stored attributes; `None` for an instance, which is not loaded during resolution.
    pub resource: Option<Representation>,
}

/// Returns the child of `parent` with this name.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn child<V: TreeView>(
    tree: &Tree<'_, V>,
    parent: &Path,
    of: ResourceType,
    name: &str,
) -> Result<Option<Place>, V::Error> {
    for collection in collections(parent, of) {
        let segment = collection.name().unwrap_or_default();
        let path = collection.child(id_of(segment, name));
        let place =
            if segment == INSTANCES { instance_place(tree, path)? } else { resource_place(tree, path)? };
        if place.is_some() {
            return Ok(place);
        }
    }
    Ok(None)
}

/// Returns the instance at a path, which may end in `latest` or `oldest`.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn instance<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<Instance>, V::Error> {
    let Some((container, id)) = in_container(path) else { return Ok(None) };
    let sequence = match id {
        "latest" | "oldest" => {
            let state = tree.instances(&container)?.filter(|state| state.count > 0);
            let sequence = state.map(|state| if id == "latest" { state.latest } else { state.oldest });
            return sequence.map_or(Ok(None), |sequence| tree.instance(&container, sequence));
        }
        _ => match instance_sequence(id) {
            Some(sequence) => Some(sequence),
            None => tree.pointer(&Key::instance_id(&container, id))?,
        },
    };
    let Some(sequence) = sequence else { return Ok(None) };
    Ok(tree.instance(&container, sequence)?.filter(|instance| instance.id == id))
}

/// Returns the container and the id, if a path has the form of an instance's.
pub fn in_container(path: &Path) -> Option<(Path, &str)> {
    match path.segments() {
        [container @ .., collection, id] if collection == INSTANCES => {
            Some((Path::from_segments(container.to_vec()), id))
        }
        _ => None,
    }
}

/// Resolves the names in a request to its target: the resource, the collection for a CREATE, or a group's
/// membersContent. Names after `fopt` are left for the members to resolve.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn resolve<V: TreeView>(
    tree: &Tree<'_, V>,
    request: &mut RequestPrimitive,
) -> Result<Result<(), Refusal>, V::Error> {
    let Some(onem2m) = request.onem2m.as_deref_mut() else { return Ok(Ok(())) };
    let is_new_root = request.method == Method::Create && request.target.root_collection().is_some();
    if is_new_root || is_fan_out_point(&request.target) {
        return Ok(Ok(()));
    }
    let start = start(tree, &request.target)?;
    if let Some(root_name) = onem2m.root_name.take() {
        let root = start.as_ref().and_then(|place| Some(name(&place.path, place.resource.as_ref()?)));
        if root != Some(root_name.as_str()) {
            return Ok(Err(Refusal::new(StatusCode::NotFound, UNKNOWN_NAME)));
        }
    }
    let Some(mut place) = start else { return Ok(Err(Refusal::not_found())) };
    let mut names = std::mem::take(&mut onem2m.names).into_iter();
    while let Some(name) = names.next() {
        let of = place.resource.as_ref().map_or(ResourceType::ContentInstance, |above| above.resource_type);
        if of == ResourceType::Group && name == "fopt" {
            onem2m.names = names.collect();
            request.target = place.path.child(MEMBERS_CONTENT);
            return Ok(Ok(()));
        }
        place = match below(tree, &place.path, of, &name)? {
            Some(child) => child,
            None => return Ok(Err(Refusal::new(StatusCode::NotFound, format!("no resource named {name}")))),
        };
    }
    request.target = match (request.method, &mut request.body, &place.resource) {
        (Method::Create, Body::Representation(child), Some(parent)) => for_child(place.path, parent, child),
        // ETSI M2M does not allow a DELETE of `latest`.
        (Method::Delete, _, None) => match (instance(tree, &place.path)?, place.path.parent()) {
            (Some(instance), Some(collection)) => collection.child(instance.id),
            _ => return Ok(Err(Refusal::not_found())),
        },
        _ => place.path,
    };
    Ok(Ok(()))
}

/// Returns true if a path has the form of a group's membersContent.
pub fn is_fan_out_point(path: &Path) -> bool {
    let group = path.parent().filter(|_| path.name() == Some(MEMBERS_CONTENT));
    group.is_some_and(|group| steps(&group).is_some_and(|steps| matches!(steps.last(), Some(("groups", _)))))
}

/// Returns the resource at the target. A member of an ETSI group may be contentInstances, which stands for its container.
fn start<V: TreeView>(tree: &Tree<'_, V>, target: &Path) -> Result<Option<Place>, V::Error> {
    if let Some(place) = resource_place(tree, target.clone())? {
        return Ok(Some(place));
    }
    match (target.name(), target.parent()) {
        (Some(INSTANCES), Some(container)) => resource_place(tree, container),
        _ => instance_place(tree, target.clone()),
    }
}

/// Like [`child`], but includes the virtual children of a container. Legacy clients use their long names.
fn below<V: TreeView>(
    tree: &Tree<'_, V>,
    parent: &Path,
    of: ResourceType,
    name: &str,
) -> Result<Option<Place>, V::Error> {
    let end = match name {
        _ if !of.is_container() => None,
        "la" | "latest" => Some("latest"),
        "ol" | "oldest" => Some("oldest"),
        _ => None,
    };
    if end.is_none_or(|end| end == name)
        && let Some(child) = child(tree, parent, of, name)?
    {
        return Ok(Some(child));
    }
    Ok(end.map(|end| Place { path: parent.child(INSTANCES).child(end), resource: None }))
}

fn resource_place<V: TreeView>(tree: &Tree<'_, V>, path: Path) -> Result<Option<Place>, V::Error> {
    let resource = tree.resource(&path)?.map(|resource| resource.representation);
    Ok(resource
        .filter(|resource| Type::of(resource).is_some())
        .map(|resource| Place { path, resource: Some(resource) }))
}

fn instance_place<V: TreeView>(tree: &Tree<'_, V>, path: Path) -> Result<Option<Place>, V::Error> {
    Ok(instance(tree, &path)?.map(|_| Place { path, resource: None }))
}

/// Returns the collection for a new resource, and converts the resource's name to an id. If the parent cannot have this
/// child, returns the parent, which does not accept CREATE, so that the request is rejected only after the permission
/// check.
fn for_child(path: Path, parent: &Representation, child: &mut Representation) -> Path {
    // Other children of CSEBase need their own subtree and a name reservation. A group fan-out to CSEBase provides
    // neither.
    let is_root = path.segments().is_empty() && child.resource_type != ResourceType::Subscription;
    let may_stand = generic::may_contain(parent, child) && !is_root;
    let Some(collection) = collection_for(parent.resource_type, child.resource_type).filter(|_| may_stand)
    else {
        return path;
    };
    if let Some(name) = child.text("id") {
        child.set("id", Value::Text(id_of(collection, name)));
    }
    path.child(collection)
}
