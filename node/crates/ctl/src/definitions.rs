//! Reads and changes a mgmtObj that holds the definitions which an operator has added (docs/decisions/0098).

use crate::{CtlError, registry::failed, tree::Tree};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Value, value::Element,
};
use banyan_program::output::note;

/// Maximum attempts while other operators change the definitions concurrently.
const ATTEMPTS_MAX: usize = 10;

/// A set of definitions that is stored as the text of one element. The default is the empty set.
pub(crate) trait Definitions: Clone + PartialEq + Default {
    /// The path of the mgmtObj, below sclBase.
    const PATH: [&str; 3];
    /// The moID of the mgmtObj, and the namespace of its element.
    const NAMESPACE: &str;
    const ELEMENT: &str;

    fn decode(stored: &Representation) -> Result<Self, String>;

    /// Fails if the text would be too large.
    fn encode(&self) -> Result<String, String>;
}

pub(crate) async fn read<D: Definitions>(tree: &Tree) -> Result<D, CtlError> {
    Ok(retrieve(tree).await?.definitions)
}

/// Applies `edit` atomically, and returns the previous definitions.
pub(crate) async fn change<D: Definitions>(tree: &Tree, edit: impl Fn(&mut D)) -> Result<D, CtlError> {
    for _ in 0..ATTEMPTS_MAX {
        let stored = retrieve::<D>(tree).await?;
        let mut definitions = stored.definitions.clone();
        edit(&mut definitions);
        // Writing the same definitions again renews a limited lifetime.
        if definitions == stored.definitions && stored.expires_at.is_none() {
            return Ok(definitions);
        }
        let request = write_request(tree, &definitions, stored.etag)?;
        let response = tree.client.submit(request, tree.deadline()).await.map_err(failed)?;
        match response.status {
            StatusCode::Conflict | StatusCode::PreconditionFailed | StatusCode::NotFound => continue,
            StatusCode::Ok | StatusCode::Created | StatusCode::Deleted => {}
            status => return Err(CtlError::NotPlaced(format!("{status:?} {}", response.info))),
        }
        if let Some(time) = retrieve::<D>(tree).await?.expires_at {
            note(format_args!(
                "warning: the definitions expire at {time} (policy.expiration_max_ms); add one again to renew all"
            ));
        }
        return Ok(stored.definitions);
    }
    Err(CtlError::NotDone("the definitions are being changed concurrently; run the command again".to_owned()))
}

#[derive(Default)]
struct Stored<D> {
    definitions: D,
    /// `None` if the mgmtObj does not exist.
    etag: Option<String>,
    expires_at: Option<Timestamp>,
}

async fn retrieve<D: Definitions>(tree: &Tree) -> Result<Stored<D>, CtlError> {
    let response = tree.ask(Method::Retrieve, &path::<D>(), Body::None).await?;
    let Some(ResponsePrimitive { body: Body::Representation(stored), etag, .. }) = response else {
        return Ok(Stored::default());
    };
    if stored.text("moID") != Some(D::NAMESPACE) {
        return Err(CtlError::NotPlaced(format!(
            "{} is used for another purpose; delete that resource",
            path::<D>()
        )));
    }
    Ok(Stored {
        definitions: D::decode(&stored).map_err(CtlError::NotPlaced)?,
        etag,
        expires_at: stored.datetime("expirationTime").filter(|time| *time < Timestamp::LAST),
    })
}

fn write_request<D: Definitions>(
    tree: &Tree,
    definitions: &D,
    etag: Option<String>,
) -> Result<RequestPrimitive, CtlError> {
    let mut request = RequestPrimitive::new(Method::Update, path::<D>(), Entity(tree.scl.base.clone()));
    let mut body = Representation::new(ResourceType::MgmtObj);
    if let Some(etag) = etag {
        request.conditions.if_match.push(etag);
    } else {
        request.method = Method::Create;
        request.target = path::<D>().parent().unwrap_or_default();
        body.set("id", Value::Text(path::<D>().name().unwrap_or_default().to_owned()));
        body.set("moID", Value::Text(D::NAMESPACE.to_owned()));
    }
    if *definitions == D::default() {
        return Ok(RequestPrimitive { method: Method::Delete, target: path::<D>(), ..request });
    }
    let text = definitions.encode().map_err(CtlError::NotPlaced)?;
    let document = Element {
        namespace: D::NAMESPACE.to_owned(),
        name: D::ELEMENT.to_owned(),
        text,
        ..Element::default()
    };
    body.set("##other", Value::Any(Element { children: vec![document], ..Element::default() }));
    // Otherwise `policy.expiration_default_ms` would apply.
    body.set("expirationTime", Value::Datetime(Timestamp::LAST));
    Ok(RequestPrimitive { body: Body::Representation(body), ..request })
}

fn path<D: Definitions>() -> Path {
    D::PATH.into_iter().fold(Path::scl_base(), |path, name| path.child(name))
}
