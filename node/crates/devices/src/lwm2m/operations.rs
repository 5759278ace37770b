//! The operations that an application requests with a command (LwM2M 1.2 Core 6.3, 6.4).

use super::{
    commands::{Arguments, Results},
    negotiation::links,
    presets::mask_secrets,
    requester::{Reply, SessionError, accepted, invalid, printable, unknown_outcome},
    session::Lwm2mSession,
    values::add_units,
};
use banyan_coap::protocol::{Code, TEXT, option};
use banyan_management::{
    common::Fault,
    lwm2m::{Decoded, Entry, Format, ResourcePath},
};
use banyan_registry::{
    commands::RESULT_BYTES_MAX,
    profile::{PATHS_MAX, attribute},
};
use serde_json::{Map, Value as Json};
use std::{ops::RangeInclusive, sync::Arc};

/// An operation with valid arguments.
pub(super) enum Operation {
    Read(Vec<ResourcePath>),
    /// The path, and the depth.
    Discover(ResourcePath, Option<u8>),
    /// The paths, and the query with their attributes.
    Observe(Vec<ResourcePath>, String),
    Cancel(Vec<ResourcePath>),
    Attributes(ResourcePath, String),
    /// The values, and the object instance or resource that they replace as a whole.
    Write(Vec<(String, String)>, Option<ResourcePath>),
    Create(ResourcePath, Vec<(String, String)>),
    Delete(ResourcePath),
    /// The resource, and its arguments.
    Execute(ResourcePath, Option<String>),
}

/// A value as it is shown to users.
pub(super) struct NamedValue {
    pub(super) path: ResourcePath,
    pub(super) text: String,
    pub(super) name: Option<String>,
    pub(super) unit: Option<String>,
}

impl Operation {
    /// Parses the arguments of the command with this name.
    pub(super) fn parse(name: &str, mut arguments: Arguments) -> Result<Operation, Fault> {
        let text = arguments.take("path").unwrap_or_default();
        let one = |lengths, example| path("path", &text, lengths, example);
        let operation = match name {
            "read" => Operation::Read(paths(&text)?),
            "cancel" => Operation::Cancel(paths(&text)?),
            "delete" => Operation::Delete(one(2..=4, "/3303/1")?),
            "discover" => {
                let depth = |text: String| {
                    text.parse()
                        .ok()
                        .filter(|depth| *depth <= 3)
                        .ok_or_else(|| invalid("depth: expected 0 to 3"))
                };
                Operation::Discover(one(1..=3, "/3303")?, arguments.take("depth").map(depth).transpose()?)
            }
            "observe" => return Ok(Operation::Observe(paths(&text)?, query(&arguments)?)),
            "attributes" if arguments.0.is_empty() => {
                return Err(invalid("expected attributes, such as pmin=60"));
            }
            "attributes" => return Ok(Operation::Attributes(one(1..=4, "/3303/0")?, query(&arguments)?)),
            "write" if arguments.0.is_empty() => {
                return Err(invalid("expected values, such as /3303/0/5750=roof"));
            }
            "write" if !text.is_empty() => {
                return Err(invalid("path: not an argument of write; give values as /3303/0/5750=roof"));
            }
            "write" => {
                let replaced = arguments.take("replace").map(|text| path("replace", &text, 2..=3, "/3303/0"));
                return Ok(Operation::Write(arguments.0, replaced.transpose()?));
            }
            "create" => return Ok(Operation::Create(one(1..=2, "/3303 or /3303/1")?, arguments.0)),
            _ => return Err(invalid("this command is not supported for LwM2M devices")),
        };
        arguments.reject_rest().map(|()| operation)
    }

    /// Returns the Execute of the argument `resource`, or else of a command's usual resource.
    pub(super) fn execute(usual: &str, mut arguments: Arguments) -> Result<Operation, Fault> {
        // The other commands call this argument `path`.
        let resource = arguments.take("resource").or_else(|| arguments.take("path"));
        let resource = path("resource", resource.as_deref().unwrap_or(usual), 3..=3, usual)?;
        let operation = Operation::Execute(resource, arguments.take("arguments"));
        arguments.reject_rest().map(|()| operation)
    }

    /// Returns true if the operation may be sent again after its response was lost.
    pub(super) fn is_repeatable(&self) -> bool {
        !matches!(self, Operation::Create(..) | Operation::Delete(_) | Operation::Execute(..))
    }

    /// Returns true if the operation restarts the device.
    pub(super) fn is_restart(&self) -> bool {
        matches!(self, Operation::Execute(path, _) if matches!(path.ids(), [3, 0, 4 | 5]))
    }
}

