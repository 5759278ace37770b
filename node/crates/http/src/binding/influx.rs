//! The write API of InfluxDB 1 and 2. A write becomes a POST to the readings of the container that its database or
//! bucket names, so it has the same authentication, permissions and limits.

use super::{Binding, HandlerOutcome};
use crate::{
    Handler, RequestBody, Response, http_status,
    identity::Identity,
    request::criteria::{pairs, refuse},
    response::ResponseContext,
};
use banyan_model::{
    Body, Method, Refusal, Representation, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode,
    Value, validate,
};
use banyan_net::{Peer, percent};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderValue, Request, header, request::Parts};
use serde_json::json;

const WRITE_PATHS: [&str; 2] = ["/write", "/api/v2/write"];
const QUERY_PATH: &str = "/query";
/// The paths at which clients check the server, with the `status` in the response, if it has a body.
const CHECKS: [(&str, Option<&str>); 3] =
    [("/ping", None), ("/health", Some("pass")), ("/ready", Some("ready"))];
const VERSION: &str = concat!("banyan-", env!("CARGO_PKG_VERSION"));
/// The user name with which a client of version 1 sends a token as its password.
const TOKEN_USER: &str = "token";

/// Marks a request whose body is line protocol, and whose container is created if it is missing.
#[derive(Clone, Copy)]
pub(super) struct InfluxRequest;

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Returns true for a request to the InfluxDB API. The resource tree takes precedence.
    pub fn is_influx_request<B>(&self, request: &Request<B>) -> bool {
        let path = request.uri().path();
        let is_known = if path == QUERY_PATH {
            // Without a query, a GET addresses the sclBase of an SCL with this name.
            request.method() == http::Method::POST || request.uri().query().is_some()
        } else if request.method().is_safe() {
            CHECKS.iter().any(|(known, _)| *known == path)
        } else {
            WRITE_PATHS.contains(&path)
        };
        is_known && self.config.scl.below_base(path).is_none()
    }

    /// Handles a request for which [`Binding::is_influx_request`] is true.
    pub async fn respond_as_influx(&self, request: Request<RequestBody>, peer: &Peer) -> Response {
        let (mut head, body) = request.into_parts();
        if let Some((_, status)) = CHECKS.iter().find(|(path, _)| *path == head.uri.path()) {
            let mut response = response(&ResponsePrimitive::status(StatusCode::Ok));
            if let Some(status) = status {
                let check = json!({ "name": "banyan", "status": status, "version": VERSION });
                *response.status_mut() = http::StatusCode::OK;
                *response.body_mut() = Bytes::from(format!("{check}\n")).into();
            }
            return response;
        }
        if head.uri.path() == QUERY_PATH {
            return self.query_as_influx(head, body, peer).await;
        }
        if let Err(refusal) = self.translate(&mut head) {
            return response(&refusal.into());
        }
        let mut context = ResponseContext::new(&head.method, &head.headers);
        match self.answer(&head, body, peer, &mut context).await {
            HandlerOutcome::Ours(exchange) => response(&exchange.response),
            HandlerOutcome::Whole(response) => response,
        }
    }

    /// Changes the target and the credentials of a write to those of a POST to readings.
    fn translate(&self, head: &mut Parts) -> Result<(), Refusal> {
        if head.method != http::Method::POST {
            return Err(Refusal::new(StatusCode::MethodNotAllowed, "method: send line protocol with POST"));
        }
        let parameters = pairs(head.uri.query().unwrap_or_default()).collect::<Result<Vec<_>, _>>()?;
        let parameter = |name| parameter(&parameters, name);
        let name = if head.uri.path() == WRITE_PATHS[0] { "db" } else { "bucket" };
        let invalid = || refuse(name, "expected an application or a container, such as home or home/sensors");
        let mut names: Vec<String> =
            parameter(name).ok_or_else(invalid)?.split('/').map(percent::encode).collect();
        if names.len() == 1 {
            names.push(banyan_influxql::CONTAINER_DEFAULT.to_owned());
        }
        let mut target = format!(
            "{}/applications/{}/containers/{}/readings?precision={}",
            self.config.scl.base,
            names[0],
            names[1..].join("/subcontainers/"),
            percent::encode(parameter("precision").unwrap_or("ns")),
        );
        target.extend(parameter("ahead").map(|ahead| format!("&ahead={}", percent::encode(ahead))));
        set_target(head, &target).map_err(|_| invalid())?;
        translate_credential(head, &parameters)?;
        if !self.identity.is_proved() && !head.headers.contains_key(header::FROM) {
            head.headers.insert(header::FROM, HeaderValue::try_from(&names[0]).map_err(|_| invalid())?);
        }
        head.extensions.insert(InfluxRequest);
        Ok(())
    }

    /// Creates the application and the containers above the target of `store`, as far as they are missing and its
    /// requester may create them.
    pub(super) async fn create_container(
        &self,
        store: &RequestPrimitive,
        peer: &Peer,
    ) -> Result<(), Box<ResponsePrimitive>> {
        let container = store.target.parent().unwrap_or_default();
        let mut collection = banyan_model::Path::scl_base();
        let mut last = ResponsePrimitive::status(StatusCode::Created);
        for (depth, level) in container.segments().chunks_exact(2).enumerate() {
            collection = collection.child(&level[0]);
            let (resource_type, id) = if depth == 0 {
                (ResourceType::Application, "appId")
            } else {
                (ResourceType::Container, "id")
            };
            let mut resource = Representation::new(resource_type);
            resource.set(id, Value::Text(level[1].clone()));
            let request = RequestPrimitive {
                body: Body::Representation(resource),
                reference_point: store.reference_point,
                ..RequestPrimitive::new(Method::Create, collection.clone(), store.requesting_entity.clone())
            };
            // A requester that may not create an upper level may still create the container below it.
            if !self.identity.is_proved() || validate::names_itself(&self.config.scl, &request).is_ok() {
                last = self.handler.exchange(request, peer).await.response;
            }
            if http_status(last.status).is_server_error() {
                break;
            }
            collection = collection.child(&level[1]);
        }
        if matches!(last.status, StatusCode::Created | StatusCode::Conflict) {
            Ok(())
        } else {
            Err(Box::new(last))
        }
    }
}

