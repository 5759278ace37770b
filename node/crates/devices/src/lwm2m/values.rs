//! Stores the values of a device as readings in the containers of its scl.

use super::{LwM2m, device::Device, presets::mask_secrets, record::Record};
use crate::common::stored::check_status;
use banyan_client::as_one_request;
use banyan_http::request::readings::store_senml;
use banyan_management::lwm2m::{Container, Entry, ResourcePath, Resources, Value as DeviceValue};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode, Value,
};
use serde::Serialize;
use serde_json::Number;
use std::{collections::BTreeMap, slice, sync::Arc};

/// Maximum number of containers that one message writes to.
const CONTAINERS_MAX: usize = 64;
/// The resource with a sensor's unit, and the resources that have this unit: the value, its extremes and its range.
pub(super) const SENSOR_UNIT: u16 = 5_701;
const SENSOR_VALUES: [u16; 5] = [5_700, 5_601, 5_602, 5_603, 5_604];
/// Maximum number of object instances whose units are remembered.
const UNITS_MAX: usize = 256;
const UNIT_BYTES_MAX: usize = 32;
/// SenML times below this number are relative to now (RFC 8428 4.5.3).
const ABSOLUTE_FROM: f64 = (1 << 28) as f64;

/// The reason why a value can never be stored.
pub(super) type Rejection = String;

/// A SenML record.
#[derive(Default, Serialize)]
struct Reading {
    n: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    t: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    u: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    v: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    vb: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    vs: Option<String>,
}

impl LwM2m {
    /// Stores values, and returns the reasons for those that it rejects. After an error, the device may retry. Calls
    /// with the same `number` store the values once.
    pub(super) async fn store_values(
        &self,
        device: &Device,
        resources: &Resources,
        mut entries: Vec<Entry>,
        number: Option<u64>,
    ) -> Result<Vec<Rejection>, String> {
        let profile = Arc::clone(&device.contact.lock().profile);
        mask_secrets(&profile, &mut entries);
        self.remember_units(device, &entries).await?;
        add_units(&mut entries, &device.record());
        let mut rejected = Vec::new();
        let mut containers = BTreeMap::<String, Vec<Reading>>::new();
        for entry in entries {
            match reading(resources, entry, profile.names_readings) {
                Ok((container, reading)) => containers.entry(container).or_default().push(reading),
                Err(why) => rejected.push(why),
            }
        }
        if containers.len() > CONTAINERS_MAX {
            return Ok(vec![format!("the message has values for more than {CONTAINERS_MAX} containers")]);
        }
        // An attached device has no containers, so it uses its gateway's, prefixed with its name.
        let scl = Path::from_segments(device.path.segments()[..2].to_vec());
        let prefix = device.path.segments().get(3).map(|name| format!("{name}-")).unwrap_or_default();
        let tree = self.tree();
        let mut has_stored = false;
        for (name, readings) in containers {
            let container = scl.child("containers").child(prefix.clone() + &name);
            let Some(request) = self.valid_batch(&container, readings, &mut rejected) else { continue };
            let mut response = as_one_request(number, tree.send(request.clone())).await?;
            if response.status == StatusCode::NotFound {
                Box::pin(self.create_container(&device.path, &scl, &container)).await?;
                response = as_one_request(number, tree.send(request)).await?;
            }
            match check_status(&response) {
                Ok(()) => has_stored = true,
                Err(why) if is_permanent(response.status) => rejected.push(format!("{name}: {why}")),
                Err(why) => return Err(why),
            }
        }
        if has_stored {
            self.metrics.lwm2m.values.inc();
        }
        Ok(rejected)
    }

    /// Stores the sensor units among some values in the registration, for later values that arrive without them.
    pub(super) async fn remember_units(&self, device: &Device, entries: &[Entry]) -> Result<(), String> {
        let units: BTreeMap<_, _> = entries.iter().filter_map(reported_unit).collect();
        if units.iter().all(|(instance, unit)| known_unit(&device.record(), *instance) == Some(unit)) {
            return Ok(());
        }
        let remember = |record: &mut Record| {
            let known = Arc::make_mut(&mut record.units);
            known.retain(|(instance, _)| !units.contains_key(instance));
            known.extend(units.iter().map(|(instance, unit)| (*instance, (*unit).to_owned())));
            known.drain(..known.len().saturating_sub(UNITS_MAX));
            true
        };
        Box::pin(self.edit_record(device, remember)).await.map(drop)
    }

