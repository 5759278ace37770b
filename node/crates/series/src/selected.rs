//! Produces the lines of a readings response, where a line is a reading or a summary of readings. Skips the lines that
//! earlier responses contained, and stops at the client's limit.

use super::merge::{Merge, Run};
use banyan_codec::internal::Footprint;
use banyan_codec::readings::{Reading, Summarizer, Summary};
use banyan_http::handler::{Lines, NextLines, Selection};
use banyan_model::{
    Timestamp,
    readings::{ReadingsOrder, ReadingsPage, ReadingsPlace, ReadingsQuery},
};

/// Maximum size of a page from a node.
#[derive(Clone, Copy)]
struct PageSize {
    instances: u32,
    /// Size in bytes. The instance that reaches this size is the last one on the page.
    octets: u32,
}

/// Page size for responses of any length.
const LONG: PageSize = PageSize { instances: 1_000, octets: 128 << 10 };
/// Page size for a single reading. An instance's readings are final only once the next instance has arrived too.
const SHORT: PageSize = PageSize { instances: 2, octets: 8 << 10 };
/// Estimated size in bytes of a reading with its name and time.
const READING_BYTES: u32 = 100;

/// Maximum number of readings that a response buffers at a time.
const HELD_MAX: usize = 200_000;
/// Number of readings that a short response may buffer in addition to its lines.
const HELD_SPARE: usize = 1_000;

/// Returns the number of readings to buffer: a response with few lines needs only the first ones.
fn held_max(selection: &Selection) -> usize {
    let Selection { every, newest, limit, skip, .. } = selection;
    let lines = newest.iter().chain(limit).min().filter(|_| every.is_none());
    let lines = lines.and_then(|lines| usize::try_from(lines.saturating_add(*skip)).ok());
    lines.map_or(HELD_MAX, |lines| lines.saturating_add(HELD_SPARE).min(HELD_MAX))
}

impl PageSize {
    /// Returns the size of the first page. Later pages are larger.
    fn first(selection: &Selection) -> PageSize {
        let Selection { names, every, newest, limit, skip, .. } = selection;
        // A query for the newest readings skips to the instances that have its names.
        let is_dense = names.is_empty() || newest.is_some();
        let lines = newest.iter().chain(limit).min().filter(|_| is_dense && every.is_none());
        let lines = lines.and_then(|lines| u32::try_from(lines.saturating_add(*skip)).ok());
        lines.map_or(LONG, |lines| PageSize {
            instances: LONG.instances.min(SHORT.instances.saturating_add(lines)),
            octets: LONG.octets.min(SHORT.octets.max(lines.saturating_mul(READING_BYTES))),
        })
    }

    fn grow(&mut self) {
        self.instances = LONG.instances.min(8 * self.instances);
        self.octets = LONG.octets.min(8 * self.octets);
    }
}

/// Converts pages of a container's instances into lines.
pub struct Selected {
    selection: Selection,
    order: ReadingsOrder,
    merge: Merge,
    summarizer: Option<Summarizer>,
    /// Position of the next page.
    after: Option<ReadingsPlace>,
    page_size: PageSize,
    /// True after the last page.
    is_read: bool,
    window: Window,
}

/// The range of lines that belongs to this response.
struct Window {
    /// Number of leading lines to skip.
    skip: u64,
    /// Number of lines that still fit into this response.
    room: u64,
    /// Number of lines that the client still wants, in this response and the following ones.
    wanted: u64,
    /// Time of the current line, and the last different time before it.
    time: Option<Timestamp>,
    earlier_time: Option<Timestamp>,
    /// Number of lines with the current time so far, including skipped ones.
    same_time: u64,
    is_complete: bool,
    /// Time of the first line that does not fit.
    next_time: Option<Timestamp>,
}

impl Footprint for Selected {
    fn footprint(&self) -> usize {
        self.merge.footprint() + self.summarizer.as_ref().map_or(0, Summarizer::footprint)
    }
}

impl Selected {
    /// Starts before the first page.
    pub fn new(selection: Selection) -> Selected {
        let order = match selection.newest {
            Some(_) => ReadingsOrder::NewestFirst,
            None => ReadingsOrder::OldestFirst,
        };
        Selected {
            order,
            merge: Merge::new(&selection, order, held_max(&selection)),
            summarizer: selection.every.map(Summarizer::new),
            after: None,
            page_size: PageSize::first(&selection),
            is_read: false,
            window: Window {
                skip: selection.skip,
                room: selection.limit.unwrap_or(u64::MAX),
                wanted: selection.newest.unwrap_or(u64::MAX),
                time: None,
                earlier_time: None,
                same_time: 0,
                is_complete: false,
                next_time: None,
            },
            selection,
        }
    }

