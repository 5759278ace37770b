//! Stores the lines of an InfluxDB write in their containers, and reports those that are dropped (docs/decisions/0137).

use super::Binding;
use crate::{Handler, http_status, identity::Identity, request::upload::Parameters};
use banyan_codec::{
    internal::{DroppedLines, InfluxWrite, LineGroup},
    readings::import::Import,
};
use banyan_model::{Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, readings::READINGS};
use banyan_net::{Peer, Share};
use banyan_program::internal::process_in_turn;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::request::Parts;
use serde_json::json;

/// Number of containers that one request writes to concurrently.
const CONCURRENT_MAX: usize = 16;

impl<H: Handler, I: Identity> Binding<H, I> {
    /// Stores line protocol. `request` is the CREATE at the readings of the bucket's container, without its body.
    pub(super) async fn write_lines(
        &self,
        request: RequestPrimitive,
        (bytes, parameters): (Bytes, Box<Parameters>),
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let memory = self.memory(self.tenant(peer, &request.requesting_entity));
        let mut share = Share::default();
        let exhausted = || {
            self.refused.bodies.inc();
            crate::memory::exhausted()
        };
        if memory.grow(&mut share, bytes.len()).is_err() {
            return exhausted();
        }
        let tag = match self.container_tag(&request, peer).await {
            Ok(tag) => tag,
            Err(failure) => return *failure,
        };
        let read = || InfluxWrite::read(&bytes, tag.as_deref(), &parameters.options, parameters.now);
        let InfluxWrite { groups, dropped, name_bytes } =
            match process_in_turn(memory.tenant(), bytes.len(), read).await {
                Ok(write) => write,
                Err(refusal) => return refusal.into(),
            };
        // `Binding::import` reserves the memory of the groups that are being stored.
        let waiting = groups
            .iter()
            .skip(CONCURRENT_MAX)
            .map(|group| group.import.count() * super::import::READING_BYTES);
        if memory.grow(&mut share, name_bytes + size_of_val(&groups[..]) + waiting.sum::<usize>()).is_err() {
            return exhausted();
        }
        match (tag, &groups[..]) {
            (None, [group]) => {
                let response = self.import(request, &group.import, None, head, peer).await;
                if is_stored(&response) { outcome(dropped, true) } else { response }
            }
            // Clients test their settings with an empty write.
            (None, []) if dropped.count == 0 => {
                match Import::read_line_protocol(&[], &parameters.options, parameters.now) {
                    Ok(empty) => self.import(request, &empty, None, head, peer).await,
                    Err(refusal) => refusal.into(),
                }
            }
            _ => self.write_groups(&request, &groups, dropped, head, peer).await,
        }
    }

    /// Returns the tag in a bucket such as `fleet/{meter}`.
    async fn container_tag(
        &self,
        request: &RequestPrimitive,
        peer: &Peer,
    ) -> Result<Option<String>, Box<ResponsePrimitive>> {
        let container = request.target.parent().unwrap_or_default();
        let tag = container.name().and_then(|name| name.strip_prefix('{')?.strip_suffix('}'));
        let Some(tag) = tag.filter(|tag| !tag.is_empty()) else { return Ok(None) };
        // Release 0.4.0 took the braces literally, and a container that it has created keeps receiving the lines.
        let literal = self.if_authorized(request.clone(), json!({}), peer).await;
        if is_temporary(&literal) {
            return Err(Box::new(literal));
        }
        Ok((literal.status != StatusCode::Ok).then(|| tag.to_owned()))
    }

    /// Stores each group in the container that its tag names. A container that rejects its lines does not affect the others.
    async fn write_groups(
        &self,
        bucket: &RequestPrimitive,
        groups: &[LineGroup],
        mut dropped: DroppedLines,
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let write = |at: usize| async move { (at, self.write_group(bucket, &groups[at], head, peer).await) };
        let mut responses = stream::iter(0..groups.len()).map(write).buffered(CONCURRENT_MAX);
        let mut has_stored = false;
        while let Some((at, response)) = responses.next().await {
            if is_temporary(&response) {
                return response;
            }
            let LineGroup { tag_value, lines, .. } = &groups[at];
            if is_stored(&response) {
                has_stored = true;
            } else {
                let status = if response.retarget.is_some() { StatusCode::NotFound } else { response.status };
                let name: String = tag_value.chars().take(64).collect();
                dropped
                    .add(*lines, || Refusal::new(status, format!("container {name:?}: {}", response.info)));
            }
        }
        outcome(dropped, has_stored)
    }

    async fn write_group(
        &self,
        bucket: &RequestPrimitive,
        group: &LineGroup,
        head: &Parts,
        peer: &Peer,
    ) -> ResponsePrimitive {
        let collection = bucket.target.parent().and_then(|container| container.parent()).unwrap_or_default();
        let target = collection.child(&group.tag_value).child(READINGS);
        if !target.is_sound() {
            return Refusal::new(StatusCode::BadRequest, "not a valid name").into();
        }
        self.import(RequestPrimitive { target, ..bucket.clone() }, &group.import, None, head, peer).await
    }
}

fn is_stored(response: &ResponsePrimitive) -> bool {
    matches!(response.status, StatusCode::Ok | StatusCode::Created) && response.retarget.is_none()
}

/// Returns true if the client must repeat the whole request.
fn is_temporary(response: &ResponsePrimitive) -> bool {
    http_status(response.status).is_server_error() || response.status == StatusCode::RequestTimeout
}

/// Clients recognize a partial write by its text, and do not repeat it.
fn outcome(dropped: DroppedLines, has_stored: bool) -> ResponsePrimitive {
    match dropped.first {
        None => ResponsePrimitive::status(StatusCode::Ok),
        Some(first) if has_stored => Refusal::new(
            StatusCode::BadRequest,
            format!("partial write: {} dropped={}", first.info, dropped.count),
        )
        .into(),
        Some(first) => first.into(),
    }
}
