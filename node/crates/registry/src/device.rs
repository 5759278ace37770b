//! A device's name, protocol and address.

use aws_lc_rs::digest;
use banyan_model::{
    Path, Representation, ResourceType, SubtreeRoot, Value, holds::is_reserved, path::Slot,
    security::M2mNodeId,
};
use banyan_proto::v1;
use data_encoding::HEXLOWER;
use std::{fmt, str::FromStr};

/// Maximum length of a name, a user or a commonName in bytes, which is also the limit of a PSK identity.
const NAME_BYTES_MAX: usize = 128;

/// The protocol with which a device is managed, or sends its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
#[non_exhaustive]
pub enum Protocol {
    Tr069,
    OmaDm,
    Lwm2m,
    Mqtt,
    Coap,
    Http,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Protocol; 6] =
        [Protocol::Tr069, Protocol::OmaDm, Protocol::Lwm2m, Protocol::Mqtt, Protocol::Coap, Protocol::Http];

    /// Returns the name under which the protocol is stored and shown.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Tr069 => "tr069",
            Protocol::OmaDm => "oma-dm",
            Protocol::Lwm2m => "lwm2m",
            Protocol::Mqtt => "mqtt",
            Protocol::Coap => "coap",
            Protocol::Http => "http",
        }
    }

    /// Returns the protocol with a stored name. Names are checked before they are stored, so the fallback is never used
    /// for a record.
    pub fn stored(name: &str) -> Protocol {
        Protocol::ALL.into_iter().find(|protocol| protocol.name() == name).unwrap_or(Protocol::Http)
    }

    /// Returns true if the device is an scl with management objects, and false if it is an application.
    pub fn is_managed(self) -> bool {
        matches!(self, Protocol::Tr069 | Protocol::OmaDm | Protocol::Lwm2m)
    }

    /// Returns true if the device authenticates with a DTLS key. The server chooses that key before the device has
    /// authenticated, so two keys cannot be valid at the same time.
    pub fn uses_key(self) -> bool {
        matches!(self, Protocol::Lwm2m | Protocol::Coap)
    }

    /// Returns the resource that represents the device with this name.
    pub fn path(self, name: &str) -> Path {
        Path::scl_base().child(if self.is_managed() { "scls" } else { "applications" }).child(name)
    }
}

impl FromStr for Protocol {
    type Err = String;

