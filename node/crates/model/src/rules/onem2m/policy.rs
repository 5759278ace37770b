//! The rules of an access control policy (docs/standard/onem2m/procedures.md 3).
//!
//! An accessRight written through oneM2M stores its rules, and they apply to both standards. Its `permissions` show
//! ETSI clients the rules that ETSI M2M can express. While it has other rules, ETSI clients cannot modify it, because
//! they would drop conditions that they cannot see.

mod context;

pub use context::{Context, is_network, is_window};

use super::{
    extra,
    filter::fits,
    id::{self, ADMINISTRATOR},
    types::number,
};
use crate::{
    Body, Method, Path, Representation, RequestPrimitive, Scl, Timestamp, Value,
    value::{Struct, struct_of},
};
use std::net::IpAddr;

/// Flags of a permission, and their numbers in `acop`.
pub const OPERATIONS: [(&str, i64); 5] =
    [("CREATE", 1), ("READ", 2), ("WRITE", 4), ("DELETE", 8), ("DISCOVER", 32)];
/// The `acop` bit of NOTIFY. A permission grants it if the permission has all flags.
pub const NOTIFY: i64 = 16;
/// `acop` of all operations.
pub const EVERYTHING: i64 = 63;
/// The originator that matches everyone.
pub const EVERYBODY: &str = "all";

/// The prefix of an attribute among the [`Rule::child_types`].
const ATTRIBUTE_PREFIX: char = '@';

/// One rule of a policy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rule {
    /// `acor`: [`EVERYBODY`], group addresses, and ids in the format of [`id::originator`], in which `*` matches any
    /// characters except a slash.
    pub originators: Vec<String>,
    /// `acop`
    pub operations: i64,
    /// `acco`: at least one must match, unless the list is empty.
    pub contexts: Vec<Context>,
    /// `acod`: the only types that may be created, if there are any: `3` anywhere, `2/3` below an AE. This type is released and
    /// cannot gain fields, so the list also holds the attributes of [`Rule::restrict_to`].
    pub child_types: Vec<String>,
    /// `acaf`
    pub needs_proof: bool,
}

/// The request properties that rule conditions test. A condition on an unknown property is false.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Circumstances {
    /// The leader's time.
    pub now: Option<Timestamp>,
    /// The client's address.
    pub source: Option<IpAddr>,
    /// True if the entity is authenticated.
    pub is_proved: bool,
    /// For a CREATE: the type numbers of the parent and the child.
    pub creation: Option<(u32, u32)>,
}

impl Circumstances {
    /// Returns the properties of a request. An ETSI M2M request carries no source address.
    pub fn of(request: &RequestPrimitive, now: Timestamp) -> Circumstances {
        let creation = match (&request.body, request.target.segments()) {
            _ if request.method != Method::Create => None,
            (Body::Representation(child), segments) => {
                super::generic::type_number(child).map(|child| match (child, segments) {
                    (number::MGMT_OBJ, _) => (number::NODE, child),
                    (_, [.., collection, _, _]) => (number_in(collection), child),
                    _ => (number::CSE_BASE, child),
                })
            }
            (_, [.., collection]) if collection == "contentInstances" => {
                Some((number::CONTAINER, number::INSTANCE))
            }
            _ => None,
        };
        let onem2m = request.onem2m.as_deref();
        Circumstances {
            now: Some(now),
            source: onem2m.and_then(|onem2m| onem2m.source),
            is_proved: onem2m.is_some_and(|onem2m| onem2m.is_proved),
            creation,
        }
    }
}

/// Returns the type number of a collection's members, for members that can have children.
fn number_in(collection: &str) -> u32 {
    match collection {
        "applications" => number::AE,
        "scls" => number::REMOTE_CSE,
        "groups" => number::GROUP,
        "accessRights" => number::POLICY,
        "attachedDevices" => number::NODE,
        "mgmtObjs" => number::MGMT_OBJ,
        _ => number::CONTAINER,
    }
}

impl Rule {
    /// Returns true if the rule lists an originator, ignoring group membership.
    pub fn names(&self, originator: &str) -> bool {
        is_among(originator, &self.originators)
    }

    /// Returns the addresses of the groups among its originators.
    pub fn groups<'a>(&'a self, scl: &'a Scl) -> impl Iterator<Item = &'a str> {
        self.originators.iter().map(String::as_str).filter(|originator| is_group(scl, originator))
    }

    /// Adds `aca`: the rule allows only the requests that read or write nothing but these attributes.
    pub fn restrict_to(&mut self, attributes: &[String]) {
        self.child_types.extend(attributes.iter().map(|name| format!("{ATTRIBUTE_PREFIX}{name}")));
    }

