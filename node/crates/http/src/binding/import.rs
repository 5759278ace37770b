//! Stores an imported file as one or more batches, and writes the receipts that say how uploads were read.

use super::{Binding, influx::InfluxRequest};
use crate::{
    Handler,
    handler::{Lines, Selection},
    identity::Identity,
    names::ACCEPTED,
    request::{readings::set_batch, upload::Upload},
};
use banyan_codec::readings::{NewBatch, import::Import};
use banyan_model::{
    Body, Method, Refusal, RequestPrimitive, ResourceType, ResponsePrimitive, StatusCode, Timestamp,
    internal::Reason,
    readings::{ANY_OVERLAP, MeasuredSpan},
};
use banyan_net::{Peer, Share};
use banyan_program::internal::process_in_turn;
use bytes::Bytes;
use http::request::Parts;
use serde_json::{Value, json};

/// Memory that a parsed reading takes from the budget for request bodies, in bytes.
pub(super) const READING_BYTES: usize = 80;
/// Number of stored readings, beyond twice those of the file, that are read to count the replaced ones.
const COMPARED_SPARE: usize = 10_000;
/// Maximum number of series that a receipt lists.
const SERIES_MAX: usize = 100;

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Stores a file. `request` is the CREATE at the container's readings, without its body.
    pub(super) async fn import(
        &self,
        mut request: RequestPrimitive,
        import: &Import,
        original: Option<(NewBatch, Bytes)>,
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let mut share = Share::default();
        let memory = self.memory(self.tenant(peer, &request.requesting_entity));
        if memory.grow(&mut share, import.count() * READING_BYTES).is_err() {
            self.refused.bodies.inc();
            return crate::memory::exhausted();
        }
        let is_influx = head.extensions.get::<InfluxRequest>().is_some();
        let mut receipt = file_receipt(import, original.is_none());
        if let Some((batch, bytes)) = original.as_ref().filter(|_| request.correlation.is_none()) {
            // Most files continue their series. They replace nothing, so there is nothing to count.
            let mut appending = request.clone();
            set_batch(&mut appending, batch, bytes);
            appending.conditions.if_none_match.push(ANY_OVERLAP.to_owned());
            let response = self.handler.exchange(appending, peer).await.response;
            match response.status {
                StatusCode::PreconditionFailed => {}
                StatusCode::Created | StatusCode::Ok if response.retarget.is_none() => {
                    return with_receipt(response, receipt);
                }
                _ => return response,
            }
        }
        if !is_influx && let Some(replaced @ 1..) = self.count_replaced(&request, import).await {
            receipt["replaced"] = replaced.into();
        }
        // The original is already encoded, so it need not wait for a core.
        let to_encode = if original.is_some() { 0 } else { import.count() };
        let remaining_bytes = |stored: usize| to_encode.saturating_sub(stored) * READING_BYTES;
        let parts = import.parts().take(to_encode);
        let mut batches = original.into_iter().chain(parts.map(|part| (part.batch, part.bytes.into())));
        let mut stored = 0;
        let mut outcome: Option<ResponsePrimitive> = None;
        while let Some((batch, bytes)) =
            process_in_turn(memory.tenant(), remaining_bytes(stored), || batches.next()).await
        {
            if batch.count < import.count() && request.correlation.is_some() {
                if !head.headers.contains_key(ACCEPTED) {
                    let why = "too many for an asynchronous request; split the file";
                    return Refusal::attribute("readings", why).into();
                }
                // Another SCL has stored the request, and repeats it until it gets this response. A repeated batch has no
                // effect, so the request need not be stored here too.
                request.correlation = None;
            }
            set_batch(&mut request, &batch, &bytes);
            let mut response = self.handler.exchange(request.clone(), peer).await.response;
            if is_influx && response.status == StatusCode::NotFound {
                response = match self.create_container(&request, peer).await {
                    Ok(()) => self.handler.exchange(request.clone(), peer).await.response,
                    Err(failure) => *failure,
                };
            }
            if !matches!(response.status, StatusCode::Created | StatusCode::Ok) || response.retarget.is_some()
            {
                if stored > 0 {
                    response.info = format!(
                        "{}; the oldest {stored} readings are stored, and the request can be repeated",
                        response.info
                    );
                }
                return response;
            }
            stored += batch.count;
            // The response is 201 if any batch is new.
            outcome = outcome.filter(|earlier| earlier.status == StatusCode::Created).or(Some(response));
        }
        if let Some(response) = outcome {
            return with_receipt(response, receipt);
        }
        // InfluxDB clients test their settings with an empty write, before the container exists.
        let response = self.if_authorized(request.clone(), receipt.clone(), peer).await;
        if response.status != StatusCode::NotFound {
            return response;
        }
        match self.create_container(&request, peer).await {
            Ok(()) => self.if_authorized(request, receipt, peer).await,
            Err(failure) => *failure,
        }
    }

    /// Responds with the receipt that storing an upload would give.
    pub(super) async fn dry_run(
        &self,
        request: RequestPrimitive,
        upload: &Upload,
        import_options: Option<&str>,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let mut receipt = match upload {
            Upload::Batch(batch, _) => counts(batch.count, batch.span),
            Upload::File(import, original) => file_receipt(import, original.is_none()),
        };
        if let Upload::File(import, _) = upload
            && let Some(replaced @ 1..) = self.count_replaced(&request, import).await
        {
            receipt["replaced"] = replaced.into();
        }
        receipt["dryRun"] = true.into();
        if let Some(options) = import_options {
            receipt["importOptions"] = options.into();
        }
        self.if_authorized(request, receipt, peer).await
    }

    /// Responds with a receipt if the requester may store readings, without storing any.
    pub(super) async fn if_authorized(
        &self,
        request: RequestPrimitive,
        receipt: Value,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let body = Body::Malformed(Reason::DryRun.rejection());
        let response = self
            .handler
            .exchange(RequestPrimitive { body, correlation: None, ..request }, peer)
            .await
            .response;
        if Reason::DryRun.matches(&response.info) {
            with_receipt(ResponsePrimitive::status(StatusCode::Ok), receipt)
        } else {
            response
        }
    }

    /// Counts the stored readings to which the file gives other values or units. Returns `None` if the requester may not read
    /// them, or if too many lie in the file's time span.
    async fn count_replaced(&self, store: &RequestPrimitive, import: &Import) -> Option<usize> {
        let span = import.span()?;
        let selection = Selection {
            since: Some(span.first),
            until: Some(Timestamp(span.last.0 + 1)),
            limit: Some((2 * import.count() + COMPARED_SPARE) as u64),
            ..Selection::default()
        };
        let request = RequestPrimitive {
            reference_point: store.reference_point,
            ..RequestPrimitive::new(Method::Retrieve, store.target.clone(), store.requesting_entity.clone())
        };
        let lines =
            self.handler.readings(request, selection).await.ok().filter(|lines| lines.next.is_none())?;
        let count = |part: &Lines| match part {
            Lines::Readings(readings) => readings.iter().filter(|reading| import.replaces(reading)).count(),
            Lines::Summaries(_) => 0,
        };
        Some(lines.first.iter().map(count).sum())
    }
}

