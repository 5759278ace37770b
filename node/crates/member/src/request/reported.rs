//! Masks the secret values in a message to an application's container `reported`, before it enters the log
//! (docs/decisions/0145).
//!
//! The device's record is usually in another shard. If that shard does not respond, the client must retry.

use super::{Kind, RequestRouter, busy, pending, response_of};
use crate::directory::View;
use banyan_broker::address;
use banyan_client::{RequestError, internal::application_secrets};
use banyan_model::{Body, Method, Refusal, RequestPrimitive, StatusCode, Value};
use banyan_proto::{
    release::LaterFeature,
    v1::{self, answer::What, broker_operation::Kind as Operation},
};
use banyan_registry::{
    Protocol,
    documents::{self, REPORTED},
};
use bytes::Bytes;
use std::time::Instant;

/// A write that can have messages to `reported`.
pub(super) trait Reports: Send + 'static {
    /// Returns each such message with the name of its application. All belong to one application.
    fn reports(&mut self) -> impl Iterator<Item = (&str, &mut Bytes)>;
}

impl Reports for RequestPrimitive {
    fn reports(&mut self) -> impl Iterator<Item = (&str, &mut Bytes)> {
        let name = match self.target.segments() {
            [collection, name, _, container, ..]
                if self.method == Method::Create && container == REPORTED && collection == "applications" =>
            {
                Some(name.as_str())
            }
            _ => None,
        };
        let report = name.and_then(|name| Some((name, content(&mut self.body)?)));
        report.into_iter()
    }
}

fn content(body: &mut Body) -> Option<&mut Bytes> {
    match body {
        Body::Raw { bytes, .. } => Some(bytes),
        Body::Representation(instance) => instance.attributes.iter_mut().find_map(|(_, value)| match value {
            Value::Content(content) => Some(&mut content.bytes),
            _ => None,
        }),
        _ => None,
    }
}

impl Reports for v1::BrokerBatch {
    fn reports(&mut self) -> impl Iterator<Item = (&str, &mut Bytes)> {
        self.operations.iter_mut().filter_map(|operation| {
            let Some(Operation::Publish(publish)) = &mut operation.kind else { return None };
            let v1::MqttPublish { address, payload, .. } = &mut **publish;
            let mut names = address.ends_with(REPORTED).then(|| address::names(address))?;
            match [names.next(), names.next(), names.next(), names.next()] {
                [Some("applications"), Some(name), Some(REPORTED), None] => Some((name, payload)),
                _ => None,
            }
        })
    }
}

impl RequestRouter {
    /// Calls `proceed` with the write once it has no secrets, which is immediately unless it has a report.
    pub(super) fn with_masked_reports<W: Reports>(
        &self,
        mut write: W,
        deadline: Instant,
        answer: pending::Answer,
        proceed: impl FnOnce(&RequestRouter, W, pending::Answer) + Send + 'static,
    ) {
        let name = write.reports().next().map(|(name, _)| name.to_owned());
        let Some(name) = name.filter(|_| self.may_have_secret_values()) else {
            return proceed(self, write, answer);
        };
        let slot = Protocol::Mqtt.path(&name).slot();
        let Some(ticket) = self.register(slot, deadline, Kind::Write, answer) else { return };
        let router = self.clone();
        crate::task::spawn(async move {
            let opened = match application_secrets(&router.registry(), &name).await {
                Ok(opened) => opened,
                Err(error) => return ticket.answer(router.lookup_failure(error)),
            };
            for (_, message) in write.reports() {
                if let Some(masked) = documents::without_secrets(message, &opened) {
                    *message = masked.into();
                }
            }
            if Instant::now() >= deadline {
                let why = "the request's deadline passed while the node masked its secrets";
                return ticket.answer(busy(router.inner.config.retry_after, why));
            }
            proceed(&router, write, Box::new(|what| ticket.answer(what)));
        });
    }

    fn may_have_secret_values(&self) -> bool {
        let is_enabled = |view: &View| LaterFeature::FleetOperations.is_in(&view.state.features);
        self.has_registry() && self.inner.views.borrow().as_deref().is_some_and(is_enabled)
    }

    fn lookup_failure(&self, error: RequestError) -> What {
        match error {
            RequestError::Refused(why) => {
                let why = format!("cannot mask the secrets in a report: {why}");
                response_of(&Refusal::new(StatusCode::InternalServerError, why).into())
            }
            _ => busy(
                self.inner.config.retry_after,
                "cannot mask the secrets in a report: the device's shard did not respond",
            ),
        }
    }
}
