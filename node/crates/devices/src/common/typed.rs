//! Fills management objects of the ETSI types with a device's description.
//!
//! A device counts as present in the tree once it has `deviceInfo`. Its commands are created at the same time, as are
//! the actions that ETSI defines for reboot and firmware.

use super::stored::{PRESERVED_ATTRIBUTES, TreeClient, check_status};
use banyan_management::{cwmp::TableReport, mapping::Object};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, StatusCode, Value,
    query::DEVICE_INFO,
    tables::{Category, Mode, Shape},
    value::Struct,
};
use banyan_registry::commands;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use std::collections::HashSet;
use tracing::warn;

/// The types of parameters resources, each with the type of the management object that contains it and the type of its
/// action.
const PARTS: [(&str, &str, Option<&str>); 4] = [
    ("capabilityInstance", "etsiDeviceCapability", Some("capabilityAction")),
    ("batteryInstance", "etsiBattery", None),
    ("fwInstance", "etsiFirmware", Some("firmwareAction")),
    ("swInstance", "etsiSoftware", None),
];
/// Name of a parameters resource that a device has only once.
const CURRENT: &str = "current";

/// Maximum number of concurrent requests to the tree for one device.
const REQUESTS_MAX: usize = 8;

impl TreeClient<'_> {
    /// Creates or updates the management objects of a device. Objects that are up to date are not written.
    ///
    /// # Errors
    /// Returns the error that the tree reported.
    pub(crate) async fn write(
        &self,
        device: &Path,
        objects: &[Object],
        tables: &[TableReport],
    ) -> Result<(), String> {
        if objects.is_empty() {
            return Ok(());
        }
        let resources = DeviceResources::read(self, device).await?;
        let is_info = |object: &&Object| name(&object.kind) == DEVICE_INFO;
        // `deviceInfo` is written last and marks the device as complete. Until it exists, every session writes all the
        // rest.
        let (info, rest): (Vec<_>, Vec<_>) = objects.iter().partition(is_info);
        let is_new = !info.is_empty() && !resources.names.contains(DEVICE_INFO);
        let commands = commands::COMMON.iter().filter(|_| is_new);
        let commands = commands.map(|command| resources.add_command(*command).boxed());
        let restart = is_new.then(|| resources.add_restart().boxed());
        let rest = rest.into_iter().map(|object| resources.write(object).boxed());
        let all: Vec<_> = commands.chain(restart).chain(rest).collect();
        stream::iter(all).buffer_unordered(REQUESTS_MAX).try_collect::<()>().await?;
        for object in info {
            resources.write(object).await?;
        }
        resources.delete_gone(tables).await
    }

    /// Adds commands, given as name and type, unless the device already has them.
    pub(crate) async fn add_commands(&self, device: &Path, commands: &[(&str, &str)]) -> Result<(), String> {
        let resources = DeviceResources::read(self, device).await?;
        let missing = commands.iter().filter(|(name, _)| !resources.names.contains(*name));
        let all: Vec<_> = missing.map(|command| resources.add_command(*command).boxed()).collect();
        stream::iter(all).buffer_unordered(REQUESTS_MAX).try_collect().await
    }
}

/// The management objects and commands of a device in the tree.
struct DeviceResources<'a> {
    tree: &'a TreeClient<'a>,
    collection: Path,
    /// Names of the existing management objects and commands.
    names: HashSet<String>,
}

impl<'a> DeviceResources<'a> {
    async fn read(tree: &'a TreeClient<'a>, device: &Path) -> Result<Self, String> {
        let collection = device.child("mgmtObjs");
        let Body::Representation(list) =
            tree.send_request(Method::Retrieve, &collection, Body::None).await?.body
        else {
            return Err(format!("{device} does not exist"));
        };
        let names = references(&list).map(str::to_owned).collect();
        Ok(Self { tree, collection, names })
    }

