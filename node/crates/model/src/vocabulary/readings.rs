//! Readings are values with the time at which they were measured. One contentInstance can contain thousands.
//!
//! A container's readings have their own address, `<container>/readings`. The edge parses and serializes them. Nodes
//! store each content unchanged, with the times of its first and last reading. This [`MeasuredSpan`] is enough to find the
//! instances of a time range.
//!
//! # Storing
//!
//! A CREATE at `<container>/readings` has the body of a new contentInstance and [`ReadingsRequest::Store`]. The
//! response is the same as for a CREATE at contentInstances. If the container already has the same content with the
//! same span, nothing is stored, and the response is OK with the address of the existing instance. A CREATE at
//! contentInstances can also have a span, but is deduplicated only if it sets `once`.
//!
//! # Reading
//!
//! A RETRIEVE at `<container>/readings` has [`ReadingsRequest::Read`], and the response body is a [`ReadingsPage`]. The
//! spans of its instances can overlap, so the edge merges their readings:
//!
//! - [`ReadingsOrder::OldestFirst`]: no later instance, in this or a following page, has a reading before the
//!   [`first`](MeasuredInstance::first) of the next instance. The edge can emit all older readings.
//! - [`ReadingsOrder::NewestFirst`]: no later instance has a reading after the [`last`](MeasuredInstance::last) of the
//!   next instance. The edge can emit all newer readings.
//!
//! An instance is selected if its span overlaps the requested time range, so it can contain readings outside that
//! range. If two readings have the same name and time, the one with the higher sequence arrived last.
//!
//! To resume after an emitted reading, on any edge, repeat the query with the reading's time as `since` (for newest
//! first, with `until` one millisecond later) and skip the readings that were already emitted. [`ReadingsPage::next`]
//! only fetches the next page for the same response.
//!
//! Both requests return NOT_FOUND if they have no `ReadingsRequest`, as when the edge does not support readings. They
//! also return NOT_FOUND until all cluster members support readings.

use crate::{time::Timestamp, value::Content};

/// The segment below a container that addresses its readings.
pub const READINGS: &str = "readings";

/// An eTag for `if_none_match`, which no HTTP header can contain. With it, storing readings fails with PRECONDITION_FAILED
/// if the container has an instance in their time span. Nodes before 0.4.0 ignore it.
pub const ANY_OVERLAP: &str = "\noverlap";

/// The times of the first and the last reading in a content, rounded down to milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct MeasuredSpan {
    pub first: Timestamp,
    /// Not before `first`.
    pub last: Timestamp,
}

/// Properties of a new contentInstance besides its attributes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewReadings {
    /// The time span of the readings, if they have their own timestamps.
    pub span: Option<MeasuredSpan>,
    /// True to skip the instance if the same content with the same span is already stored.
    pub once: bool,
    /// True for an MQTT retained message, which new subscribers receive while it is the newest instance.
    pub is_retained: bool,
}

/// The part of a request that concerns readings. It does not appear in any XML or JSON document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadingsRequest {
    /// For a CREATE of a contentInstance.
    Store {
        /// `None` if the readings have no timestamps, in which case the instance's creationTime is used.
        span: Option<MeasuredSpan>,
        /// True to skip the instance if the same content with the same span is already stored. `<container>/readings`
        /// always skips such duplicates.
        once: bool,
        /// True for an MQTT retained message, which new subscribers receive while it is the newest instance.
        is_retained: bool,
    },
    /// For a RETRIEVE.
    Read(ReadingsQuery),
}

/// Selects the instances that have readings in a time range.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadingsQuery {
    /// Readings that were measured at this time or later.
    pub since: Option<Timestamp>,
    /// Readings that were measured before this time.
    pub until: Option<Timestamp>,
    /// The order of the instances.
    pub order: ReadingsOrder,
    /// [`ReadingsPage::next`] of the previous page.
    pub after: Option<ReadingsPlace>,
    /// Maximum number of instances in the page; 0 selects the node's limit.
    pub instances_max: u32,
    /// The page ends with the instance that reaches this size in bytes; 0 selects the node's limit. For the newest 100
    /// readings, limits of 100 instances and 10,000 bytes give a page that is rarely too short or much too long.
    pub octets_max: u32,
}

/// The order of the instances in a page. Ties are broken by sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadingsOrder {
    /// By the first reading of each, ascending.
    #[default]
    OldestFirst,
    /// By the last reading of each, descending.
    NewestFirst,
}

/// The position of an instance in the order of a query.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReadingsPlace {
    /// Time of the first reading, or of the last one if the newest come first.
    pub time: Timestamp,
    /// Sequence of the instance.
    pub sequence: u64,
}

/// Instances in the order of a query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadingsPage {
    /// The instances. Empty only if the query has no more results.
    pub instances: Vec<MeasuredInstance>,
    /// Position of the next page; `None` on the last page.
    pub next: Option<ReadingsPlace>,
}

/// An instance with its readings.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub struct MeasuredInstance {
    pub id: String,
    /// The instance's position in the container's arrival order.
    pub sequence: u64,
    pub creation_time: Timestamp,
    /// If `None`, creationTime is the time of all readings, regardless of any timestamps in the content.
    pub span: Option<MeasuredSpan>,
    pub content: Content,
}

impl MeasuredSpan {
    /// Returns the span of a single point in time.
    pub fn at(time: Timestamp) -> MeasuredSpan {
        MeasuredSpan { first: time, last: time }
    }

    /// Returns the length in milliseconds; 0 for a single point in time.
    pub fn length(self) -> u64 {
        self.last.0.abs_diff(self.first.0)
    }
}

impl MeasuredInstance {
    /// Returns the time span of the readings, which defaults to the creation time.
    pub fn measured(&self) -> MeasuredSpan {
        self.span.unwrap_or(MeasuredSpan::at(self.creation_time))
    }

    /// Returns the time of the first reading.
    pub fn first(&self) -> Timestamp {
        self.measured().first
    }

    /// Returns the time of the last reading.
    pub fn last(&self) -> Timestamp {
        self.measured().last
    }
}
