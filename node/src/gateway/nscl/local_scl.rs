//! The local scl that represents the NSCL (docs/standard/procedures.md 2.2). It routes stored requests and announcements,
//! so it exists from the first start, whether or not the gateway is registered.

use super::{MissingResponse, Nscl, TIMEOUT, is_done, never_expire, new_scl, outcome, revise, text};
use crate::gateway::registration::Outcome;
use banyan_member::request::uplink;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResponsePrimitive, StatusCode, announce,
};
use std::time::Instant;

impl Nscl {
    /// Prepares the local tree. Returns false if it is not ready yet.
    pub(in crate::gateway) async fn prepare(&self) -> bool {
        let result = uplink::set_nscl_link(&self.router, &self.config.nscl_id, &self.config.nscl_base).await;
        match &result {
            // A failure is logged, and the registration repeats this step.
            Ok(()) => _ = self.mirror().await,
            Err(error) => tracing::debug!(%error, "the local tree is not ready"),
        }
        result.is_ok()
    }

    /// Creates the scl, or removes the expirationTime that an earlier release gave it.
    pub(super) async fn mirror(&self) -> Outcome {
        match self.update_local_scl(never_expire).await {
            Outcome::Gone => {}
            outcome => return outcome,
        }
        let mut scl = new_scl(&self.config.nscl_id, &self.config.nscl_base, "NSCL");
        never_expire(&mut scl);
        outcome(&self.here(Method::Create, Path::scl_base().child("scls"), Body::Representation(scl)).await)
    }

    /// Copies searchStrings and accessRightID of the NSCL. A local accessRight is the operator's choice, and stays.
    pub(super) async fn copy(&self) -> Result<Outcome, MissingResponse> {
        let response = self.ask(Method::Retrieve, &self.config.nscl_base, Body::None).await?;
        let Body::Representation(theirs) = &response.body else { return Ok(outcome(&response)) };
        let copy = |scl: &mut Representation| {
            if let Some(strings) = theirs.get("searchStrings") {
                scl.set("searchStrings", strings.clone());
            }
            if scl.text("accessRightID").is_none_or(|right| right == self.at_nscl(right)) {
                match theirs.text("accessRightID") {
                    Some(right) => scl.set("accessRightID", text(&self.at_nscl(right))),
                    None => drop(scl.remove("accessRightID")),
                }
            }
        };
        Ok(self.update_local_scl(copy).await)
    }

    /// Adopts the aPocHandling in the gateway's scl at the NSCL, or SHALLOW if it has none.
    pub(super) async fn adopt_apoc_handling(&self, scl: &Representation) {
        let value = text(scl.text("aPocHandling").unwrap_or("SHALLOW"));
        let body = Body::Attribute { name: "aPocHandling".to_owned(), value };
        let response = self.here(Method::Update, Path::scl_base().child("aPocHandling"), body).await;
        if !is_done(&response) {
            tracing::warn!(status = ?response.status, info = response.info, "failed to apply the NSCL's aPocHandling");
        }
    }

    pub(super) async fn delete_local_scl(&self) {
        let response = self.here(Method::Delete, self.local_scl(), Body::None).await;
        if !is_done(&response) && response.status != StatusCode::NotFound {
            tracing::warn!(status = ?response.status, info = response.info, "failed to delete the scl of the NSCL");
        }
    }

    async fn update_local_scl(&self, change: impl FnOnce(&mut Representation)) -> Outcome {
        let current = self.here(Method::Retrieve, self.local_scl(), Body::None).await;
        let Some((body, conditions)) = revise(&current, change) else { return outcome(&current) };
        let update = self.local_request(Method::Update, self.local_scl(), body);
        outcome(&self.call(RequestPrimitive { conditions, ..update }).await)
    }

    fn local_scl(&self) -> Path {
        announce::scl_path(&self.config.nscl_id)
    }

    /// Sends a request from this SCL to its own tree.
    async fn here(&self, method: Method, target: Path, body: Body) -> ResponsePrimitive {
        self.call(self.local_request(method, target, body)).await
    }

    fn local_request(&self, method: Method, target: Path, body: Body) -> RequestPrimitive {
        RequestPrimitive {
            body,
            ..RequestPrimitive::new(method, target, Entity(self.config.scl_base.clone()))
        }
    }

    async fn call(&self, request: RequestPrimitive) -> ResponsePrimitive {
        let uri = format!("{}{}", self.config.scl_base, request.target);
        self.router.call(&uri, request, Instant::now() + TIMEOUT).await
    }
}