    async fn write(&self, object: &Object) -> Result<(), String> {
        let Some(resource_type) = ResourceType::from_name(&object.kind) else {
            warn!(object = object.kind, "unknown resource type in the device mapping");
            return Ok(());
        };
        let representation = to_representation(object, resource_type);
        let Some((_, holder, action)) = PARTS.iter().find(|(kind, ..)| *kind == object.kind) else {
            let name = name(&object.kind);
            let is_known = self.names.contains(&name);
            return self
                .write_object(&self.collection, &name, representation, &object.path, is_known)
                .await
                .map(drop);
        };
        let holder_path = self.collection.child(name(holder));
        let part = if object.instance.is_empty() { CURRENT } else { &object.instance };
        let has_holder = holder_path.name().is_some_and(|name| self.names.contains(name));
        if let Some(holder) = ResourceType::from_name(holder).filter(|_| !has_holder) {
            self.create(
                &self.collection,
                holder_path.name().unwrap_or_default(),
                Representation::new(holder),
                "",
            )
            .await?;
        }
        let is_new = self.write_object(&holder_path, part, representation, &object.path, has_holder).await?;
        // Only the running firmware can be replaced.
        let has_action = object.instance.is_empty() || *action != Some("firmwareAction");
        match action.filter(|_| is_new && has_action) {
            Some(action) => self.add_action(&holder_path.child(part), action).await,
            None => Ok(()),
        }
    }

    /// Deletes the parameters resources of objects that the device no longer has, such as uninstalled software.
    async fn delete_gone(&self, tables: &[TableReport]) -> Result<(), String> {
        let is_gone = |id: &&str| {
            let is_in = |table: &&TableReport| {
                id.strip_prefix(&table.path).is_some_and(|number| number.parse::<u32>().is_ok())
            };
            tables.iter().find(is_in).is_some_and(|table| !table.instances.contains(*id))
        };
        for (_, holder, _) in PARTS.iter().filter(|_| !tables.is_empty()) {
            let holder_path = self.collection.child(name(holder));
            if !holder_path.name().is_some_and(|name| self.names.contains(name)) {
                continue;
            }
            let response = self.tree.send_request(Method::Retrieve, &holder_path, Body::None).await?;
            let Body::Representation(list) = &response.body else { continue };
            for id in references(list).filter(is_gone) {
                let deletion =
                    self.tree.send_request(Method::Delete, &holder_path.child(id), Body::None).await?;
                if deletion.status != StatusCode::NotFound {
                    check_status(&deletion)?;
                }
            }
        }
        Ok(())
    }

    /// Creates or updates a resource, and returns true if it was created. `may_exist` is false if a recent listing did
    /// not contain it.
    async fn write_object(
        &self,
        parent: &Path,
        name: &str,
        mut representation: Representation,
        original: &str,
        may_exist: bool,
    ) -> Result<bool, String> {
        if !may_exist && self.create(parent, name, representation.clone(), original).await? {
            return Ok(true);
        }
        let resource = parent.child(name);
        let response = self.tree.send_request(Method::Retrieve, &resource, Body::None).await?;
        match (response.status, &response.body) {
            (StatusCode::Ok, Body::Representation(stored)) => {
                if representation.attributes.iter().all(|(name, value)| stored.get(name) == Some(value)) {
                    return Ok(false);
                }
                // Applications also write to parameters resources, for example the URL of new firmware.
                let is_part = representation.resource_type.def().category == Category::MgmtParameters;
                for attribute in representation.resource_type.def().attributes {
                    let name = attribute.field.name;
                    let stays = PRESERVED_ATTRIBUTES.contains(&name)
                        || is_part && attribute.update != Mode::NotPermitted;
                    if let Some(value) =
                        stored.get(name).filter(|_| stays && representation.get(name).is_none())
                    {
                        representation.set(name, value.clone());
                    }
                }
                let entity = Entity(self.tree.scl.base.clone());
                let mut update = RequestPrimitive::new(Method::Update, resource, entity);
                if representation.get("accessRightID").is_some() {
                    // The update must not restore an accessRightID that a reassignment of the device has just removed.
                    update.conditions.if_match.extend(response.etag.clone());
                }
                update.body = Body::Representation(representation);
                check_status(&self.tree.send(update).await?)?;
                Ok(false)
            }
            (StatusCode::NotFound, _) => self.create(parent, name, representation, original).await,
            _ => check_status(&response).map(|()| false),
        }
    }

    /// Creates a resource without an accessRightID, so that it inherits that of its device. Returns false if the name
    /// is taken.
    async fn create(
        &self,
        parent: &Path,
        name: &str,
        mut representation: Representation,
        original: &str,
    ) -> Result<bool, String> {
        self.complete(&mut representation, &parent.child(name));
        representation.set("id", Value::Text(name.to_owned()));
        for name in ["moID", "originalMO"] {
            if representation.resource_type.attribute(name).is_some() {
                representation.set(name, Value::Text(original.to_owned()));
            }
        }
        let response =
            self.tree.send_request(Method::Create, parent, Body::Representation(representation)).await?;
        match response.status {
            StatusCode::Conflict => Ok(false),
            _ => check_status(&response).map(|()| true),
        }
    }

