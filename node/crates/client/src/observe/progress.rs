//! Tracks a watch's progress per slot range, independently of the shards that own the slots. A *part* is the portion of
//! a watch that follows one shard.

use super::{Arrival, Position, SlotRange};
use banyan_model::{Path, Timestamp, path::Slot, readings::MeasuredInstance};
use std::collections::HashMap;

/// The instances that a part has already returned.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// The progress by slot range, usually a single span. A merged shard has one span for each former shard until its
    /// stream has caught up: the stream starts at the earliest of their times, and instances that were already returned
    /// for the other spans are dropped.
    spans: Vec<Span>,
    /// The creationTime and sequence number of the newest instance, for each container that has received an instance
    /// since its span's time.
    newest: HashMap<Path, (Timestamp, u64)>,
}

/// Slots that have made the same progress.
#[derive(Clone, Copy, Debug)]
struct Span {
    slots: SlotRange,
    /// All instances created before this time have been returned. `None` until the first stream opens.
    complete_before: Option<Timestamp>,
    /// Retained instances from before this time predate the watch. `None` if the watch resumes an earlier one.
    begins_at: Option<Timestamp>,
    /// True until all retained instances that predate the watch have arrived.
    owes_retained: bool,
}

impl Progress {
    /// Returns the progress of all slots for a watch that starts at this position.
    pub(super) fn at(position: &Position, owes_retained: bool) -> Progress {
        let span = |slots, complete_before| Span { slots, complete_before, begins_at: None, owes_retained };
        let mut spans: Vec<Span> = position.ranges().map(|(slots, time)| span(slots, Some(time))).collect();
        let rest = spans.last().map_or(Some(0), |last| last.slots.last.0.checked_add(1));
        spans.extend(rest.map(|first| span(SlotRange { first: Slot(first), ..SlotRange::ALL }, None)));
        Progress { spans, newest: HashMap::new() }
    }

