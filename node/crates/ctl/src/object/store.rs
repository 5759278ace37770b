//! Reads and changes the mgmtObj that holds the added definitions.

use crate::{CtlError, registry::failed, tree::Tree};
use banyan_management::lwm2m::{
    ObjectDefinition,
    stored_definitions::{self, ELEMENT, NAMESPACE, PATH},
};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Value, value::Element,
};
use banyan_program::output::note;
use std::collections::BTreeMap;

/// Maximum attempts while other operators change the definitions concurrently.
const ATTEMPTS_MAX: usize = 10;

/// Definitions, keyed by object id.
pub(super) type Objects = BTreeMap<u16, ObjectDefinition>;

pub(super) async fn read(tree: &Tree) -> Result<Objects, CtlError> {
    Ok(retrieve(tree).await?.objects)
}

/// Applies `edit` atomically, and returns the previous definitions.
pub(super) async fn change(tree: &Tree, edit: impl Fn(&mut Objects)) -> Result<Objects, CtlError> {
    for _ in 0..ATTEMPTS_MAX {
        let stored = retrieve(tree).await?;
        let mut objects = stored.objects.clone();
        edit(&mut objects);
        // Writing the same definitions again renews a limited lifetime.
        if objects == stored.objects && stored.expires_at.is_none() {
            return Ok(objects);
        }
        let request = write_request(tree, &objects, stored.etag)?;
        let response = tree.client.submit(request, tree.deadline()).await.map_err(failed)?;
        match response.status {
            StatusCode::Conflict | StatusCode::PreconditionFailed | StatusCode::NotFound => continue,
            StatusCode::Ok | StatusCode::Created | StatusCode::Deleted => {}
            status => return Err(CtlError::NotPlaced(format!("{status:?} {}", response.info))),
        }
        if let Some(time) = retrieve(tree).await?.expires_at {
            note(format_args!(
                "warning: the definitions expire at {time} (policy.expiration_max_ms); add one again to renew all"
            ));
        }
        return Ok(stored.objects);
    }
    Err(CtlError::NotDone("the definitions are being changed concurrently; run the command again".to_owned()))
}

#[derive(Default)]
struct StoredObjects {
    objects: Objects,
    /// `None` if the mgmtObj does not exist.
    etag: Option<String>,
    expires_at: Option<Timestamp>,
}

async fn retrieve(tree: &Tree) -> Result<StoredObjects, CtlError> {
    let response = tree.ask(Method::Retrieve, &path(), Body::None).await?;
    let Some(ResponsePrimitive { body: Body::Representation(stored), etag, .. }) = response else {
        return Ok(StoredObjects::default());
    };
    if stored.text("moID") != Some(NAMESPACE) {
        return Err(CtlError::NotPlaced(format!(
            "{} is used for another purpose; delete that resource",
            path()
        )));
    }
    let elements = stored.elements().iter().map(|element| (&element.name, &element.text));
    let objects = stored_definitions::read(elements).map_err(CtlError::NotPlaced)?;
    Ok(StoredObjects {
        objects: objects.into_iter().map(|object| (object.id, object)).collect(),
        etag,
        expires_at: stored.datetime("expirationTime").filter(|time| *time < Timestamp::LAST),
    })
}

fn write_request(tree: &Tree, objects: &Objects, etag: Option<String>) -> Result<RequestPrimitive, CtlError> {
    let mut request = RequestPrimitive::new(Method::Update, path(), Entity(tree.scl.base.clone()));
    let mut body = Representation::new(ResourceType::MgmtObj);
    if let Some(etag) = etag {
        request.conditions.if_match.push(etag);
    } else {
        request.method = Method::Create;
        request.target = path().parent().unwrap_or_default();
        body.set("id", Value::Text(path().name().unwrap_or_default().to_owned()));
        body.set("moID", Value::Text(NAMESPACE.to_owned()));
    }
    if objects.is_empty() {
        return Ok(RequestPrimitive { method: Method::Delete, target: path(), ..request });
    }
    let text = stored_definitions::write(objects.values()).map_err(CtlError::NotPlaced)?;
    let document =
        Element { namespace: NAMESPACE.to_owned(), name: ELEMENT.to_owned(), text, ..Element::default() };
    body.set("##other", Value::Any(Element { children: vec![document], ..Element::default() }));
    // Otherwise `policy.expiration_default_ms` would apply.
    body.set("expirationTime", Value::Datetime(Timestamp::LAST));
    Ok(RequestPrimitive { body: Body::Representation(body), ..request })
}

fn path() -> Path {
    PATH.into_iter().fold(Path::scl_base(), |path, name| path.child(name))
}
