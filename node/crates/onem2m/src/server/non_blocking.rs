//! Non-blocking requests (docs/standard/onem2m/procedures.md 7). These are ETSI M2M asynchronous requests
//! (docs/decisions/0017), stored with a note from which any edge can build the result.

use super::{
    Call, Cse,
    address::{Address, REQUEST},
    answer::{Code, OneM2mResponse},
    head::Head,
    notify::Notification,
    originator::Originator,
    parameters::{Operation, Parameters, ResponseType},
};
use banyan_edge_core::outbound::Delivery;
use banyan_http::{Handler, identity::CredentialWatch};
use banyan_model::{
    Body, Entity, Method, RequestPrimitive, StatusCode,
    onem2m::{event, types::number},
    onem2m_request::Purpose,
    primitive::Correlation,
};
use banyan_proto::{convert, v1::OneM2mResult};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::sync::Arc;

/// Maximum number of notification targets for one result.
const TARGETS_MAX: usize = 8;
/// Values of `rs`.
const COMPLETED: u8 = 1;
const FAILED: u8 = 2;
const PENDING: u8 = 3;

/// The record that is stored with a request. No field may be renamed.
#[derive(Serialize, Deserialize)]
struct Note {
    head: Head,
    entity: String,
    /// URLs and applications that receive the result.
    targets: Vec<String>,
}

impl Call {
    /// Rejects a non-blocking request. Called for operations that take more than one request to the cluster.
    pub(super) fn reject_non_blocking(&self) -> Result<(), OneM2mResponse> {
        if self.parameters.response_type == ResponseType::Blocking {
            return Ok(());
        }
        Err(OneM2mResponse::refusal(
            Code::NOT_IMPLEMENTED,
            "rt: non-blocking requests are not supported for NOTIFY, for rcn 4, 5, 7 and 8, for DELETE with content, for a command to a device, or to create a CSEBaseAnnc",
        ))
    }

    /// Submits a request for the cluster to store and execute later.
    pub(super) async fn defer(
        &self,
        address: &Address,
        mut request: RequestPrimitive,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        let is_notified = self.parameters.response_type == ResponseType::Notified;
        let targets = if is_notified { self.result_targets().await? } else { Vec::new() };
        let id = format!("{:032x}", rand::random::<u128>());
        request.correlation = Some(Correlation { id: id.clone(), contact: targets.first().cloned() });
        let note =
            Note { head: self.parameters.head.clone(), entity: self.originator.entity.0.clone(), targets };
        if let Some(onem2m) = &mut request.onem2m {
            onem2m.note = serde_json::to_vec(&note)
                .map_err(|error| OneM2mResponse::refusal(Code::INTERNAL_ERROR, error.to_string()))?
                .into();
        }
        let response = self.cse.send(address, request).await;
        // A retry within the cluster may find that the result already exists.
        if !matches!(response.status, StatusCode::Accepted | StatusCode::Ok | StatusCode::Created) {
            return Err(self.refusal(response));
        }
        let code = if is_notified { Code::ACCEPTED_TO_NOTIFY } else { Code::ACCEPTED_TO_FETCH };
        Ok(OneM2mResponse::new(code, json!({ "m2m:uri": format!("{REQUEST}{id}") })))
    }

    /// Returns the request resource with a correlationID. Only the request's originator can retrieve it.
    pub(super) async fn state_of_request(&self, id: &str) -> Result<OneM2mResponse, OneM2mResponse> {
        if self.parameters.head.operation != Operation::Retrieve {
            return Err(OneM2mResponse::refusal(
                Code::NOT_ALLOWED,
                "a request resource is read-only, and is deleted when it expires",
            ));
        }
        let correlation = Some(Correlation { id: id.to_owned(), contact: None });
        let state = self
            .cse
            .forwarder
            .handle(RequestPrimitive { correlation, ..self.request(Method::Retrieve, Purpose::Result) })
            .await;
        let Some(at) = state.last_modified.filter(|_| state.status == StatusCode::Ok) else {
            return Err(self.refusal(state));
        };
        let failure = |why| OneM2mResponse::refusal(Code::INTERNAL_ERROR, why);
        let (call, _) = self.cse.restore_call(state.info.as_bytes()).map_err(failure)?;
        let (head, name, time) = (&call.parameters.head, format!("{REQUEST}{id}"), self.dialect().time(at));
        let mut resource = json!({
            "rn": name, "ri": name, "pi": self.cse.names.id, "ty": number::REQUEST, "ct": time, "lt": time,
            "op": head.operation as u8, "tg": head.to, "org": head.from, "rid": head.request_id.as_deref().unwrap_or_default(),
            "mi": { "rvi": head.release.as_deref().unwrap_or("2a") }, "rs": PENDING,
        });
        let response = match state.body {
            Body::Raw { bytes, .. } => {
                let response = call.stored_result(bytes).await.map_err(failure)?;
                resource["rs"] = if response.code.is_success() { COMPLETED } else { FAILED }.into();
                response
            }
            _ => OneM2mResponse::new(Code::ACCEPTED_TO_FETCH, Json::Null),
        };
        resource["ors"] = call.primitive(response, &format!("/{}", self.cse.names.id));
        Ok(OneM2mResponse::ok(json!({ "m2m:req": resource })))
    }

