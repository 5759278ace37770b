//! LwM2M object definitions, with which the page names resources and readings.

use crate::reply::{json, refusal};
use banyan_client::Client;
use banyan_http::Response;
use banyan_management::lwm2m::{ObjectDefinition, stored_definitions};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, Scl};
use http::StatusCode;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the definitions that exist for a comma-separated list of object ids.
pub(crate) async fn objects(client: &Client, scl: &Scl, ids: &str) -> Response {
    let Ok(mut ids) = ids.split(',').map(str::parse).collect::<Result<BTreeSet<u16>, _>>() else {
        return refusal(StatusCode::BAD_REQUEST, "ids: expected object ids such as 3,3424");
    };
    match added(client, scl).await {
        Ok(added) => {
            let found =
                added.iter().chain(ObjectDefinition::built_in()).filter(|object| ids.remove(&object.id));
            let objects: Vec<_> = found.map(ObjectDefinition::to_json).collect();
            json(StatusCode::OK, &serde_json::json!({ "objects": objects }))
        }
        Err(why) => refusal(StatusCode::BAD_GATEWAY, format!("failed to read the object definitions: {why}")),
    }
}

async fn added(client: &Client, scl: &Scl) -> Result<Vec<ObjectDefinition>, String> {
    let path = stored_definitions::PATH.into_iter().fold(Path::scl_base(), |path, name| path.child(name));
    let request = RequestPrimitive::new(Method::Retrieve, path, Entity(scl.base.clone()));
    let response =
        client.submit(request, Instant::now() + TIMEOUT).await.map_err(|error| error.to_string())?;
    match (response.status, response.body) {
        (banyan_model::StatusCode::NotFound, _) => Ok(Vec::new()),
        (_, Body::Representation(stored)) => {
            stored_definitions::read(stored.elements().iter().map(|element| (&element.name, &element.text)))
        }
        (status, _) => Err(format!("{status:?} {}", response.info)),
    }
}
