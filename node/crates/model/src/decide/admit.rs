//! Steps 4 and 5 of docs/standard/procedures.md 1.2: checks that the addressed resource exists and that its type
//! supports the method.

pub use crate::renamed::admit::*;

use crate::{
    Body, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    Scl, StatusCode, SubtreeRoot, TreeView,
    access::{DefaultRight, Flag, GoverningRight, Privileges},
    aggregation,
    apoc::{self, MatchDepth},
    binding, channel,
    entity::normal,
    execute::is_executable,
    group::MEMBERS_CONTENT,
    index,
    key::Key,
    onem2m::{event, extra, view},
    onem2m_request::Purpose,
    readings::READINGS,
    record::{self, InstancesState, Resource},
    remote_entity::{is_ambiguous, normalized_entity},
    space,
    tables::{MethodSupport, TypeDef},
    tree::Tree,
};

/// An addressed target that exists, and the permission needed to access it.
#[derive(Clone, PartialEq, Debug)]
pub struct Admission {
    /// The addressed target.
    pub target: Target,
    /// The governing access right.
    pub governing: GoverningRight,
    /// The permission the method needs.
    pub flag: Flag,
}

impl Admission {
    /// Returns the response that retargets the request to another URI; `None` if this SCL handles the request.
    pub fn retarget(&self) -> Option<ResponsePrimitive> {
        let Target::Retarget { uri } = &self.target else { return None };
        Some(ResponsePrimitive { retarget: Some(uri.clone()), ..ResponsePrimitive::status(StatusCode::Ok) })
    }
}

/// The kinds of target that a path can address.
#[derive(Clone, PartialEq, Debug)]
pub enum Target {
    /// A resource or collection.
    Resource {
        /// The resource's path.
        path: Path,
        /// The resource's type.
        resource_type: ResourceType,
    },
    /// A contentInstance by sequence number (`latest` and `oldest` resolved).
    Instance {
        /// The container.
        container: Path,
        /// The instance's sequence number.
        sequence: u64,
        /// `content`, `content/textContent`, ... or an attribute, when addressed below the instance.
        accessor: Vec<String>,
    },
    /// The readings of a container.
    Readings {
        /// The container.
        container: Path,
    },
    /// The contactURI of a channel, which queues notifications until the owner polls, or an aggregation endpoint, which
    /// queues them for forwarding.
    Contact {
        /// The channel, or the aggregation.
        channel: Path,
    },
    /// The URI to which the owner of a communicationChannel sends its responses.
    Answer {
        /// The channel.
        channel: Path,
    },
    /// longPollingURI of a channel.
    Poll {
        /// The channel.
        channel: Path,
    },
    /// An attribute, or an entry of one (partial addressing).
    Attribute {
        /// The resource.
        path: Path,
        /// The resource's type.
        resource_type: ResourceType,
        /// The attribute.
        attribute: &'static str,
        /// Further segments.
        rest: Vec<String>,
    },
    /// A path below an application that is neither its child nor its attribute; the application itself may serve it.
    Apoc {
        /// The application.
        application: Path,
        /// The segments below the application.
        rest: Vec<String>,
    },
    /// A resource of another SCL: the request is forwarded to this URI.
    Retarget {
        /// The URI without the query of the request.
        uri: String,
    },
    /// membersContent of a group, with the path requested from each member; fanned out, never handled here.
    MembersContent {
        /// The group.
        group: Path,
        /// The path appended to each member's address.
        suffix: Vec<String>,
    },
}

