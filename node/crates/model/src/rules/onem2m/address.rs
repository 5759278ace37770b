//! Structured addresses (docs/standard/onem2m/requests.md 2): one name for each resource along the path, and no
//! collections.
//!
//! ETSI M2M puts a child into a collection by its type, so a name is looked up in each collection, in a fixed order. A
//! name that ETSI M2M reserves in a collection is stored with the prefix `_`, which cannot start a oneM2M name.

use super::{device, extra, generic, types::Type};
use crate::{
    Body, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, StatusCode, TreeView, Value,
    group::MEMBERS_CONTENT,
    holds,
    key::Key,
    reason::Reason,
    record::{Instance, Resource, instance_sequence},
    tree::Tree,
};

/// The error text that makes an edge look up a name below CSEBase again.
pub const UNKNOWN_NAME: &str = Reason::UnknownName.text();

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
/// a subscription to a collection. A subscription to contentInstances belongs to the container, and an entry of a
/// device's software or capabilities to the device.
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
            [collection, list, id, below @ ..]
                if collection == device::OBJECTS
                    && device::LISTS.contains(&list.as_str())
                    && !COLLECTIONS.contains(&id.as_str()) =>
            {
                steps.push((list.as_str(), id.as_str()));
                below
            }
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
    let Some(Entry { path, of }) = find_child(tree, parent, of, name)? else { return Ok(None) };
    let resource = if of == ResourceType::ContentInstance { None } else { tree.resource(&path)? };
    Ok(Some(Place { path, resource: resource.map(|resource| resource.representation) }))
}

/// An existing resource. Every request resolves its names, so that does not copy any attributes.
struct Entry {
    path: Path,
    of: ResourceType,
}

fn find_child<V: TreeView>(
    tree: &Tree<'_, V>,
    parent: &Path,
    of: ResourceType,
    name: &str,
) -> Result<Option<Entry>, V::Error> {
    for collection in collections(parent, of) {
        let segment = collection.name().unwrap_or_default();
        let is_instance = segment == INSTANCES;
        let id = id_of(segment, name);
        let path = collection.into_child(id);
        let entry = if is_instance { instance_entry(tree, path)? } else { resource_entry(tree, path)? };
        if entry.is_some() {
            return Ok(entry);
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
    let start = match onem2m.root_name.take() {
        Some(root_name) => {
            root(tree, &request.target, &root_name)?.ok_or_else(|| Reason::UnknownName.rejection())
        }
        None => start(tree, &request.target)?.ok_or_else(Refusal::not_found),
    };
    let mut place = match start {
        Ok(place) => place,
        Err(missing) => return Ok(Err(missing)),
    };
    let mut names = std::mem::take(&mut onem2m.names).into_iter();
    while let Some(name) = names.next() {
        if place.of == ResourceType::Group && name == "fopt" {
            onem2m.names = names.collect();
            request.target = place.path.child(MEMBERS_CONTENT);
            return Ok(Ok(()));
        }
        place = match below(tree, &place.path, place.of, &name)? {
            Some(child) => child,
            None => return Ok(Err(Refusal::new(StatusCode::NotFound, format!("no resource named {name}")))),
        };
    }
    let is_instance = place.of == ResourceType::ContentInstance;
    request.target = match (request.method, &mut request.body) {
        (Method::Create, Body::Representation(child)) if !is_instance => {
            match tree.inspect(&place.path, |parent| collection_of_new(parent, child))?.flatten() {
                Some(collection) => place.path.into_child(collection),
                // The parent does not accept CREATE, so the request is rejected only after the permission check.
                None => place.path,
            }
        }
        // ETSI M2M does not allow a DELETE of `latest`.
        (Method::Delete, _) if is_instance => match (instance(tree, &place.path)?, place.path.parent()) {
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

/// Returns the child of CSEBase at a path, if it has this name.
fn root<V: TreeView>(tree: &Tree<'_, V>, path: &Path, root_name: &str) -> Result<Option<Entry>, V::Error> {
    let of = tree
        .inspect(path, |root| visible_type(root).filter(|_| name(path, &root.representation) == root_name))?;
    Ok(of.flatten().map(|of| Entry { path: path.clone(), of }))
}

/// Returns the resource at the target. A member of an ETSI group may be contentInstances, which stands for its container.
fn start<V: TreeView>(tree: &Tree<'_, V>, target: &Path) -> Result<Option<Entry>, V::Error> {
    if let Some(place) = resource_entry(tree, target.clone())? {
        return Ok(Some(place));
    }
    match (target.name(), target.parent()) {
        (Some(INSTANCES), Some(container)) => resource_entry(tree, container),
        _ => instance_entry(tree, target.clone()),
    }
}

/// Like [`child`], but includes the software and capabilities of a device, and the virtual children of a container. Legacy
/// clients use the long names of those.
fn below<V: TreeView>(
    tree: &Tree<'_, V>,
    parent: &Path,
    of: ResourceType,
    name: &str,
) -> Result<Option<Entry>, V::Error> {
    let end = match name {
        _ if !of.is_container() => None,
        "la" | "latest" => Some("latest"),
        "ol" | "oldest" => Some("oldest"),
        _ => None,
    };
    if end.is_none_or(|end| end == name)
        && let Some(child) = find_child(tree, parent, of, name)?
    {
        return Ok(Some(child));
    }
    for list in device::lists(parent, of) {
        if let Some(entry) = resource_entry(tree, list.into_child(name))? {
            return Ok(Some(entry));
        }
    }
    Ok(end.map(|end| Entry {
        path: parent.child(INSTANCES).into_child(end),
        of: ResourceType::ContentInstance,
    }))
}

fn resource_entry<V: TreeView>(tree: &Tree<'_, V>, path: Path) -> Result<Option<Entry>, V::Error> {
    Ok(tree.inspect(&path, visible_type)?.flatten().map(|of| Entry { path, of }))
}

fn instance_entry<V: TreeView>(tree: &Tree<'_, V>, path: Path) -> Result<Option<Entry>, V::Error> {
    Ok(instance(tree, &path)?.map(|_| Entry { path, of: ResourceType::ContentInstance }))
}

/// Returns the stored type of a resource; `None` if oneM2M does not see the resource.
fn visible_type(Resource { path, representation, .. }: &Resource) -> Option<ResourceType> {
    let of = representation.resource_type;
    (Type::of(representation).is_some() || device::is_list_entry(of) && steps(path).is_some()).then_some(of)
}

/// Returns the collection for a new resource, and converts the resource's name to an id. Returns `None` if the parent cannot
/// have this child.
fn collection_of_new(parent: &Resource, child: &mut Representation) -> Option<&'static str> {
    let of = parent.representation.resource_type;
    // Other children of CSEBase need their own subtree and a name reservation. A group fan-out to CSEBase provides
    // neither.
    let is_root = parent.path.segments().is_empty() && child.resource_type != ResourceType::Subscription;
    // Only a subscription has a release, and only once every replica queues the events of an entry.
    let watches_entry = device::is_list_entry(of) && child.get(extra::RELEASE).is_some();
    let is_allowed = generic::may_contain(&parent.representation, child) && !is_root || watches_entry;
    let collection = collection_for(of, child.resource_type).filter(|_| is_allowed)?;
    if let Some(name) = child.text("id") {
        child.set("id", Value::Text(id_of(collection, name)));
    }
    Some(collection)
}
