//! oneM2M resource identifiers. They are derived from the path and never change, so nothing has to be stored or looked
//! up.
//!
//! - The AE-ID of an application is its id if the id starts with `C` or `S`, contains only characters that oneM2M
//!   allows and is not the administrator's name. Otherwise it is `Cetsi-` followed by the escaped id.
//! - The resource-ID of everything else is its path: a letter for each collection, and the names, escaped, joined by dots.
//!   `/applications/meter/containers/power` is `a.meter.c.power`, its 31st instance `a.meter.c.power.i.1f`.

use super::address;
use crate::{
    Entity, Path, Scl,
    group::MEMBERS_CONTENT,
    path::{SEGMENT_BYTES_MAX, is_sound},
    record::{instance_id, instance_sequence},
};
use std::{borrow::Cow, fmt::Write};

/// Collections with their letters. Clients store resource-IDs that contain the letters, so never change or reuse one.
const COLLECTIONS: [(&str, char); 17] = [
    ("accessRights", 'r'),
    ("applications", 'a'),
    ("attachedDevices", 'd'),
    ("communicationChannels", 'k'),
    ("containers", 'c'),
    ("contentInstances", INSTANCES),
    ("execInstances", 'e'),
    ("groups", 'g'),
    ("locationContainers", 'l'),
    ("m2mPocs", 'p'),
    ("membersContent", 'f'),
    ("mgmtObjs", 'm'),
    ("notificationChannels", 'h'),
    ("sclAnncs", 'x'),
    ("scls", 's'),
    ("subcontainers", 'b'),
    ("subscriptions", 'u'),
];
const INSTANCES: char = 'i';
/// Prefix of the AE-ID of an application whose id is not a valid AE-ID. No AE can register with such a name.
const ETSI_PREFIX: &str = "Cetsi-";
/// The originator that represents the operator. No application has it as its AE-ID.
pub const ADMINISTRATOR: &str = "CAdmin";

/// The names of the CSE: `cse-in` and `/id-in`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CseNames {
    /// The name of CSEBase.
    pub name: String,
    /// The CSE-ID without its slash, which is also the resource-ID of CSEBase.
    pub id: String,
}

/// Describes the rule of [`is_name`], for error messages.
pub const NAME_RULE: &str =
    "must start with a letter or digit and contain only letters, digits, `-`, `.` and `_`";

/// Returns true if oneM2M allows this text as a name or an id.
pub fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'))
}

/// Returns the AE-ID of an application.
pub fn ae_id(application: &str) -> String {
    if is_own_ae_id(application) {
        application.to_owned()
    } else {
        [ETSI_PREFIX, &escaped(application)].concat()
    }
}

fn is_own_ae_id(application: &str) -> bool {
    application.starts_with(['C', 'S'])
        && !application.starts_with(ETSI_PREFIX)
        && application != ADMINISTRATOR
        && is_name(application)
}

/// Returns the id of the application with this AE-ID; `None` if the text is not a valid AE-ID.
pub fn application_id(ae_id: &str) -> Option<String> {
    let Some(foreign) = ae_id.strip_prefix(ETSI_PREFIX) else {
        return is_own_ae_id(ae_id).then(|| ae_id.to_owned());
    };
    // Each application has one AE-ID.
    unescaped(foreign).filter(|application| !is_own_ae_id(application) && escaped(application) == foreign)
}

/// Returns the resource-ID of a resource. sclBase has that of the CSE.
pub fn resource_id(path: &Path) -> String {
    if let [collection, application] = path.segments()
        && collection == "applications"
    {
        return ae_id(application);
    }
    let mut id = String::with_capacity(64);
    let mut before = None;
    for segment in path.segments() {
        if !id.is_empty() {
            id.push('.');
        }
        let letter = COLLECTIONS.iter().find(|(name, _)| before.is_none() && name == segment);
        match (letter, before) {
            (Some((_, letter)), _) => id.push(*letter),
            (None, Some(INSTANCES)) => match instance_sequence(segment) {
                Some(sequence) => write!(id, "{sequence:x}").expect("a String accepts any text"),
                None => id.extend(["-", &escaped(segment)]),
            },
            // A single letter would be read as a collection here.
            (None, None) if matches!(segment.as_bytes(), [b'a'..=b'z']) => {
                id.extend(segment.bytes().flat_map(escape))
            }
            (None, _) => id.push_str(&escaped(segment)),
        }
        before = letter.map(|(_, letter)| *letter);
    }
    id
}

