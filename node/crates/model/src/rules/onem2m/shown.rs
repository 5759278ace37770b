//! Translates a view to oneM2M short names (docs/standard/onem2m/resources.md 1). A resource created through ETSI M2M
//! gets defaults for the attributes that oneM2M requires.

use super::{
    address, extra, generic,
    id::{reference, resource_id},
    series,
    types::{ADDED, Attribute, Shape, Type},
};
use crate::{Content, Path, Representation, Scl, Timestamp, Value, group, record::instance_sequence};
use std::collections::BTreeMap;

/// `et` of a resource that never expires: 31 December 9998.
pub const NEVER: Timestamp = Timestamp(253_370_764_799_000);
/// Values of memberType and their numbers in `mt`; all other values map to mixed.
pub const MEMBER_TYPES: [(&str, i64); 5] =
    [("ACCESS_RIGHT", 1), ("APPLICATION", 2), ("CONTAINER", 3), ("SCL_BASE", 5), ("SCL", 16)];
/// Values of consistencyStrategy, and their numbers in `csy`.
pub const STRATEGIES: [(&str, i64); 3] = [("ABANDON_MEMBER", 1), ("ABANDON_GROUP", 2), ("MODIFY_TYPE", 3)];
const COMMAND_TYPES: [(&str, i64); 4] = [("RESET", 1), ("REBOOT", 2), ("UPLOAD", 3), ("DOWNLOAD", 4)];
const EXECUTION_STATES: [(&str, i64); 4] =
    [("INITIATED", 1), ("STARTED", 2), ("FINISHED", 3), ("CANCELLING", 4)];

/// The oneM2M representation of a resource.
#[derive(Clone, Debug)]
pub struct ShownResource {
    /// The resource's type.
    pub of: &'static Type,
    /// The resource's path.
    pub path: Path,
    /// The attributes by short name. A structured attribute is JSON text, or ETSI M2M permissions. The named
    /// attributes are one entry, [`generic::NAMED`].
    pub attributes: Vec<(&'static str, Value)>,
}

impl ShownResource {
    /// Translates a view; `None` if oneM2M has no such type. `cse`: the resource-ID of CSEBase.
    pub fn new(scl: &Scl, cse: &str, view: &Representation) -> Option<ShownResource> {
        let of = Type::of(view)?;
        let path = scl.local_path(view.text(extra::ADDRESS)?)?;
        let id_of = |path: &Path| if path.segments().is_empty() { cse.to_owned() } else { resource_id(path) };
        let mut attributes = Vec::with_capacity(of.attributes.len());
        attributes.push(("rn", Value::Text(address::name(&path, view).to_owned())));
        attributes.push(("ri", Value::Text(id_of(&path))));
        attributes.push(("pi", Value::Text(id_of(&address::parent(&path)))));
        attributes.push(("ty", Value::Long(generic::type_number(view)?.into())));
        let creation_time = view.datetime("creationTime").unwrap_or(scl.founded_at);
        attributes.push(("ct", Value::Datetime(creation_time)));
        attributes.push(("lt", Value::Datetime(view.datetime("lastModifiedTime").unwrap_or(creation_time))));
        if of.name == "ae" {
            attributes.push(("aei", Value::Text(id_of(&path))));
        }
        let source = Source { scl, cse, of, path: &path, view };
        attributes.extend(
            of.attributes.iter().filter_map(|attribute| Some((attribute.name, source.value(attribute)?))),
        );
        attributes.extend(ADDED.iter().filter_map(|added| Some((added.name, view.get(added.name)?.clone()))));
        attributes
            .extend(series::default_tolerance(view).map(|millis| (series::TOLERANCE, Value::Long(millis))));
        if extra::is_set(view, generic::HAS_STATE) {
            let size = i64::try_from(generic::state_size(view)).unwrap_or(i64::MAX);
            attributes.push(("cs", Value::Long(size)));
            attributes.push((extra::STATE_TAG, Value::Long(view.long(extra::STATE_TAG).unwrap_or(0))));
        }
        attributes.extend(view.get(generic::NAMED).map(|named| (generic::NAMED, named.clone())));
        Some(ShownResource { of, path, attributes })
    }

    /// Returns the value of an attribute.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.attributes.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }
}

/// Derives `cnf` from the content.
pub fn content_info(Content { content_type, bytes, .. }: &Content) -> String {
    let media_type = content_type.as_deref().unwrap_or("application/octet-stream");
    // `cnf` cannot carry media type parameters.
    let media_type = media_type.split([';', ':']).next().unwrap_or_default().trim();
    [media_type, if std::str::from_utf8(bytes).is_ok() { ":0" } else { ":2" }].concat()
}

/// A view that is being translated.
struct Source<'a> {
    scl: &'a Scl,
    cse: &'a str,
    of: &'static Type,
    path: &'a Path,
    view: &'a Representation,
}

