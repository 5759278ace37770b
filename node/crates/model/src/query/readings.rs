//! A page of a container's instances in measurement order ([`readings`](crate::readings)).
//!
//! On-time instances are read in arrival order, late instances from their index (`late`), and the two are merged. A
//! page costs one read per instance, plus a binary search unless it starts at an end of the container.

use super::RetrieveResult;
use crate::{
    Body, Content, Path, Refusal, Timestamp, TreeView, envelope,
    key::{Key, Range},
    late,
    late_group::{LateGroup, LateGroups},
    readings::{MeasuredInstance, MeasuredSpan, ReadingsOrder, ReadingsPage, ReadingsPlace, ReadingsQuery},
    record::{Instance, InstancesState, Record},
    represent,
    tree::Tree,
};
use std::{collections::BTreeMap, ops::ControlFlow};

/// Maximum number of instances in a page.
pub const READINGS_INSTANCES_MAX: u32 = 1_000;
/// Content size in bytes at which a page is full.
pub const READINGS_OCTETS_MAX: u32 = 1 << 20;
/// Number of consecutive late instances after which a binary search finds the next on-time instance.
const LATE_RUN: usize = 16;
/// Size of the content of an instance that is cheap to read, in bytes.
const SMALL_BYTES_MAX: u64 = 512;

/// Handles a RETRIEVE of readings.
pub(super) fn retrieve<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    query: &ReadingsQuery,
) -> Result<Result<RetrieveResult, Refusal>, V::Error> {
    let Some(state) = tree.instances(container)? else { return Ok(Err(Refusal::not_found())) };
    Ok(Ok(RetrieveResult {
        body: Body::Readings(page(tree, container, &state, query)?),
        next: None,
        etag: represent::instances_etag(&state),
        last_modified: Some(state.last_modified_time),
    }))
}

/// Returns a page of a container's instances, which is empty if the container does not exist.
///
/// # Errors
/// The state cannot be read.
pub fn readings_page<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    query: &ReadingsQuery,
) -> Result<ReadingsPage, V::Error> {
    tree.instances(container)?
        .map_or(Ok(ReadingsPage::default()), |state| page(tree, container, &state, query))
}

fn page<V: TreeView>(
    tree: &Tree<'_, V>,
    container: &Path,
    state: &InstancesState,
    query: &ReadingsQuery,
) -> Result<ReadingsPage, V::Error> {
    let is_empty = query.since.zip(query.until).is_some_and(|(since, until)| since >= until);
    if state.count == 0 || is_empty {
        return Ok(ReadingsPage::default());
    }
    let limit = |wanted, max| if wanted == 0 { max } else { u32::min(wanted, max) };
    let search = Search {
        tree,
        container,
        state,
        query,
        instances_max: limit(query.instances_max, READINGS_INSTANCES_MAX) as usize,
        octets_max: limit(query.octets_max, READINGS_OCTETS_MAX).into(),
    };
    let OnTime { instances, end, is_cut } = search.on_time()?;
    let late = search.late(end)?;
    let mut page = search.merge(instances, late)?;
    if is_cut {
        page.next = page.instances.last().map(|last| search.place(last.measured(), last.sequence));
    }
    Ok(page)
}

/// Returns true if each instance of a container ends before the next one starts.
///
/// # Errors
/// The state cannot be read.
pub fn has_disjoint_instances<V: TreeView>(tree: &Tree<'_, V>, container: &Path) -> Result<bool, V::Error> {
    Ok(tree.instances(container)?.is_some_and(|state| !has_late(&state)))
}

fn has_late(state: &InstancesState) -> bool {
    state.late != LateGroups::default()
}

/// The selected on-time instances of a page.
#[derive(Default)]
struct OnTime {
    instances: Vec<Instance>,
    /// If they do not fit into the page, there is one extra instance with this rank. Nothing after it belongs to the page.
    end: Option<Rank>,
    /// True if they fill the page and the next instance was not read, so the next page may be empty.
    is_cut: bool,
}

