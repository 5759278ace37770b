//! Requests and responses as single documents, which MQTT and WebSocket carry (docs/decisions/0104).

use super::{
    Cse,
    answer::OneM2mResponse,
    head::Head,
    originator::{Client, Connected},
    parameters::Operation,
    timing::{self, Timing},
};
use banyan_codec::{
    internal::has_empty_targets,
    onem2m::{Primitive, Serialization, verbatim},
};
use banyan_model::Entity;
use banyan_net::{TenantId, TenantMemory};
use banyan_program::internal::process_in_turn;
use bytes::Bytes;
use serde_json::{Value as Json, json};
use std::sync::Arc;

/// The HTTP headers that validation and error messages refer to, and the parameters with the same meaning.
const HEADERS: [(&str, &str); 11] = [
    ("X-M2M-Origin", "fr"),
    ("X-M2M-RI", "rqi"),
    ("X-M2M-RVI", "rvi"),
    ("X-M2M-RET", "rqet"),
    ("X-M2M-RST", "rset"),
    ("X-M2M-RTU", "rt"),
    ("X-M2M-OET", "oet"),
    ("X-M2M-OT", "ot"),
    ("X-M2M-EC", "ec"),
    ("X-M2M-AS", "aus"),
    ("X-M2M-GID", "gid"),
];

/// The root elements of the primitives in XML.
pub(super) const REQUEST: Option<&str> = Some("m2m:rqp");
pub(super) const RESPONSE: Option<&str> = Some("m2m:rsp");

/// The outcome of a request on a connection.
pub(super) struct Reply {
    /// The response primitive, in JSON; `None` if the client wants none.
    pub(super) text: Option<String>,
    /// The application that has registered or has made the request, if the request succeeded.
    pub(super) application: Option<Entity>,
    /// The reason, if the request failed.
    pub(super) failure: Option<String>,
}

impl Cse {
    /// Parses a message that arrived on a connection.
    pub(super) async fn parse_primitive(
        &self,
        client: &Connected,
        of: Serialization,
        message: Bytes,
    ) -> Result<Primitive, OneM2mResponse> {
        let json = self.to_json(of, message).await?;
        let tenant =
            client.entity.as_ref().map_or(TenantId::ANONYMOUS, |entity| TenantId::of(&self.scl, entity));
        Ok(process_in_turn(tenant, json.len(), || Primitive::parse(&json)).await?)
    }

    /// Executes a request that arrived on a connection.
    pub(super) async fn execute_primitive(
        self: &Arc<Cse>,
        request: &Primitive,
        serialization: Serialization,
        client: Client<'_>,
    ) -> Reply {
        let mut application = None;
        let mut reader = None;
        let outcome = async {
            if let Client::WebSocket(connected) = client {
                self.forwarder
                    .guard
                    .count_source(connected.address)
                    .map_err(|error| OneM2mResponse::over_rate(*error))?;
            }
            let (mut call, address) = self.admit(head(self, request, serialization)?, client).await?;
            application = call.application();
            reader =
                (call.parameters.head.operation == Operation::Retrieve).then_some(call.originator.tenant);
            call.body = request
                .content()
                .map_or_else(Bytes::new, |content| Bytes::copy_from_slice(content.as_bytes()));
            call.answer(address).await
        };
        let response = outcome.await.unwrap_or_else(|error| error);
        let failure = (!response.code.is_success()).then(|| response.reason().to_owned());
        let application = application.filter(|_| failure.is_none());
        let is_wanted = !response.is_omitted();
        let code = response.code.number;
        let text = self.encode_primitive(Some(request), response);
        let guard = &self.forwarder.guard;
        if text.len() > TenantMemory::UNCHARGED_BYTES_MAX
            && reader.is_some_and(|tenant| !guard.memory(tenant).fits_output(text.len()))
        {
            let text = self.response_primitive(Some(request), guard.reject_for_memory().into());
            return Reply {
                text: is_wanted.then_some(text),
                application: None,
                failure: Some(TenantMemory::EXHAUSTED.to_owned()),
            };
        }
        self.counters.count(code);
        Reply { text: is_wanted.then_some(text), application, failure }
    }

