//! The request resource, which shows a non-blocking request and its result to its originator.

use super::{
    Call,
    address::REQUEST,
    answer::{Code, OneM2mResponse},
    non_blocking::Note,
    parameters::{Content, Operation, ResponseType},
    query,
};
use banyan_codec::onem2m::verbatim;
use banyan_http::Handler;
use banyan_model::{
    Body, Method, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp,
    internal::stored_note,
    onem2m::{options::Schedule, types::number},
    onem2m_request::Purpose,
    primitive::Correlation,
};
use serde_json::{Value as Json, json};

/// The attributes that only a request resource has.
pub(super) const ATTRIBUTES: [&str; 8] = ["op", "tg", "org", "rid", "mi", "pc", "rs", "ors"];
/// Values of `rs`.
const COMPLETED: u8 = 1;
const FAILED: u8 = 2;
const PENDING: u8 = 3;

impl Call {
    /// Retrieves or deletes the request resource with a correlationID.
    pub(super) async fn access_request(&self, id: &str) -> Result<OneM2mResponse, OneM2mResponse> {
        let operation = self.parameters.head.operation;
        if !matches!(operation, Operation::Retrieve | Operation::Delete) {
            return Err(OneM2mResponse::refusal(
                Code::NOT_ALLOWED,
                "a request resource can only be retrieved or deleted",
            ));
        }
        if self.parameters.response_type != ResponseType::Blocking {
            return Err(OneM2mResponse::bad_request(
                "rt: a request resource needs a blocking request; omit rt",
            ));
        }
        self.parameters.reject_search("a request resource")?;
        self.check_selection("m2m:req", |name| {
            ATTRIBUTES.contains(&name) || ["et", "lbl", "acpi"].contains(&name)
        })?;
        let state = self.send_about_request(Method::Retrieve, id, Schedule::default()).await;
        if state.status != StatusCode::Ok {
            return Err(self.refusal(state));
        }
        let note = Note::parse(stored_note(&state)).map_err(internal_error)?;
        let mut schedule = Schedule::default();
        schedule.start = note.start_ms.map(Timestamp);
        let content = if self.parameters.content == Content::Nothing {
            Json::Null
        } else {
            let mut resource = self.request_resource(id, note, state).await?;
            let attributes = resource.as_object_mut().map(std::mem::take).unwrap_or_default();
            self.parameters.selected("m2m:req".to_owned(), attributes)
        };
        if operation == Operation::Retrieve {
            return Ok(OneM2mResponse::ok(content));
        }
        self.cse.check_types_feature()?;
        let response = self.send_about_request(Method::Delete, id, schedule).await;
        match response.status {
            StatusCode::Ok => Ok(OneM2mResponse::new(Code::DELETED, content)),
            StatusCode::Conflict => Err(OneM2mResponse::refusal(Code::UNABLE_TO_RECALL, response.info)),
            _ => Err(self.refusal(response)),
        }
    }

    async fn send_about_request(&self, method: Method, id: &str, schedule: Schedule) -> ResponsePrimitive {
        let correlation = Some(Correlation { id: id.to_owned(), contact: None });
        let mut request = RequestPrimitive { correlation, ..self.request(method, Purpose::Result) };
        request.onem2m.iter_mut().for_each(|onem2m| schedule.write(onem2m));
        self.cse.forwarder.handle(request).await
    }

    async fn request_resource(
        &self,
        id: &str,
        note: Note,
        state: ResponsePrimitive,
    ) -> Result<Json, OneM2mResponse> {
        let time = |millis: i64| self.dialect().time(Timestamp(millis));
        let start = note.start_ms;
        let call = self.cse.restore_call(note).map_err(internal_error)?;
        let (head, name) = (&call.parameters.head, format!("{REQUEST}{id}"));
        let created = time(state.last_modified.unwrap_or_default().0);
        let mut parameters = json!({ "rvi": head.release.as_deref().unwrap_or("2a") });
        query::add_to(&mut parameters, &head.query, true);
        let selection = parameters.as_object_mut().and_then(|parameters| parameters.remove("pc"));
        if !head.result_targets.is_empty() || head.has_empty_targets && parameters["rt"].is_object() {
            parameters["rt"]["nu"] = head.result_targets.as_slice().into();
        }
        let mut resource = json!({
            "rn": name, "ri": name, "pi": self.cse.names.id, "ty": number::REQUEST, "ct": created, "lt": created,
            "op": head.operation as u8, "tg": head.to, "org": head.from, "rid": head.request_id.as_deref().unwrap_or_default(),
            "lbl": [head.from], "mi": parameters, "rs": PENDING,
        });
        for (name, value) in [
            ("ty", head.number.map(Json::from)),
            ("gid", head.group_request.as_deref().map(Json::from)),
            ("vsi", head.vendor.as_deref().map(Json::from)),
            ("oet", start.map(|start| time(start).into())),
        ] {
            value.into_iter().for_each(|value| resource["mi"][name] = value);
        }
        let expiry = state.etag.and_then(|millis| millis.parse().ok()).map(|millis| time(millis).into());
        for (name, value) in [("et", expiry), ("pc", verbatim::wrap(&call.body).or(selection))] {
            value.into_iter().for_each(|value| resource[name] = value);
        }
        let response = match state.body {
            Body::Raw { bytes, .. } => {
                let response = call.stored_result(bytes).await.map_err(internal_error)?;
                resource["rs"] = if response.code.is_success() { COMPLETED } else { FAILED }.into();
                response
            }
            _ => OneM2mResponse::new(Code::ACCEPTED_TO_FETCH, Json::Null),
        };
        resource["ors"] = call.primitive(response, &format!("/{}", self.cse.names.id));
        Ok(resource)
    }
}

fn internal_error(why: String) -> OneM2mResponse {
    OneM2mResponse::refusal(Code::INTERNAL_ERROR, why)
}