/// Resolves a path below an application by its aPoCPaths, according to aPocHandling of sclBase.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn by_apoc<V: TreeView>(
    view: &V,
    scl: &Scl,
    application: &Path,
    rest: &[String],
    flag: Flag,
    handling: MatchDepth,
) -> Result<Result<Admission, Refusal>, V::Error> {
    let tree = Tree::new(view, scl);
    let Some(resource) = tree.resource(application)? else { return Ok(Err(Refusal::not_found())) };
    let Some(opened) = apoc::open(&resource.representation, rest, handling) else {
        return Ok(Err(Refusal::not_found()));
    };
    let governing = match opened.access_right {
        Some(uri) => GoverningRight::AccessRight {
            uri: binding::attach(&resource.representation, &uri),
            otherwise: default_right(&tree, application, &resource.representation)?,
        },
        None => governing(&tree, application)?,
    };
    Ok(Ok(Admission { target: Target::Retarget { uri: opened.uri }, governing, flag }))
}

/// Finds the target of a request and the access right that governs it. The outer error means that the replica cannot
/// read its state; the inner one is a rejection.
pub fn admit<V: TreeView>(
    view: &V,
    scl: &Scl,
    request: &RequestPrimitive,
) -> Result<Result<Admission, Refusal>, V::Error> {
    let target_admission = find(view, scl, request)?;
    Ok(target_admission.and_then(|TargetAdmission { admission, method }| method.map(|()| admission)))
}

/// An existing target, which may not support the request's method.
pub struct TargetAdmission {
    /// The target and its governing right.
    pub admission: Admission,
    /// A rejection if the target does not support the method. The rejection reveals that the target exists, so send it
    /// only to an entity that is allowed to know this.
    pub method: Result<(), Refusal>,
}

/// Like [`admit`], for callers that check permissions before they reveal that the target exists.
#[allow(clippy::type_complexity)]
pub fn find<V: TreeView>(
    view: &V,
    scl: &Scl,
    request: &RequestPrimitive,
) -> Result<Result<TargetAdmission, Refusal>, V::Error> {
    let tree = Tree::new(view, scl);
    let Some(TargetMethods { target, methods }) = locate(&tree, &request.target)? else {
        return Ok(Err(Refusal::not_found()));
    };
    // A POST without a body is an EXECUTE (docs/standard/bindings.md 2). If the target supports only CREATE, the body
    // is missing.
    let is_empty_create = request.method == Method::Execute
        && !methods.allows(Method::Execute)
        && methods.allows(Method::Create);
    if is_empty_create {
        let create = RequestPrimitive { method: Method::Create, ..request.clone() };
        let admission = admission(&tree, &create, target)?;
        let info = "body: missing; a POST needs a body unless its target is executable";
        let method = Err(Refusal::new(StatusCode::BadRequest, info));
        return Ok(Ok(TargetAdmission { admission, method }));
    }
    // Unlike an ETSI M2M channel, a pollingChannel can be updated.
    let is_channel_update = request.onem2m.is_some()
        && request.method == Method::Update
        && matches!(target, Target::Resource { resource_type: ResourceType::NotificationChannel, .. });
    let method = match is_channel_update || methods.allows(request.method) {
        true => Ok(()),
        // Not a 405, because its `Allow` header would list POST.
        false if request.method == Method::Create && methods.allows(Method::Execute) => {
            let info = "body: must be empty or contain execReqArgs when executing a command";
            Err(Refusal::new(StatusCode::BadRequest, info))
        }
        false => {
            let allow = METHODS.into_iter().filter(|method| methods.allows(*method)).collect();
            let refusal = Refusal::new(StatusCode::MethodNotAllowed, "no such method on this resource");
            Err(Refusal { allow, ..refusal })
        }
    };
    let method = match &target {
        Target::Instance { container, .. }
            if request.purpose() == Some(Purpose::Operation) && view::hides_instances(&tree, container)? =>
        {
            Err(Refusal::new(
                StatusCode::MethodNotAllowed,
                "disr: the instances of this container are disabled; set disr to false",
            ))
        }
        _ => method,
    };
    let admission = admission(&tree, request, target)?;
    Ok(Ok(TargetAdmission { admission, method }))
}

