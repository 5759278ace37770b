//! The `pcu` of a polling channel (docs/standard/onem2m/procedures.md 6). A request counts as delivered once it has
//! been written to the connection, as in an ETSI M2M channel (docs/decisions/0015).

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    parameters::Operation,
};
use banyan_codec::onem2m::verbatim;
use banyan_http::{handler::Exchange, identity::no_longer_valid};
use banyan_model::{
    Body, Method, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Value, channel,
    onem2m::extra,
};
use serde_json::Value as Json;
use std::time::Duration;
use tokio::time::timeout;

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
            // The response to a polled request, which nothing waits for.
            Operation::Notify => {
                return self
                    .view(self.read(&location.path.into()).await)
                    .map(|_| OneM2mResponse::ok(Json::Null));
            }
            _ => {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_ALLOWED,
                    "pcu: use GET to poll, or POST without ty to send a response",
                ));
            }
        }
        let forwarder = &self.cse.forwarder;
        let request = RequestPrimitive::new(
            Method::Retrieve,
            location.path.child(channel::POLL),
            self.originator.entity.clone(),
        );
        forwarder.unreached.report_request(&self.originator.entity.0);
        let poll = forwarder.polls.poll(&forwarder.client, location.path, request);
        let credential = &self.originator.credential;
        let polled = tokio::select! {
            () = credential.ended() => None,
            polled = timeout(self.parameters.head.timing.time_left.unwrap_or(Duration::MAX), poll) => Some(polled),
        };
        // A request that was not delivered stays in the channel.
        let Some(polled) = polled.filter(|_| !credential.has_ended()) else {
            return Err(OneM2mResponse::refusal(Code::NOT_AUTHENTICATED, no_longer_valid().info));
        };
        let Ok(Exchange { response, handed, .. }) = polled else {
            return Err(OneM2mResponse::refusal(Code::TIMEOUT, "no message arrived; poll again"));
        };
        let carried = match &response.body {
            Body::Message(notify) => notify.get("representation"),
            _ => None,
        };
        match (carried, response.status) {
            (Some(Value::Binary { bytes, .. }), _) => {
                let primitive = verbatim::wrap(bytes).ok_or_else(|| {
                    OneM2mResponse::refusal(
                        Code::INTERNAL_ERROR,
                        "the request in the channel is not valid JSON",
                    )
                });
                Ok(primitive.map_or_else(|failure| failure, OneM2mResponse::ok).confirmed_by(handed))
            }
            // ETSI M2M hides the channel from unauthorized clients.
            (_, StatusCode::NotFound | StatusCode::PermissionDenied) => {
                Err(self.refusal(ResponsePrimitive::status(StatusCode::PermissionDenied)))
            }
            _ => Err(self.refusal(response)),
        }
    }
}
