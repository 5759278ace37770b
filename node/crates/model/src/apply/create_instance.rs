//! CREATE of a contentInstance (docs/standard/procedures.md 5.2). The cost must be the same in a container of ten
//! instances and in one of ten million.

use super::{
    Answer, copies,
    creation_time::{arrival_time, creation_time},
    instances::{self, Limits},
    measured, name, retained, series,
    subscription::{self, ResourceChange, event},
    writer::{CommandContext, INSTANCES, conflict},
};
use crate::{
    Body, Content, Path, Refusal, Representation, ResourceType, StatusCode, Timestamp, TreeView, Value,
    envelope::Annotations,
    forwarded,
    key::Key,
    name_index::{self, NameSet},
    onem2m::{event::EventKind, extra, generic, series::is_series, types::number, view},
    readings::{MeasuredSpan, NewReadings},
    reason::Reason,
    record::{Instance, InstancesState, Record, Resource, instance_id, instance_sequence},
    repetition, represent,
};

/// The id of a new instance, and its position in the container.
#[derive(Clone, Copy)]
pub(super) enum InstanceName<'a> {
    /// The container generates the id from the next sequence number.
    ByContainer,
    /// The issuer chose the id; the instance gets the next sequence number.
    Chosen(&'a str),
    /// Another container generated the id from this sequence number, which is kept because it is higher than all in
    /// this container.
    At(u64),
}

/// Creates one instance, unless it duplicates a stored instance.
pub(super) fn create_instance<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    id: Option<&str>,
    representation: &Representation,
    readings: Option<NewReadings>,
) -> Answer<V> {
    if let Some(readings) = readings
        && let Some(answer) = repetition::answer(&writer.tree(), container, representation, readings)?
    {
        return Ok(Ok(answer));
    }
    if let Some(id) = id {
        if is_reserved(id) || instance_sequence(id).is_some() {
            return Ok(Err(Refusal::attribute("id", format_args!("{id} is reserved"))));
        }
        if writer.tree().pointer(&Key::instance_id(container, id))?.is_some() {
            return Ok(Err(conflict(id)));
        }
        if representation.get(extra::TYPE).is_some()
            && let Err(refusal) = name::check_siblings(writer, &container.child(INSTANCES).child(id))?
        {
            return Ok(Err(refusal));
        }
    }
    if let Err(refusal) = copies::check_room(writer, container, representation)? {
        return Ok(Err(refusal));
    }
    if let Some(span) = readings.and_then(|readings| readings.span)
        && representation.long(extra::TYPE) == Some(number::TIME_SERIES_INSTANCE.into())
        && let Err(refusal) = series::admit(writer, container, representation, span.first)?
    {
        return Ok(Err(refusal));
    }
    let instance_name = id.map_or(InstanceName::ByContainer, InstanceName::Chosen);
    add(writer, container, instance_name, None, representation, readings)
}

/// Returns true if the name means something other than an instance in a contentInstances collection.
pub(super) fn is_reserved(id: &str) -> bool {
    ResourceType::ContentInstances.def().children.iter().any(|child| child.segment == id)
}

/// Adds an instance under an unused id, evicts the oldest instances until the container is within its limits, and
/// notifies the subscribers. `sent_time` is the instance's creationTime in its source container.
pub(super) fn add<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    container: &Path,
    instance_name: InstanceName<'_>,
    sent_time: Option<Timestamp>,
    representation: &Representation,
    readings: Option<NewReadings>,
) -> Answer<V> {
    let content = match representation.get("content") {
        Some(Value::Content(content)) => Some(content),
        _ => None,
    };
    let (mut target, content) = match (Target::find(writer, container)?, content) {
        (None, _) => return Ok(Err(Refusal::not_found())),
        (_, None) => return Ok(Err(Reason::InvalidContent.with("missing"))),
        (Some(target), Some(content)) => (target, content),
    };
    let content_size = match target.size_of(content) {
        Ok(size) => size,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let state = &mut target.state;
    let (sequence, id) = match instance_name {
        InstanceName::ByContainer => {
            let sequence = writer.journal.names.sequence(state.next);
            (sequence, instance_id(sequence))
        }
        InstanceName::At(sequence) => (sequence, instance_id(sequence)),
        InstanceName::Chosen(id) => {
            writer.staged.put(Key::instance_id(container, id), Record::Pointer(state.next));
            (state.next, id.to_owned())
        }
    };
    let list = |name| match representation.get(name) {
        Some(Value::List(items)) => items.clone(),
        _ => Vec::new(),
    };
    let mut content_types = list("contentTypes");
    if content_types.is_empty() {
        content_types.extend(content.content_type.clone());
    }
    let created = creation_time(writer, container, state, representation, sent_time)?;
    let (span, arrived) = if forwarded::is_marked(representation) {
        // Readings taken at the creationTime need no stored time span, so the container need not track measurement
        // order for them.
        let span = forwarded::span(representation).filter(|span| *span != MeasuredSpan::at(created));
        (span, arrival_time(writer.at, state, created))
    } else {
        (readings.and_then(|readings| readings.span), created)
    };
    let is_generic = representation.get(generic::ELEMENT).is_some();
    let is_extra = |name: &str| {
        (name != extra::TYPE || is_generic) && name != name_index::MARK && !forwarded::MARKS.contains(&name)
    };
    let instance = Instance {
        id,
        sequence,
        creation_time: created,
        last_modified_time: arrived,
        delay_tolerance: representation.datetime("delayTolerance"),
        search_strings: list("searchStrings"),
        content_types,
        content_size,
        content: content.clone(),
        span,
        behind: measured::place(state, span, created),
        is_retained: readings.is_some_and(|readings| readings.is_retained),
        extras: extra::of(representation).filter(|(name, _)| is_extra(name)).cloned().collect(),
    };

    let with_content = readings.is_none_or(|readings| !readings.once);
    let mut response =
        represent::stored_instance(writer.scl, container, &instance, StatusCode::Created, with_content);
    if !instance.extras.is_empty() || representation.get(extra::TYPE).is_some() {
        response.body = Body::Representation(view::of_instance(writer.scl, container, &instance));
    }
    let annotations = Annotations::new(None, forwarded::readings_type(representation).map(str::to_owned));
    target.insert(writer, instance, annotations, NameSet::of_marked(representation))?;
    Ok(Ok(response))
}

/// A container that receives an instance.
pub(super) struct Target<'a> {
    container: &'a Path,
    limits: Limits,
    /// Number of subscriptions to the container itself.
    subscriptions: u32,
    pub(super) is_series: bool,
    pub(super) state: InstancesState,
    /// The state as it is stored.
    before: InstancesState,
}