/// Determines the right that governs a target, and the flag needed.
fn admission<V: TreeView>(
    tree: &Tree<'_, V>,
    request: &RequestPrimitive,
    target: Target,
) -> Result<Admission, V::Error> {
    let (path, resource_type) = target.resource();
    if let Target::MembersContent { group, .. } = &target {
        let governing = members_content(tree, group)?;
        return Ok(Admission { flag: flag(request.method, resource_type), target, governing });
    }
    let flag = match (&target, request.method) {
        // Creating or deleting an entry of an attribute changes the resource that has the attribute.
        (Target::Attribute { .. }, Method::Create | Method::Delete) => Flag::Write,
        _ if request.purpose() == Some(Purpose::Contact) => Flag::Notify,
        // For a subscription, `access` requires READ as well.
        (_, Method::Create) if request.onem2m.is_some() => Flag::Create,
        (_, method) => flag(method, resource_type),
    };
    if let Target::Apoc { .. } = target {
        // Deny everyone until `by_apoc` has found the aPoCPath.
        return Ok(Admission { target, governing: nobody(), flag });
    }
    if let Target::Contact { .. } = target {
        // Anyone who knows the contact may notify it, because its owner shared it, as with a contact outside this SCL
        // (decision 15). The contact of a polling channel is not shared: the edge checks who may notify its
        // application.
        let is_polling =
            tree.resource(&path)?.is_some_and(|channel| channel.representation.get(extra::TYPE).is_some());
        let governing = if is_polling { nobody() } else { GoverningRight::Everybody };
        return Ok(Admission { target, governing, flag });
    }
    if changes_policies(request, &target)
        && let Some(resource) = tree.resource(&path)?
        && let uris @ [_, ..] = policies(&resource.representation, extra::POLICIES).as_slice()
    {
        let otherwise = if resource_type == ResourceType::Subscription {
            creator_only(&resource)
        } else {
            default_right(tree, &path, &resource.representation)?
        };
        let governing =
            GoverningRight::Policies { uris: uris.to_vec(), privileges: Privileges::OverItself, otherwise };
        let governing = bound(governing, &resource.representation);
        return Ok(Admission { target, governing, flag });
    }
    let governing = if request.method == Method::Create && path.root_collection().is_some() {
        // The collection's own record is in sclBase's shard; this is the shard of the new child.
        let registration = matches!(resource_type, ResourceType::Applications | ResourceType::Scls);
        let otherwise = if registration { GoverningRight::Everybody } else { nobody() };
        GoverningRight::RootCollection { collection: path, otherwise: Box::new(otherwise) }
    } else if request.readings.is_some() && request.requesting_entity.0 == tree.scl.base {
        // The SCL, which stores the values of managed devices, needs no permission. Their scls need not be read.
        nobody()
    } else {
        // contentInstances has no resource record, and is governed by its container.
        let governed = path.parent().filter(|_| {
            matches!(target, Target::Resource { resource_type: ResourceType::ContentInstances, .. })
        });
        let governing = governing_with(
            tree,
            governed.as_ref().unwrap_or(&path),
            Inheritance::UnlessOwner(&request.requesting_entity),
        )?;
        match (request.method, &request.body) {
            (Method::Create, Body::Representation(child)) if child.resource_type.is_announcement() => {
                governing.announced_by(announcer(tree, &path)?)
            }
            _ => governing,
        }
    };
    Ok(Admission { target, governing, flag })
}

/// Returns true if a request changes the policies of a resource and nothing else.
fn changes_policies(request: &RequestPrimitive, target: &Target) -> bool {
    match (target, &request.body) {
        (Target::Attribute { attribute, .. }, _) => {
            *attribute == "accessRightID" && request.method != Method::Retrieve
        }
        (_, Body::Representation(changes)) => {
            request.method == Method::Update && changes.get(extra::POLICIES).is_some()
        }
        _ => false,
    }
}

/// Returns the addresses of the oneM2M policies that a resource stores under this name.
fn policies(resource: &Representation, name: &str) -> Vec<String> {
    extra::references(resource, name).iter().map(|policy| policy.uri.clone()).collect()
}

