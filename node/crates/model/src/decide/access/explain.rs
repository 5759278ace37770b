//! Explains access decisions to operators. This module makes no decisions.
//!
//! The console's `remedy.tsx` matches some of these sentences with regular expressions.

use super::{DecisionReason, DefaultRight, Flag, GoverningRight, Holder, Privileges, is_right};
use crate::{Representation, Value, binding, value::Struct};

/// Returns sentences that name the governing access right and the reason for the decision. `governing`, `resolved` and
/// `flag` are the inputs of the decision; `of` is the address of the resource whose accessRightID was looked up.
pub fn explain(
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    of: Option<&str>,
    flag: Flag,
    entity: &str,
    because: DecisionReason<'_>,
) -> Vec<String> {
    let mut lines = vec![format!("the flag {} is needed", flag.name())];
    // Reading another entity's subscription needs more than READ.
    let needed = if matches!(governing, GoverningRight::Creator { .. }) { Flag::Delete } else { flag };
    rule(governing, resolved, of, &mut lines);
    lines.extend(match because {
        DecisionReason::Everybody => None,
        DecisionReason::Scl => Some(format!("{entity} is this SCL, which has full access")),
        DecisionReason::Creator => Some(format!("{entity} is its creator")),
        DecisionReason::Owner => Some(format!("{entity} is among them")),
        DecisionReason::NoOwner => Some(format!("{entity} is not among them")),
        DecisionReason::NoHolder => Some(format!("no permission has {entity} among its holders")),
        DecisionReason::Rule(number) => Some(format!("oneM2M rule {number} grants access to {entity}")),
        DecisionReason::Policy(uri) => Some(format!("{uri} grants access to {entity}")),
        DecisionReason::NoRule => Some(format!("no rule currently grants access to {entity}")),
        DecisionReason::Permission(permission, holder) => {
            Some(explain_permission(permission, holder, needed, entity))
        }
    });
    lines
}

/// Describes the governing right.
fn rule(
    governing: &GoverningRight,
    resolved: Option<&Representation>,
    of: Option<&str>,
    lines: &mut Vec<String>,
) {
    match governing {
        GoverningRight::Everybody => lines.push("this operation is open to everyone".to_owned()),
        GoverningRight::SelfPermissions(_) => {
            lines.push("the selfPermissions of this accessRight apply".to_owned())
        }
        GoverningRight::Default(right) => {
            lines.push(format!(
                "there is no accessRightID: the default access right allows {}",
                allowed_entities(right)
            ));
        }
        GoverningRight::AccessRight { uri, otherwise } => {
            let uri = binding::address(uri);
            let comma = if of.is_some() { "," } else { "" };
            let of = of.map_or(String::new(), |of| format!(", the accessRightID of {of}"));
            lines.push(if resolved.is_some_and(is_right) { format!("the accessRight {uri}{of}{comma} applies") } else { format!(
                    "there is no accessRight {uri}{of}, or it cannot be retrieved: the default access right allows {}",
                    allowed_entities(otherwise)
                ) });
        }
        GoverningRight::Policies { uris, privileges, otherwise } => {
            let half = if *privileges == Privileges::OverItself { "the selfPermissions of " } else { "" };
            let uris = uris.iter().map(|uri| binding::address(uri)).collect::<Vec<_>>().join(", ");
            let owners = allowed_entities(otherwise);
            lines.push(format!(
                "{half}the accessRights {uris} apply; if none exists, the default access right allows {owners}"
            ));
        }
        GoverningRight::Creator { creator, otherwise } => {
            let creator = &creator.0;
            lines.push(format!(
                "this is a subscription: its creator {creator} has full access, and entities with the DELETE flag on the \
                 subscribed-to resource may read it"
            ));
            rule(otherwise, resolved, of, lines);
        }
        GoverningRight::RootCollection { otherwise, .. } => rule(otherwise, resolved, of, lines),
    }
}

fn allowed_entities(right: &DefaultRight) -> String {
    let owners = right.owners.iter().map(|owner| owner.0.clone());
    let announcer = right.announcer.iter().map(|scl| format!("{} with its applications", scl.0));
    let all: Vec<String> = owners.chain(announcer).collect();
    if all.is_empty() { "only this SCL".to_owned() } else { all.join(", ") }
}

fn explain_permission(permission: &Struct, holder: Holder<'_>, flag: Flag, entity: &str) -> String {
    let flags: Vec<&str> =
        permission.structs("permissionFlags").flat_map(|flags| flags.texts("flag")).collect();
    let subject = match permission.get("id") {
        Some(Value::Text(id)) => format!("the permission {id}"),
        _ => "a permission".to_owned(),
    };
    let by = match holder {
        Holder::All => "all".to_owned(),
        Holder::Ref(uri) => format!("the holderRef {uri}"),
        Holder::ApplicationId => "applicationIDs".to_owned(),
        Holder::SclId => "sclIDs".to_owned(),
        Holder::Domain(domain) => format!("the domain {domain}"),
    };
    let lacks = if flags.contains(&flag.name()) {
        String::new()
    } else {
        format!(", and no permission gives it {}", flag.name())
    };
    format!("{subject} gives {entity} {} by {by}{lacks}", flags.join(", "))
}