    /// Returns the attributes to which the rule is restricted; none if it applies to whole resources.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = &str> {
        self.child_types.iter().filter_map(|entry| entry.strip_prefix(ATTRIBUTE_PREFIX))
    }

    /// Returns true if the rule allows its originators an operation on a whole resource in these circumstances.
    pub fn allows(&self, operation: i64, circumstances: &Circumstances) -> bool {
        self.attributes().next().is_none() && self.applies(operation, circumstances)
    }

    /// Like [`Rule::allows`], but ignores the restriction to attributes.
    pub(crate) fn applies(&self, operation: i64, circumstances: &Circumstances) -> bool {
        let is_listed = |(parent, child): (u32, u32)| {
            self.child_types.contains(&child.to_string())
                || self.child_types.contains(&format!("{parent}/{child}"))
        };
        self.operations & operation != 0
            && (circumstances.is_proved || !self.needs_proof)
            && (self.contexts.is_empty() || self.contexts.iter().any(|context| context.holds(circumstances)))
            && (operation != 1
                || self.child_types.len() == self.attributes().count()
                || circumstances.creation.is_some_and(is_listed))
    }

    /// Converts the rule to an ETSI permission; `None` if the permission would allow more than the rule.
    fn permission(&self, scl: &Scl) -> Option<Value> {
        let has_conditions = !self.contexts.is_empty() || !self.child_types.is_empty() || self.needs_proof;
        if has_conditions || self.operations == EVERYTHING - NOTIFY {
            return None;
        }
        let mut references = Vec::new();
        // The SCL itself needs no permission, and as a holder it would stand for all its applications.
        for originator in self.originators.iter().filter(|one| *one != EVERYBODY && *one != ADMINISTRATOR) {
            let holder = match id::application_id(originator) {
                Some(id) => scl.address(&Path::scl_base().child("applications").child(id)),
                None if is_group(scl, originator) => originator.clone(),
                None => return None,
            };
            references.push(("holderRef", Value::Text(holder)));
        }
        let mut holders = Vec::new();
        if !references.is_empty() {
            holders.push(("holderRefs", struct_of("HolderRefListType", references)));
        }
        if self.originators.iter().any(|originator| originator == EVERYBODY) {
            holders.push(("all", Value::Empty));
        }
        let flags = OPERATIONS.iter().filter(|(_, number)| self.operations & number != 0);
        let flags = flags.map(|(name, _)| ("flag", Value::Text((*name).to_owned()))).collect();
        let fields = vec![
            ("permissionFlags", struct_of("PermissionFlagListType", flags)),
            ("permissionHolders", struct_of("PermissionHolderType", holders)),
        ];
        Some(struct_of("PermissionType", fields))
    }
}

/// A stored rule whose originators are borrowed. They are most of a large policy, and every access decision reads them.
pub(crate) struct StoredRule<'a> {
    originators: &'a [String],
    /// The rule without its originators.
    pub(crate) terms: Rule,
}

impl<'a> StoredRule<'a> {
    fn new(rule: &'a Struct) -> StoredRule<'a> {
        let context = |context: &Struct| Context {
            windows: texts(context, "actw").to_vec(),
            networks: texts(context, "acip").to_vec(),
        };
        let terms = Rule {
            originators: Vec::new(),
            operations: match rule.get("acop") {
                Some(Value::Long(operations)) => *operations,
                _ => 0,
            },
            contexts: rule.structs("acco").map(context).collect(),
            child_types: texts(rule, "acod").to_vec(),
            needs_proof: rule.get("acaf") == Some(&Value::Bool(true)),
        };
        StoredRule { originators: texts(rule, "acor"), terms }
    }

    /// See [`Rule::names`].
    pub(crate) fn names(&self, originator: &str) -> bool {
        is_among(originator, self.originators)
    }

    /// See [`Rule::groups`].
    pub(crate) fn groups(&self, scl: &'a Scl) -> impl Iterator<Item = &'a str> {
        self.originators.iter().map(String::as_str).filter(|originator| is_group(scl, originator))
    }
}

fn texts<'a>(of: &'a Struct, name: &str) -> &'a [String] {
    match of.get(name) {
        Some(Value::List(texts)) => texts,
        _ => &[],
    }
}

fn is_among(originator: &str, patterns: &[String]) -> bool {
    let is_like = |pattern: &str| {
        pattern.split('/').count() == originator.split('/').count()
            && pattern.split('/').zip(originator.split('/')).all(|(pattern, part)| fits(pattern, part))
    };
    patterns.iter().any(|pattern| {
        pattern == originator || pattern == EVERYBODY || pattern.contains('*') && is_like(pattern)
    })
}