/// Returns the resource-ID for a path below sclBase; `None` if the resource is not visible in oneM2M, such as a
/// collection.
pub fn of_visible(path: &Path) -> Option<String> {
    let is_virtual = matches!(address::in_container(path), Some((_, "latest" | "oldest")));
    (!is_virtual && !address::steps(path)?.is_empty()).then(|| resource_id(path))
}

/// Returns the path for a resource-ID; `None` if this server cannot have generated the id.
pub fn path_of(resource_id: &str) -> Option<Path> {
    if resource_id.starts_with(['C', 'S']) {
        return Path::parse("applications").map(|all| application_id(resource_id).map(|id| all.child(id)))?;
    }
    let mut segments = Vec::new();
    let mut before = None;
    for part in resource_id.split('.') {
        let letter = match part.as_bytes() {
            [letter @ b'a'..=b'z'] if before.is_none() => Some(char::from(*letter)),
            _ => None,
        };
        segments.push(match (letter, before) {
            (Some(letter), _) => {
                COLLECTIONS.iter().find(|(_, known)| *known == letter).map(|(name, _)| (*name).to_owned())?
            }
            (None, Some(INSTANCES)) => match part.strip_prefix('-') {
                Some(named) => unescaped(named)?,
                None => instance_id(u64::from_str_radix(part, 16).ok()?),
            },
            (None, _) => unescaped(part)?,
        });
        before = letter;
    }
    let path = Path::from_segments(segments);
    let is_below_collection =
        COLLECTIONS.iter().any(|(name, _)| path.segments().first().is_some_and(|first| first == name));
    // Each resource has one id.
    (is_below_collection && self::resource_id(&path) == resource_id).then_some(path)
}

/// Translates a local reference to its oneM2M form, and returns any other URI unchanged. `cse`: the resource-ID of
/// CSEBase.
pub fn reference(scl: &Scl, cse: &str, uri: &str) -> String {
    let Some(path) = scl.local_path(uri) else { return uri.to_owned() };
    let (resource, virtual_child) = match path.segments() {
        [] => return cse.to_owned(),
        [group @ .., last] if last == MEMBERS_CONTENT => (group, "/fopt"),
        [container @ .., all, last] if all == "contentInstances" && last == "latest" => (container, "/la"),
        [container @ .., all, last] if all == "contentInstances" && last == "oldest" => (container, "/ol"),
        [container @ .., last] if last == "contentInstances" => (container, ""),
        resource => (resource, ""),
    };
    resource_id(&Path::from_segments(resource.to_vec())) + virtual_child
}

/// Returns the id by which oneM2M knows a requestingEntity: an AE-ID, the CSE-ID of a registered SCL, or both for an
/// application of that SCL. Any other entity keeps its URI.
pub fn originator(scl: &Scl, entity: &str) -> String {
    // Nearly every request is from an application whose address needs no decoding.
    let application = entity.strip_prefix(&scl.base).and_then(|below| below.strip_prefix("/applications/"));
    if let Some(id) = application.filter(|id| is_name(id) && id.len() <= SEGMENT_BYTES_MAX) {
        return ae_id(id);
    }
    match crate::remote_entity::entity_path(scl, entity).as_ref().map(Path::segments) {
        Some([]) => ADMINISTRATOR.to_owned(),
        Some([applications, id]) if applications == "applications" => ae_id(id),
        Some([scls, id]) if scls == "scls" => format!("/{id}"),
        Some([scls, id, applications, application]) if scls == "scls" && applications == "applications" => {
            format!("/{id}/{}", ae_id(application))
        }
        _ => entity.to_owned(),
    }
}