    /// Adds the mandatory attributes that the device does not report.
    fn complete(&self, representation: &mut Representation, resource: &Path) {
        for attribute in representation.resource_type.def().attributes {
            let name = attribute.field.name;
            if attribute.create != Mode::Mandatory || representation.get(name).is_some() {
                continue;
            }
            let value = match attribute.field.shape {
                Shape::String => Value::Text(String::new()),
                Shape::Long => Value::Long(0),
                Shape::Uri => Value::Text(self.tree.scl.address(&resource.child(name))),
                // Anything that the device reports is already installed.
                Shape::Struct("ActionStatus") => Value::Struct(Struct {
                    name: "ActionStatus",
                    fields: vec![
                        ("action", Value::Text(self.tree.scl.address(resource))),
                        ("progress", Value::Long(100)),
                        ("finalStatus", Value::Text("SUCCESS".to_owned())),
                    ],
                }),
                _ => continue,
            };
            representation.set(name, value);
        }
    }

    /// Creates a command. An existing command with this name, which an application may have created, is kept.
    async fn add_command(&self, (name, cmd_type): (&str, &str)) -> Result<(), String> {
        let mut command = Representation::new(ResourceType::MgmtCmd);
        command.set("cmdType", Value::Text(cmd_type.to_owned()));
        self.create(&self.collection, name, command, "").await.map(drop)
    }

    async fn add_restart(&self) -> Result<(), String> {
        let name = name("etsiReboot");
        self.create(&self.collection, &name, Representation::new(ResourceType::EtsiReboot), "").await?;
        self.add_action(&self.collection.child(name), "rebootAction").await
    }

    /// Adds the child resource that holds the action URIs of `parent`.
    async fn add_action(&self, parent: &Path, kind: &str) -> Result<(), String> {
        let Some(resource_type) = ResourceType::from_name(kind) else { return Ok(()) };
        let mut action = Representation::new(resource_type);
        for attribute in resource_type.def().attributes {
            let name = attribute.field.name;
            let is_action = ResourceType::Parameters.attribute(name).is_none();
            if is_action && attribute.field.shape == Shape::Uri {
                action.set(name, Value::Text(self.tree.scl.address(&parent.child(kind).child(name))));
            }
        }
        self.create(parent, kind, action, "").await.map(drop)
    }
}

/// Returns the names of the resources that a representation refers to.
fn references(representation: &Representation) -> impl Iterator<Item = &str> {
    let lists = representation.attributes.iter().filter_map(|(_, value)| match value {
        Value::References(references) => Some(references),
        _ => None,
    });
    lists.flatten().map(|reference| reference.id.as_str())
}

/// Returns the name of an object's resource: `etsiDeviceInfo` is `deviceInfo`.
fn name(kind: &str) -> String {
    let name = match kind.strip_prefix("etsi").unwrap_or(kind) {
        // The name `reboot` is already taken by the command.
        "Reboot" => "Restart",
        name => name,
    };
    name.chars().take(1).flat_map(char::to_lowercase).chain(name.chars().skip(1)).collect()
}

fn to_representation(object: &Object, resource_type: ResourceType) -> Representation {
    let mut representation = Representation::new(resource_type);
    for (name, value) in &object.attributes {
        let Some(attribute) = resource_type.attribute(name) else { continue };
        let value = match attribute.field.shape {
            Shape::Long => value.parse().ok().map(Value::Long),
            Shape::Bool => match value.as_str() {
                "1" | "true" => Some(Value::Bool(true)),
                "0" | "false" => Some(Value::Bool(false)),
                _ => None,
            },
            _ => Some(Value::Text(value.clone())),
        };
        if let Some(value) = value {
            representation.set(attribute.field.name, value);
        }
    }
    representation
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_types_of_their_attributes() {
        assert_eq!(name("etsiDeviceInfo"), "deviceInfo");
        let attributes_of = |resource_type: ResourceType, attributes: &[(&str, &str)]| {
            let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let object = Object { attributes: attributes.collect(), ..Object::default() };
            to_representation(&object, resource_type).attributes
        };
        let memory =
            attributes_of(ResourceType::EtsiMemory, &[("ramTotal", "512"), ("ramAvailable", "much")]);
        assert_eq!(memory, [("ramTotal", Value::Long(512))]);
        for (value, expected) in [("1", true), ("true", true), ("0", false)] {
            let capability = attributes_of(ResourceType::CapabilityInstance, &[("attached", value)]);
            assert_eq!(capability, [("attached", Value::Bool(expected))]);
        }
    }
}
