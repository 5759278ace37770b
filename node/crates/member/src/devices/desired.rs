//! Publishes the desired values of devices that are applications, and reads what they report (docs/fleet.md).
//!
//! A device is checked when it has had a contact, when an operator has changed it, and, while it is connected, when a
//! preset changes. After a failover the edges report their devices again, which repeats the checks.

use crate::{
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_broker::address;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode, Value};
use banyan_proto::v1::{self, BrokerStatus, PresetState, broker_operation, registry_operation::Kind};
use banyan_registry::{
    Protocol,
    documents::{self, DESIRED, REPORTED},
    presets::Presets,
    records, values,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of devices of a shard that one round checks, and that it checks concurrently.
const CHECKS_MAX: usize = 2_048;
const CONCURRENCY_MAX: usize = 16;
/// Number of documents that the container `desired` keeps.
const DOCUMENTS_KEPT: u64 = 10;

pub(super) async fn check(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    if !state.lock().has_applications() {
        return Ok(());
    }
    let presets = &router.presets().await?;
    let due = state.lock().take_unchecked(presets.version(), CHECKS_MAX);
    let check = |(name, has_reported): (String, bool)| async move {
        (check_device(router, shard, presets, &name, has_reported).await, name, has_reported)
    };
    let checks: Vec<_> = stream::iter(due).map(check).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let mut reports = Vec::new();
    let mut unfinished = Vec::new();
    for (result, name, has_reported) in checks {
        match result {
            Ok(None) => continue,
            Ok(Some(report)) => reports.push((name.clone(), Kind::Report(report))),
            Err(_) => _ = state.lock().unchecked.insert(name.clone(), true),
        }
        unfinished.push((name, has_reported));
    }
    let stored = router.apply_own(shard, reports).await;
    if stored.is_err() {
        state.lock().unchecked.extend(unfinished);
    }
    stored
}

/// Returns the changes to a device's record, if there are any.
async fn check_device(
    router: &RequestRouter,
    shard: &ShardHandle,
    presets: &Presets,
    name: &str,
    has_reported: bool,
) -> Result<Option<v1::DeviceReport>, ShardError> {
    let record = shard.peek_records(|view| records::device(view, name))?;
    let is_active =
        |record: &v1::DeviceRecord| !record.is_blocked && !Protocol::stored(&record.protocol).is_managed();
    let Some(before) = record.filter(is_active) else { return Ok(None) };
    let device = Device { router, shard, path: Protocol::Mqtt.path(name) };
    let mut record = before.clone();
    let mut report = v1::DeviceReport { protocol: record.protocol.clone(), ..v1::DeviceReport::default() };
    let is_pending =
        |desired: &[v1::DesiredValues]| desired.iter().any(|one| one.state() == PresetState::Pending);
    let mut desired = presets.desired(&record);
    if (has_reported || is_pending(&desired))
        && let Some(document) = device.latest(REPORTED).await?
        && let Some((facts, reported)) = documents::reported(&document, &desired)
    {
        facts.iter().for_each(|fact| values::set(&mut record.facts, fact.clone()));
        record.reported.clone_from(&reported);
        (report.facts, report.reported) = (facts, Some(v1::ReportedValues { values: reported }));
        desired = presets.desired(&record);
    }
    let (document, digest) = documents::desired(&desired);
    // The device may have deleted its application, and the document with it.
    if digest != record.published || is_pending(&desired) && device.latest(DESIRED).await?.is_none() {
        if !device.publish(document).await? {
            return Ok((record != before).then_some(report));
        }
        (record.published, report.published) = (digest, Some(digest));
    }
    Ok((record != before).then_some(report))
}

/// Requests on behalf of a device.
struct Device<'a> {
    router: &'a RequestRouter,
    shard: &'a ShardHandle,
    path: Path,
}

impl Device<'_> {
    fn entity(&self) -> String {
        self.shard.scl().address(&self.path)
    }

    /// Returns the newest content of one of the device's containers.
    async fn latest(&self, container: &str) -> Result<Option<Bytes>, ShardError> {
        let latest = self.path.child("containers").child(container).child("contentInstances").child("latest");
        let request = RequestPrimitive::new(Method::Retrieve, latest, Entity(self.entity()));
        let response = self.router.client().submit(request, Instant::now() + TIMEOUT).await;
        let response = response.ok().filter(|response| response.status != StatusCode::ServiceUnavailable);
        Ok(match response.ok_or(ShardError::busy("the device's application did not respond"))?.body {
            Body::Representation(instance) => match instance.get("content") {
                Some(Value::Content(content)) => Some(content.bytes.clone()),
                _ => None,
            },
            _ => None,
        })
    }

    /// Stores a document as the retained message on `desired`. Returns false if it is rejected.
    async fn publish(&self, document: String) -> Result<bool, ShardError> {
        let publish = v1::MqttPublish {
            address: address::join(self.path.segments().iter().map(String::as_str).chain([DESIRED])),
            entity: self.entity(),
            payload: document.into(),
            content_type: "application/json".to_owned(),
            is_retained: true,
            envelope: v1::MqttEnvelope { qos: 1, ..v1::MqttEnvelope::default() }.encode_to_vec().into(),
            creation: Some(v1::MqttCreation {
                instances_max: DOCUMENTS_KEPT,
                with_application: true,
                ..Default::default()
            }),
            ..v1::MqttPublish::default()
        };
        let operations = vec![broker_operation::Kind::Publish(Box::new(publish))];
        let written =
            timeout(TIMEOUT, self.router.client().write_batch(&self.path, operations, |_| ())).await;
        let result = written.ok().and_then(Result::ok).and_then(|mut results| results.pop());
        let result = result.ok_or(ShardError::busy("the device's application did not respond"))?;
        if result.status() != BrokerStatus::Done {
            tracing::warn!(device = %self.path, reason = result.reason, "failed to publish a device's desired values");
        }
        Ok(result.status() == BrokerStatus::Done)
    }
}