    async fn result_targets(&self) -> Result<Vec<String>, OneM2mResponse> {
        let named = &self.parameters.head.result_targets;
        if named.len() > TARGETS_MAX {
            return Err(OneM2mResponse::bad_request(format!(
                "X-M2M-RTU: has more than {TARGETS_MAX} targets"
            )));
        }
        let named = if named.is_empty() { std::slice::from_ref(&self.originator.id) } else { named };
        let targets = try_join_all(named.iter().map(|target| self.target("X-M2M-RTU", target))).await?;
        if targets.iter().all(|target| event::is_served(target) && !event::is_mqtt_target(target)) {
            Ok(targets)
        } else {
            Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "X-M2M-RTU: results are only sent to an AE, or to an HTTP or coap:// URL",
            ))
        }
    }

    async fn stored_result(&self, encoded: Bytes) -> Result<OneM2mResponse, String> {
        // The nodes check a permission for CSEBase, which oneM2M does not require.
        if self.parameters.is_plain_retrieve()
            && self.cse.address(&self.parameters.head.to).is_ok_and(|to| to.is_cse_base())
        {
            return Ok(self.cse_base().unwrap_or_else(|refusal| refusal));
        }
        let response = convert::response_from_bytes(encoded).map_err(|error| error.to_string())?;
        Ok(self.result(response).await.unwrap_or_else(|refusal| refusal))
    }
}

impl Cse {
    /// Sends the result of a request to all of its targets. The result counts as delivered once all of them have
    /// accepted it.
    pub(super) async fn send_result(
        self: &Arc<Cse>,
        result: &OneM2mResult,
        notification: Notification,
    ) -> Result<Delivery, String> {
        let (call, targets) = self.restore_call(&result.note)?;
        let primitive =
            call.primitive(call.stored_result(result.answer.clone()).await?, &format!("/{}", self.names.id));
        let notification = notification.with(json!({ "m2m:rsp": primitive }), call.parameters.is_old);
        // Only one edge may send to the other targets, so a result with several targets cannot look for a connection.
        if notification.is_for_holder && targets.len() > 1 {
            return Ok(Delivery::elsewhere(notification.job));
        }
        let deliveries = targets.iter().map(|target| {
            self.deliver(target, call.request(Method::Retrieve, Purpose::Contact), &notification)
        });
        let deliveries = join_all(deliveries).await;
        deliveries.into_iter().min_by_key(|delivery| delivery.label == "confirmed").ok_or_else(|| {
            "cannot send the result of a non-blocking request: the request names no notification target"
                .to_owned()
        })
    }

    /// Restores the request from its stored note, and returns it with the targets for its result.
    fn restore_call(self: &Arc<Cse>, note: &[u8]) -> Result<(Call, Vec<String>), String> {
        let Note { head, entity, targets } =
            serde_json::from_slice(note).map_err(|error| error.to_string())?;
        let originator = Originator {
            entity: Entity(entity),
            id: head.from.clone(),
            source: None,
            application: None,
            credential: CredentialWatch::default(),
        };
        let parameters = Parameters::new(head).map_err(|refusal| refusal.reason().to_owned())?;
        Ok((Call { cse: Arc::clone(self), parameters, originator, body: Bytes::new() }, targets))
    }
}