fn is_group(scl: &Scl, originator: &str) -> bool {
    originator.starts_with(&scl.base) && originator.rsplit('/').nth(1) == Some("groups")
}

/// Returns the permissions that show these rules to ETSI clients.
pub fn permissions(scl: &Scl, rules: &[Rule]) -> Value {
    let permissions = rules.iter().filter_map(|rule| rule.permission(scl));
    struct_of("PermissionListType", permissions.map(|permission| ("permission", permission)).collect())
}

/// Returns true if an accessRight has a rule that ETSI clients do not see.
pub fn has_hidden_rules(scl: &Scl, access_right: &Representation) -> bool {
    let all = [extra::RULES, extra::SELF_RULES].into_iter().filter_map(|name| read(access_right, name));
    all.flatten().any(|rule| rule.permission(scl).is_none())
}

/// Returns true if an accessRight has a rule with `aca`.
pub(super) fn restricts_attributes(access_right: &Representation) -> bool {
    let all = [extra::RULES, extra::SELF_RULES].into_iter().filter_map(|name| borrow(access_right, name));
    all.flatten().any(|rule| rule.terms.attributes().next().is_some())
}

/// Converts rules to their stored form.
pub fn stored(rules: &[Rule]) -> Value {
    let list = |texts: &Vec<String>| Value::List(texts.clone());
    let context = |context: &Context| {
        (
            "acco",
            struct_of("Context", vec![("actw", list(&context.windows)), ("acip", list(&context.networks))]),
        )
    };
    let rule = |rule: &Rule| {
        let mut fields = vec![
            ("acor", list(&rule.originators)),
            ("acop", Value::Long(rule.operations)),
            ("acod", list(&rule.child_types)),
            ("acaf", Value::Bool(rule.needs_proof)),
        ];
        fields.extend(rule.contexts.iter().map(context));
        ("rule", struct_of("Rule", fields))
    };
    struct_of("Rules", rules.iter().map(rule).collect())
}

/// Returns the rules that an accessRight stores under [`extra::RULES`] or [`extra::SELF_RULES`]; `None` if its ETSI
/// permissions apply instead.
pub fn read(access_right: &Representation, name: &str) -> Option<Vec<Rule>> {
    let owned = |rule: StoredRule<'_>| Rule { originators: rule.originators.to_vec(), ..rule.terms };
    Some(borrow(access_right, name)?.map(owned).collect())
}

/// Like [`read`], without copying the originators.
pub(crate) fn borrow<'a>(
    access_right: &'a Representation,
    name: &str,
) -> Option<impl Iterator<Item = StoredRule<'a>>> {
    let Value::Struct(rules) = access_right.get(name)? else { return None };
    Some(rules.structs("rule").map(StoredRule::new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ResourceType, fixture};

    fn rule(originators: &[&str], operations: i64) -> Rule {
        Rule {
            originators: originators.iter().map(|&one| one.to_owned()).collect(),
            operations,
            ..Rule::default()
        }
    }

    #[test]
    fn a_wildcard_matches_characters_up_to_a_slash() {
        let names =
            |pattern: &str| ["Cmeter", "S1", "/gw", "/gw/Cmeter"].map(|one| rule(&[pattern], 2).names(one));
        assert_eq!(names("all"), [true; 4]);
        assert_eq!(names("*"), [true, true, false, false]);
        assert_eq!(names("C*"), [true, false, false, false]);
        assert_eq!(names("/gw"), [false, false, true, false]);
        assert_eq!(names("/*/C*r"), [false, false, false, true]);
    }

    #[test]
    fn a_rule_that_etsi_m2m_would_widen_is_hidden_from_it() {
        let is_hidden = |rule: Rule| {
            let mut right = Representation::new(ResourceType::AccessRight);
            right.set(extra::RULES, stored(std::slice::from_ref(&rule)));
            assert_eq!(read(&right, extra::RULES), Some(vec![rule]));
            has_hidden_rules(&fixture::scl(), &right)
        };
        assert!(!is_hidden(rule(&["all", "Cmeter", "Cetsi-meter", "CAdmin", "/m2m/groups/g"], 63)));
        let window = Context { windows: vec!["* * 8-18 * * * *".to_owned()], networks: Vec::new() };
        for hidden in [
            rule(&["C*"], 2),
            rule(&["/gw"], 2),
            rule(&["all"], 47),
            Rule { needs_proof: true, ..rule(&["all"], 2) },
            Rule { child_types: vec!["3".to_owned()], ..rule(&["all"], 1) },
            Rule { child_types: vec!["@lbl".to_owned()], ..rule(&["all"], 2) },
            Rule { contexts: vec![window], ..rule(&["all"], 2) },
        ] {
            assert!(is_hidden(hidden.clone()), "{hidden:?}");
        }
    }
}