    /// Ignores case and punctuation, so that `TR-069` and `OMA DM` are accepted.
    fn from_str(text: &str) -> Result<Protocol, String> {
        let plain = |text: &str| text.replace(['-', '_', ' '], "").to_ascii_lowercase();
        let wanted = plain(text);
        Protocol::ALL.into_iter().find(|protocol| plain(protocol.name()) == wanted).ok_or_else(|| {
            format!("unknown protocol; use one of {}", Protocol::ALL.map(Protocol::name).join(", "))
        })
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the slot of a device's record, or of the pointer for a login name.
pub fn slot(name: &str) -> Slot {
    SubtreeRoot::Named { collection: "scls", name: name.to_owned() }.slot()
}

/// Returns the resource that represents a device.
pub fn path(record: &v1::DeviceRecord) -> Path {
    Protocol::stored(&record.protocol).path(&record.name)
}

/// Returns the name of the device that a resource would represent.
pub fn name_at(path: &Path) -> Option<&str> {
    match path.segments() {
        [collection, name] if matches!(collection.as_str(), "scls" | "applications") => Some(name),
        _ => None,
    }
}

/// Returns the ID under which the key group knows the device at a path.
pub fn id_at(path: &Path) -> Option<String> {
    let name = name_at(path)?;
    Some(if path.segments()[0] == "scls" { name.to_owned() } else { format!("applications/{name}") })
}

/// Returns the M2M node whose revocation tells the edges that the access of the device with this ID has changed.
pub fn node(id: &str) -> M2mNodeId {
    let digest = digest::digest(&digest::SHA256, format!("managed device {id}").as_bytes());
    M2mNodeId(std::array::from_fn(|at| digest.as_ref()[at]))
}

/// Returns the scl that represents a new managed device in an ordinary request.
pub fn new_scl(name: &str, protocol: Protocol) -> Representation {
    // A device has no resources of its own, so the link only has to be unique. Host names ignore case, and names do not.
    let host = HEXLOWER.encode(&digest::digest(&digest::SHA256, name.as_bytes()).as_ref()[..16]);
    let mut scl = scl_of(protocol);
    scl.set("sclId", Value::Text(name.to_owned()));
    scl.set("link", Value::Text(format!("http://{host}.invalid/m2m")));
    scl
}

/// Returns the attributes of a new scl that depend only on the device's protocol.
pub(crate) fn scl_of(protocol: Protocol) -> Representation {
    // ETSI M2M has no value for LwM2M.
    let protocol = if protocol == Protocol::Tr069 { "BBF_TR069" } else { "OMA_DM" };
    let mut scl = Representation::new(ResourceType::Scl);
    scl.set("mgmtProtocolType", Value::Text(protocol.to_owned()));
    scl.set("sclType", Value::Text("GSCL".to_owned()));
    scl
}

/// Returns true if the registry holds a credential for the device.
pub fn has_credentials(record: &v1::DeviceRecord) -> bool {
    let has_login = |logins: &v1::DeviceLogins| !logins.certificate.is_empty() || !logins.token.is_empty();
    record.current.is_some() || record.next.is_some() || record.logins.as_ref().is_some_and(has_login)
}

/// Returns the login names that need a pointer.
pub fn logins<'a>(
    name: &'a str,
    logins: Option<&'a v1::DeviceLogins>,
) -> impl Iterator<Item = (v1::LoginKind, &'a str)> {
    let all = logins.into_iter().flat_map(
        |v1::DeviceLogins { user, certificate, token, enrollment, bootstrap }| {
            use v1::LoginKind::{Certificate, Enrollment, Token, User};
            [
                (User, user),
                (Certificate, certificate),
                (Token, token),
                (Enrollment, enrollment),
                (User, bootstrap),
            ]
            .map(|(kind, login)| (kind, login.as_str()))
        },
    );
    all.filter(move |(kind, login)| !login.is_empty() && (*kind, *login) != (v1::LoginKind::User, name))
}

/// Returns the login name under which a device enrolls with a user that it shares with others.
pub fn enrollment_login(user: &str, serial: &str) -> String {
    format!("{user}/{serial}")
}

/// Checks the name of a new device or preset.
///
/// # Errors
/// The reason why the name cannot be used.
pub fn check_name(name: &str) -> Result<(), String> {
    check_login("name", name)?;
    if name.is_empty() {
        return Err("the name is empty".to_owned());
    }
    if name.contains(['/', '?', '#']) || matches!(name, "." | "..") {
        return Err("the name must not contain /, ? or #, or be . or ..".to_owned());
    }
    if is_reserved(ResourceType::Scls, name) || is_reserved(ResourceType::Applications, name) {
        return Err("the name is reserved by the resource tree; choose another".to_owned());
    }
    Ok(())
}

/// Returns false for a login name that no device can have, so that it needs no lookup.
pub fn may_be_login(login: &str) -> bool {
    // An application from elsewhere may have a longer name, but has no secret under it.
    !login.is_empty() && check_login("login", login).is_ok()
}

/// Checks a name with which a device authenticates.
pub(crate) fn check_login(what: &str, login: &str) -> Result<(), String> {
    if login.len() > NAME_BYTES_MAX {
        return Err(format!("the {what} is longer than {NAME_BYTES_MAX} bytes"));
    }
    if login.contains(char::is_control) || login.trim() != login {
        return Err(format!("the {what} contains a control character, or starts or ends with a space"));
    }
    Ok(())
}