impl<'a> Target<'a> {
    pub(super) fn find<V: TreeView>(
        writer: &CommandContext<'_, V>,
        container: &'a Path,
    ) -> Result<Option<Target<'a>>, V::Error> {
        let tree = writer.tree();
        let terms = tree.inspect(container, |Resource { representation, subscriptions, .. }| {
            (Limits::of(representation), *subscriptions, is_series(representation))
        })?;
        let found = terms.zip(tree.instances(container)?);
        Ok(found.map(|((limits, subscriptions, is_series), state)| Target {
            container,
            limits,
            subscriptions,
            is_series,
            before: state.clone(),
            state,
        }))
    }

    /// Returns the size of a content, or rejects one that can never fit.
    pub(super) fn size_of(&self, content: &Content) -> Result<u64, Refusal> {
        let size = u64::try_from(content.bytes.len()).unwrap_or(u64::MAX);
        if self.limits.bytes.is_some_and(|max| size > max) {
            return Err(Reason::ContentAboveMaxByteSize.rejection());
        }
        Ok(size)
    }

    /// Stores the instance, evicts the oldest instances until the container is within its limits, and notifies the
    /// subscribers.
    pub(super) fn insert<V: TreeView>(
        self,
        writer: &mut CommandContext<'_, V>,
        mut instance: Instance,
        annotations: Annotations,
        names: NameSet,
    ) -> Result<(), V::Error> {
        let Target { container, limits, subscriptions, mut state, before, .. } = self;
        let event_view = (subscriptions > 0).then(|| view::of_instance(writer.scl, container, &instance));
        let notified_instance = (state.subscriptions > 0).then(|| {
            let mut copy = instance.clone();
            annotations.for_notification().append(None, &mut copy.extras);
            copy
        });
        copies::of_instance(writer, container, &instance, EventKind::ChildCreated)?;
        let order = writer.journal.next_order(writer.at);
        annotations.append(order, &mut instance.extras);
        if order.is_some() {
            retained::before_insertion(writer, container, &state, instance.is_retained)?;
        }
        writer.journal.record(container, &instance);
        if let Some((key, index)) =
            name_index::with_instance(&writer.staged, container, &before, &instance, names)?
        {
            writer.staged.put(key, index);
        }

        let due_before = instances::due(writer, container, &state, &limits)?;
        state.next = instance.sequence + 1;
        state.count += 1;
        state.bytes += instance.content_size;
        state.latest = instance.sequence;
        if state.count == 1 {
            state.oldest = instance.sequence;
        }
        writer.journal.change(&mut state, writer.at.max(instance.last_modified_time));
        writer.put_instance(container, instance);
        let is_oldest_kept = due_before.is_some_and(|due| due > writer.at) && !limits.exceeded_by(&state);
        if !is_oldest_kept {
            instances::evict(writer, container, &mut state, &limits.for_write(writer, due_before))?;
            let due_after = instances::due(writer, container, &state, &limits)?;
            instances::reschedule_expiry(writer, container, due_before, due_after);
        }
        writer.put_instances(container, state);

        if let Some(instance) = notified_instance {
            subscription::notify(writer, &container.child(INSTANCES), ResourceChange::Instance(&instance))?;
        }
        if let Some(view) = event_view {
            event::notify_all(writer, container, EventKind::ChildCreated, &view, &[])?;
        }
        Ok(())
    }
}
