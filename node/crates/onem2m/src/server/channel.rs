//! Sends requests through the pollingChannel of an AE or a CSE that cannot accept connections (docs/decisions/0109).

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
    mcc::{MccRequest, MccResponse},
    parameters::Operation,
    query, timing,
};
use banyan_codec::{
    Format, NotifyContent, notify_body,
    onem2m::{Primitive, verbatim},
};
use banyan_http::Handler;
use banyan_model::{
    Body, Entity, Method, Path, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp, Value, channel,
    primitive::Correlation, value::Struct,
};
use bytes::Bytes;
use serde_json::{Value as Json, json};
use std::time::Duration;
use tokio::time::Instant;

/// Marks the identifier of a request whose response is awaited. A random part follows, so only the poller can respond.
const AWAITED: &str = ".awaited.";
/// The leader reports a timeout slightly early. A request expires before that: by this time and a twentieth of the timeout.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

impl Cse {
    /// Queues a request primitive whose response is not needed.
    pub(super) async fn enqueue(&self, channel: &Path, primitive: Json) -> ResponsePrimitive {
        let request =
            self.channel_request(channel.child(channel::CONTACT), self.channel_message(channel, primitive));
        self.forwarder.handle(request).await
    }

    /// Queues a request primitive, and waits for the poller's response. A request that nobody has polled in time is dropped.
    pub(super) async fn exchange_through(
        &self,
        channel: &Path,
        mut primitive: Json,
        limit: Duration,
    ) -> Result<MccResponse, OneM2mResponse> {
        let id = format!(
            "{}{AWAITED}{:032x}",
            primitive["rqi"].as_str().unwrap_or_default(),
            rand::random::<u128>()
        );
        let lifetime = limit.saturating_sub(TIMEOUT_MARGIN + limit / 20).as_millis();
        let expiry = timing::now().0.saturating_add(lifetime.try_into().unwrap_or_default());
        primitive["rqi"] = id.as_str().into();
        primitive["rqet"] = timing::format(Timestamp(expiry)).into();
        let message = self.channel_message(channel, primitive);
        let response = self.forwarder.client.through(channel, &message, &id, Instant::now() + limit).await;
        let response = response.unwrap_or_else(|error| error.response());
        let document = match (&response.body, response.status) {
            (Body::Message(message), _) => documents(message).next().cloned().unwrap_or_default(),
            (_, StatusCode::GatewayTimeout | StatusCode::RequestTimeout) => {
                let why =
                    "no response has arrived through the pollingChannel; the request may have been executed";
                return Err(OneM2mResponse::refusal(Code::TIMEOUT, why));
            }
            _ => return Err(OneM2mResponse::refusal(Code::NOT_REACHABLE, response.info)),
        };
        let response = Primitive::parse(&document)?;
        let number = |name| response.text(name)?.parse::<usize>().ok();
        Ok(MccResponse {
            code: Code::of_number(status_code(&response)?),
            body: response.content().map_or_else(Bytes::new, |content| content.to_owned().into()),
            next_offset: number("cnot").filter(|_| number("cnst") == Some(1)),
        })
    }

    /// Passes a poller's response to the request that waits for it. The response to a notification has no effect.
    pub(super) async fn accept_response(
        &self,
        channel: &Path,
        document: &Bytes,
    ) -> Result<(), OneM2mResponse> {
        if document.is_empty() {
            return Ok(());
        }
        let response = Primitive::parse(document)?;
        let Some(id) = response.text("rqi").filter(|id| id.contains(AWAITED)) else { return Ok(()) };
        status_code(&response)?;
        let carried = Value::Binary { content_type: None, bytes: document.clone() };
        let message = Struct { name: "ResponseNotify", fields: vec![("representation", carried)] };
        let correlation = Some(Correlation { id: id.to_owned(), contact: None });
        let request =
            RequestPrimitive { correlation, ..self.channel_request(channel.child(channel::ANSWER), message) };
        match self.forwarder.handle(request).await {
            response if response.status == StatusCode::Ok => Ok(()),
            response if response.status == StatusCode::NotFound => Err(OneM2mResponse::refusal(
                Code::NOT_FOUND,
                "rqi: no request waits for this response any longer",
            )),
            response => Err(response.into()),
        }
    }

    fn channel_message(&self, channel: &Path, primitive: Json) -> Struct {
        let document = verbatim::to_text(&json!({ "m2m:rqp": primitive }));
        notify_body(
            Format::Json,
            StatusCode::Ok,
            NotifyContent::Document(document.into()),
            &self.scl.address(channel),
        )
    }

    fn channel_request(&self, target: Path, message: Struct) -> RequestPrimitive {
        let request = RequestPrimitive::new(Method::Notify, target, Entity(self.scl.base.clone()));
        RequestPrimitive { body: Body::Message(message), ..request }
    }
}

/// Returns the documents in a message of a channel.
pub(super) fn documents(message: &Struct) -> impl Iterator<Item = &Bytes> {
    message.all("representation").filter_map(|value| match value {
        Value::Binary { bytes, .. } => Some(bytes),
        _ => None,
    })
}

fn status_code(response: &Primitive) -> Result<u16, OneM2mResponse> {
    let code =
        response.text("rsc").and_then(|code| code.parse().ok()).filter(|code| (1_000..7_000).contains(code));
    code.ok_or_else(|| OneM2mResponse::bad_request("rsc: expected a response status code, such as 2000"))
}

impl MccRequest<'_> {
    /// Returns the request as a primitive.
    pub(super) fn primitive(&self) -> Result<Json, OneM2mResponse> {
        let mut primitive = json!({
            "op": self.operation as u8, "to": self.to, "fr": self.from, "rqi": self.request_id, "rvi": self.release,
        });
        if let Some(number) = self.number.filter(|_| self.operation == Operation::Create) {
            primitive["ty"] = number.into();
        }
        if !self.body.is_empty() {
            let content = verbatim::wrap(&self.body);
            primitive["pc"] =
                content.ok_or_else(|| OneM2mResponse::bad_request("body: is not valid JSON"))?;
        }
        for (header, text) in &self.headers {
            match header.trim_start_matches("x-m2m-") {
                "rtu" => {
                    primitive["rt"]["nu"] = text.split('&').filter(|target| !target.is_empty()).collect()
                }
                "vsi" => primitive["vsi"] = text.as_str().into(),
                // The exchange sets the expiration time.
                "ret" => {}
                "rst" => primitive["rset"] = text.as_str().into(),
                name => primitive[name] = query::typed(name, text),
            }
        }
        query::add_to(&mut primitive, self.query, self.body.is_empty());
        Ok(primitive)
    }
}