/// Returns the access right that an attribute references, with any further policies in the oneM2M-only attribute
/// `list`.
fn named_right(
    resource: &Representation,
    (attribute, list): (&str, &str),
    otherwise: DefaultRight,
) -> GoverningRight {
    match resource.text(attribute) {
        Some(_) if extra::references(resource, list).len() > 1 => GoverningRight::Policies {
            uris: policies(resource, list),
            privileges: Privileges::OverOthers,
            otherwise,
        },
        Some(uri) => GoverningRight::AccessRight { uri: uri.to_owned(), otherwise },
        None => GoverningRight::Default(otherwise),
    }
}

/// Adds their bindings to the references that a governing right has from this resource.
fn bound(mut governing: GoverningRight, resource: &Representation) -> GoverningRight {
    let uris = match &mut governing {
        _ if resource.get(extra::BINDINGS).is_none() => &mut [],
        GoverningRight::AccessRight { uri, .. } => std::slice::from_mut(uri),
        GoverningRight::Policies { uris, .. } => uris.as_mut_slice(),
        _ => &mut [],
    };
    for uri in uris {
        *uri = binding::attach(resource, uri);
    }
    governing
}

/// Returns the type stored at a path: a resource, a collection or contentInstances.
pub fn stored_type<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<ResourceType>, V::Error> {
    if instances_at(tree, path)?.is_some() {
        return Ok(Some(ResourceType::ContentInstances));
    }
    Ok(tree.resource(path)?.map(|resource| resource.representation.resource_type))
}

/// Returns the right that governs a stored resource or collection (docs/standard/procedures.md 4.1).
pub fn governing<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<GoverningRight, V::Error> {
    governing_with(tree, path, Inheritance::Always)
}

/// Specifies when a managed device's resource without an accessRightID inherits the device's access right (decision
/// 86).
#[derive(Clone, Copy)]
enum Inheritance<'a> {
    Always,
    /// Inherits, except for requests by an entity that the default access right allows, so that a device keeps access
    /// to its own resources.
    UnlessOwner(&'a Entity),
    /// Never inherits. Used for the index of subscriptions by accessRight, which `apply` writes and which must be the
    /// same in every release. For the same reason, references have no bindings.
    Never,
}

impl Inheritance<'_> {
    fn bound(self, governing: GoverningRight, resource: &Representation) -> GoverningRight {
        if matches!(self, Inheritance::Never) { governing } else { bound(governing, resource) }
    }
}

fn governing_with<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    inheritance: Inheritance<'_>,
) -> Result<GoverningRight, V::Error> {
    if is_discovery(path) {
        return Ok(GoverningRight::Everybody);
    }
    match tree.inspect(path, |resource| governing_of_with(tree, path, resource, inheritance))? {
        Some(governing) => governing,
        // The container's right governs its contentInstances and everything below them.
        None => path.parent().map_or(Ok(nobody()), |container| governing_with(tree, &container, inheritance)),
    }
}

/// Like [`governing`], for a resource that has been read already.
pub(crate) fn governing_of<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    resource: &Resource,
) -> Result<GoverningRight, V::Error> {
    governing_of_with(tree, path, resource, Inheritance::Always)
}

