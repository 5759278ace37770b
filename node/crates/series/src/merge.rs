//! Sorts the readings of overlapping instances. Among readings with the same name and time, the instance that arrived
//! last wins, so a longer version of a day replaces the previous one.
//!
//! Memory is bounded however many instances overlap. When too many readings are buffered, the last ones in sort order
//! are dropped, and the current pass over the instances stops before them. The next pass fetches the instances again
//! and starts there.

use banyan_codec::internal::{Footprint, stored_selection};
use banyan_codec::readings::{Deletion, Reading, Samples};
use banyan_http::handler::Selection;
use banyan_model::{
    Timestamp,
    readings::{MeasuredInstance, ReadingsOrder},
};
use std::{collections::BTreeMap, mem, sync::Arc};

/// A buffer of readings. Later instances may still add readings with the same or an earlier sort key.
pub(crate) struct Merge {
    order: ReadingsOrder,
    since: Option<Timestamp>,
    until: Option<Timestamp>,
    names: Arc<[String]>,
    held: BTreeMap<SortKey, Group>,
    /// The last instance, which is parsed once the start of the next one shows whether it overlaps any other.
    pending: Option<MeasuredInstance>,
    /// Readings in their final order, before all buffered ones.
    ready: Vec<Run>,
    /// True if the readings will be aggregated, oldest first.
    prefers_samples: bool,
    /// The deletions that may hide buffered or following readings, with their sequences.
    deletions: Vec<(u64, Deletion)>,
    /// Number of buffered readings.
    count: usize,
    /// Their size in bytes.
    bytes: usize,
    /// Maximum number of readings buffered between two instances, unless they all have the same name and time.
    held_max: usize,
    /// First sort key of this pass; earlier passes have returned everything before it.
    start: Option<SortKey>,
    /// First sort key that is deferred to the next pass.
    end: Option<SortKey>,
}

/// Consecutive readings.
pub(crate) enum Run {
    Readings(Vec<Reading>),
    Samples(Samples),
}

/// Sort key of a reading: its time, inverted for newest-first order so that keys always ascend, and its name.
type SortKey = (i64, Option<Arc<str>>);

/// Readings of one instance with the same name and time.
struct Group {
    sequence: u64,
    readings: Vec<Reading>,
}

impl Run {
    pub(crate) fn concat(runs: Vec<Run>) -> Vec<Reading> {
        let lists = runs.into_iter().map(|run| match run {
            Run::Readings(readings) => readings,
            Run::Samples(samples) => samples.readings(),
        });
        let join = |mut all: Vec<Reading>, mut next| {
            all.append(&mut next);
            all
        };
        lists.reduce(join).unwrap_or_default()
    }
}

impl Footprint for Merge {
    fn footprint(&self) -> usize {
        let pending = self.pending.as_ref().map_or(0, |instance| instance.content.bytes.len());
        // The nodes of the map are half empty.
        self.bytes + 2 * self.held.len() * size_of::<(SortKey, Group)>() + pending
    }
}

impl Merge {
    pub(crate) fn new(selection: &Selection, order: ReadingsOrder, held_max: usize) -> Merge {
        Merge {
            order,
            since: selection.since,
            until: selection.until,
            names: selection.names.as_slice().into(),
            held: BTreeMap::new(),
            pending: None,
            ready: Vec::new(),
            prefers_samples: selection.every.is_some() && order == ReadingsOrder::OldestFirst,
            deletions: Vec::new(),
            count: 0,
            bytes: 0,
            held_max,
            start: None,
            end: None,
        }
    }

    /// Returns `since` and `until` of the instances that this pass needs.
    pub(crate) fn times(&self) -> (Option<Timestamp>, Option<Timestamp>) {
        match (&self.start, self.order) {
            (None, _) => (self.since, self.until),
            (Some((rank, _)), ReadingsOrder::OldestFirst) => (Some(Timestamp(*rank)), self.until),
            (Some((rank, _)), ReadingsOrder::NewestFirst) => {
                (self.since, Some(Timestamp((!rank).saturating_add(1))))
            }
        }
    }

    /// Adds the next instance in sort order.
    pub(crate) fn add(&mut self, instance: MeasuredInstance) {
        self.settle(Some(self.ends(&instance).0));
        self.pending = Some(instance);
    }

    /// Parses the pending instance, given the time at which the next one starts. Most instances overlap no other, and
    /// bypass the buffer.
    pub(crate) fn settle(&mut self, next: Option<Timestamp>) {
        let Some(instance) = self.pending.take() else { return };
        let (start, end) = self.ends(&instance);
        if !self.held.is_empty() || !self.deletions.is_empty() {
            self.release(Some(start));
        }
        let MeasuredInstance { span, content, .. } = &instance;
        let is_alone = self.held.is_empty()
            && self.deletions.is_empty()
            && self.start.is_none()
            && self.end.is_none()
            && next.is_none_or(|next| self.rank(end) < self.rank(next))
            && content.content_type.as_deref() != Some(Deletion::MEDIA_TYPE);
        if !is_alone {
            return self.buffer(&instance);
        }
        let media_type = content.content_type.as_deref();
        if self.prefers_samples
            && let Some(mut samples) = Samples::stored(media_type, &content.bytes, *span)
        {
            samples.retain(self.since, self.until, |name| self.selects_name(name));
            return self.ready.push(Run::Samples(samples));
        }
        let mut readings = stored_selection(&instance, &self.names);
        let is_in_period = self.since.is_none_or(|since| instance.first() >= since)
            && self.until.is_none_or(|until| instance.last() < until);
        if !is_in_period || !self.names.is_empty() {
            readings.retain(|reading| self.selects(reading));
        }
        readings.sort_by(|one, other| {
            self.rank(one.time).cmp(&self.rank(other.time)).then_with(|| one.name.cmp(&other.name))
        });
        self.ready.push(Run::Readings(readings));
    }