/// Replaces the response to a stored batch with its receipt. Other responses are unchanged.
pub(super) fn batch_receipt(response: ResponsePrimitive, batch: &NewBatch) -> ResponsePrimitive {
    let Body::Representation(instance) = &response.body else { return response };
    if instance.resource_type != ResourceType::ContentInstance {
        return response;
    }
    let span = batch.span.or_else(|| instance.datetime("creationTime").map(MeasuredSpan::at));
    with_receipt(response, counts(batch.count, span))
}

fn with_receipt(response: ResponsePrimitive, mut receipt: Value) -> ResponsePrimitive {
    if let Some(address) = &response.resource_uri {
        receipt["address"] = address.as_str().into();
    }
    ResponsePrimitive {
        body: Body::Raw { content_type: "application/json".to_owned(), bytes: format!("{receipt}\n").into() },
        etag: None,
        last_modified: None,
        ..response
    }
}

/// Returns the part of a receipt that every upload has.
fn counts(count: usize, span: Option<MeasuredSpan>) -> Value {
    let mut receipt = json!({ "readings": count });
    if let Some(span) = span.filter(|_| count > 0) {
        receipt["first"] = span.first.to_string().into();
        receipt["last"] = span.last.to_string().into();
    }
    receipt
}

fn file_receipt(import: &Import, is_converted: bool) -> Value {
    let report = import.report();
    let mut receipt = counts(import.count(), import.span());
    receipt["converted"] = is_converted.into();
    receipt["layout"] = report.layout.iter().map(|(property, value)| (*property, value.as_str())).collect();
    receipt["series"] = import.series().take(SERIES_MAX).collect();
    if !report.notes.is_empty() {
        receipt["notes"] = report.notes.clone().into();
    }
    receipt
}