    /// Returns the query for the next page.
    pub fn query(&self) -> ReadingsQuery {
        let (since, until) = self.merge.times();
        ReadingsQuery {
            since,
            until,
            order: self.order,
            after: self.after,
            instances_max: self.page_size.instances,
            octets_max: self.page_size.octets,
        }
    }

    /// Returns the lines that the next page completes.
    pub fn add(&mut self, page: ReadingsPage) -> Lines {
        let Some(mut summarizer) = self.summarizer.take() else {
            let mut runs = Vec::new();
            self.add_page(page, false, |run| runs.push(run));
            return Lines::Readings(self.window.select(Run::concat(runs), |reading: &Reading| reading.time));
        };
        let mut summaries = Vec::new();
        self.add_page(page, false, |run| {
            summaries.extend(match run {
                Run::Readings(readings) => summarizer.add_all(&readings),
                Run::Samples(samples) => summarizer.add_samples(&samples),
            });
        });
        if self.is_read {
            summaries.extend(summarizer.end());
        }
        self.summarizer = Some(summarizer);
        Lines::Summaries(self.window.select(summaries, |summary: &Summary| summary.time))
    }

    /// Passes on the readings that the next page completes, instance by instance, which keeps few of them in memory. If
    /// `is_disjoint`, no later instance overlaps the page's last one, so that is complete too.
    pub(crate) fn add_page(&mut self, page: ReadingsPage, is_disjoint: bool, mut consume: impl FnMut(Run)) {
        for instance in page.instances {
            self.merge.add(instance);
            self.merge.take_ready().into_iter().for_each(&mut consume);
        }
        self.after = page.next.filter(|place| !self.merge.is_after_pass(place.time));
        if is_disjoint {
            self.merge.settle(None);
        } else if self.after.is_none() {
            // If the pass ends early, the instances that follow the page may overlap its last one.
            self.merge.settle(page.next.map(|place| place.time));
        }
        self.page_size.grow();
        self.merge.take(self.after.map(|place| place.time)).into_iter().for_each(consume);
        self.is_read = self.after.is_none() && !self.merge.start_next_pass();
    }

    /// Returns the time that the pages have reached. If the newest readings come first, all later ones were passed on.
    pub(crate) fn position(&self) -> Option<Timestamp> {
        self.after.map(|place| place.time)
    }

    /// Skips the unread readings after `newest`, or all of them if it is `None`. The newest readings must come first.
    pub fn skip_to(&mut self, newest: Option<Timestamp>) {
        let Some(newest) = newest.filter(|newest| Some(*newest) >= self.selection.since) else {
            self.is_read = true;
            return;
        };
        let end = Timestamp(newest.0.saturating_add(1));
        // A long instance can keep the position after the end of the period, so each skip must also shorten the period.
        let (_, until) = self.merge.times();
        if self.position() >= Some(end) && until.is_none_or(|until| end < until) {
            let rest = Selection { until: Some(end), ..self.selection.clone() };
            self.merge = Merge::new(&rest, self.order, held_max(&rest));
            self.after = None;
            self.page_size = SHORT;
        }
    }

    /// Returns true if this response has no further lines.
    pub fn is_complete(&self) -> bool {
        self.is_read || self.window.is_complete
    }

    /// Returns the selection for the lines after this response, if the response reached its limit.
    pub fn next(&self) -> Option<NextLines> {
        let Window { next_time, time, earlier_time, same_time, wanted, .. } = self.window;
        let next_time = next_time?;
        let Selection { since, until, newest, .. } = self.selection;
        let is_split = time == Some(next_time);
        let (since, until) = match self.order {
            ReadingsOrder::OldestFirst => (since.max(Some(next_time)), until),
            // The exclusive `until` comes from a line that was already returned, not from `next_time`, because a
            // summary covers readings after its own time.
            ReadingsOrder::NewestFirst => (since, if is_split { earlier_time } else { time }.or(until)),
        };
        Some(NextLines {
            since,
            until,
            newest: newest.map(|_| wanted),
            skip: if is_split { same_time } else { 0 },
        })
    }
}

impl Window {
    fn select<L>(&mut self, lines: Vec<L>, time_of: impl Fn(&L) -> Timestamp) -> Vec<L> {
        if (self.skip, self.room, self.wanted) == (0, u64::MAX, u64::MAX) {
            return lines;
        }
        let mut selected = Vec::new();
        for line in lines {
            if self.is_complete {
                break;
            }
            let time = time_of(&line);
            if self.skip == 0 && self.room == 0 {
                self.next_time = Some(time);
                self.is_complete = true;
                break;
            }
            if self.time != Some(time) {
                self.earlier_time = self.time.replace(time);
                self.same_time = 0;
            }
            self.same_time += 1;
            if self.skip > 0 {
                self.skip -= 1;
                continue;
            }
            selected.push(line);
            self.room -= 1;
            self.wanted -= 1;
            self.is_complete = self.wanted == 0;
        }
        selected
    }
}

#[cfg(test)]
mod tests;
