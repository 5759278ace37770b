//! The history of a flexContainer: one instance for each of its states (docs/decisions/0106).
//!
//! The content of such an instance is a JSON object with the custom attributes, which the other protocols read as readings.

use super::{
    create_instance::{self, InstanceName},
    writer::CommandContext,
};
use crate::{
    Content, Refusal, Representation, ResourceType, TreeView, Value,
    onem2m::{extra, generic, types::number},
    record::Resource,
    restored::NameEpoch,
    value::ContentForm,
};

/// The changes that make a new state, besides switching the history on.
const STATE: [&str; 3] = [generic::NAMED, "searchStrings", "loc"];

/// Adds an instance after a flexContainer was written. `update` has its earlier state and the changes.
pub(super) fn append<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    flex: &Resource,
    update: Option<(&Representation, &Representation)>,
) -> Result<Result<(), Refusal>, V::Error> {
    let own = &flex.representation;
    let is_new_state = |(before, changes): (&Representation, &Representation)| {
        !extra::is_set(before, extra::KEEPS_HISTORY) || STATE.iter().any(|name| changes.get(name).is_some())
    };
    // A history starts with the current state, even if it is paused.
    let is_first = own.get(extra::KEEPS_HISTORY).is_some()
        && update.is_none_or(|(before, _)| before.get(extra::KEEPS_HISTORY).is_none());
    let is_next = extra::is_set(own, extra::KEEPS_HISTORY) && update.is_some_and(is_new_state);
    if !is_first && !is_next {
        return Ok(Ok(()));
    }
    let mut instance = Representation::new(ResourceType::ContentInstance);
    let copied = [generic::ELEMENT, "searchStrings", "loc"];
    instance.attributes.extend(own.attributes.iter().filter(|(name, _)| copied.contains(name)).cloned());
    instance.set(extra::TYPE, Value::Long(number::FLEX_CONTAINER_INSTANCE.into()));
    if let Some(originator) = writer.originator() {
        instance.set("cr", Value::Text(originator));
    }
    // A view adds the sequence number to the stored state tag.
    let next = writer.tree().instances(&flex.path)?.map_or(1, |state| NameEpoch::counter(state.next));
    instance.set(
        extra::STATE_TAG,
        Value::Long(NameEpoch::counter(flex.version).wrapping_sub(1 + next).cast_signed()),
    );
    // The name of a custom attribute needs no escaping.
    let members: Vec<String> =
        generic::named(own).map(|(name, json)| format!(r#""{name}":{json}"#)).collect();
    let bytes = format!("{{{}}}", members.join(",")).into();
    let content =
        Content { content_type: Some("application/json".to_owned()), bytes, form: ContentForm::Text };
    instance.set("content", Value::Content(content));
    Ok(create_instance::add(writer, &flex.path, InstanceName::ByContainer, None, &instance, None)?.map(drop))
}
