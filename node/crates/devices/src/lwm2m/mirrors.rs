//! The management objects that mirror a device's objects: reads them, and sends their changes to the device.

use super::{
    presets::is_secret,
    requester::{Reply, SessionError, accepted, has_code, invalid, printable},
    session::Lwm2mSession,
};
use crate::common::stored::elements;
use banyan_coap::protocol::Code;
use banyan_management::{cwmp::ObjectReport, edit::Outcome, lwm2m::ResourcePath};
use banyan_model::{
    query::{NewObject, ParameterChange, REPORTS, WantedObject},
    value::Element,
};
use std::slice;

/// The parameter with which an application chooses the id of a new object instance.
const INSTANCE: &str = "instance";

impl Lwm2mSession<'_> {
    pub(super) async fn change(&mut self, change: &ParameterChange) -> Reply<()> {
        let entries =
            change.parameters.iter().map(|(name, text)| self.requester.entry(&resource_of(name), text));
        let mut entries = accepted!(entries.collect::<Result<Vec<_>, _>>());
        accepted!(self.requester.write_by_instance(&mut entries).await?);
        self.follow_lifetime(&entries).await?;
        let Some(path) = change.deleted.as_deref().and_then(ResourcePath::parse) else { return Ok(Ok(())) };
        Ok(self
            .delete(&path)
            .await?
            .or_else(|fault| if has_code(&fault, &[Code::NOT_FOUND]) { Ok(()) } else { Err(fault) }))
    }

    pub(super) async fn add(&mut self, addition: &NewObject) -> Result<(), SessionError> {
        let key = addition.path.to_string();
        if !self.record_start(&key).await? {
            return Ok(());
        }
        let (instance, values): (Vec<_>, Vec<_>) =
            addition.parameters.iter().cloned().partition(|(name, _)| name == INSTANCE);
        let target = format!("{}/{}", addition.place, instance.first().map_or("", |(_, id)| id));
        let result = match ResourcePath::parse(&target).filter(|path| path.ids().len() == 1 + instance.len())
        {
            Some(path) => self.create(&path, &values).await?,
            None => Err(invalid(
                "a new instance needs the mgmtObj of an object, such as ./3303, and a numeric id",
            )),
        };
        let object = result.as_ref().map(|path| format!(".{path}")).unwrap_or_default();
        self.store(Outcome::Added { key, object, fault: result.err() }).await
    }

    /// Reads the objects that are empty or changed, or all of them.
    pub(super) async fn read_objects(&mut self, reads_all: bool) -> Result<(), SessionError> {
        for object in self.state.objects.clone() {
            let prefix = format!("{}/", object.original.trim_end_matches('/'));
            let own = |(name, text): &(String, String)| {
                let name = name.strip_prefix(&prefix).filter(|name| !name.contains('/'))?;
                Some((name.to_owned(), text.clone()))
            };
            let changed: Vec<_> =
                self.state.changes.iter().flat_map(|change| &change.parameters).filter_map(own).collect();
            if reads_all || !object.is_filled || !changed.is_empty() {
                // The application's request replaces all parameters with its own, so it must finish first.
                self.server.tree().wait_for(&object.path, &changed).await.map_err(SessionError::Tree)?;
                Box::pin(self.read_object(&object)).await?;
            }
        }
        Ok(())
    }

    async fn read_object(&mut self, object: &WantedObject) -> Result<(), SessionError> {
        // The originalMO of an instance that is being created ends with a question mark.
        if object.original.ends_with('?') {
            return Ok(());
        }
        let path = ResourcePath::parse(&object.original).unwrap_or_default();
        let reply = match path.ids() {
            [] => Err(invalid("originalMO: expected the path of an LwM2M object, such as ./3303/0")),
            _ => self.requester.read_all(slice::from_ref(&path)).await?,
        };
        let (entries, fault) = match reply {
            Ok(decoded) => (decoded.entries, decoded.rejected.first().map(invalid)),
            Err(fault) => (Vec::new(), Some(fault)),
        };
        let mut parameters = Vec::new();
        let mut labels = Vec::new();
        for value in self.named(entries) {
            // A mask would reach the device if an application wrote it back.
            let is_shown = !is_secret(&self.requester.profile, &value.path);
            let Some(mut name) = value.path.parameter().filter(|_| is_shown) else { continue };
            if path.ids().len() == 1 {
                name = format!("i{}.{name}", value.path.ids()[1]);
            }
            let label = value.name.into_iter().chain(value.unit).collect::<Vec<_>>().join(", ");
            if !label.is_empty() {
                labels.push(report_element(format!("{name}.label"), printable(&label)));
            }
            parameters.push((name, printable(&value.text)));
        }
        let mut children = elements(&object.original, &ObjectReport { parameters, fault });
        children.append(&mut labels);
        // An object without elements would count as unread, and be read at every contact.
        if children.is_empty() {
            children.push(report_element("empty".to_owned(), "true".to_owned()));
        }
        self.server.tree().write_elements(object, &children).await.map_err(SessionError::Tree)
    }
}

/// Converts the full name of a parameter to the path of its resource: `./3303/0/r5750`, `./3303/i0.r5750`, or
/// `./3303/0/5750/r5750` in the mirror of a single resource.
fn resource_of(name: &str) -> String {
    let (original, parameter) = name.rsplit_once('/').unwrap_or_default();
    match (ResourcePath::parse(original).unwrap_or_default().ids(), parameter.strip_prefix('i')) {
        ([object], Some(parameter)) => format!("/{object}/{parameter}"),
        ([object, instance, ..], None) => format!("/{object}/{instance}/{parameter}"),
        _ => parameter.to_owned(),
    }
}

fn report_element(name: String, text: String) -> Element {
    Element { namespace: REPORTS.to_owned(), name, text, ..Element::default() }
}