fn governing_of_with<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    resource: &Resource,
    inheritance: Inheritance<'_>,
) -> Result<GoverningRight, V::Error> {
    match (resource.representation.resource_type, path.parent()) {
        (ResourceType::AccessRight, _) => {
            Ok(GoverningRight::SelfPermissions(Box::new(resource.representation.clone())))
        }
        (ResourceType::Subscriptions, Some(watched)) => governing_with(tree, &watched, inheritance),
        // execInstances have no accessRightID, like contentInstances.
        (ResourceType::ExecInstances, Some(command)) => governing_with(tree, &command, inheritance),
        // A subscription created through oneM2M follows the access rules of oneM2M, not those of ETSI M2M.
        (ResourceType::Subscription, _) if event::is_subscription(&resource.representation) => {
            let uris = policies(&resource.representation, extra::POLICIES);
            let otherwise = creator_only(resource);
            Ok(if uris.is_empty() {
                GoverningRight::Default(otherwise)
            } else {
                let governing =
                    GoverningRight::Policies { uris, privileges: Privileges::OverOthers, otherwise };
                inheritance.bound(governing, &resource.representation)
            })
        }
        (ResourceType::Subscription, Some(collection)) => Ok(GoverningRight::Creator {
            creator: Entity(resource.creator.clone()),
            otherwise: Box::new(governing_with(tree, &collection, inheritance)?),
        }),
        _ => {
            let mut otherwise = default_right(tree, path, &resource.representation)?;
            otherwise.owners.extend(match inheritance {
                _ if resource.representation.get(extra::CUSTODIAN).is_some() => None,
                Inheritance::Always => space::root(tree, path, None)?,
                Inheritance::UnlessOwner(entity) => space::root(tree, path, Some(entity))?,
                Inheritance::Never => None,
            });
            let inherits = tree.inherits_device_right(resource)
                && match inheritance {
                    Inheritance::Always => true,
                    Inheritance::UnlessOwner(entity) => {
                        !otherwise.owners.contains(&normalized_entity(tree.scl, &entity.0))
                    }
                    Inheritance::Never => false,
                };
            let device = if inherits { tree.managed_device_above(path)? } else { None };
            let named_by = &device.as_ref().unwrap_or(resource).representation;
            Ok(inheritance
                .bound(named_right(named_by, ("accessRightID", extra::POLICIES), otherwise), named_by))
        }
    }
}

/// Returns the name (`index::right`) of the accessRight that governs a stored resource; `None` if there is none.
pub fn right_over<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<String>, V::Error> {
    Ok(rights_over(tree, path)?.into_iter().next())
}

/// Like [`right_over`], but includes the resource's further oneM2M policies.
pub fn rights_over<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Vec<String>, V::Error> {
    Ok(match governing_with(tree, path, Inheritance::Never)? {
        GoverningRight::SelfPermissions(_) => vec![path.to_string()],
        governing => governing.access_right_uris().iter().map(|uri| index::right(tree.scl, uri)).collect(),
    })
}

/// Returns the access right for fan-outs: the group's membersContentAccessRightID if it has one, else its
/// accessRightID.
fn members_content<V: TreeView>(tree: &Tree<'_, V>, group: &Path) -> Result<GoverningRight, V::Error> {
    let own = tree.resource(group)?.map(|group| group.representation);
    let names = ("membersContentAccessRightID", extra::MEMBER_POLICIES);
    match own.filter(|own| own.get(names.0).is_some()) {
        Some(own) => Ok(bound(named_right(&own, names, default_right(tree, group, &own)?), &own)),
        None => governing(tree, group),
    }
}

/// Returns the default access right of a resource (docs/standard/procedures.md 4.2).
fn default_right<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    resource: &Representation,
) -> Result<DefaultRight, V::Error> {
    if let Some(custodian) = resource.text(extra::CUSTODIAN) {
        return Ok(DefaultRight { owners: vec![Entity(custodian.to_owned())], announcer: None });
    }
    let announcer = if resource.resource_type.is_announcement() { announcer(tree, path)? } else { None };
    let mut owners = owners(tree, path)?;
    owners.extend(resource.text(extra::OWNER).map(|creator| Entity(creator.to_owned())));
    Ok(DefaultRight { owners, announcer })
}

/// Returns the sclBase of the SCL whose scl resource is above the path. Never returns this SCL: it does not announce to
/// itself.
fn announcer<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<Entity>, V::Error> {
    let SubtreeRoot::Named { collection, .. } = path.subtree() else { return Ok(None) };
    if collection != "scls" {
        return Ok(None);
    }
    let base = link(tree, tree.resource(&path.subtree().path())?.as_ref());
    Ok(base.filter(|base| base.0 != tree.scl.base))
}