impl Lwm2mSession<'_> {
    pub(super) async fn operate(&mut self, operation: &Operation) -> Reply<Results> {
        let mut results = Vec::new();
        match operation {
            Operation::Read(paths) => {
                let decoded = accepted!(self.requester.read_all(paths).await?);
                results = accepted!(self.values_result(decoded));
            }
            Operation::Observe(paths, query) => {
                let decoded = accepted!(self.start_observation(paths, query.clone()).await?);
                // The values are also in their containers, so the command succeeds even if they do not fit here.
                results = self.values_result(decoded).unwrap_or_else(|fault| vec![("omitted", fault.text)]);
            }
            Operation::Discover(path, depth) => {
                results.push((
                    "links",
                    accepted!(self.requester.discover(path, *depth).await?.and_then(limited)),
                ));
            }
            Operation::Cancel(paths) => accepted!(self.cancel_observation(paths).await?),
            Operation::Attributes(path, query) => {
                accepted!(self.requester.write_attributes(path, query).await?)
            }
            Operation::Write(values, replaced) => {
                let entries = accepted!(self.entries("", values));
                match replaced {
                    Some(path) => {
                        drop(accepted!(self.requester.send_values(Code::PUT, path, &entries).await?))
                    }
                    None => accepted!(self.requester.write(&entries).await?),
                }
                self.follow_lifetime(&entries).await?;
                self.refresh_objects();
            }
            Operation::Create(path, values) => {
                results.push(("path", accepted!(self.create(path, values).await?).to_string()));
            }
            Operation::Delete(path) => accepted!(self.delete(path).await?),
            Operation::Execute(path, arguments) => {
                let mut request = self.requester.message(Code::POST, path);
                if let Some(arguments) = arguments {
                    request.set_number(option::CONTENT_FORMAT, TEXT);
                    request.payload = arguments.clone().into();
                }
                accepted!(self.requester.send(request).await?);
            }
        }
        Ok(Ok(results))
    }

    /// Creates an object instance, and returns its path. If `target` is an object, the device chooses the id if it can.
    pub(super) async fn create(
        &mut self,
        target: &ResourcePath,
        values: &[(String, String)],
    ) -> Reply<ResourcePath> {
        let object = ResourcePath::of(&target.ids()[..1]);
        let registration = &self.record.registration;
        let free = || (0..u16::MAX).find(|id| !registration.has(object.child(*id).ids()));
        let mut instance = object.child(target.ids().get(1).copied().or_else(free).unwrap_or_default());
        let entries = accepted!(self.entries(&format!("{instance}/"), values));
        accepted!(self.requester.check_types(&entries));
        let request = self.requester.message(Code::POST, &object);
        let mut chosen_by_device = None;
        if *target == object {
            // Only TLV can omit the id. Zephyr, and devices without TLV, reject this request.
            let request =
                accepted!(self.requester.with_values(request.clone(), Format::Tlv, &instance, &entries));
            chosen_by_device = self.requester.send(request).await?.ok();
        }
        match chosen_by_device.map(|response| response.texts(option::LOCATION_PATH).pop()?.parse().ok()) {
            Some(Some(id)) => instance = object.child(id),
            Some(None) => instance = accepted!(self.find_new_instance(&object).await?),
            None if entries.is_empty() => {
                // An object instance in TLV, with a 16-bit id and no content.
                let [high, low] = instance.ids()[1].to_be_bytes();
                let mut request = request;
                request.set_number(option::CONTENT_FORMAT, Format::Tlv.number());
                request.payload = vec![0b0010_0000, high, low].into();
                accepted!(self.requester.send(request).await?);
            }
            None => drop(accepted!(self.requester.send_values(Code::POST, &object, &entries).await?)),
        }
        self.record_instance(&instance, true).await?;
        Ok(Ok(instance))
    }

    pub(super) async fn delete(&mut self, path: &ResourcePath) -> Reply<()> {
        accepted!(self.requester.call(Code::DELETE, path).await?);
        self.record_instance(path, false).await.map(Ok)
    }

    /// Updates the registration if a lifetime is among the written values, because not every device sends an Update then.
    pub(super) async fn follow_lifetime(&mut self, written: &[Entry]) -> Result<(), SessionError> {
        let lifetime = written.iter().find(|entry| matches!(entry.path.ids(), [1, _, 1]));
        let Some(seconds) = lifetime.and_then(|entry| entry.value.to_string().parse().ok()) else {
            return Ok(());
        };
        self.save_record(|record| Arc::make_mut(&mut record.registration).lifetime = seconds).await
    }

    /// Adds the names and units to values, and masks the secret ones.
    pub(super) fn named(&self, mut entries: Vec<Entry>) -> Vec<NamedValue> {
        mask_secrets(&self.requester.profile, &mut entries);
        add_units(&mut entries, &self.device.record());
        let named = |Entry { path, value, unit, .. }| {
            let definition = self.requester.resources.definition(&path);
            let name = definition.map(|definition| definition.name.clone()).filter(|name| !name.is_empty());
            let unit = unit.or_else(|| self.requester.resources.container(&path)?.unit);
            NamedValue { path, text: value.to_string(), name, unit }
        };
        entries.into_iter().map(named).collect()
    }

    /// Returns the instance that a device has created without reporting its id.
    async fn find_new_instance(&mut self, object: &ResourcePath) -> Reply<ResourcePath> {
        let text = self.requester.discover(object, None).await?.unwrap_or_default();
        let instances = links(&self.requester.root, &text)
            .filter_map(|(path, _)| path.ids().get(..2).map(ResourcePath::of));
        let mut new: Vec<_> = instances.filter(|path| !self.record.registration.has(path.ids())).collect();
        new.dedup();
        Ok(match &new[..] {
            [instance] => Ok(instance.clone()),
            _ => Err(unknown_outcome(
                "the device created an instance without reporting its id; specify the id",
            )),
        })
    }

    /// Updates the registered objects, because not every device sends an Update after a Create or a Delete.
    async fn record_instance(&mut self, instance: &ResourcePath, exists: bool) -> Result<(), SessionError> {
        self.refresh_objects();
        self.save_record(|record| {
            let objects = &mut Arc::make_mut(&mut record.registration).objects;
            objects.retain(|other| other != instance);
            objects.extend(exists.then(|| instance.clone()));
        })
        .await
    }

    /// Requests another session, which updates the mirrors and the observations.
    fn refresh_objects(&self) {
        let mut contact = self.device.contact.lock();
        contact.needs.objects = true;
        contact.has_tasks = true;
    }

    fn entries(&self, prefix: &str, values: &[(String, String)]) -> Result<Vec<Entry>, Fault> {
        values.iter().map(|(name, text)| self.requester.entry(&format!("{prefix}{name}"), text)).collect()
    }

    fn values_result(&self, decoded: Decoded) -> Result<Results, Fault> {
        if let ([], [why, ..]) = (&decoded.entries[..], &decoded.rejected[..]) {
            return Err(invalid(why));
        }
        let json = |NamedValue { path, text, name, unit }| {
            let fields =
                [("path", Some(path.to_string())), ("value", Some(text)), ("name", name), ("unit", unit)];
            fields
                .into_iter()
                .filter_map(|(key, text)| Some((key.to_owned(), text?.into())))
                .collect::<Map<_, _>>()
        };
        let values: Json = self.named(decoded.entries).into_iter().map(json).collect();
        let mut results = vec![("values", limited(printable(&values.to_string()))?)];
        results.extend(decoded.rejected.first().map(|why| {
            ("omitted", printable(&format!("{} invalid; the first: {why}", decoded.rejected.len())))
        }));
        Ok(results)
    }
}

fn limited(result: String) -> Result<String, Fault> {
    if result.len() <= RESULT_BYTES_MAX {
        return Ok(result);
    }
    Err(invalid(format!("the result exceeds {} KiB; use a longer path", RESULT_BYTES_MAX >> 10)))
}

fn path(
    argument: &str,
    text: &str,
    lengths: RangeInclusive<usize>,
    example: &str,
) -> Result<ResourcePath, Fault> {
    let path = ResourcePath::parse(text).filter(|path| lengths.contains(&path.ids().len()));
    path.ok_or_else(|| invalid(format!("{argument}: {text:?} is not a path like {example}")))
}

fn paths(text: &str) -> Result<Vec<ResourcePath>, Fault> {
    if text.split(',').count() > PATHS_MAX {
        return Err(invalid(format!("path: at most {PATHS_MAX} paths are allowed")));
    }
    text.split(',').map(|text| path("path", text, 1..=4, "/3303/0/5700")).collect()
}

fn query(arguments: &Arguments) -> Result<String, Fault> {
    let parameters: Result<Vec<_>, _> =
        arguments.0.iter().map(|(name, value)| attribute(name, value.trim())).collect();
    parameters.map(|parameters| parameters.join("&")).map_err(invalid)
}
