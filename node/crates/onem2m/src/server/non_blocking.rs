//! Non-blocking requests (docs/standard/onem2m/procedures.md 7). These are ETSI M2M asynchronous requests
//! (docs/decisions/0017), stored with a note from which any edge can build the result.

use super::{
    Call, Cse,
    address::{Address, REQUEST},
    answer::{Code, OneM2mResponse},
    head::Head,
    notify::Notification,
    originator::Originator,
    parameters::{Parameters, ResponseType},
    timing,
};
use banyan_edge_core::outbound::Delivery;
use banyan_model::{
    Entity, Method, RequestPrimitive, StatusCode,
    onem2m::{event, options::Schedule},
    onem2m_request::Purpose,
    primitive::Correlation,
};
use banyan_proto::{convert, v1::OneM2mResult};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{net::IpAddr, sync::Arc};

/// Maximum number of notification targets for one result.
const TARGETS_MAX: usize = 8;
/// Maximum size of a body that the request resource shows. The limits on stored requests do not count the note.
const CONTENT_BYTES_MAX: usize = 4 << 10;

/// The record that is stored with a request. No field may be renamed.
#[derive(Serialize, Deserialize)]
pub(super) struct Note {
    head: Head,
    entity: String,
    /// The address of the client, for the permission to notify an application.
    #[serde(default)]
    source: Option<IpAddr>,
    /// URLs and applications that receive the result.
    targets: Vec<String>,
    /// The body in JSON, unless it is large.
    #[serde(default)]
    content: String,
    /// The execution time, in milliseconds since 1970.
    #[serde(default)]
    pub(super) start_ms: Option<i64>,
    /// The time after which the result is not sent.
    #[serde(default)]
    result_expiry_ms: Option<i64>,
}

impl Note {
    pub(super) fn parse(stored: &[u8]) -> Result<Note, String> {
        serde_json::from_slice(stored).map_err(|error| error.to_string())
    }
}

impl Call {
    /// Rejects a non-blocking request. Called for operations that take more than one request to the cluster.
    pub(super) fn reject_non_blocking(&self) -> Result<(), OneM2mResponse> {
        if self.parameters.response_type == ResponseType::Blocking {
            return Ok(());
        }
        Err(OneM2mResponse::refusal(
            Code::NOT_IMPLEMENTED,
            "rt: non-blocking requests are not supported for NOTIFY, for rcn 4, 5, 7 and 8, for DELETE with content, for pcu, for a command to a device, or to create a CSEBaseAnnc",
        ))
    }

    /// Submits a request for the cluster to store and execute later.
    pub(super) async fn defer(
        &self,
        address: &Address,
        mut request: RequestPrimitive,
    ) -> Result<OneM2mResponse, OneM2mResponse> {
        let is_notified = self.parameters.response_type == ResponseType::Notified;
        let has_targets = is_notified && !self.parameters.head.has_empty_targets;
        let targets = if has_targets { self.result_targets().await? } else { Vec::new() };
        let id = format!("{:032x}", rand::random::<u128>());
        request.correlation = Some(Correlation { id: id.clone(), contact: targets.first().cloned() });
        let schedule = self.schedule()?;
        let content = str::from_utf8(&self.body).ok().filter(|content| content.len() <= CONTENT_BYTES_MAX);
        let note = Note {
            head: self.parameters.head.clone(),
            entity: self.originator.entity.0.clone(),
            source: self.originator.source,
            targets,
            content: content.unwrap_or_default().to_owned(),
            start_ms: schedule.start.map(|start| start.0),
            result_expiry_ms: schedule.result_expiry.map(|expiry| expiry.0),
        };
        if let Some(onem2m) = &mut request.onem2m {
            schedule.write(onem2m);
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

    fn schedule(&self) -> Result<Schedule, OneM2mResponse> {
        let timing = &self.parameters.head.timing;
        let mut schedule = Schedule::default();
        schedule.start = timing.start;
        schedule.result_expiry = timing.result_expiry_with(self.parameters.persistence.as_deref())?;
        if schedule != Schedule::default() {
            self.cse.check_types_feature()?;
        }
        // Release 0.3.0 accepts an expiration time, and executes the request immediately.
        schedule.expiry = timing.expiry.filter(|_| self.cse.has_types_feature());
        Ok(schedule)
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

    pub(super) async fn stored_result(&self, encoded: Bytes) -> Result<OneM2mResponse, String> {
        // The nodes check a permission for CSEBase, which oneM2M does not require.
        if self.parameters.is_plain_retrieve()
            && self.cse.address(&self.parameters.head.to).is_ok_and(|to| to.is_cse_base())
        {
            return Ok(Box::pin(self.cse_base()).await.unwrap_or_else(|refusal| refusal));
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
        let mut note = Note::parse(&result.note)?;
        if note.result_expiry_ms.is_some_and(|expiry| expiry <= timing::now().0) {
            return Ok(Delivery::failed(
                notification.job,
                "the result has expired".to_owned(),
                "undeliverable",
            ));
        }
        let targets = std::mem::take(&mut note.targets);
        let call = self.restore_call(note)?;
        let primitive =
            call.primitive(call.stored_result(result.answer.clone()).await?, &format!("/{}", self.names.id));
        let notification =
            notification.with(json!({ "m2m:rsp": primitive }), call.parameters.head.supported_release());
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

    /// Restores a request from its stored note.
    pub(super) fn restore_call(self: &Arc<Cse>, note: Note) -> Result<Call, String> {
        let Note { mut head, entity, source, content, .. } = note;
        head.has_legacy_release_3 = self.has_legacy_release_3;
        let originator =
            Originator { entity: Entity(entity), id: head.from.clone(), source, ..Originator::nobody() };
        let parameters = Box::new(Parameters::new(head).map_err(|error| error.reason().to_owned())?);
        Ok(Call { cse: Arc::clone(self), parameters, originator, body: content.into() })
    }
}
