//! Deduplicates readings, which devices resend if the acknowledgment does not arrive in time.
//!
//! A duplicate has the same content and times as a stored instance, so it would be a late instance (`crate::late`).
//! Only a new instance that would be late is therefore compared with the stored ones.
//!
//! A batch of readings is no longer a duplicate once a later batch has replaced one of its readings. Deciding that
//! requires the readings' names, which are in the content, so the leader does it with [`newest`] and [`overlapping`],
//! and proposes such a batch without `NewReadings::once`.

use crate::{
    Path, Representation, ResponsePrimitive, StatusCode, Timestamp, TreeView, Value,
    key::Range,
    late,
    late_group::LateGroup,
    readings::{MeasuredSpan, NewReadings},
    record::{Instance, InstancesState, Record},
    represent,
    tree::Tree,
    value::Content,
};
use std::ops::ControlFlow;

/// Maximum number of index entries and instances that [`overlapping`] visits.
const VISITED_MAX: usize = 10_000;

/// Returns the response to a CREATE that duplicates a stored instance, if it must not be stored again.
pub fn answer<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    representation: &Representation,
    readings: NewReadings,
) -> Result<Option<ResponsePrimitive>, V::Error> {
    let (Some(Value::Content(content)), Some(span)) = (representation.get("content"), readings.span) else {
        return Ok(None);
    };
    if !readings.once {
        return Ok(None);
    }
    let stored = stored(tree, container, span, content)?;
    Ok(stored.map(|stored| represent::stored_instance(tree.scl, container, &stored, StatusCode::Ok, false)))
}

/// Returns the first instance with this content and these times.
fn stored<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    span: MeasuredSpan,
    content: &Content,
) -> Result<Option<Instance>, V::Error> {
    let Some(state) = state_reaching(tree, container, span)? else { return Ok(None) };
    match on_time(tree, container, &state, span)?.filter(|instance| is_same(instance, span, content)) {
        Some(on_time) => Ok(Some(on_time)),
        None => same_late(tree, container, span, content, false),
    }
}

/// Returns the newest instance with this content and these times.
///
/// # Errors
/// The state cannot be read.
pub fn newest<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    span: MeasuredSpan,
    content: &Content,
) -> Result<Option<Instance>, V::Error> {
    let Some(state) = state_reaching(tree, container, span)? else { return Ok(None) };
    match same_late(tree, container, span, content, true)? {
        Some(late) => Ok(Some(late)),
        None => {
            Ok(on_time(tree, container, &state, span)?.filter(|instance| is_same(instance, span, content)))
        }
    }
}

/// Returns the instances whose only reading was measured at this time.
pub(crate) fn measured_at<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    time: Timestamp,
) -> Result<Vec<Instance>, V::Error> {
    let span = MeasuredSpan::at(time);
    let Some(state) = state_reaching(tree, container, span)? else { return Ok(Vec::new()) };
    let mut sequences = Vec::new();
    let range = Range::late(container, LateGroup::of(span), time, Timestamp(time.0.saturating_add(1)));
    tree.view.scan(&range, false, &mut |key, record| {
        sequences
            .push(late::read(key, &record).map(|late| late.sequence).ok_or_else(|| tree.view.corrupt(key)));
        ControlFlow::Continue(())
    })?;
    let mut instances: Vec<Instance> = on_time(tree, container, &state, span)?.into_iter().collect();
    for sequence in sequences {
        instances.extend(tree.instance(container, sequence?)?);
    }
    instances.retain(|instance| instance.span == Some(span));
    Ok(instances)
}

/// Returns the instances that arrived after `original` and whose spans overlap its span. Returns `None` if they are too many to
/// search, or have more than `bytes_max` bytes of content.
///
/// # Errors
/// The state cannot be read.
pub fn overlapping<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    original: &Instance,
    bytes_max: u64,
) -> Result<Option<Vec<Instance>>, V::Error> {
    let Some(sequences) = overlapping_sequences(tree, container, original)? else { return Ok(None) };
    let mut instances = Vec::new();
    let mut bytes = 0_u64;
    for sequence in sequences {
        let Some(instance) = tree.instance(container, sequence)? else { continue };
        bytes = bytes.saturating_add(instance.content_size);
        if bytes > bytes_max {
            return Ok(None);
        }
        instances.push(instance);
    }
    Ok(Some(instances))
}

