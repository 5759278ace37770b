//! Where resources may be created (tree.csv). Used by the leader's validation and by `apply`. In this module, the
//! holder is the direct parent of the new resource.

use crate::{Refusal, ResourceType, StatusCode};

/// The location of a new resource.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    /// The type above the holder; its row in tree.csv narrows the types that a collection may hold.
    pub above: Option<ResourceType>,
    /// The type of the holder: the collection, mgmtObj or parameters that gets the new resource.
    pub holder: ResourceType,
    /// The last segment of the holder.
    pub segment: &'a str,
}

/// Checks that a resource of this type may be created there.
///
/// # Errors
/// BAD_REQUEST naming the type, or FORBIDDEN for a location that exists in the tree but that the standard forbids.
pub fn holds(place: Place<'_>, member: ResourceType) -> Result<(), Refusal> {
    if fixed_name(place.holder, member).is_some() {
        return Ok(());
    }
    let of = |parent: ResourceType, segment| parent.def().child(segment);
    let narrowed =
        place.above.and_then(|above| of(above, place.segment)).filter(|child| !child.holds.is_empty());
    let member_types = narrowed.or_else(|| of(place.holder, "{id}")).map_or(&[][..], |child| child.holds);
    if member_types.iter().any(|member_type| member.is_a(*member_type)) {
        return Ok(());
    }
    let forbidden = match (place.holder, member) {
        // An scl announces its applications; registering one there would be a registration over mId (TS 102 921
        // 10.8.2).
        (ResourceType::Applications, ResourceType::Application) => {
            "must register with its own SCL; it can only be announced here"
        }
        (ResourceType::Containers | ResourceType::Subcontainers, ResourceType::LocationContainer) => {
            "can only be created in an application's containers"
        }
        _ => {
            let why = format_args!("cannot be created in {}", place.holder.name());
            return Err(Refusal::attribute(member.name(), why));
        }
    };
    Err(Refusal::new(StatusCode::Forbidden, format!("{}: {forbidden}", member.name())))
}

/// Returns the name that a resource of this type must have there. The actions of a management object are below the
/// resource that reports their status, each under the name of its type.
pub fn fixed_name(holder: ResourceType, member: ResourceType) -> Option<&'static str> {
    let child = holder.def().child(member.name())?;
    (!child.implicit && child.holds.is_empty()).then_some(child.segment)
}

/// Returns true if a name is one of the holder's own children or attributes, which no member may use.
pub fn is_reserved(holder: ResourceType, name: &str) -> bool {
    holder.def().child(name).is_some() || holder.attribute(name).is_some()
}
