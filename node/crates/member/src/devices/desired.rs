//! Publishes the desired values of devices that are applications, and reads what they report (docs/fleet.md).
//!
//! A device is checked when it has had a contact, when an operator has changed it, and, while it is connected, when a
//! preset changes. After a failover the edges report their devices again, which repeats the checks.

use super::topics::{DeviceTopics, StoredMessage};
use crate::{
    request::{RegistryFailure, RequestRouter},
    subtree::{ShardError, ShardHandle},
};
use banyan_model::Timestamp;
use banyan_proto::{
    release::LaterFeature,
    v1::{self, DeviceEventCause, PresetState, registry_operation::Kind},
};
use banyan_registry::{
    Protocol,
    documents::{self, DESIRED, REPORTED},
    history,
    presets::Presets,
    records, values,
};
use futures_util::{StreamExt, stream};

/// Maximum number of devices of a shard that one round checks, and that it checks concurrently.
const CHECKS_MAX: usize = 2_048;
const CONCURRENCY_MAX: usize = 16;
/// Number of documents that the container `desired` keeps.
const DOCUMENTS_KEPT: u64 = 10;
/// Time before a device's newest report from which a new leader reads, because it does not know what its predecessor has read.
const REREAD_MS: i64 = 10 * 60_000;

/// What a check has found.
#[derive(Default)]
struct Findings {
    /// The changes to the device's record, if there are any.
    report: Option<v1::DeviceReport>,
    /// The messages on `reported` that were ignored.
    events: Vec<v1::DeviceEvent>,
    /// The time of the newest message that was read.
    reported_until: Option<Timestamp>,
}

pub(super) async fn check(router: &RequestRouter, shard: &ShardHandle) -> Result<(), RegistryFailure> {
    let state = router.leader_state(shard);
    if !state.lock().has_applications() {
        return Ok(());
    }
    let presets = &router.presets().await?;
    let due = state.lock().take_unchecked(presets.version(), CHECKS_MAX);
    let check = |(name, has_reported): (String, bool)| async move {
        (check_device(router, shard, presets, &name, has_reported).await, name)
    };
    let checks: Vec<_> = stream::iter(due).map(check).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let mut reports = Vec::new();
    let mut ignored = Vec::new();
    let mut read = Vec::new();
    for (result, name) in checks {
        let Ok(Findings { report, events, reported_until }) = result else {
            state.lock().unchecked.insert(name, true);
            continue;
        };
        read.extend(reported_until.map(|time| (name.clone(), time)));
        reports.extend(report.map(|report| (name.clone(), Kind::Report(report))));
        if !events.is_empty() {
            ignored.push(v1::DeviceEvents { name, is_managed: false, events });
        }
    }
    let changed: Vec<String> = reports.iter().map(|(name, _)| name.clone()).collect();
    if let Err(failure) = router.apply_own(shard, reports).await {
        state.lock().unchecked.extend(changed.into_iter().map(|name| (name, true)));
        return Err(failure);
    }
    read.into_iter().for_each(|(name, time)| state.lock().presence.set_reported_until(&name, time));
    router.add_events(shard, ignored).await
}

async fn check_device(
    router: &RequestRouter,
    shard: &ShardHandle,
    presets: &Presets,
    name: &str,
    has_reported: bool,
) -> Result<Findings, ShardError> {
    let record = shard.peek_records(|view| records::device(view, name))?;
    let is_active =
        |record: &v1::DeviceRecord| !record.is_blocked && !Protocol::stored(&record.protocol).is_managed();
    let mut findings = Findings::default();
    let Some(before) = record.filter(is_active) else { return Ok(findings) };
    let device = DeviceTopics { router, shard, path: Protocol::Mqtt.path(name) };
    let mut record = before.clone();
    let mut report = v1::DeviceReport { protocol: record.protocol.clone(), ..v1::DeviceReport::default() };
    let is_pending =
        |desired: &[v1::DesiredValues]| desired.iter().any(|one| one.state() == PresetState::Pending);
    let mut desired = presets.desired(&record);
    if has_reported || is_pending(&desired) {
        let reported_until = router.leader_state(shard).lock().presence.reported_until(name);
        for (time, document) in unread_reports(&device, reported_until).await? {
            findings.reported_until = Some(time);
            match documents::merge(&mut record, &document, &desired) {
                Ok(facts) => facts.into_iter().for_each(|fact| values::set(&mut report.facts, fact)),
                // An empty message only clears the retained one.
                Err(_) if document.is_empty() => {}
                Err(why) => {
                    history::add(
                        &mut findings.events,
                        history::event(DeviceEventCause::InvalidReport, &why, String::new(), time.0),
                    );
                }
            }
        }
        report.facts.iter().for_each(|fact| values::set_reported_fact(&mut record, fact.clone()));
        if !shard.group().uses_later(LaterFeature::FleetOperations) {
            record.reported_texts.clear();
        }
        report.reported = Some(v1::ReportedValues {
            values: record.reported.clone(),
            texts: record.reported_texts.clone(),
        });
        desired = presets.desired(&record);
    }
    let (document, digest) = documents::desired(&desired);
    // The device may have deleted its application, and the document with it.
    if (digest != record.published || is_pending(&desired) && device.latest(DESIRED).await?.is_none())
        && device.publish(DESIRED, vec![document], DOCUMENTS_KEPT).await?
    {
        (record.published, report.published) = (digest, Some(digest));
    }
    findings.report = (record != before).then_some(report);
    Ok(findings)
}

/// Returns the messages on `reported` after a time, and at least the newest one. Merging a message again changes nothing.
async fn unread_reports(
    device: &DeviceTopics<'_>,
    after: Option<Timestamp>,
) -> Result<Vec<StoredMessage>, ShardError> {
    let mut latest = None;
    let after = match after {
        Some(after) => after,
        None => match device.latest(REPORTED).await? {
            Some(message) => Timestamp(latest.insert(message).0.0 - REREAD_MS),
            None => return Ok(Vec::new()),
        },
    };
    match (device.after(REPORTED, after).await?, latest) {
        (messages, _) if !messages.is_empty() => Ok(messages),
        (_, Some(latest)) => Ok(vec![latest]),
        _ => Ok(device.latest(REPORTED).await?.into_iter().collect()),
    }
}
