//! The members of a group, and their type (docs/standard/onem2m/resources.md 2).

use super::{
    Call,
    address::Address,
    answer::{Code, OneM2mResponse},
    mcc::MccRequest,
    names::Location,
    parameters::Operation,
};
use banyan_codec::onem2m::set_member_type;
use banyan_model::{
    Representation, Value,
    onem2m::{address::is_fan_out_point, extra, generic, shown::MEMBER_TYPES, types::number},
    value::NamedReference,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{HashMap, HashSet};

/// Number of members that are looked up concurrently.
const CONCURRENT_LOOKUPS_MAX: usize = 32;
/// Values of `mt` that are not resource type numbers.
const MIXED: i64 = 0;
const OLDEST: i64 = 20_001;
const LATEST: i64 = 20_002;

impl Call {
    /// Resolves the members, removes duplicates, and applies the group's consistency strategy to members of the wrong
    /// type.
    pub(super) async fn resolve_members(
        &self,
        address: &Address,
        group: &mut Representation,
    ) -> Result<(), OneM2mResponse> {
        let stored = match self.parameters.head.operation {
            Operation::Update => Some(self.locate(address).await?),
            _ => None,
        };
        if stored.as_ref().is_some_and(|stored| is_fan_out_point(&stored.path)) {
            return Err(OneM2mResponse::refusal(
                Code::NOT_IMPLEMENTED,
                "mid: cannot be updated through fopt; update the group itself",
            ));
        }
        let terms = stored.as_ref().map_or(&*group, |stored| &stored.view);
        let (wanted, strategy) = (member_type(terms), terms.text("consistencyStrategy"));
        let ids: Vec<String> =
            extra::references(group, extra::MEMBERS).iter().map(|member| member.id.clone()).collect();
        // A member may have been deleted since it was validated, which must not prevent other changes.
        let before = stored.iter().flat_map(|stored| extra::references(&stored.view, extra::MEMBERS));
        let before: &HashMap<&str, &str> =
            &before.map(|member| (member.id.as_str(), member.uri.as_str())).collect();
        let lookups = stream::iter(ids).map(|id| async move {
            match self.locate_member(&id, wanted).await {
                Err(refusal) if refusal.code == Code::BAD_REQUEST && before.contains_key(id.as_str()) => {
                    Ok((None, id))
                }
                location => location.map(|location| (Some(location), id)),
            }
        });
        let locations: Vec<_> = lookups.buffered(CONCURRENT_LOOKUPS_MAX).try_collect().await?;
        let (mut members, mut known, mut is_mixed) = (Vec::new(), HashSet::new(), false);
        for (location, id) in locations {
            let Some((uri, has_type)) = location else {
                let uri = before[id.as_str()].to_owned();
                if known.insert(uri.clone()) {
                    members.push(NamedReference { id, uri });
                }
                continue;
            };
            match strategy {
                _ if has_type => {}
                Some("ABANDON_GROUP") => {
                    return Err(OneM2mResponse::refusal(
                        Code::MEMBER_TYPE_INCONSISTENT,
                        format!("mid: {id} is not of type {wanted}, which mt requires"),
                    ));
                }
                Some("MODIFY_TYPE") => is_mixed = true,
                _ => continue,
            }
            if known.insert(uri.clone()) {
                members.push(NamedReference { id, uri });
            }
        }
        group.set(extra::MEMBERS, Value::References(members));
        if is_mixed {
            set_member_type(group, MIXED);
            if stored.is_some() {
                group.set("mt", Value::Empty);
            }
        }
        Ok(())
    }

    /// Returns the URI of a member, and true if it has the wanted type.
    async fn locate_member(&self, id: &str, wanted: i64) -> Result<(String, bool), OneM2mResponse> {
        let Some(uri) = self.remote_reference("mid", id).await? else {
            let location = self.locate_reference("mid", id).await?;
            return Ok((self.cse.scl.address(&location.path), is_of_type(&location, wanted)));
        };
        let has_type = match (wanted, id.rsplit('/').next()) {
            (MIXED, _) | (OLDEST, Some("ol")) | (LATEST, Some("la")) => true,
            (_, Some("fopt")) => {
                self.remote_number(id.trim_end_matches("/fopt"), "mt").await? == Some(wanted)
            }
            _ => self.remote_number(id, "ty").await? == Some(wanted),
        };
        Ok((uri, has_type))
    }

    /// Reads a numeric attribute of a member at another CSE, on behalf of the originator.
    async fn remote_number(&self, address: &str, attribute: &str) -> Result<Option<i64>, OneM2mResponse> {
        let from = self.remote_originator();
        let response = self.cse.exchange(MccRequest::new(Operation::Retrieve, address, &from)).await?;
        if !response.code.is_success() {
            let why = format!("mid: cannot read the type of {address}: {}", response.reason());
            return Err(OneM2mResponse::bad_request(why));
        }
        let content = response.json();
        Ok(content.as_object().and_then(|members| members.values().next()?[attribute].as_i64()))
    }
}

fn member_type(group: &Representation) -> i64 {
    let shared = MEMBER_TYPES.iter().find(|(name, _)| group.text("memberType") == Some(name));
    group.long("mt").or(shared.map(|(_, number)| *number)).unwrap_or(MIXED)
}

/// Returns true if a member has the wanted type. Another group's fan-out point has the type of that group's members.
fn is_of_type(member: &Location, wanted: i64) -> bool {
    let own = generic::type_number(&member.view);
    match (wanted, member.path.name()) {
        (MIXED, _) => true,
        _ if is_fan_out_point(&member.path) => member_type(&member.view) == wanted,
        (OLDEST, Some("oldest")) | (LATEST, Some("latest")) => own == Some(number::INSTANCE),
        _ => own.map(i64::from) == Some(wanted),
    }
}