    /// Counts and encodes a response. `request` is `None` if the message was not a primitive.
    pub(super) fn response_primitive(&self, request: Option<&Primitive>, response: OneM2mResponse) -> String {
        self.counters.count(response.code.number);
        self.encode_primitive(request, response)
    }

    fn encode_primitive(&self, request: Option<&Primitive>, mut response: OneM2mResponse) -> String {
        let mut primitive =
            json!({ "rsc": response.code.number, "rqi": "", "fr": format!("/{}", self.names.id) });
        for (name, sent) in [("rqi", "rqi"), ("rvi", "rvi"), ("vsi", "vsi"), ("rset", "rset"), ("to", "fr")] {
            if let Some(value) = request.and_then(|request| request.text(sent)) {
                primitive[name] = value.into();
            }
        }
        if request.is_some_and(|request| request.text("ot").is_some()) {
            primitive["ot"] = timing::format(timing::now()).into();
        }
        if let Some(offset) = response.next_offset() {
            primitive["cnst"] = 1.into();
            primitive["cnot"] = offset.into();
        }
        if let Some(Json::String(why)) = response.content.get_mut("m2m:dbg") {
            *why = HEADERS.iter().fold(std::mem::take(why), |why, (header, name)| why.replace(header, name));
        }
        if !response.content.is_null() {
            primitive["pc"] = response.content;
        }
        verbatim::to_text(&primitive)
    }
}

fn head(cse: &Cse, request: &Primitive, serialization: Serialization) -> Result<Head, OneM2mResponse> {
    request.check_names()?;
    let operation = match request.text("op") {
        Some("1") => Operation::Create,
        Some("2") => Operation::Retrieve,
        Some("3") => Operation::Update,
        Some("4") => Operation::Delete,
        Some("5") => Operation::Notify,
        _ => {
            return Err(OneM2mResponse::bad_request(
                "op: expected 1 (create), 2 (retrieve), 3 (update), 4 (delete) or 5 (notify)",
            ));
        }
    };
    let number = request.text("ty").map(str::parse).transpose();
    let number = number.ok().filter(|number| number.is_some() || operation != Operation::Create);
    let number = number.ok_or_else(|| {
        OneM2mResponse::bad_request("ty: expected a resource type number, such as 3 for a container")
    })?;
    let to = request
        .text("to")
        .ok_or_else(|| OneM2mResponse::bad_request("to: missing; send the address of the target"))?;
    // Clients of Mobius put the query into the address.
    let (to, own_query) = to.split_once('?').unwrap_or((to, ""));
    let (to, attributes) = to.split_once('#').map_or((to, None), |(to, attributes)| (to, Some(attributes)));
    let pairs = request
        .query(operation == Operation::Retrieve)?
        .into_iter()
        .chain(attributes.map(|names| ("atrl".to_owned(), names.to_owned())));
    let fields = pairs.map(|(name, value)| {
        [banyan_net::percent::encode(&name), banyan_net::percent::encode(&value)].join("=")
    });
    let parameter = |header: &str| {
        HEADERS.iter().find(|(known, _)| *known == header).and_then(|(_, name)| request.text(name))
    };
    let owned = |name| request.text(name).map(str::to_owned);
    Ok(Head {
        operation,
        to: to.to_owned(),
        query: fields.chain([own_query.to_owned()]).collect::<Vec<_>>().join("&"),
        from: owned("fr").unwrap_or_default(),
        request_id: owned("rqi"),
        release: owned("rvi"),
        number,
        name: owned("nm"),
        group_request: owned("gid"),
        result_targets: request.result_targets()?,
        has_empty_targets: has_empty_targets(request),
        vendor: owned("vsi"),
        has_legacy_release_3: cse.has_legacy_release_3,
        timing: Timing::read(|header| Ok(parameter(header)))?,
        serialization,
    })
}