/// Returns the owners, besides the SCL itself.
fn owners<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Vec<Entity>, V::Error> {
    let root = path.subtree_root();
    let Some(collection) = root.segments().first() else { return Ok(Vec::new()) };
    let mut owners = Vec::new();
    if collection == "applications" || collection == "scls" {
        owners.push(Entity(tree.scl.address(&root)));
    }
    if collection == "scls" {
        owners.extend(tree.inspect(&root, |scl| link(tree, Some(scl)))?.flatten());
        if let [_, _, applications, announced, ..] = path.segments()
            && applications == "applications"
        {
            let announced = root.child("applications").child(announced.as_str());
            owners.extend(link(tree, tree.resource(&announced)?.as_ref()));
        }
    }
    Ok(owners)
}

fn link<V: TreeView>(tree: &Tree<'_, V>, resource: Option<&Resource>) -> Option<Entity> {
    resource?.representation.text("link").map(|link| {
        if is_ambiguous(tree.scl, link) {
            Entity(normal(link).into_owned())
        } else {
            tree.scl.normalise(link)
        }
    })
}

fn creator_only(resource: &Resource) -> DefaultRight {
    let owner = resource.representation.text(extra::CUSTODIAN).unwrap_or(&resource.creator);
    DefaultRight { owners: vec![Entity(owner.to_owned())], announcer: None }
}

fn nobody() -> GoverningRight {
    GoverningRight::Default(DefaultRight::nobody())
}

/// Returns the path of `discovery`; nothing is stored there.
pub fn discovery() -> Path {
    Path::scl_base().child("discovery")
}

/// Returns true for the path of `discovery`.
pub fn is_discovery(path: &Path) -> bool {
    path.segments() == ["discovery"]
}

/// Returns the flag that a method needs (docs/standard/procedures.md 4.3; 4.1 for a subscriptions collection).
fn flag(method: Method, resource_type: ResourceType) -> Flag {
    match (method, resource_type) {
        (Method::Create, ResourceType::Subscriptions) => Flag::Read,
        // Subscriptions reveal the contacts of other subscribers.
        (Method::Retrieve, ResourceType::Subscriptions) => Flag::Delete,
        (Method::Create | Method::Notify, _) => Flag::Create,
        (Method::Retrieve, _) => Flag::Read,
        (Method::Update | Method::Execute, _) => Flag::Write,
        (Method::Delete, _) => Flag::Delete,
    }
}

impl Target {
    /// Returns the resource whose right governs the target, and its type.
    fn resource(&self) -> (Path, ResourceType) {
        match self {
            Target::Resource { path, resource_type } | Target::Attribute { path, resource_type, .. } => {
                (path.clone(), *resource_type)
            }
            Target::Instance { container, .. } => (container.clone(), ResourceType::ContentInstance),
            Target::Readings { container } => (container.clone(), ResourceType::ContentInstances),
            // Subscribing to the members needs the same flag as subscribing to each member.
            Target::MembersContent { group, suffix } => {
                let subscribes = suffix.last().is_some_and(|last| last == "subscriptions");
                let resource_type =
                    if subscribes { ResourceType::Subscriptions } else { ResourceType::MembersContent };
                (group.clone(), resource_type)
            }
            Target::Apoc { application, .. } => (application.clone(), ResourceType::Application),
            Target::Retarget { .. } => (Path::scl_base(), ResourceType::Application),
            Target::Contact { channel } | Target::Poll { channel } | Target::Answer { channel } => {
                (channel.clone(), ResourceType::NotificationChannel)
            }
        }
    }
}

struct TargetMethods {
    target: Target,
    methods: Methods,
}

const METHODS: [Method; 6] =
    [Method::Create, Method::Retrieve, Method::Update, Method::Delete, Method::Execute, Method::Notify];

/// True if the attribute supports EXECUTE.
type Executable = bool;

