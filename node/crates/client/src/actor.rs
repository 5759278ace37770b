//! Names the person or program behind the requests of a task, so that the cluster can record their changes in the audit
//! log (docs/decisions/0095).

use banyan_model::{Body, Entity, Method, RequestPrimitive, ResourceType, Scl, readings::READINGS};
use banyan_proto::v1;
use prost::Message;
use std::sync::Arc;
use tonic::{Request, metadata::MetadataValue};

const METADATA_KEY: &str = "banyan-actor-bin";
const RIGHT: &str = "accessRightID";

tokio::task_local! {
    static ACTOR: Actor;
}

/// Who sends the requests of a task.
#[derive(Clone)]
pub struct Actor {
    /// Returns the name, if it is not the entity's. It is called late, because a credential must be looked up first.
    name: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    source: Arc<str>,
    /// True if the actor's changes are recorded, whichever entity they are made as.
    is_operator: bool,
}

impl Actor {
    /// Returns an operator with this name. `source` is the tool or the address that they use.
    pub fn operator(name: String, source: &str) -> Actor {
        Actor { name: Arc::new(move || Some(name.clone())), source: source.into(), is_operator: true }
    }

    /// Returns a client of an edge. Without a name, its entity is recorded.
    pub fn client(name: impl Fn() -> Option<String> + Send + Sync + 'static, source: &str) -> Actor {
        Actor { name: Arc::new(name), source: source.into(), is_operator: false }
    }

    /// Runs `work` on behalf of this actor.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        ACTOR.scope(self, work)
    }

    /// Returns the actor of the current task, who acts as `entity`.
    pub fn current(entity: &str) -> Option<v1::Actor> {
        ACTOR.try_with(|actor| actor.named(entity)).ok()
    }

    /// Returns an RPC that names the actor of the current task.
    pub fn request<T>(message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(actor) = Actor::current("") {
            request
                .metadata_mut()
                .insert_bin(METADATA_KEY, MetadataValue::from_bytes(&actor.encode_to_vec()));
        }
        request
    }

    /// Returns the actor that an RPC names.
    pub fn of_request<T>(request: &Request<T>) -> Option<v1::Actor> {
        v1::Actor::decode(request.metadata().get_bin(METADATA_KEY)?.to_bytes().ok()?).ok()
    }

    fn named(&self, entity: &str) -> v1::Actor {
        v1::Actor {
            name: (self.name)().unwrap_or_else(|| entity.to_owned()),
            source: self.source.to_string(),
        }
    }
}

/// Returns the actor of the current task if the request is an administrative change.
pub(crate) fn of(request: &RequestPrimitive, scl: impl FnOnce() -> Option<Scl>) -> Option<Box<v1::Actor>> {
    let audited = ACTOR.try_with(|actor| {
        let Entity(entity) = &request.requesting_entity;
        let is_operator = || actor.is_operator || scl().is_some_and(|scl| scl.base == *entity);
        (is_change(request) && (is_sensitive(request) || is_operator()))
            .then(|| Box::new(actor.named(entity)))
    });
    audited.ok().flatten()
}

/// Returns false for reads and for values, whose number grows with the fleet.
fn is_change(request: &RequestPrimitive) -> bool {
    match (request.method, &request.body) {
        (Method::Retrieve | Method::Notify, _) | (_, Body::Message(_)) => false,
        (Method::Create, Body::Representation(new)) if new.resource_type == ResourceType::ContentInstance => {
            false
        }
        (Method::Create, _) => !matches!(request.target.name(), Some("contentInstances" | READINGS)),
        _ => true,
    }
}

/// Returns true for the changes that are recorded whoever makes them: permissions, commands and campaigns.
fn is_sensitive(request: &RequestPrimitive) -> bool {
    let segments = request.target.segments();
    let is_right = match (request.method, &request.body) {
        (_, Body::Representation(body)) if body.resource_type == ResourceType::AccessRight => true,
        (Method::Update, Body::Representation(body)) => body.get(RIGHT).is_some(),
        _ => false,
    };
    is_right
        || request.method == Method::Execute
        || segments.iter().any(|segment| segment == "accessRights" || segment == RIGHT)
        || matches!(segments, [scls, objects, ..] if scls == "scls" && objects == "mgmtObjs")
}
