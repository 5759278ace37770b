//! Translates a response from the cluster to oneM2M (docs/standard/onem2m/requests.md 5 and
//! docs/standard/onem2m/procedures.md 5).

use super::{
    Call,
    answer::{Code, OneM2mResponse},
    parameters::{Content, Operation, ResponseType},
    read::CONCURRENT_READS_MAX,
};
use banyan_codec::onem2m::verbatim;
use banyan_model::{
    Body, Path, Refusal, Representation, ResourceType, ResponsePrimitive, StatusCode, Value,
    internal::{Reason, access_context::permitted},
    onem2m::{extra, id, monitor, remote, types::number},
    onem2m_request::Purpose,
    value::Struct,
};
use banyan_proto::convert;
use futures_util::{StreamExt, stream};
use serde_json::{Map, Value as Json, json};

impl Call {
    pub(super) async fn result(&self, response: ResponsePrimitive) -> Result<OneM2mResponse, OneM2mResponse> {
        match &response.body {
            Body::Message(responses) => Box::pin(self.aggregated(responses)).await,
            _ => self.single(response).await,
        }
    }

    /// Returns the representation in a response, or its error.
    pub(super) fn view(&self, response: ResponsePrimitive) -> Result<Representation, OneM2mResponse> {
        match response.body {
            Body::Representation(view) => Ok(view),
            body => Err(self.refusal(ResponsePrimitive { body, ..response })),
        }
    }

    /// Returns the path of a resource, the name of its type and its attributes.
    pub(super) fn shown(
        &self,
        view: &Representation,
    ) -> Result<(Path, String, Map<String, Json>), OneM2mResponse> {
        let shown = self.dialect().verbatim_representation(view);
        let (path, name, attributes) = shown.ok_or_else(|| OneM2mResponse::from(Refusal::not_found()))?;
        // CSEBase may be a member of a group.
        let mut attributes =
            if path.segments().is_empty() { self.cse.attributes(self.parameters.is_old) } else { attributes };
        if let Some(names) = permitted(view) {
            attributes.retain(|name, _| names.contains(name));
        }
        Ok((path, name, attributes))
    }

    /// Encodes a response as a oneM2M response primitive.
    pub(super) fn primitive(&self, response: OneM2mResponse, from: &str) -> Json {
        let head = &self.parameters.head;
        let mut primitive = json!({ "rsc": response.code.number, "rqi": head.request_id.as_deref().unwrap_or_default(), "to": head.from, "fr": from });
        if let Some(release) = &head.release {
            primitive["rvi"] = release.as_str().into();
        }
        if let Some(offset) = response.next_offset() {
            primitive["cnst"] = 1.into();
            primitive["cnot"] = offset.into();
        }
        if !response.content.is_null() {
            primitive["pc"] = response.content;
        }
        primitive
    }

    pub(super) fn wrong_parent(&self) -> OneM2mResponse {
        match self.parameters.head.number.unwrap_or_default() {
            number::SUBSCRIPTION => OneM2mResponse::refusal(
                Code::NOT_SUBSCRIBABLE,
                "this resource does not support subscriptions; subscribe to its parent",
            ),
            number => OneM2mResponse::refusal(
                Code::INVALID_CHILD_TYPE,
                format!("ty: this resource cannot have children of type {number}"),
            ),
        }
    }

    pub(super) fn refusal(&self, response: ResponsePrimitive) -> OneM2mResponse {
        // The originator is authorized, so a resource that does not match the filter need not be hidden.
        if response.status == StatusCode::PreconditionFailed {
            return response.into();
        }
        let is_unauthorized = Reason::NoPermission.matches(&response.info);
        let is_bare = is_unauthorized || Reason::LacksOperation.matches(&response.info);
        let is_cse_base = || self.cse.address(&self.parameters.head.to).is_ok_and(|to| to.is_cse_base());
        let is_virtual = || ["/la", "/ol"].iter().any(|name| self.parameters.head.to.ends_with(name));
        let refusal = OneM2mResponse::from(response);
        match refusal.code {
            Code::NOT_FOUND if self.cse.hides_resources => self.missing_or_hidden(),
            Code::NO_PRIVILEGE if self.cse.hides_resources && is_unauthorized && !is_cse_base() => {
                self.missing_or_hidden()
            }
            Code::NOT_ALLOWED if self.parameters.head.operation == Operation::Create && !is_virtual() => {
                self.wrong_parent()
            }
            // Legacy clients abort on any other code.
            Code::ALREADY_REGISTERED if self.parameters.is_old => refusal.with_code(Code::CONFLICT),
            Code::NO_PRIVILEGE
                if is_bare && self.parameters.head.operation == Operation::Create && is_cse_base() =>
            {
                let why = format!(
                    "{} may not create this resource below CSEBase; create it below an AE, or have the administrator grant the permission (docs/onem2m.md)",
                    self.originator.id
                );
                OneM2mResponse::refusal(refusal.code, why)
            }
            Code::NO_PRIVILEGE if is_bare => {
                let hint =
                    if self.cse.demands_proof { "" } else { "; `banyan dev --open` disables access control" };
                let id = &self.originator.id;
                OneM2mResponse::refusal(
                    refusal.code,
                    format!(
                        "{id} has no permission for this operation; an application must send its AE-ID (aei) in X-M2M-Origin{hint}"
                    ),
                )
            }
            _ => refusal,
        }
    }