/// The methods that a target supports.
enum Methods {
    Of(&'static TypeDef),
    /// An attribute. Its modes are checked with the body. CREATE and DELETE are for entries of a list.
    OfAttributeOf(&'static TypeDef, Executable),
    RetrieveOnly,
    /// The readings of a container.
    OfReadings,
    /// Any method; the members decide.
    Every,
    /// POST, of which only NOTIFY succeeds; body validation rejects any other POST.
    NotifyOnly,
}

impl Methods {
    fn allows(&self, method: Method) -> bool {
        match self {
            Methods::Of(def) => match method {
                Method::Create => def.create_in != MethodSupport::No,
                Method::Retrieve => def.retrieve != MethodSupport::No,
                Method::Update => def.update != MethodSupport::No,
                Method::Delete => def.delete != MethodSupport::No,
                // `Special` methods exist below an application and on attributes of management objects, not on the
                // resource itself.
                Method::Execute => def.execute == MethodSupport::Yes,
                Method::Notify => def.resource_type == ResourceType::ContentInstances,
            },
            Methods::OfAttributeOf(def, executable) => match method {
                Method::Retrieve => true,
                Method::Create | Method::Update | Method::Delete => def.update != MethodSupport::No,
                Method::Execute => *executable,
                Method::Notify => false,
            },
            Methods::RetrieveOnly => method == Method::Retrieve,
            Methods::OfReadings => matches!(method, Method::Create | Method::Retrieve | Method::Delete),
            Methods::Every => true,
            Methods::NotifyOnly => matches!(method, Method::Create | Method::Execute | Method::Notify),
        }
    }
}

/// Finds the longest stored prefix of a path; the rest must be an attribute of it or a part of an instance.
fn locate<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<TargetMethods>, V::Error> {
    if is_discovery(path) {
        return Ok(Some(whole(path.clone(), ResourceType::Discovery)));
    }
    // Looking up a resource that cannot exist would cost a disk read and a place in the cache for each container.
    match (path.name(), path.parent()) {
        (Some(READINGS), Some(container)) if tree.instances(&container)?.is_some() => {
            return Ok(Some(TargetMethods {
                target: Target::Readings { container },
                methods: Methods::OfReadings,
            }));
        }
        (Some("latest"), Some(collection)) if let Some(state) = instances_at(tree, &collection)? => {
            let rest = &path.segments()[collection.segments().len()..];
            return in_instances(tree, collection, &state, rest);
        }
        _ => {}
    }
    for stored in std::iter::successors(Some(path.clone()), Path::parent) {
        let rest = &path.segments()[stored.segments().len()..];
        if let Some(state) = instances_at(tree, &stored)? {
            return in_instances(tree, stored, &state, rest);
        }
        if let Some(resource) = tree.resource(&stored)? {
            let resource_type = resource.representation.resource_type;
            return Ok(match rest.split_first() {
                None => Some(whole(stored, resource_type)),
                Some((name, rest)) if resource_type == ResourceType::Group && name == MEMBERS_CONTENT => {
                    let target = Target::MembersContent { group: stored, suffix: rest.to_vec() };
                    Some(TargetMethods { target, methods: Methods::Every })
                }
                Some((endpoint, []))
                    if channel::is_channel(resource_type) && endpoint == channel::CONTACT =>
                {
                    Some(TargetMethods {
                        target: Target::Contact { channel: stored },
                        methods: Methods::NotifyOnly,
                    })
                }
                Some((endpoint, []))
                    if endpoint == channel::ANSWER && takes_responses(&resource.representation) =>
                {
                    let target = Target::Answer { channel: stored };
                    Some(TargetMethods { target, methods: Methods::NotifyOnly })
                }
                Some((endpoint, []))
                    if aggregation::is_aggregation(&stored) && endpoint == aggregation::ENDPOINT =>
                {
                    Some(TargetMethods {
                        target: Target::Contact { channel: stored },
                        methods: Methods::NotifyOnly,
                    })
                }
                Some((endpoint, [])) if channel::is_channel(resource_type) && endpoint == channel::POLL => {
                    Some(TargetMethods {
                        target: Target::Poll { channel: stored },
                        methods: Methods::RetrieveOnly,
                    })
                }
                Some((name, below)) => match attribute(stored.clone(), resource_type, name, below) {
                    None if apoc::is_open(&resource.representation) => Some(TargetMethods {
                        target: Target::Apoc { application: stored, rest: rest.to_vec() },
                        methods: Methods::Every,
                    }),
                    found => found,
                },
            });
        }
    }
    Ok(None)
}

/// Returns true for a communicationChannel or a oneM2M pollingChannel.
fn takes_responses(channel: &Representation) -> bool {
    match channel.resource_type {
        ResourceType::NotificationChannel => channel.get(extra::TYPE).is_some(),
        other => other == ResourceType::CommunicationChannel,
    }
}

fn whole(path: Path, resource_type: ResourceType) -> TargetMethods {
    TargetMethods {
        target: Target::Resource { path, resource_type },
        methods: Methods::Of(resource_type.def()),
    }
}

fn attribute(path: Path, resource_type: ResourceType, name: &str, rest: &[String]) -> Option<TargetMethods> {
    let attribute = resource_type.attribute(name)?;
    let executable = rest.is_empty() && is_executable(resource_type, attribute);
    let methods = Methods::OfAttributeOf(resource_type.def(), executable);
    let attribute = attribute.field.name;
    Some(TargetMethods {
        target: Target::Attribute { path, resource_type, attribute, rest: rest.to_vec() },
        methods,
    })
}

/// Finds contentInstances, an instance, or a part of either.
fn in_instances<V: TreeView>(
    tree: &Tree<'_, V>,
    collection: Path,
    state: &InstancesState,
    rest: &[String],
) -> Result<Option<TargetMethods>, V::Error> {
    let Some((name, accessor)) = rest.split_first() else {
        return Ok(Some(whole(collection, ResourceType::ContentInstances)));
    };
    let Some(container) = collection.parent() else { return Ok(None) };
    let (sequence, instance_type) = match name.as_str() {
        "latest" => ((state.count > 0).then_some(state.latest), ResourceType::Latest),
        "oldest" => ((state.count > 0).then_some(state.oldest), ResourceType::Oldest),
        id => (sequence(tree, &container, id)?, ResourceType::ContentInstance),
    };
    let Some(sequence) = sequence else {
        // An empty collection has no `latest` or `oldest`, and neither is an attribute.
        let virtual_child = instance_type != ResourceType::ContentInstance;
        return Ok(if virtual_child {
            None
        } else {
            attribute(collection, ResourceType::ContentInstances, name, accessor)
        });
    };
    let methods = match accessor.first() {
        None => Methods::Of(instance_type.def()),
        Some(name) if ResourceType::ContentInstance.attribute(name).is_some() => Methods::RetrieveOnly,
        // An instance has no children, not even subscriptions.
        Some(_) => return Ok(None),
    };
    let target = Target::Instance { container, sequence, accessor: accessor.to_vec() };
    Ok(Some(TargetMethods { target, methods }))
}

/// Returns the state of contentInstances if the path addresses them.
fn instances_at<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<Option<InstancesState>, V::Error> {
    match (path.name(), path.parent()) {
        (Some("contentInstances"), Some(container)) => tree.instances(&container),
        _ => Ok(None),
    }
}

/// Returns the sequence number of an existing instance.
fn sequence<V: TreeView>(tree: &Tree<'_, V>, container: &Path, id: &str) -> Result<Option<u64>, V::Error> {
    let sequence = match record::instance_sequence(id) {
        Some(sequence) => Some(sequence),
        None => tree.pointer(&Key::instance_id(container, id))?,
    };
    let Some(sequence) = sequence else { return Ok(None) };
    let instance = tree.instance(container, sequence)?;
    // An instance with an id chosen by its creator must not be found under the generated id.
    Ok(instance.filter(|instance| instance.id == id).map(|instance| instance.sequence))
}

#[cfg(test)]
mod tests;
