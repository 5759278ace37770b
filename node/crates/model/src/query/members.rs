//! Paginates the member lists of a collection, so that a listing needs memory for only one page.
//!
//! A page reads members of all types in name order and returns those that belong to one list, because the document
//! lists all containers of a collection before its locationContainers. Each list is therefore read separately. The
//! cursor consists of the list and the last name, so the server keeps no state between pages.
//!
//! Invariants: a member that exists from the first page to the last is listed exactly once; one that is created or
//! deleted meanwhile may be listed or not.

pub use crate::represent::lists;

use crate::{
    Body, Refusal, ResourceType, ResponsePrimitive, StatusCode, Value,
    primitive::{ListPlace, Listing},
    tree::{Member, Members, PageLimits},
    value::NamedReference,
};

/// Limits for one page.
pub const PAGE: PageLimits = PageLimits { members: 1_000, bytes: 256 << 10 };
/// Limits for a complete list, for issuers that cannot request pages.
pub const WHOLE: PageLimits = PageLimits { members: usize::MAX, bytes: 4 << 20 };

/// Selects the members of a page that belong in the response, and returns the position of the next page.
pub fn cut(
    lists: &[(&'static str, ResourceType)],
    listing: &Listing,
    page: Members,
) -> (Vec<Member>, Option<ListPlace>) {
    let Members { mut members, more } = page;
    let at = match listing {
        Listing::From(place) => lists.iter().position(|(name, _)| *name == place.list),
        Listing::First if more => Some(0),
        // All members fit into this response, so there is no next page.
        Listing::First | Listing::Whole => return (members, None),
    };
    let Some((at, (list, member_type))) = at.and_then(|at| Some((at, lists.get(at)?))) else {
        return (Vec::new(), None);
    };
    let last = members.last().map(|(_, member)| member.id.clone());
    members.retain(|(of, _)| of.is_a(*member_type));
    let next = if more {
        Some(ListPlace { list: (*list).to_owned(), after: last })
    } else {
        lists.get(at + 1).map(|(list, _)| ListPlace { list: (*list).to_owned(), after: None })
    };
    (members, next)
}

/// Builds the response for a page after the first.
pub fn page(place: &ListPlace, members: Vec<Member>, next: Option<ListPlace>) -> ResponsePrimitive {
    let entries = members.into_iter().map(|(_, member)| member).collect();
    let body = Body::Attribute { name: place.list.clone(), value: Value::References(entries) };
    ResponsePrimitive { body, next, ..ResponsePrimitive::status(StatusCode::Ok) }
}

/// Returns the error for a listing that is too long, for issuers that cannot request pages.
pub fn too_long(max: impl std::fmt::Display) -> Refusal {
    Refusal::new(
        StatusCode::Forbidden,
        format!("the member list exceeds the limit of {max} for one response"),
    )
}

/// Joins the pages of all shards, each with up to `share` members after the same name, into one page of a root
/// collection. The page ends at the lowest last name of the full pages, because shards may have unread members after
/// their last name.
pub fn joined(parts: Vec<Vec<Member>>, share: usize) -> Members {
    let ends = parts.iter().filter(|part| part.len() >= share).filter_map(|part| part.last());
    let end = ends.map(|(_, member)| member.id.clone()).min();
    let mut members: Vec<Member> = parts.into_iter().flatten().collect();
    if let Some(end) = &end {
        members.retain(|(_, member)| member.id <= *end);
    }
    members.sort_by(|(_, left), (_, right)| left.id.cmp(&right.id));
    // A shard that was just split may have returned members that the new one returned too.
    members.dedup_by(|(_, left), (_, right)| left.id == right.id);
    Members { members, more: end.is_some() }
}

/// Sets the lists of members in a root collection's representation.
pub fn put_members(response: &mut ResponsePrimitive, members: Vec<Member>) {
    let of = |member_type: ResourceType| -> Value {
        let members_of_type = members.iter().filter(|(resource_type, _)| *resource_type == member_type);
        Value::References(
            members_of_type.map(|(_, reference): &(_, NamedReference)| reference.clone()).collect(),
        )
    };
    match &mut response.body {
        Body::Representation(collection) => {
            for (name, member_type) in lists(collection.resource_type, None) {
                collection.set(name, of(member_type));
            }
        }
        // A single list, selected by partial addressing.
        Body::Attribute { name, value: value @ Value::References(_) } => {
            if let Some(member_type) = name.strip_suffix("Collection").and_then(ResourceType::from_name) {
                *value = of(member_type);
            }
        }
        _ => {}
    }
}
