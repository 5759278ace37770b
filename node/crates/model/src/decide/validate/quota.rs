//! The operator's quotas on resource counts and list sizes. 0 means no limit.
//!
//! The leader checks the counts before the command is logged. Concurrent requests may therefore exceed a quota by their
//! number, which is also limited.

use super::Policy;
use crate::{Refusal, Representation, ResourceType, Value, reason::Reason};

/// Maximum total number of entries in an accessRight's permissions or selfPermissions, as a multiple of the limit for
/// one list. Every request that the accessRight governs has to read them.
const LISTS_PER_RIGHT_MAX: usize = 10;
/// Maximum size of an instance's attributes other than its content and searchStrings. maxByteSize does not count them.
const METADATA_BYTES_MAX: usize = 64 << 10;

/// Checks that another resource may be added to a subtree with `existing` named resources.
pub(super) fn resources(policy: &Policy, existing: u64) -> Result<(), Refusal> {
    check_count(existing, policy.resources_per_subtree_max, "resources in this subtree")
}

/// Checks that another subscription may be added to a resource with `existing` subscriptions.
pub(super) fn subscriptions(policy: &Policy, existing: u32) -> Result<(), Refusal> {
    let max = policy.subscriptions_per_resource_max;
    check_count(existing.into(), max.into(), "subscriptions on this resource")
}

/// Checks that another m2mPoc may be added to an scl with `existing` m2mPocs.
pub(super) fn m2m_pocs(policy: &Policy, existing: usize) -> Result<(), Refusal> {
    check_count(existing as u64, policy.m2m_pocs_per_scl_max.into(), "m2mPocs of this scl")
}

fn check_count(existing: u64, max: u64, of: &str) -> Result<(), Refusal> {
    if max > 0 && existing >= max {
        return Err(Reason::QuotaReached.with(format_args!("{existing} {of}, {max} are allowed")));
    }
    Ok(())
}

/// Checks the length of all lists in a representation, at any depth.
pub(super) fn lists(policy: &Policy, representation: &Representation) -> Result<(), Refusal> {
    for (name, value) in &representation.attributes {
        let max = match *name {
            "searchStrings" => policy.search_strings_max,
            "members" => policy.members_per_group_max,
            _ => policy.list_entries_max,
        };
        value_fits(policy, name, value, max)?;
        if representation.resource_type == ResourceType::AccessRight && matches!(value, Value::Struct(_)) {
            right_fits(policy, name, value)?;
        }
    }
    Ok(())
}

/// Checks the lists of a new instance, and the size of the attributes that the limits of its container do not count.
pub(super) fn instance(policy: &Policy, instance: &Representation) -> Result<(), Refusal> {
    lists(policy, instance)?;
    let mut bytes = 0;
    for (name, value) in &instance.attributes {
        bytes += match value {
            Value::Text(text) => text.len(),
            Value::List(entries) if *name != "searchStrings" => entries.iter().map(String::len).sum(),
            _ => 0,
        };
        if bytes > METADATA_BYTES_MAX {
            let why = format_args!(
                "the metadata of an instance is limited to {METADATA_BYTES_MAX} bytes; put larger data into its content"
            );
            return Err(Refusal::attribute(name, why));
        }
    }
    Ok(())
}

fn right_fits(policy: &Policy, name: &str, half: &Value) -> Result<(), Refusal> {
    let max = (policy.list_entries_max as usize).saturating_mul(LISTS_PER_RIGHT_MAX);
    let entries = texts_in(half);
    if max > 0 && entries > max {
        let why = format_args!(
            "{entries} entries in all its lists, {max} are allowed; name a group or a pattern instead of each holder"
        );
        return Err(Refusal::attribute(name, why));
    }
    Ok(())
}

fn texts_in(value: &Value) -> usize {
    match value {
        Value::Text(_) => 1,
        Value::List(entries) => entries.len(),
        Value::Struct(inner) => inner.fields.iter().map(|(_, value)| texts_in(value)).sum(),
        _ => 0,
    }
}

fn value_fits(policy: &Policy, name: &str, value: &Value, max: u32) -> Result<(), Refusal> {
    match value {
        Value::List(entries) => {
            entries_fit(name, entries.len(), max)?;
            let longest = entries.iter().map(String::len).max().unwrap_or(0);
            let allowed = policy.search_string_bytes_max;
            if name == "searchStrings" && allowed > 0 && longest > allowed as usize {
                let why = format_args!("an entry has {longest} bytes, {allowed} are allowed");
                return Err(Refusal::attribute(name, why));
            }
            Ok(())
        }
        Value::Struct(list) => {
            entries_fit(name, list.fields.len(), max)?;
            list.fields.iter().try_for_each(|(_, entry)| {
                // The rejection names the top-level attribute, because that is what the issuer wrote.
                value_fits(policy, name, entry, policy.list_entries_max)
            })
        }
        Value::Resource(inline) => lists(policy, inline),
        _ => Ok(()),
    }
}

fn entries_fit(name: &str, entries: usize, max: u32) -> Result<(), Refusal> {
    if max > 0 && entries > max as usize {
        return Err(Refusal::attribute(name, format_args!("{entries} entries, {max} are allowed")));
    }
    Ok(())
}
