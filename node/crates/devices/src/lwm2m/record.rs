//! The management object `registration`, which has everything that an edge needs to serve a device that it has never seen.
//!
//! Edges write it conditionally, because a device may talk to two of them in quick succession.

use super::{LwM2m, device::Device, identity::Clue};
use crate::common::stored::{PARAMETERS, check_status};
use banyan_management::lwm2m::{Registration, ResourcePath};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Timestamp, Value, value::Element,
};
use banyan_program::clock;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{mem, net::SocketAddr, sync::Arc, time::Duration};
use tracing::warn;

const NAME: &str = "registration";
const NAMESPACE: &str = "urn:banyan:lwm2m";
/// Grace period after a registration's lifetime, which covers the retransmissions of an update.
const GRACE_SECONDS: u64 = 93;
/// Replaces a lifetime of 0, which means unlimited.
const LIFETIME_MAX: u32 = 365 * 86_400;
/// The resource expires this many lifetimes after it was written, so that an update rarely has to extend it. The edge
/// in [`Record::edge`] deletes it on time.
const LIFETIMES_AHEAD: u32 = 32;
/// Maximum attempts to write a record that is being modified concurrently.
pub(super) const ATTEMPTS_MAX: usize = 5;
pub(super) const CONTENDED: &str = "failed to store a registration: too many concurrent updates";

/// A stored registration.
#[derive(Clone, PartialEq, Default)]
pub(super) struct Record {
    /// It lacks the endpoint name, so that devices can share it.
    pub(super) registration: Arc<Registration>,
    pub(super) endpoint: Box<str>,
    /// The last segment of the registration's location. It is empty if release 0.3.0 has written the record.
    pub(super) id: Box<str>,
    /// 48 random bits, with which the id and the tokens of all observations start. A new Register keeps them.
    pub(super) tag: u64,
    /// The number of writes, and its value before the last Register.
    pub(super) revision: u64,
    pub(super) generation: u64,
    /// True if nothing but the endpoint name has identified the device.
    pub(super) is_keyless: bool,
    pub(super) address: Option<SocketAddr>,
    /// The edge that received the last Register or Update.
    pub(super) edge: u64,
    pub(super) setup: Arc<Setup>,
    pub(super) units: Arc<Units>,
    /// When the last Register arrived at its edge; 0 if release 0.4.0 has written the record.
    pub(super) registered_ms: i64,
    /// When it is read, this is the last contact that the cluster knows of, which need not be the written one.
    pub(super) contact_ms: i64,
    expires_ms: i64,
    /// Empty if the resource does not exist yet.
    etag: Box<str>,
}

/// The units that a device has reported, by object instance.
pub(super) type Units = Vec<([u16; 2], String)>;

/// What sessions have set up on the device.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Setup {
    /// True if the device's description has been read since it registered.
    pub(super) is_described: bool,
    pub(super) observations: Vec<Observation>,
    /// The number of the newest observation. Numbers are not reused, because another edge may remember their old paths.
    pub(super) last_number: u16,
    pub(super) attributes: Vec<Attributes>,
    /// True from the start of a firmware push until its last block is acknowledged.
    pub(super) has_partial_package: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Observation {
    /// The last two bytes of the token.
    pub(super) number: u16,
    /// One path, or the paths of a composite observation with commas between them.
    pub(super) paths: String,
    pub(super) origin: Origin,
    pub(super) state: State,
}

/// The reason for an observation.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Origin {
    Profile,
    /// The `observe` command, with the attributes to write first.
    Command(String),
    /// A firmware update. The values are not stored.
    Firmware,
}

/// The attributes that the profile gives a path.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Attributes {
    pub(super) path: String,
    pub(super) query: String,
    pub(super) state: State,
}

/// The state of an observation or of attributes.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum State {
    Pending,
    Active,
    /// The fault's code and text.
    Rejected(Box<(String, String)>),
    Cancelled,
}

impl Observation {
    pub(super) fn paths(&self) -> Vec<ResourcePath> {
        self.paths.split(',').filter_map(ResourcePath::parse).collect()
    }
}

impl Setup {
    /// Marks everything as pending, because a device forgets it when it registers.
    pub(super) fn restart(&mut self) {
        self.is_described = false;
        self.observations.retain(|observation| observation.state != State::Cancelled);
        self.observations.iter_mut().for_each(|observation| observation.state = State::Pending);
        self.attributes.iter_mut().for_each(|attributes| attributes.state = State::Pending);
    }
}

