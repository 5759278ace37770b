//! Groups (docs/standard/procedures.md 9): the meaning of a membersContent address, the paths allowed after it, and the
//! members that a group keeps.
//!
//! This module does no lookups: the node's router fetches each member's resource and passes the results as
//! [`MemberCheck`]s.

pub use crate::renamed::group::*;

use crate::{
    Path, Refusal, Representation, RequestId, ResourceType, Scl, StatusCode, Value,
    entity::{canonical, is_absolute},
    reason::Reason,
    tables::Category,
};
use std::collections::HashSet;
use xxhash_rust::xxh3::Xxh3;

/// Segment of a group's fan-out address.
pub const MEMBERS_CONTENT: &str = "membersContent";
const GROUPS: &str = "groups";

/// Returns true if a path has the form of an address through a group's membersContent; only the tree knows if the group
/// exists.
pub fn leads_to_members(path: &Path) -> bool {
    path.segments().windows(3).any(|three| three[0] == GROUPS && three[2] == MEMBERS_CONTENT)
}

/// Returns the members of a group as listed.
pub fn members(group: &Representation) -> &[String] {
    match group.get("members") {
        Some(Value::List(members)) => members,
        _ => &[],
    }
}

/// Checks that the member type can have the path requested by `membersContent/<suffix>`. Mixed groups allow every path,
/// and so do types whose children the tables do not fully list (an application's aPoCPaths, an scl's remote tree,
/// management objects). In those cases, each member validates the path itself.
pub fn check_suffix(group: &Representation, suffix: &[String]) -> Result<(), Refusal> {
    let Some(member_type) = group.text("memberType").and_then(resource_type) else { return Ok(()) };
    if may_follow(member_type, suffix) {
        return Ok(());
    }
    let why = format_args!(
        "members of type {} have no child or attribute {}",
        member_type.name(),
        suffix.join("/")
    );
    Err(Refusal::attribute(MEMBERS_CONTENT, why))
}

fn may_follow(of: ResourceType, suffix: &[String]) -> bool {
    let Some((first, rest)) = suffix.split_first() else { return true };
    let def = of.def();
    let is_open = matches!(of, ResourceType::Application | ResourceType::Scl)
        || matches!(def.category, Category::MgmtObject | Category::MgmtParameters)
        || of == ResourceType::MgmtObj;
    if is_open || of.attribute(first).is_some() {
        return true;
    }
    let below = |of: &ResourceType| may_follow(*of, rest);
    def.children.iter().any(|child| match ResourceType::from_name(child.segment) {
        Some(fixed) if child.segment == first => below(&fixed),
        Some(_) => false,
        None => child.segment.starts_with('{') && child.holds.iter().any(below),
    })
}

/// Returns the type that a memberType stands for; `None` for MIXED.
fn resource_type(member_type: &str) -> Option<ResourceType> {
    Some(match member_type {
        "APPLICATION" => ResourceType::Application,
        "CONTAINER" => ResourceType::Container,
        "ACCESS_RIGHT" => ResourceType::AccessRight,
        "SCL_BASE" => ResourceType::SclBase,
        "SCL" => ResourceType::Scl,
        "LOCATION_CONTAINER" => ResourceType::LocationContainer,
        "MGMT_OBJ" => ResourceType::MgmtObj,
        "MGMT_CMD" => ResourceType::MgmtCmd,
        "ATTACHED_DEVICE" => ResourceType::AttachedDevice,
        _ => return None,
    })
}

/// Returns the request id of a member's subrequest in a fan-out. The id is stable across retries and leaders, so no
/// member executes the subrequest twice. If the request has no id, neither do its subrequests.
pub fn part_id(whole: RequestId, group: &Path, member: &str) -> RequestId {
    if whole.session == 0 {
        return RequestId::default();
    }
    // One session for each fan-out, so that the members' shards remember few sessions.
    let mut session = Xxh3::new();
    session.update(b"fan-out");
    session.update(&whole.session.to_be_bytes());
    session.update(&whole.sequence.to_be_bytes());
    session.update(group.to_string().as_bytes());
    let sequence = xxhash_rust::xxh3::xxh3_64(member.as_bytes()) >> 1;
    RequestId { session: session.digest().max(1), sequence: sequence.max(1), acked_below: 0 }
}

/// Removes duplicate members, keeping the order and the first spelling of each.
///
/// # Errors
/// A member is not an address, or is the group itself.
pub fn distinct(scl: &Scl, group: Option<&Path>, members: &[String]) -> Result<Vec<String>, Refusal> {
    let mut canonical_members = HashSet::with_capacity(members.len());
    let mut distinct = Vec::with_capacity(members.len());
    for member in members {
        let member = member.trim();
        let local = scl.local_path(member);
        if local.is_none() && !is_absolute(member) {
            let why = format_args!("{member} is neither an absolute URI nor a path of this SCL");
            return Err(Refusal::attribute("members", why));
        }
        if let (Some(group), Some(local)) = (group, &local)
            && local.is_below_or_at(group)
        {
            return Err(Refusal::attribute("members", format_args!("{member} is the group itself")));
        }
        if canonical_members.insert(canonical(scl, member)) {
            distinct.push(member.to_owned());
        }
    }
    Ok(distinct)
}

