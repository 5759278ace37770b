//! The `pcu` of a polling channel (docs/standard/onem2m/procedures.md 6). A request counts as delivered once it has
//! been written to the connection, as in an ETSI M2M channel (docs/decisions/0015).

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    channel::documents,
    parameters::Operation,
    timing,
};
use banyan_codec::onem2m::{Primitive, verbatim};
use banyan_http::{
    handler::{Exchange, SentCallback},
    identity::no_longer_valid,
};
use banyan_model::{
    Body, Method, Path, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, channel,
    onem2m::{extra, filter::parse_time},
    value::Struct,
};
use serde::Deserialize;
use serde_json::{Value as Json, json, value::RawValue};
use std::time::Duration;
use tokio::time::timeout;

/// The document in a message of a channel.
#[derive(Deserialize)]
struct Document<'a> {
    #[serde(rename = "m2m:rqp", borrow)]
    request: &'a RawValue,
}

impl Call {
    pub(super) async fn poll(&self, channel: &Address) -> Result<OneM2mResponse, OneM2mResponse> {
        let location = self.locate(channel).await?;
        if location.view.resource_type != ResourceType::NotificationChannel
            || location.view.get(extra::TYPE).is_none()
        {
            return Err(OneM2mResponse::refusal(
                Code::NOT_FOUND,
                "pcu: exists only below a pollingChannel that was created through oneM2M",
            ));
        }
        match self.parameters.head.operation {
            Operation::Retrieve => {}
            Operation::Notify => {
                self.view(self.read(&location.path.clone().into()).await)?;
                self.cse.accept_response(&location.path, &self.body).await?;
                return Ok(OneM2mResponse::ok(Json::Null));
            }
            _ => {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_ALLOWED,
                    "pcu: use GET to poll, or POST without ty to send a response",
                ));
            }
        }
        if !self.parameters.is_old {
            self.parameters.reject_search("pcu")?;
            self.reject_non_blocking()?;
        }
        let is_aggregated = extra::is_set(&location.view, extra::AGGREGATES_REQUESTS);
        loop {
            let (message, handed) = self.next_message(&location.path).await?;
            let requests = documents(&message).map(|document| unexpired(document));
            let mut requests: Vec<Json> = requests.filter_map(Result::transpose).collect::<Result<_, _>>()?;
            let content = match requests.len() {
                0 => {
                    handed.into_iter().for_each(SentCallback::call);
                    continue;
                }
                1 if !is_aggregated => json!({ "m2m:rqp": requests.pop() }),
                _ => json!({ "m2m:agrp": requests }),
            };
            return Ok(OneM2mResponse::ok(content).confirmed_by(handed));
        }
    }

    /// Waits for a message. It stays in the channel until its callback is called.
    async fn next_message(&self, path: &Path) -> Result<(Struct, Option<SentCallback>), OneM2mResponse> {
        let forwarder = &self.cse.forwarder;
        let request = RequestPrimitive::new(
            Method::Retrieve,
            path.child(channel::POLL),
            self.originator.entity.clone(),
        );
        forwarder.unreached.report_request(&self.originator.entity.0);
        let poll = forwarder.polls.poll(&forwarder.client, path.clone(), request);
        let credential = &self.originator.credential;
        let polled = tokio::select! {
            () = credential.ended() => None,
            polled = timeout(self.parameters.head.timing.time_left().unwrap_or(Duration::MAX), poll) => Some(polled),
        };
        // A request that was not delivered stays in the channel.
        let Some(polled) = polled.filter(|_| !credential.has_ended()) else {
            return Err(OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, no_longer_valid().info));
        };
        let Ok(Exchange { response, handed, .. }) = polled else {
            return Err(OneM2mResponse::refusal(Code::TIMEOUT, "no message arrived; poll again"));
        };
        match (response.body, response.status) {
            (Body::Message(message), _) => Ok((message, handed)),
            // ETSI M2M hides the channel from unauthorized clients.
            (_, StatusCode::NotFound | StatusCode::PermissionDenied) => {
                Err(self.refusal(ResponsePrimitive::status(StatusCode::PermissionDenied)))
            }
            (body, _) => Err(self.refusal(ResponsePrimitive { body, ..response })),
        }
    }
}

/// Returns the request primitive in a document; `None` if its sender has stopped waiting.
fn unexpired(document: &[u8]) -> Result<Option<Json>, OneM2mResponse> {
    let Document { request } = serde_json::from_slice(document).map_err(|error| {
        OneM2mResponse::refusal(
            Code::INTERNAL_ERROR,
            format!("the request in the channel is not valid: {error}"),
        )
    })?;
    let expiry = Primitive::parse(document)?.text("rqet").and_then(parse_time);
    Ok(verbatim::wrap(request.get().as_bytes())
        .filter(|_| expiry.is_none_or(|expiry| expiry > timing::now())))
}
