//! Finds the device that has sent a message, and applies its rate limits.
//!
//! A key or a listed address identifies a device in every message. A device without either names itself only when it
//! registers. Afterward, an edge recognizes it by a [`Clue`], which the discovery index resolves.

use super::{Dropped, LwM2m, device::Device, record::Record};
use crate::common::{login::is_device, stored::check_status};
use banyan_coap::protocol::{Answer, Code, Link, Message, mapping::entity_tag};
use banyan_edge_core::{guard::REMOVED, presence::Cause};
use banyan_management::common::DeviceId;
use banyan_model::{Body, Entity, Method, Path, Representation, ResourceType, StatusCode, Value};
use banyan_net::{Source, TenantId};
use data_encoding::HEXLOWER;
use std::{net::SocketAddr, sync::Arc};

/// Maximum length of an endpoint name that becomes the name of an scl unchanged.
const NAME_CHARACTERS_MAX: usize = 32;
/// The searchString of an scl whose device may register without a key from a trusted network.
const KEYLESS: &str = "lwm2m/keyless";
/// Maximum number of registrations that are read for one clue. A NAT gives the same address to one device after another.
const CANDIDATES_MAX: usize = 16;

/// The part of a message that identifies a device without a key.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Clue {
    /// [`Record::tag`], from a token or a location.
    Tag(u64),
    /// The source of a Send request.
    Address(SocketAddr),
}

impl Clue {
    pub(super) fn search_string(self) -> String {
        match self {
            Clue::Tag(tag) => format!("lwm2m/tag/{tag:012x}"),
            Clue::Address(address) => format!("lwm2m/address/{address}"),
        }
    }
}

impl LwM2m {
    /// Counts a message against the rate limits of its source and of its authenticated sender.
    pub(super) fn count_sender(&self, link: &Link, entity: Option<&Entity>) -> Result<(), Dropped> {
        self.guard.count_source(link.address()).map_err(|_| Dropped::Limited)?;
        entity
            .map_or(Ok(()), |entity| self.guard.count_entity(&self.scl, entity))
            .map_err(|_| Dropped::Limited)
    }

    /// Counts a message of a device without a key against its rate limits. Returns false if the device is blocked.
    pub(super) async fn admits_keyless(&self, device: &Path) -> Result<bool, Dropped> {
        self.guard
            .count_entity(&self.scl, &Entity(self.scl.address(device)))
            .map_err(|_| Dropped::Limited)?;
        if self.is_open {
            return Ok(true);
        }
        let account = Box::pin(self.guard.accounts().at(device)).await.map_err(|error| error.to_string())?;
        Ok(account.is_none_or(|account| !account.is_blocked()))
    }