impl Source<'_> {
    fn value(&self, attribute: &Attribute) -> Option<Value> {
        if attribute.shape == Shape::Unsupported && attribute.name != "et" {
            return None;
        }
        let is_of_instances = matches!(attribute.name, "mni" | "mbs" | "mia" | "cni" | "cbs");
        let has_instances = || {
            [generic::HAS_INSTANCES, extra::KEEPS_HISTORY].iter().any(|name| self.view.get(name).is_some())
        };
        if is_of_instances && self.of.name != "cnt" && !has_instances() {
            return None;
        }
        // The `link` and `pocs` of a remoteCSE apply only if it has registered through ETSI M2M.
        let own = (self.of.name == "csr").then(|| self.view.get(attribute.name)).flatten();
        let stored = own.or(self.view.get(attribute.stored)).or_else(|| self.view.get(attribute.name));
        match (attribute.name, stored) {
            ("et", Some(Value::Datetime(at))) => Some(Value::Datetime(NEVER.min(*at))),
            ("mid", _) => Some(self.members()),
            ("st", _) if self.of.name == "cin" => stored.cloned().or_else(|| {
                let sequence = instance_sequence(self.path.name()?)?;
                Some(Value::Long(i64::try_from(sequence).ok()?))
            }),
            (_, Some(Value::References(references))) => {
                // The server has added a reference that has no address as sent.
                let sent = references.iter().filter(|reference| !reference.id.is_empty());
                Some(Value::List(sent.map(|reference| reference.id.clone()).collect()))
            }
            (_, Some(Value::Duration(age))) => {
                let seconds = u64::from(age.months) * 30 * 86_400 + age.millis / 1_000;
                i64::try_from(seconds).ok().filter(|_| !age.negative).map(Value::Long)
            }
            (_, Some(Value::List(texts))) if texts.is_empty() => None,
            // In ETSI M2M, a negative value means no limit.
            (name, Some(Value::Long(..0))) => self.default(name),
            (_, Some(value)) => Some(value.clone()),
            (name, None) => self.default(name),
        }
    }

    /// Returns the value of an attribute that is not stored under one of its names.
    fn default(&self, name: &str) -> Option<Value> {
        let view = self.view;
        let text = |text: &str| Value::Text(text.to_owned());
        let linked = |name| view.text(name).map(|uri| Value::List(vec![reference(self.scl, self.cse, uri)]));
        let number = |numbers: &[(&str, i64)], name| {
            numbers
                .iter()
                .find(|(known, _)| view.text(name) == Some(known))
                .map(|(_, number)| Value::Long(*number))
        };
        match (self.of.name, name) {
            (_, "et") => Some(Value::Datetime(NEVER)),
            (_, "acpi") => linked("accessRightID"),
            (_, "mgd") => self.of.definition.map(Value::Long),
            ("ae" | "csr", "srv") => Some(Value::List(vec!["3".to_owned()])),
            ("ae", "api") => Some(text("Netsi")),
            ("ae", "rr") => Some(Value::Bool(view.get("aPoC").is_some())),
            ("ae", "poa") => view.text("aPoC").map(|uri| Value::List(vec![uri.to_owned()])),
            ("cnt", "cni" | "cbs" | "st") => Some(Value::Long(0)),
            ("acp", "pv") => view.get("permissions").cloned(),
            ("acp", "pvs") => view.get("selfPermissions").cloned(),
            ("grp", "mt") => number(&MEMBER_TYPES, "memberType").or(Some(Value::Long(0))),
            ("grp", "csy") => number(&STRATEGIES, "consistencyStrategy").or(Some(Value::Long(1))),
            ("grp", "mnm") => Some(Value::Long(i32::MAX.into())),
            ("grp", "macp") => linked("membersContentAccessRightID"),
            ("sub", "nu") => view.text("contact").map(|contact| Value::List(vec![contact.to_owned()])),
            ("sub", "enc") => Some(text(r#"{"net":[1,3]}"#)),
            ("sub", "nct") => Some(Value::Long(1)),
            ("csr", "csi") => self.path.name().map(|id| Value::Text(format!("/{id}"))),
            ("csr", "rr") => Some(Value::Bool(extra::is_set(view, "serverCapability"))),
            ("nod", "ni") => self.path.name().map(text),
            ("mgc", "cmt") => number(&COMMAND_TYPES, "cmdType"),
            ("exin", "exs") => number(&EXECUTION_STATES, "execStatus"),
            _ => None,
        }
    }

    /// Returns the current members, each in the spelling that a oneM2M client used, if there is one.
    fn members(&self) -> Value {
        let spellings = extra::references(self.view, extra::MEMBERS);
        let spellings: BTreeMap<&str, &str> =
            spellings.iter().map(|spelling| (spelling.uri.as_str(), spelling.id.as_str())).collect();
        let member = |uri: &String| match spellings.get(uri.as_str()) {
            Some(spelling) => (*spelling).to_owned(),
            None => reference(self.scl, self.cse, uri),
        };
        Value::List(group::members(self.view).iter().map(member).collect())
    }
}