/// Splits the token of an observation into the tag and the number.
pub(super) fn split_token(token: &[u8]) -> Option<(u64, u16)> {
    let token: [u8; 8] = token.try_into().ok()?;
    Some((u64::from_be_bytes(token) >> 16, u16::from_be_bytes([token[6], token[7]])))
}

impl Record {
    /// Returns the registration with its endpoint name.
    pub(super) fn whole_registration(&self) -> Registration {
        Registration { endpoint: self.endpoint.to_string(), ..Registration::clone(&self.registration) }
    }

    pub(super) fn set_registration(&mut self, mut registration: Registration) {
        self.endpoint = mem::take(&mut registration.endpoint).into();
        self.registration = Arc::new(registration);
    }

    /// Returns the time for which the registration lasts without a message from the device.
    pub(super) fn valid_for(&self) -> Duration {
        let lifetime = Some(self.registration.lifetime).filter(|seconds| (1..LIFETIME_MAX).contains(seconds));
        Duration::from_secs(u64::from(lifetime.unwrap_or(LIFETIME_MAX)) + GRACE_SECONDS)
    }

    /// Returns true if the resource would expire before the next update is due.
    pub(super) fn needs_extension(&self) -> bool {
        self.expires_ms < after(self.valid_for())
    }

    /// Returns true if both records stem from the same Register.
    pub(super) fn is_same_registration(&self, other: &Record) -> bool {
        self.id == other.id && self.generation == other.generation
    }

    /// Gives the record a tag unless it has one.
    pub(super) fn ensure_tag(&mut self) {
        if self.tag == 0 {
            self.tag = rand::random_range(1..1 << 48);
        }
    }

    pub(super) fn token(&self, number: u16) -> Bytes {
        Bytes::copy_from_slice(&(self.tag << 16 | u64::from(number)).to_be_bytes())
    }

    /// Returns the observation that has a token, unless it was canceled.
    pub(super) fn observation(&self, token: &[u8]) -> Option<&Observation> {
        let (_, number) = split_token(token).filter(|(tag, _)| *tag == self.tag)?;
        self.setup
            .observations
            .iter()
            .find(|observation| observation.number == number && observation.state != State::Cancelled)
    }

    /// Returns what identifies the device if it has no key.
    pub(super) fn clues(&self) -> impl Iterator<Item = Clue> {
        self.address.map(Clue::Address).into_iter().chain([Clue::Tag(self.tag)]).filter(|_| self.is_keyless)
    }

    fn read(device: &Path, stored: &Representation, etag: String) -> Record {
        let text = |name: &str| {
            stored.elements().iter().find(|element| element.name == name).map_or("", |element| &element.text)
        };
        let mut registration = Registration::of_parameters(text);
        Record {
            endpoint: mem::take(&mut registration.endpoint).into(),
            registration: Arc::new(registration),
            id: text("location").into(),
            tag: u64::from_str_radix(text("tag"), 16).unwrap_or_default(),
            revision: text("revision").parse().unwrap_or_default(),
            generation: text("generation").parse().unwrap_or_default(),
            is_keyless: text("keyless") == "true",
            address: text("address").parse().ok(),
            edge: u64::from_str_radix(text("edge"), 16).unwrap_or_default(),
            setup: Arc::new(from_json(device, text("setup"))),
            units: Arc::new(from_json(device, text("units"))),
            registered_ms: text("registeredMs").parse().unwrap_or_default(),
            contact_ms: Timestamp::parse(text("lastContact")).map_or(0, |time| time.0),
            expires_ms: stored.datetime("expirationTime").map_or(0, |time| time.0),
            etag: etag.into(),
        }
    }

    /// Returns the resource. It has no accessRightID, so it inherits that of the device.
    fn representation(&self) -> Representation {
        let own = [
            ("address", self.address.map(|address| address.to_string()).unwrap_or_default()),
            ("lastContact", Timestamp(self.contact_ms).to_string()),
            ("location", self.id.to_string()),
            ("tag", format!("{:012x}", self.tag)),
            ("revision", self.revision.to_string()),
            ("generation", self.generation.to_string()),
            ("registeredMs", self.registered_ms.to_string()),
            ("keyless", self.is_keyless.to_string()),
            ("edge", format!("{:016x}", self.edge)),
            ("setup", to_json(&*self.setup)),
            ("units", to_json(&*self.units)),
        ];
        let element = |(name, text): (&str, String)| Element {
            namespace: NAMESPACE.to_owned(),
            name: name.to_owned(),
            text,
            ..Element::default()
        };
        let children = self.whole_registration().parameters().into_iter().chain(own).map(element).collect();
        let mut object = Representation::new(ResourceType::MgmtObj);
        object.set("expirationTime", Value::Datetime(Timestamp(self.expires_ms)));
        object.set("searchStrings", Value::List(self.clues().map(Clue::search_string).collect()));
        object.set(PARAMETERS, Value::Any(Element { children, ..Element::default() }));
        object
    }
}