    /// Returns the device that sends a Register or a Bootstrap-Request, or the reason for rejecting it. Creates its scl if
    /// necessary.
    pub(super) async fn named_device(
        &self,
        endpoint: &str,
        link: &Link,
        entity: Option<&Entity>,
    ) -> Result<Result<Path, &'static str>, Dropped> {
        let path = match entity.map(|entity| self.keyed_device(entity)) {
            Some(Some(path)) => path,
            Some(None) => return Ok(Err("the device's key does not belong to an scl")),
            None if !self.trusts(link) => {
                return Ok(Err(
                    "the device has no key, and its address is not in [[coap.plain]] or coap.lwm2m_networks",
                ));
            }
            None if endpoint.is_empty() => {
                return Ok(Err("ep: a device without a key needs an endpoint name"));
            }
            None => scl_of(endpoint),
        };
        if entity.is_none() && !self.admits_keyless(&path).await? {
            return Ok(Err(REMOVED));
        }
        let needs_mark = entity.is_none() && !self.is_open;
        let response = self.tree().send_request(Method::Retrieve, &path, Body::None).await?;
        match &response.body {
            Body::Representation(scl) if needs_mark && !is_marked_keyless(scl) => {
                return Ok(Err("the device needs a key, or its scl needs the searchString lwm2m/keyless"));
            }
            _ if response.status != StatusCode::NotFound => check_status(&response)?,
            _ if path.segments().len() > 2 => return Ok(Err("the device's attachedDevice does not exist")),
            _ => self.create_scl(&path, needs_mark).await?,
        }
        Ok(Ok(path))
    }

    /// Returns the sender of a message if this edge remembers it.
    pub(super) fn cached_device(
        &self,
        link: &Link,
        entity: Option<&Entity>,
        clue: Option<Clue>,
    ) -> Option<Arc<Device>> {
        if let Some(entity) = entity {
            let path = self.keyed_device(entity)?;
            return self.memory.lock().devices.get(&path).cloned();
        }
        let clue = clue.filter(|_| self.trusts(link))?;
        let mut memory = self.memory.lock();
        let device = memory.keyless.get(&clue)?.upgrade()?;
        memory.devices.get(&device.path).cloned()
    }

    /// Reads the registration of a message's sender.
    pub(super) async fn registered_device(
        &self,
        link: &Link,
        entity: Option<&Entity>,
        clue: Option<Clue>,
    ) -> Result<Option<(Path, Record)>, Dropped> {
        if let Some(entity) = entity {
            let Some(path) = self.keyed_device(entity) else { return Ok(None) };
            return Ok(self.load_record(&path).await?.map(|record| (path, record)));
        }
        let Some(clue) = clue.filter(|_| self.trusts(link)) else { return Ok(None) };
        if let Some(device) = self.cached_device(link, None, Some(clue))
            && self.admits_keyless(&device.path).await?
            && let Some(record) = self.load_record(&device.path).await?
            && record.clues().any(|own| own == clue)
        {
            return Ok(Some((device.path.clone(), record)));
        }
        match Box::pin(self.search(link, clue)).await? {
            Some((path, record)) if self.admits_keyless(&path).await? => Ok(Some((path, record))),
            _ => Ok(None),
        }
    }

    /// Returns the device that has used a clue last.
    async fn search(&self, link: &Link, clue: Clue) -> Result<Option<(Path, Record)>, String> {
        let _permit = self
            .searches
            .take_for(TenantId::named(Source::of(link.address())), 1)
            .ok_or("too many unknown devices without a key")?;
        let resources = self.tree().discover(clue.search_string()).await?;
        if resources.len() > CANDIDATES_MAX {
            return Ok(None);
        }
        let mut candidates = Vec::new();
        for path in resources.iter().filter_map(|resource| resource.parent()?.parent()).filter(is_device) {
            let record =
                self.load_record(&path).await?.filter(|record| record.clues().any(|own| own == clue));
            candidates.extend(record.map(|record| (path, record)));
        }
        Ok(candidates.into_iter().max_by_key(|(_, record)| record.contact_ms))
    }

    /// Rejects a device with an error response, and adds it to its history and to the list of rejected devices.
    pub(crate) fn refuse(&self, endpoint: &str, link: &Link, code: Code, why: &str) -> Answer {
        self.metrics.lwm2m.refused.inc();
        self.list_rejected(endpoint, link, why);
        let cause = if code == Code::FORBIDDEN { Cause::LoginRejected } else { Cause::InvalidMessage };
        let device = match link.owner() {
            Some(owner) => self.scl.local_path(&self.scl.entity(&owner.entity).0),
            None => self.trusts(link).then(|| scl_of(endpoint)),
        };
        device.inspect(|device| self.guard.record_rejection(device, cause, why, link.address()));
        Message::diagnostic(code, why).into()
    }

    /// Adds a device to the output of `banyan ctl device rejected`.
    pub(super) fn list_rejected(&self, endpoint: &str, link: &Link, why: &str) {
        self.metrics.strangers.add(
            &rejected_id(endpoint),
            endpoint,
            link.address(),
            &format!("LwM2M: {why}"),
        );
    }

    fn keyed_device(&self, entity: &Entity) -> Option<Path> {
        self.scl.local_path(&entity.0).filter(is_device)
    }

    /// Returns true if devices at the link's address need no key.
    fn trusts(&self, link: &Link) -> bool {
        self.is_open || self.settings.trusts_endpoint_names(link.address().ip())
    }

    async fn create_scl(&self, path: &Path, is_keyless: bool) -> Result<(), String> {
        let id = path.name().unwrap_or_default();
        let mut scl = Representation::new(ResourceType::Scl);
        // The link and protocol type are placeholders: the device hosts no resources, and ETSI M2M does not define
        // LwM2M.
        let link = format!("http://{}.invalid/m2m", hash(id));
        for (name, text) in
            [("sclId", id), ("link", &link), ("mgmtProtocolType", "OMA_DM"), ("sclType", "GSCL")]
        {
            scl.set(name, Value::Text(text.to_owned()));
        }
        if is_keyless {
            scl.set("searchStrings", Value::List(vec![KEYLESS.to_owned()]));
        }
        let response = self
            .tree()
            .send_request(Method::Create, &Path::scl_base().child("scls"), Body::Representation(scl))
            .await?;
        // The scl that someone else has just created may need a key, so that device must retransmit its request.
        if response.status == StatusCode::Conflict && !is_keyless { Ok(()) } else { check_status(&response) }
    }
}

/// Returns the scl of a device without a key. Its name is the endpoint name if possible, or else a hash.
pub(super) fn scl_of(endpoint: &str) -> Path {
    let is_plain = endpoint.len() <= NAME_CHARACTERS_MAX
        && endpoint.starts_with(|c: char| c.is_ascii_alphanumeric())
        && endpoint.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
        && !banyan_model::holds::is_reserved(ResourceType::Scls, endpoint);
    let name = if is_plain { endpoint.to_owned() } else { format!("lwm2m-{}", hash(endpoint)) };
    Path::scl_base().child("scls").child(name)
}

pub(super) fn rejected_id(endpoint: &str) -> DeviceId {
    DeviceId { serial_number: endpoint.to_owned(), ..DeviceId::default() }
}

fn is_marked_keyless(scl: &Representation) -> bool {
    matches!(scl.get("searchStrings"), Some(Value::List(strings)) if strings.iter().any(|text| text == KEYLESS))
}

fn hash(text: &str) -> String {
    HEXLOWER.encode(&entity_tag(text.as_bytes()))
}