    /// Returns the same response for a resource that does not exist and for one that is hidden from the originator.
    fn missing_or_hidden(&self) -> OneM2mResponse {
        let why = format!("the resource does not exist, or {} has no permission on it", self.originator.id);
        OneM2mResponse::refusal(Code::NOT_FOUND, why)
    }

    async fn single(&self, response: ResponsePrimitive) -> Result<OneM2mResponse, OneM2mResponse> {
        if self.cse.hides_resources && Reason::HiddenTarget.matches(&response.info) {
            return Err(self.missing_or_hidden());
        }
        if !matches!(response.status, StatusCode::Ok | StatusCode::Created) {
            return Err(self.refusal(response));
        }
        let operation = self.parameters.head.operation;
        let code = match operation {
            Operation::Create => Code::CREATED,
            Operation::Update => Code::UPDATED,
            Operation::Delete => Code::DELETED,
            Operation::Retrieve | Operation::Notify => Code::OK,
        };
        let Body::Representation(view) = &response.body else {
            return Ok(OneM2mResponse::new(code, Json::Null));
        };
        if view.resource_type == ResourceType::Discovery {
            return Box::pin(self.discovered(view)).await;
        }
        if self.parameters.content == Content::Nothing {
            let reply = OneM2mResponse::new(code, Json::Null);
            return Ok(if let Some(path) = self.path_of(view) { reply.about(path) } else { reply });
        }
        if operation == Operation::Retrieve {
            self.check_conditions(view)?;
            if !self.parameters.attributes.is_empty() {
                Box::pin(self.check_selection_of(view)).await?;
            }
            // The result of a non-blocking request may be built many times.
            if monitor::reports_read(view) && self.parameters.response_type == ResponseType::Blocking {
                Box::pin(self.report_read(view)).await?;
            }
            if view.get(extra::READS_LEFT).is_some() && !Box::pin(self.count_read(view)).await? {
                return Err(OneM2mResponse::refusal(
                    Code::NOT_FOUND,
                    "dcnt: another request has made the last read",
                ));
            }
        }
        if self.parameters.content == Content::Resource
            && self.parameters.attributes.is_empty()
            && permitted(view).is_none()
            && let Some((path, content)) = self.dialect().plain_instance(view)
        {
            return Ok(OneM2mResponse::new(code, content).about(path));
        }
        Box::pin(self.with_content(code, view)).await
    }

    /// Returns the response with the content that `rcn` and `atrl` request.
    async fn with_content(
        &self,
        code: Code,
        view: &Representation,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        let operation = self.parameters.head.operation;
        let (path, name, mut attributes) = self.shown(view)?;
        let content = match self.parameters.content {
            Content::Address => json!({ "m2m:uri": self.structured_address(&path).await? }),
            Content::AddressAndResource => {
                json!({ "m2m:rce": { "uri": self.structured_address(&path).await?, name: attributes } })
            }
            content => {
                // Permission to update a resource must not reveal its other attributes.
                let is_hidden =
                    operation == Operation::Update && self.readable(&path.clone().into()).await?.is_none();
                if content == Content::Changes || is_hidden {
                    self.keep_changes(&name, &mut attributes, content != Content::Changes);
                }
                self.parameters.selected(name, attributes)
            }
        };
        Ok(OneM2mResponse::new(code, content).about(path))
    }

    pub(super) fn check_conditions(&self, view: &Representation) -> Result<(), OneM2mResponse> {
        let filter = &self.parameters.filter;
        if filter.parameters().is_empty()
            || self.for_filter(view).is_some_and(|shown| filter.matches_alone(&shown))
        {
            return Ok(());
        }
        Err(OneM2mResponse::refusal(
            Code::NOT_FOUND,
            "the resource does not match the filter criteria; to search below it, send fu=1",
        ))
    }