    /// Returns the progress that former parts have made within these slots.
    pub(super) fn within<'a>(slots: SlotRange, former: impl IntoIterator<Item = &'a Progress>) -> Progress {
        let mut progress = Progress { spans: Vec::new(), newest: HashMap::new() };
        for Progress { spans, newest } in former {
            let clip = |span: &Span| Some(Span { slots: span.slots.intersection(slots)?, ..*span });
            progress.spans.extend(spans.iter().filter_map(clip));
            let inside = newest.iter().filter(|(container, _)| slots.contains(container.slot()));
            progress.newest.extend(inside.map(|(container, place)| (container.clone(), *place)));
        }
        progress
    }

    /// Returns the time at which the next stream must start, or `None` to start with the next instance.
    pub(super) fn since(&self) -> Option<Timestamp> {
        self.spans.iter().filter_map(|span| span.complete_before).min()
    }

    pub(super) fn owes_retained(&self) -> bool {
        self.spans.iter().any(|span| span.owes_retained)
    }

    /// Returns true if all slots have reached the same time.
    fn is_uniform(&self) -> bool {
        self.spans.len() == 1
    }

    /// Records the time at which the first stream starts.
    pub(super) fn begin_at(&mut self, time: Timestamp) {
        for span in &mut self.spans {
            span.complete_before = Some(time);
            span.begins_at = Some(time);
        }
    }

    /// Records that the stream has returned all retained instances and all instances created before this time. Slots
    /// that are already ahead keep their time.
    pub(super) fn complete_before(&mut self, time: Timestamp) {
        self.newest.retain(|_, (newest, _)| *newest >= time);
        for span in &mut self.spans {
            span.complete_before = span.complete_before.max(Some(time));
            span.owes_retained = false;
        }
        if self.spans.iter().any(|span| span.complete_before > Some(time)) {
            return;
        }
        let join = |one: Span, other: Span| Span {
            slots: SlotRange {
                first: one.slots.first.min(other.slots.first),
                last: one.slots.last.max(other.slots.last),
            },
            begins_at: one.begins_at.min(other.begins_at),
            ..one
        };
        let whole = self.spans.drain(..).reduce(join);
        self.spans.extend(whole);
    }

    /// Records an instance and returns it as an arrival, unless it was returned before or belongs to another part.
    pub(super) fn accept(
        &mut self,
        container: &Path,
        instance: MeasuredInstance,
        is_retained: bool,
    ) -> Option<Arrival> {
        // A shard that has just absorbed its neighbor also sends the neighbor's new instances, but not its earlier ones.
        let slot = container.slot();
        let span = *self.spans.iter().find(|span| span.slots.contains(slot))?;
        let is_before = |time: Option<Timestamp>| time.is_some_and(|time| instance.creation_time < time);
        let is_owed = is_retained && span.owes_retained;
        if !self.is_uniform() && is_before(span.complete_before) && !is_owed {
            return None;
        }
        let is_past = is_retained && is_before(span.begins_at);
        let is_new = self.is_new(container, &instance);
        is_new.then(|| Arrival { container: container.clone(), instance, is_retained, is_past })
    }

    /// Records an instance, and returns false if it is a duplicate. Within a container, creationTime strictly
    /// increases, except that it may repeat while the cluster has older nodes.
    fn is_new(&mut self, container: &Path, instance: &MeasuredInstance) -> bool {
        let place = (instance.creation_time, instance.sequence);
        match self.newest.get_mut(container) {
            Some(newest) if *newest >= place => false,
            Some(newest) => {
                *newest = place;
                true
            }
            None => {
                self.newest.insert(container.clone(), place);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{Content, value::ContentForm};

    const LOWER: SlotRange = SlotRange { first: Slot(0), last: Slot(u64::MAX / 2) };
    const UPPER: SlotRange = SlotRange { first: Slot(u64::MAX / 2 + 1), last: Slot(u64::MAX) };

    fn container_in(slots: SlotRange) -> Path {
        let path = |number: u32| Path::scl_base().child("containers").child(format!("c{number}"));
        (0..100).map(path).find(|path| slots.contains(path.slot())).unwrap()
    }

    /// Returns the progress of a part whose first stream started at this time.
    fn begun(slots: SlotRange, time: i64, owes_retained: bool) -> Progress {
        let mut progress = Progress::within(slots, [&Progress::at(&Position::default(), owes_retained)]);
        progress.begin_at(Timestamp(time));
        progress
    }

    fn offer(progress: &mut Progress, slots: SlotRange, time: i64, is_retained: bool) -> Option<Arrival> {
        let instance = MeasuredInstance {
            id: String::new(),
            sequence: 1,
            creation_time: Timestamp(time),
            span: None,
            content: Content { content_type: None, bytes: "1".into(), form: ContentForm::Text },
        };
        progress.accept(&container_in(slots), instance, is_retained)
    }

    #[test]
    fn a_merged_shard_resumes_each_half_at_its_own_time() {
        let mut upper = begun(UPPER, 20, false);
        assert!(offer(&mut upper, UPPER, 21, false).is_some());
        let mut merged = Progress::within(SlotRange::ALL, [&upper, &begun(LOWER, 10, false)]);
        assert_eq!(merged.since(), Some(Timestamp(10)));
        assert!(offer(&mut merged, LOWER, 15, false).is_some());
        let accepted = [15, 21, 22].map(|time| offer(&mut merged, UPPER, time, false).is_some());
        assert_eq!(accepted, [false, false, true]);
        merged.complete_before(Timestamp(22));
        assert!(merged.is_uniform());
        assert_eq!(merged.since(), Some(Timestamp(22)));
        assert!(
            offer(&mut merged, LOWER, 23, false).is_some() && offer(&mut merged, UPPER, 23, false).is_some()
        );
    }

    #[test]
    fn a_report_from_before_the_start_does_not_rewind_the_progress() {
        let mut progress = begun(LOWER, 11, true);
        progress.complete_before(Timestamp(10));
        assert_eq!(progress.since(), Some(Timestamp(11)));
        assert!(!progress.owes_retained());
    }

    #[test]
    fn a_stored_position_applies_to_another_shard_map() {
        let position = Position::from_times([(LOWER.last, Timestamp(10)), (UPPER.last, Timestamp(20))]);
        let initial = Progress::at(&position, false);
        assert_eq!(Progress::within(UPPER, [&initial]).since(), Some(Timestamp(20)));
        let mut merged = Progress::within(SlotRange::ALL, [&initial]);
        assert_eq!(merged.since(), Some(Timestamp(10)));
        assert!(offer(&mut merged, UPPER, 15, false).is_none());
        assert!(offer(&mut merged, LOWER, 15, false).is_some());
    }

    #[test]
    fn only_the_half_that_owes_retained_instances_returns_them() {
        let mut merged =
            Progress::within(SlotRange::ALL, [&begun(LOWER, 10, true), &begun(UPPER, 20, false)]);
        assert!(merged.owes_retained());
        assert!(offer(&mut merged, LOWER, 5, true).unwrap().is_past);
        assert!(offer(&mut merged, UPPER, 5, true).is_none());
    }

    #[test]
    fn instances_of_other_slots_are_left_to_their_own_part() {
        assert!(offer(&mut begun(LOWER, 10, false), UPPER, 11, false).is_none());
    }
}