/// The sort key of an instance, ascending in the order of the query.
type Rank = (i64, u64);

struct Search<'a, V> {
    tree: &'a Tree<'a, V>,
    container: &'a Path,
    state: &'a InstancesState,
    query: &'a ReadingsQuery,
    instances_max: usize,
    octets_max: u64,
}

impl<V: TreeView> Search<'_, V> {
    fn place(&self, span: MeasuredSpan, sequence: u64) -> ReadingsPlace {
        let time = match self.query.order {
            ReadingsOrder::OldestFirst => span.first,
            ReadingsOrder::NewestFirst => span.last,
        };
        ReadingsPlace { time, sequence }
    }

    fn rank(&self, place: ReadingsPlace) -> Rank {
        match self.query.order {
            ReadingsOrder::OldestFirst => (place.time.0, place.sequence),
            ReadingsOrder::NewestFirst => (!place.time.0, !place.sequence),
        }
    }

    /// Returns true if the instance has readings in the time range and comes after the previous page.
    fn selects(&self, span: MeasuredSpan, sequence: u64) -> bool {
        let rank = self.rank(self.place(span, sequence));
        self.query.since.is_none_or(|since| span.last >= since)
            && self.query.until.is_none_or(|until| span.first < until)
            && self.query.after.is_none_or(|after| rank > self.rank(after))
    }

    /// Returns true if neither this on-time instance nor any following one has readings in the time range.
    fn is_past_range(&self, span: MeasuredSpan) -> bool {
        match self.query.order {
            ReadingsOrder::OldestFirst => self.query.until.is_some_and(|until| span.first >= until),
            ReadingsOrder::NewestFirst => self.query.since.is_some_and(|since| span.last < since),
        }
    }

    fn is_full(&self, instances: usize, bytes: u64) -> bool {
        instances >= self.instances_max || bytes >= self.octets_max
    }

    fn is_reverse(&self) -> bool {
        self.query.order == ReadingsOrder::NewestFirst
    }

    fn on_time(&self) -> Result<OnTime, V::Error> {
        let (mut from, mut to) = self.arrivals()?;
        let OnTime { mut instances, mut end, mut is_cut } = OnTime::default();
        let mut bytes = 0;
        while from < to {
            let mut late_run = 0;
            let mut last_late = None;
            let mut too_old = None;
            let mut corrupt = None;
            let range = Range::instances(self.container, from, to);
            self.tree.view.scan(&range, self.is_reverse(), &mut |key, record| {
                let Record::Instance(instance) = record else {
                    corrupt = Some(self.tree.view.corrupt(key));
                    return ControlFlow::Break(());
                };
                if let Some(start) = self.start().filter(|start| instance.newest_reading() < *start) {
                    too_old = Some((instance.sequence, start));
                    return ControlFlow::Break(());
                }
                if let Some(behind) = instance.behind {
                    late_run += 1;
                    if late_run <= LATE_RUN {
                        return ControlFlow::Continue(());
                    }
                    last_late = Some((instance.sequence, behind));
                    return ControlFlow::Break(());
                }
                late_run = 0;
                let span = instance.measured();
                if self.is_past_range(span) {
                    return ControlFlow::Break(());
                }
                if !self.selects(span, instance.sequence) {
                    return ControlFlow::Continue(());
                }
                if self.is_full(instances.len(), bytes) {
                    end = Some(self.rank(self.place(span, instance.sequence)));
                }
                bytes += instance.content_size;
                // Decompressing a large instance costs more than an empty page.
                is_cut = self.is_full(instances.len() + 1, bytes)
                    && instance.content_size > SMALL_BYTES_MAX
                    && !has_late(self.state)
                    && instance.sequence != if self.is_reverse() { from } else { to - 1 };
                instances.push(instance);
                if end.is_some() || is_cut { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if let Some(corrupt) = corrupt {
                return Err(corrupt);
            }
            if let Some((sequence, start)) = too_old {
                from = self.first_not((sequence + 1, to), |newest| newest < start)?;
                continue;
            }
            let Some((sequence, behind)) = last_late else { break };
            // A late instance does not advance `newest_reading`, so a binary search for the next change of that value
            // finds the next on-time instance.
            match self.query.order {
                ReadingsOrder::OldestFirst => {
                    from = self.first_not((sequence + 1, to), |newest| newest <= behind)?;
                }
                ReadingsOrder::NewestFirst => {
                    let on_time = self.first_not((from, sequence), |newest| newest < behind)?;
                    to = sequence.min(on_time + 1);
                }
            }
        }
        Ok(OnTime { instances, end, is_cut: is_cut && end.is_none() })
    }

    /// Returns the time that the readings of a page must reach, if the oldest come first.
    fn start(&self) -> Option<Timestamp> {
        self.query.since.max(self.query.after.map(|after| after.time)).filter(|_| !self.is_reverse())
    }

    /// Returns the range of sequence numbers in which on-time instances can match.
    fn arrivals(&self) -> Result<(u64, u64), V::Error> {
        let ReadingsQuery { since, until, order, after, .. } = *self.query;
        let (oldest, next) = (self.state.oldest, self.state.next);
        if since.zip(self.state.newest_reading).is_some_and(|(since, newest)| newest < since) {
            return Ok((next, next));
        }
        if let (Some(after), ReadingsOrder::OldestFirst) = (after, order)
            && self.is_on_time(after)?
        {
            // On-time instances are in measurement order, so the page after one of them needs no search.
            return Ok((after.sequence + 1, next));
        }
        let after = after.map(|after| after.time);
        Ok(match order {
            // Many queries cover the whole container, so the search for their start waits until an instance is too old.
            ReadingsOrder::OldestFirst => (oldest, next),
            ReadingsOrder::NewestFirst => match (after, until) {
                (Some(after), _) => (oldest, self.first_not((oldest, next), |newest| newest <= after)?),
                // The first instance whose readings reach `until` may start before that time, so include it.
                (None, Some(until)) => {
                    let reaching = self.first_not((oldest, next), |newest| newest < until)?;
                    (oldest, next.min(reaching + 1))
                }
                (None, None) => (oldest, next),
            },
        })
    }

    /// Returns true if a position is that of a selected on-time instance.
    fn is_on_time(&self, place: ReadingsPlace) -> Result<bool, V::Error> {
        let since = self.query.since;
        if !has_late(self.state)
            && (self.state.oldest..self.state.next).contains(&place.sequence)
            && since.is_none_or(|since| place.time >= since)
        {
            return Ok(true);
        }
        Ok(self.tree.instance(self.container, place.sequence)?.is_some_and(|instance| {
            let span = instance.measured();
            instance.behind.is_none()
                && span.first == place.time
                && since.is_none_or(|since| span.last >= since)
        }))
    }

    fn first_not(&self, range: (u64, u64), is_before: impl Fn(Timestamp) -> bool) -> Result<u64, V::Error> {
        self.tree.first_instance_not(self.container, range, |instance| is_before(instance.newest_reading()))
    }

    /// Returns the ranks and sequences of the selected late instances up to `end`, at most one more than fit into a page.
    fn late(&self, mut end: Option<Rank>) -> Result<BTreeMap<Rank, u64>, V::Error> {
        let mut instances = BTreeMap::new();
        let mut corrupt = None;
        for group in self.state.late.iter() {
            let (from, to) = self.start_range(group);
            let range = Range::late(self.container, group, from, to);
            self.tree.view.scan(&range, self.is_reverse(), &mut |key, record| {
                let Some(instance) = late::read(key, &record) else {
                    corrupt = Some(self.tree.view.corrupt(key));
                    return ControlFlow::Break(());
                };
                let span = instance.span;
                let longest = Timestamp(span.first.0.saturating_add_unsigned(group.length_max()));
                // A lower bound on the rank of this instance and of the remaining instances in its `LateGroup`.
                let (lowest, _) = self.rank(self.place(MeasuredSpan { last: longest, ..span }, 0));
                if end.is_some_and(|end| (lowest, 0) > end) {
                    return ControlFlow::Break(());
                }
                let rank = self.rank(self.place(span, instance.sequence));
                if self.selects(span, instance.sequence) && end.is_none_or(|end| rank <= end) {
                    instances.insert(rank, instance.sequence);
                }
                if instances.len() > self.instances_max + 1 {
                    instances.pop_last();
                }
                if instances.len() > self.instances_max {
                    end = instances.keys().next_back().copied();
                }
                ControlFlow::Continue(())
            })?;
        }
        corrupt.map_or(Ok(instances), Err)
    }

    /// Returns the time range in which the selected instances of a `LateGroup` can start.
    fn start_range(&self, group: LateGroup) -> (Timestamp, Timestamp) {
        let ReadingsQuery { since, until, order, after, .. } = *self.query;
        let reaching = since.map(|since| Timestamp(since.0.saturating_sub_unsigned(group.length_max())));
        let from = reaching.unwrap_or(Timestamp(i64::MIN));
        let to = until.unwrap_or(Timestamp(i64::MAX));
        match (order, after) {
            (ReadingsOrder::OldestFirst, Some(after)) => (from.max(after.time), to),
            (ReadingsOrder::NewestFirst, Some(after)) => {
                (from, to.min(Timestamp(after.time.0.saturating_add(1))))
            }
            (_, None) => (from, to),
        }
    }

    /// Merges the on-time and late instances into one page.
    fn merge(&self, on_time: Vec<Instance>, late: BTreeMap<Rank, u64>) -> Result<ReadingsPage, V::Error> {
        let mut page = ReadingsPage::default();
        let mut bytes = 0;
        let mut on_time = on_time.into_iter().peekable();
        let mut late = late.into_iter().peekable();
        while on_time.peek().is_some() || late.peek().is_some() {
            if self.is_full(page.instances.len(), bytes) {
                let place = |last: &MeasuredInstance| self.place(last.measured(), last.sequence);
                page.next = page.instances.last().map(place);
                break;
            }
            let is_next = |instance: &Instance| {
                let rank = self.rank(self.place(instance.measured(), instance.sequence));
                late.peek().is_none_or(|(late, _)| rank < *late)
            };
            let instance = match (on_time.next_if(is_next), late.peek()) {
                (Some(instance), _) => instance,
                (None, Some(&(_, sequence))) => {
                    late.next();
                    self.instance(sequence)?
                }
                (None, None) => break,
            };
            bytes += instance.content_size + crate::forwarded::added_bytes(&instance);
            let has_readings = envelope::readings_type(&instance) != Some("");
            let mut instance = measured(instance);
            if !has_readings {
                instance.content.bytes.clear();
            }
            page.instances.push(instance);
        }
        Ok(page)
    }

    /// Reads a late instance, which exists as long as its index entry.
    fn instance(&self, sequence: u64) -> Result<Instance, V::Error> {
        let instance = self.tree.instance(self.container, sequence)?;
        instance.ok_or_else(|| self.tree.view.corrupt(&Key::instance(self.container, sequence).bytes))
    }
}

/// Converts an instance to the form that readings queries return.
pub(super) fn measured(instance: Instance) -> MeasuredInstance {
    let readings_type = envelope::readings_type(&instance).filter(|name| !name.is_empty()).map(str::to_owned);
    let Instance { id, sequence, creation_time, span, content, content_types, .. } = instance;
    let content_type = readings_type.or(content.content_type).or_else(|| content_types.into_iter().next());
    MeasuredInstance { id, sequence, creation_time, span, content: Content { content_type, ..content } }
}