    /// Keeps only the attributes that the server assigned, or set to a different value than the client sent. With
    /// `keeps_sent`, all attributes that the client sent are kept.
    fn keep_changes(&self, name: &str, attributes: &mut Map<String, Json>, keeps_sent: bool) {
        // A large body of a non-blocking request is no longer available.
        let body: Json = serde_json::from_slice(&self.body).unwrap_or_default();
        let is_new = self.parameters.head.operation == Operation::Create;
        attributes.retain(|attribute, value| match body[name].get(attribute) {
            Some(sent) => keeps_sent || !verbatim::equals(value, sent),
            None => is_new || attribute == "lt" || attribute == "st",
        });
    }

    async fn structured_address(&self, path: &Path) -> Result<String, OneM2mResponse> {
        let root =
            self.locate_by(&path.subtree().path().into(), self.cse.question(Purpose::Location)).await?;
        Ok(self.dialect().structured_address(path, root.view.text(extra::ROOT_NAME)))
    }

    pub(super) async fn aggregated(&self, responses: &Struct) -> Result<OneM2mResponse, OneM2mResponse> {
        let responses = member_responses(responses);
        if responses.is_empty() {
            return Err(OneM2mResponse::refusal(Code::NO_MEMBERS, "the group has no members"));
        }
        if responses.iter().all(|(_, response)| response.status == StatusCode::RequestTimeout) {
            return Err(OneM2mResponse::refusal(
                Code::MEMBERS_NOT_RESPONDED,
                "no group member responded before the timeout",
            ));
        }
        let members = responses.len();
        let primitives = stream::iter(responses).map(|(member, response)| async move {
            if let Some(address) = remote::address(&member) {
                // The result of a non-blocking request may be built many times, and must not send a request each time.
                let is_blocking = self.parameters.response_type == ResponseType::Blocking;
                let target =
                    response.resource_uri.as_deref().and_then(remote::address).filter(|_| is_blocking);
                let response = match target {
                    Some(target) => Box::pin(self.forward(target)).await,
                    None => self.single(response).await,
                };
                return self.primitive(response.unwrap_or_else(|error| error), address);
            }
            let from = format!(
                "/{}/{}",
                self.cse.names.id,
                id::reference(&self.cse.scl, &self.cse.names.id, &member)
            );
            let response = self.of_member(&member, response, members).await;
            self.primitive(response.unwrap_or_else(|error| error), &from)
        });
        let primitives: Vec<Json> = primitives.buffered(CONCURRENT_READS_MAX).collect().await;
        Ok(OneM2mResponse::ok(json!({ "m2m:agr": { "m2m:rsp": primitives } })))
    }

    /// Completes the request for one of a group's `members`.
    async fn of_member(
        &self,
        member: &str,
        response: ResponsePrimitive,
        members: usize,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        if self.parameters.content.nests_descendants() {
            return Box::pin(self.add_descendants(self.view(response)?, members)).await;
        }
        if response.status == StatusCode::NotImplemented
            && let Some(response) = Box::pin(self.update_member_device(member)).await?
        {
            return Ok(response);
        }
        self.single(response).await
    }
}

/// Returns the members of a fan-out with their responses. A nested group is replaced by its members.
fn member_responses(responses: &Struct) -> Vec<(String, ResponsePrimitive)> {
    let mut all = Vec::new();
    for status in responses.structs("status") {
        let response = match (status.get("resultBody"), status.texts("statusCode").next()) {
            (Some(Value::Binary { bytes, .. }), _) => convert::response_from_bytes(bytes.clone())
                .unwrap_or_else(|error| {
                    Refusal::new(StatusCode::InternalServerError, error.to_string()).into()
                }),
            (_, Some("STATUS_OK" | "STATUS_CREATED")) => ResponsePrimitive::status(StatusCode::Ok),
            (_, name) => {
                let why = format!(
                    "{}; content omitted because the responses of earlier members filled the aggregated response",
                    name.unwrap_or_default()
                );
                Refusal::new(StatusCode::InternalServerError, why).into()
            }
        };
        match &response.body {
            Body::Message(inner) => all.extend(member_responses(inner)),
            _ => all.push((status.texts("id").next().unwrap_or_default().to_owned(), response)),
        }
    }
    all
}