    /// Returns the times of an instance's first and last reading in sort order.
    fn ends(&self, instance: &MeasuredInstance) -> (Timestamp, Timestamp) {
        match self.order {
            ReadingsOrder::OldestFirst => (instance.first(), instance.last()),
            ReadingsOrder::NewestFirst => (instance.last(), instance.first()),
        }
    }

    /// Buffers the selected readings of an instance.
    fn buffer(&mut self, instance: &MeasuredInstance) {
        if self.is_after_pass(instance.first()) && self.is_after_pass(instance.last()) {
            return;
        }
        let MeasuredInstance { sequence, span, content, .. } = instance;
        if let Some(deletion) = Deletion::stored(content.content_type.as_deref(), &content.bytes, *span) {
            return self.deletions.push((*sequence, deletion));
        }
        for reading in stored_selection(instance, &self.names) {
            let place = (self.rank(reading.time), reading.name.clone());
            if !self.is_in_pass(&place) || !self.selects(&reading) {
                continue;
            }
            let new_group = || Group { sequence: *sequence, readings: Vec::with_capacity(1) };
            let group = self.held.entry(place).or_insert_with(new_group);
            if group.sequence < *sequence {
                self.count -= group.readings.len();
                self.bytes -= group.readings.footprint();
                *group = new_group();
            }
            if group.sequence == *sequence {
                self.bytes += reading.footprint();
                group.readings.push(reading);
                self.count += 1;
            }
        }
        // The first group always stays, so that every pass makes progress.
        while self.count > self.held_max
            && self.held.len() > 1
            && let Some((place, group)) = self.held.pop_last()
        {
            self.count -= group.readings.len();
            self.bytes -= group.readings.footprint();
            self.end = Some(place);
        }
    }

    /// Returns true if readings at or after this time in sort order are deferred to the next pass.
    pub(crate) fn is_after_pass(&self, time: Timestamp) -> bool {
        self.end.as_ref().is_some_and(|end| (self.rank(time), None) >= *end)
    }

    /// Starts the next pass, once all readings of this one are taken. Returns false if no readings were deferred.
    pub(crate) fn start_next_pass(&mut self) -> bool {
        self.start = self.end.take();
        self.start.is_some()
    }

    /// Removes and returns the readings that sort before `end`, or all readings if it is `None`. The pending instance must
    /// not start before `end`.
    pub(crate) fn take(&mut self, end: Option<Timestamp>) -> Vec<Run> {
        self.release(end);
        self.take_ready()
    }

    /// Removes and returns the readings whose order is already final.
    pub(crate) fn take_ready(&mut self) -> Vec<Run> {
        mem::take(&mut self.ready)
    }

    /// Moves the buffered readings that sort before `end` to the ready ones.
    fn release(&mut self, end: Option<Timestamp>) {
        let rest = match end {
            Some(end) => self.held.split_off(&(self.rank(end), None)),
            None => BTreeMap::new(),
        };
        let mut readings = Vec::new();
        for group in mem::replace(&mut self.held, rest).into_values() {
            self.count -= group.readings.len();
            self.bytes -= group.readings.footprint();
            if !self.is_deleted(&group) {
                readings.extend(group.readings);
            }
        }
        if !readings.is_empty() {
            self.ready.push(Run::Readings(readings));
        }
        let order = self.order;
        self.deletions.retain(|(_, deletion)| match (end, order) {
            (None, _) => false,
            (Some(end), ReadingsOrder::OldestFirst) => deletion.span.last >= end,
            (Some(end), ReadingsOrder::NewestFirst) => deletion.span.first <= end,
        });
    }

    fn is_deleted(&self, group: &Group) -> bool {
        let Some(Reading { time, name, .. }) = group.readings.first() else { return false };
        let hides = |(sequence, deletion): &(u64, Deletion)| {
            *sequence > group.sequence && deletion.hides(*time, name.as_deref())
        };
        self.deletions.iter().any(hides)
    }

    fn is_in_pass(&self, place: &SortKey) -> bool {
        self.start.as_ref().is_none_or(|start| place >= start)
            && self.end.as_ref().is_none_or(|end| place < end)
    }

    fn selects(&self, reading: &Reading) -> bool {
        self.since.is_none_or(|since| reading.time >= since)
            && self.until.is_none_or(|until| reading.time < until)
            && self.selects_name(reading.name.as_deref())
    }

    fn selects_name(&self, name: Option<&str>) -> bool {
        self.names.is_empty() || self.names.iter().any(|known| known == name.unwrap_or_default())
    }

    fn rank(&self, time: Timestamp) -> i64 {
        match self.order {
            ReadingsOrder::OldestFirst => time.0,
            ReadingsOrder::NewestFirst => !time.0,
        }
    }
}
