//! The device registry, presets, the audit log and the MQTT clients over HTTP (docs/fleet-api.md).
//! Only the SCL's own entity may use them.

mod changes;
mod mqtt;
mod query;
mod reads;
mod wide;

use super::HttpApi;
use crate::inbound::EdgeBinding;
use banyan_client::{
    Client, RequestError,
    internal::WideChange,
    registry::{Registry, RegistryError},
};
use banyan_http::{RequestBody, Response, identity::Claims, refusal};
use banyan_model::{Path, Refusal, ResponsePrimitive, Scl, StatusCode, internal::Reason};
use banyan_net::{Peer, TenantId};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, header, request::Parts};
use query::Query;
use serde_json::Value;
use std::time::Duration;

const ROOTS: [&str; 4] = ["devices", "presets", "audit", "mqtt"];

/// The API below sclBase.
pub struct DevicesApi {
    scl: Scl,
    client: Client,
    registry: Registry,
}

/// An error response.
struct Failure(Box<ResponsePrimitive>);

type Outcome = Result<Response, Failure>;

impl DevicesApi {
    /// Creates the API. `timeout` applies to each request to the cluster.
    pub fn new(scl: Scl, client: Client, timeout: Duration) -> DevicesApi {
        DevicesApi { scl, registry: Registry::new(client.clone(), timeout), client }
    }

    async fn answer(&self, binding: &EdgeBinding, head: &Parts, body: RequestBody, peer: &Peer) -> Outcome {
        if let Err(limit) = binding.count_source(peer) {
            return Ok(too_many(head, *limit));
        }
        let entity = binding.requesting_entity(peer, &Claims::from(&head.headers)).await?;
        if let Err(limit) = binding.count_entity(head, peer, &entity) {
            return Ok(too_many(head, *limit));
        }
        let base = &self.scl.base;
        if entity.0 != *base {
            let why = format!(
                "only {base} may manage devices; use a token from `banyan ctl token create --for {base}`"
            );
            return Err(Refusal::new(StatusCode::Forbidden, why).into());
        }
        if let Err(error) = self.registry.check_in_use() {
            return Err(Refusal::new(StatusCode::ServiceUnavailable, error.to_string()).into());
        }
        let path =
            self.scl.below_base(head.uri.path()).and_then(Path::parse).ok_or_else(Refusal::not_found)?;
        let path: Vec<&str> = path.segments().iter().map(String::as_str).collect();
        let query = Query::parse(head.uri.query().unwrap_or_default());
        if let ["mqtt", name] = path[..] {
            let response = self.mqtt(&head.method, name, query).await?;
            if name == "trace" {
                // The credential may have been revoked while the trace ran.
                binding.requesting_entity(peer, &Claims::from(&head.headers)).await?;
            }
            return Ok(response);
        }
        if head.method == Method::GET || head.method == Method::HEAD {
            return match path[..] {
                ["devices"] => self.list(query, &head.headers).await,
                ["devices", name] => self.device(name, query).await,
                ["presets"] => self.presets(query).await,
                ["presets", name] => self.preset(name, query).await,
                ["audit"] => self.audit(query).await,
                _ => Err(unknown(&head.method, &path)),
            };
        }
        let memory = binding.handler().guard.memory(TenantId::of(&self.scl, &entity));
        let body = banyan_http::memory::read_body(binding, head, body, &memory).await.map_err(Failure)?;
        match (head.method.as_str(), &path[..]) {
            ("POST", ["devices"]) => return self.import(&body.bytes, query).await,
            ("POST", ["devices", "block"]) => return self.change_all(WideChange::Block, query).await,
            ("POST", ["devices", "unblock"]) => return self.change_all(WideChange::Unblock, query).await,
            ("POST", ["devices", "labels"]) => {
                return self.change_all(WideChange::Label(changes::edit(&body.bytes)?), query).await;
            }
            ("PUT", ["presets", name]) => return self.put_preset(name, &body.bytes, query).await,
            ("POST", ["presets", name]) => return self.edit_preset(name, &body.bytes, query).await,
            _ => {}
        }
        query.finish()?;
        match (head.method.as_str(), &path[..]) {
            ("PUT", ["devices", name]) => self.add(name, &body.bytes).await,
            ("DELETE", ["devices", name]) => changes::done(name, &self.registry.delete(name).await?),
            ("POST", ["devices", name, "block"]) => {
                changes::done(name, &self.registry.block(name, false).await?)
            }
            ("POST", ["devices", name, "unblock"]) => {
                changes::done(name, &self.registry.unblock(name).await?)
            }
            ("POST", ["devices", name, "rotate"]) => self.rotate(name, &body.bytes).await,
            ("POST", ["devices", name, "labels"]) => {
                changes::done(name, &self.registry.label(name, changes::edit(&body.bytes)?).await?)
            }
            ("POST", ["devices", name, "values"]) => self.set(name, &body.bytes).await,
            ("DELETE", ["presets", name]) => changes::done(name, &self.registry.delete_preset(name).await?),
            _ => Err(unknown(&head.method, &path)),
        }
    }
}

impl HttpApi for DevicesApi {
    fn handles(&self, request: &Request<RequestBody>) -> bool {
        let below = self.scl.below_base(request.uri().path()).unwrap_or_default();
        below.split('/').nth(1).is_some_and(|root| ROOTS.contains(&root))
    }

    fn respond<'a>(
        &'a self,
        binding: &'a EdgeBinding,
        request: Request<RequestBody>,
        peer: &'a Peer,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let mut response = match self.answer(binding, &head, body, peer).await {
                Ok(response) => response,
                Err(Failure(response)) => refusal(&Request::from_parts(head, ()), *response),
            };
            // A response may contain a new secret.
            response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            response
        })
    }

    fn mark_forbidden(&self, _: &mut Response) {}
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure(Box::new(refusal.into()))
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        match error {
            RegistryError::NotFound(_) => Refusal::new(StatusCode::NotFound, error.to_string()).into(),
            RegistryError::Rejected(why) if Reason::DiskFull.matches(&why) => {
                Refusal::new(StatusCode::ServiceUnavailable, why).into()
            }
            RegistryError::Request(error) => error.into(),
            error => bad(error.to_string()),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        match error {
            RequestError::Refused(why) => Refusal::new(StatusCode::InternalServerError, why).into(),
            error => Failure(Box::new(error.response())),
        }
    }
}

fn bad(why: impl Into<String>) -> Failure {
    Refusal::new(StatusCode::BadRequest, why.into()).into()
}

fn unknown(method: &Method, path: &[&str]) -> Failure {
    Refusal::new(StatusCode::NotFound, format!("there is no {method} {} (docs/fleet-api.md)", path.join("/")))
        .into()
}

fn too_many(head: &Parts, limit: ResponsePrimitive) -> Response {
    let mut response = refusal(&Request::from_parts(head.clone(), ()), limit);
    *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
    response
}

fn with_type(content_type: &'static str, text: String) -> Response {
    let mut response = Response::new(Bytes::from(text).into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn json(document: &Value) -> Response {
    with_type("application/json", format!("{document}\n"))
}