pub(super) fn parameter<'p>(parameters: &'p [(String, String)], wanted: &str) -> Option<&'p str> {
    parameters
        .iter()
        .find(|(name, value)| name == wanted && !value.is_empty())
        .map(|(_, value)| value.as_str())
}

/// Replaces the path and the query of a request.
pub(super) fn set_target(head: &mut Parts, target: &str) -> Result<(), Refusal> {
    let invalid = || refuse("URI", "too long");
    let mut uri = head.uri.clone().into_parts();
    uri.path_and_query = Some(target.parse().map_err(|_| invalid())?);
    head.uri = http::Uri::from_parts(uri).map_err(|_| invalid())?;
    Ok(())
}

/// Changes the credential of an InfluxDB client to an ordinary Authorization header.
pub(super) fn translate_credential(head: &mut Parts, parameters: &[(String, String)]) -> Result<(), Refusal> {
    let parameter = |name| parameter(parameters, name);
    let sent = head.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let credential = match sent.and_then(|sent| sent.split_once(' ')) {
        Some(("Token", token)) => Some(token.to_owned()),
        Some(("Basic", encoded)) => {
            BASE64_STANDARD.decode(encoded).ok().and_then(|pair| String::from_utf8(pair).ok())
        }
        Some(_) => None,
        None => parameter("u").zip(parameter("p")).map(|(user, password)| format!("{user}:{password}")),
    };
    if let Some(credential) = credential {
        let authorization = match credential.split_once(':') {
            Some((TOKEN_USER, token)) => format!("Bearer {token}"),
            Some(_) => format!("Basic {}", BASE64_STANDARD.encode(&credential)),
            None => format!("Bearer {credential}"),
        };
        let mut value =
            HeaderValue::try_from(authorization).map_err(|_| refuse("Authorization", "not visible ASCII"))?;
        value.set_sensitive(true);
        head.headers.insert(header::AUTHORIZATION, value);
    }
    Ok(())
}

pub(super) fn with_body(status: http::StatusCode, json: Bytes) -> Response {
    let mut response = Response::new(json.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert("x-influxdb-version", HeaderValue::from_static(VERSION));
    response
}

/// Returns 204, or an error with the members that the clients of both versions read.
pub(super) fn response(outcome: &ResponsePrimitive) -> Response {
    let status = match http_status(outcome.status) {
        status if status.is_success() => http::StatusCode::NO_CONTENT,
        http::StatusCode::PAYMENT_REQUIRED => http::StatusCode::UNAUTHORIZED,
        // Clients discard their batch after any other 4xx status than 429.
        http::StatusCode::REQUEST_TIMEOUT => http::StatusCode::SERVICE_UNAVAILABLE,
        status => status,
    };
    let code = match status.as_u16() {
        401 => "unauthorized",
        403 => "forbidden",
        404 => "not found",
        413 => "request too large",
        500.. => "unavailable",
        _ => "invalid",
    };
    let message = if outcome.info.is_empty() { code } else { &outcome.info };
    let error = json!({ "code": code, "message": message, "error": message });
    let body = if status.is_success() { Bytes::new() } else { format!("{error}\n").into() };
    let mut response = with_body(status, body);
    if let Some(delay_ms) = outcome.retry_after_ms {
        response.headers_mut().insert(header::RETRY_AFTER, delay_ms.div_ceil(1_000).into());
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_has_a_status_after_which_clients_retry() {
        assert_eq!(response(&ResponsePrimitive::status(StatusCode::RequestTimeout)).status(), 503);
    }
}
