//! The attributes that a restore brings back to a resource that exists (docs/decisions/0135).

use crate::{
    Representation, Scl, Timestamp, TreeView, Value,
    apply::{Transaction, instances::Limits, update},
    binding,
    onem2m::extra,
    record::Resource,
    restored::is_same,
};

/// The limits of a container.
pub const LIMITS: [&str; 3] = ["maxNrOfInstances", "maxByteSize", "maxInstanceAge"];

/// Attributes that a resource which was created again gets back, if it has none of the same group.
const INHERITED: [&[&str]; 2] = [&["accessRightID", extra::POLICIES], &["searchStrings"]];

/// Returns true if a resource that was created again may get the data of its predecessor. A stranger must not get that data by
/// taking the name.
pub fn may_merge(scl: &Scl, earlier: &Resource, current: &Resource) -> bool {
    earlier.representation.resource_type == current.representation.resource_type
        && (current.creator == earlier.creator
            || binding::owns_address(scl, &scl.address(&current.path), &current.creator))
}

/// Returns the current attributes, with each limit of a container that was higher before. If the resource was created again, it
/// also gets its missing accessRight and searchStrings.
pub fn amended(earlier: &Resource, current: &Resource, now: Timestamp) -> Representation {
    let old = &earlier.representation;
    let mut new = current.representation.clone();
    if old.resource_type.is_container() {
        let [before, after] = [old, &new].map(Limits::of);
        let was_higher = [
            is_higher(before.count, after.count),
            is_higher(before.bytes, after.bytes),
            is_higher(before.due(now), after.due(now)),
        ];
        for (name, _) in LIMITS.into_iter().zip(was_higher).filter(|(_, was_higher)| *was_higher) {
            match old.get(name) {
                Some(value) => new.set(name, value.clone()),
                None => drop(new.remove(name)),
            }
        }
    }
    if !is_same(earlier, current) {
        inherit(&mut new, old);
    }
    new
}

/// Applies [`amended`] to the resource at the path of `earlier`, if there is one.
///
/// # Errors
/// The state cannot be read.
pub fn amend<V: TreeView>(transaction: &mut Transaction<'_, V>, earlier: &Resource) -> Result<(), V::Error> {
    let writer = &mut transaction.writer;
    let current = writer.tree().resource(&earlier.path)?;
    let Some(before) = current.filter(|current| may_merge(writer.scl, earlier, current)) else {
        return Ok(());
    };
    let mut after = Resource { representation: amended(earlier, &before, writer.at), ..before.clone() };
    if after == before { Ok(()) } else { update::write_named(writer, &before, &mut after, &[]) }
}

/// `None` means no limit.
fn is_higher<T: Ord>(one: Option<T>, other: Option<T>) -> bool {
    other.is_some_and(|other| one.is_none_or(|one| one > other))
}

fn inherit(new: &mut Representation, old: &Representation) {
    let is_absent = |resource: &Representation, name: &str| match resource.get(name) {
        Some(Value::List(items)) => items.is_empty(),
        value => value.is_none(),
    };
    let unchanged = new.clone();
    for group in INHERITED.into_iter().filter(|group| group.iter().all(|name| is_absent(&unchanged, name))) {
        for (name, value) in
            old.attributes.iter().filter(|(name, _)| group.contains(name) && !is_absent(old, name))
        {
            new.set(name, value.clone());
        }
    }
    // An inherited reference must not accept a stranger's resource at its address. The write drops the unused bindings.
    let mut bindings = extra::references(new, extra::BINDINGS).to_vec();
    let earlier = extra::references(old, extra::BINDINGS);
    if *new != unchanged && !earlier.is_empty() {
        bindings.retain(|own| earlier.iter().all(|other| other.uri != own.uri));
        bindings.extend_from_slice(earlier);
        new.set(extra::BINDINGS, Value::References(bindings));
    }
}