    /// Returns the request that stores the valid ones among some readings, and adds the others to `rejected`.
    fn valid_batch(
        &self,
        container: &Path,
        mut readings: Vec<Reading>,
        rejected: &mut Vec<Rejection>,
    ) -> Option<RequestPrimitive> {
        let batch = |readings: &[Reading]| {
            let senml = serde_json::to_vec(readings).expect("a reading has only numbers and text");
            store_senml(container, Entity(self.scl.base.clone()), &senml.into())
        };
        batch(&readings).ok().or_else(|| {
            let mut check = |readings: &[Reading]| {
                let name = &readings.first()?.n;
                batch(readings).map_err(|refusal| rejected.push(format!("{name}: {}", refusal.info))).ok()
            };
            readings.retain(|reading| check(slice::from_ref(reading)).is_some());
            check(&readings)
        })
    }

    /// Creates a container for the values of a device. Without an accessRightID, it inherits that of the device's scl.
    /// The gateway of an attached device need not be a managed device, so its accessRightID is copied.
    async fn create_container(&self, device: &Path, scl: &Path, path: &Path) -> Result<(), String> {
        let tree = self.tree();
        let mut container = Representation::new(ResourceType::Container);
        container.set("id", Value::Text(path.name().unwrap_or_default().to_owned()));
        if device != scl
            && let Body::Representation(scl) =
                tree.send_request(Method::Retrieve, scl, Body::None).await?.body
            && let Some(right) = scl.get("accessRightID")
        {
            container.set("accessRightID", right.clone());
        }
        let response = tree
            .send_request(Method::Create, &scl.child("containers"), Body::Representation(container))
            .await?;
        if response.status == StatusCode::Conflict { Ok(()) } else { check_status(&response) }
    }
}

pub(super) fn has_own_time(entry: &Entry) -> bool {
    entry.time.is_some_and(|time| time >= ABSOLUTE_FROM)
}

/// Returns the object instance whose [`SENSOR_UNIT`] applies to a resource.
pub(super) fn sensor_of(path: &ResourcePath) -> Option<[u16; 2]> {
    match *path.ids() {
        [object, instance, resource, ..] if SENSOR_VALUES.contains(&resource) => Some([object, instance]),
        _ => None,
    }
}

/// Gives sensor values the unit that the device has reported for the same time, or else its last one.
pub(super) fn add_units(entries: &mut [Entry], record: &Record) {
    let time = |entry: &Entry| entry.time.map(f64::to_bits);
    let unit = |entry| reported_unit(entry).map(|(sensor, unit)| ((sensor, time(entry)), unit.to_owned()));
    let units: BTreeMap<_, _> = entries.iter().filter_map(unit).collect();
    for entry in entries.iter_mut().filter(|entry| entry.unit.is_none()) {
        let Some(sensor) = sensor_of(&entry.path) else { continue };
        let unit = units.get(&(sensor, time(entry))).map(String::as_str);
        entry.unit = unit.or_else(|| known_unit(record, sensor)).map(str::to_owned);
    }
}

fn reported_unit(entry: &Entry) -> Option<([u16; 2], &str)> {
    let (&[object, instance, SENSOR_UNIT], DeviceValue::Text(unit)) = (entry.path.ids(), &entry.value) else {
        return None;
    };
    // Some devices include the terminator of a C string.
    let unit = unit.trim_end_matches('\0');
    (1..=UNIT_BYTES_MAX).contains(&unit.len()).then_some(([object, instance], unit))
}

fn known_unit(record: &Record, sensor: [u16; 2]) -> Option<&str> {
    record.units.iter().find(|(instance, _)| *instance == sensor).map(|(_, unit)| unit.as_str())
}

/// Converts a value to a reading, and returns it with the name of its container.
fn reading(
    resources: &Resources,
    entry: Entry,
    names_readings: bool,
) -> Result<(String, Reading), Rejection> {
    let Entry { path, value, time, unit } = entry;
    let Container { name: container, reading: mut name, unit: usual_unit } =
        resources.container(&path).ok_or_else(|| format!("{path}: not the path of a resource"))?;
    if names_readings
        && path.parameter().as_ref() == Some(&name)
        && let Some(definition) = resources.definition(&path)
    {
        // The id stays in the name, because an object may have two resources with the same name.
        let words = definition.name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        name = words.chain([name.as_str()]).collect::<Vec<_>>().join("-").to_lowercase();
    }
    let mut reading = Reading { n: name, t: time, u: unit.or(usual_unit), ..Reading::default() };
    match value {
        DeviceValue::Integer(number) => reading.v = Some(number.into()),
        DeviceValue::Float(number) if number.is_finite() => reading.v = Number::from_f64(number),
        DeviceValue::Boolean(value) => reading.vb = Some(value),
        value => reading.vs = Some(value.to_string()),
    }
    Ok((container, reading))
}

/// Returns true if the tree would reject the same values again.
fn is_permanent(status: StatusCode) -> bool {
    use StatusCode::{BadRequest, Conflict, Forbidden, MethodNotAllowed, PayloadTooLarge, PermissionDenied};
    matches!(
        status,
        BadRequest | Conflict | Forbidden | MethodNotAllowed | PayloadTooLarge | PermissionDenied
    )
}
