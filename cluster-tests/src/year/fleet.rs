//! The devices and the gateway's meter: who reports, and who is replaced or resold on which day.

use banyan_testkit::wait::eventually;
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::time::timeout;

use super::device::{CYCLE, Device};
use super::ledger::{Ledger, Value};
use super::site::{Site, days_behind, wait_for_clock};
use crate::body::{self, permission};
use crate::reference::{Client, GATEWAY_BASE, TIMEOUT};

const SCL: &str = "/m2m/scls/gw-1";
/// The meter's container at the gateway, and its copy in the cluster.
const ORIGINAL: &str = "/m2m/applications/meter/containers/power";
const COPY: &str = "/m2m/scls/gw-1/containers/power";

pub(super) struct Fleet {
    devices: Vec<Device>,
    meter: Client,
    /// The values that the gateway has acknowledged but not forwarded yet.
    at_gateway: Vec<Value>,
    /// The number of additions, deletions and rotations so far.
    pub(super) changes: u32,
}

impl Fleet {
    pub(super) async fn new(site: &Site) -> Fleet {
        let devices = stream::iter(0..site.options.devices).map(|slot| Device::add(site, slot, 0));
        Fleet {
            devices: devices.buffered(concurrency(site)).collect().await,
            meter: set_up_meter(site).await,
            at_gateway: Vec::new(),
            changes: site.options.devices,
        }
    }

    /// Lets every device report, and returns the values that have arrived in the cluster.
    pub(super) async fn report(&mut self, site: &Site, ledger: &mut Ledger) -> Vec<Value> {
        let Fleet { devices, meter, at_gateway, changes } = self;
        for device in devices.iter() {
            *changes += u32::from(is_rotated(site, device));
            if successor(site, device).is_some() {
                *changes += 2;
                ledger.forget(&device.containers());
            }
        }
        let reports = stream::iter(devices).map(|device| Box::pin(pass_day(site, device)));
        let (mut values, forwarded) = tokio::join!(
            reports.buffer_unordered(concurrency(site)).concat(),
            measure(site, meter, at_gateway)
        );
        values.extend(forwarded);
        values
    }

    pub(super) async fn audit(&self, site: &Site) {
        stream::iter(&self.devices).for_each_concurrent(concurrency(site), |device| device.audit(site)).await;
    }

    /// Returns the number of names that the gateway and all past and present devices have had.
    pub(super) fn names(&self) -> u32 {
        1 + self.devices.iter().map(|device| device.generation + 1).sum::<u32>()
    }

    /// Discards the DTLS sessions, which do not survive a restart of their edge.
    pub(super) fn disconnect(&mut self) {
        self.devices.iter_mut().for_each(|device| device.session = None);
    }
}

/// Returns the number of devices that are active concurrently. Daily reports are spread out, and do not arrive as one burst.
fn concurrency(site: &Site) -> usize {
    (site.options.devices as usize / 32).clamp(6, 64)
}

/// Deletions and rotations wait for the edges in real time, so they share one day of each cycle.
fn is_service_day(site: &Site) -> bool {
    site.day % CYCLE == 4
}

/// Returns the generation of the device that takes over the slot today: the next for a replacement, the same for a resale.
/// Only the first slots have a turnover, because a deletion would hide what accumulates in an old device.
fn successor(site: &Site, device: &Device) -> Option<u32> {
    let is_due = device.slot < CYCLE * site.options.devices.div_ceil(500) && is_service_day(site);
    is_due.then(|| device.generation + (site.day / CYCLE + device.slot) % 2)
}

fn is_rotated(site: &Site, device: &Device) -> bool {
    let turn = site.day / CYCLE + device.slot / CYCLE;
    is_service_day(site) && turn.is_multiple_of(site.options.days.div_ceil(4 * CYCLE))
}

async fn pass_day(site: &Site, device: &mut Device) -> Vec<Value> {
    if let Some(generation) = successor(site, device) {
        device.delete(site).await;
        *device = Device::add(site, device.slot, generation).await;
    }
    let report = timeout(TIMEOUT, device.report(site)).await.unwrap_or_else(|error| Err(error.into()));
    let values = report.unwrap_or_else(|error| panic!("day {}: {}: {error:?}", site.day, device.name));
    if is_rotated(site, device) {
        device.rotate_secret(site).await;
    }
    values
}

async fn set_up_meter(site: &Site) -> Client {
    let writer = permission("meter", &["CREATE"], &[&format!("{GATEWAY_BASE}/applications/meter")]);
    let right =
        body::access_right(Some("meter"), &[writer], &[permission("own", &["READ", "WRITE"], &[SCL])]);
    site.administrator.post(&format!("{SCL}/accessRights"), right).await.expect(201);
    let mut container = json!({"container": {"id": "power", "maxInstanceAge": site.retention()}});
    let meter = site.installation.gateway_application("meter");
    meter.register("meter", &[]).await;
    meter.post("/m2m/applications/meter/containers", &container).await.expect(201);
    container["container"]["accessRightID"] = format!("{SCL}/accessRights/meter").into();
    site.administrator.post(&format!("{SCL}/containers"), container).await.expect(201);
    let contact = site.installation.base().replace("/m2m", &format!("{COPY}/contentInstances"));
    let subscriptions = format!("{ORIGINAL}/contentInstances/subscriptions");
    meter.post(&subscriptions, body::subscription("copy", &contact)).await.expect(201);
    meter
}

/// Stores a value at the gateway. Unless the gateway is cut off, waits for the copy and returns the forwarded values.
async fn measure(site: &Site, meter: &Client, at_gateway: &mut Vec<Value>) -> Vec<Value> {
    let gateway = &site.installation.gateway;
    if !site.is_gateway_cut_off {
        wait_for_clock(gateway).await;
    }
    // A copy keeps the creationTime from the gateway's clock, and its retention starts then.
    let day = site.day - days_behind(gateway).await;
    let value = Value { day, ..Value::new(COPY.to_owned(), site.day, site.options.devices) };
    let content = value.content.clone();
    meter.post(&format!("{ORIGINAL}/readings"), &content).await.expect(201);
    at_gateway.push(value);
    if site.is_gateway_cut_off {
        return Vec::new();
    }
    eventually(TIMEOUT, async || {
        let newest =
            site.administrator.get(&format!("{COPY}/readings?newest=1&format=csv")).await.expect(200);
        if newest.text().contains(&content) {
            Ok(())
        } else {
            Err(format!("the gateway has not forwarded {content}"))
        }
    })
    .await;
    std::mem::take(at_gateway)
}
