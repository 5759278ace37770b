//! NOTIFY of a contentInstances collection (docs/standard/procedures.md 8.6): adds the notification's instances in
//! order.
//!
//! An instance from another container keeps its id and its creationTime where possible:
//!
//! | id of the instance | id in this container |
//! | --- | --- |
//! | chosen by a client, and free here | kept |
//! | generated from a sequence number higher than all here | kept, with that number |
//! | used by the same instance | nothing is added: it is a duplicate |
//! | used by another instance, or its sequence number is too low | newly generated; the response reports this |
//!
//! As a result, a container that is fed by one other container has the same ids, a retried notification adds nothing
//! even if the reply to the first has expired, and containers that feed each other converge. Instances are ordered by
//! arrival. Their creationTime is adjusted to that order (`creation_time`), because time ranges are found by binary
//! search.

use super::{
    Answer,
    create_instance::{InstanceName, add, is_reserved},
    instances,
    writer::CommandContext,
};
use crate::{
    Path, Refusal, Representation, ResponsePrimitive, StatusCode, TreeView, Value, forwarded,
    record::{Instance, InstancesState, instance_sequence},
};

/// Only sequence numbers below this limit are adopted, so that the container never runs out of numbers for its own
/// instances.
const ADOPTED_SEQUENCE_LIMIT: u64 = 1 << 48;

/// Stores the instances of a notification. The response is a plain acknowledgment and reports no created resource.
pub(super) fn store_notify<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    instances: &[Representation],
) -> Answer<V> {
    let mut renamed = Vec::new();
    for instance in instances {
        let Some(state) = writer.tree().instances(container)? else { return Ok(Err(Refusal::not_found())) };
        let id = instance.text("id");
        let instance_name = match id {
            None => InstanceName::ByContainer,
            Some(id) => match instances::find(writer, container, id)? {
                Some(stored_instance) if is_same(&stored_instance, instance) => continue,
                Some(_) => InstanceName::ByContainer,
                None => name(id, &state),
            },
        };
        if let (Some(id), InstanceName::ByContainer) = (id, instance_name) {
            renamed.push(id);
        }
        let sent_time = instance.datetime("creationTime");
        if let Err(refusal) = add(writer, container, instance_name, sent_time, instance, None)? {
            return Ok(Err(refusal));
        }
    }
    let info = if renamed.is_empty() {
        String::new()
    } else {
        format!("id: not available, stored under a generated id: {}", renamed.join(", "))
    };
    Ok(Ok(ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::Ok) }))
}

fn name<'a>(id: &'a str, state: &InstancesState) -> InstanceName<'a> {
    match instance_sequence(id) {
        Some(sequence) if (state.next..ADOPTED_SEQUENCE_LIMIT).contains(&sequence) => {
            InstanceName::At(sequence)
        }
        Some(_) => InstanceName::ByContainer,
        None if is_reserved(id) => InstanceName::ByContainer,
        None => InstanceName::Chosen(id),
    }
}

/// Returns true if a received instance duplicates a stored one. The creationTimes are not compared, because they may
/// have been adjusted.
fn is_same(stored_instance: &Instance, sent_instance: &Representation) -> bool {
    let list = |name| match sent_instance.get(name) {
        Some(Value::List(items)) => items.as_slice(),
        _ => &[],
    };
    matches!(sent_instance.get("content"), Some(Value::Content(content)) if stored_instance.content == *content)
        && stored_instance.search_strings == list("searchStrings")
        && stored_instance
            .span
            .zip(forwarded::span(sent_instance))
            .is_none_or(|(stored, sent)| stored == sent)
}