/// Returns the entity that an originator identifies; `None` if the originator is malformed. An id that is not a valid
/// AE-ID is treated as an application id, as in `From`. An absolute id belongs to another provider and identifies no
/// local entity; callers first remove their own provider ([`without_provider`]).
pub fn entity(scl: &Scl, names: &CseNames, originator: &str) -> Option<Entity> {
    let application = |stem: &str| application_id(stem).unwrap_or_else(|| stem.to_owned());
    let at = |segments: &[&str]| {
        segments
            .iter()
            .all(|segment| is_sound(segment))
            .then(|| Entity(scl.address_of(segments.iter().copied())))
    };
    let parts: Vec<&str> = originator.split('/').collect();
    match *parts.as_slice() {
        [ADMINISTRATOR] => at(&[]),
        ["", cse] | ["", cse, ADMINISTRATOR] if cse == names.id => at(&[]),
        [stem] => at(&["applications", &application(stem)]),
        ["", cse, stem] if cse == names.id => at(&["applications", &application(stem)]),
        // An AE-ID that starts with `S` is unique within the provider.
        ["", stem] if stem.starts_with('S') => at(&["applications", &application(stem)]),
        ["", "", ..] => None,
        ["", cse] => at(&["scls", cse]),
        ["", cse, stem] => at(&["scls", cse, "applications", &application(stem)]),
        _ => None,
    }
}

/// Returns the name of the provider in an absolute id or address: `acme.example.com` for `//acme.example.com/id-in`.
pub fn provider_of(id: &str) -> Option<&str> {
    id.strip_prefix("//")?.split('/').next()
}

/// Returns an id or address without its provider if that is `provider`. Another provider's keeps its prefix.
pub fn without_provider<'a>(provider: &str, id: &'a str) -> &'a str {
    if provider_of(id).is_some_and(|named| named.eq_ignore_ascii_case(provider)) {
        within_provider(id)
    } else {
        id
    }
}

/// Removes any provider prefix from an id or address: `//acme.example.com/id-in` becomes `/id-in`. The result is local
/// only if the caller has checked the provider.
pub fn within_provider(id: &str) -> &str {
    id.strip_prefix("//").and_then(|rest| Some(&rest[rest.find('/')?..])).unwrap_or(id)
}

/// Escapes each byte other than a letter, digit or hyphen as `_` and two hexadecimal digits.
fn escaped(name: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if name.bytes().all(is_plain) {
        return name.into();
    }
    let characters = name.bytes().flat_map(|byte| {
        let (characters, count) = if is_plain(byte) { ([char::from(byte); 3], 1) } else { (escape(byte), 3) };
        characters.into_iter().take(count)
    });
    characters.collect()
}

fn escape(byte: u8) -> [char; 3] {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    ['_', digit(byte >> 4), digit(byte & 15)]
}