/// Rejects more members than maxNrOfMembers allows. A negative value means no limit.
pub fn check_count(members: usize, max: Option<i64>) -> Result<(), Refusal> {
    match max.map(usize::try_from) {
        Some(Ok(max)) if members > max => {
            let detail = format!("the group would have {members} members, but maxNrOfMembers is {max}");
            Err(Reason::TooManyMembers.with(detail))
        }
        _ => Ok(()),
    }
}

/// The result of looking up a member's address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberCheck {
    /// A resource of this type.
    Is(ResourceType),
    /// An existing target without a resource type of its own (a group's membersContent, contentInstances).
    Exists,
    /// The target does not exist.
    Missing,
    /// The member's SCL did not respond.
    Unknown,
}

/// A group's new members after the check, with the attributes that only the SCL writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerifiedMembers {
    /// The members in the order in which they were sent, without duplicates.
    pub members: Vec<String>,
    /// MIXED, if consistencyStrategy changed the group's type.
    pub member_type: Option<String>,
    /// True if every member was checked.
    pub validated: bool,
}

/// The result of applying consistencyStrategy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Consistency {
    /// The group is kept with these members.
    Keep(VerifiedMembers),
    /// ABANDON_GROUP: this member does not match the type.
    Abandon(String),
}

/// Applies consistencyStrategy (docs/standard/procedures.md 9.1). `facts` has one entry for each member.
pub fn consistency(
    member_type: &str,
    strategy: &str,
    members: Vec<String>,
    facts: &[MemberCheck],
) -> Consistency {
    let expected = resource_type(member_type);
    let fits = |fact: &MemberCheck| match (expected, fact) {
        (_, MemberCheck::Unknown) | (None, MemberCheck::Is(_) | MemberCheck::Exists) => true,
        (Some(expected), MemberCheck::Is(found)) => is_a(*found, expected),
        (_, MemberCheck::Missing) | (Some(_), MemberCheck::Exists) => false,
    };
    let mut verified =
        VerifiedMembers { members: Vec::with_capacity(members.len()), member_type: None, validated: true };
    for (member, fact) in members.into_iter().zip(facts) {
        if !fits(fact) {
            match strategy {
                "ABANDON_GROUP" => return Consistency::Abandon(member),
                // A missing member has no type that the group could adopt.
                "MODIFY_TYPE" if *fact != MemberCheck::Missing => {
                    verified.member_type = Some("MIXED".to_owned())
                }
                _ => continue,
            }
        }
        verified.validated &= *fact != MemberCheck::Unknown;
        verified.members.push(member);
    }
    Consistency::Keep(verified)
}

fn is_a(found: ResourceType, wanted: ResourceType) -> bool {
    found == wanted || (wanted == ResourceType::MgmtObj && found.def().category == Category::MgmtObject)
}

/// consistencyStrategy if none was sent.
pub const STRATEGY_DEFAULT: &str = "ABANDON_MEMBER";

/// Sets the attributes about a group's members that only the SCL writes.
pub(crate) fn assign(group: &mut Representation, verified: Option<&VerifiedMembers>) {
    if let Some(verified) = verified {
        group.set("members", Value::List(verified.members.clone()));
        if let Some(member_type) = &verified.member_type {
            group.set("memberType", Value::Text(member_type.clone()));
        }
    }
    let validated = verified.map_or(members(group).is_empty(), |verified| verified.validated);
    group.set("memberTypeValidated", Value::Bool(validated));
    count(group);
}

/// Adds a member to a group.
///
/// # Errors
/// CONFLICT if it is a member already, FORBIDDEN if the group is full.
pub(crate) fn add(scl: &Scl, group: &mut Representation, member: &str) -> Result<(), Refusal> {
    let canonical_member = canonical(scl, member);
    let mut listed = members(group).to_vec();
    if listed.iter().any(|listed_member| canonical(scl, listed_member) == canonical_member) {
        let info = format!("members: {member} is already a member");
        return Err(Refusal::new(StatusCode::Conflict, info));
    }
    check_count(listed.len() + 1, group.long("maxNrOfMembers"))?;
    listed.push(member.to_owned());
    group.set("members", Value::List(listed));
    count(group);
    Ok(())
}

/// Updates currentNrOfMembers.
pub(crate) fn count(group: &mut Representation) {
    let count = i64::try_from(members(group).len()).unwrap_or(i64::MAX);
    group.set("currentNrOfMembers", Value::Long(count));
}

#[cfg(test)]
mod tests;