impl LwM2m {
    pub(super) async fn load_record(&self, device: &Path) -> Result<Option<Record>, String> {
        let response = self.tree().send_request(Method::Retrieve, &resource(device), Body::None).await?;
        match &response.body {
            Body::Representation(stored) => {
                Ok(Some(Record::read(device, stored, response.etag.unwrap_or_default())))
            }
            _ if response.status == StatusCode::NotFound => Ok(None),
            _ => check_status(&response).map(|()| None),
        }
    }

    /// Writes a record. Returns false if the stored one has changed since it was read.
    pub(super) async fn save_record(&self, device: &Path, record: &mut Record) -> Result<bool, String> {
        record.revision = record.revision.saturating_add(1);
        record.expires_ms = after(LIFETIMES_AHEAD * record.valid_for());
        let mut object = record.representation();
        let response = if record.etag.is_empty() {
            for (name, text) in [("id", NAME), ("moID", NAMESPACE), ("originalMO", "/rd")] {
                object.set(name, Value::Text(text.to_owned()));
            }
            self.tree()
                .send_request(Method::Create, &device.child("mgmtObjs"), Body::Representation(object))
                .await?
        } else {
            self.send_if_unchanged(Method::Update, device, record, Body::Representation(object)).await?
        };
        let is_written = is_written(&response)?;
        record.etag = response.etag.unwrap_or_default().into();
        Ok(is_written)
    }

    /// Deletes a record. Returns false if the stored one has changed since it was read.
    pub(super) async fn delete_record(&self, device: &Path, record: &Record) -> Result<bool, String> {
        is_written(&self.send_if_unchanged(Method::Delete, device, record, Body::None).await?)
    }

    /// Changes the record of a device, and returns the new one. Returns `None` if the device is no longer registered, or
    /// if `edit` returns false for the stored record.
    pub(super) async fn edit_record(
        &self,
        device: &Device,
        edit: impl Fn(&mut Record) -> bool,
    ) -> Result<Option<Arc<Record>>, String> {
        let mut record = Record::clone(&device.record());
        for attempt in 0..ATTEMPTS_MAX {
            let is_edited = edit(&mut record);
            // The first attempt uses the cached record, which may be outdated.
            let is_final =
                if is_edited { self.save_record(&device.path, &mut record).await? } else { attempt > 0 };
            if is_final {
                let record = self.share(record);
                device.contact.lock().cache(&record);
                return Ok(is_edited.then_some(record));
            }
            let Some(stored) = self.load_record(&device.path).await? else { return Ok(None) };
            record = stored;
        }
        Err(CONTENDED.to_owned())
    }

    async fn send_if_unchanged(
        &self,
        method: Method,
        device: &Path,
        record: &Record,
        body: Body,
    ) -> Result<ResponsePrimitive, String> {
        let mut request = RequestPrimitive::new(method, resource(device), Entity(self.scl.base.clone()));
        request.conditions.if_match = vec![record.etag.to_string()];
        request.body = body;
        self.tree().send(request).await
    }
}

fn is_written(response: &ResponsePrimitive) -> Result<bool, String> {
    match response.status {
        StatusCode::PreconditionFailed | StatusCode::Conflict | StatusCode::NotFound => Ok(false),
        _ => check_status(response).map(|()| true),
    }
}

fn resource(device: &Path) -> Path {
    device.child("mgmtObjs").child(NAME)
}

fn after(time: Duration) -> i64 {
    clock::now_ms().saturating_add_unsigned(1_000 * time.as_secs())
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("a record has no maps, which could have invalid keys")
}

/// Parses a parameter. The next session replaces one that is missing or that an application has damaged.
fn from_json<T: Default + for<'a> Deserialize<'a>>(device: &Path, text: &str) -> T {
    if text.is_empty() {
        return T::default();
    }
    serde_json::from_str(text).unwrap_or_else(|error| {
        warn!(%device, %error, "an LwM2M registration has an invalid parameter; setting up the device again");
        T::default()
    })
}