fn overlapping_sequences<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    original: &Instance,
) -> Result<Option<Vec<u64>>, V::Error> {
    let mut sequences = Vec::new();
    let state = tree.instances(container)?.filter(|state| original.sequence + 1 < state.next);
    let Some(state) = state else { return Ok(Some(sequences)) };
    let span = original.measured();
    let mut visited = 0;
    let mut corrupt = None;
    for group in state.late.iter() {
        let from = Timestamp(span.first.0.saturating_sub_unsigned(group.length_max()));
        let range = Range::late(container, group, from, Timestamp(span.last.0.saturating_add(1)));
        tree.view.scan(&range, false, &mut |key, record| {
            let Some(late) = late::read(key, &record) else {
                corrupt = Some(tree.view.corrupt(key));
                return ControlFlow::Break(());
            };
            if late.sequence > original.sequence && late.span.last >= span.first {
                sequences.push(late.sequence);
            }
            visited += 1;
            if visited > VISITED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
    }
    // A later on-time instance starts after the newest reading, so it can overlap only a span that extends beyond that
    // reading.
    if original.newest_reading() < span.last {
        let range = Range::instances(container, original.sequence + 1, state.next);
        tree.view.scan(&range, false, &mut |key, record| {
            let Record::Instance(instance) = record else {
                corrupt = Some(tree.view.corrupt(key));
                return ControlFlow::Break(());
            };
            if instance.behind.is_none() {
                if instance.measured().first > span.last {
                    return ControlFlow::Break(());
                }
                sequences.push(instance.sequence);
            }
            visited += 1;
            if visited > VISITED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
    }
    corrupt.map_or(Ok((visited <= VISITED_MAX).then_some(sequences)), Err)
}

/// Returns the state of a container, unless all its readings are older than the span.
fn state_reaching<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    span: MeasuredSpan,
) -> Result<Option<InstancesState>, V::Error> {
    let state = tree.instances(container)?;
    Ok(state.filter(|state| state.newest_reading.is_some_and(|newest| newest >= span.first)))
}

fn is_same(instance: &Instance, span: MeasuredSpan, content: &Content) -> bool {
    instance.span == Some(span) && instance.content == *content
}

/// Returns the first late instance with this content and these times, or the last one if `is_reverse`.
fn same_late<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    span: MeasuredSpan,
    content: &Content,
    is_reverse: bool,
) -> Result<Option<Instance>, V::Error> {
    let mut similar = Vec::new();
    let mut corrupt = None;
    tree.view.scan(&late::similar(container, span, content), is_reverse, &mut |key, record| {
        match late::read(key, &record) {
            Some(instance) => similar.push(instance.sequence),
            None => corrupt = Some(tree.view.corrupt(key)),
        }
        if corrupt.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if let Some(corrupt) = corrupt {
        return Err(corrupt);
    }
    for sequence in similar {
        let instance = tree.instance(container, sequence)?;
        if let Some(instance) = instance.filter(|instance| is_same(instance, span, content)) {
            return Ok(Some(instance));
        }
    }
    Ok(None)
}

/// Returns the only on-time instance that could have this span; the caller compares the content. Searches from the end,
/// because most duplicates are recent.
fn on_time<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    state: &InstancesState,
    span: MeasuredSpan,
) -> Result<Option<Instance>, V::Error> {
    let is_older = |instance: &Instance| instance.newest_reading() < span.first;
    let mut from = state.next;
    let mut distance = 1;
    while from > state.oldest {
        from = from.saturating_sub(distance).max(state.oldest);
        distance *= 2;
        if tree.next_instance(container, from, state.next)?.is_some_and(|instance| is_older(&instance)) {
            break;
        }
    }
    let sequence = tree.first_instance_not(container, (from, state.next), is_older)?;
    Ok(tree.next_instance(container, sequence, state.next)?.filter(|instance| instance.behind.is_none()))
}