fn unescaped(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        rest = after;
        if *first != b'_' {
            bytes.push(*first);
            continue;
        }
        let (digits, after) = after.split_first_chunk::<2>()?;
        bytes.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = after;
    }
    String::from_utf8(bytes).ok().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn path(text: &str) -> Path {
        Path::parse(text).expect("a path")
    }

    #[test]
    fn a_resource_has_the_id_that_clients_have_stored() {
        for (text, id) in [
            ("applications/Cmyself", "Cmyself"),
            ("applications/meter", "Cetsi-meter"),
            ("applications/Cetsi-meter", "Cetsi-Cetsi-meter"),
            ("applications/Süd", "Cetsi-S_c3_bcd"),
            ("applications/CAdmin", "Cetsi-CAdmin"),
            ("applications/meter/containers/power", "a.meter.c.power"),
            ("applications/meter/containers/a.b_c", "a.meter.c.a_2eb_5fc"),
            (
                "applications/meter/containers/power/contentInstances/ci-000000000000001f",
                "a.meter.c.power.i.1f",
            ),
            ("applications/meter/containers/power/contentInstances/1f", "a.meter.c.power.i.-1f"),
            ("containers/containers/subcontainers/c", "c.containers.b.c"),
            ("scls/gw/mgmtObjs/info/c", "s.gw.m.info._63"),
            ("subscriptions/s", "u.s"),
        ] {
            assert_eq!(resource_id(&path(text)), id, "{text}");
            assert_eq!(path_of(id), Some(path(text)), "{id}");
        }
        for strange in [
            "",
            "cnt42",
            "CAdmin",
            "Cä",
            "Cetsi-S1",
            "a.",
            "q.x",
            "a.me_ter",
            "a._6d",
            "Cetsi-",
            "c.x.i.01f",
            "c.x.i.zz",
        ] {
            assert_eq!(path_of(strange), None, "{strange}");
        }
    }

    #[test]
    fn only_resources_are_shown_with_an_id() {
        assert_eq!(of_visible(&path("containers/power")).as_deref(), Some("c.power"));
        for hidden in [
            "",
            "containers",
            "containers/power/contentInstances/latest",
            "scls/mgmtObjs",
            "scls/gw/m2mPocs/p",
        ] {
            assert_eq!(of_visible(&path(hidden)), None, "{hidden}");
        }
    }

    #[test]
    fn an_originator_identifies_one_entity() {
        let scl = crate::fixture::scl();
        let names = CseNames { name: "cse-in".to_owned(), id: "id-in".to_owned() };
        for (forms, address) in [
            (&["Cmeter", "/id-in/Cmeter"][..], "/m2m/applications/Cmeter"),
            (&["Cetsi-meter", "meter"], "/m2m/applications/meter"),
            (&["S1", "/S1"], "/m2m/applications/S1"),
            (&["CAdmin", "/id-in", "/id-in/CAdmin"], "/m2m"),
            (&["/gw"], "/m2m/scls/gw"),
            (&["/gw/Cmeter"], "/m2m/scls/gw/applications/Cmeter"),
        ] {
            for form in forms {
                assert_eq!(entity(&scl, &names, form), Some(Entity(address.to_owned())), "{form}");
            }
            assert_eq!(originator(&scl, address), forms[0]);
        }
        for strange in ["", "/", "a/b", "/gw/a/b", "..", "/id-in/"] {
            assert_eq!(entity(&scl, &names, strange), None, "{strange}");
        }
        for foreign in ["//partner.example/id-in/Cmeter", "//partner.example/id-in", "//partner.example"] {
            assert_eq!(entity(&scl, &names, foreign), None, "{foreign}");
        }
    }

    #[test]
    fn only_our_own_provider_is_removed() {
        for (id, local) in [
            ("//acme.example/id-in/Cmeter", "/id-in/Cmeter"),
            ("//ACME.example/id-in", "/id-in"),
            ("//acme.example.net/id-in", "//acme.example.net/id-in"),
            ("/acme.example/Cmeter", "/acme.example/Cmeter"),
        ] {
            assert_eq!(without_provider("acme.example", id), local);
        }
    }

    proptest! {
        #[test]
        fn every_path_round_trips_through_its_id(
            collection in prop::sample::select(COLLECTIONS.map(|(name, _)| name.to_owned()).to_vec()),
            below in prop::collection::vec(
                prop_oneof![
                    prop::sample::select(COLLECTIONS.map(|(name, _)| name.to_owned()).to_vec()),
                    "[a-z]",
                    "[CS]?[a-zA-Z0-9._ü-]{1,8}",
                    (0..1_000_u64).prop_map(instance_id),
                ],
                0..8,
            ),
        ) {
            let path = Path::from_segments([vec![collection], below].concat());
            let id = resource_id(&path);
            prop_assert!(id.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)), "{}", id);
            prop_assert_eq!(path_of(&id), Some(path));
        }

        #[test]
        fn every_valid_id_round_trips_through_its_path(id in "(C|Cetsi-|S)?[a-zCSü._0-9-]{1,12}") {
            if let Some(path) = path_of(&id) {
                prop_assert_eq!(resource_id(&path), id);
            }
        }
    }
}
