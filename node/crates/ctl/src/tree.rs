//! Requests to the resource tree on behalf of the SCL.

use crate::{CtlError, NodeArguments, TIMEOUT};
use banyan_client::{Client, Config};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResponsePrimitive, Scl, StatusCode,
};
use tokio::time::Instant;

pub(crate) struct Tree {
    pub(crate) client: Client,
    pub(crate) scl: Scl,
}

impl Tree {
    pub(crate) async fn open(node: &NodeArguments) -> Result<Tree, CtlError> {
        let scl = node.scl().await?;
        let config = Config { nodes: vec![node.node.clone()], tls: node.tls.files(), ..Config::default() };
        let client = Client::new(config).map_err(|error| CtlError::NotPlaced(error.to_string()))?;
        Ok(Tree { client, scl })
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + TIMEOUT
    }

    /// Sends a request. Returns `None` for NotFound, and an error for any other rejection.
    pub(crate) async fn ask(
        &self,
        method: Method,
        target: &Path,
        body: Body,
    ) -> Result<Option<ResponsePrimitive>, CtlError> {
        let mut request = RequestPrimitive::new(method, target.clone(), Entity(self.scl.base.clone()));
        request.body = body;
        let response = self.client.submit(request, self.deadline()).await;
        let response = response.map_err(crate::registry::failed)?;
        match response.status {
            StatusCode::NotFound => Ok(None),
            StatusCode::Ok | StatusCode::Created | StatusCode::Accepted | StatusCode::Deleted => {
                Ok(Some(response))
            }
            status => Err(CtlError::NotPlaced(format!("{status:?} {}", response.info))),
        }
    }

    /// Retrieves a resource; `None` if it does not exist.
    pub(crate) async fn retrieve(&self, target: &Path) -> Result<Option<Representation>, CtlError> {
        let response = self.ask(Method::Retrieve, target, Body::None).await?;
        Ok(response.and_then(|response| match response.body {
            Body::Representation(representation) => Some(representation),
            _ => None,
        }))
    }
}

/// Returns the error for a missing resource.
pub(crate) fn missing(target: &Path) -> CtlError {
    CtlError::NotPlaced(format!("{target} not found"))
}
